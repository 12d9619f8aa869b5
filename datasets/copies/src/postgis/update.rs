//! Changes an existing table, by the [steps](crate) that keep what the user has added.

use geoclaim_common::Fault;
use geoclaim_common::postgres::has_code;
use geoclaim_consumer::database::LayerTables;
use tokio_postgres::error::SqlState;

use super::{create, edits, own, removal, reshape::Reshaping, rows, session::Session};
use crate::{Dialect, Succession, TableChange, TableDifferences, TableLayout, TableStatus};

/// Statements that drop and create each index that compares rows with each other, unless a foreign key needs it.
const UNIQUE_INDEXES: &str = "SELECT
    coalesce('ALTER TABLE ' || conrelid::regclass || ' DROP CONSTRAINT ' || quote_ident(conname), 'DROP INDEX ' || indexrelid::regclass),
    coalesce('ALTER TABLE ' || conrelid::regclass || ' ADD CONSTRAINT ' || quote_ident(conname) || ' ' || pg_get_constraintdef(own.oid),
      pg_get_indexdef(indexrelid))
  FROM pg_index LEFT JOIN pg_constraint AS own ON conindid = indexrelid AND contype IN ('u', 'x')
  WHERE indrelid = to_regclass($1) AND (indisunique OR indisexclusion) AND NOT indisprimary AND NOT indisreplident
    AND indexrelid NOT IN (SELECT conindid FROM pg_constraint WHERE contype = 'f')";

/// Applies some rows to an intact table that keeps its shape.
pub(super) async fn apply_changes(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
    status: &TableStatus,
) -> Result<TableDifferences, Fault> {
    let own = own::before_change(session, tables, status, change, None).await?;
    let extra = match change.departure_count {
        0 => 0,
        _ => removal::remove_listed(session, tables, layout, change).await?,
    };
    let written = write_rows(session, tables, layout, change).await?;
    Ok(TableDifferences {
        extra,
        own,
        ..written
    })
}

/// Gives an existing table the schema and the complete rows of a change, and keeps the user's
/// columns, indexes and references. Returns how it has differed.
pub(super) async fn replace_all(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
    status: &TableStatus,
) -> Result<TableDifferences, Fault> {
    let before = &status.shape;
    let old = &TableLayout::new(before, Dialect::Postgres);
    let columns = &create::columns(session, tables, before, change.shape).await?;
    columns.check_own_names(tables.name())?;
    create::restore_bookkeeping(session, tables).await?;

    let mut edits = 0;
    if change.keeps_edits {
        edits = Box::pin(edits::set_aside(
            session,
            tables,
            [old, layout],
            columns,
            change,
            status.is_edited,
        ))
        .await?;
    }

    let succession = Succession::new(change, before, old, layout, columns);
    let pairing = removal::pair_rows(session, tables, old, columns, succession).await?;
    let successors = pairing.as_ref().map(|pairing| &pairing.successors);
    let mut moved = successors.cloned().unwrap_or_default();
    moved.retain(|old, new| old != new);
    let reshaping = Reshaping {
        session,
        tables,
        change,
        before,
        old,
        layout,
        columns,
        moved,
    };
    reshaping.lock().await?;

    let mut own = own::before_change(session, tables, status, change, pairing.as_ref()).await?;
    own.edits = edits;
    let id = removal::id_expression(old, columns);
    let extra = removal::remove_others(session, tables, &id, change, successors).await?;

    let deferred_steps = reshaping.apply().await?;
    let written = write_rows(session, tables, layout, change).await?;
    for step in deferred_steps {
        let table = tables.table("features");
        session.run(&format!("ALTER TABLE {table} {step}")).await?;
    }
    Ok(TableDifferences {
        extra,
        own,
        ..written
    })
}

/// Writes the rows. If they violate a unique index midway, rolls back, drops these indexes, writes
/// again, and recreates them.
async fn write_rows(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    change: &TableChange<'_>,
) -> Result<TableDifferences, Fault> {
    session.run("SAVEPOINT geoclaim_rows").await?;
    let conflicts = [SqlState::UNIQUE_VIOLATION, SqlState::EXCLUSION_VIOLATION];
    let written = match rows::write(session, tables, layout, change).await {
        Err(fault) if conflicts.iter().any(|code| has_code(&fault, code)) => {
            session.run("ROLLBACK TO geoclaim_rows").await?;
            let table = tables.table("features");
            let mut indexes = session.query(UNIQUE_INDEXES, &[&table]).await?;
            // An index that is dropped meanwhile has no definition.
            indexes.retain(|index| index.get::<_, Option<&str>>(1).is_some());
            if indexes.is_empty() {
                return Err(fault);
            }

            session.lock(&[table], change).await?;
            // A table cannot be altered while deferred checks on it are pending.
            session.run("SET CONSTRAINTS ALL IMMEDIATE").await?;
            // Each row has the statement that drops an index, and the one that creates it again.
            for index in &indexes {
                session.run(index.get(0)).await?;
            }
            let written = rows::write(session, tables, layout, change).await?;
            for index in &indexes {
                session.run(index.get(1)).await?;
            }
            written
        }
        written => written?,
    };

    session.run("RELEASE geoclaim_rows").await?;
    Ok(written)
}
