//! Writes the descriptions of a layer as comments, and its styles into the table of QGIS.
//!
//! A role can lack the rights for either. The rows matter more, so that is only a remark.

use std::collections::BTreeMap;

use geoclaim_common::Fault;
use geoclaim_consumer::database::{LayerTables, quoted};
use geoclaim_table::description::{LayerStyle, TableDescription, with_stamp, without_stamp};

use super::{create::has_table, session::Session};
use crate::{DescriptionMerge, LayerDescription, StoredStyle, TableLayout, comparable_style};

/// The table as QGIS creates it.
const STYLES: &str = "CREATE TABLE layer_styles (
  id serial PRIMARY KEY, f_table_catalog varchar, f_table_schema varchar, f_table_name varchar, f_geometry_column varchar,
  stylename text, styleqml xml, stylesld xml, useasdefault boolean, description text, owner varchar(63) DEFAULT current_user,
  ui xml, update_time timestamp DEFAULT current_timestamp, type varchar)";

/// Condition for the styles of a schema, a table and a geometry column, which can be null.
const OF_LAYER: &str = "(f_table_schema, f_table_name) = ($1::text, $2::text) AND nullif(f_geometry_column, '') IS NOT DISTINCT FROM $3::text";

/// Returns the value for `COMMENT`, which takes no parameter.
fn literal(text: &str) -> String {
    match text {
        "" => "NULL".to_owned(),
        _ => format!("E'{}'", text.replace('\\', r"\\").replace('\'', "''")),
    }
}

/// Writes the comments and the styles of a layer, each in a savepoint, so that a refusal is only a
/// remark. `before` is the layout that the layer has had.
pub(super) async fn write(
    session: &Session,
    tables: &LayerTables,
    [before, layout]: [&TableLayout; 2],
    wanted: LayerDescription<'_>,
    merge: &mut DescriptionMerge,
) -> Result<(), Fault> {
    let is_described = wanted.content.is_some_and(|content| !content.is_empty());

    // Each part works on a copy of the merge, which counts only if the server keeps that part.
    let mut tentative = merge.clone();
    let comments = write_comments(session, tables, layout, wanted, &mut tentative);
    match session.try_briefly(comments).await? {
        Ok(()) => *merge = tentative,
        Err(cause) if is_described => merge.remarks.push(format!(
            "it lacks the comments of the release: {cause}; let its owner repair the copy"
        )),
        Err(_) => {}
    }

    let Some(content) = wanted.content else {
        return Ok(());
    };
    let mut tentative = merge.clone();
    let styles = write_styles(session, tables, [before, layout], content, &mut tentative);
    match session.try_briefly(styles).await? {
        Ok(()) => *merge = tentative,
        Err(cause) if is_described => merge.remarks.push(format!(
            "it lacks the styles of the release: {cause}; allow this role to write the table layer_styles, and repair the copy"
        )),
        Err(_) => {}
    }
    Ok(())
}

/// Sets the comments on the table and its columns, unless the user has changed them. The table's
/// comment always gets the new stamp, which names the release.
async fn write_comments(
    session: &Session,
    tables: &LayerTables,
    layout: &TableLayout,
    wanted: LayerDescription<'_>,
    merge: &mut DescriptionMerge,
) -> Result<(), Fault> {
    const OF_TABLE: &str = "SELECT coalesce(obj_description(to_regclass($1), 'pg_class'), '')";
    const OF_COLUMNS: &str =
        "SELECT attname::text, coalesce(col_description(attrelid, attnum), '') FROM pg_attribute
      WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped";

    let table = tables.table("features");
    let stamped = session.texts(OF_TABLE, &[&table]).await?.concat();
    let mut comment = without_stamp(&stamped).to_owned();

    let mut statements = String::new();
    if let Some(content) = wanted.content {
        let text = content.full_about().comment();
        if merge.replaces("comment", "", &comment, &text) {
            comment = text;
        }

        let rows = session.query(OF_COLUMNS, &[&table]).await?;
        let stored: BTreeMap<&str, &str> =
            rows.iter().map(|row| (row.get(0), row.get(1))).collect();
        let mut commented = layout.column_descriptions(content);
        commented.retain(|_, column| !column.comment.is_empty());
        for (name, column) in merge.with_written("comment-on", commented) {
            let old = stored.get(&*name);
            let new = column.unwrap_or_default().comment;
            if merge.replaces("comment-on", &name, old.unwrap_or(&""), &new) && old.is_some() {
                statements += &format!(
                    "COMMENT ON COLUMN {table}.{} IS {};",
                    quoted(&name),
                    literal(&new)
                );
            }
        }
    }

    let comment = with_stamp(&comment, wanted.stamp);
    if comment != stamped {
        statements += &format!("COMMENT ON TABLE {table} IS {}", literal(&comment));
    }
    session.run(&statements).await
}

