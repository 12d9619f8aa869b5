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
    create::{self, KEY},
    definitions::{self, TableDefinition},
    rows::{RowFailure, last_key},
};
use crate::{
    Dialect, TableColumns, TableLayout, blocked,
    columns::{Renaming, renamed},
};

/// Index or trigger of the user, which is created again from its statement.
pub(super) struct UserObject {
    kind: String,
    name: String,
    sql: String,
}

/// Returns the objects of the layer that meet a condition.
fn objects(connection: LayerConnection<'_>, condition: &str) -> Result<Vec<UserObject>> {
    let tables = connection.tables;
    let mut all = connection.file.prepare(&format!(
        "SELECT type, name, sql FROM sqlite_schema WHERE tbl_name = ?1 COLLATE NOCASE AND sql NOT NULL AND name <> ?2 AND {condition}"
    ))?;
    let object = |row: &rusqlite::Row<'_>| {
        let (kind, name, sql) = row.try_into()?;
        Ok(UserObject { kind, name, sql })
    };
    let names = [tables.name().to_owned(), tables.name_of("geoclaim_mark")];
    all.query_map(names, object)?.collect()
}

/// Describes the indexes and triggers that the user has added. Those of the spatial index and of GDAL are none.
pub(super) fn own_objects(connection: LayerConnection<'_>) -> Result<Vec<String>> {
    const IS_OWN: &str = "(type = 'index' OR type = 'trigger' AND name NOT GLOB 'rtree_*' AND name NOT GLOB 'trigger_*_feature_count_*')";
    let all = objects(connection, IS_OWN)?.into_iter();
    Ok(all.map(|it| format!("{} {}", it.kind, it.name)).collect())
}

/// Drops the unique indexes of the layer, and returns them.
pub(super) fn lift_unique_indexes(connection: LayerConnection<'_>) -> Result<Vec<UserObject>> {
    let is_unique =
        "type = 'index' AND name IN (SELECT name FROM pragma_index_list(?1) WHERE \"unique\")";
    let indexes = objects(connection, is_unique)?;
    for index in &indexes {
        let name = quoted(&index.name);
        connection
            .file
            .execute_batch(&format!("DROP INDEX {name}"))?;
    }
    Ok(indexes)
}

impl UserObject {
    pub(super) fn restore(&self, connection: LayerConnection<'_>) -> Result<(), RowFailure> {
        let (file, layer) = (connection.file, connection.tables.name());
        let object = format!("{} {}", self.kind, self.name);
        match strictly(file, || file.execute_batch(&self.sql))?.map_err(RowFailure::from) {
            Err(failure) if failure.is_duplicate() => Err(failure.breaking(layer, &object)),
            Err(failure) if failure.is_of_statement() => Err(blocked(layer, &object).into()),
            done => done,
        }
    }
}

/// Creates the table again, and returns the indexes that it must get after its rows are written. The rows keep
/// the values of the columns that stay. They keep their keys too, unless they are `renumbered` by the
/// table `geoclaim_keys`. What refers to one of the `former_keys`, which go, then refers to the key.
pub(super) fn reshape(
    connection: LayerConnection<'_>,
    (old, layout): (&TableLayout, &TableLayout),
    columns: &TableColumns,
    former_keys: &[String],
    renumbered: bool,
) -> Result<Vec<UserObject>, RowFailure> {
    let LayerConnection { file, tables } = connection;
    let table = connection.features();
    let views = working_views(file)?;
    index::remove(LayerConnection {
        file,
        tables: &tables.with_columns(&old.key.0, &old.geometry),
    })?;
    let definition = rename_columns(connection, columns, (old, layout), former_keys)?;
    let triggers = objects(connection, "type = 'trigger'")?;
    let indexes = objects(connection, "type = 'index'")?;

    let own = columns.own();
    let stays = |name: &str| {
        own.iter().any(|it| it == name) || Dialect::Sqlite.has(&columns.wanted[1..], name)
    };
    let staying = definition
        .columns
        .iter()
        .filter(|it| !it.is_generated && stays(&it.name));
    let staying = String::from_iter(staying.map(|it| format!(", {}", quoted(&it.name))));
    let key = if renumbered {
        "(SELECT new FROM temp.geoclaim_keys WHERE old = layer._rowid_)"
    } else {
        "_rowid_"
    };
    let last_key = last_key(connection)?;
    file.execute_batch(&format!(
        "CREATE TEMP TABLE geoclaim_before AS SELECT {key} AS \" key\"{staying} FROM {table} AS layer; DROP TABLE {table}"
    ))?;
    create_again(connection, columns, &definition)?;
    if let Some(last) = last_key {
        connection.execute(
            "INSERT INTO sqlite_sequence VALUES ({features_name}, ?1)",
            [last],
        )?;
    }
    file.execute_batch(&format!(
        "INSERT INTO {table} ({}{staying}) SELECT * FROM temp.geoclaim_before; DROP TABLE temp.geoclaim_before",
        tables.key()
    ))?;
    if file.table_exists(None, "gpkg_ogr_contents")? {
        let forget =
            "UPDATE gpkg_ogr_contents SET feature_count = NULL WHERE table_name = {features_name}";
        connection.execute(forget, [])?;
    }

    for trigger in triggers {
        trigger.restore(connection)?;
        if !can_write(connection, columns) {
            return Err(blocked(tables.name(), &format!("trigger {}", trigger.name)).into());
        }
    }
    let working = working_views(file)?;
    match views.iter().find(|view| !working.contains(view)) {
        Some(view) => Err(blocked(tables.name(), &format!("view {view}")).into()),
        None => Ok(indexes),
    }
}

