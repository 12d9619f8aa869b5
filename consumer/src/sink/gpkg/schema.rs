//! Tables of the GeoPackage: those of OGC 12-128r18 (GeoPackage 1.3), the features, and the ledger.

use geoclaim_common::{
    Fault, Spool,
    sqlite::{begin, is_empty_or_has, merge_log},
    telemetry,
};
use rusqlite::{Connection, Result};

use super::{
    bookmarks, columns,
    connection::{LayerConnection, layer_names},
    functions, index,
    layer::LayerType,
    status,
};
use crate::sink::tables::LayerTables;

/// "GPKG", the SQLite application id of a GeoPackage.
const APPLICATION_ID: i32 = 0x4750_4b47;

/// GeoPackage 1.3, the newest version that common versions of GDAL read without a warning.
const USER_VERSION: i32 = 10_300;

/// Tables of the standard, which all layers share.
const FILE_TABLES: &str = r#"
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
"#;

/// Table of the features.
const FEATURES: &str = r#"
CREATE TABLE {features} (
  fid INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, geom GEOMETRY, feature_id TEXT NOT NULL UNIQUE, properties TEXT,
  areas TEXT NOT NULL, event_id TEXT NOT NULL, version INTEGER, occurred_at DATETIME, body_sha256 TEXT,
  left_at DATETIME, clipped_to TEXT);
"#;

