//! Batches of rows in a temporary file.

use std::{io, sync::Arc};

use arrow_array::{ArrayRef, NullArray, RecordBatch, make_array, new_null_array};
use arrow_buffer::{Buffer, MutableBuffer};
use arrow_ipc::{reader::StreamDecoder, writer::StreamWriter};
use arrow_schema::{DataType, Field, Schema};
use geoclaim_common::{Fault, Spool, sort::ScratchFile, values::Column};

use super::rows::{HEAD_ARRAYS, HEAD_TYPES, Rows, failed};

/// Maximum number of bytes that are reserved for a batch at first. Its arrays can be slices of much
/// larger ones.
const MAX_RESERVED_BYTES: usize = 8 << 20;

/// Rows in the stream format of Arrow. Any thread can encode them.
#[derive(Debug)]
pub struct EncodedRows {
    bytes: Vec<u8>,
    columns: Arc<[Column]>,
    rows: usize,
}

/// Position of some rows in a [`RowFile`].
#[derive(Clone, Debug)]
pub struct StoredRows {
    offset: u64,
    columns: Arc<[Column]>,
    /// Their size in the file.
    pub bytes: usize,
    /// Their number.
    pub rows: usize,
}

/// Temporary file with batches of rows.
#[derive(Debug)]
pub struct RowFile(ScratchFile);

fn unusable(error: io::Error) -> Fault {
    Fault::configuration(error.to_string()).caused_by(&error)
}

impl EncodedRows {
    /// Encodes rows. An array of ids, digests, geometries or another [`RowHead`](crate::RowHead)
    /// field takes no space if it has only nulls.
    ///
    /// # Errors
    /// Returns an error if their arrays differ in length.
    pub fn of(rows: &Rows) -> Result<Self, Fault> {
        let arrays: Vec<ArrayRef> = rows
            .arrays()
            .enumerate()
            .map(|(index, array)| {
                if index < HEAD_ARRAYS && array.null_count() == array.len() {
                    Arc::new(NullArray::new(array.len()))
                } else {
                    make_array(array.to_data())
                }
            })
            .collect();
        let fields: Vec<Field> = arrays
            .iter()
            .map(|array| Field::new("", array.data_type().clone(), true))
            .collect();
        let schema = Arc::new(Schema::new(fields));
        let batch = RecordBatch::try_new(Arc::clone(&schema), arrays).map_err(failed)?;

        let capacity = batch.get_array_memory_size().min(MAX_RESERVED_BYTES) + 4_096;
        let mut writer =
            StreamWriter::try_new(Vec::with_capacity(capacity), &schema).map_err(failed)?;
        writer.write(&batch).map_err(failed)?;
        Ok(Self {
            bytes: writer.into_inner().map_err(failed)?,
            columns: Arc::clone(&rows.columns),
            rows: rows.len(),
        })
    }
}

impl RowFile {
    /// Creates an empty file in the directory of a spool.
    pub fn new(spool: &Spool) -> Self {
        Self(ScratchFile::new(spool))
    }

    /// Adds rows.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn append(&mut self, rows: EncodedRows) -> Result<StoredRows, Fault> {
        let offset = self.0.end();
        self.0.append(&rows.bytes).map_err(unusable)?;
        Ok(StoredRows {
            offset,
            columns: rows.columns,
            bytes: rows.bytes.len(),
            rows: rows.rows,
        })
    }

    /// Reads rows that were added.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn read(&self, stored: &StoredRows) -> Result<Rows, Fault> {
        let mut bytes = MutableBuffer::from_len_zeroed(stored.bytes);
        self.0.read(stored.offset, &mut bytes).map_err(unusable)?;
        let decoded = StreamDecoder::new().decode(&mut Buffer::from(bytes));
        let batch = decoded.ok().flatten().ok_or_else(|| {
            Fault::unavailable(message!(
                "cannot read a temporary file: it is damaged; hint: check the disk of TMPDIR"
            ))
        })?;

        // Restore the types of the all-null arrays, which were stored without one.
        let columns = Arc::clone(&stored.columns);
        let (_, mut arrays, _) = batch.into_parts();
        for (array, kind) in arrays.iter_mut().zip(&HEAD_TYPES) {
            if *array.data_type() == DataType::Null {
                *array = new_null_array(kind, stored.rows);
            }
        }
        Ok(Rows::of_arrays(columns, arrays))
    }
}
