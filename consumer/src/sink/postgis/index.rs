//! Spatial index of the features, and the index by which consumers find new ones. A load into an empty
//! table does without both, because PostgreSQL builds them afterwards several times as fast.
//! `geoclaim_schema.lacks_index` remembers that after a kill.
//!
//! The unique keys stay. They keep other writers of the table right, a load appends to them in their
//! order, and adding a primary key would have to wait for all readers.

use geoclaim_common::{Fault, plumbing::TransactionClient, telemetry};
use tokio_postgres::{Error, error::SqlState};

use crate::{
    postgres::{WHOLE_TABLE, fault_of},
    sink::{CopyPhase, attributes::quoted, tables::LayerTables},
};

const CREATE: &str = "CREATE INDEX IF NOT EXISTS {features_geom} ON {features} USING gist (geom)";

/// Gives the name of the index to one that costs nothing, unless the name is in use.
const EMPTY: &str = "CREATE INDEX IF NOT EXISTS {features_geom} ON {features} (fid) WHERE false";

const CREATE_ENTERED: &str = "CREATE INDEX IF NOT EXISTS {geoclaim_features_entered} ON {geoclaim_features} (consumer, entered)";

const IS_BUILT: &str = "UPDATE {geoclaim_schema} SET lacks_index = false";

fn qualified_name(tables: &LayerTables, index: &'static str) -> String {
    let schema = tables.schema().map(|schema| quoted(schema) + ".");
    schema.unwrap_or_default() + &tables.sql(index)
}

/// Runs statements that build an index, in one transaction. With the time limits of the role, a large
/// table would never get it. `lock_limit` is overruled by that of a shared connection.
pub(super) async fn build(
    client: &mut TransactionClient,
    tables: &LayerTables,
    lock_limit: &str,
    statements: &[&'static str],
) -> Result<(), Error> {
    let mut sql = format!("{WHOLE_TABLE}; {lock_limit}; {}", client.lock_limit);
    for statement in statements {
        sql += &format!("; {}", tables.sql(statement));
    }
    client.batch_execute(&sql).await
}

/// Returns the statements that build the index anew.
pub(super) fn rebuilding(tables: &LayerTables) -> String {
    // After the first statement, the name cannot lead to an index in a later schema of the search path.
    let name = qualified_name(tables, "{features_geom}");
    // `lacks_index` stays, because it also stands for the other index.
    let empty = tables.sql(EMPTY);
    let create = tables.sql(CREATE);
    format!("{empty}; DROP INDEX {name}; {create}")
}

/// Drops the indexes of an empty table. Does nothing if someone uses the table, or a privilege is missing.
pub(super) async fn defer(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<(), Fault> {
    match drop_if_empty(client, tables).await {
        // An error without an SQLSTATE is no refusal of the server.
        Err(error) if error.code().is_none() => Err(fault_of(error)),
        _ => Ok(()),
    }
}

/// Drops the indexes of an empty table that this role owns, and records that they are missing.
async fn drop_if_empty(client: &mut TransactionClient, tables: &LayerTables) -> Result<(), Error> {
    const IS_DUE: &str = "SELECT FROM {geoclaim_schema} WHERE NOT lacks_index
      AND NOT EXISTS (SELECT FROM {features})
      AND (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = {features_name}::regclass)";
    if client.query(&tables.sql(IS_DUE), &[]).await?.is_empty() {
        return Ok(());
    }

    let drop = format!("DROP INDEX {}", qualified_name(tables, "{features_geom}"));
    let version = tables.sql("{geoclaim_schema}");
    let features = tables.sql("{features}");
    let create = tables.sql(CREATE);
    // Creating it once shows that this user can do so later.
    let statements = format!(
        "LOCK {version}, {features} NOWAIT; {drop}; {create}; {drop};
             UPDATE {version} SET lacks_index = true"
    );
    let mut transaction = client.transaction().await?;
    transaction.batch_execute(&statements).await?;

    // If the second index must stay, the savepoint keeps the first one dropped.
    let savepoint = transaction.transaction().await?;
    let drop_entered = format!(
        "LOCK {} NOWAIT; DROP INDEX {}",
        tables.table("geoclaim_features"),
        qualified_name(tables, "{geoclaim_features_entered}")
    );
    match savepoint.batch_execute(&drop_entered).await {
        Ok(()) => savepoint.commit().await?,
        Err(_) => savepoint.rollback().await?,
    }
    transaction.commit().await
}

/// Creates the indexes if a load has dropped them.
pub(super) async fn complete(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<(), Fault> {
    match build_if_lacking(client, tables).await {
        // On a shared connection, the caller tries again.
        Err(error) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => Err(fault_of(error)),
        // The features are right without it, and the next consumer tries again.
        Err(error) if error.code().is_some() => {
            telemetry::index_not_built(&fault_of(error));
            Ok(())
        }
        built => built.map_err(fault_of),
    }
}

async fn build_if_lacking(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<(), Error> {
    const IS_DUE: &str = "SELECT FROM {geoclaim_schema} WHERE lacks_index";
    if client.query(&tables.sql(IS_DUE), &[]).await?.is_empty() {
        return Ok(());
    }

    // In a transaction of its own, because writers take the two tables in either order.
    if let Err(error) = build(client, tables, "", &[CREATE_ENTERED]).await {
        build(client, tables, "", &[CREATE]).await?;
        return Err(error);
    }
    build(client, tables, "", &[IS_BUILT, CREATE]).await
}

/// Creates the dropped indexes, unless a load is running or has been killed.
pub(super) async fn complete_if_idle(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<(), Fault> {
    let sql = tables.sql("SELECT FROM {geoclaim_copies} WHERE phase = $1");
    let loads = client
        .query(&sql, &[&CopyPhase::Loading.name()])
        .await
        .map_err(fault_of)?;
    if loads.is_empty() {
        complete(client, tables).await?;
    }
    Ok(())
}
