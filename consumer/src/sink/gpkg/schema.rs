//! Tables of the GeoPackage: those of OGC 12-128r18 (GeoPackage 1.3), the features, and the ledger.

use geoclaim_common::sqlite::{is_empty_or_has, merge_log};
use rusqlite::{Connection, Result, TransactionBehavior};

use super::{bookmarks, functions, layer::LayerType, replica, table};

/// "GPKG", the SQLite application id of a GeoPackage.
const APPLICATION_ID: i32 = 0x4750_4b47;

/// GeoPackage 1.3, the newest version that common versions of GDAL read without a warning.
const USER_VERSION: i32 = 10_300;

const TABLES: &str = r#"
CREATE TABLE gpkg_spatial_ref_sys (
  srs_name TEXT NOT NULL, srs_id INTEGER PRIMARY KEY, organization TEXT NOT NULL,
  organization_coordsys_id INTEGER NOT NULL, definition TEXT NOT NULL, description TEXT);
INSERT INTO gpkg_spatial_ref_sys VALUES
  ('Undefined Cartesian SRS', -1, 'NONE', -1, 'undefined', NULL),
  ('Undefined geographic SRS', 0, 'NONE', 0, 'undefined', NULL),
  ('WGS 84 geodetic', 4326, 'EPSG', 4326,
   'GEOGCS["WGS 84",DATUM["WGS_1984",SPHEROID["WGS 84",6378137,298.257223563,AUTHORITY["EPSG","7030"]],AUTHORITY["EPSG","6326"]],PRIMEM["Greenwich",0,AUTHORITY["EPSG","8901"]],UNIT["degree",0.0174532925199433,AUTHORITY["EPSG","9122"]],AUTHORITY["EPSG","4326"]]',
   'longitude and latitude in degrees');
CREATE TABLE gpkg_contents (
  table_name TEXT NOT NULL PRIMARY KEY, data_type TEXT NOT NULL, identifier TEXT UNIQUE, description TEXT DEFAULT '',
  last_change DATETIME NOT NULL DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ','now')),
  min_x DOUBLE, min_y DOUBLE, max_x DOUBLE, max_y DOUBLE,
  srs_id INTEGER REFERENCES gpkg_spatial_ref_sys(srs_id));
CREATE TABLE gpkg_geometry_columns (
  table_name TEXT NOT NULL, column_name TEXT NOT NULL, geometry_type_name TEXT NOT NULL,
  srs_id INTEGER NOT NULL REFERENCES gpkg_spatial_ref_sys(srs_id), z TINYINT NOT NULL, m TINYINT NOT NULL,
  CONSTRAINT pk_geom_cols PRIMARY KEY (table_name, column_name), CONSTRAINT uk_gc_table_name UNIQUE (table_name));
CREATE TABLE gpkg_extensions (
  table_name TEXT, column_name TEXT, extension_name TEXT NOT NULL, definition TEXT NOT NULL, scope TEXT NOT NULL,
  CONSTRAINT ge_tce UNIQUE (table_name, column_name, extension_name));
-- Keeps GDAL from listing the ledger as a layer.
INSERT INTO gpkg_extensions VALUES
  (NULL, NULL, 'gdal_aspatial', 'http://gdal.org/geopackage_aspatial.html', 'read-write');
CREATE TABLE features (
  fid INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, geom GEOMETRY, feature_id TEXT NOT NULL UNIQUE, properties TEXT,
  areas TEXT NOT NULL, event_id TEXT NOT NULL, version INTEGER, occurred_at DATETIME, body_sha256 TEXT,
  left_at DATETIME, clipped_to TEXT);
INSERT INTO gpkg_contents (table_name, data_type, identifier, description, srs_id) VALUES
  ('features', 'features', 'features', 'the latest state of each feature that meets an area of interest', 4326);
INSERT INTO gpkg_geometry_columns VALUES ('features', 'geom', 'GEOMETRY', 4326, 2, 0);
CREATE TABLE geoclaim_ledger (
  consumer TEXT NOT NULL, event_id TEXT NOT NULL, feature_id TEXT NOT NULL, outcome TEXT NOT NULL,
  recorded_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ','now')),
  PRIMARY KEY (consumer, event_id, feature_id)) WITHOUT ROWID;
"#;

/// Migrates the ledger. In the first files, it had one row per event, even if two features share
/// the event.
const LEDGER_BY_FEATURE: &str = "
ALTER TABLE geoclaim_ledger RENAME TO geoclaim_ledger_before;
CREATE TABLE geoclaim_ledger (
  consumer TEXT NOT NULL, event_id TEXT NOT NULL, feature_id TEXT NOT NULL, outcome TEXT NOT NULL,
  recorded_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ','now')),
  PRIMARY KEY (consumer, event_id, feature_id)) WITHOUT ROWID;
INSERT INTO geoclaim_ledger SELECT consumer, event_id, feature_id, outcome, recorded_at FROM geoclaim_ledger_before;
DROP TABLE geoclaim_ledger_before;
";

/// Adds the tables that the first files lack. `geoclaim_features` contains the last change of every
/// feature, including deletions, so that older states cannot restore a feature. `geoclaim_notes`
/// contains notes about skipped events.
const LATER_TABLES: &str = "
CREATE TABLE geoclaim_features (
  number INTEGER PRIMARY KEY AUTOINCREMENT, feature_id TEXT NOT NULL UNIQUE, event_id TEXT NOT NULL, version INTEGER,
  held INTEGER NOT NULL, partition INTEGER NOT NULL, record_offset INTEGER NOT NULL, record_time INTEGER);
