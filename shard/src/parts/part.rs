//! Parts of a snapshot: Parquet files with one row group.

use std::{iter::repeat_with, sync::Arc};

use bytes::Bytes;
use geoclaim_common::{Timestamp, stream::LogPosition};
use parquet::{
    basic::{Compression, Encoding, ZstdLevel},
    data_type::{ByteArray, ByteArrayType, DataType, DoubleType, FloatType, Int64Type},
    errors::{ParquetError, Result},
    file::{
        properties::{EnabledStatistics, WriterProperties},
        reader::{FileReader as _, RowGroupReader, SerializedFileReader},
        writer::{SerializedFileWriter, SerializedRowGroupWriter},
    },
    schema::parser::parse_message_type,
};

use super::{FeatureRow, StateEntry};

/// Most rows of a part that is read, and most bytes after its decompression.
const MAX_ROWS: i64 = 1 << 20;
const MAX_BYTES: i64 = 512 << 20;

/// Columns of a [`StateEntry`]. Every part begins with them.
const ENTRY: &str = "
  optional binary feature_id (STRING); optional binary event_id (STRING); optional int64 content;
  optional int64 version; optional int64 versioned; optional int64 record_partition;
  optional int64 record_offset; optional int64 record_time (TIMESTAMP(MILLIS, true));
  optional int64 sort_key; optional binary earlier_events;";

/// Last column of the index. Earlier releases neither write nor read it.
const VALUES: &str = "optional int64 value_digest;";

const EDGES: [&str; 4] = ["xmin", "ymin", "xmax", "ymax"];

/// Further columns of a [`FeatureRow`].
const FEATURE: &str = "
  optional binary envelope (STRING);
  optional double xmin; optional double ymin; optional double xmax; optional double ymax;";

