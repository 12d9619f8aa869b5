//! Reads the features of a GeoPackage with SQLite.

mod booleans;
mod cells;
mod description;
mod geometries;
mod moment;
mod rows;
mod table;
mod times;
mod typed;

use std::path::Path;

use geoclaim_common::Message;
use geoclaim_geometry::wkb::{self, ConvertedGeometry, GpkgBlob, WkbError};
use geoclaim_table::description::is_table_of_qgis;
use rusqlite::{Connection, config::DbConfig};

pub(super) use moment::GpkgSnapshot;
pub(super) use rows::{LayerRows, RowIds};
pub(super) use table::{GpkgTable, declared_key};
#[cfg(feature = "http")]
pub(super) use times::as_gdal;

use super::names::LayerRank;
use crate::{read::file_start, table::quoted};

/// Problem of a file whose rollback journal must be played back. That would write to the user's source.
fn unfinished() -> Message {
    message!(
        "a program has ended while it changed the file; hint: open the file once for writing, \
         for example in QGIS, which undoes that change, and do not delete its -journal file"
    )
}

/// Opens a file that may come from anyone, and begins the one transaction in which it is read.
pub(super) fn connect(file: &Path) -> Result<Connection, Message> {
    let connection = geoclaim_common::sqlite::open_unchanged(file).map_err(damaged)?;
    // `BEGIN` alone takes no snapshot. The first read does.
    let begin = "PRAGMA query_only = true; BEGIN; SELECT 1 FROM sqlite_schema LIMIT 1";
    connection
        .set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)
        .and_then(|_| connection.execute_batch(begin))
        .map_err(|error| match error.sqlite_extended_error_code() {
            Some(rusqlite::ffi::SQLITE_READONLY_ROLLBACK) => unfinished(),
            _ => damaged(error),
        })?;
    Ok(connection)
}

pub(super) fn damaged(error: impl std::fmt::Display) -> Message {
    message!(
        "SQLite fails: {error}; hint: check that the file is whole, and that no program locks it"
    )
}

pub(super) fn is_sqlite(file: &Path) -> bool {
    file_start(file).is_some_and(|start| start.starts_with(b"SQLite format 3\0"))
}

/// Returns the names of the layers: first those with geometries and rows. The result is `None` if the file is no GeoPackage.
pub(super) fn layers(file: &Path) -> Result<Option<Vec<(String, LayerRank)>>, Message> {
    if !is_sqlite(file) {
        return Ok(None);
    }
    layers_in(&connect(file)?).map_err(damaged)
}

/// Returns the [`layers`] that an open transaction sees: those with geometries, and then the other
/// tables. Returns `None` if the database is no GeoPackage.
pub(super) fn layers_in(
    connection: &Connection,
) -> rusqlite::Result<Option<Vec<(String, LayerRank)>>> {
    // A table that was dropped with plain SQL is still registered.
    const SPATIAL: &str = "SELECT c.table_name, s.type = 'table' FROM gpkg_contents c
        JOIN gpkg_geometry_columns g ON g.table_name = c.table_name COLLATE NOCASE
        JOIN sqlite_schema s ON s.name = c.table_name COLLATE NOCASE AND s.type IN ('table', 'view')
        ORDER BY c.rowid";
    let has_geometries = connection.table_exists(None, "gpkg_geometry_columns")?;
    if !has_geometries && !connection.table_exists(None, "gpkg_contents")? {
        return Ok(None);
    }

    let mut spatial = Vec::<(String, bool)>::new();
    if has_geometries {
        let mut list = connection.prepare(SPATIAL)?;
        spatial = list
            .query_map([], |row| row.try_into())?
            .collect::<Result<_, _>>()?;
    }
    // Empty tables go last. A view is not tested.
    spatial.sort_by_cached_key(|(name, is_table)| {
        let query = format!("SELECT NOT EXISTS (SELECT 1 FROM {})", quoted(name));
        *is_table
            && connection
                .query_row(&query, [], |row| row.get(0))
                .unwrap_or(false)
    });

    let mut others = plain_tables(connection)?;
    others.retain(|(other, _)| {
        !spatial
            .iter()
            .any(|(name, _)| name.eq_ignore_ascii_case(other))
    });
    let spatial = spatial
        .into_iter()
        .map(|(name, _)| (name, LayerRank::Spatial));
    Ok(Some(spatial.chain(others).collect()))
}

