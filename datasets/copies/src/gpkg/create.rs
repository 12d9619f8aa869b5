//! Creates the table of a shape and its bookkeeping, and enters it into the tables of the standard.

use geoclaim_common::schema::ColumnType;
use geoclaim_consumer::database::{
    LayerTables,
    gpkg::{connection::LayerConnection, schema},
    quoted,
};
use geoclaim_table::TableShape;
use rusqlite::{Connection, Result, params};

use super::{
    rows::{RowFailure, srs_id},
    system,
};
use crate::{ColumnList, Dialect, TableColumns, TableLayout};

/// What follows the type of the key.
const KEY: &str = " PRIMARY KEY AUTOINCREMENT NOT NULL";

const BOOKKEEPING: &str = "
CREATE TABLE IF NOT EXISTS {geoclaim_pull} (status TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS {geoclaim_rows} (id TEXT PRIMARY KEY, key INTEGER NOT NULL, digest INTEGER NOT NULL) WITHOUT ROWID;
INSERT INTO gpkg_extensions SELECT NULL, NULL, 'gdal_aspatial', 'http://gdal.org/geopackage_aspatial.html', 'read-write'
  WHERE 'gdal_aspatial' NOT IN (SELECT extension_name FROM gpkg_extensions);";

/// Tables that a file of another program can lack.
const OPTIONAL_TABLES: &str = "
CREATE TABLE IF NOT EXISTS gpkg_extensions (
  table_name TEXT, column_name TEXT, extension_name TEXT NOT NULL, definition TEXT NOT NULL, scope TEXT NOT NULL,
  CONSTRAINT ge_tce UNIQUE (table_name, column_name, extension_name));
CREATE TABLE IF NOT EXISTS gpkg_geometry_columns (
  table_name TEXT NOT NULL, column_name TEXT NOT NULL, geometry_type_name TEXT NOT NULL,
  srs_id INTEGER NOT NULL REFERENCES gpkg_spatial_ref_sys(srs_id), z TINYINT NOT NULL, m TINYINT NOT NULL,
  CONSTRAINT pk_geom_cols PRIMARY KEY (table_name, column_name), CONSTRAINT uk_gc_table_name UNIQUE (table_name));";

/// The extension of the standard with which a column says that it has JSON, an alias, a comment or a domain.
pub(super) const DESCRIPTIONS: &str = "
CREATE TABLE IF NOT EXISTS gpkg_data_columns (
  table_name TEXT NOT NULL, column_name TEXT NOT NULL, name TEXT, title TEXT, description TEXT, mime_type TEXT,
  constraint_name TEXT, CONSTRAINT pk_gdc PRIMARY KEY (table_name, column_name), CONSTRAINT gdc_tn UNIQUE (table_name, name));
CREATE TABLE IF NOT EXISTS gpkg_data_column_constraints (
  constraint_name TEXT NOT NULL, constraint_type TEXT NOT NULL, value TEXT, min NUMERIC, min_is_inclusive BOOLEAN, max NUMERIC,
  max_is_inclusive BOOLEAN, description TEXT, CONSTRAINT gdcc_ntv UNIQUE (constraint_name, constraint_type, value));
INSERT INTO gpkg_extensions SELECT column1, NULL, 'gpkg_schema', 'http://www.geopackage.org/spec121/#extension_schema', 'read-write'
  FROM (VALUES ('gpkg_data_columns'), ('gpkg_data_column_constraints'))
  WHERE NOT EXISTS (SELECT 1 FROM gpkg_extensions WHERE table_name = column1);";

/// Returns the names and types that a table needs, in their order.
fn wanted_columns(shape: &TableShape) -> ColumnList {
    let layout = TableLayout::new(shape, Dialect::Sqlite);
    let key = (layout.key_name.clone(), "INTEGER".to_owned());
    let geometry = layout
        .geometry_name()
        .map(|name| (name.to_owned(), shape.type_name().to_uppercase()));
    let others = layout
        .columns
        .iter()
        .filter(|column| column.name != layout.key_name)
        .map(|column| (column.name.clone(), column.declared.clone()));
    std::iter::once(key).chain(geometry).chain(others).collect()
}

/// Returns the columns of a table that had the shape `before`, and must have `shape`.
pub(super) fn columns(
    connection: LayerConnection<'_>,
    before: &TableShape,
    shape: &TableShape,
) -> Result<TableColumns> {
    let mut statement = connection
        .prepare_cached("SELECT name, upper(type) FROM pragma_table_xinfo({features_name})")?;
    let present = statement.query_map([], |row| row.try_into())?;
    Ok(TableColumns {
        dialect: Dialect::Sqlite,
        present: present.collect::<Result<_>>()?,
        earlier: wanted_columns(before),
        wanted: wanted_columns(shape),
    })
}

/// Returns whether the table has the empty index that marks it as the one that was created here.
pub(super) fn has_marker_index(connection: LayerConnection<'_>) -> Result<bool> {
    let marker =
        "SELECT 1 FROM sqlite_schema WHERE name = ?1 AND tbl_name = {features_name} COLLATE NOCASE";
    connection
        .prepare_cached(marker)?
        .exists([connection.tables.name_of("geoclaim_mark")])
}

/// Adds the tables of the standard that a file of another program can lack.
pub(super) fn add_optional_tables(connection: LayerConnection<'_>) -> Result<()> {
    if connection.file.table_exists(None, "gpkg_contents")? {
        connection.file.execute_batch(OPTIONAL_TABLES)
    } else {
        Ok(())
    }
}

/// Creates the table of a new layer.
pub(super) fn table(connection: LayerConnection<'_>, shape: &TableShape) -> Result<(), RowFailure> {
    schema::prepare_file(connection)?;
    let items = column_items(&wanted_columns(shape));
    Ok(connection
        .file
        .execute_batch(&create_statement(connection, &items))?)
}

/// Returns the definition of each column for [`create_statement`]. The first column is the key.
pub(super) fn column_items(columns: &ColumnList) -> Vec<String> {
    let mut items: Vec<_> = columns
        .iter()
        .map(|(name, kind)| format!("{} {kind}", quoted(name)))
        .collect();
    items[0] += KEY;
    items
}

/// Returns the statement that creates the table with these columns and constraints.
pub(super) fn create_statement(connection: LayerConnection<'_>, items: &[String]) -> String {
    let table = quoted(connection.tables.name());
    format!("CREATE TABLE {table} ({})", items.join(", "))
}

pub(super) fn bookkeeping(connection: LayerConnection<'_>) -> Result<()> {
    connection.execute_batch(BOOKKEEPING)
}

/// Gives the bookkeeping its hidden names, and returns the tables with these.
pub(super) fn hide_bookkeeping(connection: LayerConnection<'_>) -> Result<LayerTables> {
    let file = connection.file;
    let hidden = connection.tables.hidden();
    for table in ["geoclaim_pull", "geoclaim_rows"] {
        let old = connection.tables.table(table);
        let new = hidden.table(table);
        if old != new && connection.has_table(table)? {
            geoclaim_common::sqlite::rename_table(file, &old, &new)?;
        }
    }
    geoclaim_common::sqlite::hide_stamp(file)?;
    Ok(hidden)
}

/// Deletes the rows of `gpkg_data_columns` that say nothing about their column.
pub(super) fn delete_empty_descriptions(connection: LayerConnection<'_>) -> Result<()> {
    const EMPTY: &str = "DELETE FROM gpkg_data_columns WHERE table_name = {features_name}
      AND coalesce(name, title, description, mime_type, constraint_name) IS NULL";
    connection.execute(EMPTY, []).map(drop)
}

/// Adds the [marker index](has_marker_index) if it is missing.
pub(super) fn add_marker_index(connection: LayerConnection<'_>) -> Result<()> {
    if has_marker_index(connection)? {
        return Ok(());
    }
    let marker = quoted(&connection.tables.name_of("geoclaim_mark"));
    let table = connection.features();
    let key = connection.tables.key();
    connection.file.execute_batch(&format!(
        "DROP INDEX IF EXISTS {marker}; CREATE INDEX {marker} ON {table} ({key}) WHERE {key} IS NULL"
    ))
}

/// Adds the CRS of a shape if the file lacks it.
fn add_crs(file: &Connection, shape: &TableShape) -> Result<()> {
    const INSERT: &str = "INSERT INTO gpkg_spatial_ref_sys (srs_name, srs_id, organization, organization_coordsys_id, definition)
        SELECT ?2, ?1, ?3, ?1, ?4 WHERE ?1 NOT IN (SELECT srs_id FROM gpkg_spatial_ref_sys)";
    let mut statement = INSERT.to_owned();
    // The GeoPackage extension for WKT 2 adds this column, which must not be null.
    if file.column_exists(None, "gpkg_spatial_ref_sys", "definition_12_063")? {
        statement = INSERT
            .replace("definition)", "definition, definition_12_063)")
            .replace("?4", "?4, 'undefined'");
    }

    let crs = &shape.system;
    let authority = crs.authority().map_or("NONE", |(name, _)| name);
    let wkt = crs.wkt().unwrap_or_else(|| "undefined".to_owned());
    file.execute(
        &statement,
        params![srs_id(shape), crs.name(), authority, wkt],
    )
    .map(drop)
}

/// Registers the layer in the GeoPackage's metadata tables: its contents, its CRS, its geometry
/// column, the extensions for its geometry types, and its JSON columns.
pub(super) fn register_layer(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    shape: &TableShape,
) -> Result<(), RowFailure> {
    const TYPE: &str = "INSERT INTO gpkg_extensions VALUES ({features_name}, ?1, ?2, 'http://www.geopackage.org/spec120/#extension_geometry_types', 'read-write')";
    const CONTENTS: &str = "INSERT INTO gpkg_contents (table_name, data_type, identifier, srs_id)
      VALUES ({features_name}, ?2, (SELECT {features_name} EXCEPT SELECT identifier FROM gpkg_contents), ?1)
      ON CONFLICT (table_name) DO UPDATE SET srs_id = ?1, data_type = ?2";
    const GEOMETRY: &str =
        "INSERT OR REPLACE INTO gpkg_geometry_columns VALUES ({features_name}, ?1, ?2, ?3, ?4, ?5)";
    const NO_GEOMETRY: &str = "DELETE FROM gpkg_geometry_columns WHERE table_name = {features_name};
      UPDATE gpkg_contents SET (min_x, min_y, max_x, max_y) = (NULL, NULL, NULL, NULL) WHERE table_name = {features_name}";
    const JSON: &str = "INSERT INTO gpkg_data_columns (table_name, column_name, mime_type) VALUES ({features_name}, ?1, 'application/json')
      ON CONFLICT DO UPDATE SET mime_type = excluded.mime_type";

    let file = connection.file;
    let srs_id = srs_id(shape);
    if layout.has_geometry {
        system::remove_wrong_definition(connection, shape)?;
        add_crs(file, shape)?;
        connection.execute(CONTENTS, params![srs_id, "features"])?;
        connection.execute(
            GEOMETRY,
            params![
                layout.geometry,
                shape.type_name().to_uppercase(),
                srs_id,
                // A GeoPackage has 0 if no geometry has the ordinate, 1 if all do, and 2 if some
                // do.
                shape.heights as u8,
                shape.measures as u8
            ],
        )?;
    } else {
        connection.execute(CONTENTS, params![None::<i32>, "attributes"])?;
        connection.execute_batch(NO_GEOMETRY)?;
    }

    connection.execute("DELETE FROM gpkg_extensions WHERE table_name = {features_name} AND extension_name GLOB 'gpkg_geom_*'", [])?;
    for name in &shape.extended_types {
        let extension = format!("gpkg_geom_{}", name.to_uppercase());
        connection.execute(TYPE, params![layout.geometry, extension])?;
    }

    if file.table_exists(None, "gpkg_data_columns")? {
        // An earlier pull can have marked columns that no longer have JSON.
        connection.execute("UPDATE gpkg_data_columns SET mime_type = NULL WHERE table_name = {features_name} AND mime_type = 'application/json'", [])?;
        delete_empty_descriptions(connection)?;
    }
    for column in layout
        .columns
        .iter()
        .filter(|column| column.kind == ColumnType::Json)
    {
        file.execute_batch(DESCRIPTIONS)?;
        connection.execute(JSON, [&column.name])?;
    }
    Ok(())
}
