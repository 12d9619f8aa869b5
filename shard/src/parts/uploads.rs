//! Cuts sorted rows into parts, and uploads them. Snapshots and releases share this.

use bytes::Bytes;
use geoclaim_common::{Digest, Fault};

use super::{
    FeatureRow, Snapshots, StateEntry,
    manifest::PartFile,
    part,
    sorted::PackedRows,
    spatial_order::{class_of, enlarged},
    transfers::UploadQueue,
};
use crate::base::worker::{OrderedWork, Worker};

/// Number of parts with envelopes that a large snapshot has. A region reads whole parts, so more of
/// them save bytes, and cost requests.
const PARTS: u64 = 1_500;

/// Least and most bytes of envelopes in a part.
const PART_BYTES: (u64, u64) = (128 << 10, 8 << 20);

/// Each part costs a request and a footer. So a snapshot gets more parts than this only once they
/// have the usual size.
const FEW_PARTS: u64 = 300;
const USUAL_PART_BYTES: u64 = 512 << 10;

/// The same for its index.
const FEW_INDEX_PARTS: u64 = 125;
const USUAL_INDEX_ROWS: u64 = 2_048;

/// Least bytes of rows in a part of a base, and what each leaf column adds to that. Each column of
/// each part costs a zstd context, an entry in the footer, and arrays.
const BASE_PART_BYTES: u64 = 384 << 10;
const LEAF_COLUMN_BYTES: u64 = 8 << 10;

/// Number of parts of a large index.
const INDEX_PARTS: u64 = 250;

/// Least and most rows in a part of the index.
const INDEX_ROWS: (u64, u64) = (1_024, 32_768);

/// Returns the size of the envelopes in one part, from that of all.
pub(crate) fn part_bytes(all: u64) -> u64 {
    let least = (all / FEW_PARTS).clamp(PART_BYTES.0, USUAL_PART_BYTES);
    (all / PARTS).clamp(least, PART_BYTES.1)
}

/// Does the same for the rows of a base whose table has a number of leaf columns.
pub fn base_part_bytes(all: u64, leaves: u64) -> u64 {
    (all / PARTS)
        .max(BASE_PART_BYTES + leaves * LEAF_COLUMN_BYTES)
        .min(PART_BYTES.1)
}

/// Does the same for the changes of a release. Their list of parts is read each night, so its size
/// is weighed against that of the parts at the edge of a region.
pub fn change_part_bytes(all: u64, leaves: u64) -> u64 {
    (all.saturating_mul(PARTS).isqrt())
        .max(PART_BYTES.0 / 4)
        .max(leaves * LEAF_COLUMN_BYTES / 2)
        .min(PART_BYTES.1)
}

/// Returns the number of rows in one part of an index, from that of all.
pub fn index_rows(all: u64) -> u64 {
    (all / INDEX_PARTS).clamp(INDEX_ROWS.0, INDEX_ROWS.1)
}

/// Does the same for a snapshot.
pub(crate) fn snapshot_index_rows(all: u64) -> u64 {
    (all / FEW_INDEX_PARTS)
        .min(USUAL_INDEX_ROWS)
        .max(index_rows(all))
}

/// Returns the key by which the parts with envelopes are sorted.
pub(crate) fn spatial_key(entry: &StateEntry) -> Vec<u8> {
    [&entry.sort_key.to_be_bytes(), entry.feature_id.as_bytes()].concat()
}

/// Cuts rows in the order of [`spatial_key`] into parts.
pub(crate) struct SpatialCutter<'q, 'w> {
    files: PartUploads<'q, 'w>,
    most_bytes: u64,
    rows: PackedRows,
    /// What is known about these rows, and their class.
    about: PartFile,
    class: i64,
    /// Size of the envelopes in `rows`.
    row_bytes: u64,
    /// Size of all envelopes so far.
    total_bytes: u64,
}

impl<'q, 'w> SpatialCutter<'q, 'w> {
    pub(crate) fn new(files: PartUploads<'q, 'w>, most_bytes: u64) -> Self {
        Self {
            files,
            most_bytes,
            rows: PackedRows::default(),
            about: PartFile::default(),
            class: 0,
            row_bytes: 0,
            total_bytes: 0,
        }
    }

