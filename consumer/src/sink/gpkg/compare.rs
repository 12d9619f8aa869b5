//! Compares rows of the GeoPackage with those that the sink would write.

use rusqlite::{OptionalExtension as _, Result, params_from_iter};

use super::{
    connection::LayerConnection,
    functions::{GEOMETRY, with_geometry},
    row::LayerRow,
    table::{self, FIXED, MAX_COLUMNS},
};
use crate::sink::{
    attributes::{AttributeColumns, attributes, quoted},
    overrule::StoredRow,
};

/// Returns what the table has of a feature. `row` is the row that the sink would write, if any.
pub(super) fn stored_row(
    connection: LayerConnection<'_>,
    columns: &AttributeColumns,
    feature_id: &str,
    row: Option<&LayerRow<'_>>,
) -> Result<StoredRow> {
    let is_marked = connection
        .prepare_cached("SELECT left_at IS NOT NULL FROM features WHERE feature_id = ?1")?
        .query_row([feature_id], |row| row.get(0))
        .optional()?;
    Ok(match (StoredRow::of(is_marked), row) {
        (StoredRow::Unmarked, Some(row)) if is_same(connection, columns, row)? => StoredRow::Same,
        (stored, _) => stored,
    })
}

fn is_same(
    connection: LayerConnection<'_>,
    columns: &AttributeColumns,
    row: &LayerRow<'_>,
) -> Result<bool> {
    let attributes = attributes(row.properties);
    if columns.would_add(&attributes, MAX_COLUMNS) {
        return Ok(false);
    }
    let values = row.fixed().into_iter();
    let values = values.chain(table::values(columns, &attributes));
    let mut statement = connection
        .file
        .prepare_cached(&statement(connection, columns))?;
    with_geometry(row.geometry(), || {
        statement.query_row(params_from_iter(values), |row| row.get(0))
    })
}

/// Returns the query whether a row has the given values. They are numbered as for a write.
fn statement(connection: LayerConnection<'_>, columns: &AttributeColumns) -> String {
    let fixed = FIXED.iter().zip(1..).map(|(name, at)| match *name {
        // A row keeps the highest version when a state has none.
        "version" => format!("version IS coalesce(?{at}, version)"),
        // An event that is sent again has several times, and a row can have any of them.
        "occurred_at" => format!("({name} IS NULL) = (?{at} IS NULL)"),
        _ => format!("{name} IS ?{at}"),
    });
    let numbered = columns.iter().zip(FIXED.len() + 1..);
    let attributes = numbered.map(|((_, column), at)| format!("{} IS ?{at}", quoted(&column.name)));
    // A chain of AND would exceed SQLite's depth of an expression.
    let tests: Vec<String> = fixed.chain(attributes).collect();
    let table = connection.tables.constant_sql("features");
    format!(
        "SELECT 0 NOT IN (geom IS {GEOMETRY}(), {}) FROM {table} WHERE feature_id = ?1",
        tests.join(", ")
    )
}
