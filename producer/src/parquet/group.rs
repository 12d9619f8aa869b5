//! Converts one row group to lines of GeoJSON, on a thread of its own.

use std::{
    io,
    sync::{Arc, OnceLock, mpsc},
    thread::JoinHandle,
};

use geoclaim_geometry::{Bbox, geojson::Epsg};
use parking_lot::Mutex;
use parquet::{
    basic::Repetition,
    errors::Result,
    file::{
        metadata::{ParquetMetaData, RowGroupMetaData, page_index::RowGroupPageIndex},
        properties::ReaderProperties,
        serialized_reader::SerializedRowGroupReader,
    },
    record::{Field, reader::TreeBuilder},
    schema::types::{SchemaDescPtr, SchemaDescriptor, Type, TypePtr},
};
use serde_json::{Map, Value, value::RawValue};

use super::{
    cell_digests::CellDigester,
    flat_column::{FlatColumn, ParquetCell, ends_early},
    geometry_column::{GeometryColumn, crs_member},
    group_bytes::{GroupBytes, SharedFile},
    properties::RowProperties,
    raw_columns::retyped_group,
    values::{RowValues, is_json, type_of},
};
use crate::{
    read::{
        InputNotes, NoteKind, UNREADABLE_ROW,
        cells::{CellRequest, RowDigest, tagged},
    },
    table::TableCell,
    wkb::{self, AddedPositions, ConvertedGeometry},
};

/// Size of the rows that are decoded at once, in bytes.
const DECODED_BYTES: usize = 4 << 20;

/// Maximum number of rows that are decoded at once.
const MAX_ROWS: usize = 1_024;

/// Size of the lines that are passed on at once, in bytes.
const TEXT_BYTES: usize = 256 << 10;

/// Number of such texts by which a row group can be ahead of its reader.
const TEXTS_AHEAD: usize = 48;

/// Number of known rows in each row group that still become GeoJSON. They show whether the coordinates
/// are plausible in their system.
const SAMPLE_ROWS: usize = 16;

/// What the row groups of a file share.
pub(super) struct FileContext {
    pub(super) file: Arc<SharedFile>,
    pub(super) metadata: ParquetMetaData,
    /// The columns that are read.
    pub(super) schema: SchemaDescPtr,
    pub(super) column: GeometryColumn,
    /// Member with the reference system of that column; empty for WGS 84.
    pub(super) crs_member: String,
    pub(super) within: Option<Bbox>,
    pub(super) path: String,
    /// Columns that the path has.
    pub(super) keys: Map<String, Value>,
    pub(super) pandas: super::pandas::PandasMetadata,
    pub(super) notes: InputNotes,
    /// Request for the digests of the rows, with what they share.
    pub(super) cells: OnceLock<(CellRequest, String)>,
    /// Kinds of notes that count files, and have counted this one.
    pub(super) noted: Mutex<Vec<NoteKind>>,
}

/// A column that is read.
struct GroupColumn<'f> {
    name: &'f str,
    /// Its type in the file.
    kind: Option<&'f Type>,
    is_geometry: bool,
    /// `None` for a nested column.
    flat: Option<FlatColumn>,
}

fn is_flat(field: &TypePtr) -> bool {
    field.is_primitive() && field.get_basic_info().repetition() != Repetition::REPEATED
}

