//! Reads GeoParquet files as lines of GeoJSON features, or for a push as batches.
//!
//! The geometry is the primary column of GeoParquet, or the first column with Parquet's own type
//! GEOMETRY. All other columns become properties. A column `id` is also the id of the feature.
//!
//! If only a box is wanted, row groups outside of it are not read, and features outside of it are
//! left out. Several row groups are converted at the same time, and their features keep their order.

mod columns;
mod decoding;
mod exported;
mod features;
mod geoarrow;
mod geometry_column;
mod group;
mod group_bytes;
pub(crate) mod hive;
mod pandas;
mod raw_columns;
mod remote;
mod variant;

use std::{
    collections::{BTreeMap, VecDeque},
    io::{self, Read},
    sync::Arc,
};

use geoclaim_common::schema::{Schema, SchemaColumn};
use geoclaim_geometry::Bbox;
use geoclaim_table::{ExportNote, description::TableDescription};
use parquet::{
    arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions},
    errors::{ParquetError, Result},
    file::{
        metadata::{ParquetMetaData, ParquetMetaDataReader},
        reader::ChunkReader,
    },
};

use columns::FileColumn;
use exported::Restoration;
use geometry_column::GeometryColumn;
use group::{DecodedRows, FileContext, GroupOutput, RowConversion};
use group_bytes::SharedFile;
pub(crate) use pandas::DASK_INDEX;
pub(crate) use remote::files_in_bucket;
pub use remote::{RemoteFile, RemoteReader, remote_files};

use crate::{
    read::{InputNotes, NO_FEATURES, NoteKind},
    table::{BatchRequest, GeometryFacts, SourceKey, TypedBatches, geometry_type},
};

/// First bytes of a Parquet file.
pub const START: &[u8] = b"PAR1";

/// Number of row groups that are converted at the same time. Each needs up to about 30 MiB.
const GROUPS: usize = 3;

/// How a file is read.
pub(crate) struct ParquetReading<'a> {
    /// Path of the file, which can have further columns.
    pub(crate) path: &'a str,
    pub(crate) within: Option<Bbox>,
    /// Box that applies without `within`, unless the coordinates are in another system.
    pub(crate) within_if_possible: Option<Bbox>,
    /// Whether no other reference system is declared.
    pub(crate) is_in_wgs84: bool,
    /// Whether the reader gets the reference system from [`ParquetFeatures::geometries`], and not from each line.
    pub(crate) carries_system: bool,
    /// See [`GeodesicEdges::wraps`](geoclaim_geometry::wkb::GeodesicEdges::wraps).
    pub(crate) wraps_longitudes: bool,
    /// Whether a file without geometry is refused.
    pub(crate) needs_geometry: bool,
    /// Columns that the user has named for the ids.
    pub(crate) id_columns: &'a [String],
    /// Whether the unnamed index of Dask is a column.
    pub(crate) keeps_dask_index: bool,
    /// Returns whether a file with this note is read as the table that was exported.
    pub(crate) takes_export: &'a dyn Fn(&ExportNote) -> bool,
    /// Gets a repeated name and its replacement, and can refuse the file.
    pub(crate) on_renamed: &'a dyn Fn(&str, &str) -> Result<(), String>,
    /// Keys of the path that are text in other files of the dataset.
    pub(crate) path_columns: &'a crate::path_columns::PathColumns,
    pub(crate) notes: &'a InputNotes,
}

/// The row groups of a file, of which several are converted at the same time.
struct RowGroups<T> {
    context: Arc<FileContext>,
    /// Indices of the columns that are read.
    wanted: Arc<[usize]>,
    convert: Arc<RowConversion<T>>,
    /// Numbers of the row groups that have not begun.
    waiting: std::vec::IntoIter<usize>,
    running: VecDeque<GroupOutput<T>>,
}

