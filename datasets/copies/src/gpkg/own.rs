//! Runs the [code that keeps the user's values](crate::own) on a GeoPackage.

use std::path::Path;

use futures_util::FutureExt as _;
use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::database::{LayerTables, gpkg::connection::LayerConnection, quoted};
use rusqlite::Connection;

use super::{create, definitions, rows::RowFailure};
use crate::{
    AsideCell, AsideRequest, Dialect, FeatureScope, OwnOutcome, RowPairing, TableChange,
    TableLayout, TableStatus,
    own::{
        aside_table::AsideTable,
        database::{OwnColumn, OwnDatabase, TextRow},
        layer::OwnLayer,
        leave, restore,
    },
};

/// Runs work on a file. SQLite blocks, so the work ends at its first poll.
pub(super) fn run_blocking<T>(
    work: impl Future<Output = Result<T, Fault>>,
) -> Result<T, RowFailure> {
    let result = work.now_or_never().ok_or_else(|| {
        Fault::unavailable(message!(
            "cannot keep your own values: a step has not ended; hint: pull again"
        ))
    })?;
    Ok(result?)
}

fn fault_of(file: &Connection, error: rusqlite::Error) -> Fault {
    let failure = RowFailure::from(error);
    let is_refusal = failure.is_constraint() || failure.is_statement_error();
    let fault = failure.in_file(Path::new(file.path().unwrap_or_default()));
    if is_refusal {
        fault.with_kind(FaultKind::Rejected)
    } else {
        fault
    }
}

impl OwnDatabase for Connection {
    const DIALECT: Dialect = Dialect::Sqlite;
    const UPDATE: &str = "UPDATE OR ABORT";

    async fn query_each(
        &self,
        sql: &str,
        values: &[&str],
        visit: &mut dyn FnMut(TextRow),
    ) -> Result<(), Fault> {
        each_row(self, sql, values, visit).map_err(|error| fault_of(self, error))
    }

    async fn own_columns(
        &self,
        tables: &LayerTables,
        names: &[String],
    ) -> Result<Vec<OwnColumn>, Fault> {
        read_own_columns(LayerConnection { file: self, tables }, names)
            .map_err(|error| fault_of(self, error))
    }

    async fn find_aside_table(&self, tables: &LayerTables) -> Result<(String, bool), Fault> {
        let name = format!("gpkgext_{}", tables.name_of("geoclaim_aside"));
        let exists = self
            .table_exists(None, &*name)
            .map_err(|error| fault_of(self, error))?;
        Ok((quoted(&name), exists))
    }
}

/// Runs a statement with the text parameters `$1` and so on, and passes each result row to `visit`.
fn each_row(
    file: &Connection,
    sql: &str,
    values: &[&str],
    visit: &mut dyn FnMut(TextRow),
) -> rusqlite::Result<()> {
    let mut statement = file.prepare(sql)?;
    for (number, value) in (1..).zip(values) {
        statement.raw_bind_parameter(&*format!("${number}"), value)?;
    }

    let width = statement.column_count();
    let mut rows = statement.raw_query();
    while let Some(row) = rows.next()? {
        let texts = (0..width).map(|index| {
            let bytes = row.get_ref(index)?.as_bytes().unwrap_or_default();
            Ok(String::from_utf8_lossy(bytes).into_owned())
        });
        visit(texts.collect::<rusqlite::Result<_>>()?);
    }
    Ok(())
}

/// Returns the type, the definition and the default of the columns `names`, apart from generated
/// columns and the primary key.
fn read_own_columns(
    connection: LayerConnection<'_>,
    names: &[String],
) -> rusqlite::Result<Vec<OwnColumn>> {
    const DEFAULT: &str = "SELECT coalesce(dflt_value, 'NULL'), pk > 0 FROM pragma_table_xinfo({features_name}) WHERE name = ?1";

    let mut own_columns = Vec::new();
    for column in definitions::read_definition(connection)?.columns {
        if column.is_generated || !names.contains(&column.name) {
            continue;
        }
        let (mut default, is_key): (String, bool) =
            connection.query_row(DEFAULT, [&column.name], |row| row.try_into())?;
        if is_key {
            continue;
        }

        // In a default, SQLite takes an identifier for a text.
        if default.starts_with('"')
            || connection
                .file
                .prepare(&format!("SELECT ({default})"))
                .is_err()
        {
            default = format!("'{}'", default.trim_matches('"').replace('\'', "''"));
        }
        own_columns.push(OwnColumn {
            // SQLite has no lasting column number, so the position and the type stand for one.
            identity: format!("{} {}", own_columns.len(), column.kind),
            definition: format!("{}{}", column.kind, column.constraints),
            reset: format!("({default})"),
            constant: is_constant(&default).then_some(default),
            name: column.name,
            kind: column.kind,
        });
    }
    Ok(own_columns)
}