/// Lines of a row group. The thread ends when this is dropped.
pub(super) struct GroupLines {
    texts: mpsc::Receiver<Vec<u8>>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl GroupLines {
    pub(super) fn start(context: Arc<FileContext>, group: usize) -> io::Result<Self> {
        let (sender, texts) = mpsc::sync_channel(TEXTS_AHEAD);
        let thread = std::thread::Builder::new().name("geoclaim-parquet".into());
        let thread = Some(thread.spawn(move || context.send(group, &sender))?);
        Ok(Self { texts, thread })
    }

    /// Returns the next bytes of the lines; `None` at the end. Passes on a panic of the Parquet library.
    pub(super) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        if let Ok(text) = self.texts.recv() {
            return Ok(Some(text));
        }
        match self.thread.take().map_or(Ok(Ok(())), JoinHandle::join) {
            Ok(ended) => ended
                .map(|()| None)
                .map_err(|error| io::Error::other(super::cause_of(super::damaged(error)))),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

impl FileContext {
    fn send<'f>(&'f self, group: usize, sender: &mpsc::SyncSender<Vec<u8>>) -> Result<()> {
        let earlier = self.metadata.row_groups()[..group].iter();
        let first_row: i64 = earlier.map(RowGroupMetaData::num_rows).sum();
        let group = &retyped_group(self.metadata.row_group(group))?;
        let read: Vec<_> = self.schema.columns().iter().map(|it| it.path()).collect();
        let columns = group.columns().iter();
        let columns = columns.filter(|column| read.contains(&column.column_path()));
        let places = columns.map(|column| column.byte_range());
        let places = places.map(|(start, length)| start..start + length);
        let bytes = GroupBytes::new(Arc::clone(&self.file), places.collect())?;
        let pages = RowGroupPageIndex::new(0, None);
        let properties = Arc::new(ReaderProperties::builder().build());
        let reader = SerializedRowGroupReader::new(Arc::new(bytes), group, pages, properties)?;
        let (root, at_once) = (self.schema.root_schema(), rows_at_once(group));
        let open = |field: &'f TypePtr| {
            let flat = is_flat(field).then(|| FlatColumn::open(&reader, field.name()));
            Ok(GroupColumn {
                name: field.name(),
                kind: type_of(Some(self.metadata.file_metadata().schema()), field.name()),
                is_geometry: field.name() == self.column.name(),
                flat: flat.transpose()?,
            })
        };
        let mut columns = root
            .get_fields()
            .iter()
            .map(open)
            .collect::<Result<Vec<_>>>()?;
        let nested = root.get_fields().iter().filter(|it| !is_flat(it));
        let nested = Type::group_type_builder(root.name()).with_fields(nested.cloned().collect());
        let nested = Arc::new(SchemaDescriptor::new(Arc::new(nested.build()?)));
        let mut nested = TreeBuilder::new()
            .with_batch_size(at_once)
            .as_iter(nested, &reader)?;
        let index = self.pandas.range_index(0).map(|(name, _)| name);
        let of_file = self.keys.keys().chain(&index).map(String::as_str);
        let names = columns
            .iter()
            .filter(|it| !it.is_geometry)
            .map(|it| it.name);
        let names = Vec::from_iter(of_file.chain(names));
        let mut properties = RowProperties::new(names.iter().copied());
        let mut digester = (self.cells.get()).map(|it| CellDigester::new(&it.0, &it.1, &names));
        // In pieces, so that large rows are not ahead by more bytes than small ones.
        let pass_on = |text: &mut Vec<u8>| {
            let send = |piece: &[u8]| sender.send(piece.to_vec()).is_ok();
            let is_read = text.chunks(TEXT_BYTES + TEXT_BYTES / 4).all(send);
            text.clear();
            is_read
        };
        let (mut text, mut ended, mut known) = (Vec::new(), Ok(()), 0);
        let rows = usize::try_from(group.num_rows())?;
        let mut convert = |number: i64, row: usize, text: &mut Vec<u8>| {
            if row.is_multiple_of(at_once) {
                let mut flat = columns.iter_mut().filter_map(|it| it.flat.as_mut());
                flat.try_for_each(|it| it.read(at_once.min(rows - row)))?;
            }
            properties.clear();
            self.keys.values().for_each(|it| properties.add(it));
            if index.is_some() {
                properties.add(&self.pandas.range_index(number).map(|(_, it)| it));
            }
            let nested = nested.next().ok_or_else(ends_early)??.into_columns();
            let (geometry, values) = self.take_row(&mut columns, nested, &mut properties)?;
            let digest = match (&mut digester, &geometry, &values.problem) {
                (Some(it), Field::Bytes(wkb), None) => it.digest(&properties, wkb.data()),
                _ => None,
            };
            known += usize::from(matches!(digest, Some((_, true))));
            match digest {
                Some((digest, true)) if known > SAMPLE_ROWS => {
                    self.note_values(&values);
                    tagged(&digest, text, |to| to.push(b'0'));
                    text.push(b'\n');
                }
                _ => self.convert(
                    &geometry,
                    (&properties, values),
                    digest.map(|it| it.0),
                    text,
                ),
            }
            Ok(())
        };
        for (number, row) in (first_row..).zip(0..rows) {
            ended = convert(number, row, &mut text);
            if ended.is_err() {
                break;
            }
            if text.len() >= TEXT_BYTES && !pass_on(&mut text) {
                return Ok(());
            }
        }
        pass_on(&mut text);
        ended
    }

    /// Collects the properties of the next row. Returns its geometry, and what JSON could not carry.
    fn take_row(
        &self,
        columns: &mut [GroupColumn<'_>],
        nested: Vec<(String, Field)>,
        properties: &mut RowProperties,
    ) -> Result<(Field, RowValues)> {
        let (mut geometry, mut values) = (Field::Null, RowValues::default());
        let mut nested = nested.into_iter();
        for column in columns {
            let cell = match &mut column.flat {
                Some(flat) => flat.take()?,
                None => ParquetCell::Other(nested.next().ok_or_else(ends_early)?.1),
            };
            match cell {
                ParquetCell::Text(text) if column.is_geometry => {
                    geometry = Field::Str(text.to_owned());
                }
                ParquetCell::Other(field) if column.is_geometry => geometry = field,
                ParquetCell::Text(text) => properties.add(text),
                ParquetCell::Other(Field::Bool(it)) => properties.add(&it),
                ParquetCell::Other(Field::Int(it)) => properties.add(&it),
                ParquetCell::Other(Field::Double(it)) if it.is_finite() => properties.add(&it),
                ParquetCell::Other(Field::Null) => properties.add(&()),
                // The numbers in a column of JSON can have any number of digits.
                ParquetCell::Other(Field::Str(text)) if is_json(column.kind) => {
                    match serde_json::from_str::<&RawValue>(&text) {
                        Ok(json) => {
                            properties.add_with(|to| TableCell::Json(json.get().into()).write(to));
                        }
                        Err(_) => properties.add(&text),
                    }
                }
                ParquetCell::Other(field) => properties.add(&values.json(&field, column.kind)),
            }
            if std::mem::take(&mut values.has_binary) {
                self.note_once(
                    NoteKind::BinaryColumn,
                    format_args!("column {:?} of {}, in Base64", column.name, self.path),
                );
            }
        }
        Ok((geometry, values))
    }

    fn note_values(&self, values: &RowValues) {
        if values.has_not_finite {
            self.notes.add(NoteKind::NotFinite, "");
        }
    }

    /// Adds the line of a row, unless it is outside of the box.
    ///
    /// The line of a row that cannot be converted has only the cause. The publisher then rejects only
    /// this feature.
    fn convert(
        &self,
        geometry: &Field,
        (properties, mut values): (&RowProperties, RowValues),
        digest: Option<RowDigest>,
        text: &mut Vec<u8>,
    ) {
        let is_near = |geometry: &Option<ConvertedGeometry>| {
            let bounds = geometry.as_ref().and_then(|geometry| geometry.bounds);
            self.within
                .is_none_or(|within| bounds.is_some_and(|it| within.intersects(&it)))
        };
        let geometry = match (self.geometry(geometry), values.problem.take()) {
            (Ok(geometry), _) if !is_near(&geometry) => return,
            (Ok(geometry), None) => geometry,
            (Err(problem), _) | (_, Some(problem)) => {
                text.extend(format!("{UNREADABLE_ROW}{}}}\n", Value::from(problem)).bytes());
                return;
            }
        };
        self.note_values(&values);
        // A row that is left out next time could not give its notes.
        let has_notes = geometry
            .as_ref()
            .is_some_and(|it| it.lacks_height || it.has_measures);
        match digest.filter(|_| !has_notes) {
            Some(digest) => tagged(&digest, text, |to| self.write(geometry, properties, to)),
            None => self.write(geometry, properties, text),
        }
        text.push(b'\n');
    }

    /// Converts the value of the geometry column.
    fn geometry(&self, field: &Field) -> Result<Option<ConvertedGeometry>, String> {
        let between = self
            .column
            .edges()
            .map(|edges| move |from, to| edges.between(from, to));
        let between = between
            .as_ref()
            .map(|between| between as AddedPositions<'_>);
        let converted = match (field, self.column.encoding()) {
            (Field::Null, _) => return Ok(None),
            (Field::Bytes(bytes), None) => wkb::to_geojson_along(bytes.data(), between),
            (_, None) => Err("its encoding is not WKB".to_owned()),
            (_, Some(encoding)) => encoding.convert(field).and_then(|arrow| {
                let converted = wkb::to_geojson_along(&arrow.wkb, between)?;
                Ok(ConvertedGeometry {
                    lacks_height: converted.lacks_height && arrow.has_heights,
                    has_measures: arrow.has_measures,
                    ..converted
                })
            }),
        };
        let advice = |problem: String| match wkb::is_curve(&problem) {
            true => {
                problem
                    + "; in a GDAL that reads Parquet, convert the file with ogr2ogr -nlt CONVERT_TO_LINEAR FILE.gpkg FILE"
            }
            false => problem + "; correct this geometry",
        };
        converted.map(Some).map_err(advice)
    }

    fn note_once(&self, kind: NoteKind, detail: impl std::fmt::Display) {
        let mut noted = self.noted.lock();
        if !noted.contains(&kind) {
            noted.push(kind);
            self.notes.add(kind, detail);
        }
    }

    fn write(
        &self,
        geometry: Option<ConvertedGeometry>,
        properties: &RowProperties,
        text: &mut Vec<u8>,
    ) {
        if geometry.as_ref().is_some_and(|it| it.lacks_height) {
            self.notes.add(NoteKind::MissingOrdinate, "");
        }
        if geometry.as_ref().is_some_and(|it| it.has_measures) {
            self.note_once(NoteKind::Measures, &self.path);
        }
        // EWKB has its own system.
        let own = geometry
            .as_ref()
            .and_then(|it| it.crs.as_ref())
            .map(Epsg::to_string);
        text.extend(br#"{"type":"Feature""#);
        if let Some(id) = properties.id() {
            text.extend(br#","id":"#);
            text.extend(id);
        }
        match own.filter(|_| self.column.crs().is_none()) {
            Some(own) => text.extend(crs_member(Some(&own)).as_bytes()),
            None => text.extend(self.crs_member.as_bytes()),
        }
        text.extend(br#","geometry":"#);
        text.extend(
            geometry
                .as_ref()
                .map_or("null", |it| &it.geojson)
                .as_bytes(),
        );
        text.extend(br#","properties":"#);
        properties.write(text);
        text.push(b'}');
    }
}

/// Returns how many rows to decode at once. They are all in memory.
fn rows_at_once(group: &RowGroupMetaData) -> usize {
    let bytes = usize::try_from(group.total_byte_size() / group.num_rows().max(1)).unwrap_or(0);
    (DECODED_BYTES / bytes.max(1)).clamp(1, MAX_ROWS)
}
