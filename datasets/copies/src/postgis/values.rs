//! The values of a row, as PostgreSQL reads them.

use std::{borrow::Cow, io::Write as _};

use geoclaim_common::{Fault, FaultKind, schema::ColumnType, values::Cell};
use geoclaim_geometry::wkb::with_srid;
use geoclaim_table::TableShape;

use crate::{TableLayout, TableRow};

/// Returns the values of a row for the columns of a layout.
pub(super) fn values<'a>(row: &'a TableRow, layout: &TableLayout) -> Result<Vec<Cell<'a>>, Fault> {
    let values = layout.values(row)?;
    for (value, column) in values.iter().zip(&layout.columns) {
        if matches!(value, Cell::Text(text) if has_nul(text, column.kind)) {
            let id = &row.id;
            let name = &column.name;
            let detail = message!(
                "cannot write the feature {id:?}: PostgreSQL cannot store the character NUL in its column {name:?}; hint: remove it from the source"
            );
            return Err(Fault::new(FaultKind::Rejected, detail));
        }
    }
    Ok(values)
}

/// Returns whether a text has the character NUL. JSON escapes it, and also the backslash.
fn has_nul(text: &str, kind: ColumnType) -> bool {
    text.contains('\0')
        || (kind == ColumnType::Json && text.split(r"\\").any(|part| part.contains(r"\u0000")))
}

/// Returns the text that the server casts to the type of the column.
pub(super) fn text(value: Cell<'_>) -> Option<Cow<'_, str>> {
    Some(match value {
        Cell::Boolean(true) => "t".into(),
        Cell::Boolean(false) => "f".into(),
        Cell::Whole(number) => number.to_string().into(),
        Cell::Real(number) => format!("{number:e}").into(),
        Cell::Decimal(text) | Cell::Text(text) => text,
        Cell::Bytes(bytes) => format!(r"\x{}", hex::encode(bytes)).into(),
        _ => return None,
    })
}

/// Returns the geometry of a row with its SRID.
pub(super) fn ewkb(row: &TableRow, shape: &TableShape) -> Option<Vec<u8>> {
    let wkb = shape.fitted(row.wkb()?, row.bounds.is_none());
    with_srid(&wkb, shape.system.srid())
}

/// Appends a text in the format of `COPY`.
pub(super) fn write_text(text: &str, to: &mut Vec<u8>) {
    for byte in text.bytes() {
        match byte {
            b'\\' => to.extend(br"\\"),
            b'\n' => to.extend(br"\n"),
            b'\r' => to.extend(br"\r"),
            b'\t' => to.extend(br"\t"),
            byte => to.push(byte),
        }
    }
}

/// Appends the columns and the geometry of a row in the format of `COPY`.
pub(super) fn write_row(
    row: &TableRow,
    layout: &TableLayout,
    shape: &TableShape,
    to: &mut Vec<u8>,
) -> Result<(), Fault> {
    for value in values(row, layout)? {
        match value {
            Cell::Whole(number) => drop(write!(to, "{number}")),
            value => match text(value) {
                Some(text) => write_text(&text, to),
                None => to.extend(br"\N"),
            },
        }
        to.push(b'\t');
    }

    if !layout.has_geometry {
        // No field follows the last tab.
        to.pop();
        return Ok(());
    }
    match ewkb(row, shape) {
        Some(geometry) => {
            let start = to.len();
            to.resize(start + 2 * geometry.len(), 0);
            // It fails only for a slice of another length.
            let _ = hex::encode_to_slice(geometry, &mut to[start..]);
        }
        None => to.extend(br"\N"),
    }
    Ok(())
}
