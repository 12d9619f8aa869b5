//! Connects to a layer in PostgreSQL without changing the database.
//!
//! Where the bookkeeping of an earlier release lacks a table or a column, a temporary table stands in
//! for that table. PostgreSQL looks for a name without a schema among the temporary ones first.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, postgres::has_code};
use tokio_postgres::{Client, Error, error::SqlState};

use super::{schema, statements::PreparedConnection};
use crate::{
    postgres::{Database, FIND_POSTGIS, cannot, fault_of},
    sink::{attributes::quoted, tables::LayerTables},
};

/// Returns the layers that a sink has created, each with its name as `--layer` takes it.
pub(super) async fn own_layers(client: &Client) -> Result<Vec<(String, LayerTables)>, Fault> {
    const FIND: &str = "SELECT nspname::text, relname::text, nspname = current_schema() IS TRUE
      FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
      WHERE relkind IN ('r', 'p') AND (SELECT count(*) = 4 FROM pg_attribute
        WHERE attrelid = pg_class.oid AND attname IN ('consumer', 'feature_id', 'event_id', 'geom'))
      ORDER BY 3 DESC, 1, 2";
    let find = async {
        let mut own = Vec::new();
        for row in client.query(FIND, &[]).await? {
            let (schema, name, is_current): (&str, &str, bool) =
                (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
            if let Ok(tables) = LayerTables::of_postgis(name).map(|it| it.in_schema(Some(schema)))
                && !schema::present_tables(client, &tables).await?.is_empty()
            {
                let prefix = if is_current {
                    ""
                } else {
                    &format!("{schema}.")
                };
                own.push((format!("{prefix}{name}"), tables));
            }
        }
        Ok(own)
    };
    find.await.map_err(fault_of)
}

/// Returns the names of those layers; with `only`, just that one.
pub(super) async fn names(client: &Client, only: Option<&str>) -> Result<Vec<String>, Fault> {
    let own = own_layers(client).await?;
    let Some(only) = only else {
        return Ok(own.into_iter().map(|(name, _)| name).collect());
    };
    let found = LayerTables::of_postgis(only).and_then(|wanted| find(own, &wanted));
    Ok(Vec::from_iter(found.ok().map(|_| only.to_owned())))
}

/// Returns the tables of a layer with their schema, or the error that names the existing layers.
pub(super) fn find(
    own: Vec<(String, LayerTables)>,
    wanted: &LayerTables,
) -> Result<LayerTables, Fault> {
    let (names, all): (Vec<_>, Vec<_>) = own.into_iter().unzip();
    let is_wanted = |(name, tables): &(&String, LayerTables)| match wanted.schema() {
        Some(_) => (tables.schema(), tables.name()) == (wanted.schema(), wanted.name()),
        None => *name == wanted.name(),
    };
    let found = names.iter().zip(all).find(is_wanted);
    let found = found.map(|(_, tables)| tables);
    found.ok_or_else(|| wanted.absent(&names))
}

/// Connects to tables with a schema. The statements of the connection name them without it.
pub(super) async fn connect(
    database: &Database,
    tables: &LayerTables,
) -> Result<PreparedConnection, Fault> {
    let bare = Arc::new(tables.clone().in_schema(None));
    let connect = async || {
        let client = database.connect().await?;
        let schema = quoted(tables.schema().unwrap_or_default());
        let path = format!("SET search_path = {schema}; {FIND_POSTGIS}");
        let set = client.batch_execute(&path).await;
        set.map(|()| client).map_err(fault_of)
    };
    let client = connect().await?;
    let version = format!("SELECT version FROM {}", tables.table("geoclaim_schema"));
    if let Ok(row) = client.query_one(&version, &[]).await {
        schema::check_version(row.try_get(0).map_err(fault_of)?)?;
    }
    let present = schema::present_tables(&client, tables).await;
    if schema::first_lacking_step(&present.map_err(fault_of)?).is_none() {
        match PreparedConnection::ready(client, &bare).await {
            Err(fault) if fault.kind == FaultKind::Configuration => {}
            ready => return ready,
        }
    }
    let mut client = connect().await?;
    match create_stand_ins(&mut client, tables, &bare).await {
        Ok(true) => PreparedConnection::ready(client, &bare).await,
        Ok(false) => Err(tables.outdated("its table lacks a column")),
        Err(error) => Err(match cannot("prepare temporary tables", &error) {
            fault if fault.kind == FaultKind::Unavailable && !is_read_only(&fault) => fault,
            fault => tables.outdated(&fault.detail),
        }),
    }
}

/// Creates a temporary layer, and keeps those of its tables that the stored layer lacks in part or
/// whole. Returns `false` if that is so for the table of the features.
async fn create_stand_ins(
    client: &mut Client,
    tables: &LayerTables,
    bare: &LayerTables,
) -> Result<bool, Error> {
    const COMPARE: &str = "SELECT model.relname::text, bool_and(stored.attname IS NOT NULL),
        string_agg(quote_ident(stored.attname), ', ')
      FROM pg_class AS model JOIN pg_attribute AS wanted ON wanted.attrelid = model.oid AND wanted.attnum > 0
      LEFT JOIN pg_attribute AS stored ON stored.attname = wanted.attname
        AND stored.attrelid = to_regclass(format('%I.%I', $1::text, model.relname))
      WHERE relnamespace = pg_my_temp_schema() AND relkind = 'r' GROUP BY 1";
    let schema = tables.schema().unwrap_or_default();
    let transaction = client.transaction().await?;
    let path =
        "SELECT set_config('search_path', 'pg_temp, ' || current_setting('search_path'), true)";
    transaction.batch_execute(path).await?;
    schema::version(&transaction, bare).await?;
    schema::migrate(&transaction, bare, 0..schema::NEEDED_STEPS).await?;
    for row in transaction.query(COMPARE, &[&schema]).await? {
        let (name, schema) = (quoted(row.try_get(0)?), quoted(schema));
        let statement = match (row.try_get(1)?, row.try_get::<_, Option<&str>>(2)?) {
            (true, _) => format!("DROP TABLE pg_temp.{name}"),
            _ if name == quoted(tables.name()) => return Ok(false),
            (false, None) => continue,
            (false, Some(columns)) => format!(
                "DELETE FROM pg_temp.{name}; INSERT INTO pg_temp.{name} ({columns})
                 OVERRIDING SYSTEM VALUE SELECT {columns} FROM {schema}.{name}"
            ),
        };
        transaction.batch_execute(&statement).await?;
    }
    transaction.commit().await.map(|()| true)
}

/// Returns whether a fault comes from a session that may not write, not even to a temporary table. A
/// consumer waits for the end of a failover then, but a reader has no reason to.
pub(super) fn is_read_only(fault: &Fault) -> bool {
    has_code(fault, &SqlState::READ_ONLY_SQL_TRANSACTION)
}