/// Returns the styles for a layer. PostgreSQL has no other place for aliases and coded values.
fn wanted_styles(
    layout: &TableLayout,
    content: &TableDescription,
    merge: &mut DescriptionMerge,
) -> BTreeMap<String, LayerStyle> {
    let columns = layout.column_descriptions(content);
    let mut styles = merge.styles(&content.styles);
    for style in styles.values_mut() {
        style.add_columns(&columns);
    }
    let mut plain = LayerStyle::plain();
    plain.add_columns(&columns);
    // QGIS loads a style also if none is the default, and this one would hide it.
    if plain != LayerStyle::plain() && styles.is_empty() {
        styles.insert(plain.name.clone(), plain);
    }
    styles
}

/// Writes the release's styles to the QGIS table `layer_styles`, which is created if needed. A
/// style that the user has changed stays. The styles follow a renamed geometry column.
pub(super) async fn write_styles(
    session: &Session,
    tables: &LayerTables,
    [before, layout]: [&TableLayout; 2],
    content: &TableDescription,
    merge: &mut DescriptionMerge,
) -> Result<(), Fault> {
    const SCHEMA: &str = "SELECT nspname::text FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace WHERE pg_class.oid = to_regclass($1)";
    const INSERT: &str = "INSERT INTO layer_styles (f_table_catalog, f_table_schema, f_table_name, f_geometry_column, stylename, styleqml, stylesld, description)
      VALUES (current_database(), $1::text, $2::text, $3::text, $4::text, xmlparse(DOCUMENT $5::text), xmlparse(DOCUMENT nullif($6::text, '')), $7::text)";

    let wanted = wanted_styles(layout, content, merge);
    if !has_table(session, "layer_styles").await? {
        if wanted.is_empty() {
            return Ok(());
        }
        session.run(STYLES).await?;
    }

    let schema = &session
        .texts(SCHEMA, &[&tables.table("features")])
        .await?
        .concat();
    let table = &tables.name();
    let geometry = &layout.geometry_name();
    let earlier = &before.geometry_name();
    if geometry != earlier {
        let rename =
            format!("UPDATE layer_styles SET f_geometry_column = $4::text WHERE {OF_LAYER}");
        session
            .query(&rename, &[schema, table, earlier, geometry])
            .await?;
    }

    let query = format!(
        "SELECT concat(stylename), concat(styleqml), concat(stylesld), concat(description), useasdefault IS TRUE FROM layer_styles WHERE {OF_LAYER}"
    );
    let stored = session
        .query(&query, &[schema, table, geometry])
        .await?
        .iter()
        .map(|row| {
            let compared = comparable_style(row.get(1), row.get(2), row.get(3));
            (
                row.get(0),
                StoredStyle {
                    text: compared,
                    is_default: row.get(4),
                },
            )
        })
        .collect();

    for step in merge.style_steps(&stored, wanted) {
        if step.is_replaced {
            let delete =
                format!("DELETE FROM layer_styles WHERE {OF_LAYER} AND stylename = $4::text");
            session
                .query(&delete, &[schema, table, geometry, &step.name])
                .await?;
        }
        if step.is_replaced
            && let Some(LayerStyle {
                name,
                qml,
                sld,
                description,
                ..
            }) = &step.style
        {
            session
                .query(
                    INSERT,
                    &[schema, table, geometry, name, qml, sld, description],
                )
                .await?;
        }
        if let Some(is_default) = step.is_default {
            let choose = format!(
                "UPDATE layer_styles SET useasdefault = $5 WHERE {OF_LAYER} AND stylename = $4::text"
            );
            session
                .query(&choose, &[schema, table, geometry, &step.name, &is_default])
                .await?;
        }
    }
    Ok(())
}
