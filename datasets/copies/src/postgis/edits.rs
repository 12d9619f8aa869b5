//! Notices manual edits of the publisher's columns, and finds their cells.

use geoclaim_common::Fault;
use geoclaim_consumer::database::{LayerTables, quoted};

use super::{rows, session::Session};
use crate::{
    TableChange, TableColumns, TableLayout,
    columns::type_in,
    own::{database::literal, edits::EditedLayer, layer::OwnLayer},
};

/// Returns the function of the triggers, for a statement.
fn function(tables: &LayerTables) -> String {
    format!("{}()", tables.table("geoclaim_edited"))
}

/// Adds the triggers that mark the layer as edited, if the role may. They run once for a statement,
/// and not for those of a pull. They name no columns, which PostgreSQL would then refuse to alter.
pub(super) async fn watch(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
) -> Result<(), Fault> {
    let row = format!("ROW({})::text", rows::column_names(layout).join(", "));
    // A table that lacks a column or its status is not intact, and needs no mark.
    let body = format!(
        "#variable_conflict use_column
         BEGIN
           IF TG_OP = 'UPDATE' THEN
             PERFORM FROM (SELECT {row} FROM old_rows EXCEPT SELECT {row} FROM new_rows) AS edited LIMIT 1;
             IF NOT FOUND THEN RETURN NULL; END IF;
           END IF;
           EXECUTE format('INSERT INTO %I.%I VALUES (%L)', TG_TABLE_SCHEMA, {}, '');
           RETURN NULL;
         EXCEPTION WHEN undefined_column OR undefined_table THEN RETURN NULL;
         END",
        literal(&tables.name_of("geoclaim_pull"))
    );

    // It runs as the owner of the layer, so that those who edit that need no right to its status.
    const OWNER: &str = "SELECT relowner::regrole::text FROM pg_class WHERE oid = to_regclass($1)";
    let table = tables.table("features");
    let owner = session.texts(OWNER, &[&table]).await?.concat();
    let function = function(tables);
    let definition = format!(
        "CREATE OR REPLACE FUNCTION {function} RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS E{};
         REVOKE ALL ON FUNCTION {function} FROM PUBLIC; ALTER FUNCTION {function} OWNER TO {owner}",
        literal(&body.replace('\\', r"\\"))
    );
    if !session.accepts(&definition).await? || is_watched(session, tables).await? {
        return Ok(());
    }

    let action = format!(
        "FOR EACH STATEMENT WHEN (current_setting('geoclaim.pull', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION {function}"
    );
    for trigger in [
        format!("geoclaim_rows AFTER INSERT OR DELETE OR TRUNCATE ON {table}"),
        format!(
            "geoclaim_cells AFTER UPDATE ON {table} REFERENCING OLD TABLE AS old_rows NEW TABLE AS new_rows"
        ),
    ] {
        session
            .accepts(&format!("CREATE TRIGGER {trigger} {action}"))
            .await?;
    }
    Ok(())
}

/// Drops these triggers if the role may, also from a table that the user has renamed.
pub(super) async fn unwatch(session: &Session, tables: &LayerTables) -> Result<(), Fault> {
    let statement = format!("DROP FUNCTION IF EXISTS {} CASCADE", function(tables));
    session.accepts(&statement).await.map(drop)
}

/// Returns whether the layer has both triggers, and they are enabled.
pub(super) async fn is_watched(session: &Session, tables: &LayerTables) -> Result<bool, Fault> {
    const TRIGGERS: &str = "SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure($1) AND tgrelid = coalesce(to_regclass($2), tgrelid)
      AND tgenabled IN ('O', 'A') HAVING count(*) = 2";
    session
        .has_row(TRIGGERS, &[&function(tables), &tables.table("features")])
        .await
}

/// Returns whether the triggers have marked the layer.
pub(super) async fn is_edited(session: &Session, tables: &LayerTables) -> Result<bool, Fault> {
    let marks = tables.sql("SELECT FROM {geoclaim_pull} WHERE status::text = '' LIMIT 1");
    session.has_row(&marks, &[]).await
}

/// Sets aside the rows that were added by hand, and the cells that differ from the rows of a change.
/// If the triggers have marked the layer, also sets aside the rows and the columns that leave. The
/// table has the layout `old`. Returns the number of values.
pub(super) async fn set_aside(
    session: &Session,
    tables: &LayerTables,
    [old, layout]: [&TableLayout; 2],
    columns: &TableColumns,
    change: &TableChange<'_>,
    is_marked: bool,
) -> Result<u64, Fault> {
    // Without its key, no row can be told from another.
    let Some(key_type) = type_in(&columns.present, &old.key_name) else {
        return Ok(0);
    };
    let layer = OwnLayer::new(session, tables, old, columns).await?;
    let key = layout.id_column();
    let is_comparable =
        change.ids == change.ids_before && key.name == old.key_name && key.declared == key_type;
    let mut edited = EditedLayer::new(layer, change, is_marked, is_comparable).await?;

    if is_comparable {
        let names = rows::column_names(layout);
        let flags: Vec<_> = edited
            .columns()
            .map(quoted)
            .map(|name| match names.iter().position(|other| *other == name) {
                Some(index) => format!("held.{name}::text IS DISTINCT FROM staged.c{index}::text"),
                None if is_marked => format!("held.{name} IS NOT NULL"),
                None => "false".to_owned(),
            })
            .collect();
        let statement = format!(
            "SELECT * FROM (SELECT held.ctid::text, staged.id, ARRAY[{}] AS flags FROM geoclaim_staged AS staged
               JOIN {} AS held ON held.{} = staged.c{}) AS compared WHERE true = ANY (flags)",
            flags.join(", "),
            tables.table("features"),
            quoted(&key.name),
            layout.key_index.unwrap_or(0)
        );
        rows::in_batches(session, layout, change, &statement, None, |row| {
            edited.add(row.get(0), row.get(1), row.get(2))
        })
        .await?;
    }
    edited.set_aside().await
}
