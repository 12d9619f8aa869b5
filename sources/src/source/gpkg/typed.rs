//! The types that the columns of a GeoPackage have in a release, and its values in them.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::{Cell, CellType, Column, Precision, TimeKind, parse_time},
};
use rusqlite::types::ValueRef;

use super::{cells::cell_of, damaged, table::GpkgTable};
use crate::table::quoted;

impl GpkgTable {
    /// Returns the columns, and the names of those whose types are not simply declared.
    pub(in crate::source) fn typed_columns(&self) -> Result<(Vec<Column>, Vec<String>), String> {
        let mut columns = Vec::new();
        let mut guessed = Vec::new();
        for (stored, SchemaColumn { name, kind, .. }) in &self.columns {
            let found = match kind {
                ColumnType::Timestamp | ColumnType::LocalTimestamp => {
                    Some(self.type_of_times(stored)?)
                }
                _ => self.affinities.get(stored).map(|it| it.usual()),
            };
            guessed.extend(found.is_some().then(|| name.clone()));
            columns.push(Column::new(name, found.unwrap_or_else(|| kind.usual())));
        }
        Ok((columns, guessed))
    }

    /// The standard demands UTC, but most programs also write times without a zone. As text, a time keeps its
    /// nanoseconds, and its offset for a topic.
    fn type_of_times(&self, column: &str) -> Result<CellType, String> {
        let column = quoted(column);
        let query = format!(
            "SELECT count(*), total(substr({column}, 12) GLOB '*[Z+-]*'), total({column} GLOB '*.{}*' OR substr({column}, 12) GLOB '*[+-]*')
             FROM {} WHERE length({column}) > 10",
            "[0-9]".repeat(7),
            quoted(&self.name)
        );
        let counts = self.connection.query_row(&query, [], |row| row.try_into());
        let (all, with_zone, needs_text): (f64, f64, f64) = counts.map_err(damaged)?;
        let is_utc = with_zone > 0.0 || all == 0.0;
        if needs_text == 0.0 && (with_zone == 0.0 || with_zone == all) {
            return Ok(CellType::timestamp(Precision::Micros, is_utc));
        }
        Ok(CellType::TimeText(if is_utc {
            TimeKind::Timestamp
        } else {
            TimeKind::LocalTimestamp
        }))
    }
}

/// Converts a value for a column of some type. Returns `None` for invalid UTF-8.
pub(super) fn value_of(value: ValueRef<'_>, kind: ColumnType) -> Option<Cell<'_>> {
    match (value, kind) {
        (ValueRef::Blob(bytes) | ValueRef::Text(bytes), ColumnType::Binary) => {
            Some(Cell::Bytes(bytes.into()))
        }
        (ValueRef::Real(number), ColumnType::Float32) => Some(Cell::Real(number)),
        (
            ValueRef::Text(bytes),
            ColumnType::Date | ColumnType::Timestamp | ColumnType::LocalTimestamp,
        ) => {
            let text = str::from_utf8(bytes).ok()?;
            let is_right = |it: &Cell<'_>| kind != ColumnType::Date || matches!(it, Cell::Date(_));
            Some(
                parse_time(text)
                    .filter(is_right)
                    .unwrap_or(Cell::Text(text.into())),
            )
        }
        _ => cell_of(value, kind).ok(),
    }
}

/// Returns the value that GDAL reads for a time in another form than that of the standard, and whether that
/// loses something.
pub(super) fn time_as_gdal(text: &str, kind: ColumnType) -> Option<(Cell<'static>, bool)> {
    let mut usual = text.trim().replace('/', "-");
    if usual.is_empty() {
        return Some((Cell::Null, true));
    }
    if usual.as_bytes().get(13) == Some(&b':')
        && usual.as_bytes().get(16) != Some(&b':')
        && usual.is_char_boundary(16)
    {
        usual.insert_str(16, ":00");
    }
    let time = parse_time(&usual)?;
    if kind != ColumnType::Date {
        return Some((time, false));
    }
    let (date, clock) = usual.split_at_checked(10)?;
    let clock = clock.split(['+', '-']).next().unwrap_or_default();
    Some((
        parse_time(date)?,
        clock.contains(|it| matches!(it, '1'..='9')),
    ))
}
