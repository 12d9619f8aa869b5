//! Reads the features of a GeoPackage with SQLite.

mod cells;
mod rows;
mod table;
mod typed;

use std::path::Path;

use rusqlite::{Connection, config::DbConfig};

pub(super) use rows::{LayerRows, RowIds};
pub(super) use table::GpkgTable;

use crate::{
    read::file_start,
    table::quoted,
    wkb::{self, ConvertedGeometry},
};

/// Opens a file that may come from anyone. All that is read then belongs to one moment.
pub(super) fn connect(file: &Path) -> Result<Connection, String> {
    let connection = geoclaim_common::sqlite::open_unchanged(file).map_err(damaged)?;
    let trusted = connection.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false);
    let begin = "PRAGMA query_only = true; BEGIN; SELECT 1 FROM sqlite_schema LIMIT 1";
    let begun = trusted.and_then(|_| connection.execute_batch(begin));
    begun.map(|()| connection).map_err(damaged)
}

pub(super) fn damaged(error: impl std::fmt::Display) -> String {
    format!("SQLite fails: {error}; check that the file is whole, and that no program locks it")
}

/// Returns the names of the layers, empty ones last; `None` if the file is no GeoPackage.
pub(super) fn layers(file: &Path) -> Result<Option<Vec<String>>, String> {
    if !file_start(file).is_some_and(|start| start.starts_with(b"SQLite format 3\0")) {
        return Ok(None);
    }
    let connection = connect(file)?;
    let has = |table| connection.table_exists(None, table).map_err(damaged);
    if !has("gpkg_geometry_columns")? {
        return Ok(has("gpkg_contents")?.then(Vec::new));
    }
    // A table that was dropped with plain SQL is still registered.
    let list = "SELECT c.table_name, s.type = 'table' FROM gpkg_contents c
        JOIN gpkg_geometry_columns g ON g.table_name = c.table_name COLLATE NOCASE
        JOIN sqlite_schema s ON s.name = c.table_name COLLATE NOCASE AND s.type IN ('table', 'view')
        ORDER BY c.rowid";
    let layers = connection.prepare(list).and_then(|mut list| {
        let layers = list.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
        layers.collect::<rusqlite::Result<Vec<(String, bool)>>>()
    });
    let mut layers = layers.map_err(damaged)?;
    layers.sort_by_cached_key(|(name, is_table)| {
        let query = format!("SELECT NOT EXISTS (SELECT 1 FROM {})", quoted(name));
        *is_table
            && connection
                .query_row(&query, [], |row| row.get(0))
                .unwrap_or(false)
    });
    Ok(Some(layers.into_iter().map(|(name, _)| name).collect()))
}

/// Returns the WKB after the header in a value of a geometry column.
fn wkb_of(blob: &[u8]) -> Option<&[u8]> {
    let [b'G', b'P', 0, flags, ..] = *blob else {
        return None;
    };
    let envelope = [0, 32, 48, 48, 64].get(usize::from(flags >> 1 & 7))?;
    blob.get(8 + envelope..)
}

/// Converts the value of a geometry column. A curve is an error.
fn geometry_of(blob: &[u8]) -> Result<ConvertedGeometry, String> {
    converted(blob, wkb::to_geojson_as_gdal)
}

/// Does the same with short straight edges for a curve.
fn straight_geometry_of(blob: &[u8]) -> Result<ConvertedGeometry, String> {
    converted(blob, |bytes| {
        wkb::straightened(bytes, None, wkb::to_geojson_as_gdal)
    })
}

fn converted(
    blob: &[u8],
    convert: fn(&[u8]) -> Result<ConvertedGeometry, String>,
) -> Result<ConvertedGeometry, String> {
    const NO_HEADER: &str = "the geometry has no valid header of a GeoPackage";
    let converted = convert(wkb_of(blob).ok_or(NO_HEADER)?)?;
    // The table has the reference system.
    Ok(ConvertedGeometry {
        crs: None,
        ..converted
    })
}
