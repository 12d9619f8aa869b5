//! Reads single columns of parts with range requests.
//!
//! A digest covers only a whole file, so these values are not verified. They may guide a plan, but not enter a result.

use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use geoclaim_common::values::Column;
use geoclaim_shard::plumbing::{PART_BYTES, PartFile, TRANSFERS};
use geoclaim_table::{Rows, arrow_array::RecordBatch};
use object_store::ObjectStoreExt as _;
use parquet::{
    arrow::{
        ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder},
    },
    file::metadata::{ParquetMetaData, ParquetMetaDataReader},
};

use crate::{
    StateProgress,
    release::{
        ReleaseFiles,
        format::part::{check_sizes, decode, is_in_heads},
    },
    topics::blocking,
};

/// Number of bytes at the end of a part that usually contain its footer.
const TAIL_BYTES: usize = 4 << 10;

/// What a download of some Parquet columns has found.
struct DownloadedLeaves {
    metadata: ArrowReaderMetadata,
    rows: usize,
    /// Indices of the downloaded leaf columns.
    leaves: Vec<usize>,
}

/// A part of which some ranges are downloaded. The rest is zero.
struct SparsePart<'a> {
    files: &'a ReleaseFiles,
    part: &'a PartFile,
    progress: &'a StateProgress,
    file: Vec<u8>,
}

impl<'a> SparsePart<'a> {
    fn new(files: &'a ReleaseFiles, part: &'a PartFile, progress: &'a StateProgress) -> Self {
        Self {
            files,
            part,
            progress,
            file: vec![0; part.bytes.min(PART_BYTES) as usize],
        }
    }

    /// Downloads a byte range into the buffer. Returns `None` on any failure.
    async fn download_range(&mut self, range: Range<usize>) -> Option<()> {
        let target = self.file.get_mut(range.clone())?;
        if target.is_empty() {
            return Some(());
        }
        let key = self.files.0.key_of(self.part).ok()?;
        let range = range.start as u64..range.end as u64;
        let piece = self.files.0.store.get_range(&key, range).await.ok()?;
        self.progress.add_bytes(piece.len() as u64);
        if piece.len() != target.len() {
            return None;
        }
        target.copy_from_slice(&piece);
        Some(())
    }

    /// Downloads the footer and the leaf columns that `is_wanted` selects. Returns `None` on any
    /// failure.
    async fn download_leaves(
        &mut self,
        is_wanted: impl Fn(&ParquetMetaData, usize) -> bool,
    ) -> Option<DownloadedLeaves> {
        let size = self.file.len();
        let tail = size.saturating_sub(TAIL_BYTES);
        self.download_range(tail..size).await?;

        // A file ends with its footer, the length of that, and the four magic bytes.
        let end = size.checked_sub(8)?;
        let length = u32::from_le_bytes(*self.file[end..].first_chunk()?);
        let start = end.checked_sub(length as usize)?;
        self.download_range(start.min(tail)..tail).await?;
        let footer = &self.file[start..end];
        let (metadata, rows) = catch_panic(|| {
            let parquet = ParquetMetaDataReader::decode_metadata(footer).ok()?;
            let rows = check_sizes(&parquet).ok()?;
            let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
            let metadata = ArrowReaderMetadata::try_new(Arc::new(parquet), options).ok()?;
            Some((metadata, rows))
        })?;

        // The bytes from here to the end are in the buffer, and are not requested again.
        let downloaded_from = start.min(tail);
        let mut leaves = Vec::new();
        for (leaf, chunk) in metadata
            .metadata()
            .row_group(0)
            .columns()
            .iter()
            .enumerate()
        {
            if is_wanted(metadata.metadata(), leaf) {
                let first = usize::try_from(chunk.data_page_offset()).ok()?;
                let length = usize::try_from(chunk.compressed_size()).ok()?;
                let last = first.checked_add(length)?;
                self.download_range(first.min(downloaded_from)..last.min(downloaded_from))
                    .await?;
                leaves.push(leaf);
            }
        }
        Some(DownloadedLeaves {
            metadata,
            rows,
            leaves,
        })
    }

    /// Returns its rows without their values and geometries.
    async fn heads(mut self, columns: Arc<[Column]>) -> Option<Rows> {
        self.download_leaves(is_in_heads).await?;
        let file = Bytes::from(self.file);
        blocking(move || Ok(catch_panic(move || decode(file, &columns, None).ok())))
            .await
            .ok()?
    }

    /// Returns those of some columns that the part has.
    async fn columns(mut self, names: &[String]) -> Option<RecordBatch> {
        let downloaded = self
            .download_leaves(|footer, leaf| {
                let path = footer.row_group(0).column(leaf).column_path();
                matches!(path.parts(), [name] if names.contains(name))
            })
            .await?;
        let file = Bytes::from(self.file);
        blocking(move || Ok(catch_panic(move || decode_leaves(file, downloaded))))
            .await
            .ok()?
    }
}

fn decode_leaves(
    file: Bytes,
    DownloadedLeaves {
        metadata,
        rows,
        leaves,
    }: DownloadedLeaves,
) -> Option<RecordBatch> {
    let mask = ProjectionMask::leaves(metadata.parquet_schema(), leaves);
    let mut reader = ParquetRecordBatchReaderBuilder::new_with_metadata(file, metadata)
        .with_projection(mask)
        .with_batch_size(rows)
        .build()
        .ok()?;
    reader.next()?.ok()
}

/// The Parquet library can panic in a file that is no part.
fn catch_panic<T>(work: impl FnOnce() -> Option<T>) -> Option<T> {
    catch_unwind(AssertUnwindSafe(work)).ok()?
}

impl ReleaseFiles {
    /// Returns some columns of each part, in the order of the parts. After a `None`, the caller must read whole
    /// parts, which tells the cause.
    pub(crate) fn columns_in<'a>(
        &'a self,
        parts: &'a [PartFile],
        names: &'a [String],
        progress: &'a StateProgress,
    ) -> impl Stream<Item = Option<RecordBatch>> + use<'a> {
        stream::iter(0..parts.len())
            .map(move |index| SparsePart::new(self, &parts[index], progress).columns(names))
            .buffered(TRANSFERS)
    }

    /// Returns the id of the first row of each part of a table with these columns; `None` where the
    /// range requests fail.
    pub(super) async fn first_ids_in(
        &self,
        parts: &[PartFile],
        columns: &Arc<[Column]>,
        progress: &StateProgress,
    ) -> Vec<Option<String>> {
        stream::iter(0..parts.len())
            .map(|index| SparsePart::new(self, &parts[index], progress).heads(Arc::clone(columns)))
            .buffered(TRANSFERS)
            .map(|heads| {
                heads
                    .filter(|rows| !rows.is_empty())
                    .map(|rows| rows.id(0).to_owned())
            })
            .collect()
            .await
    }
}
