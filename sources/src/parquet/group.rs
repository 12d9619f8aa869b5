//! Reads one row group as Arrow arrays, on a thread of its own.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{
    io,
    sync::{Arc, mpsc},
    thread::JoinHandle,
};

use geoclaim_common::{ToMessage, values::Column};
use geoclaim_geometry::Bbox;
use geoclaim_table::{
    ExportNote,
    arrow_array::{ArrayRef, NullArray},
};
use parking_lot::Mutex;
use parquet::{
    arrow::{
        ProjectionMask,
        arrow_reader::{
            ArrowReaderMetadata, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
        },
    },
    errors::{ParquetError, Result},
    file::metadata::RowGroupMetaData,
};

use super::{
    columns::FileColumn,
    geometry_column::GeometryColumn,
    group_bytes::{GroupBytes, SharedFile},
};
use crate::{
    read::{InputNotes, NoteKind},
    table::{BATCH_BYTES, BATCH_ROWS},
};

/// Number of pieces by which a row group can be ahead of its reader.
const PIECES_AHEAD: usize = 8;

/// What the row groups of a file share.
pub(super) struct FileContext {
    pub(super) file: Arc<SharedFile>,
    pub(super) metadata: ArrowReaderMetadata,
    /// The columns that become properties.
    pub(super) columns: Vec<FileColumn>,
    /// The field with the geometries; `None` if the file has none.
    pub(super) geometry: Option<FileColumn>,
    pub(super) geometry_column: GeometryColumn,
    /// The JSON member with the CRS of the geometries; empty for WGS 84.
    pub(super) crs_member: String,
    pub(super) within: Option<Bbox>,
    /// Columns that the user has named for the ids.
    pub(super) id_columns: Vec<String>,
    /// The metadata of the export, if the file is read as an export of geoclaim.
    pub(super) export: Option<ExportNote>,
    pub(super) path: String,
    pub(super) notes: InputNotes,
    /// Kinds of warnings that this file has already caused. Each counts once for a file.
    pub(super) reported_kinds: Mutex<Vec<NoteKind>>,
}

/// Rows of a file, before their geometries are looked at.
pub(super) struct DecodedRows {
    pub(super) columns: Arc<[Column]>,
    pub(super) cells: Vec<ArrayRef>,
    pub(super) geometries: ArrayRef,
}

/// What the rows of a row group have become. The thread ends when this is dropped.
pub(super) struct GroupOutput<T> {
    pieces: mpsc::Receiver<T>,
    thread: Option<JoinHandle<Result<()>>>,
}

/// Converts rows, and passes the results to a function that returns whether they are still read.
pub(super) type RowConversion<T> =
    dyn Fn(&FileContext, DecodedRows, &dyn Fn(T) -> bool) -> Result<bool> + Send + Sync;

