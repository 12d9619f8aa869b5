//! Gives a layer the new name of its table, with all that the user has added.

use geoclaim_consumer::database::{
    LayerTables,
    gpkg::{connection::LayerConnection, index, schema},
    quoted,
};
use rusqlite::{OptionalExtension as _, Result};

use super::{create, edits, own, reshape::alter_table, rows::RowFailure};
use crate::{Dialect, TableLayout, TableStatus};

/// Returns the name that the user has given to the table of a layer.
pub(super) fn given_name(connection: LayerConnection<'_>) -> Result<Option<String>> {
    const MARKED: &str = "SELECT tbl_name FROM sqlite_schema WHERE name = ?1 AND tbl_name <> {features_name} COLLATE NOCASE";
    let mark = connection.tables.name_of("geoclaim_mark");
    connection
        .query_row(MARKED, [mark], |row| row.get(0))
        .optional()
}

/// Renames the layer, or only the rest of it if the user has renamed its table. The next write adds the spatial index.
pub(super) fn rename_layer(
    connection: LayerConnection<'_>,
    status: &TableStatus,
    new: &LayerTables,
) -> Result<(), RowFailure> {
    let file = connection.file;
    let layout = TableLayout::new(&status.shape, Dialect::Sqlite);
    let old = &connection
        .tables
        .with_columns(&layout.key_name, &layout.geometry);
    let new = &new
        .hidden()
        .with_columns(&layout.key_name, &layout.geometry);
    let names = [old.name(), new.name()];

    edits::unwatch(connection)?;
    index::remove(LayerConnection { file, tables: old })?;
    // The triggers with which GDAL counts the rows have the old name in their text.
    for event in ["insert", "delete"] {
        let trigger = quoted(&format!("trigger_{event}_feature_count_{}", old.name()));
        file.execute_batch(&format!("DROP TRIGGER IF EXISTS {trigger}"))?;
    }
    if file.table_exists(None, "gpkg_ogr_contents")? {
        file.execute(
            "DELETE FROM gpkg_ogr_contents WHERE table_name = ?1",
            [old.name()],
        )?;
    }

    for table in ["features", "geoclaim_pull", "geoclaim_rows"] {
        if connection.has_table(table)? {
            alter_table(
                file,
                &format!(
                    "ALTER TABLE {} RENAME TO {}",
                    old.table(table),
                    new.table(table)
                ),
            )?;
        }
    }

    file.execute("UPDATE OR IGNORE gpkg_contents SET identifier = ?2 WHERE table_name = ?1 AND identifier = ?1", names)?;
    let catalogs = schema::CATALOGS
        .into_iter()
        .map(|catalog| (catalog, "table_name"));
    for (catalog, column) in catalogs.chain([("layer_styles", "f_table_name")]) {
        if file.table_exists(None, catalog)? {
            file.execute(&format!("UPDATE OR REPLACE {catalog} SET {column} = ?2 WHERE {column} = ?1 COLLATE NOCASE"), names)?;
        }
    }

    file.execute_batch(&format!(
        "DROP INDEX IF EXISTS {}",
        quoted(&old.name_of("geoclaim_mark"))
    ))?;
    create::add_marker_index(LayerConnection { file, tables: new })?;
    own::rename(connection, new)
}
