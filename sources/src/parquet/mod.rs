//! Reads GeoParquet files as lines of GeoJSON features, or for a push as batches.
//!
//! The geometry is the primary column of GeoParquet, or the first column with Parquet's own type
//! GEOMETRY. All other columns become properties. A column `id` is also the id of the feature.
//!
//! If only a box is wanted, row groups outside of it are not read, and features outside of it are
//! left out. Several row groups are converted at the same time, and their features keep their order.

mod columns;
mod decoding;
mod errors;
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
    collections::VecDeque,
    io::{self, Read},
    sync::Arc,
};

use geoclaim_common::{
    Message,
    schema::{Schema, SchemaColumn},
};
use geoclaim_geometry::Bbox;
use geoclaim_table::{
    ExportNote, arrow_schema::Schema as ArrowSchema, description::TableDescription,
};
use parquet::{
    arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions},
    errors::{ParquetError, Result},
    file::{
        metadata::{ParquetMetaData, ParquetMetaDataReader},
        reader::ChunkReader,
    },
};

use columns::FileColumn;
pub(crate) use errors::cause_of;
use errors::refusal;
use exported::Restoration;
use geometry_column::GeometryColumn;
use group::{DecodedRows, FileContext, GroupOutput, RowConversion};
use group_bytes::SharedFile;
pub(crate) use pandas::DASK_INDEX;
use pandas::PandasMetadata;
pub(crate) use remote::files_in_bucket;
pub use remote::{RemoteFile, RemoteReader};

use crate::{
    read::{InputNotes, NO_FEATURES, NoteKind},
    table::{BatchRequest, GeometryFacts, SourceKey, TableFacts, TypedBatches, geometry_type},
};

/// Number of row groups that are converted at the same time. Each needs up to about 30 MiB.
const CONCURRENT_GROUPS: usize = 3;

/// How a file is read.
pub(crate) struct ParquetReading<'a> {
    /// Path of the file, which can have further columns.
    pub(crate) path: &'a str,
    pub(crate) within: Option<Bbox>,
    /// Box that applies without `within`, unless the coordinates are in another CRS.
    pub(crate) within_if_possible: Option<Bbox>,
    /// Whether no other CRS is declared.
    pub(crate) is_in_wgs84: bool,
    /// Whether the reader gets the CRS from [`ParquetFeatures::geometries`], and not from each
    /// line.
    pub(crate) reports_crs_separately: bool,
    /// See [`GeodesicEdges::wraps`](geoclaim_geometry::wkb::GeodesicEdges::wraps).
    pub(crate) wraps_longitudes: bool,
    /// Whether a file without geometry is refused.
    pub(crate) needs_geometry: bool,
    /// Columns that the user has named for the ids.
    pub(crate) id_columns: &'a [String],
    /// Whether the unnamed index of Dask is a column.
    pub(crate) keeps_dask_index: bool,
    /// Returns whether a file with this metadata is read as the table that was exported.
    pub(crate) takes_export: &'a dyn Fn(&ExportNote) -> bool,
    /// Gets a repeated name and its replacement, and can refuse the file.
    pub(crate) on_renamed: &'a dyn Fn(&str, &str) -> Result<(), Message>,
    /// Keys of the path that are text in other files of the dataset.
    pub(crate) path_columns: &'a crate::path_columns::PathColumns,
    pub(crate) notes: &'a InputNotes,
}