/// Returns whether the expression of a default has the same value for each row.
fn is_constant(default: &str) -> bool {
    let default = default.to_lowercase();
    let has_varying_part = ["current_", "'now'", "random", "()"]
        .iter()
        .any(|part| default.contains(part));
    default.starts_with('\'') || !has_varying_part
}

/// Sets aside the user's values in the rows that a change deletes or turns into other features.
pub(super) fn before_change(
    connection: LayerConnection<'_>,
    status: &TableStatus,
    change: &TableChange<'_>,
    pairing: Option<&RowPairing>,
) -> Result<OwnOutcome, RowFailure> {
    if !status.has_own_columns {
        return Ok(OwnOutcome::default());
    }

    let layout = TableLayout::new(&status.shape, Dialect::Sqlite);
    let columns = create::columns(connection, &status.shape, &status.shape)?;
    let LayerConnection { file, tables } = connection;
    let layer = run_blocking(OwnLayer::new(file, tables, &layout, &columns))?;
    run_blocking(leave::before_change(
        &layer,
        change,
        pairing,
        status.is_intact,
    ))
}

/// Sets aside all values of the user in a layer that is about to be dropped. Returns their number.
pub(super) fn before_drop(
    connection: LayerConnection<'_>,
    status: &TableStatus,
    scope: &FeatureScope,
) -> Result<u64, RowFailure> {
    let layout = TableLayout::new(&status.shape, Dialect::Sqlite);
    let columns = create::columns(connection, &status.shape, &status.shape)?;
    if !status.is_intact {
        create::bookkeeping(connection)?;
        super::removal::rebuild_bookkeeping(connection, &layout, &columns)?;
    }

    let LayerConnection { file, tables } = connection;
    let layer = run_blocking(OwnLayer::new(file, tables, &layout, &columns))?;
    run_blocking(leave::before_drop(&layer, scope))
}

/// Restores the user's own values that were set aside, for the features that the layer has after a change.
pub(super) fn after_change(
    connection: LayerConnection<'_>,
    change: &TableChange<'_>,
    outcome: &mut OwnOutcome,
) -> Result<(), RowFailure> {
    let layout = TableLayout::new(change.shape, Dialect::Sqlite);
    let columns = create::columns(connection, change.shape, change.shape)?;
    let departed = change
        .lineage
        .departed
        .iter()
        .map(|layer| LayerTables::of_gpkg(layer, &[]))
        .collect::<Result<Vec<_>, _>>()?;

    let LayerConnection { file, tables } = connection;
    let layer = run_blocking(OwnLayer::new(file, tables, &layout, &columns))?;
    run_blocking(restore::after_change(
        layer,
        &change.lineage.now,
        &departed,
        outcome,
    ))
}

/// Hands the values that a layer has set aside to its new name.
pub(super) fn rename(old: LayerConnection<'_>, new: &LayerTables) -> Result<(), RowFailure> {
    match run_blocking(AsideTable::find(old.file, old.tables))? {
        Some(aside_table) => run_blocking(aside_table.move_to(new)).map(drop),
        None => Ok(()),
    }
}

pub(super) fn requested_values(
    file: &Connection,
    request: AsideRequest<'_>,
) -> Result<Vec<AsideCell>, RowFailure> {
    const ASIDE_TABLES: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name GLOB 'gpkgext_geoclaim_*aside' ORDER BY 1";
    let mut cells = Vec::new();
    for row in run_blocking(file.query_all(ASIDE_TABLES, &[]))? {
        let aside_table = AsideTable {
            database: file,
            table: quoted(&row[0]),
        };
        cells.extend(run_blocking(aside_table.requested_values("", request))?);
    }
    Ok(cells)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_is_constant_unless_it_reads_the_clock_or_a_random_number() {
        for default in ["NULL", "7", "'random text'"] {
            assert!(is_constant(default), "{default}");
        }
        for default in ["CURRENT_TIMESTAMP", "date('now')", "hex(randomblob(4))"] {
            assert!(!is_constant(default), "{default}");
        }
    }
}
