//! Writes the descriptions of a layer into the tables of the standard, and its styles into that of QGIS.

use std::collections::BTreeMap;

use geoclaim_consumer::database::gpkg::connection::LayerConnection;
use geoclaim_table::description::{
    ColumnDescription, DomainRule, MetadataDocument, TableDescription, ValueDomain, with_stamp,
    without_stamp,
};
use rusqlite::{Connection, OptionalExtension as _, Result, Row, params};

use super::create::DESCRIPTIONS;
use crate::{DescriptionMerge, LayerDescription, StoredStyle, TableLayout, comparable_style};

const METADATA: &str = "
CREATE TABLE IF NOT EXISTS gpkg_metadata (
  id INTEGER CONSTRAINT m_pk PRIMARY KEY ASC NOT NULL, md_scope TEXT NOT NULL DEFAULT 'dataset', md_standard_uri TEXT NOT NULL,
  mime_type TEXT NOT NULL DEFAULT 'text/xml', metadata TEXT NOT NULL DEFAULT '');
CREATE TABLE IF NOT EXISTS gpkg_metadata_reference (
  reference_scope TEXT NOT NULL, table_name TEXT, column_name TEXT, row_id_value INTEGER,
  timestamp DATETIME NOT NULL DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ','now')), md_file_id INTEGER NOT NULL, md_parent_id INTEGER,
  CONSTRAINT crmr_mfi_fk FOREIGN KEY (md_file_id) REFERENCES gpkg_metadata(id),
  CONSTRAINT crmr_mpi_fk FOREIGN KEY (md_parent_id) REFERENCES gpkg_metadata(id));
INSERT INTO gpkg_extensions SELECT column1, NULL, 'gpkg_metadata', 'http://www.geopackage.org/spec120/#extension_metadata', 'read-write'
  FROM (VALUES ('gpkg_metadata'), ('gpkg_metadata_reference'))
  WHERE NOT EXISTS (SELECT 1 FROM gpkg_extensions WHERE table_name = column1);";

/// The table as QGIS creates it.
const STYLES: &str = "
CREATE TABLE IF NOT EXISTS layer_styles (
  id INTEGER PRIMARY KEY AUTOINCREMENT NOT NULL, f_table_catalog TEXT(256), f_table_schema TEXT(256), f_table_name TEXT(256),
  f_geometry_column TEXT(256), styleName TEXT(30), styleQML TEXT, styleSLD TEXT, useAsDefault BOOLEAN, description TEXT,
  owner TEXT(30), ui TEXT(30), update_time DATETIME DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ','now')));
INSERT OR IGNORE INTO gpkg_contents (table_name, data_type, identifier, srs_id) VALUES ('layer_styles', 'attributes', 'layer_styles', 0);";

const REWRITE: &str = "UPDATE gpkg_metadata SET metadata = ?2 WHERE id = ?1";

fn text(row: &Row<'_>, column: usize) -> String {
    row.get(column).unwrap_or_default()
}

fn absent_if_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Returns the text by which some values are compared; an empty one if all are empty.
fn comparable_text(values: &[impl AsRef<str>]) -> String {
    let text = values
        .iter()
        .map(AsRef::as_ref)
        .collect::<Vec<_>>()
        .join("\0");
    text.trim_end_matches('\0').to_owned()
}

/// Writes the stamp, and the descriptions if they change.
pub(super) fn write(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    wanted: LayerDescription<'_>,
    merge: &mut DescriptionMerge,
) -> Result<()> {
    write_contents(connection, wanted, merge)?;
    if let Some(content) = wanted.content {
        write_columns(connection, layout.column_descriptions(content), merge)?;
        write_documents(connection, &content.documents, merge)?;
        write_styles(connection, layout, content, merge)?;
    }
    stamp_documents(connection, wanted.stamp)
}

/// Replaces the stamp, which names the release, in each metadata document of the layer.
fn stamp_documents(connection: LayerConnection<'_>, stamp: &str) -> Result<()> {
    const DOCUMENTS: &str = "SELECT document.id, metadata FROM gpkg_metadata AS document JOIN gpkg_metadata_reference ON md_file_id = document.id
      WHERE table_name = {features_name}";
    let file = connection.file;
    if !file.table_exists(None, "gpkg_metadata_reference")? {
        return Ok(());
    }

    let mut statement = connection.prepare_cached(DOCUMENTS)?;
    let documents: Vec<(i64, String)> = statement
        .query_map([], |row| Ok((row.get(0)?, text(row, 1))))?
        .collect::<Result<_>>()?;
    for (id, stored) in documents {
        let stamped = MetadataDocument::restamped(&stored, stamp);
        if stamped != stored {
            file.execute(REWRITE, params![id, stamped])?;
        }
    }
    Ok(())
}

/// Writes the title and the description of the layer to `gpkg_contents`, unless the user has
/// changed them. The description always gets the new stamp, which names the release.
fn write_contents(
    connection: LayerConnection<'_>,
    wanted: LayerDescription<'_>,
    merge: &mut DescriptionMerge,
) -> Result<()> {
    const READ: &str = "SELECT nullif(identifier, table_name), description FROM gpkg_contents WHERE table_name = {features_name}";
    // Two layers cannot have one title.
    const TITLE: &str = "UPDATE OR IGNORE gpkg_contents SET identifier = coalesce(?1, table_name) WHERE table_name = {features_name}";
    const DESCRIBE: &str =
        "UPDATE gpkg_contents SET description = ?1 WHERE table_name = {features_name}";

    let [title, stamped] = connection
        .query_row(READ, [], |row| Ok([text(row, 0), text(row, 1)]))
        .optional()?
        .unwrap_or_default();
    let mut description = without_stamp(&stamped);
    if let Some(TableDescription { about, .. }) = wanted.content {
        if merge.replaces("title", "", &title, &about.title) {
            connection.execute(TITLE, [absent_if_empty(&about.title)])?;
        }
        if merge.replaces("description", "", description, &about.description) {
            description = &about.description;
        }
    }
    connection
        .execute(DESCRIBE, [with_stamp(description, wanted.stamp)])
        .map(drop)
}

/// Returns the rows of a domain, and that of its description.
fn domain_rows(name: &str, domain: &ValueDomain) -> Vec<(String, DomainRule)> {
    let description = absent_if_empty(&domain.description).map(|text| DomainRule {
        kind: "enum".to_owned(),
        value: Some(String::new()),
        label: Some(text.to_owned()),
        ..DomainRule::default()
    });
    domain
        .rules
        .iter()
        .map(|rule| (name.to_owned(), rule.clone()))
        .chain(description.map(|rule| (ValueDomain::name_of_description(name), rule)))
        .collect()
}

fn text_of_rules<'a>(rules: impl Iterator<Item = &'a DomainRule>) -> String {
    rules
        .map(|rule| serde_json::json!(rule).to_string())
        .collect()
}