impl ParquetReading<'_> {
    /// Returns the box that selects features. Fails if a box is demanded of coordinates that are
    /// not in WGS 84.
    fn bbox_for(&self, geometry: &GeometryColumn) -> Result<Option<Bbox>> {
        if geometry.crs.is_none() && self.is_in_wgs84 {
            return Ok(self.within.or(self.within_if_possible));
        }
        if self.within.is_some() {
            return Err(refusal(message!(
                "the coordinates are not in WGS 84, so a box cannot select features; hint: leave it out"
            )));
        }
        Ok(None)
    }

    /// Returns whether a column is an unnamed index of pandas or Dask that nobody has asked for.
    fn drops_index(&self, name: &String) -> bool {
        let is_index =
            pandas::is_unnamed_index(name) || (name == DASK_INDEX && !self.keeps_dask_index);
        is_index && !self.id_columns.contains(name)
    }

    /// Notes which column is taken as the geometry, if that is not obvious.
    fn report_geometry_choice(&self, geometry: &GeometryColumn) {
        let Self { path, notes, .. } = self;
        let name = &geometry.name;
        if geometry.is_guessed {
            notes.add(NoteKind::Choice, format!("{path} has no metadata of GeoParquet, so its column {name:?} is read as WKB without a reference system"));
        }
        let others = &geometry.others;
        if !others.is_empty() {
            notes.add(NoteKind::Choice, format!("{path} has its geometries in the column {name:?}, and {others:?} are properties"));
        }
    }

    /// Notes the first column of durations or periods, which Parquet stores as plain integers.
    fn report_durations(&self, pandas: &PandasMetadata, writer_schema: Option<&ArrowSchema>) {
        let Self { path, notes, .. } = self;
        if let Some((name, kind)) = pandas.first_duration_column() {
            notes.add(NoteKind::Choice, format!("column {name:?} of {path} has the type {kind} of pandas, and is published as a number of that unit"));
        } else if let Some((name, kind)) = writer_schema.and_then(columns::first_duration_field) {
            notes.add(NoteKind::Choice, format!("column {name:?} of {path} has the type {kind}, and is published as a number of that unit"));
        }
    }
}

/// The row groups of a file, of which several are converted at the same time.
struct RowGroups<T> {
    context: Arc<FileContext>,
    /// Indices of the columns that are read.
    projection: Arc<[usize]>,
    convert: Arc<RowConversion<T>>,
    /// Numbers of the row groups that have not begun.
    waiting: std::vec::IntoIter<usize>,
    running: VecDeque<GroupOutput<T>>,
}

impl<T: Send + 'static> RowGroups<T> {
    /// Returns the next piece of output, in the order of the row groups. Keeps up to
    /// [`CONCURRENT_GROUPS`] of them running.
    fn next(&mut self) -> io::Result<Option<T>> {
        loop {
            for group in self
                .waiting
                .by_ref()
                .take(CONCURRENT_GROUPS - self.running.len())
            {
                self.running.push_back(GroupOutput::start(
                    Arc::clone(&self.context),
                    group,
                    Arc::clone(&self.projection),
                    Arc::clone(&self.convert),
                )?);
            }

            let Some(oldest) = self.running.front_mut() else {
                return Ok(None);
            };
            let piece = oldest
                .next()
                .map_err(|error| io::Error::other(cause_of(damaged(error))))?;
            if piece.is_some() {
                return Ok(piece);
            }
            self.running.pop_front();
        }
    }
}

/// Features of a file, as lines of GeoJSON.
pub struct ParquetFeatures {
    groups: RowGroups<Vec<u8>>,
    /// The lines that are being read.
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
            reports_crs_separately: false,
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

