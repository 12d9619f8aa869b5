//! Cuts sorted rows into parts, and uploads them. Snapshots and releases share this.

use std::collections::BTreeMap;

use bytes::Bytes;
use geoclaim_common::{Digest, Fault};
use tokio::task::JoinSet;

use super::{
    FeatureRow, Snapshots, StateEntry,
    manifest::PartFile,
    part,
    place::{class_of, enlarged},
    snapshots::TRANSFERS,
    sorted::PackedRows,
};
use crate::{base::worker::Worker, topics::blocking};

/// Number of parts with envelopes that a large snapshot has. A region reads whole parts, so more of
/// them save bytes, and cost requests.
const PARTS: u64 = 1_500;

/// Least and most bytes of envelopes in a part.
const PART_BYTES: (u64, u64) = (128 << 10, 8 << 20);

/// Number of parts of a large index.
const INDEX_PARTS: u64 = 250;

/// Least and most rows in a part of the index.
const INDEX_ROWS: (u64, u64) = (1_024, 32_768);

/// Returns the size of the envelopes in one part, from that of all.
pub(crate) fn part_bytes(all: u64) -> u64 {
    (all / PARTS).clamp(PART_BYTES.0, PART_BYTES.1)
}

/// Does the same for the changes of a release. Their list of parts is read each night, so its size
/// is weighed against that of the parts at the edge of a region.
pub(crate) fn change_part_bytes(all: u64) -> u64 {
    (all.saturating_mul(PARTS).isqrt()).clamp(PART_BYTES.0 / 4, PART_BYTES.1)
}

/// Returns the number of rows in one part of an index, from that of all.
pub(crate) fn index_rows(all: u64) -> u64 {
    (all / INDEX_PARTS).clamp(INDEX_ROWS.0, INDEX_ROWS.1)
}

/// Returns the key by which the parts with envelopes are sorted.
pub(crate) fn place_of(entry: &StateEntry) -> Vec<u8> {
    [&entry.sort_key.to_be_bytes(), entry.feature_id.as_bytes()].concat()
}

/// Cuts rows in the order of [`place_of`] into parts.
pub(crate) struct PlaceCutter<'w> {
    files: PartUploads<'w>,
    most_bytes: u64,
    rows: PackedRows,
    /// What is known about these rows, and their class.
    about: PartFile,
    class: i64,
    /// Size of the envelopes in `rows`, and of all.
    bytes: (u64, u64),
}

impl<'w> PlaceCutter<'w> {
    pub(crate) fn new(files: PartUploads<'w>, most_bytes: u64) -> Self {
        Self {
            files,
            most_bytes,
            rows: PackedRows::default(),
            about: PartFile::default(),
            class: 0,
            bytes: (0, 0),
        }
    }

    pub(crate) fn worker(&self) -> &'w Worker {
        self.files.worker
    }

    pub(crate) fn push(&mut self, row: FeatureRow) -> Result<(), Fault> {
        let class = class_of(row.entry.sort_key);
        if std::mem::replace(&mut self.class, class) != class || self.bytes.0 >= self.most_bytes {
            self.end_part()?;
        }
        self.about.bbox = enlarged(self.about.bbox, row.entry.sort_key, row.bbox);
        let bytes = row.weight();
        self.bytes = (self.bytes.0 + bytes, self.bytes.1 + bytes);
        self.rows.push(&row);
        self.files.worker.count()
    }

    /// Returns the parts, and the size of their envelopes.
    pub(crate) fn finish(mut self) -> Result<(Vec<PartFile>, u64), Fault> {
        self.end_part()?;
        Ok((self.files.finish()?, self.bytes.1))
    }

    fn end_part(&mut self) -> Result<(), Fault> {
        self.bytes.0 = 0;
        self.files
            .put_packed(std::mem::take(&mut self.about), self.rows.take())
    }
}

/// Encodes and uploads the parts of one kind, several at the same time.
pub(crate) struct PartUploads<'w> {
    snapshots: Snapshots,
    /// Start of their keys; `None` if they are named by their digests.
    prefix: Option<String>,
    uploads: JoinSet<Result<(usize, PartFile), Fault>>,
    written: BTreeMap<usize, PartFile>,
    pub(crate) worker: &'w Worker,
}

impl<'w> PartUploads<'w> {
    pub(crate) fn new(snapshots: &Snapshots, prefix: Option<String>, worker: &'w Worker) -> Self {
        Self {
            snapshots: snapshots.clone(),
            prefix,
            uploads: JoinSet::new(),
            written: BTreeMap::new(),
            worker,
        }
    }

    /// Starts the upload of a part with these rows, if there are any.
    pub(crate) fn put_packed(&mut self, about: PartFile, rows: PackedRows) -> Result<(), Fault> {
        if rows.count() == 0 {
            return Ok(());
        }
        self.put(about, || rows.unpack(), part::encode)
    }

    /// Starts the upload of a part. `about` has what the caller knows about its rows.
    pub(crate) fn put<R: Send + 'static>(
        &mut self,
        mut about: PartFile,
        rows: impl FnOnce() -> Result<Vec<R>, Fault> + Send + 'static,
        encode: fn(&[R]) -> parquet::errors::Result<Bytes>,
    ) -> Result<(), Fault> {
        self.put_file(move || {
            let rows = rows()?;
            let file = encode(&rows)
                .map_err(|error| Fault::unavailable(format!("cannot write a part: {error}")))?;
            (about.rows, about.bytes) = (rows.len() as u64, file.len() as u64);
            about.sha256 = Digest::of(&file).to_string();
            Ok((about, file))
        })
    }

    /// Starts the upload of the part that `encode` makes on another thread.
    pub(crate) fn put_file(
        &mut self,
        encode: impl FnOnce() -> Result<(PartFile, Bytes), Fault> + Send + 'static,
    ) -> Result<(), Fault> {
        self.wait_for(TRANSFERS - 1)?;
        let at = self.written.len() + self.uploads.len();
        let key = self
            .prefix
            .as_ref()
            .map_or_else(String::new, |it| format!("{it}-{at:05}.parquet"));
        let snapshots = self.snapshots.clone();
        let upload = async move {
            let (mut part, file) = blocking(encode).await?;
            part.key = key;
            snapshots.put(&snapshots.key_of(&part)?, file).await?;
            Ok((at, part))
        };
        self.worker.start(&mut self.uploads, upload);
        Ok(())
    }

    /// Returns the parts in their order, once all are in the store.
    pub(crate) fn finish(mut self) -> Result<Vec<PartFile>, Fault> {
        self.wait_for(0)?;
        Ok(self.written.into_values().collect())
    }

    /// Waits until at most `most` uploads are unfinished.
    pub(crate) fn wait_for(&mut self, most: usize) -> Result<(), Fault> {
        while self.uploads.len() > most {
            self.written.extend(self.worker.wait(async {
                let ended = self.uploads.join_next().await.transpose();
                let part = ended.map_err(|error| Fault::unavailable(error.to_string()))?;
                part.transpose()
            })?);
        }
        Ok(())
    }
}