/// Returns the text by which the domain with a name in the file is compared.
fn stored_domain(file: &Connection, name: &str) -> Result<String> {
    const RULES: &str = "SELECT constraint_type, CAST(value AS TEXT), description, min, max, min_is_inclusive, max_is_inclusive
      FROM gpkg_data_column_constraints WHERE constraint_name IN (?1, ?2) ORDER BY constraint_name = ?2, rowid";
    let mut statement = file.prepare_cached(RULES)?;
    let rules = statement.query_map([name, &ValueDomain::name_of_description(name)], |row| {
        Ok(DomainRule {
            kind: text(row, 0),
            value: row.get(1).ok(),
            label: row.get(2).ok(),
            ends: [3, 4].map(|index| row.get::<_, f64>(index).ok().map(|end| end.to_string())),
            has_ends: [5, 6].map(|index| row.get(index).ok()),
        })
    })?;
    Ok(text_of_rules(rules.collect::<Result<Vec<_>>>()?.iter()))
}

/// Replaces the rules of a value domain in `gpkg_data_column_constraints`. Without `rows`, deletes
/// it.
fn replace_domain(file: &Connection, name: &str, rows: &[(String, DomainRule)]) -> Result<()> {
    const INSERT: &str = "INSERT OR IGNORE INTO gpkg_data_column_constraints
      (constraint_name, constraint_type, value, description, min, max, min_is_inclusive, max_is_inclusive)
      VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)";
    let delete = "DELETE FROM gpkg_data_column_constraints WHERE constraint_name IN (?1, ?2)";
    // GDAL keeps the description of a domain as a second constraint.
    file.execute(delete, [name, &ValueDomain::name_of_description(name)])?;

    for (name, rule) in rows {
        let [min, max] = rule
            .ends
            .each_ref()
            .map(|end| end.as_ref()?.parse::<f64>().ok());
        let [has_min, has_max] = rule.has_ends;
        let values = params![
            name, rule.kind, rule.value, rule.label, min, max, has_min, has_max
        ];
        file.prepare_cached(INSERT)?.execute(values)?;
    }
    Ok(())
}

