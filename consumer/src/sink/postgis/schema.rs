//! Tables in PostgreSQL, and their migrations.

use std::ops::Range;

use geoclaim_common::{Fault, Setting, plumbing::TransactionClient, telemetry};
use tokio_postgres::{Error, GenericClient, Transaction, error::SqlState};

use super::dependents::{change_type, refreshed_view};
use crate::{
    postgres::{FIND_POSTGIS_LOCALLY, cannot, fault_of},
    sink::{
        attributes::quoted,
        tables::{BOOKKEEPING, LayerTables},
    },
};

/// Migration steps. The version of the schema is the number of steps that it has had. The effect
/// of a released step never changes. A step can run again, to create a dropped table.
const MIGRATIONS: &[&str] = &["
CREATE TABLE IF NOT EXISTS {features} (
  fid bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  consumer text COLLATE \"C\" NOT NULL,
  feature_id text COLLATE \"C\" NOT NULL,
  geom geometry(Geometry, 4326),
  geom_z geometry(GeometryZ, 4326),
  properties jsonb,
  areas text[] NOT NULL,
  event_id text NOT NULL,
  version bigint,
  occurred_at timestamptz,
  body_sha256 text,
  left_at timestamptz,
  UNIQUE (consumer, feature_id));
CREATE INDEX IF NOT EXISTS {features_geom} ON {features} USING gist (geom);
COMMENT ON TABLE {features} IS 'the latest state of each feature that meets an area of interest, of each consumer';
COMMENT ON COLUMN {features}.geom IS 'longitude and latitude in degrees';
COMMENT ON COLUMN {features}.geom_z IS 'the same with heights, where the body has them';
COMMENT ON COLUMN {features}.left_at IS 'time at which the feature left the areas, with --on-left mark';
CREATE TABLE IF NOT EXISTS {geoclaim_ledger} (
  consumer text COLLATE \"C\" NOT NULL,
  event_id text COLLATE \"C\" NOT NULL,
  feature_id text NOT NULL,
  outcome text NOT NULL,
  recorded_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  PRIMARY KEY (consumer, event_id));
COMMENT ON TABLE {geoclaim_ledger} IS 'applied events, with the result of each';
CREATE TABLE IF NOT EXISTS {geoclaim_features} (
  consumer text COLLATE \"C\" NOT NULL,
  feature_id text COLLATE \"C\" NOT NULL,
  event_id text,
  version bigint,
  held boolean NOT NULL DEFAULT false,
  partition integer NOT NULL DEFAULT -1,
  record_offset bigint NOT NULL DEFAULT -1,
  record_time bigint,
  entered xid8 NOT NULL DEFAULT pg_current_xact_id(),
  PRIMARY KEY (consumer, feature_id));
CREATE INDEX IF NOT EXISTS {geoclaim_features_entered} ON {geoclaim_features} (consumer, entered);
COMMENT ON TABLE {geoclaim_features} IS 'last change of each feature, also of deleted ones, so that no older state restores it';
CREATE TABLE IF NOT EXISTS {geoclaim_notes} (
  number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  consumer text NOT NULL,
  note bytea NOT NULL);
COMMENT ON TABLE {geoclaim_notes} IS 'notes about discarded events';
", "
-- Two features can share the id of an event.
ALTER TABLE {geoclaim_ledger} DROP CONSTRAINT {geoclaim_ledger_pkey}, ADD PRIMARY KEY (consumer, event_id, feature_id);
", "
CREATE TABLE IF NOT EXISTS {geoclaim_areas} (consumer text COLLATE \"C\" PRIMARY KEY, digests bytea NOT NULL);
COMMENT ON TABLE {geoclaim_areas} IS 'digests of the areas whose features each consumer has stored';
", "
CREATE TABLE IF NOT EXISTS {geoclaim_columns} (property text PRIMARY KEY, column_name text NOT NULL UNIQUE, type text NOT NULL);
COMMENT ON TABLE {geoclaim_columns} IS 'columns of the table features that have the values of one property';
", "
-- A property with the name of the new column gets another column.
DO $$ BEGIN
  IF EXISTS (SELECT 1 FROM {geoclaim_columns} WHERE column_name = 'clipped_to') THEN
    ALTER TABLE {features} RENAME COLUMN clipped_to TO \"clipped_to (property)\";
    UPDATE {geoclaim_columns} SET column_name = 'clipped_to (property)' WHERE column_name = 'clipped_to';
  END IF;
END $$;
ALTER TABLE {features} ADD COLUMN IF NOT EXISTS clipped_to text;
COMMENT ON COLUMN {features}.clipped_to IS 'digest of the areas to which the geometry is clipped; null for a whole geometry';
", "
ALTER TABLE {geoclaim_features} ADD COLUMN IF NOT EXISTS near_areas text;
COMMENT ON COLUMN {geoclaim_features}.near_areas IS 'digest of the areas near the feature, when it was compared with them';
", "
ALTER TABLE {geoclaim_features} ADD COLUMN IF NOT EXISTS versioned boolean NOT NULL DEFAULT true;
-- The last change of a removed feature can have been a deletion, which has no version.
UPDATE {geoclaim_features} SET versioned = false WHERE NOT held;
COMMENT ON COLUMN {geoclaim_features}.versioned IS 'whether the last change had a version; version is the highest one seen';
", "
CREATE TABLE IF NOT EXISTS {geoclaim_bookmarks} (
  consumer text COLLATE \"C\" NOT NULL,
  topic text COLLATE \"C\" NOT NULL,
  partition integer NOT NULL,
  first_offset bigint NOT NULL,
  next_offset bigint NOT NULL,
  areas bigint NOT NULL,
  PRIMARY KEY (consumer, topic, partition));
COMMENT ON TABLE {geoclaim_bookmarks} IS 'how far each consumer has read each partition, and the digest of the areas with which it did';
CREATE TABLE IF NOT EXISTS {geoclaim_copies} (
  consumer text COLLATE \"C\" NOT NULL,
  dataset bigint NOT NULL,
  phase text NOT NULL,
  token bigint NOT NULL,
  beat bigint NOT NULL,
  basis text NOT NULL,
  PRIMARY KEY (consumer, dataset));
COMMENT ON TABLE {geoclaim_copies} IS 'whether the copy that each consumer has of each dataset is right, and the token of its writers';
ALTER TABLE {geoclaim_features} ADD COLUMN IF NOT EXISTS dataset bigint;
COMMENT ON COLUMN {geoclaim_features}.dataset IS 'dataset of the last change; null if it is unknown';
ALTER TABLE {geoclaim_schema} ADD COLUMN IF NOT EXISTS lacks_index boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN {geoclaim_schema}.lacks_index IS 'whether a load has dropped the spatial index, and not yet built it again';
", "
ALTER TABLE {geoclaim_schema} ADD COLUMN IF NOT EXISTS unfilled bigint NOT NULL DEFAULT 0;
COMMENT ON COLUMN {geoclaim_schema}.unfilled IS 'number of transactions that have left properties without their column';
-- Earlier versions did not count them.
UPDATE {geoclaim_schema} SET unfilled = 1 WHERE EXISTS (SELECT FROM {features});
", "
ALTER TABLE {geoclaim_features} ADD COLUMN IF NOT EXISTS loaded_at timestamptz;
COMMENT ON COLUMN {geoclaim_features}.loaded_at IS 'time at which a load has applied the last change, if the ledger lacks it';
"];

/// Number of the steps that each layer needs. Only a new layer takes the next one, which lets a
/// [load](super::loaded) spare the ledger. Its version locks out programs that would apply such events again.
pub(super) const NEEDED_STEPS: usize = 9;

/// Advisory lock held while the schema is created or migrated. If several consumers start together,
/// only one migrates.
const LOCK: i64 = 0x0067_656f_636c_6169;

/// Creates the tables, or migrates them to this version. If the table of the features was dropped or
/// emptied, forgets what it had, so that it is filled again.
///
/// # Errors
/// Returns an error if a newer geoclaim has migrated the tables, or if PostgreSQL or PostGIS cannot
/// be used.
pub(super) async fn prepare(
    client: &mut TransactionClient,
    tables: &LayerTables,
    consumer: &str,
) -> Result<(), Fault> {
    let transaction = client.transaction().await.map_err(fault_of)?;
    transaction
        .execute("SELECT pg_advisory_xact_lock($1)", &[&LOCK])
        .await
        .map_err(fault_of)?;
    create_schema(&transaction, tables).await?;

    let version = version(&transaction, tables).await.map_err(|error| {
        let mut fault = cannot("read the schema version", &error);
        if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) {
            fault.message = message!("{fault}; hint: grant USAGE and CREATE on the schema, and use the role that owns the tables");
        }
        fault
    })?;

    let mut done = check_version(version)?;
    let is_of_earlier_release = (1..=NEEDED_STEPS).contains(&done);
    let present = present_tables(&transaction, tables)
        .await
        .map_err(fault_of)?;
    let has_sink_columns = has_sink_columns(&transaction, tables)
        .await
        .map_err(fault_of)?;
    match has_sink_columns {
        // A table of this name exists, but no sink has created it.
        Some(has_columns) if !has_columns || present.is_empty() => {
            return Err(name_in_use(&transaction, tables)
                .await
                .unwrap_or_else(fault_of));
        }
        // The steps run again from the first one that creates a dropped bookkeeping table.
        Some(_) => done = first_lacking_step(&present).map_or(done, |step| step.min(done)),
        // The table of the features was dropped, so the remaining bookkeeping is wrong.
        None if done > 0 || !present.is_empty() => {
            forget_layer(&transaction, tables)
                .await
                .map_err(|error| cannot("create the dropped table again", &error))?;
            done = 0;
        }
        None => {}
    }

    if done == 0 {
        create_extension(&transaction).await?;
    }
    // Only a new layer takes the last steps, because they lock out earlier releases.
    let last = if is_of_earlier_release && has_sink_columns.is_some() {
        NEEDED_STEPS
    } else {
        MIGRATIONS.len()
    };
    migrate(&transaction, tables, done..last)
        .await
        .map_err(|error| cannot("create the tables", &error))?;

    forget_if_emptied(&transaction, tables, consumer)
        .await
        .map_err(|error| unusable(tables, &error))?;
    transaction.commit().await.map_err(fault_of)
}

/// Returns the fault for a table that has the name of the layer, but that no sink has created.
async fn name_in_use(transaction: &Transaction<'_>, tables: &LayerTables) -> Result<Fault, Error> {
    const EXISTS: &str = "SELECT to_regclass($1) IS NOT NULL";
    let row = transaction
        .query_one(EXISTS, &[&tables.table("geoclaim_pull")])
        .await?;
    let is_pulled: bool = row.try_get(0)?;
    if is_pulled {
        Ok(tables.kept_by("pull"))
    } else {
        Ok(tables.taken())
    }
}

/// Adds the column `earlier`. This is no migration step, because a higher version would lock out
/// programs that work without the column.
async fn add_earlier(transaction: &Transaction<'_>, tables: &LayerTables) -> Result<(), Error> {
    // ADD COLUMN IF NOT EXISTS would wait for all users of the table at each start.
    const FIND: &str =
        "SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'earlier'";
    const ADD: &str = "ALTER TABLE {geoclaim_features} ADD COLUMN earlier bytea;
      COMMENT ON COLUMN {geoclaim_features}.earlier IS 'digests of the events before the last change, of 8 bytes each'";
    let table = tables.table("geoclaim_features");
    match transaction.query_opt(FIND, &[&table]).await? {
        Some(_) => Ok(()),
        None => transaction.batch_execute(&tables.sql(ADD)).await,
    }
}

/// Returns the number of steps that a schema version stands for.
pub(super) fn check_version(version: i32) -> Result<usize, Fault> {
    let done = usize::try_from(version).unwrap_or(0);
    let known = MIGRATIONS.len();
    if done > known {
        return Err(Fault::configuration(message!(
            "cannot use the PostgreSQL tables: the schema has version {version}, and this geoclaim supports up to {known}; hint: upgrade geoclaim"
        )));
    }
    Ok(done)
}

/// Runs steps, which are counted from 0.
pub(super) async fn migrate(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    steps: Range<usize>,
) -> Result<(), Error> {
    if !steps.is_empty() {
        let version = tables.table("geoclaim_schema");
        let reached = steps.end;
        let steps = MIGRATIONS[steps]
            .iter()
            .map(|step| tables.sql(step))
            .collect::<Vec<_>>()
            .join("");
        let sql = format!("{steps} UPDATE {version} SET version = {reached}, migrated_at = now()");
        transaction.batch_execute(&sql).await?;
    }
    add_earlier(transaction, tables).await
}

/// Returns the bookkeeping tables that a layer has, such as `ledger`, apart from its version.
pub(super) async fn present_tables(
    client: &impl GenericClient,
    tables: &LayerTables,
) -> Result<Vec<String>, Error> {
    const FIND: &str = "SELECT kind FROM unnest($3::text[]) AS kind
      JOIN pg_class ON relname = ($2::text || kind)::name JOIN pg_namespace ON pg_namespace.oid = relnamespace
      WHERE nspname = coalesce($1::text, current_schema()) AND kind <> 'schema'";
    let prefix = tables.name_of("geoclaim_");
    let kinds = &BOOKKEEPING[..];
    let rows = client
        .query(FIND, &[&tables.schema(), &prefix, &kinds])
        .await?;
    rows.iter().map(|row| row.try_get(0)).collect()
}

/// Returns the number of the first step that creates a table which is not present.
pub(super) fn first_lacking_step(present: &[String]) -> Option<usize> {
    BOOKKEEPING
        .iter()
        .filter(|kind| !present.iter().any(|table| table == *kind))
        .filter_map(|kind| {
            let creation = format!("CREATE TABLE IF NOT EXISTS {{geoclaim_{kind}}} ");
            MIGRATIONS.iter().position(|step| step.contains(&creation))
        })
        .min()
}

/// Removes the SRID from the type of `geom_z`, which rewrites no row. Tile servers serve a column whose
/// type has one, and some only the last one of a table. If the server refuses, or a materialized view
/// has the column, the next start tries again.
pub(super) async fn hide_heights(
    client: &mut TransactionClient,
    tables: &LayerTables,
) -> Result<(), Fault> {
    const IS_DUE: &str = "SELECT FROM pg_attribute JOIN pg_class ON oid = attrelid
      WHERE oid = {features_name}::regclass AND attname = 'geom_z' AND atttypmod >= 0 AND pg_has_role(relowner, 'USAGE')";

    let hidden = async {
        if client.query(&tables.sql(IS_DUE), &[]).await?.is_empty() {
            return Ok(());
        }

        let transaction = client.transaction().await?;
        let begin = format!("SET LOCAL lock_timeout = '2s'; SELECT pg_advisory_xact_lock({LOCK})");
        transaction.batch_execute(&begin).await?;
        if refreshed_view(&transaction, tables, "geom_z")
            .await?
            .is_some()
        {
            return Ok(());
        }
        change_type(&transaction, tables, "geom_z", "geometry")
            .await
            .map_err(|blocked| blocked.error)?;
        transaction.commit().await
    };

    match hidden.await {
        // An error with an SQLSTATE is a refusal of the server.
        Err(error) if Error::code(&error).is_some() => {
            telemetry::minor_failure("change the type of geom_z", &fault_of(error));
            Ok(())
        }
        hidden => hidden.map_err(fault_of),
    }
}

/// Returns the error for tables on which a statement of the sink fails.
pub(super) fn unusable(tables: &LayerTables, error: &Error) -> Fault {
    let mut fault = cannot("use the tables", error);
    if matches!(
        error.code(),
        Some(&SqlState::UNDEFINED_COLUMN | &SqlState::UNDEFINED_TABLE)
    ) {
        let name = tables.name();
        fault.message =
            message!("{fault}; hint: restore it, or drop the table {name} to have it filled again");
    }
    fault
}

async fn create_schema(transaction: &Transaction<'_>, tables: &LayerTables) -> Result<(), Fault> {
    let Some(schema) = tables.schema() else {
        return Ok(());
    };
    // IF NOT EXISTS would need the privilege to create a schema.
    let find = "SELECT FROM pg_namespace WHERE nspname = $1::text";
    if transaction
        .query_opt(find, &[&schema])
        .await
        .map_err(fault_of)?
        .is_some()
    {
        return Ok(());
    }

    let create = format!("CREATE SCHEMA {}", quoted(schema));
    transaction.batch_execute(&create).await.map_err(|error| {
        let mut fault = cannot(&format!("create the schema {schema}"), &error);
        fault.message =
            message!("{fault}; hint: ask an administrator to create it, or name another one");
        fault.about(Setting::Layer)
    })
}

/// Returns whether the table of the features has the columns of a sink; `None` if it does not exist.
async fn has_sink_columns(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
) -> Result<Option<bool>, Error> {
    const FIND: &str = "SELECT (SELECT count(*) = 3 FROM pg_attribute
        WHERE attrelid = pg_class.oid AND attname IN ('consumer', 'feature_id', 'event_id'))
      FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
      WHERE nspname = coalesce($1::text, current_schema()) AND relname = $2::text";
    let row = transaction
        .query_opt(FIND, &[&tables.schema(), &tables.name()])
        .await?;
    row.map(|row| row.try_get(0)).transpose()
}

