//! Turns the rows of a file into lines of GeoJSON, or for a push into batches.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::sync::Arc;

use geoclaim_common::values::{Cell, JsonWriter, Spelling};
use geoclaim_geometry::{
    geojson::Epsg,
    wkb::{self, ConvertedGeometry},
};
use geoclaim_table::{
    arrow_array::{ArrayRef, UInt32Array},
    arrow_select::take::take,
};
use parquet::errors::Result;
use serde_json::Value;

use super::{
    geometry_column::crs_member,
    group::{DecodedRows, FileContext},
};
use crate::{
    identity::joined_id,
    read::{FOR_THE_OWNER, NoteKind, UNREADABLE_ROW, with_row_id},
    table::{BatchHeads, BatchRequest, TypedBatch},
};

/// Size of the lines that are passed on at once, in bytes.
const TEXT_BYTES: usize = 1 << 20;

/// Writer of the lines of some rows.
struct LineWriter<'a> {
    file: &'a FileContext,
    rows: &'a DecodedRows,
    /// Each name in JSON with a colon, and the index of its column, in the order of the names.
    members: Vec<(String, usize)>,
    /// Index of the column with the member `id`.
    id: Option<usize>,
    /// Whether the lines are all that is kept of the values.
    notes_values: bool,
}

impl FileContext {
    /// Passes the lines of some rows to `send`. Returns `false` if nobody reads them any more.
    pub(super) fn send_lines(&self, rows: &DecodedRows, send: &dyn Fn(Vec<u8>) -> bool) -> bool {
        let writer = LineWriter::new(self, rows, true);
        let mut text = Vec::new();
        for row in 0..rows.geometries.len() {
            writer.write(row, true, &mut text);
            if text.len() >= TEXT_BYTES || row + 1 == rows.geometries.len() {
                // In pieces, so that large rows are not ahead by more bytes than small ones.
                if !text
                    .chunks(2 * TEXT_BYTES)
                    .all(|piece| send(piece.to_vec()))
                {
                    return false;
                }
                text.clear();
            }
        }
        true
    }

    /// Returns the rows that are in the box, with the wanted columns.
    pub(super) fn batch(&self, rows: &DecodedRows, request: &BatchRequest) -> Result<TypedBatch> {
        let writer = LineWriter::new(self, rows, false);
        let id_column = request.id_column(rows.columns.iter().map(|it| &*it.name));
        let mut heads = BatchHeads::default();
        let mut kept = Vec::with_capacity(rows.geometries.len());
        for row in 0..rows.geometries.len() {
            let member = writer.member(row);
            let property = id_column.map_or(Cell::Null, |at| writer.cell(at, row));
            let stored = writer.geometry(row);
            let converted = self.wkb(&stored);
            let plain = converted.as_deref().and_then(|it| request.plain(it));
            // Only its line shows where a geodesic edge runs.
            let plain = plain.filter(|_| self.within.is_none() || self.column.edges().is_none());
            match request
                .id(&member, &property)
                .filter(|_| plain.is_some() || stored.is_null())
            {
                Some(_) if !self.is_near(|| plain.as_ref()?.bounds.map(wkb::bbox_of_bounds)) => {
                    continue;
                }
                Some(id) => heads.add_plain(&id, plain.as_ref().map(|it| &*it.wkb)),
                None => {
                    let mut line = Vec::new();
                    let kept = converted.as_deref().and_then(|it| request.kept(it));
                    writer.write(row, kept.is_none(), &mut line);
                    if line.is_empty() {
                        continue;
                    }
                    heads.add_spelled(line, kept.as_ref().map(|it| &*it.wkb));
                }
            }
            kept.push(row as u32);
        }
        let kept = UInt32Array::from(kept);
        let chosen = |array: &ArrayRef| {
            if kept.len() == array.len() {
                Ok(Arc::clone(array))
            } else {
                take(array, &kept, None)
            }
        };
        let wanted = rows
            .columns
            .iter()
            .zip(&rows.cells)
            .filter(|it| self.is_property(&it.0.name) && request.wants(&it.0.name));
        let cells = wanted
            .clone()
            .map(|it| chosen(it.1))
            .collect::<Result<_, _>>()?;
        Ok(heads.finish(&wanted.map(|it| it.0.clone()).collect(), cells))
    }

    /// Returns the WKB of a value of the geometry column.
    fn wkb<'v>(&self, value: &'v Cell<'_>) -> Option<std::borrow::Cow<'v, [u8]>> {
        match (value, self.column.encoding()) {
            (Cell::Bytes(bytes), None) => Some((&**bytes).into()),
            (_, encoding) => Some(encoding?.convert(value).ok()?.wkb.into()),
        }
    }

    fn is_near(&self, bounds: impl FnOnce() -> Option<geoclaim_geometry::Bbox>) -> bool {
        self.within
            .is_none_or(|within| bounds().is_some_and(|it| within.intersects(&it)))
    }

    /// Converts a value of the geometry column.
    fn geojson(&self, value: &Cell<'_>) -> Result<Option<ConvertedGeometry>, String> {
        let convert = |bytes: &[u8]| {
            wkb::to_straight_geojson(bytes, self.column.edges(), wkb::to_geojson)
                .map_err(String::from)
        };
        let converted = match (value, self.column.encoding()) {
            (Cell::Null, _) => return Ok(None),
            (Cell::Bytes(bytes), None) => convert(bytes),
            (_, None) => Err("its encoding is not WKB".to_owned()),
            (_, Some(encoding)) => encoding.convert(value).and_then(|it| convert(&it.wkb)),
        };
        converted
            .map(Some)
            .map_err(|problem| format!("{problem}; hint: {FOR_THE_OWNER}"))
    }
}