    pub(crate) fn worker(&self) -> &'w Worker {
        self.files.worker()
    }

    pub(crate) fn push(&mut self, row: FeatureRow) -> Result<(), Fault> {
        let class = class_of(row.entry.sort_key);
        if std::mem::replace(&mut self.class, class) != class || self.row_bytes >= self.most_bytes {
            self.end_part()?;
        }
        self.about.bbox = enlarged(self.about.bbox, row.entry.sort_key, row.bbox);
        self.row_bytes += row.weight();
        self.total_bytes += row.weight();
        self.rows.push(&row);
        self.worker().count()
    }

    /// Returns the parts, and the size of their envelopes.
    pub(crate) fn finish(mut self) -> Result<(Vec<PartFile>, u64), Fault> {
        self.end_part()?;
        Ok((self.files.finish()?, self.total_bytes))
    }

    fn end_part(&mut self) -> Result<(), Fault> {
        let row_bytes = std::mem::take(&mut self.row_bytes);
        let about = std::mem::take(&mut self.about);
        let rows = self.rows.take();
        if rows.count() == 0 {
            return Ok(());
        }
        self.files
            .put(about, row_bytes as usize, || rows.unpack(), part::encode)
    }
}

/// A part that is not stored yet.
pub struct EncodedPart {
    /// Its entry in the manifest.
    pub about: PartFile,
    /// Its content.
    pub file: Bytes,
}

/// Encodes the parts of one kind on other threads, and passes them to the uploads of the job.
pub struct PartUploads<'q, 'w> {
    snapshots: Snapshots,
    /// Start of their keys; `None` if they are named by their digests.
    prefix: Option<String>,
    encoding: OrderedWork<'w, Result<EncodedPart, Fault>>,
    uploads: &'q mut UploadQueue<'w>,
    queued: Vec<PartFile>,
}

impl<'q, 'w> PartUploads<'q, 'w> {
    /// Begins a list of parts.
    pub fn new(
        snapshots: &Snapshots,
        prefix: Option<String>,
        uploads: &'q mut UploadQueue<'w>,
    ) -> Self {
        Self {
            snapshots: snapshots.clone(),
            prefix,
            encoding: OrderedWork::new(uploads.worker),
            uploads,
            queued: Vec::new(),
        }
    }

    pub(crate) fn worker(&self) -> &'w Worker {
        self.uploads.worker
    }

    /// Adds a part whose rows have `row_bytes`. `about` has what the caller knows about them.
    pub(crate) fn put<R: Send + 'static>(
        &mut self,
        mut about: PartFile,
        row_bytes: usize,
        rows: impl FnOnce() -> Result<Vec<R>, Fault> + Send + 'static,
        encode: fn(&[R]) -> parquet::errors::Result<Bytes>,
    ) -> Result<(), Fault> {
        self.put_file(row_bytes, move || {
            let rows = rows()?;
            let file = encode(&rows)
                .map_err(|error| Fault::unavailable(message!("cannot write a part: {error}")))?;
            about.rows = rows.len() as u64;
            about.bytes = file.len() as u64;
            about.sha256 = Digest::of(&file).to_string();
            Ok(EncodedPart { about, file })
        })
    }

    /// Adds the part that `encode` makes of rows with `row_bytes`.
    pub fn put_file(
        &mut self,
        row_bytes: usize,
        encode: impl FnOnce() -> Result<EncodedPart, Fault> + Send + 'static,
    ) -> Result<(), Fault> {
        self.encoding.push_sized(row_bytes, encode);
        self.queue_encoded(false)
    }

    /// Returns the parts in their order. They are in the store once the uploads have finished.
    pub fn finish(mut self) -> Result<Vec<PartFile>, Fault> {
        self.queue_encoded(true)?;
        Ok(self.queued)
    }

    fn queue_encoded(&mut self, is_ending: bool) -> Result<(), Fault> {
        while let Some(encoded) = self.encoding.take(is_ending)? {
            let EncodedPart { mut about, file } = encoded?;
            if let Some(prefix) = &self.prefix {
                about.key = format!("{prefix}-{:05}.parquet", self.queued.len());
            }
            let key = self.snapshots.key_of(&about)?;
            self.uploads.put(&self.snapshots.store, key, file)?;
            self.queued.push(about);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_of_250_000_buildings_has_at_most_600_objects() {
        let rows: u64 = 250_000;
        for envelope_bytes in [400, 736, 950] {
            let bytes = rows * envelope_bytes;
            let parts = bytes.div_ceil(part_bytes(bytes));
            let index = rows.div_ceil(snapshot_index_rows(rows));
            // The manifest is one more.
            assert!(parts + index < 600, "{parts} and {index}");
        }
    }

    #[test]
    fn a_small_snapshot_has_small_parts_and_a_large_one_many() {
        assert_eq!(part_bytes(30_000_000), 128 << 10);
        assert_eq!(snapshot_index_rows(100_000), 1_024);
        assert_eq!(part_bytes(7_500_000_000), 5_000_000);
        assert_eq!(snapshot_index_rows(1_000_000), 4_000);
    }
}