INSERT INTO geoclaim_features (feature_id, event_id, version, held, partition, record_offset)
  SELECT feature_id, event_id, version, 1, -1, -1 FROM features;
CREATE TABLE geoclaim_notes (number INTEGER PRIMARY KEY AUTOINCREMENT, consumer TEXT NOT NULL, note BLOB NOT NULL);
";

/// Digests of the areas whose features each consumer has stored.
const AREAS: &str = "CREATE TABLE IF NOT EXISTS geoclaim_areas (consumer TEXT PRIMARY KEY, digests BLOB NOT NULL) WITHOUT ROWID";

/// Adds the digest of the areas to which a geometry is clipped.
const CLIPPED_TO: &str = "ALTER TABLE features ADD COLUMN clipped_to TEXT";

/// Adds the digest of the areas near a feature, when it was compared with them.
const NEAR_AREAS: &str = "ALTER TABLE geoclaim_features ADD COLUMN near_areas TEXT";

/// Adds the column `versioned`: whether the last change of a feature had a version. It is 0 for a
/// removed feature, because its last change can be a deletion, which has no version.
const VERSIONED: &str = "
ALTER TABLE geoclaim_features ADD COLUMN versioned INTEGER NOT NULL DEFAULT 1;
UPDATE geoclaim_features SET versioned = held;
";

/// Adds the dataset of each last change.
const DATASET: &str = "ALTER TABLE geoclaim_features ADD COLUMN dataset INTEGER";

/// Renames the column of a property with the name `clipped_to`, because the sink uses this name for
/// a column of its own.
const FREE_CLIPPED_TO: &str = "UPDATE geoclaim_columns SET column_name = 'clipped_to (property)' WHERE column_name = 'clipped_to' COLLATE NOCASE";
const RENAME_CLIPPED_TO: &str = "
ALTER TABLE features RENAME COLUMN clipped_to TO \"clipped_to (property)\";
ALTER TABLE features ADD COLUMN clipped_to TEXT;
";

/// Returns whether a file is new, or was made by this sink.
pub(super) fn is_ours(connection: &Connection) -> Result<bool> {
    Ok(is_empty_or_has(connection, "geoclaim_ledger")?
        || is_empty_or_has(connection, "geoclaim_leases")?)
}

/// Creates missing tables and migrates old ones.
pub(super) fn prepare(connection: &mut Connection) -> Result<()> {
    connection.pragma_update(None, "cache_size", -8_000)?;
    // A batch uses more statements than the default of 16.
    connection.set_prepared_statement_cache_capacity(40);
    functions::register(connection)?;
    // Immediate: if two processes open a new file together, only one creates the tables.
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    if !has(&transaction, "table", "geoclaim_ledger")? {
        transaction.execute_batch(TABLES)?;
        transaction.pragma_update(None, "application_id", APPLICATION_ID)?;
        transaction.pragma_update(None, "user_version", USER_VERSION)?;
    }
    if !has(&transaction, "table", "geoclaim_features")? {
        transaction.execute_batch(LATER_TABLES)?;
        if !transaction.column_exists(None, "features", "left_at")? {
            transaction.execute_batch("ALTER TABLE features ADD COLUMN left_at DATETIME")?;
        }
    }
    if !has_ledger_by_feature(&transaction)? {
        transaction.execute_batch(LEDGER_BY_FEATURE)?;
    }
    transaction.execute_batch(AREAS)?;
    transaction.execute_batch(bookmarks::TABLE)?;
    transaction.execute_batch(replica::TABLE)?;
    if !transaction.column_exists(None, "features", "clipped_to")? {
        transaction.execute_batch(CLIPPED_TO)?;
    }
    if !transaction.column_exists(None, "geoclaim_features", "near_areas")? {
        transaction.execute_batch(NEAR_AREAS)?;
    }
    if !transaction.column_exists(None, "geoclaim_features", "versioned")? {
        transaction.execute_batch(VERSIONED)?;
    }
    if !transaction.column_exists(None, "geoclaim_features", "dataset")? {
        transaction.execute_batch(DATASET)?;
    }
    if !has(&transaction, "table", "geoclaim_columns")? {
        table::migrate(&transaction)?;
    } else if transaction.execute(FREE_CLIPPED_TO, [])? > 0 {
        // SQLite does not distinguish upper and lower case in names.
        transaction.execute_batch(RENAME_CLIPPED_TO)?;
    }
    LayerType::load(&transaction)?.declare(&transaction)?;
    transaction.commit()?;
    merge_log(connection).map(drop)
}

fn has_ledger_by_feature(connection: &Connection) -> Result<bool> {
    let keys = "SELECT count(*) FROM pragma_table_info('geoclaim_ledger') WHERE pk > 0";
    connection
        .query_row(keys, [], |row| row.get::<_, i64>(0))
        .map(|keys| keys == 3)
}

fn has(connection: &Connection, kind: &str, name: &str) -> Result<bool> {
    connection.query_row(
        "SELECT count(*) > 0 FROM sqlite_master WHERE type = ?1 AND name = ?2",
        [kind, name],
        |row| row.get(0),
    )
}