impl<T: Send + 'static> GroupOutput<T> {
    /// Starts to read the columns with these indices.
    pub(super) fn start(
        context: Arc<FileContext>,
        group: usize,
        projection: Arc<[usize]>,
        convert: Arc<RowConversion<T>>,
    ) -> io::Result<Self> {
        let (sender, pieces) = mpsc::sync_channel(PIECES_AHEAD);
        let thread = std::thread::Builder::new()
            .name("geoclaim-parquet".into())
            .spawn(move || {
                let send = |piece| sender.send(piece).is_ok();
                context.read(group, &projection, |rows| convert(&context, rows, &send))
            })?;
        Ok(Self {
            pieces,
            thread: Some(thread),
        })
    }

    /// Returns the next piece; `None` at the end. Passes on a panic of the Parquet library.
    pub(super) fn next(&mut self) -> Result<Option<T>> {
        if let Ok(piece) = self.pieces.recv() {
            return Ok(Some(piece));
        }
        let Some(thread) = self.thread.take() else {
            return Ok(None);
        };
        match thread.join() {
            Ok(outcome) => outcome.map(|()| None),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

impl FileContext {
    /// Returns the name of the column that gives the features their member `id`.
    pub(super) fn id_column(&self) -> &str {
        match &self.export {
            Some(export) => export.key_column.as_ref().unwrap_or(&export.id_column),
            None => "id",
        }
    }

    /// Returns whether a column is more than the ids that an export has added.
    pub(super) fn is_property(&self, name: &str) -> bool {
        self.export
            .as_ref()
            .is_none_or(|export| export.id_column != name)
    }

    /// Decodes the geometry and the columns in `projection` of a row group, and passes them to `visit`
    /// in batches, until that returns `false`.
    fn read(
        &self,
        group: usize,
        projection: &[usize],
        visit: impl Fn(DecodedRows) -> Result<bool>,
    ) -> Result<()> {
        let selected: Vec<_> = projection
            .iter()
            .map(|&index| &self.columns[index])
            .collect();
        let columns: Arc<[Column]> = selected
            .iter()
            .map(|FileColumn { column, .. }| column.clone())
            .collect();
        let mut fields: Vec<_> = selected
            .iter()
            .copied()
            .chain(&self.geometry)
            .filter_map(FileColumn::field)
            .collect();
        fields.sort_unstable();

        let groups = self.metadata.metadata().row_groups();
        let first_row: i64 = groups[..group].iter().map(RowGroupMetaData::num_rows).sum();
        let mut next_row = first_row;
        for batch in self.reader(group, &fields)? {
            // Arrow passes on only the text of an I/O error, so the recorded one is preferred.
            let batch = batch.map_err(|error| self.file.failure().unwrap_or(error.into()))?;
            let rows = next_row..next_row + batch.num_rows() as i64;
            next_row = rows.end;

            // The batch has only the fields that are read, in the order of the file.
            let array_of =
                |field| Arc::clone(batch.column(fields.partition_point(|&other| other < field)));
            let decoded = DecodedRows {
                columns: Arc::clone(&columns),
                cells: selected
                    .iter()
                    .map(|column| column.values(rows.clone(), array_of))
                    .collect::<Result<_>>()?,
                geometries: match &self.geometry {
                    Some(column) => column.values(rows.clone(), array_of)?,
                    None => Arc::new(NullArray::new(batch.num_rows())),
                },
            };
            if !visit(decoded)? {
                return Ok(());
            }
        }

        if next_row - first_row != groups[group].num_rows() {
            return Err(ParquetError::EOF(
                "a column has fewer values than its row group".to_owned(),
            ));
        }
        Ok(())
    }

    /// Returns an Arrow reader for these top-level `fields` of one row group.
    fn reader(&self, group: usize, fields: &[usize]) -> Result<ParquetRecordBatchReader> {
        let group_metadata = self.metadata.metadata().row_group(group);
        let mask = ProjectionMask::roots(self.metadata.parquet_schema(), fields.iter().copied());
        let ranges = group_metadata
            .columns()
            .iter()
            .enumerate()
            .filter(|(leaf, _)| mask.leaf_included(*leaf))
            .map(|(_, chunk)| {
                let (start, length) = chunk.byte_range();
                start..start + length
            })
            .collect();
        let bytes = GroupBytes::new(Arc::clone(&self.file), ranges)?;

        ParquetRecordBatchReaderBuilder::new_with_metadata(bytes, self.metadata.clone())
            .with_row_groups(vec![group])
            .with_projection(mask)
            .with_batch_size(batch_rows(group_metadata))
            .build()
    }

    pub(super) fn note_once(&self, kind: NoteKind, detail: impl ToMessage) {
        let mut reported_kinds = self.reported_kinds.lock();
        if !reported_kinds.contains(&kind) {
            reported_kinds.push(kind);
            self.notes.add(kind, detail);
        }
    }
}

/// Returns how many rows of a group fit into a batch.
fn batch_rows(group: &RowGroupMetaData) -> usize {
    // With a dictionary, the values can be far larger than their encoding.
    let group_bytes = group
        .columns()
        .iter()
        .filter_map(|chunk| chunk.unencoded_byte_array_data_bytes())
        .fold(0, i64::saturating_add)
        .max(group.total_byte_size());
    let row_bytes = usize::try_from(group_bytes / group.num_rows().max(1)).unwrap_or(0);

    (BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS)
}
