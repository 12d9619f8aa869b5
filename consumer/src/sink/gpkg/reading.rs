//! Opens a layer of a GeoPackage without changing the file.
//!
//! Where the bookkeeping of an earlier release lacks a table or a column, a temporary view stands in
//! for that table. SQLite looks for a name among the temporary ones first.

use geoclaim_common::Fault;
use rusqlite::{Connection, Result};

use super::{
    connection::{LayerConnection, layer_names},
    functions, schema,
};
use crate::sink::{attributes::quoted, tables::LayerTables};

/// Returns the names of the layers that a sink has created.
pub(super) fn own_layers(file: &Connection) -> Result<Vec<String>> {
    let (names, mut own) = (layer_names(file)?, Vec::new());
    for name in &names {
        if let Ok(tables) = &LayerTables::of_gpkg(name, &names)
            && schema::is_our_layer(LayerConnection { file, tables })?
        {
            own.push(tables.name().to_owned());
        }
    }
    own.sort();
    Ok(own)
}

/// Returns the tables of a layer, or the error that names the existing layers `own`.
pub(super) fn find(own: &[String], layer: &str) -> Result<LayerTables, Fault> {
    let tables = LayerTables::of_gpkg(layer, own)?;
    match own.iter().any(|name| name == tables.name()) {
        true => Ok(tables),
        false => Err(tables.absent(own)),
    }
}

/// Prepares a connection for reading a layer. The inner error says why that cannot be done.
pub(super) fn prepare(file: &Connection, layer: &str) -> Result<Result<LayerTables, Fault>> {
    let tables = match find(&own_layers(file)?, layer) {
        Ok(tables) => tables,
        absent => return Ok(absent),
    };
    functions::register(file)?;
    let mut model = Connection::open_in_memory()?;
    if let Err(fault) = schema::prepare(&mut model, tables.name(), &Default::default())? {
        return Ok(Err(fault));
    }
    let names = "SELECT name FROM sqlite_schema WHERE type = 'table' AND (name GLOB 'geoclaim_*' OR name = ?1)";
    let mut names = model.prepare(names)?;
    for name in names.query_map([tables.name()], |row| row.get::<_, String>(0))? {
        let name = name?;
        let Some(query) = stand_in(file, &model, &name)? else {
            continue;
        };
        if name == tables.name() {
            return Ok(Err(tables.outdated("its table lacks a column")));
        }
        file.execute_batch(&format!("CREATE TEMP VIEW {} AS {query}", quoted(&name)))?;
    }
    Ok(Ok(tables))
}

/// Returns the query that gives a table the columns of its model; `None` if it has them.
fn stand_in(file: &Connection, model: &Connection, table: &str) -> Result<Option<String>> {
    let columns = "SELECT name, coalesce(dflt_value, 'NULL') FROM pragma_table_info(?1)";
    let mut columns = model.prepare(columns)?;
    let columns = columns.query_map([table], |row| <(String, String)>::try_from(row))?;
    let (mut values, mut is_complete) = (Vec::new(), true);
    for column in columns {
        let (name, default) = column?;
        let exists = file.column_exists(None, table, &name)?;
        is_complete &= exists;
        values.push(match exists {
            true => quoted(&name),
            false => format!("{default} AS {}", quoted(&name)),
        });
    }
    let rows = match file.table_exists(None, table)? {
        true => format!("FROM main.{}", quoted(table)),
        false => "WHERE false".to_owned(),
    };
    Ok((!is_complete).then(|| format!("SELECT {} {rows}", values.join(", "))))
}
