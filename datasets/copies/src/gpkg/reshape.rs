//! Gives an existing table another shape.
//!
//! SQLite cannot change the type or the place of a column. So the table is created again, with the columns,
//! constraints, indexes and triggers of the user.

use geoclaim_consumer::database::{
    gpkg::{connection::LayerConnection, declaration::edit_schema, index},
    quoted,
};
use rusqlite::{Connection, Result, config::DbConfig};

use super::{
    create,
    definitions::{self, TableDefinition},
    rows::{RowFailure, last_key},
};
use crate::{
    Dialect, TableColumns, TableLayout, blocked_change_fault,
    columns::{Renaming, renamed},
};

/// Index or trigger of the user, which is created again from its statement.
pub(super) struct UserObject {
    kind: String,
    name: String,
    sql: String,
}

/// Returns the objects of the layer that meet a condition.
fn user_objects(connection: LayerConnection<'_>, condition: &str) -> Result<Vec<UserObject>> {
    let tables = connection.tables;
    let mut statement = connection.file.prepare(&format!(
        "SELECT type, name, sql FROM sqlite_schema WHERE tbl_name = ?1 COLLATE NOCASE AND sql NOT NULL AND name <> ?2 AND {condition}"
    ))?;
    let names = [tables.name().to_owned(), tables.name_of("geoclaim_mark")];
    statement
        .query_map(names, |row| {
            let (kind, name, sql) = row.try_into()?;
            Ok(UserObject { kind, name, sql })
        })?
        .collect()
}

/// Describes the indexes and triggers that the user has added. Those of the spatial index and of GDAL are none.
pub(super) fn own_objects(connection: LayerConnection<'_>) -> Result<Vec<String>> {
    const IS_OWN: &str = "(type = 'index' OR type = 'trigger' AND name NOT GLOB 'rtree_*' AND name NOT GLOB 'trigger_*_feature_count_*')";
    Ok(user_objects(connection, IS_OWN)?
        .iter()
        .map(UserObject::label)
        .collect())
}

/// Drops the unique indexes of the layer, and returns them.
pub(super) fn drop_unique_indexes(connection: LayerConnection<'_>) -> Result<Vec<UserObject>> {
    let is_unique =
        "type = 'index' AND name IN (SELECT name FROM pragma_index_list(?1) WHERE \"unique\")";
    let indexes = user_objects(connection, is_unique)?;
    for index in &indexes {
        let name = quoted(&index.name);
        connection
            .file
            .execute_batch(&format!("DROP INDEX {name}"))?;
    }
    Ok(indexes)
}

