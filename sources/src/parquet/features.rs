//! Turns the rows of a file into lines of GeoJSON, or for a push into batches.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{borrow::Cow, sync::Arc};

use geoclaim_common::{
    Message,
    values::{Cell, JsonWriter, Spelling},
};
use geoclaim_geometry::{
    Bbox,
    geojson::Epsg,
    wkb::{self, ConvertedGeometry},
};
use geoclaim_table::{arrow_array::UInt32Array, arrow_select::take::take};
use parquet::errors::Result;
use serde_json::Value;

use super::{
    geometry_column::crs_member,
    group::{DecodedRows, FileContext},
};
use crate::{
    identity::joined_id,
    read::{FOR_THE_OWNER, NoteKind, unreadable_row},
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
    /// Whether NaN and infinity cause a warning. A batch needs none, since it has the exact values.
    reports_non_finite: bool,
}

impl FileContext {
    /// Passes the lines of some rows to `send`. Returns `false` if nobody reads them any more.
    pub(super) fn send_lines(&self, rows: &DecodedRows, send: &dyn Fn(Vec<u8>) -> bool) -> bool {
        let reports_non_finite = true;
        let reports_losses = true;
        let writer = LineWriter::new(self, rows, reports_non_finite);
        let mut text = Vec::new();
        for row in 0..rows.geometries.len() {
            writer.write(row, reports_losses, &mut text);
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

    /// Converts the rows that intersect the box to a batch for a push, with the requested columns.
    ///
    /// A row whose id and WKB can be used unchanged is stored as it is. Any other row is also written
    /// as a line of GeoJSON, from which it later gets its id, its corrections or its error.
    pub(super) fn batch(&self, rows: &DecodedRows, request: &BatchRequest) -> Result<TypedBatch> {
        let reports_non_finite = false;
        let writer = LineWriter::new(self, rows, reports_non_finite);
        let id_column = request.id_column(rows.columns.iter().map(|column| &*column.name));
        // Only the line of a row shows where a geodesic edge runs, and so whether it is in the box.
        let needs_lines = self.within.is_some() && self.geometry_column.edges.is_some();

        let mut heads = BatchHeads::default();
        let mut kept_rows = Vec::with_capacity(rows.geometries.len());
        for row in 0..rows.geometries.len() {
            let id_member = writer.id_member(row);
            let id_property = id_column.map_or(Cell::Null, |column| writer.cell(column, row));
            let stored = writer.geometry(row);
            let row_wkb = self.wkb(&stored);
            let plain_geometry = match row_wkb.as_deref() {
                Some(bytes) if !needs_lines => request.plain(bytes),
                _ => None,
            };

            if let Some(id) = request.id(&id_member, &id_property)
                && (plain_geometry.is_some() || stored.is_null())
            {
                if !self.is_in_box(|| plain_geometry.as_ref()?.bounds.map(wkb::bbox_of_bounds)) {
                    continue;
                }
                heads.add_plain(&id, plain_geometry.as_ref().map(|geometry| &*geometry.wkb));
            } else {
                let mut line = Vec::new();
                let exact_geometry = row_wkb.as_deref().and_then(|bytes| request.kept(bytes));
                writer.write(row, exact_geometry.is_none(), &mut line);
                // A row outside the box gives no line.
                if line.is_empty() {
                    continue;
                }
                heads.add_spelled(line, exact_geometry.as_ref().map(|geometry| &*geometry.wkb));
            }
            kept_rows.push(row as u32);
        }

        let kept_rows = UInt32Array::from(kept_rows);
        let mut columns = Vec::new();
        let mut cells = Vec::new();
        for (column, array) in rows.columns.iter().zip(&rows.cells) {
            if self.is_property(&column.name) && request.wants(&column.name) {
                columns.push(column);
                cells.push(if kept_rows.len() == array.len() {
                    Arc::clone(array)
                } else {
                    take(array, &kept_rows, None)?
                });
            }
        }
        Ok(heads.finish(&columns.into_iter().cloned().collect(), cells))
    }

    /// Returns the WKB of a value of the geometry column.
    fn wkb<'v>(&self, value: &'v Cell<'_>) -> Option<Cow<'v, [u8]>> {
        match (value, self.geometry_column.encoding) {
            (Cell::Bytes(bytes), None) => Some((&**bytes).into()),
            (_, encoding) => Some(encoding?.convert(value).ok()?.wkb.into()),
        }
    }

    /// Returns whether a feature with these bounds intersects the box. Without a box, each one
    /// does.
    fn is_in_box(&self, bounds: impl FnOnce() -> Option<Bbox>) -> bool {
        self.within
            .is_none_or(|within| bounds().is_some_and(|bounds| within.intersects(&bounds)))
    }

    /// Converts a value of the geometry column to GeoJSON. Returns `None` for null.
    fn geojson(&self, value: &Cell<'_>) -> Result<Option<ConvertedGeometry>, Message> {
        let converted = match (value, self.geometry_column.encoding) {
            (Cell::Null, _) => return Ok(None),
            (Cell::Bytes(bytes), None) => self.geojson_of_wkb(bytes),
            (_, None) => Err(message!("its encoding is not WKB")),
            (_, Some(encoding)) => encoding
                .convert(value)
                .and_then(|geometry| self.geojson_of_wkb(&geometry.wkb)),
        };
        converted
            .map(Some)
            .map_err(|problem| message!("{problem}; hint: {FOR_THE_OWNER}"))
    }

    fn geojson_of_wkb(&self, bytes: &[u8]) -> Result<ConvertedGeometry, Message> {
        wkb::to_straight_geojson(bytes, self.geometry_column.edges.as_ref(), wkb::to_geojson)
            .map_err(Message::from)
    }

    /// Warns of what the conversion of a geometry to GeoJSON has changed.
    fn report_losses(&self, geometry: &ConvertedGeometry) {
        if geometry.has_curves {
            self.note_once(NoteKind::Curves, &self.path);
        }
        if geometry.lacks_height {
            self.notes.add(NoteKind::MissingOrdinate, "");
        }
        if geometry.has_measures {
            self.note_once(NoteKind::Measures, &self.path);
        }
    }
}

impl<'a> LineWriter<'a> {
    /// Sorts the properties by name, and finds the id column.
    fn new(file: &'a FileContext, rows: &'a DecodedRows, reports_non_finite: bool) -> Self {
        let mut names: Vec<(&str, usize)> = rows
            .columns
            .iter()
            .map(|column| &*column.name)
            .zip(0..)
            .collect();
        names.sort_unstable();

        Self {
            id: names
                .iter()
                .find(|(name, _)| *name == file.id_column())
                .map(|(_, index)| *index),
            members: names
                .iter()
                .filter(|(name, _)| file.is_property(name))
                .map(|(name, index)| (format!("{}:", Value::from(*name)), *index))
                .collect(),
            file,
            rows,
            reports_non_finite,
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
    fn id_member(&self, row: usize) -> Cell<'a> {
        let value = self.id.map_or(Cell::Null, |column| self.cell(column, row));
        let export = self.file.export.as_ref();
        if export.is_some_and(|export| export.has_number_ids)
            && let Cell::Text(text) = &value
            && let Ok(number) = text.parse::<i64>()
            && number.to_string() == *text
        {
            return Cell::Whole(number.into());
        }
        value
    }

    fn geometry(&self, row: usize) -> Cell<'a> {
        match &self.file.geometry {
            Some(geometry) => Cell::at(&self.rows.geometries, &geometry.column.kind, row),
            None => Cell::Null,
        }
    }

    /// Returns the id of a rejected row.
    fn shown_id(&self, row: usize) -> Option<String> {
        let columns = &self.rows.columns;
        let id_indices = match &self.file.id_columns[..] {
            [] => vec![self.id?],
            names => names
                .iter()
                .map(|name| columns.iter().position(|column| column.name == *name))
                .collect::<Option<_>>()?,
        };
        let parts: Vec<_> = id_indices
            .into_iter()
            .map(|column| JsonWriter::new(Spelling::Parquet).text(&self.cell(column, row)))
            .collect();
        joined_id(&parts)
    }

    /// Appends a row as a line of GeoJSON, unless it is outside of the box.
    ///
    /// The line of a row that cannot be converted has only the cause. The publisher then rejects only
    /// this feature. With `reports_losses`, it warns of curves and measures that GeoJSON cannot hold.
    fn write(&self, row: usize, reports_losses: bool, text: &mut Vec<u8>) {
        let file = self.file;
        let geometry = match file.geojson(&self.geometry(row)) {
            Ok(geometry) => geometry,
            Err(problem) => {
                text.extend(unreadable_row(self.shown_id(row), problem).bytes());
                text.extend(b"}\n");
                return;
            }
        };
        let geometry = geometry.as_ref();
        if !file.is_in_box(|| geometry?.bounds) {
            return;
        }
        if reports_losses && let Some(geometry) = geometry {
            file.report_losses(geometry);
        }

        text.extend(br#"{"type":"Feature""#);
        let id = JsonWriter::new(Spelling::Parquet).text(&self.id_member(row));
        // GeoJSON allows only a string or a number as an id.
        if matches!(id.as_bytes(), [b'"' | b'-' | b'0'..=b'9', ..]) {
            text.extend(br#","id":"#);
            text.extend(id.as_bytes());
        }

        // EWKB has its own CRS, which counts unless the column has one.
        let ewkb_crs = geometry.and_then(|geometry| geometry.crs.as_ref());
        if let Some(crs) = ewkb_crs
            && file.geometry_column.crs.is_none()
        {
            text.extend(crs_member(Some(&Epsg::to_string(crs))).as_bytes());
        } else {
            text.extend(file.crs_member.as_bytes());
        }

        text.extend(br#","geometry":"#);
        text.extend(
            geometry
                .map_or("null", |geometry| &geometry.geojson)
                .as_bytes(),
        );
        text.extend(br#","properties":{"#);
        self.write_properties(row, text);
        text.extend(b"}}\n");
    }

    /// Appends the members of `properties`, without braces. Warns of binary values and of numbers that
    /// JSON cannot hold.
    fn write_properties(&self, row: usize, text: &mut Vec<u8>) {
        let mut json = JsonWriter::new(Spelling::Parquet);
        for (number, (key, column)) in self.members.iter().enumerate() {
            if number > 0 {
                text.push(b',');
            }
            text.extend_from_slice(key.as_bytes());
            json.write(&self.cell(*column, row), text);

            if std::mem::take(&mut json.has_bytes) {
                let name = &self.rows.columns[*column].name;
                let path = &self.file.path;
                self.file.note_once(
                    NoteKind::BinaryColumn,
                    message!("column {name:?} of {path}, in Base64"),
                );
            }
        }

        if json.has_not_finite && self.reports_non_finite {
            self.file.notes.add(NoteKind::NotFinite, "");
        }
    }
}
