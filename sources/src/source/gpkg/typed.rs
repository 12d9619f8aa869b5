//! The types that the columns of a GeoPackage have in a release, and its values in them.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::{Cell, CellType, Column, Precision, TimeKind},
};
use rusqlite::types::ValueRef;

use super::{
    cells::{cell_of, exceeds_float},
    damaged,
    table::GpkgTable,
};
use crate::{read::NoteKind, source::Opening, table::quoted};

impl GpkgTable {
    /// Returns the columns, and the names of those whose types are not simply declared.
    pub(in crate::source) fn typed_columns(
        &self,
        opening: &Opening,
    ) -> Result<(Vec<Column>, Vec<String>), String> {
        let mut columns = Vec::new();
        let mut guessed = Vec::new();
        let mut widened = Vec::new();
        for (stored, SchemaColumn { name, kind, .. }) in &self.columns {
            let found = match kind {
                ColumnType::Timestamp | ColumnType::LocalTimestamp => {
                    Some(self.type_of_times(stored)?)
                }
                // The next delivery may happen to fit, and must not narrow the column again.
                ColumnType::Float32 if opening.run.earlier.double_columns.contains(name) => {
                    Some(CellType::Float64)
                }
                ColumnType::Float32 if self.has_doubles(stored).map_err(damaged)? => {
                    widened.push(name);
                    Some(CellType::Float64)
                }
                _ => self.affinities.get(stored).map(|it| it.usual()),
            };
            guessed.extend(found.is_some().then(|| name.clone()));
            columns.push(Column::new(name, found.unwrap_or_else(|| kind.usual())));
        }
        widened.retain(|name| {
            opening
                .choice
                .as_ref()
                .is_none_or(|choice| choice.has(name))
        });
        if !widened.is_empty() {
            let source = &opening.name;
            let detail = format!(
                "the FLOAT columns {widened:?} of {source} have more digits than 32 bits hold, so they become DOUBLE"
            );
            opening.notes.add(NoteKind::ExcessDigits, detail);
        }
        Ok((columns, guessed))
    }

    /// SQLite stores a double in any column.
    fn has_doubles(&self, column: &str) -> rusqlite::Result<bool> {
        let column = quoted(column);
        let table = quoted(&self.name);
        let query = format!("SELECT {column} FROM {table} WHERE typeof({column}) = 'real'");
        let mut query = self.connection.prepare(&query)?;
        for number in query.query_map([], |row| row.get(0))? {
            if exceeds_float(number?) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The standard demands UTC, but most programs also write times without a zone. As text, a time keeps its
    /// nanoseconds, and its offset for a topic.
    fn type_of_times(&self, column: &str) -> Result<CellType, String> {
        let column = quoted(column);
        let query = format!(
            "SELECT count(*), total(substr({column}, 12) GLOB '*[Z+-]*'), total({column} GLOB '*.{}*' OR substr({column}, 12) GLOB '*[+-]*')
             FROM {} WHERE length({column}) > 10 AND {column} GLOB '*[-/][0-9][0-9][-/]*' AND {column} NOT GLOB '0000-00*'",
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

/// Converts a value for a column of another type than a time. Returns `None` for invalid UTF-8.
pub(super) fn value_of(value: ValueRef<'_>, kind: ColumnType) -> Option<Cell<'_>> {
    match (value, kind) {
        (ValueRef::Blob(bytes) | ValueRef::Text(bytes), ColumnType::Binary) => {
            Some(Cell::Bytes(bytes.into()))
        }
        (ValueRef::Real(number), ColumnType::Float32) => Some(Cell::Real(number)),
        _ => cell_of(value, kind).ok(),
    }
}