/// Writes a domain, and returns its name in the file. If the file has another domain with its name,
/// the name of the layer is appended.
fn write_domain(
    connection: LayerConnection<'_>,
    domain: &ValueDomain,
    merge: &mut DescriptionMerge,
) -> Result<String> {
    let file = connection.file;
    let wanted = text_of_rules(domain_rows("", domain).iter().map(|(_, rule)| rule));
    let mut name = domain.name.clone();
    let mut stored = stored_domain(file, &name)?;
    if !(stored.is_empty() || stored == wanted || merge.has("domain", &name)) {
        name = format!("{name}_{}", connection.tables.name());
        stored = stored_domain(file, &name)?;
    }
    if merge.replaces("domain", &name, &stored, &wanted) {
        replace_domain(file, &name, &domain_rows(&name, domain))?;
    }
    Ok(name)
}

/// Writes the descriptions of the columns to `gpkg_data_columns`, and removes the domains that none uses any
/// more. `merge` knows what earlier pulls have written, so that a text that the user has changed stays.
fn write_columns(
    connection: LayerConnection<'_>,
    wanted: BTreeMap<String, ColumnDescription>,
    merge: &mut DescriptionMerge,
) -> Result<()> {
    const READ: &str = "SELECT name, title, description, constraint_name FROM gpkg_data_columns
      WHERE table_name = {features_name} AND column_name = ?1";
    const CLEAR: &str =
        "INSERT INTO gpkg_data_columns (table_name, column_name) VALUES ({features_name}, ?1)
      ON CONFLICT (table_name, column_name) DO UPDATE SET name = NULL";
    const WRITE: &str =
        "UPDATE gpkg_data_columns SET title = ?2, description = ?3, constraint_name = ?4
      WHERE table_name = {features_name} AND column_name = ?1";
    // Two columns cannot have one alias.
    const ALIAS: &str = "UPDATE OR IGNORE gpkg_data_columns SET name = ?2 WHERE table_name = {features_name} AND column_name = ?1";

    let file = connection.file;
    let columns = merge.with_written("description-of", wanted);
    if columns.is_empty() {
        return Ok(());
    }
    file.execute_batch(DESCRIPTIONS)?;

    // This begins with all domains that earlier pulls have written.
    let mut unused_domains = merge.with_written::<()>("domain", []);
    // All old aliases are cleared first, because columns can exchange them.
    let mut changed = Vec::new();
    for (name, column) in columns {
        let column = column.unwrap_or_default();
        let domain = match &column.domain {
            Some(domain) => write_domain(connection, domain, merge)?,
            None => String::new(),
        };
        unused_domains.remove(&domain);

        let texts = [column.alias, column.title, column.comment, domain];
        let stored = connection
            .query_row(READ, [&name], |row| {
                Ok([0, 1, 2, 3].map(|index| text(row, index)))
            })
            .optional()?
            .unwrap_or_default();
        if merge.replaces(
            "description-of",
            &name,
            &comparable_text(&stored),
            &comparable_text(&texts),
        ) {
            connection.execute(CLEAR, [&name])?;
            changed.push((name, texts));
        }
    }

    for (name, texts) in &changed {
        let [alias, title, comment, domain] = texts.each_ref().map(|text| absent_if_empty(text));
        connection.execute(WRITE, params![name, title, comment, domain])?;
        connection.execute(ALIAS, params![name, alias])?;
    }
    super::create::delete_empty_descriptions(connection)?;

    for name in unused_domains.keys() {
        let used = "SELECT 1 FROM gpkg_data_columns WHERE constraint_name = ?1";
        if merge.replaces("domain", name, &stored_domain(file, name)?, "")
            && !file.prepare_cached(used)?.exists([name])?
        {
            replace_domain(file, name, &[])?;
        }
    }
    Ok(())
}