/// Applied events, and notes about skipped ones.
const EVENTS: &str = "
CREATE TABLE IF NOT EXISTS {geoclaim_ledger} (
  consumer TEXT NOT NULL, event_id TEXT NOT NULL, feature_id TEXT NOT NULL, outcome TEXT NOT NULL,
  recorded_at TEXT NOT NULL DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ','now')),
  PRIMARY KEY (consumer, event_id, feature_id)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS {geoclaim_notes} (number INTEGER PRIMARY KEY AUTOINCREMENT, consumer TEXT NOT NULL, note BLOB NOT NULL);
";

/// Lists a layer with the name `?1` and the data type `?2`. A renamed layer can still have the name as
/// its identifier.
const CONTENTS: &str =
    "INSERT INTO gpkg_contents (table_name, data_type, identifier, description, srs_id) VALUES
  (?1, ?2, (SELECT ?1 EXCEPT SELECT identifier FROM gpkg_contents),
   'the latest state of each feature that meets an area of interest', 4326)";
const GEOMETRY_COLUMN: &str =
    "INSERT INTO gpkg_geometry_columns VALUES ({features_name}, 'geom', 'GEOMETRY', 4326, 2, 0)";

/// Tables that can still list a layer after `DROP TABLE`.
pub const CATALOGS: [&str; 6] = [
    "gpkg_geometry_columns",
    "gpkg_extensions",
    "gpkg_ogr_contents",
    "gpkg_data_columns",
    "gpkg_metadata_reference",
    "gpkg_contents",
];

/// Migrates the ledger. In the first files, it had one row per event, even if two features share
/// the event.
const LEDGER_BY_FEATURE: [&str; 3] = [
    "ALTER TABLE {geoclaim_ledger} RENAME TO geoclaim_ledger_before;",
    EVENTS,
    "INSERT INTO {geoclaim_ledger} SELECT consumer, event_id, feature_id, outcome, recorded_at FROM geoclaim_ledger_before;
     DROP TABLE geoclaim_ledger_before",
];

/// Adds a table that the first files lack. `geoclaim_features` contains the last change of every
/// feature, including deletions, so that older states cannot restore a feature.
const LAST_CHANGES: &str = "
CREATE TABLE {geoclaim_features} (
  number INTEGER PRIMARY KEY AUTOINCREMENT, feature_id TEXT NOT NULL UNIQUE, event_id TEXT NOT NULL, version INTEGER,
  held INTEGER NOT NULL, partition INTEGER NOT NULL, record_offset INTEGER NOT NULL, record_time INTEGER);
INSERT INTO {geoclaim_features} (feature_id, event_id, version, held, partition, record_offset)
  SELECT feature_id, event_id, version, 1, -1, -1 FROM {features};
";

/// Digests of the areas whose features each consumer has stored.
const AREAS: &str = "CREATE TABLE IF NOT EXISTS {geoclaim_areas} (consumer TEXT PRIMARY KEY, digests BLOB NOT NULL) WITHOUT ROWID";

/// Adds the digest of the areas to which a geometry is clipped.
const CLIPPED_TO: &str = "ALTER TABLE {features} ADD COLUMN clipped_to TEXT";

/// Adds the digest of the areas near a feature, when it was compared with them.
const NEAR_AREAS: &str = "ALTER TABLE {geoclaim_features} ADD COLUMN near_areas TEXT";

/// Adds the column `versioned`: whether the last change of a feature had a version. It is 0 for a
/// removed feature, because its last change can be a deletion, which has no version.
const VERSIONED: &str = "
ALTER TABLE {geoclaim_features} ADD COLUMN versioned INTEGER NOT NULL DEFAULT 1;
UPDATE {geoclaim_features} SET versioned = held;
";

/// Adds the time at which a load has stored a last change instead of an entry in the ledger, in seconds
/// since 1970.
const LOADED_AT: &str = "ALTER TABLE {geoclaim_features} ADD COLUMN loaded_at INTEGER";

/// Adds the dataset of each last change.
const DATASET: &str = "ALTER TABLE {geoclaim_features} ADD COLUMN dataset INTEGER";

/// Adds the digests of the events before each last change.
const EARLIER: &str = "ALTER TABLE {geoclaim_features} ADD COLUMN earlier BLOB";

/// Adds the consumer of each last change. The name `consumer` would make a query of earlier releases
/// ambiguous.
const WRITTEN_BY: &str = "ALTER TABLE {geoclaim_features} ADD COLUMN written_by TEXT";

/// Renames the column of a property with the name `clipped_to`, because the sink uses this name for
/// a column of its own.
const FREE_CLIPPED_TO: &str = "UPDATE {geoclaim_columns} SET column_name = 'clipped_to (property)' 
  WHERE column_name = 'clipped_to' COLLATE NOCASE AND property LIKE '%clipped_to%'";
const RENAME_CLIPPED_TO: &str = "
ALTER TABLE {features} RENAME COLUMN clipped_to TO \"clipped_to (property)\";
ALTER TABLE {features} ADD COLUMN clipped_to TEXT;
";

/// Returns whether a file is new, or was made by this sink.
pub(super) fn is_ours(connection: &Connection) -> Result<bool> {
    let ledgers = "SELECT 1 FROM sqlite_schema WHERE name GLOB 'geoclaim_*ledger' OR name GLOB 'geoclaim_*features' OR name GLOB 'geoclaim_*pull'";
    Ok(
        is_empty_or_has(connection, "geoclaim_leases")?
            || connection.prepare(ledgers)?.exists([])?,
    )
}

/// Creates the missing tables of a layer, and migrates old ones. The inner error says why the layer
/// cannot have this name; nothing is changed then.
pub(super) fn prepare(
    file: &mut Connection,
    layer: &str,
    spool: &Spool,
) -> Result<Result<LayerTables, Fault>> {
    // A negative size is in KiB, not in pages.
    file.pragma_update(None, "cache_size", -16_000)?;
    // A batch uses more statements than the default of 16.
    file.set_prepared_statement_cache_capacity(40);
    functions::register(file)?;

    // Immediate: if two processes open a new file together, only one creates the tables.
    let transaction = begin(file)?;
    let tables = match LayerTables::of_gpkg(layer, &layer_names(&transaction)?) {
        Ok(tables) => tables,
        Err(fault) => return Ok(Err(fault)),
    };
    let connection = LayerConnection {
        file: &transaction,
        tables: &tables,
    };
    if !connection.has_table("features")? {
        create(connection)?;
    } else if connection.has_table("geoclaim_pull")? || connection.has_hidden_bookkeeping()? {
        return Ok(Err(tables.kept_by("pull")));
    } else if !is_our_layer(connection)? {
        return Ok(Err(tables.taken()));
    }
    migrate(connection)?;
    transaction.commit()?;

    // The features can be used without the spatial index.
    let connection = LayerConnection {
        file,
        tables: &tables,
    };
    if let Err(error) = index::complete_if_idle(connection, spool) {
        telemetry::index_not_built(&Fault::unavailable(error.to_string()));
    }
    // A reader can keep the write-ahead log from being merged completely. That is no error.
    merge_log(file).map(|_| Ok(tables))
}

/// Returns whether a sink has created the table of the features. A user can have replaced it.
pub fn is_our_layer(connection: LayerConnection<'_>) -> Result<bool> {
    Ok(
        (connection.has_table("geoclaim_ledger")? || connection.has_table("geoclaim_features")?)
            && connection.has_column("features", "feature_id")?
            && connection.has_column("features", "event_id")?,
    )
}

/// Creates a layer. Removes what is left of a dropped one, so that the layer is filled again.
fn create(connection: LayerConnection<'_>) -> Result<()> {
    let LayerConnection { file, tables } = connection;
    prepare_file(connection)?;
    connection.execute_batch(FEATURES)?;
    file.execute(CONTENTS, [tables.name(), "features"])?;
    connection.execute_batch(GEOMETRY_COLUMN)
}

/// Creates the tables of the standard in a new file, and removes what is left of a dropped layer.
pub fn prepare_file(connection: LayerConnection<'_>) -> Result<()> {
    let LayerConnection { file, tables } = connection;
    if !file.table_exists(None, "gpkg_contents")? {
        file.execute_batch(FILE_TABLES)?;
        file.pragma_update(None, "application_id", APPLICATION_ID)?;
        file.pragma_update(None, "user_version", USER_VERSION)?;
    }
    file.execute_batch(&tables.dropping_bookkeeping())?;
    file.execute_batch(&tables.hidden().dropping_bookkeeping())?;
    index::remove(connection)?;
    forget_layer(connection)
}

/// Removes a layer from the tables of the standard.
pub fn forget_layer(connection: LayerConnection<'_>) -> Result<()> {
    let LayerConnection { file, tables } = connection;
    for catalog in CATALOGS {
        if file.table_exists(None, catalog)? {
            let forget = format!("DELETE FROM {catalog} WHERE table_name = ?1 COLLATE NOCASE");
            file.execute(&forget, [tables.name()])?;
        }
    }
    Ok(())
}

/// Adds the tables and columns that a layer lacks, also a table that a user has dropped.
fn migrate(transaction: LayerConnection<'_>) -> Result<()> {
    for table in ["geoclaim_features", "geoclaim_notes"] {
        let file = transaction.file;
        let name = transaction.tables.table(table);
        // After the highest possible number, SQLite would add no further row.
        let is_exhausted = format!("SELECT count(*) > 0 FROM {name} WHERE number > 1 << 62");
        if transaction.has_table(table)? && file.query_row(&is_exhausted, [], |row| row.get(0))? {
            file.execute_batch(&format!("DROP TABLE {name}"))?;
        }
    }

    transaction.execute_batch(EVENTS)?;
    if !transaction.has_table("geoclaim_features")? {
        transaction.execute_batch(LAST_CHANGES)?;
        if !transaction.has_column("features", "left_at")? {
            transaction.execute_batch("ALTER TABLE {features} ADD COLUMN left_at DATETIME")?;
        }
    }
    if !has_ledger_by_feature(transaction)? {
        for step in LEDGER_BY_FEATURE {
            transaction.execute_batch(step)?;
        }
    }

    transaction.execute_batch(AREAS)?;
    transaction.execute_batch(bookmarks::TABLE)?;
    transaction.execute_batch(status::TABLE)?;
    for (table, column, addition) in [
        ("features", "clipped_to", CLIPPED_TO),
        ("geoclaim_features", "near_areas", NEAR_AREAS),
        ("geoclaim_features", "versioned", VERSIONED),
        ("geoclaim_features", "dataset", DATASET),
        ("geoclaim_features", "loaded_at", LOADED_AT),
        ("geoclaim_features", "earlier", EARLIER),
        ("geoclaim_features", "written_by", WRITTEN_BY),
    ] {
        if !transaction.has_column(table, column)? {
            transaction.execute_batch(addition)?;
        }
    }

    if !transaction.has_table("geoclaim_columns")? {
        columns::migrate(transaction)?;
    } else if transaction.execute(FREE_CLIPPED_TO, [])? > 0 {
        // SQLite does not distinguish upper and lower case in names.
        transaction.execute_batch(RENAME_CLIPPED_TO)?;
    }
    index::migrate(transaction)?;
    LayerType::load(transaction)?.declare(transaction)
}

fn has_ledger_by_feature(connection: LayerConnection<'_>) -> Result<bool> {
    const COUNT_KEYS: &str = "SELECT count(*) FROM pragma_table_info(?1) WHERE pk > 0";
    let ledger = connection.tables.name_of("geoclaim_ledger");
    let key_columns: i64 = connection.query_row(COUNT_KEYS, [ledger], |row| row.get(0))?;
    Ok(key_columns == 3)
}