/// Renames the key, the ids and the geometry, also in all that uses them. Returns the definition afterwards.
fn rename_columns(
    connection: LayerConnection<'_>,
    columns: &TableColumns,
    (old, layout): (&TableLayout, &TableLayout),
    former_keys: &[String],
) -> Result<TableDefinition> {
    const INHERIT: &str = "UPDATE sqlite_schema SET sql = replace(sql, ?1 ->> 0, ?1 ->> 1)
      WHERE instr(sql, ?1 ->> 0) AND NOT (type = 'table' AND name = {features_name} COLLATE NOCASE)";
    let (file, table) = (connection.file, connection.features());
    let mut steps = columns.renamings(old, layout);
    for name in former_keys {
        steps.push(Renaming {
            from: renamed(&steps, name).to_owned(),
            to: format!("{name} (former key)"),
            heir: Some(layout.key.0.clone()),
        });
    }
    for step in &steps {
        let (from, to) = (quoted(&step.from), quoted(&step.to));
        // Otherwise any broken view in the file would be an error.
        file.pragma_update(None, "writable_schema", true)?;
        let renamed = file.execute_batch(&format!("ALTER TABLE {table} RENAME {from} TO {to}"));
        file.pragma_update(None, "writable_schema", false)?;
        renamed?;
    }
    let mut definition = definitions::of(connection)?;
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

/// Creates the table with what the user has declared, or names a part of that which needs a column that is gone.
fn create_again(
    connection: LayerConnection<'_>,
    columns: &TableColumns,
    before: &TableDefinition,
) -> Result<(), RowFailure> {
    let (file, own) = (connection.file, columns.own());
    let mut items = Vec::from_iter(
        columns
            .wanted
            .iter()
            .map(|(name, kind)| format!("{} {kind}", quoted(name))),
    );
    items[0] += KEY;
    // Each part with its name for a user, and the item that it extends.
    let mut parts = Vec::new();
    for column in &before.columns {
        let name = format!("column {}", column.name);
        let place = columns
            .wanted
            .iter()
            .position(|it| it.0.eq_ignore_ascii_case(&column.name));
        if own.contains(&column.name) {
            parts.push((
                name,
                None,
                format!(
                    "{} {}{}",
                    quoted(&column.name),
                    column.kind,
                    column.constraints
                ),
            ));
        } else if place.is_some_and(|at| at > 0) && !column.constraints.trim().is_empty() {
            parts.push((
                format!("constraint of the {name}"),
                place,
                column.constraints.clone(),
            ));
        }
    }
    let constraints = before.constraints.iter();
    parts.extend(constraints.map(|sql| (format!("constraint {}", sql.trim()), None, sql.clone())));
    let with = |count: usize| {
        let mut items = items.clone();
        for (_, place, sql) in &parts[..count] {
            match place {
                Some(at) => items[*at] += sql,
                None => items.push(sql.clone()),
            }
        }
        create::creation(connection, &items)
    };
    let longest = strictly(file, || {
        (0..=parts.len()).rfind(|count| file.prepare(&with(*count)).is_ok())
    })?;
    match longest.and_then(|count| parts.get(count)) {
        Some((name, ..)) => Err(blocked(connection.tables.name(), name).into()),
        None => Ok(file.execute_batch(&with(parts.len()))?),
    }
}

/// Returns whether the triggers of the table find their columns. SQLite checks that only when it prepares them.
fn can_write(connection: LayerConnection<'_>, columns: &TableColumns) -> bool {
    let table = connection.features();
    let names = Vec::from_iter(columns.wanted.iter().map(|it| quoted(&it.0))).join(", ");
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

/// Runs `work` while a name in double quotes that no column has is an error, and no text.
fn strictly<T>(file: &Connection, work: impl FnOnce() -> T) -> Result<T> {
    let allow = |is_allowed| {
        let both = [
            DbConfig::SQLITE_DBCONFIG_DQS_DML,
            DbConfig::SQLITE_DBCONFIG_DQS_DDL,
        ];
        both.into_iter()
            .try_for_each(|it| file.set_db_config(it, is_allowed).map(drop))
    };
    allow(false)?;
    let done = work();
    allow(true).map(|()| done)
}

pub(super) fn working_views(file: &Connection) -> Result<Vec<String>> {
    let mut all = file.prepare("SELECT name FROM sqlite_schema WHERE type = 'view'")?;
    let mut views: Vec<String> = all
        .query_map([], |row| row.get(0))?
        .collect::<Result<_>>()?;
    strictly(file, || {
        views.retain(|view| {
            file.prepare(&format!("SELECT * FROM {}", quoted(view)))
                .is_ok()
        })
    })?;
    Ok(views)
}