    /// Reads the footer of a file, finds its geometry and its columns, and selects the row groups that
    /// can intersect the box. The rows are read later, on demand.
    pub(crate) fn at_path<F: ChunkReader + 'static>(
        file: F,
        reading: &ParquetReading<'_>,
    ) -> Result<Self> {
        let ParquetReading { path, notes, .. } = *reading;
        let metadata = ParquetMetaDataReader::new()
            .parse_and_finish(&file)
            .map_err(damaged)?;
        let export = exported::export_metadata(&metadata).filter(reading.takes_export);

        let needs_geometry = reading.needs_geometry || reading.within.is_some();
        let mut geometry_column = GeometryColumn::find(&metadata, needs_geometry)?;
        // In an export of a table without geometry, a binary column `geom` is only a property.
        if geometry_column.is_guessed && export.as_ref().is_some_and(|export| export.lacks_geometry)
        {
            geometry_column = GeometryColumn::default();
        }
        if let Some(edges) = &mut geometry_column.edges {
            edges.wraps = reading.wraps_longitudes;
        }
        let within = reading.bbox_for(&geometry_column)?;
        let waiting = groups_within(&metadata, &geometry_column, within);
        reading.report_geometry_choice(&geometry_column);

        let writer_schema = geometry_column::value_of(&metadata, "ARROW:schema")
            .and_then(geoclaim_common::values::arrow_schema_in);
        let pandas = PandasMetadata::of(geometry_column::value_of(&metadata, "pandas"));
        reading.report_durations(&pandas, writer_schema.as_ref());

        // Without the writer's Arrow schema, the types follow from those of Parquet alone.
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let original_metadata = metadata.file_metadata().clone();
        let retyped = raw_columns::retype_file(metadata)?;
        let arrow_metadata =
            ArrowReaderMetadata::try_new(Arc::new(retyped), options).map_err(damaged)?;

        let mut columns = columns::describe_fields(
            &original_metadata,
            arrow_metadata.schema(),
            writer_schema.as_ref(),
            reading.on_renamed,
        )?;
        let geometry = take_geometry(&mut columns, &geometry_column.name)?;
        columns.retain(|FileColumn { column, .. }| {
            !reading.drops_index(&column.name)
                && Some(&*column.name) != geometry_column.covering_root()
        });
        if let Some(export) = &export {
            for file_column in &mut columns {
                file_column.restoration = Restoration::of(&mut file_column.column, export);
            }
        }
        let path_keys = hive::columns(path, reading.path_columns, notes);
        columns::add_index_and_path_columns(&mut columns, &pandas, path_keys);

        let projection = (0..columns.len()).collect();
        let crs_of_lines = if reading.reports_crs_separately {
            None
        } else {
            geometry_column.crs.as_deref()
        };
        let context = FileContext {
            crs_member: geometry_column::crs_member(crs_of_lines),
            id_columns: reading.id_columns.to_vec(),
            path: path.to_owned(),
            notes: notes.clone(),
            reported_kinds: Default::default(),
            file: Arc::new(SharedFile::new(file)),
            metadata: arrow_metadata,
            columns,
            geometry,
            geometry_column,
            within,
            export,
        };
        Ok(Self {
            groups: RowGroups {
                context: Arc::new(context),
                projection,
                convert: Arc::new(|file, rows, send| Ok(file.send_lines(&rows, send))),
                waiting: waiting.into_iter(),
                running: VecDeque::new(),
            },
            text: io::Cursor::default(),
            has_features: false,
        })
    }

    /// Returns what the file says about its table, without its description. The CRS is the one that
    /// it declares.
    pub(crate) fn facts(&self) -> TableFacts {
        let context = &*self.groups.context;
        let geometry = &context.geometry_column;
        let schema = self.schema();

        let mut table = TableFacts {
            geometries: GeometryFacts {
                system: geometry.system.clone(),
                kind: geometry.kind(),
                lists_kinds: !geometry.geometry_types.is_empty(),
                edges: geometry.edges.as_ref().map(|edges| edges.name),
                is_absent: geometry.name.is_empty(),
                column: Some(geometry.name.clone()),
                ..GeometryFacts::default()
            },
            has_all_rows: context.within.is_none(),
            is_filtered_by_bbox: context.within.is_some(),
            key: SourceKey::of(schema.id_column.clone()),
            schema,
            has_types: true,
            other_columns: vec![geometry.name.clone()],
            ..TableFacts::default()
        };
        if let Some(export) = &context.export {
            table.key.is_exported = true;
            if table.key.columns.is_empty() {
                table.key.columns.clone_from(&export.source_key);
            }
            table.widths.clone_from(&export.widths);
        }
        table
    }

    /// Returns the coordinate epoch.
    pub(crate) fn epoch(&self) -> Option<f64> {
        self.groups.context.geometry_column.epoch
    }

    pub(crate) fn description(&self) -> TableDescription {
        let metadata = self.groups.context.metadata.metadata();
        TableDescription::of_parquet(|key| geometry_column::value_of(metadata, key))
    }

    /// Returns the schema: the columns of the file, then its index and the keys of its path.
    fn schema(&self) -> Schema {
        let context = &*self.groups.context;
        let geometry = &context.geometry_column;

        let mut schema = Schema::default();
        schema.columns = context
            .columns
            .iter()
            .filter(|FileColumn { column, .. }| context.is_property(&column.name))
            .map(|FileColumn { column, .. }| SchemaColumn::of(column.clone()))
            .collect();
        schema.id_column = schema
            .columns
            .iter()
            .map(|column| &column.name)
            .find(|name| *name == context.id_column())
            .cloned();
        schema.geometry_type = geometry_type(geometry.kind());
        schema.crs = Some(geometry.crs.as_deref().unwrap_or("EPSG:4326").to_owned());
        schema
    }

    /// Returns the rows as batches instead of lines.
    pub(crate) fn batches(self, request: BatchRequest) -> TypedBatches {
        let RowGroups {
            context, waiting, ..
        } = self.groups;
        // The column with the ids is needed also if it is no property.
        let projection = (0..context.columns.len())
            .filter(|&index| {
                let name = &context.columns[index].column.name;
                name == context.id_column() || request.wants(name)
            })
            .collect();

        let convert = move |file: &FileContext, rows: DecodedRows, send: &dyn Fn(_) -> bool| {
            Ok(send(file.batch(&rows, &request)?))
        };
        let mut groups = RowGroups {
            context,
            projection,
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
        match text {
            Some(text) => Ok(text),
            // The publisher rejects an empty input. If no feature matches, return an empty
            // collection.
            None if is_first => Ok(NO_FEATURES.to_vec()),
            None => Ok(Vec::new()),
        }
    }
}