impl<T: Send + 'static> RowGroups<T> {
    fn next(&mut self) -> io::Result<Option<T>> {
        loop {
            for group in self.waiting.by_ref().take(GROUPS - self.running.len()) {
                let context = Arc::clone(&self.context);
                let (wanted, convert) = (Arc::clone(&self.wanted), Arc::clone(&self.convert));
                self.running
                    .push_back(GroupOutput::start(context, group, wanted, convert)?);
            }
            let Some(group) = self.running.front_mut() else {
                return Ok(None);
            };
            match group
                .next()
                .map_err(|error| io::Error::other(cause_of(damaged(error))))?
            {
                None => drop(self.running.pop_front()),
                piece => return Ok(piece),
            }
        }
    }
}

/// Features of a file, as lines of GeoJSON.
pub struct ParquetFeatures {
    groups: RowGroups<Vec<u8>>,
    /// The present lines.
    text: io::Cursor<Vec<u8>>,
    has_features: bool,
}

impl ParquetFeatures {
    /// Opens a file. With a box, reads only the features in it.
    ///
    /// # Errors
    /// Returns an error if the file is damaged or has no geometry.
    pub fn open<F: ChunkReader + 'static>(file: F, within: Option<Bbox>) -> Result<Self> {
        let reading = ParquetReading {
            path: "",
            within,
            within_if_possible: None,
            is_in_wgs84: true,
            carries_system: false,
            wraps_longitudes: false,
            needs_geometry: true,
            id_columns: &[],
            keeps_dask_index: false,
            takes_export: &|_| false,
            on_renamed: &|_, _| Ok(()),
            path_columns: &Default::default(),
            notes: &InputNotes::default(),
        };
        Self::at_path(file, &reading)
    }

    pub(crate) fn at_path<F: ChunkReader + 'static>(
        file: F,
        reading: &ParquetReading<'_>,
    ) -> Result<Self> {
        let ParquetReading {
            path,
            within,
            notes,
            ..
        } = *reading;
        let metadata = ParquetMetaDataReader::new()
            .parse_and_finish(&file)
            .map_err(damaged)?;
        let export = exported::note_of(&metadata).filter(reading.takes_export);
        let mut column =
            GeometryColumn::find(&metadata, reading.needs_geometry || within.is_some())?;
        if column.is_guessed() && export.as_ref().is_some_and(|note| note.lacks_geometry) {
            column = GeometryColumn::default();
        }
        column
            .edges
            .iter_mut()
            .for_each(|it| it.wraps = reading.wraps_longitudes);
        let has_degrees = column.crs().is_none() && reading.is_in_wgs84;
        let within = within.or(reading.within_if_possible.filter(|_| has_degrees));
        if within.is_some() && !has_degrees {
            return Err(ParquetError::General(
                "the coordinates are not in WGS 84, so a box cannot select features; hint: leave it out"
                    .into(),
            ));
        }
        let is_near = |group: &usize| match (&within, column.bounds(metadata.row_group(*group))) {
            (Some(within), Some(bounds)) => within.intersects(&bounds),
            _ => true,
        };
        let waiting = Vec::from_iter((0..metadata.num_row_groups()).filter(is_near));
        if column.is_guessed() {
            let name = column.name();
            notes.add(NoteKind::Choice, format!("{path} has no metadata of GeoParquet, so its column {name:?} is read as WKB without a reference system"));
        }
        if !column.others.is_empty() {
            let name = column.name();
            let others = &column.others;
            notes.add(NoteKind::Choice, format!("{path} has its geometries in the column {name:?}, and {others:?} are properties"));
        }
        let written = geometry_column::value_of(&metadata, "ARROW:schema")
            .and_then(geoclaim_common::values::arrow_schema_in);
        let pandas = pandas::PandasMetadata::of(geometry_column::value_of(&metadata, "pandas"));
        if let Some((name, kind)) = pandas.counted_column() {
            notes.add(NoteKind::Choice, format!("column {name:?} of {path} has the type {kind} of pandas, and is published as a number of that unit"));
        } else if let Some((name, kind)) = written.as_ref().and_then(columns::of_durations) {
            notes.add(NoteKind::Choice, format!("column {name:?} of {path} has the type {kind}, and is published as a number of that unit"));
        }
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let about = metadata.file_metadata().clone();
        let metadata: ParquetMetaData = raw_columns::retyped_file(metadata)?;
        let metadata =
            ArrowReaderMetadata::try_new(Arc::new(metadata), options).map_err(damaged)?;
        let fields = metadata.schema();
        let mut columns = columns::of_fields(&about, fields, written.as_ref(), reading.on_renamed)?;
        let at = columns
            .iter()
            .position(|it| it.column.name == column.name());
        let geometry = match at {
            _ if column.name().is_empty() => None,
            Some(at) => Some(columns.remove(at)),
            None => {
                return Err(damaged(ParquetError::General(
                    "its geometry is an empty group".into(),
                )));
            }
        };
        columns.retain(|FileColumn { column: it, .. }| {
            let is_index = pandas::is_unnamed_index(&it.name)
                || (it.name == DASK_INDEX && !reading.keeps_dask_index);
            (!is_index || reading.id_columns.contains(&it.name))
                && Some(&*it.name) != column.covering_root()
        });
        if let Some(note) = &export {
            for own in &mut columns {
                own.restoration = Restoration::of(&mut own.column, note);
            }
        }
        columns::add_others(
            &mut columns,
            &pandas,
            hive::columns(path, reading.path_columns, notes),
        );
        let wanted = (0..columns.len()).collect();
        let context = FileContext {
            crs_member: geometry_column::crs_member(
                column.crs().filter(|_| !reading.carries_system),
            ),
            id_columns: reading.id_columns.to_vec(),
            path: path.to_owned(),
            notes: notes.clone(),
            noted: Default::default(),
            file: Arc::new(SharedFile::new(file)),
            metadata,
            columns,
            geometry,
            column,
            within,
            export,
        };
        Ok(Self {
            groups: RowGroups {
                context: Arc::new(context),
                wanted,
                convert: Arc::new(|file, rows, send| Ok(file.send_lines(&rows, send))),
                waiting: waiting.into_iter(),
                running: VecDeque::new(),
            },
            text: io::Cursor::default(),
            has_features: false,
        })
    }

    pub(crate) fn geometries(&self) -> GeometryFacts {
        let column = &self.groups.context.column;
        GeometryFacts {
            system: column.system.clone(),
            kind: column.kind(),
            lists_kinds: column.lists_kinds(),
            edges: column.edges().map(|it| it.name),
            is_absent: column.name().is_empty(),
            column: Some(column.name().to_owned()),
            ..GeometryFacts::default()
        }
    }

    /// Returns the coordinate epoch.
    pub(crate) fn epoch(&self) -> Option<f64> {
        self.groups.context.column.epoch
    }

    pub(crate) fn description(&self) -> TableDescription {
        let metadata = self.groups.context.metadata.metadata();
        TableDescription::of_parquet(|key| geometry_column::value_of(metadata, key))
    }

    /// Returns whether the features outside a box are left out.
    pub(crate) fn is_boxed(&self) -> bool {
        self.groups.context.within.is_some()
    }

    pub(crate) fn geometry_column(&self) -> &str {
        self.groups.context.column.name()
    }

    /// Returns the schema: the columns of the file, then its index and the keys of its path.
    pub(crate) fn schema(&self) -> Schema {
        let context = &*self.groups.context;
        let FileContext {
            columns, column, ..
        } = context;
        let mut schema = Schema::default();
        schema.columns = columns
            .iter()
            .filter(|own| context.is_property(&own.column.name))
            .map(|it| SchemaColumn::of(it.column.clone()))
            .collect();
        let mut names = schema.columns.iter().map(|own| &own.name);
        schema.id_column = names.find(|name| *name == context.id_column()).cloned();
        schema.geometry_type = geometry_type(column.kind());
        schema.crs = Some(column.crs().unwrap_or("EPSG:4326").to_owned());
        schema
    }

    /// Returns the columns that its ids are made from.
    pub(crate) fn key(&self) -> SourceKey {
        let mut key = SourceKey::of(self.schema().id_column);
        if let Some(note) = &self.groups.context.export {
            key.is_exported = true;
            if key.columns.is_empty() {
                key.columns.clone_from(&note.source_key);
            }
        }
        key
    }

    /// Returns the most characters in the columns that have a limit. Only an export has any.
    pub(crate) fn widths(&self) -> BTreeMap<String, u32> {
        let export = self.groups.context.export.as_ref();
        export.map(|note| note.widths.clone()).unwrap_or_default()
    }

    /// Returns the rows as batches instead of lines.
    pub(crate) fn batches(self, request: BatchRequest) -> TypedBatches {
        let RowGroups {
            context, waiting, ..
        } = self.groups;
        // The column with the ids is needed also if it is no property.
        let is_read = |at: &usize| {
            let name = &context.columns[*at].column.name;
            name == context.id_column() || request.wants(name)
        };
        let wanted = (0..context.columns.len()).filter(is_read).collect();
        let convert = move |file: &FileContext, rows: DecodedRows, send: &dyn Fn(_) -> bool| {
            Ok(send(file.batch(&rows, &request)?))
        };
        let mut groups = RowGroups {
            context,
            wanted,
            convert: Arc::new(convert),
            waiting,
            running: VecDeque::new(),
        };
        Box::new(std::iter::from_fn(move || groups.next().transpose()))
    }

    /// Returns the next bytes of the lines; none at the end of the file.
    fn next_text(&mut self) -> io::Result<Vec<u8>> {
        let text = self.groups.next()?;
        let is_first = !std::mem::replace(&mut self.has_features, true);
        // The publisher rejects an empty input. If no feature matches, return an empty collection.
        Ok(text
            .or_else(|| is_first.then(|| NO_FEATURES.to_vec()))
            .unwrap_or_default())
    }
}

