//! The types that the columns of a GeoPackage have in a release, and its values in them.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::collections::HashMap;

use geoclaim_common::{
    Message,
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
    /// Returns the columns with their types in a release, and the names of those whose types are
    /// inferred from their values. Warns of those that become wider than declared.
    pub(in crate::source) fn typed_columns(
        &self,
        opening: &Opening,
    ) -> Result<(Vec<Column>, Vec<String>), Message> {
        let mut columns = Vec::new();
        let mut guessed = Vec::new();
        let mut wider_floats = Vec::new();
        let mut wider_integers = Vec::new();
        let integers = self.needed_integers().map_err(damaged)?;

        for column in &self.columns {
            let stored = &column.stored_name;
            let SchemaColumn { name, kind, .. } = &column.schema;
            let was_double =
                opening.run.earlier.former_types.get(name) == Some(&ColumnType::Float64);
            let earlier = opening
                .run
                .earlier
                .columns
                .iter()
                .find(|column| column.name == *name);
            let earlier = earlier.map(|column| column.kind);
            let inferred = match kind {
                ColumnType::Timestamp | ColumnType::LocalTimestamp => {
                    Some(self.type_of_times(stored)?)
                }
                // The next delivery may happen to fit, and must not narrow the column again.
                ColumnType::Float32 if was_double => Some(CellType::Float64),
                ColumnType::Float32 if self.has_doubles(stored).map_err(damaged)? => {
                    wider_floats.push(name);
                    Some(CellType::Float64)
                }
                ColumnType::Int16 | ColumnType::Int32 => {
                    let current_type = wider(*kind, earlier);
                    let needed = wider(current_type, integers.get(stored).copied());
                    if needed != current_type {
                        wider_integers.push(name);
                    }
                    (needed != *kind).then(|| needed.usual())
                }
                _ => self.affinities.get(stored).map(|affinity| affinity.usual()),
            };
            let mut cell_type = inferred.clone().unwrap_or_else(|| kind.usual());
            // The next delivery may happen to have only times, and must not change the column again.
            if is_time(*kind)
                && opening.wants(name)
                && (earlier == Some(ColumnType::Text)
                    || !self
                        .has_only_times(stored, &cell_type, opening)
                        .map_err(damaged)?)
            {
                cell_type = CellType::Text;
            } else if inferred.is_some() {
                guessed.push(name.clone());
            }
            columns.push(Column::new(name, cell_type));
        }

        warn_of_wider_types(wider_floats, wider_integers, opening);
        Ok((columns, guessed))
    }

    /// Returns the types that the columns of short integers need. SQLite stores 64 bits in any column.
    fn needed_integers(&self) -> rusqlite::Result<HashMap<&String, ColumnType>> {
        let mut short_columns = Vec::new();
        let mut sizes = Vec::new();
        for column in &self.columns {
            if matches!(column.schema.kind, ColumnType::Int16 | ColumnType::Int32) {
                let name = quoted(&column.stored_name);
                short_columns.push(&column.stored_name);
                // The complement of a negative number needs as many bits, and cannot overflow.
                sizes.push(format!(
                    "max(iif(typeof({name}) = 'integer', max({name}, ~{name}), 0))"
                ));
            }
        }

        let mut needed = HashMap::new();
        if short_columns.is_empty() {
            return Ok(needed);
        }

        let query = format!("SELECT {} FROM {}", sizes.join(", "), quoted(&self.name));
        self.connection.query_row(&query, [], |row| {
            for (index, stored) in short_columns.into_iter().enumerate() {
                let size = row.get::<_, Option<i64>>(index)?.unwrap_or(0);
                if size > i64::from(i32::MAX) {
                    needed.insert(stored, ColumnType::Int64);
                } else if size > i64::from(i16::MAX) {
                    needed.insert(stored, ColumnType::Int32);
                }
            }
            Ok(needed)
        })
    }

    /// Returns whether a `FLOAT` column has a value that 32 bits would change. SQLite stores a
    /// double in any column.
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

    /// Returns the type for a column of timestamps. The standard demands UTC, but most programs
    /// also write times without a zone. It is text if only some values have a zone, or if one has
    /// an offset or nanoseconds, which text keeps.
    fn type_of_times(&self, column: &str) -> Result<CellType, Message> {
        let column = quoted(column);
        // Counts the values with a time of day, those with a zone, and those that need text: for
        // more than six decimals, or for an offset. The time of day begins at character 12.
        let query = format!(
            "SELECT count(*), total(substr({column}, 12) GLOB '*[Z+-]*'), total({column} GLOB '*.{}*' OR substr({column}, 12) GLOB '*[+-]*')
             FROM {} WHERE length({column}) > 10 AND {column} GLOB '*[-/][0-9][0-9][-/]*' AND {column} NOT GLOB '0000-00*'",
            "[0-9]".repeat(7),
            quoted(&self.name)
        );

        let (time_count, zone_count, text_count): (f64, f64, f64) = self
            .connection
            .query_row(&query, [], |row| row.try_into())
            .map_err(damaged)?;
        let is_utc = zone_count > 0.0 || time_count == 0.0;
        if text_count == 0.0 && (zone_count == 0.0 || zone_count == time_count) {
            return Ok(CellType::timestamp(Precision::Micros, is_utc));
        }
        Ok(CellType::TimeText(if is_utc {
            TimeKind::Timestamp
        } else {
            TimeKind::LocalTimestamp
        }))
    }
}

/// Warns of the chosen columns that get wider types than they declare.
fn warn_of_wider_types(
    mut wider_floats: Vec<&String>,
    mut wider_integers: Vec<&String>,
    opening: &Opening,
) {
    wider_floats.retain(|name| opening.wants(name));
    wider_integers.retain(|name| opening.wants(name));

    let source = &opening.name;
    let mut details = Vec::new();
    if !wider_floats.is_empty() {
        details.push(format!(
            "the FLOAT columns {wider_floats:?} of {source} have more digits than 32 bits hold, so they become DOUBLE"
        ));
    }
    if !wider_integers.is_empty() {
        details.push(format!(
            "the columns {wider_integers:?} of {source} have larger integers than their types hold, so they get wider ones"
        ));
    }
    if !details.is_empty() {
        opening
            .notes
            .add(NoteKind::ExcessDigits, details.join("; "));
    }
}

pub(super) fn is_time(kind: ColumnType) -> bool {
    matches!(
        kind,
        ColumnType::Date | ColumnType::Timestamp | ColumnType::LocalTimestamp
    )
}

/// Returns the other type if it is a wider integer.
fn wider(kind: ColumnType, other: Option<ColumnType>) -> ColumnType {
    match (kind, other) {
        (_, Some(ColumnType::Int64)) => ColumnType::Int64,
        (ColumnType::Int16, Some(ColumnType::Int32)) => ColumnType::Int32,
        _ => kind,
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
