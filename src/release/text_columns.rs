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
use geoclaim_table::arrow_array::RecordBatch;
use object_store::ObjectStoreExt as _;
use parquet::{
    arrow::{
        ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder},
    },
    file::metadata::ParquetMetaDataReader,
};

use super::{files::ReleaseFiles, part::check_sizes};
use crate::{
    StateProgress,
    parts::{TRANSFERS, manifest::PartFile, snapshots::PART_BYTES},
    topics::blocking,
};

/// Number of bytes at the end of a part that usually contain its footer.
const TAIL_BYTES: usize = 4 << 10;

/// A part of which some ranges are downloaded. The rest is zero.
struct SparsePart<'a> {
    files: &'a ReleaseFiles,
    part: &'a PartFile,
    progress: &'a StateProgress,
    file: Vec<u8>,
}

impl SparsePart<'_> {
    async fn fill(&mut self, range: Range<usize>) -> Option<()> {
        let target = self.file.get_mut(range.clone())?;
        if target.is_empty() {
            return Some(());
        }
        let key = self.files.0.key_of(self.part).ok()?;
        let range = range.start as u64..range.end as u64;
        let piece = self.files.0.store.get_range(&key, range).await.ok()?;
        self.progress.add_bytes(piece.len() as u64);
        (piece.len() == target.len()).then(|| target.copy_from_slice(&piece))
    }

    /// Returns those of some columns that the part has.
    async fn columns(mut self, names: &[String]) -> Option<RecordBatch> {
        let size = self.file.len();
        let tail = size.saturating_sub(TAIL_BYTES);
        self.fill(tail..size).await?;
        // A file ends with its footer, the length of that, and four letters.
        let end = size.checked_sub(8)?;
        let length = u32::from_le_bytes(*self.file[end..].first_chunk()?);
        let start = end.checked_sub(length as usize)?;
        self.fill(start.min(tail)..tail).await?;
        let footer = &self.file[start..end];
        let (found, rows) = guarded(|| {
            let metadata = ParquetMetaDataReader::decode_metadata(footer).ok()?;
            let rows = check_sizes(&metadata).ok()?;
            let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
            let found = ArrowReaderMetadata::try_new(Arc::new(metadata), options);
            Some((found.ok()?, rows))
        })?;
        let mut leaves = Vec::new();
        for (at, chunk) in found.metadata().row_group(0).columns().iter().enumerate() {
            if matches!(chunk.column_path().parts(), [name] if names.contains(name)) {
                let first = usize::try_from(chunk.data_page_offset()).ok()?;
                let length = usize::try_from(chunk.compressed_size()).ok()?;
                self.fill(first..first.checked_add(length)?).await?;
                leaves.push(at);
            }
        }
        let file = Bytes::from(self.file);
        let decode = move || {
            let mask = ProjectionMask::leaves(found.parquet_schema(), leaves);
            let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(file, found);
            let reader = reader.with_projection(mask).with_batch_size(rows);
            reader.build().ok()?.next()?.ok()
        };
        blocking(move || Ok(guarded(decode))).await.ok()?
    }
}

/// The Parquet library can panic in a file that is no part.
fn guarded<T>(work: impl FnOnce() -> Option<T>) -> Option<T> {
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
        let read = move |at: usize| {
            let part = &parts[at];
            let sparse = SparsePart {
                files: self,
                part,
                progress,
                file: vec![0; part.bytes.min(PART_BYTES) as usize],
            };
            sparse.columns(names)
        };
        stream::iter(0..parts.len()).map(read).buffered(TRANSFERS)
    }
}