/// Returns the error for a file that the Parquet library cannot read.
fn damaged(error: ParquetError) -> ParquetError {
    match error {
        // The disk or the store has failed.
        ParquetError::External(error) if error.is::<io::Error>() => ParquetError::External(error),
        error => ParquetError::General(format!(
            "it is cut off, damaged or encrypted ({}); hint: download or write it again",
            cause_of(error)
        )),
    }
}

/// Returns the text of an error, without the name of its kind.
pub(crate) fn cause_of(error: ParquetError) -> String {
    match error {
        ParquetError::General(cause) | ParquetError::EOF(cause) => cause,
        ParquetError::External(cause) => cause.to_string(),
        other => other.to_string(),
    }
}

impl Read for ParquetFeatures {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.text.position() == self.text.get_ref().len() as u64 {
            self.text = io::Cursor::new(self.next_text()?);
        }
        self.text.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use parquet::{
        data_type::{ByteArray, ByteArrayType, Int64Type},
        file::{properties::WriterProperties, writer::SerializedFileWriter},
        schema::parser::parse_message_type,
    };

    use super::*;

    /// Writes a file with one row for each geometry. The ids count from 0.
    fn file(crs: &str, geometries: &[Vec<u8>]) -> bytes::Bytes {
        let schema = "message schema { required int64 id; required binary shape; }";
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let geo = format!(
            r#"{{"primary_column":"shape","columns":{{"shape":{{"encoding":"WKB"{crs}}}}}}}"#
        );
        let geo = parquet::file::metadata::KeyValue::new("geo".to_owned(), geo);
        let properties = WriterProperties::builder().set_key_value_metadata(Some(vec![geo]));
        let mut bytes = Vec::new();
        let mut writer =
            SerializedFileWriter::new(&mut bytes, schema, Arc::new(properties.build())).unwrap();
        let mut group = writer.next_row_group().unwrap();
        let ids: Vec<i64> = (0..).take(geometries.len()).collect();
        let mut column = group.next_column().unwrap().unwrap();
        let write = column.typed::<Int64Type>().write_batch(&ids, None, None);
        write.unwrap();
        column.close().unwrap();
        let shapes: Vec<ByteArray> = geometries.iter().cloned().map(ByteArray::from).collect();
        let mut column = group.next_column().unwrap().unwrap();
        let write = column.typed::<ByteArrayType>();
        write.write_batch(&shapes, None, None).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        writer.close().unwrap();
        bytes.into()
    }

