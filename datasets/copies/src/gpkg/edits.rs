//! Notices manual edits of the publisher's columns, and finds their cells.

use geoclaim_consumer::database::{gpkg::connection::LayerConnection, quoted};
use rusqlite::{OptionalExtension as _, Result};

use super::{
    own::run_blocking,
    rows::{BoundRow, FIND_KEY, RowFailure, value_names},
};
use crate::{
    TableChange, TableColumns, TableLayout,
    columns::type_in,
    own::{edits::EditedLayer, layer::OwnLayer},
};

const TRIGGERS: [&str; 3] = ["geoclaim_insert", "geoclaim_delete", "geoclaim_update"];

/// Adds the triggers that mark the layer as edited. They call no function, so any program can run
/// them. They compare no values, because SQLite would then refuse to drop a column.
pub(super) fn watch(connection: LayerConnection<'_>, layout: &TableLayout) -> Result<()> {
    let tables = connection.tables;
    let table = quoted(tables.name());
    let status = tables.table("geoclaim_pull");
    let mut names = value_names(layout);
    names.push(quoted(&layout.key_name));
    let update = format!("UPDATE OF {}", names.join(", "));

    for (trigger, event) in TRIGGERS.into_iter().zip(["INSERT", "DELETE", &update]) {
        connection.file.execute_batch(&format!(
            "CREATE TRIGGER {} AFTER {event} ON {table} BEGIN INSERT INTO {status} SELECT '{{}}' WHERE (SELECT count(*) FROM {status}) = 1; END",
            tables.table(trigger)
        ))?;
    }
    Ok(())
}

/// Drops these triggers, also from a table that the user has renamed.
pub(super) fn unwatch(connection: LayerConnection<'_>) -> Result<()> {
    for trigger in TRIGGERS {
        let trigger = connection.tables.table(trigger);
        connection
            .file
            .execute_batch(&format!("DROP TRIGGER IF EXISTS {trigger}"))?;
    }
    Ok(())
}

/// Returns whether the layer has its triggers, and whether they have marked it.
pub(super) fn read_marks(connection: LayerConnection<'_>) -> Result<(bool, bool)> {
    const MARKS: &str = "SELECT count(*) = 3, (SELECT count(*) > 1 FROM {geoclaim_pull}) FROM sqlite_schema WHERE type = 'trigger' AND name IN (?1, ?2, ?3)";
    let names = TRIGGERS.map(|trigger| connection.tables.name_of(trigger));
    connection.query_row(MARKS, names, |row| row.try_into())
}

/// Sets aside the rows that were added by hand, and the cells that differ from the rows of a change.
/// If the triggers have marked the layer, also sets aside the rows and the columns that leave. The
/// table has the layout `old`. Returns the number of values.
pub(super) fn set_aside(
    connection: LayerConnection<'_>,
    old: &TableLayout,
    layout: &TableLayout,
    columns: &TableColumns,
    change: &TableChange<'_>,
    is_marked: bool,
) -> Result<u64, RowFailure> {
    let LayerConnection { file, tables } = connection;
    let layer = run_blocking(OwnLayer::new(file, tables, old, columns))?;
    let is_comparable = change.ids == change.ids_before;
    let mut edited = run_blocking(EditedLayer::new(layer, change, is_marked, is_comparable))?;

    // The parameters are those of a `BoundRow`. SQLite counts them up to the last that is used.
    let names = value_names(layout);
    let mut query = format!("SELECT ?{}", names.len() + 1);
    for name in edited.columns() {
        let column = quoted(name);
        let index = names.iter().position(|other| *other == column);
        // An earlier version has rounded long numbers.
        let is_real = type_in(&columns.present, name).is_some_and(|kind| kind == "REAL");
        query += &match index {
            Some(index) if is_real => format!(", {column} IS NOT CAST(?{} AS REAL)", index + 2),
            Some(index) => format!(", {column} IS NOT ?{}", index + 2),
            None if is_marked && type_in(&columns.wanted, name).is_none() => {
                format!(", {column} IS NOT NULL")
            }
            None => ", FALSE".to_owned(),
        };
    }
    query += &format!(" FROM {} WHERE _rowid_ = ?1", connection.features());

    if is_comparable {
        let mut compare = file.prepare(&query)?;
        let width = compare.column_count();
        let mut find_key = connection.prepare_cached(FIND_KEY)?;
        for row in (change.rows)() {
            let row = row?;
            let bound = BoundRow::new(&row, layout, change.shape, &mut find_key)?;
            let flags = compare.query_row(bound.params(), |flags| {
                (1..width).map(|index| flags.get(index)).collect()
            });
            if let (Some(key), Some(flags)) = (bound.key, flags.optional()?) {
                edited.add(key.to_string(), row.id.clone(), flags);
            }
        }
    }
    run_blocking(edited.set_aside())
}