/// Inserts, updates and deletes the layer's documents in `gpkg_metadata` to match `wanted`. A
/// document that the user has changed stays.
fn write_documents(
    connection: LayerConnection<'_>,
    wanted: &[MetadataDocument],
    merge: &mut DescriptionMerge,
) -> Result<()> {
    const FIND: &str = "SELECT document.id, metadata FROM gpkg_metadata AS document JOIN gpkg_metadata_reference ON md_file_id = document.id
      WHERE reference_scope = ?1 AND coalesce(table_name, {features_name}) = {features_name} AND md_standard_uri = ?3
      ORDER BY document.id LIMIT 1 OFFSET ?2 - 1";
    const REFER: &str =
        "INSERT INTO gpkg_metadata_reference (reference_scope, table_name, md_file_id)
      VALUES (?1, iif(?1 = 'table', {features_name}, NULL), last_insert_rowid())";

    // A document is known by its scope, its number among those of its standard, and that standard.
    let mut counts = BTreeMap::<_, usize>::new();
    let named = wanted.iter().map(|document| {
        let scope = if document.is_of_file {
            "geopackage"
        } else {
            "table"
        };
        let number = counts.entry((scope, &document.standard)).or_default();
        *number += 1;
        (format!("{scope} {number} {}", document.standard), document)
    });
    let documents = merge.with_written("metadata", named);
    let file = connection.file;
    if !documents.is_empty() {
        file.execute_batch(METADATA)?;
    }

    let mut obsolete_ids = Vec::new();
    for (name, document) in documents {
        let key_parts: Vec<_> = name.splitn(3, ' ').collect();
        let (id, stored) = connection
            .query_row(FIND, rusqlite::params_from_iter(&key_parts), |row| {
                Ok((
                    row.get::<_, i64>(0)?,
                    // The stamp names the release, and must not count as a change by the user.
                    MetadataDocument::restamped(&text(row, 1), ""),
                ))
            })
            .optional()?
            .unzip();
        let new_text = document.map_or("", |document| &document.text);
        if !merge.replaces("metadata", &name, &stored.unwrap_or_default(), new_text) {
            continue;
        }

        match (id, document) {
            (Some(id), Some(_)) => {
                file.execute(REWRITE, params![id, new_text])?;
            }
            (None, Some(document)) => {
                let insert = "INSERT INTO gpkg_metadata (md_scope, md_standard_uri, mime_type, metadata) VALUES (?1, ?2, ?3, ?4)";
                file.execute(
                    insert,
                    [
                        &document.scope,
                        &document.standard,
                        &document.mime_type,
                        &document.text,
                    ],
                )?;
                connection.execute(REFER, [key_parts[0]])?;
            }
            (id, None) => obsolete_ids.extend(id),
        }
    }

    // Deleting comes last, because it shifts the numbers by which the loop finds documents.
    for id in obsolete_ids {
        file.execute(
            "DELETE FROM gpkg_metadata_reference WHERE md_file_id = ?1",
            [id],
        )?;
        file.execute("DELETE FROM gpkg_metadata WHERE id = ?1", [id])?;
    }
    Ok(())
}

/// Writes the release's styles to the QGIS table `layer_styles`, which is created if needed. A
/// style that the user has changed stays.
fn write_styles(
    connection: LayerConnection<'_>,
    layout: &TableLayout,
    content: &TableDescription,
    merge: &mut DescriptionMerge,
) -> Result<()> {
    const PRESENT: &str = "SELECT styleName, styleQML, styleSLD, description, useAsDefault IS TRUE FROM layer_styles WHERE f_table_name = {features_name}";
    const DELETE: &str =
        "DELETE FROM layer_styles WHERE f_table_name = {features_name} AND styleName = ?1";
    const INSERT: &str = "INSERT INTO layer_styles (f_table_catalog, f_table_schema, f_table_name, styleName, styleQML, styleSLD, description, useAsDefault)
      VALUES ('', '', {features_name}, ?1, ?2, ?3, ?4, FALSE)";
    const DEFAULT: &str = "UPDATE layer_styles SET useAsDefault = ?2 WHERE f_table_name = {features_name} AND styleName = ?1";
    // QGIS finds a style by this name.
    const GEOMETRY: &str = "UPDATE layer_styles SET f_geometry_column = ?1 WHERE f_table_name = {features_name} AND f_geometry_column IS NOT ?1";

    let file = connection.file;
    let wanted = merge.styles(&content.styles);
    if !wanted.is_empty() {
        file.execute_batch(STYLES)?;
    } else if !file
        .column_exists(None, "layer_styles", "f_geometry_column")
        .unwrap_or(false)
    {
        return Ok(());
    }

    let stored = connection
        .prepare_cached(PRESENT)?
        .query_map([], |row| {
            let compared = comparable_style(&text(row, 1), &text(row, 2), &text(row, 3));
            Ok((
                text(row, 0),
                StoredStyle {
                    text: compared,
                    is_default: row.get(4)?,
                },
            ))
        })?
        .collect::<Result<_>>()?;
    for step in merge.style_steps(&stored, wanted) {
        if step.is_replaced {
            connection.execute(DELETE, [&step.name])?;
            if let Some(style) = step.style {
                connection.execute(
                    INSERT,
                    [&style.name, &style.qml, &style.sld, &style.description],
                )?;
            }
        }
        if let Some(is_default) = step.is_default {
            connection.execute(DEFAULT, params![step.name, is_default])?;
        }
    }

    connection.execute(GEOMETRY, [layout.geometry_name().unwrap_or_default()])?;
    // GDAL caches the number of rows here, and counts again if it is null.
    if file.table_exists(None, "gpkg_ogr_contents")? {
        file.execute_batch(
            "UPDATE gpkg_ogr_contents SET feature_count = NULL WHERE table_name = 'layer_styles'",
        )?;
    }
    Ok(())
}
