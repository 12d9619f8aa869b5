//! Tables in PostgreSQL, and their migrations.

use geoclaim_common::Fault;
use tokio_postgres::{Client, Error};

use crate::postgres::{cannot, fault_of};

/// Migration steps. The version of the schema is the number of steps that it has had. A released
/// step never changes.
const MIGRATIONS: &[&str] = &["
CREATE TABLE features (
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
CREATE INDEX features_geom ON features USING gist (geom);
COMMENT ON TABLE features IS 'the latest state of each feature that meets an area of interest, of each consumer';
COMMENT ON COLUMN features.geom IS 'longitude and latitude in degrees';
COMMENT ON COLUMN features.geom_z IS 'the same with heights, where the body has them';
COMMENT ON COLUMN features.left_at IS 'time at which the feature left the areas, with --on-left mark';
CREATE TABLE geoclaim_ledger (
  consumer text COLLATE \"C\" NOT NULL,
  event_id text COLLATE \"C\" NOT NULL,
  feature_id text NOT NULL,
  outcome text NOT NULL,
  recorded_at timestamptz NOT NULL DEFAULT clock_timestamp(),
  PRIMARY KEY (consumer, event_id));
COMMENT ON TABLE geoclaim_ledger IS 'applied events, with the result of each';
CREATE TABLE geoclaim_features (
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
CREATE INDEX geoclaim_features_entered ON geoclaim_features (consumer, entered);
COMMENT ON TABLE geoclaim_features IS 'last change of each feature, also of deleted ones, so that no older state restores it';
CREATE TABLE geoclaim_notes (
  number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  consumer text NOT NULL,
  note bytea NOT NULL);
COMMENT ON TABLE geoclaim_notes IS 'notes about discarded events';
", "
-- Two features can share the id of an event.
ALTER TABLE geoclaim_ledger DROP CONSTRAINT geoclaim_ledger_pkey, ADD PRIMARY KEY (consumer, event_id, feature_id);
", "
CREATE TABLE geoclaim_areas (consumer text COLLATE \"C\" PRIMARY KEY, digests bytea NOT NULL);
COMMENT ON TABLE geoclaim_areas IS 'digests of the areas whose features each consumer has stored';
", "
CREATE TABLE geoclaim_columns (property text PRIMARY KEY, column_name text NOT NULL UNIQUE, type text NOT NULL);
COMMENT ON TABLE geoclaim_columns IS 'columns of the table features that have the values of one property';
", "
-- A property with the name of the new column gets another column.
DO $$ BEGIN
  IF EXISTS (SELECT 1 FROM geoclaim_columns WHERE column_name = 'clipped_to') THEN
    ALTER TABLE features RENAME COLUMN clipped_to TO \"clipped_to (property)\";
    UPDATE geoclaim_columns SET column_name = 'clipped_to (property)' WHERE column_name = 'clipped_to';
  END IF;
END $$;
ALTER TABLE features ADD COLUMN clipped_to text;
COMMENT ON COLUMN features.clipped_to IS 'digest of the areas to which the geometry is clipped; null for a whole geometry';
", "
ALTER TABLE geoclaim_features ADD COLUMN near_areas text;
COMMENT ON COLUMN geoclaim_features.near_areas IS 'digest of the areas near the feature, when it was compared with them';
", "
ALTER TABLE geoclaim_features ADD COLUMN versioned boolean NOT NULL DEFAULT true;
-- The last change of a removed feature can have been a deletion, which has no version.
UPDATE geoclaim_features SET versioned = false WHERE NOT held;
COMMENT ON COLUMN geoclaim_features.versioned IS 'whether the last change had a version; version is the highest one seen';
", "
CREATE TABLE geoclaim_bookmarks (
  consumer text COLLATE \"C\" NOT NULL,
  topic text COLLATE \"C\" NOT NULL,
  partition integer NOT NULL,
  first_offset bigint NOT NULL,
  next_offset bigint NOT NULL,
  areas bigint NOT NULL,
  PRIMARY KEY (consumer, topic, partition));
COMMENT ON TABLE geoclaim_bookmarks IS 'how far each consumer has read each partition, and the digest of the areas with which it did';
CREATE TABLE geoclaim_copies (
  consumer text COLLATE \"C\" NOT NULL,
  dataset bigint NOT NULL,
  phase text NOT NULL,
  token bigint NOT NULL,
  beat bigint NOT NULL,
  basis text NOT NULL,
  PRIMARY KEY (consumer, dataset));
COMMENT ON TABLE geoclaim_copies IS 'whether the copy that each consumer has of each dataset is right, and the token of its writers';
ALTER TABLE geoclaim_features ADD COLUMN dataset bigint;
COMMENT ON COLUMN geoclaim_features.dataset IS 'dataset of the last change; null if it is unknown';
"];

/// Advisory lock held while the schema is created or migrated. If several consumers start together,
/// only one migrates.
const LOCK: i64 = 0x0067_656f_636c_6169;

/// Creates the tables, or migrates them to this version.
///
/// # Errors
/// Returns an error if a newer geoclaim has migrated the tables, or if PostgreSQL or PostGIS cannot
/// be used.
pub(super) async fn prepare(client: &mut Client) -> Result<(), Fault> {
    let transaction = client.transaction().await.map_err(fault_of)?;
    transaction
        .execute("SELECT pg_advisory_xact_lock($1)", &[&LOCK])
        .await
        .map_err(fault_of)?;
    let version = version(&transaction)
        .await
        .map_err(|error| cannot("read the schema version", &error))?;
    let known = MIGRATIONS.len();
    let steps = usize::try_from(version).ok().and_then(|version| MIGRATIONS.get(version..)).ok_or_else(|| {
        let what = format!("the schema has version {version}, and this geoclaim supports up to {known}; upgrade geoclaim");
        Fault::configuration(format!("cannot use the PostgreSQL tables: {what}"))
    })?;
    if version == 0 {
        has_postgis(&transaction).await?;
    }
    for step in steps {
        transaction
            .batch_execute(step)
            .await
            .map_err(|error| cannot("create the tables", &error))?;
    }
    if !steps.is_empty() {
        let set = "UPDATE geoclaim_schema SET version = $1, migrated_at = now()";
        let known = i32::try_from(known).unwrap_or(i32::MAX);
        transaction
            .execute(set, &[&known])
            .await
            .map_err(|error| cannot("store the schema version", &error))?;
    }
    transaction.commit().await.map_err(fault_of)
}

/// Returns the schema version. Creates the version row, with version 0, if it is missing.
async fn version(transaction: &tokio_postgres::Transaction<'_>) -> Result<i32, Error> {
    transaction
        .batch_execute(
            "CREATE TABLE IF NOT EXISTS geoclaim_schema (
               one boolean PRIMARY KEY DEFAULT true CHECK (one), version integer NOT NULL,
               migrated_at timestamptz NOT NULL DEFAULT now());
             INSERT INTO geoclaim_schema (version) VALUES (0) ON CONFLICT DO NOTHING",
        )
        .await?;
    transaction
        .query_one("SELECT version FROM geoclaim_schema", &[])
        .await?
        .try_get(0)
}

/// Creates the PostGIS extension if it is missing.
async fn has_postgis(transaction: &tokio_postgres::Transaction<'_>) -> Result<(), Fault> {
    let hint = |error: Error| {
        let fault = cannot("create the extension postgis", &error);
        Fault::configuration(format!(
            "{}; install PostGIS, or ask an administrator to run CREATE EXTENSION postgis",
            fault.detail
        ))
    };
    transaction
        .batch_execute("CREATE EXTENSION IF NOT EXISTS postgis")
        .await
        .map_err(hint)
}