impl UserObject {
    /// Returns its kind and its name, for a message.
    fn label(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    pub(super) fn restore(&self, connection: LayerConnection<'_>) -> Result<(), RowFailure> {
        let file = connection.file;
        let layer = connection.tables.name();
        let object = self.label();
        match with_strict_quotes(file, || file.execute_batch(&self.sql))?.map_err(RowFailure::from)
        {
            Err(failure) if failure.is_duplicate() => Err(failure.blaming(layer, &object)),
            Err(failure) if failure.is_statement_error() => {
                Err(blocked_change_fault(layer, &object).into())
            }
            result => result,
        }
    }
}

/// Creates the table again, and returns the indexes that it must get after its rows are written. The rows keep
/// the values of the columns that stay. They keep their keys too, unless they are `is_renumbered` by the
/// table `geoclaim_keys`. What refers to one of the `former_keys`, which go, then refers to the key.
pub(super) fn reshape(
    connection: LayerConnection<'_>,
    old: &TableLayout,
    layout: &TableLayout,
    columns: &TableColumns,
    former_keys: &[String],
    is_renumbered: bool,
) -> Result<Vec<UserObject>, RowFailure> {
    let LayerConnection { file, tables } = connection;
    let table = connection.features();
    let views = working_views(file)?;
    index::remove(LayerConnection {
        file,
        tables: &tables.with_columns(&old.key_name, &old.geometry),
    })?;
    let definition = rename_columns(connection, columns, old, layout, former_keys)?;
    let triggers = user_objects(connection, "type = 'trigger'")?;
    let indexes = user_objects(connection, "type = 'index'")?;

    let own_names = columns.own_names();
    let kept_columns: String = definition
        .columns
        .iter()
        .filter(|column| !column.is_generated)
        .filter(|column| {
            own_names.contains(&column.name)
                // The first wanted column is the key, which is copied separately.
                || Dialect::Sqlite.has(&columns.wanted[1..], &column.name)
        })
        .map(|column| format!(", {}", quoted(&column.name)))
        .collect();
    let key = if is_renumbered {
        "(SELECT new FROM temp.geoclaim_keys WHERE old = layer._rowid_)"
    } else {
        "_rowid_"
    };

    // Dropping the table resets `AUTOINCREMENT`, which must not give out an old key again.
    let last_key = last_key(connection)?;
    file.execute_batch(&format!(
        "CREATE TEMP TABLE geoclaim_before AS SELECT {key} AS \" key\"{kept_columns} FROM {table} AS layer; DROP TABLE {table}"
    ))?;
    create_again(connection, columns, &definition)?;
    if let Some(last) = last_key {
        connection.execute(
            "INSERT INTO sqlite_sequence VALUES ({features_name}, ?1)",
            [last],
        )?;
    }
    file.execute_batch(&format!(
        "INSERT INTO {table} ({}{kept_columns}) SELECT * FROM temp.geoclaim_before; DROP TABLE temp.geoclaim_before",
        tables.key()
    ))?;
    // GDAL caches the number of rows here, and counts again if it is null.
    if file.table_exists(None, "gpkg_ogr_contents")? {
        let reset_count =
            "UPDATE gpkg_ogr_contents SET feature_count = NULL WHERE table_name = {features_name}";
        connection.execute(reset_count, [])?;
    }

    for trigger in triggers {
        trigger.restore(connection)?;
        if !can_write(connection, columns) {
            return Err(
                blocked_change_fault(tables.name(), &format!("trigger {}", trigger.name)).into(),
            );
        }
    }
    match broken_view(file, &views)? {
        Some(view) => Err(blocked_change_fault(tables.name(), &format!("view {view}")).into()),
        None => Ok(indexes),
    }
}

/// Renames the key, id and geometry columns, also in the indexes, triggers and views that use them.
/// What uses a replaced column then uses its successor. Returns the new definition of the table.
fn rename_columns(
    connection: LayerConnection<'_>,
    columns: &TableColumns,
    old: &TableLayout,
    layout: &TableLayout,
    former_keys: &[String],
) -> Result<TableDefinition> {
    const INHERIT: &str = "UPDATE sqlite_schema SET sql = replace(sql, ?1 ->> 0, ?1 ->> 1)
      WHERE instr(sql, ?1 ->> 0) AND NOT (type = 'table' AND name = {features_name} COLLATE NOCASE)";

    let file = connection.file;
    let table = connection.features();
    let mut steps = columns.renamings(old, layout);
    for name in former_keys {
        steps.push(Renaming {
            from: renamed(&steps, name).to_owned(),
            to: format!("{name} (former key)"),
            heir: Some(layout.key_name.clone()),
        });
    }
    for step in &steps {
        let from = quoted(&step.from);
        let to = quoted(&step.to);
        alter_table(file, &format!("ALTER TABLE {table} RENAME {from} TO {to}"))?;
    }

    let mut definition = definitions::read_definition(connection)?;
    // SQLite cannot redirect an index, a trigger or a view, so their stored SQL is edited.
    for step in &steps {
        if let Some(heir) = &step.heir {
            let names = [quoted(&step.to), quoted(heir)];
            let both = serde_json::json!(names).to_string();
            edit_schema(file, &connection.tables.sql(INHERIT), &both)?;
            definition.replace(&names[0], &names[1]);
        }
    }
    Ok(definition)
}

/// Runs an `ALTER TABLE` without the check of the schema, for which any broken view is an error.
pub(super) fn alter_table(file: &Connection, statement: &str) -> Result<()> {
    file.pragma_update(None, "writable_schema", true)?;
    let altered = file.execute_batch(statement);
    file.pragma_update(None, "writable_schema", false)?;
    altered
}

/// A column or a constraint that the user has declared in a table.
struct DeclaredPart {
    /// Its name in a message.
    label: String,
    /// Index of the column whose definition it extends; `None` if it is an item of its own.
    column: Option<usize>,
    sql: String,
}

/// Returns what the recreated table must keep: the user's columns, the constraints on pulled
/// columns that stay, and the table constraints.
fn declared_parts(columns: &TableColumns, before: &TableDefinition) -> Vec<DeclaredPart> {
    let own_names = columns.own_names();
    let mut parts = Vec::new();
    for column in &before.columns {
        let name = format!("column {}", column.name);
        // Index 0 is the key, whose definition the pull always writes itself.
        let wanted_index = columns
            .wanted
            .iter()
            .position(|(other, _)| other.eq_ignore_ascii_case(&column.name));
        if own_names.contains(&column.name) {
            parts.push(DeclaredPart {
                label: name,
                column: None,
                sql: format!(
                    "{} {}{}",
                    quoted(&column.name),
                    column.kind,
                    column.constraints
                ),
            });
        } else if wanted_index.is_some_and(|index| index > 0)
            && !column.constraints.trim().is_empty()
        {
            parts.push(DeclaredPart {
                label: format!("constraint of the {name}"),
                column: wanted_index,
                sql: column.constraints.clone(),
            });
        }
    }

    for sql in &before.constraints {
        parts.push(DeclaredPart {
            label: format!("constraint {}", sql.trim()),
            column: None,
            sql: sql.clone(),
        });
    }
    parts
}

/// Returns the statement that creates the table with its columns and these parts.
fn creation_with(
    connection: LayerConnection<'_>,
    columns: &TableColumns,
    parts: &[DeclaredPart],
) -> String {
    let mut items = create::column_items(&columns.wanted);
    for part in parts {
        match part.column {
            Some(index) => items[index] += &part.sql,
            None => items.push(part.sql.clone()),
        }
    }
    create::create_statement(connection, &items)
}

/// Creates the table with what the user has declared, or names a part of that which needs a column that is gone.
fn create_again(
    connection: LayerConnection<'_>,
    columns: &TableColumns,
    before: &TableDefinition,
) -> Result<(), RowFailure> {
    let file = connection.file;
    let parts = declared_parts(columns, before);

    // The part after the longest valid start of the list is the one that does not work.
    let valid_parts = with_strict_quotes(file, || {
        (0..=parts.len()).rfind(|&count| {
            file.prepare(&creation_with(connection, columns, &parts[..count]))
                .is_ok()
        })
    })?;
    match valid_parts.and_then(|count| parts.get(count)) {
        Some(part) => Err(blocked_change_fault(connection.tables.name(), &part.label).into()),
        None => Ok(file.execute_batch(&creation_with(connection, columns, &parts))?),
    }
}

/// Returns whether the triggers of the table find their columns. SQLite checks that only when it prepares them.
fn can_write(connection: LayerConnection<'_>, columns: &TableColumns) -> bool {
    let table = connection.features();
    let names = columns
        .wanted
        .iter()
        .map(|(name, _)| quoted(name))
        .collect::<Vec<_>>()
        .join(", ");
    let statements = [
        format!("INSERT INTO {table} DEFAULT VALUES"),
        format!("UPDATE {table} SET ({names}) = ({names})"),
        format!("DELETE FROM {table}"),
    ];
    statements
        .iter()
        .all(|sql| match connection.file.prepare(sql) {
            // A function of another program is missing in any shape, and matters only if the trigger runs.
            Err(error) => !error.to_string().contains("no such column"),
            Ok(_) => true,
        })
}

/// Runs `work` while SQLite rejects an unknown column in double quotes, instead of reading it as a
/// string.
fn with_strict_quotes<T>(file: &Connection, work: impl FnOnce() -> T) -> Result<T> {
    allow_double_quoted_texts(file, false)?;
    let result = work();
    allow_double_quoted_texts(file, true)?;
    Ok(result)
}

fn allow_double_quoted_texts(file: &Connection, is_allowed: bool) -> Result<()> {
    file.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, is_allowed)?;
    file.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DDL, is_allowed)?;
    Ok(())
}

/// Returns the first of some views that no longer works.
pub(super) fn broken_view<'a>(
    file: &Connection,
    views: &'a [String],
) -> Result<Option<&'a String>> {
    let working = working_views(file)?;
    Ok(views.iter().find(|view| !working.contains(view)))
}

pub(super) fn working_views(file: &Connection) -> Result<Vec<String>> {
    let mut statement = file.prepare("SELECT name FROM sqlite_schema WHERE type = 'view'")?;
    let mut views: Vec<String> = statement
        .query_map([], |row| row.get(0))?
        .collect::<Result<_>>()?;
    with_strict_quotes(file, || {
        views.retain(|view| {
            file.prepare(&format!("SELECT * FROM {}", quoted(view)))
                .is_ok()
        })
    })?;
    Ok(views)
}