/// Drops the bookkeeping tables.
async fn forget_layer(transaction: &Transaction<'_>, tables: &LayerTables) -> Result<(), Error> {
    // A table that this layer lacks must not be found in a later schema of the search path.
    const OWN_SCHEMA: &str = "SELECT current_setting('search_path'), set_config('search_path', quote_ident(current_schema()), true)";
    let path: String = transaction.query_one(OWN_SCHEMA, &[]).await?.try_get(0)?;
    transaction
        .batch_execute(&tables.dropping_bookkeeping())
        .await?;
    transaction
        .execute("SELECT set_config('search_path', $1, true)", &[&path])
        .await?;
    version(transaction, tables).await.map(drop)
}

/// Deletes the bookkeeping of a consumer that should have rows, and has none.
async fn forget_if_emptied(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
    consumer: &str,
) -> Result<(), Error> {
    const IS_EMPTIED: &str = "SELECT NOT EXISTS (SELECT FROM {features} WHERE consumer = $1)
      AND EXISTS (SELECT FROM {geoclaim_features} WHERE consumer = $1 AND held)";
    let row = transaction
        .query_one(&*tables.sql(IS_EMPTIED), &[&consumer])
        .await?;
    if !row.try_get::<_, bool>(0)? {
        return Ok(());
    }

    for kind in [
        "ledger",
        "features",
        "notes",
        "areas",
        "bookmarks",
        "copies",
    ] {
        let table = tables.table(&format!("geoclaim_{kind}"));
        let forget = format!("DELETE FROM {table} WHERE consumer = $1");
        transaction.execute(&forget, &[&consumer]).await?;
    }
    Ok(())
}