/// Returns the numbers of the row groups that can have features in a box.
fn groups_within(
    metadata: &ParquetMetaData,
    geometry: &GeometryColumn,
    within: Option<Bbox>,
) -> Vec<usize> {
    (0..metadata.num_row_groups())
        .filter(
            |&group| match (&within, geometry.bounds(metadata.row_group(group))) {
                (Some(within), Some(bounds)) => within.intersects(&bounds),
                _ => true,
            },
        )
        .collect()
}

/// Removes the geometry from the columns. Its `name` is empty if the file has none.
fn take_geometry(columns: &mut Vec<FileColumn>, name: &str) -> Result<Option<FileColumn>> {
    if name.is_empty() {
        return Ok(None);
    }
    let index = columns
        .iter()
        .position(|FileColumn { column, .. }| column.name == name)
        .ok_or_else(|| {
            damaged(ParquetError::General(
                "its geometry is an empty group".into(),
            ))
        })?;
    Ok(Some(columns.remove(index)))
}

/// Returns the error for a file that the Parquet library cannot read.
fn damaged(error: ParquetError) -> ParquetError {
    match error {
        // The disk or the store has failed.
        ParquetError::External(error) if error.is::<io::Error>() => ParquetError::External(error),
        error => refusal(message!(
            "it is cut off, damaged or encrypted ({}); hint: download or write it again",
            cause_of(error)
        )),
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
        column
            .typed::<Int64Type>()
            .write_batch(&ids, None, None)
            .unwrap();
        column.close().unwrap();

        let shapes: Vec<ByteArray> = geometries.iter().cloned().map(ByteArray::from).collect();
        let mut column = group.next_column().unwrap().unwrap();
        column
            .typed::<ByteArrayType>()
            .write_batch(&shapes, None, None)
            .unwrap();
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
            let problem = crate::read::first_unreadable_row(lines[0].as_bytes())
                .unwrap()
                .problem
                .to_string();
            assert!(
                problem.starts_with("id 0: a coordinate is not a finite number"),
                "{problem}"
            );
            assert_eq!(lines.len(), 2);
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
        let metadata = ParquetMetaDataReader::new()
            .parse_and_finish(&file)
            .unwrap();
        let geo = r#"{"primary_column":"geom","columns":{"geom":{"encoding":"WKB"}}}"#;
        let missing = GeometryColumn::from_geoparquet_metadata(geo, &metadata).unwrap_err();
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
