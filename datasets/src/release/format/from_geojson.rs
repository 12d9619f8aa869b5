//! Converts GeoJSON features to rows: for input, for the releases of format 1, and for the state of
//! a stream.
//!
//! The types of GeoJSON are known only after its last feature. Until then, rows are *untyped*: their only column
//! has their properties as JSON.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::{BinaryText, Cell, CellType, Column, JsonWriter, members},
};
use geoclaim_consumer::sink::wkb_of_body;
use geoclaim_geometry::geojson::{BodyCrs, GeoJsonType, MemberRanges, ScanError, ScanOptions};
use geoclaim_producer::publish::table::outline_of;
use geoclaim_table::{
    ColumnBuilder, HeadBuilder, JsonColumns, RowDigest, RowHead, Rows, TableShape, Unfit,
    arrow_array::{ArrayRef, BinaryArray, StringArray, cast::AsArray as _},
};

use super::manifest::spelling_of;

/// Returns the digest that a number of 64 bits stands for.
pub(crate) fn digest_of_number(number: i64) -> RowDigest {
    let bytes = number.to_le_bytes();
    std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0))
}

/// Checks a body, and returns its members and its WKB.
pub(crate) fn scan_feature(
    body: &[u8],
    options: ScanOptions,
    crs: BodyCrs,
) -> Result<(MemberRanges, Option<Bytes>), ScanError> {
    wkb_of_body(body, &ScanOptions { crs, ..options })
}

/// Returns the [`RowHead`] flags that record how a feature has written its id, and its remaining
/// members as a JSON object: all but the type, the properties, the geometry and an id that equals
/// `id`.
pub(crate) fn feature_head(id: &str, body: &[u8], ranges: &MemberRanges) -> (u8, Option<String>) {
    let id_member = ranges.id.clone().map(|range| &body[range]);
    // The member equals the bare id only if it has no quotes, and so is no JSON string.
    let is_number = id_member == Some(id.as_bytes()) && id.parse::<f64>().is_ok();
    let flags = match id_member {
        None => RowHead::LACKS_ID,
        Some(_) if is_number => RowHead::NUMBER_ID,
        Some(_) => 0,
    };
    if ranges.kind != GeoJsonType::Feature {
        return (flags, None);
    }

    let is_row_id = id_member
        .and_then(geoclaim_geometry::geojson::scalar_text)
        .is_some_and(|text| text == id);
    let stored_elsewhere = [
        if is_row_id { ranges.id.clone() } else { None },
        ranges.properties.clone(),
        ranges.geometry.clone(),
    ];
    let other_members = outline_of(body, stored_elsewhere)
        .and_then(|object| chosen_members(&object, |name| name != "type"));
    (flags, other_members)
}

/// Returns a JSON object with only the chosen members that are not null; `None` if it has none.
pub(crate) fn chosen_members(object: &str, is_chosen: impl Fn(&str) -> bool) -> Option<String> {
    let mut chosen = Vec::new();
    for (name, value) in members(object)? {
        if is_chosen(&name) && value.get() != "null" {
            chosen.push(format!("{}:{value}", serde_json::Value::from(&*name)));
        }
    }
    (!chosen.is_empty()).then(|| format!("{{{}}}", chosen.join(",")))
}

/// Returns untyped rows.
pub(crate) fn untyped(heads: HeadBuilder, properties: StringArray) -> Rows {
    static COLUMNS: LazyLock<Arc<[Column]>> =
        LazyLock::new(|| [Column::new("", CellType::Json)].into());
    heads.finish(Arc::clone(&COLUMNS), vec![Arc::new(properties)])
}

/// Returns untyped rows with a second column, which has the geometries that GeoJSON gives them.
pub(crate) fn with_spelled(mut rows: Rows, spelled: BinaryArray) -> Rows {
    rows.columns = [rows.columns[0].clone(), Column::new("", CellType::Binary)].into();
    rows.cells.push(Arc::new(spelled));
    rows
}

/// Returns the column that [`with_spelled`] has added.
pub(crate) fn spelled(rows: &Rows) -> Option<BinaryArray> {
    Some(rows.cells.get(1)?.as_binary().clone())
}

/// Gives untyped rows these columns. Also returns the first row with a value that does not fit, and has become null.
pub(crate) fn typed(
    rows: &Rows,
    columns: &Arc<[Column]>,
    binary: BinaryText,
) -> (Rows, Option<(usize, Unfit)>) {
    let mut builder = JsonColumns::new(columns, binary);
    let mut unfit = None;
    let mut flags = rows.flags.values().to_vec();
    for (row, properties) in rows.cells[0].as_string::<i32>().iter().enumerate() {
        if let Err(problem) = builder.push(properties) {
            unfit.get_or_insert((row, problem));
        }
        if !builder.has_met_null {
            flags[row] |= RowHead::OMITS_NULLS;
        }
    }

    let rows = Rows {
        columns: Arc::clone(columns),
        cells: builder.finish(),
        flags: flags.into(),
        ..rows.clone()
    };
    (rows, unfit)
}

/// Returns the rows as they would read back from a release of format 1 with this schema, which has
/// stored values as JSON. A column in `guessed` becomes text if it is text in that schema.
pub(crate) fn as_format_1(rows: &Rows, schema: &TableShape, guessed: &[String]) -> Rows {
    let mut columns = Vec::new();
    let mut cells = Vec::new();
    for (index, column) in rows.columns.iter().enumerate() {
        let current = SchemaColumn::new(&column.name, ColumnType::of(&column.kind));
        let mut loose = current.loosely_typed();
        if guessed.contains(&current.name)
            && schema
                .columns
                .iter()
                .any(|earlier| earlier.name == current.name && earlier.kind == ColumnType::Text)
        {
            loose.kind = CellType::Text;
        }
        cells.push(round_trip_through_json(rows, index, &loose.kind, schema));
        columns.push(loose);
    }

    Rows {
        columns: columns.into(),
        cells,
        ..rows.clone()
    }
}

/// Writes each value of a column as JSON and parses it back as `kind`. A value that does not fit
/// becomes null.
fn round_trip_through_json(
    rows: &Rows,
    column: usize,
    kind: &CellType,
    schema: &TableShape,
) -> ArrayRef {
    let mut builder = ColumnBuilder::new(kind);
    let mut writer = JsonWriter::new(spelling_of(schema));
    for row in 0..rows.len() {
        let json = writer.text(&rows.cell(column, row));
        builder.push(Cell::of_json(&json, kind, schema.binary).unwrap_or(Cell::Null));
    }
    builder.finish()
}