/// Returns the tables without geometries. As in GDAL, one that is not registered is hidden if
/// others are, unless it belongs to a relation. Tiles are hidden too.
fn plain_tables(connection: &Connection) -> rusqlite::Result<Vec<(String, LayerRank)>> {
    const TABLES: &str = "SELECT name, data_type FROM sqlite_schema LEFT JOIN gpkg_contents ON table_name = name COLLATE NOCASE
        WHERE type IN ('table', 'view')
        ORDER BY gpkg_contents.rowid IS NULL, gpkg_contents.rowid, name";
    const RESERVED: [&str; 6] = [
        "gpkg_",
        "gpkgext_",
        "vgpkg_",
        "rtree_",
        "sqlite_",
        "geoclaim_",
    ];
    if !connection.column_exists(None, "gpkg_contents", "data_type")? {
        return Ok(Vec::new());
    }

    let mut list = connection.prepare(TABLES)?;
    let mut tables: Vec<(String, Option<String>)> = list
        .query_map([], |row| row.try_into())?
        .collect::<Result<_, _>>()?;
    tables.retain(|(name, _)| {
        !RESERVED
            .iter()
            .any(|prefix| name.to_lowercase().starts_with(prefix))
    });
    let registers_plain_tables = tables
        .iter()
        .any(|(_, kind)| kind.as_deref().is_some_and(is_plain))
        || has_aspatial_extension(connection);
    let related = related_tables(connection).unwrap_or_default();

    let mut layers = Vec::new();
    for (name, kind) in tables {
        let is_related = related
            .iter()
            .any(|table| table.eq_ignore_ascii_case(&name));
        let is_data = is_related || kind.as_deref().map_or(!registers_plain_tables, is_plain);
        let rank = if is_data && !is_table_of_program(&name) {
            LayerRank::Plain
        } else {
            LayerRank::Hidden
        };
        layers.push((name, rank));
    }
    Ok(layers)
}

/// Returns whether a `data_type` in `gpkg_contents` is that of a table without geometries.
fn is_plain(data_type: &str) -> bool {
    ["attributes", "aspatial"].contains(&data_type)
}

fn has_aspatial_extension(connection: &Connection) -> bool {
    connection
        .prepare("SELECT 1 FROM gpkg_extensions WHERE extension_name = 'gdal_aspatial'")
        .is_ok_and(|mut query| query.exists([]).unwrap_or(false))
}

/// Returns whether a table has no data of the user, so that nobody misses it.
pub(super) fn is_table_of_program(name: &str) -> bool {
    name == "ogr_empty_table" || is_table_of_qgis(name)
}

/// Returns the tables of the extension Related Tables. Fails for most files, which lack it.
fn related_tables(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    const RELATED: &str = "SELECT mapping_table_name FROM gpkgext_relations
        UNION SELECT related_table_name FROM gpkgext_relations
        UNION SELECT base_table_name FROM gpkgext_relations";
    let mut list = connection.prepare(RELATED)?;
    Ok(list.query_map([], |row| row.get(0))?.flatten().collect())
}

/// Returns the WKB after the header in a value of a geometry column.
fn wkb_of(blob: &[u8]) -> Option<&[u8]> {
    Some(GpkgBlob::read(blob)?.wkb)
}

/// Converts the value of a geometry column. A curve is an error.
fn geometry_of(blob: &[u8]) -> Result<ConvertedGeometry, WkbError> {
    convert_blob(blob, wkb::to_geojson_as_gdal)
}

/// Converts the value of a geometry column. A curve becomes short straight edges.
fn straight_geometry_of(blob: &[u8]) -> Result<ConvertedGeometry, WkbError> {
    convert_blob(blob, |bytes| {
        wkb::to_straight_geojson(bytes, None, wkb::to_geojson_as_gdal)
    })
}

fn convert_blob(
    blob: &[u8],
    convert: fn(&[u8]) -> Result<ConvertedGeometry, WkbError>,
) -> Result<ConvertedGeometry, WkbError> {
    let converted = convert(wkb_of(blob).ok_or(WkbError::NoGpkgHeader)?)?;
    // The table has the reference system.
    Ok(ConvertedGeometry {
        crs: None,
        ..converted
    })
}