/// Row of one of the two kinds of parts. Both functions take the columns in their order.
pub trait PartRow: Sized + Send + 'static {
    /// The columns, as a schema of Parquet declares them.
    const COLUMNS: &[&str];

    /// Writes the rows, column by column.
    fn write(rows: &[Self], to: &mut ColumnWriter<'_>) -> Result<()>;

    /// Reads the rows of a row group.
    fn read(from: &mut ColumnReader<'_>) -> Result<Vec<Self>>;
}

impl PartRow for StateEntry {
    const COLUMNS: &[&str] = &[ENTRY, VALUES];

    fn write(rows: &[Self], to: &mut ColumnWriter<'_>) -> Result<()> {
        to.entries(rows.iter())?;
        to.next::<Int64Type>(rows.iter().map(|row| row.values))
    }

    fn read(from: &mut ColumnReader<'_>) -> Result<Vec<Self>> {
        let mut entries = Self::read_all(from)?;
        from.values(entries.iter_mut())?;
        Ok(entries)
    }
}

impl StateEntry {
    /// Reads the columns with which every part begins.
    fn read_all(from: &mut ColumnReader<'_>) -> Result<Vec<Self>> {
        let mut text = || from.next::<ByteArrayType>();
        let (mut features, mut events) = (text()?, text()?);
        let numbers = repeat_with(|| from.next::<Int64Type>()).take(7);
        let mut numbers = numbers.collect::<Result<Vec<_>>>()?;
        let mut earlier = from.next::<ByteArrayType>()?;
        let entry = || {
            let text = |value: ByteArray| value.as_utf8().ok().map(str::to_owned);
            let mut numbers = numbers.iter_mut();
            let mut number = || numbers.next()?.next();
            Some(Self {
                feature_id: text(features.next()?)?,
                event_id: text(events.next()?)?,
                content: number(),
                values: None,
                version: number(),
                is_versioned: number()? != 0,
                position: LogPosition {
                    partition: number()?.try_into().ok()?,
                    offset: number()?,
                    timestamp: number().map(Timestamp::from_millis),
                },
                sort_key: number()?,
                earlier: earlier.next()?.data().to_vec(),
            })
        };
        let entries: Option<_> = repeat_with(entry).take(from.rows).collect();
        entries.ok_or_else(unexpected)
    }
}

impl PartRow for FeatureRow {
    const COLUMNS: &[&str] = &[ENTRY, FEATURE];

    fn write(rows: &[Self], to: &mut ColumnWriter<'_>) -> Result<()> {
        to.entries(rows.iter().map(|row| &row.entry))?;
        to.next::<ByteArrayType>(rows.iter().map(|row| Some(row.envelope.clone().into())))?;
        let edge = |at: usize| rows.iter().map(move |row| row.bbox.map(|bbox| bbox[at]));
        (0..4).try_for_each(|at| to.next::<DoubleType>(edge(at)))
    }

    fn read(from: &mut ColumnReader<'_>) -> Result<Vec<Self>> {
        if from.is_of_release() {
            return read_of_release(from)?.collect();
        }
        let mut entries = StateEntry::read_all(from)?;
        let mut envelopes = from.next::<ByteArrayType>()?;
        let mut edge = || from.next::<DoubleType>();
        let mut edges = [edge()?, edge()?, edge()?, edge()?];
        from.values(entries.iter_mut())?;
        let row = |entry| {
            let [west, south, east, north] = edges.each_mut().map(ColumnValues::next);
            Some(Self {
                entry,
                // A row that outlives the others must not keep their page.
                envelope: Bytes::copy_from_slice(envelopes.next()?.data()),
                bbox: (|| Some([west?, south?, east?, north?]))(),
            })
        };
        let rows: Option<Vec<_>> = entries.into_iter().map(row).collect();
        rows.ok_or_else(unexpected)
    }
}

/// Reads a part of a release of format 1.
fn read_of_release(
    from: &mut ColumnReader<'_>,
) -> Result<impl Iterator<Item = Result<FeatureRow>> + use<>> {
    let mut ids = from.next::<ByteArrayType>()?;
    let mut number = || from.next::<Int64Type>();
    let (mut contents, mut values, mut keys) = (number()?, number()?, number()?);
    // Fingerprints, which nothing needs any more.
    from.next += 1;
    let mut envelopes = from.next::<ByteArrayType>()?;
    let mut edge = || from.next::<FloatType>();
    let mut edges = [edge()?, edge()?, edge()?, edge()?];
    let mut row = move || {
        let mut entry = StateEntry::known_by(ids.next()?.as_utf8().ok()?, contents.next());
        (entry.values, entry.sort_key, entry.position.offset) = (values.next(), keys.next()?, 0);
        let [west, south, east, north] = edges.each_mut().map(ColumnValues::next);
        Some(FeatureRow {
            entry,
            envelope: envelopes
                .next()
                .map_or(Bytes::new(), |it| Bytes::copy_from_slice(it.data())),
            bbox: (|| Some([west?, south?, east?, north?].map(f64::from)))(),
        })
    };
    Ok(repeat_with(move || row().ok_or_else(unexpected)).take(from.rows))
}

/// Returns the file with these rows.
pub(crate) fn encode<R: PartRow>(rows: &[R]) -> Result<Bytes> {
    encode_columns(R::COLUMNS, |to| R::write(rows, to))
}

fn encode_columns(
    columns: &[&str],
    write: impl FnOnce(&mut ColumnWriter<'_>) -> Result<()>,
) -> Result<Bytes> {
    let schema = parse_message_type(&format!("message state {{{}}}", columns.concat()))?;
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
        .set_dictionary_enabled(false)
        .set_offset_index_disabled(true)
        .set_statistics_enabled(EnabledStatistics::None);
    // Compressing these would save nothing.
    for column in [
        "content",
        "value_digest",
        "version",
        "versioned",
        "record_partition",
        "record_offset",
        "record_time",
        "sort_key",
    ] {
        properties = properties.set_column_compression(column.into(), Compression::UNCOMPRESSED);
        if !["content", "value_digest"].contains(&column) {
            properties =
                properties.set_column_encoding(column.into(), Encoding::DELTA_BINARY_PACKED);
        }
    }
    // With these statistics, other programs skip the parts outside a box.
    for column in EDGES {
        properties = properties
            .set_column_statistics_enabled(column.into(), EnabledStatistics::Chunk)
            .set_column_encoding(column.into(), Encoding::BYTE_STREAM_SPLIT);
    }
    let properties = Arc::new(properties.build());
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), properties)?;
    let mut columns = ColumnWriter(file.next_row_group()?);
    write(&mut columns)?;
    columns.close()?;
    file.into_inner().map(Bytes::from)
}

