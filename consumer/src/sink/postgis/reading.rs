//! Connects to a layer in PostgreSQL without changing the database.
//!
//! Where the bookkeeping of an earlier release lacks a table or a column, a temporary view stands in
//! for that table. PostgreSQL looks for a name without a schema among the temporary ones first. Each
//! transaction creates these views anew, because the next one can have another session.

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind, plumbing::TransactionClient, postgres::has_code};
use tokio_postgres::{Error, Transaction, error::SqlState};

use super::{schema, statements::PreparedStatements};
use crate::{
    postgres::{Database, FIND_POSTGIS_LOCALLY, cannot, fault_of},
    sink::{attributes::quoted, tables::LayerTables},
};

/// Returns the layers that a sink has created, each with its name as `--layer` takes it.
pub(super) async fn list_layers(database: &Database) -> Result<Vec<(String, LayerTables)>, Fault> {
    const FIND: &str = "SELECT nspname::text, relname::text, nspname = current_schema() IS TRUE
      FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
      WHERE relkind IN ('r', 'p') AND (SELECT count(*) = 4 FROM pg_attribute
        WHERE attrelid = pg_class.oid AND attname IN ('consumer', 'feature_id', 'event_id', 'geom'))
      ORDER BY 3 DESC, 1, 2";

    let mut client = TransactionClient::connect(database).await?;
    let list = async {
        let transaction = client.transaction().await?;
        let mut layers = Vec::new();
        for row in transaction.query(FIND, &[]).await? {
            let schema: &str = row.try_get(0)?;
            let name: &str = row.try_get(1)?;
            let is_current_schema: bool = row.try_get(2)?;
            let Ok(tables) = LayerTables::of_postgis(name) else {
                continue;
            };
            let tables = tables.in_schema(Some(schema));
            if schema::present_tables(&transaction, &tables)
                .await?
                .is_empty()
            {
                continue;
            }

            let layer = if is_current_schema {
                name.to_owned()
            } else {
                format!("{schema}.{name}")
            };
            layers.push((layer, tables));
        }
        transaction.commit().await.map(|()| layers)
    };
    list.await.map_err(fault_of)
}

/// Returns the names of the layers that a sink has created; with `only`, just that one.
pub(super) async fn layer_names(
    database: &Database,
    only: Option<&str>,
) -> Result<Vec<String>, Fault> {
    let layers = list_layers(database).await?;
    let Some(only) = only else {
        return Ok(layers.into_iter().map(|(name, _)| name).collect());
    };
    match LayerTables::of_postgis(only).and_then(|requested| find_layer(layers, &requested)) {
        Ok(_) => Ok(vec![only.to_owned()]),
        Err(_) => Ok(Vec::new()),
    }
}

/// Returns the tables of a layer with their schema, or the error that names the existing layers.
pub(super) fn find_layer(
    layers: Vec<(String, LayerTables)>,
    requested: &LayerTables,
) -> Result<LayerTables, Fault> {
    let mut names = Vec::new();
    for (name, tables) in layers {
        let is_requested = match requested.schema() {
            Some(schema) => tables.schema() == Some(schema) && tables.name() == requested.name(),
            None => name == requested.name(),
        };
        if is_requested {
            return Ok(tables);
        }
        names.push(name);
    }
    Err(requested.absent(&names))
}

/// Connects to tables with a schema. The statements of the connection name them without it.
pub(super) async fn connect(
    database: &Database,
    tables: &LayerTables,
) -> Result<(TransactionClient, PreparedStatements), Fault> {
    let bare = Arc::new(tables.clone().in_schema(None));
    let mut client = connect_to_schema(database, tables).await?;
    let version = format!("SELECT version FROM {}", tables.table("geoclaim_schema"));
    if let Ok(row) = client.query_one(&version, &[]).await {
        schema::check_version(row.try_get(0).map_err(fault_of)?)?;
    }

    // If all tables exist, only the preparation of the statements shows a missing column.
    let transaction = client.transaction().await.map_err(fault_of)?;
    let present = schema::present_tables(&transaction, tables)
        .await
        .map_err(fault_of)?;
    transaction.commit().await.map_err(fault_of)?;
    if schema::first_lacking_step(&present).is_none() {
        match PreparedStatements::new(&mut client, &bare).await {
            Err(fault) if fault.kind == FaultKind::Configuration => {}
            prepared => return Ok((client, prepared?)),
        }
    }

    // The layer lacks a table or a column. The statements are prepared on a temporary model, which is
    // rolled back. Views stand in for it from then on, so that the layer stays unchanged.
    let prepare = async {
        let transaction = client.transaction().await?;
        let Some(stand_ins) = create_model(&transaction, tables, &bare).await? else {
            return Ok(None);
        };
        let prepared = PreparedStatements::prepare(&transaction, &bare).await?;
        transaction
            .rollback()
            .await
            .map(|()| Some((prepared, stand_ins)))
    };
    match prepare.await {
        Ok(Some((prepared, stand_ins))) => {
            client.begin_with(&stand_ins);
            Ok((client, prepared))
        }
        Ok(None) => Err(tables.outdated("its table lacks a column")),
        Err(error) => {
            let fault = cannot("prepare temporary tables", &error);
            if fault.kind == FaultKind::Unavailable && !is_read_only(&fault) {
                Err(fault)
            } else {
                Err(tables.outdated(&fault.message).caused_by(&fault))
            }
        }
    }
}

