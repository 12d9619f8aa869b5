//! Parts of a snapshot: Parquet files with one row group.

use std::sync::Arc;

use bytes::Bytes;
use parquet::{
    basic::{Compression, ZstdLevel},
    column::writer::{ColumnWriter, ColumnWriterImpl},
    data_type::DataType,
    errors::{ParquetError, Result},
    file::{
        properties::{EnabledStatistics, WriterProperties},
        reader::SerializedFileReader,
        writer::SerializedFileWriter,
    },
    record::{Field, reader::RowIter},
    schema::parser::parse_message_type,
};
use rusqlite::types::Value;

use super::StateEntry;

/// Columns of a [`StateEntry`]. Every part begins with them.
const ENTRY: &str = "
  optional binary feature_id (STRING); optional binary event_id (STRING); optional int64 content;
  optional int64 version; optional int64 versioned; optional int64 record_partition;
  optional int64 record_offset; optional int64 record_time (TIMESTAMP(MILLIS, true));
  optional binary earlier_events;";

/// Further columns of a [`FeatureRow`].
const FEATURE: &str = "
  optional binary envelope (STRING); optional int64 sort_key;
  optional double xmin; optional double ymin; optional double xmax; optional double ymax;";

/// Row of a part with envelopes.
#[derive(Clone, Debug)]
pub(crate) struct FeatureRow {
    pub(crate) entry: StateEntry,
    /// Value of the record.
    pub(crate) envelope: String,
    pub(super) sort_key: i64,
    pub(super) bbox: Option<[f64; 4]>,
}

impl FeatureRow {
    /// Returns whether the envelope may have a claim check, without decoding it.
    pub(crate) fn has_claim(&self) -> bool {
        self.envelope.contains("\"body_key\"")
    }
}

/// Row of one of the two kinds of parts.
pub(super) trait PartRow: Sized {
    const COLUMNS: [&str; 2];

    fn into_values(self) -> Vec<Value>;

    /// Takes the row from the start of these values. Returns `None` if they do not fit.
    fn of_values(values: &mut impl Iterator<Item = Value>) -> Option<Self>;
}

impl PartRow for StateEntry {
    const COLUMNS: [&str; 2] = [ENTRY, ""];

    fn into_values(self) -> Vec<Value> {
        self.into_values()
    }

    fn of_values(values: &mut impl Iterator<Item = Value>) -> Option<Self> {
        Self::of_values(values)
    }
}

impl PartRow for FeatureRow {
    const COLUMNS: [&str; 2] = [ENTRY, FEATURE];

    fn into_values(self) -> Vec<Value> {
        let mut values = self.entry.into_values();
        values.extend([self.envelope.into(), self.sort_key.into()]);
        values.extend((0..4).map(|at| self.bbox.map(|bbox| bbox[at]).into()));
        values
    }

    fn of_values(values: &mut impl Iterator<Item = Value>) -> Option<Self> {
        let entry = StateEntry::of_values(values)?;
        let (Value::Text(envelope), Value::Integer(sort_key)) = (values.next()?, values.next()?)
        else {
            return None;
        };
        let edges = values.take(4).filter_map(|value| match value {
            Value::Real(edge) => Some(edge),
            _ => None,
        });
        Some(Self {
            entry,
            envelope,
            sort_key,
            bbox: edges.collect::<Vec<_>>().try_into().ok(),
        })
    }
}

/// Returns the file with these rows.
pub(super) fn encode<R: PartRow>(rows: Vec<R>) -> Result<Bytes> {
    let schema = parse_message_type(&format!("message state {{{}}}", R::COLUMNS.concat()))?;
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(3)?))
        .set_dictionary_enabled(false)
        .set_statistics_enabled(EnabledStatistics::None);
    // With these statistics, other programs skip the parts outside a box.
    for column in ["xmin", "ymin", "xmax", "ymax"] {
        properties =
            properties.set_column_statistics_enabled(column.into(), EnabledStatistics::Chunk);
    }
    let properties = Arc::new(properties.build());
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), properties)?;
    let rows = rows.into_iter().map(|row| row.into_values().into_iter());
    let mut rows: Vec<_> = rows.collect();
    let mut group = file.next_row_group()?;
    while let Some(mut column) = group.next_column()? {
        let values = rows.iter_mut().map(Iterator::next);
        match column.untyped() {
            ColumnWriter::Int64ColumnWriter(to) => write(to, values, |value| match value {
                Value::Integer(number) => Some(number),
                _ => None,
            }),
            ColumnWriter::DoubleColumnWriter(to) => write(to, values, |value| match value {
                Value::Real(number) => Some(number),
                _ => None,
            }),
            ColumnWriter::ByteArrayColumnWriter(to) => write(to, values, |value| match value {
                Value::Text(text) => Some(text.into_bytes().into()),
                Value::Blob(bytes) => Some(bytes.into()),
                _ => None,
            }),
            _ => Err(unexpected()),
        }?;
        column.close()?;
    }
    group.close()?;
    file.into_inner().map(Bytes::from)
}

fn write<T: DataType>(
    column: &mut ColumnWriterImpl<'_, T>,
    values: impl Iterator<Item = Option<Value>>,
    typed: impl Fn(Value) -> Option<T::T>,
) -> Result<()> {
    let values: Vec<_> = values.map(|value| value.and_then(&typed)).collect();
    let levels: Vec<i16> = values.iter().map(|value| value.is_some().into()).collect();
    let values: Vec<_> = values.into_iter().flatten().collect();
    column.write_batch(&values, Some(&levels), None).map(drop)
}

/// Returns the rows of a file.
pub(super) fn decode<R: PartRow>(file: Bytes) -> Result<Vec<R>> {
    let value = |(_, field)| match field {
        Field::Long(number) | Field::TimestampMillis(number) => Value::Integer(number),
        Field::Double(number) => Value::Real(number),
        Field::Str(text) => Value::Text(text),
        Field::Bytes(bytes) => Value::Blob(bytes.data().to_vec()),
        _ => Value::Null,
    };
    let rows = RowIter::from_file_into(Box::new(SerializedFileReader::new(file)?));
    rows.map(|row| {
        R::of_values(&mut row?.into_columns().into_iter().map(value)).ok_or_else(unexpected)
    })
    .collect()
}

fn unexpected() -> ParquetError {
    ParquetError::General("a column has an unexpected type".into())
}