    /// Returns a line string in WKB.
    fn line(positions: &[[f64; 2]]) -> Vec<u8> {
        let mut wkb = vec![1, 2, 0, 0, 0];
        wkb.extend(u32::try_from(positions.len()).unwrap().to_le_bytes());
        let ordinates = positions.iter().flatten();
        wkb.extend(ordinates.flat_map(|ordinate| ordinate.to_le_bytes()));
        wkb
    }

    fn lines(crs: &str, geometries: &[Vec<u8>], within: Option<Bbox>) -> Result<Vec<String>> {
        let mut text = String::new();
        let mut features = ParquetFeatures::open(file(crs, geometries), within)?;
        features.read_to_string(&mut text)?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    #[test]
    fn a_geometry_that_cannot_be_read_affects_only_its_feature() {
        let rows = [
            line(&[[1.0, 2.0], [f64::INFINITY, 2.0]]),
            line(&[[1.0, 2.0], [3.0, 4.0]]),
        ];
        for within in [None, Some(Bbox::new(0.0, 0.0, 5.0, 5.0).unwrap())] {
            let lines = lines("", &rows, within).unwrap();
            let problem = r#"{"unreadable":"id 0: a coordinate is not a finite number"#;
            assert!(lines.len() == 2 && lines[0].contains(problem), "{lines:?}");
            assert!(lines[1].contains(r#""id":1,"geometry":{"type":"LineString""#));
        }
    }

    #[test]
    fn a_box_selects_features_beyond_the_antimeridian() {
        let rows = [
            line(&[[179.8, -17.0], [180.2, -17.0]]),
            line(&[[8.0, 47.0], [9.0, 47.0]]),
            line(&[]),
        ];
        let within = Bbox::new(177.0, -20.0, 180.0, -15.0).unwrap();
        let lines = lines("", &rows, Some(within)).unwrap();
        assert!(
            lines.len() == 1 && lines[0].contains(r#""id":0"#),
            "{lines:?}"
        );
    }

    #[test]
    fn a_file_without_its_geometry_is_refused() {
        let file = file("", &[line(&[[1.0, 2.0]])]);
        let metadata = ParquetMetaDataReader::new().parse_and_finish(&file);
        let metadata = metadata.unwrap();
        let geo = r#"{"primary_column":"geom","columns":{"geom":{"encoding":"WKB"}}}"#;
        let missing = GeometryColumn::of_geoparquet(geo, &metadata).unwrap_err();
        assert!(
            missing.to_string().contains("no column \"geom\""),
            "{missing}"
        );
    }

    #[test]
    fn a_reference_system_without_a_code_has_its_name() {
        let rows = [line(&[[1.0, 2.0]])];
        let crs = r#","crs":{"type":"CompoundCRS","name":"LV95 + LHN95"}"#;
        let named =
            r#""crs":{"type":"name","properties":{"name":"LV95 + LHN95 (without a code)"}}"#;
        assert!(lines(crs, &rows, None).unwrap()[0].contains(named));
        let crs = r#","crs":{"type":"GeographicCRS","name":"WGS 84 (CRS84)"}"#;
        assert!(!lines(crs, &rows, None).unwrap()[0].contains("crs"));
    }
}