/// Connects with the schema of the tables, and that of PostGIS, as the search path.
async fn connect_to_schema(
    database: &Database,
    tables: &LayerTables,
) -> Result<TransactionClient, Fault> {
    let mut client = TransactionClient::connect(database).await?;
    let schema = quoted(tables.schema().unwrap_or_default());
    client.begin_with(&format!(
        "SET LOCAL search_path = {schema}; {FIND_POSTGIS_LOCALLY}"
    ));
    Ok(client)
}

/// Creates a temporary layer, and keeps those of its tables that the stored layer lacks in part or whole.
/// Returns the statements that create views in their place; `None` if the table of the features is among them.
async fn create_model(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    bare: &LayerTables,
) -> Result<Option<String>, Error> {
    // A missing column has its default. The session of a pooler can have temporary tables of other clients.
    const COMPARE: &str = "SELECT model.relname::text, bool_and(stored.attname IS NOT NULL), bool_or(stored.attname IS NOT NULL),
        string_agg(coalesce(quote_ident(stored.attname), format('(%s)::%s AS %I', coalesce(pg_get_expr(adbin, adrelid), 'NULL'),
          format_type(wanted.atttypid, wanted.atttypmod), wanted.attname)), ', ')
      FROM pg_class AS model JOIN pg_attribute AS wanted ON wanted.attrelid = model.oid AND wanted.attnum > 0
      LEFT JOIN pg_attrdef ON (adrelid, adnum) = (model.oid, wanted.attnum)
      LEFT JOIN pg_attribute AS stored ON stored.attname = wanted.attname
        AND stored.attrelid = to_regclass(format('%I.%I', $1::text, model.relname))
      WHERE relnamespace = pg_my_temp_schema() AND relkind = 'r' AND model.xmin = pg_current_xact_id()::xid GROUP BY 1";
    // Only a table can end with its transaction. Each view names this empty one, and so is dropped with it.
    const ANCHOR: &str = "CREATE TEMPORARY TABLE geoclaim_anchor () ON COMMIT DROP";

    let schema = tables.schema().unwrap_or_default();
    let path =
        "SELECT set_config('search_path', 'pg_temp, ' || current_setting('search_path'), true)";
    transaction.batch_execute(path).await?;
    schema::version(transaction, bare).await?;
    schema::migrate(transaction, bare, 0..schema::NEEDED_STEPS).await?;

    let mut stand_ins = ANCHOR.to_owned();
    for row in transaction.query(COMPARE, &[&schema]).await? {
        let name = quoted(row.try_get(0)?);
        let is_complete: bool = row.try_get(1)?;
        let is_stored: bool = row.try_get(2)?;
        let columns: &str = row.try_get(3)?;

        if is_complete {
            transaction
                .batch_execute(&format!("DROP TABLE pg_temp.{name}"))
                .await?;
        } else if name == quoted(tables.name()) {
            return Ok(None);
        } else {
            let rows = if is_stored {
                format!(
                    "FROM {}.{name} WHERE NOT EXISTS (TABLE geoclaim_anchor)",
                    quoted(schema)
                )
            } else {
                "FROM geoclaim_anchor".to_owned()
            };
            stand_ins += &format!("; CREATE TEMPORARY VIEW {name} AS SELECT {columns} {rows}");
        }
    }
    Ok(Some(stand_ins))
}

/// Returns whether a fault comes from a session that may not write, not even to a temporary table. A
/// consumer waits for the end of a failover then, but a reader has no reason to.
pub(super) fn is_read_only(fault: &Fault) -> bool {
    has_code(fault, &SqlState::READ_ONLY_SQL_TRANSACTION)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layers() -> Vec<(String, LayerTables)> {
        [
            ("roads", "public.roads"),
            ("north.roads", "north.roads"),
            ("north.rivers", "north.rivers"),
        ]
        .map(|(name, qualified)| (name.to_owned(), LayerTables::of_postgis(qualified).unwrap()))
        .into()
    }

    fn find(layer: &str) -> Result<LayerTables, Fault> {
        find_layer(layers(), &LayerTables::of_postgis(layer).unwrap())
    }

    #[test]
    fn a_layer_without_a_schema_is_found_only_in_the_current_schema() {
        assert_eq!(find("roads").unwrap().schema(), Some("public"));
        assert_eq!(find("public.roads").unwrap().schema(), Some("public"));
        assert_eq!(find("north.roads").unwrap().schema(), Some("north"));

        let fault = find("rivers").unwrap_err();
        assert!(fault.to_string().contains("north.rivers"), "{fault}");
    }
}