/// Returns the schema version. Creates the version row, with version 0, if it is missing.
pub(super) async fn version(
    transaction: &Transaction<'_>,
    tables: &LayerTables,
) -> Result<i32, Error> {
    transaction
        .batch_execute(&tables.sql(
            "CREATE TABLE IF NOT EXISTS {geoclaim_schema} (
               one boolean PRIMARY KEY DEFAULT true CHECK (one), version integer NOT NULL,
               migrated_at timestamptz NOT NULL DEFAULT now());
             INSERT INTO {geoclaim_schema} (version) VALUES (0) ON CONFLICT DO NOTHING",
        ))
        .await?;
    transaction
        .query_one(&*tables.sql("SELECT version FROM {geoclaim_schema}"), &[])
        .await?
        .try_get(0)
}

/// Creates the PostGIS extension if it is missing. It goes into the schema `public`, where all layers
/// find it.
async fn create_extension(transaction: &Transaction<'_>) -> Result<(), Fault> {
    let public = transaction
        .query_opt("SELECT FROM pg_namespace WHERE nspname = 'public'", &[])
        .await
        .map_err(fault_of)?;
    let schema = if public.is_some() {
        "SCHEMA public"
    } else {
        ""
    };

    let create = format!("CREATE EXTENSION IF NOT EXISTS postgis {schema}; {FIND_POSTGIS_LOCALLY}");
    transaction.batch_execute(&create).await.map_err(|error| {
        let fault = cannot("create the extension postgis", &error);
        Fault::configuration(message!(
            "{}; hint: install PostGIS, or ask an administrator to run CREATE EXTENSION postgis",
            fault.message
        ))
        .caused_by(&fault)
    })
}
