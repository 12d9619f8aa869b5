//! Reads the dates and times of a GeoPackage. SQLite allows any value in their columns.

use geoclaim_common::values::{Cell, CellType, parse_time, respelled_time};
use rusqlite::types::ValueRef;

use super::table::GpkgTable;
use crate::{read::NoteKind, source::Opening, table::quoted};

/// A value with only these signs, such as `0000-00-00`, says that the time is unknown.
const BLANK_SIGNS: [char; 9] = ['0', '-', '/', '.', ':', '+', 'T', 'Z', ' '];

impl GpkgTable {
    /// Returns whether a type of dates or timestamps holds all values of a column. Warns if it does
    /// not, and of a blank value that becomes null.
    pub(super) fn has_only_times(
        &self,
        column: &str,
        kind: &CellType,
        opening: &Opening,
    ) -> rusqlite::Result<bool> {
        let name = quoted(column);
        let query = format!(
            "SELECT {name}, quote({name}) FROM {} WHERE {name} <> ''",
            quoted(&self.name)
        );
        let mut query = self.connection.prepare(&query)?;
        let mut rows = query.query([])?;
        let warn = |value: String, result: &str| {
            let detail = message!(
                "column {column:?} of {} has values such as {value:.60}, {result}",
                opening.name
            );
            opening.notes.add(NoteKind::ChangedDates, detail);
        };

        let mut blank = None;
        while let Some(row) = rows.next()? {
            match time_of(row.get_ref(0)?, kind).and_then(|time| time.converted(kind)) {
                Some(Cell::Null) => blank = row.get(1).ok(),
                Some(_) => {}
                None => {
                    warn(
                        row.get(1).unwrap_or_default(),
                        "which its type does not hold, so it is text",
                    );
                    return Ok(false);
                }
            }
        }
        if let Some(blank) = blank {
            warn(blank, "which are read as null");
        }
        Ok(true)
    }
}

/// Reads a value for a column of dates or timestamps. Returns `None` if it is no time, or would
/// lose its time of day. A number is none, because nothing tells its unit.
pub(super) fn time_of<'a>(stored: ValueRef<'a>, kind: &CellType) -> Option<Cell<'a>> {
    let text = stored.as_str_or_null().ok()?.unwrap_or_default();
    if text.trim_matches(BLANK_SIGNS).is_empty() {
        return Some(Cell::Null);
    }

    let is_date = *kind == CellType::Date;
    match parse_time(text) {
        // As text, it keeps its offset.
        Some(Cell::Moment { .. }) if !is_date && has_offset(text) => Some(Cell::Text(text.into())),
        Some(time) if !is_date || matches!(time, Cell::Date(_)) => Some(time),
        _ => as_gdal(text, is_date),
    }
}

fn has_offset(text: &str) -> bool {
    let clock = text.get(10..).and_then(|rest| rest.strip_prefix('T'));
    clock.is_some_and(|clock| clock.contains(['+', '-']))
}

/// Parses a time in a form that the standard lacks, as GDAL does. A date can have a midnight.
pub(in crate::source) fn as_gdal(text: &str, is_date: bool) -> Option<Cell<'static>> {
    let standard = respelled_time(text)?;
    if !is_date {
        return parse_time(&standard);
    }
    let (date, clock) = standard.split_at_checked(10)?;
    let clock = clock.split(['+', '-']).next().unwrap_or_default();
    let is_midnight = !clock.contains(|digit| matches!(digit, '1'..='9'));
    if is_midnight { parse_time(date) } else { None }
}