/// Returns the rows of a file.
pub(crate) fn decode<R: PartRow>(file: Bytes) -> Result<Vec<R>> {
    let file = SerializedFileReader::new(file)?;
    if file.num_row_groups() != 1 {
        return Err(unexpected());
    }
    let group = file.get_row_group(0)?;
    if group.metadata().num_rows() > MAX_ROWS || group.metadata().total_byte_size() > MAX_BYTES {
        return Err(ParquetError::General("it is larger than any part".into()));
    }
    R::read(&mut ColumnReader {
        rows: group.metadata().num_rows().try_into()?,
        group,
        next: 0,
    })
}

/// Writes the columns of a row group, in their order.
pub struct ColumnWriter<'a>(SerializedRowGroupWriter<'a, Vec<u8>>);

impl ColumnWriter<'_> {
    fn close(self) -> Result<()> {
        self.0.close().map(drop)
    }

    fn next<T: DataType>(&mut self, values: impl Iterator<Item = Option<T::T>>) -> Result<()> {
        let rows = values.size_hint().0;
        let (mut levels, mut present) = (Vec::with_capacity(rows), Vec::with_capacity(rows));
        present.extend(
            values
                .inspect(|it| levels.push(i16::from(it.is_some())))
                .flatten(),
        );
        let mut column = self.0.next_column()?.ok_or_else(unexpected)?;
        column
            .typed::<T>()
            .write_batch(&present, Some(&levels), None)?;
        column.close()
    }

    fn entries<'e>(&mut self, entries: impl Iterator<Item = &'e StateEntry> + Clone) -> Result<()> {
        self.bytes(entries.clone().map(|entry| entry.feature_id.as_bytes()))?;
        self.bytes(entries.clone().map(|entry| entry.event_id.as_bytes()))?;
        let numbers: [fn(&StateEntry) -> Option<i64>; 7] = [
            |entry| entry.content,
            |entry| entry.version,
            |entry| Some(entry.is_versioned.into()),
            |entry| Some(entry.position.partition.into()),
            |entry| Some(entry.position.offset),
            |entry| entry.position.timestamp.map(Timestamp::as_millis),
            |entry| Some(entry.sort_key),
        ];
        for number in numbers {
            self.next::<Int64Type>(entries.clone().map(number))?;
        }
        self.bytes(entries.map(|entry| &*entry.earlier))
    }

    /// Writes short values, which share one allocation.
    fn bytes<'e>(&mut self, values: impl Iterator<Item = &'e [u8]> + Clone) -> Result<()> {
        let mut all = Bytes::from(Vec::from_iter(values.clone()).concat());
        self.next::<ByteArrayType>(values.map(|value| Some(all.split_to(value.len()).into())))
    }
}

/// Reads the columns of a row group.
pub struct ColumnReader<'a> {
    group: Box<dyn RowGroupReader + 'a>,
    rows: usize,
    next: usize,
}

impl ColumnReader<'_> {
    fn is_of_release(&self) -> bool {
        let second = self.group.metadata().columns().get(1);
        second.is_some_and(|it| it.column_descr().name() == "content")
    }

    fn has_next(&self) -> bool {
        self.next < self.group.num_columns()
    }

    /// Reads the digests of the values, if the part has them.
    fn values<'e>(&mut self, entries: impl Iterator<Item = &'e mut StateEntry>) -> Result<()> {
        if self.has_next() {
            let mut values = self.next::<Int64Type>()?;
            entries.for_each(|it| it.values = values.next());
        }
        Ok(())
    }

    fn next<T: DataType>(&mut self) -> Result<ColumnValues<T::T>> {
        if !self.has_next() {
            return Err(unexpected());
        }
        let column = self.group.get_column_reader(self.next)?;
        self.next += 1;
        let (mut levels, mut values) = (Vec::new(), Vec::new());
        let mut column = T::get_column_reader(column).ok_or_else(unexpected)?;
        column.read_records(self.rows, Some(&mut levels), None, &mut values)?;
        Ok(ColumnValues(levels.into_iter(), values.into_iter()))
    }
}

/// For each row whether it has a value, and these values.
struct ColumnValues<T>(std::vec::IntoIter<i16>, std::vec::IntoIter<T>);

impl<T> ColumnValues<T> {
    /// Returns the value of the next row.
    fn next(&mut self) -> Option<T> {
        self.0.next().filter(|level| *level > 0)?;
        self.1.next()
    }
}

fn unexpected() -> ParquetError {
    ParquetError::General("it has other columns or values than a part".into())
}