impl<'a> LineWriter<'a> {
    fn new(file: &'a FileContext, rows: &'a DecodedRows, notes_values: bool) -> Self {
        let mut names = Vec::from_iter(rows.columns.iter().map(|it| &*it.name).zip(0..));
        names.sort_unstable();
        Self {
            id: names
                .iter()
                .find(|it| it.0 == file.id_column())
                .map(|it| it.1),
            members: names
                .iter()
                .filter(|(name, _)| file.is_property(name))
                .map(|(name, at)| (format!("{}:", Value::from(*name)), *at))
                .collect(),
            file,
            rows,
            notes_values,
        }
    }

    fn cell(&self, column: usize, row: usize) -> Cell<'a> {
        Cell::at(
            &self.rows.cells[column],
            &self.rows.columns[column].kind,
            row,
        )
    }

    /// Returns the member `id` of a row. An export has written all ids as text.
    fn member(&self, row: usize) -> Cell<'a> {
        let value = self.id.map_or(Cell::Null, |at| self.cell(at, row));
        let export = self.file.export.as_ref();
        if export.is_some_and(|note| note.has_number_ids)
            && let Cell::Text(text) = &value
            && let Ok(number) = text.parse::<i64>()
            && number.to_string() == *text
        {
            return Cell::Whole(number.into());
        }
        value
    }

    fn geometry(&self, row: usize) -> Cell<'a> {
        let column = self.file.geometry.as_ref();
        column.map_or(Cell::Null, |it| {
            Cell::at(&self.rows.geometries, &it.column.kind, row)
        })
    }

    /// Returns the id of a row for a message.
    fn shown_id(&self, row: usize) -> Option<String> {
        let columns = &self.rows.columns;
        let place = |name: &String| columns.iter().position(|column| column.name == *name);
        let places = match &self.file.id_columns[..] {
            [] => vec![self.id?],
            names => names.iter().map(place).collect::<Option<_>>()?,
        };
        let json = |at: usize| JsonWriter::new(Spelling::Parquet).text(&self.cell(at, row));
        joined_id(&Vec::from_iter(places.into_iter().map(json)))
    }

    /// Appends the line of a row, unless it is outside of the box.
    ///
    /// The line of a row that cannot be converted has only the cause. The publisher then rejects only
    /// this feature. `notes_geometry` is for a line that has all that is kept of the geometry.
    fn write(&self, row: usize, notes_geometry: bool, text: &mut Vec<u8>) {
        let file = self.file;
        let geometry = match file.geojson(&self.geometry(row)) {
            Ok(geometry) if !file.is_near(|| geometry.as_ref()?.bounds) => return,
            Ok(geometry) => geometry,
            Err(problem) => {
                let problem = with_row_id(self.shown_id(row), problem);
                return text
                    .extend(format!("{UNREADABLE_ROW}{}}}\n", Value::from(problem)).bytes());
            }
        };
        let converted = geometry.as_ref().filter(|_| notes_geometry);
        if converted.is_some_and(|it| it.has_curves) {
            file.note_once(NoteKind::Curves, &file.path);
        }
        if converted.is_some_and(|it| it.lacks_height) {
            file.notes.add(NoteKind::MissingOrdinate, "");
        }
        if converted.is_some_and(|it| it.has_measures) {
            file.note_once(NoteKind::Measures, &file.path);
        }
        text.extend(br#"{"type":"Feature""#);
        let id = JsonWriter::new(Spelling::Parquet).text(&self.member(row));
        if matches!(id.as_bytes(), [b'"' | b'-' | b'0'..=b'9', ..]) {
            text.extend(br#","id":"#);
            text.extend(id.as_bytes());
        }
        // EWKB has its own system.
        let own = geometry
            .as_ref()
            .and_then(|it| it.crs.as_ref())
            .map(Epsg::to_string);
        match own.filter(|_| file.column.crs().is_none()) {
            Some(own) => text.extend(crs_member(Some(&own)).as_bytes()),
            None => text.extend(file.crs_member.as_bytes()),
        }
        text.extend(br#","geometry":"#);
        text.extend(
            geometry
                .as_ref()
                .map_or("null", |it| &it.geojson)
                .as_bytes(),
        );
        text.extend(br#","properties":{"#);
        self.write_properties(row, text);
        text.extend(b"}}\n");
    }

    fn write_properties(&self, row: usize, text: &mut Vec<u8>) {
        let mut json = JsonWriter::new(Spelling::Parquet);
        for (number, (key, at)) in self.members.iter().enumerate() {
            text.extend((number > 0).then_some(b','));
            text.extend_from_slice(key.as_bytes());
            json.write(&self.cell(*at, row), text);
            if std::mem::take(&mut json.has_bytes) {
                let (name, path) = (&self.rows.columns[*at].name, &self.file.path);
                self.file.note_once(
                    NoteKind::BinaryColumn,
                    format_args!("column {name:?} of {path}, in Base64"),
                );
            }
        }
        if json.has_not_finite && self.notes_values {
            self.file.notes.add(NoteKind::NotFinite, "");
        }
    }
}
