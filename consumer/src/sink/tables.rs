//! Tables of a layer. Each layer has one table of features, and its own bookkeeping tables.
//!
//! A constant statement is a template for [`LayerTables::sql`]. A statement with other parts, such as
//! the name of a property, takes its tables from [`LayerTables::table`].

// Each sink uses another part.
#![cfg_attr(not(all(feature = "gpkg", feature = "postgis")), allow(dead_code))]

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{Digest, Fault, Setting, ToMessage};
use parking_lot::Mutex;

use super::{DEFAULT_LAYER, attributes::quoted};

/// A related layer, and the columns that a pull writes in it.
pub type PeerColumns = (String, Vec<String>);

/// Bookkeeping tables, without their prefix. That is `geoclaim_` for the default layer, and
/// `geoclaim_LAYER_` for others.
pub(super) const BOOKKEEPING: [&str; 8] = [
    "ledger",
    "features",
    "notes",
    "areas",
    "columns",
    "bookmarks",
    "copies",
    "schema",
];

/// The same for a layer that is pulled.
const PULL_BOOKKEEPING: [&str; 2] = ["pull", "rows"];

/// Start of the names of tables that QGIS does not list in a GeoPackage.
const HIDDEN: &str = "gpkgext_";

/// Indexes and constraints, without that prefix. Their names never have a schema.
const INDEXES: [&str; 3] = ["ledger_pkey", "ledger_ages", "features_entered"];

/// Maximum length of a name, in bytes. PostgreSQL cuts longer ones.
const MAX_NAME_BYTES: usize = 63;

/// Maximum length of the layer's part in the name of a bookkeeping table or index, in bytes.
const MAX_PART_BYTES: usize = MAX_NAME_BYTES - "geoclaim__features_entered".len();

type FilledTemplates = BTreeMap<(usize, usize), Arc<str>>;

/// Names of the tables of one layer.
#[derive(Clone, Debug)]
pub struct LayerTables {
    schema: Option<String>,
    name: String,
    /// Start of the names of the bookkeeping tables.
    prefix: String,
    /// Text that stands for the table in the catalog of the database.
    catalog_name: String,
    /// Names of the primary key and of the geometry column in a GeoPackage.
    key: String,
    geometry: String,
    /// Whether the bookkeeping of a pull has the prefix [`HIDDEN`].
    is_hidden: bool,
    /// The related layers that change in the same transaction.
    peers: Arc<[PeerColumns]>,
    /// Statements by the address and length of their templates.
    statements: Arc<Mutex<FilledTemplates>>,
}

impl LayerTables {
    /// Returns the tables of a layer in a GeoPackage. `present` has the layers of the file: one whose
    /// name differs only in case is the same layer.
    pub fn of_gpkg(layer: &str, present: &[String]) -> Result<Self, Fault> {
        let lower = layer.to_lowercase();
        let reserved = ["geoclaim_", "gpkg_", "gpkgext_", "rtree_", "sqlite_"];
        check(layer, layer, &reserved)?;

        let name = if lower == DEFAULT_LAYER {
            DEFAULT_LAYER
        } else {
            present
                .iter()
                .find(|name| name.to_lowercase() == lower)
                .map_or(layer, String::as_str)
        };
        Ok(Self::new(name, prefix_of(&lower)))
    }

    fn new(name: &str, prefix: String) -> Self {
        Self {
            schema: None,
            name: name.to_owned(),
            prefix,
            catalog_name: name.to_owned(),
            key: "fid".to_owned(),
            geometry: "geom".to_owned(),
            is_hidden: false,
            peers: Arc::default(),
            statements: Arc::default(),
        }
    }

    /// Returns the tables of `[SCHEMA.]TABLE` in PostgreSQL.
    pub fn of_postgis(layer: &str) -> Result<Self, Fault> {
        let (schema, name) = match layer.split_once('.') {
            Some((schema, name)) => (Some(schema), name),
            None => (None, layer),
        };

        if name.contains('.') {
            return Err(unusable(
                layer,
                message!("it has more than one dot; hint: give TABLE or SCHEMA.TABLE"),
            ));
        }
        // It would end the quotes around a migration step.
        if layer.contains("$$") {
            return Err(unusable(
                layer,
                message!("the name contains $$; hint: choose another name"),
            ));
        }
        check(layer, name, &["geoclaim_", "pg_"])?;
        if let Some(schema) = schema {
            check(layer, schema, &["pg_"])?;
        }

        Ok(Self::new(name, prefix_of(name)).in_schema(schema))
    }

    /// Returns the same tables of PostgreSQL in another schema, or without one.
    pub(super) fn in_schema(self, schema: Option<&str>) -> Self {
        Self {
            schema: schema.map(str::to_owned),
            catalog_name: qualified(schema, &self.name),
            statements: Arc::default(),
            ..self
        }
    }

    /// Returns the same tables with other names for the key and the geometry.
    pub fn with_columns(&self, key: &str, geometry: &str) -> Self {
        Self {
            key: key.to_owned(),
            geometry: geometry.to_owned(),
            ..self.clone()
        }
    }

    /// Returns the same tables of a GeoPackage, with the bookkeeping of a pull under names that QGIS does not list.
    pub fn hidden(&self) -> Self {
        Self {
            is_hidden: true,
            statements: Arc::default(),
            ..self.clone()
        }
    }

    pub fn among(self, peers: Arc<[PeerColumns]>) -> Self {
        Self { peers, ..self }
    }

    /// Returns whether a pull writes a column of a related layer of a GeoPackage.
    pub fn is_of_peer(&self, table: &str, column: &str) -> bool {
        self.peers
            .iter()
            .filter(|(layer, _)| layer.eq_ignore_ascii_case(table))
            .flat_map(|(_, columns)| columns)
            .any(|name| name.eq_ignore_ascii_case(column))
    }

    /// Returns the name of the geometry column for a statement.
    pub(super) fn quoted_geometry(&self) -> String {
        match &*self.geometry {
            "geom" => self.geometry.clone(),
            name => quoted(name),
        }
    }

    /// Returns the name of the primary key for a statement.
    pub fn key(&self) -> String {
        match &*self.key {
            "fid" => self.key.clone(),
            key => quoted(key),
        }
    }

    pub fn geometry(&self) -> &str {
        &self.geometry
    }

    pub fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }

    /// Returns the name of the table of the features, without schema and quotes.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name of a table without schema and quotes. `table` is its name in the default layer.
    pub fn name_of(&self, table: &str) -> String {
        match table.strip_prefix("geoclaim_") {
            Some(kind) if self.is_hidden && PULL_BOOKKEEPING.contains(&kind) => {
                format!("{HIDDEN}{}{kind}", self.prefix)
            }
            Some(kind) => format!("{}{kind}", self.prefix),
            None => self.name.clone(),
        }
    }

    /// Returns the name of a table for a statement. `table` is its name in the default layer.
    pub fn table(&self, table: &str) -> String {
        self.identifier(self.schema(), self.name_of(table))
    }

    /// The names of the default layer need no quotes, and SQLite stores them as they are written.
    fn identifier(&self, schema: Option<&str>, name: String) -> String {
        match (schema, &*self.name) {
            (None, DEFAULT_LAYER) => name,
            _ => qualified(schema, &name),
        }
    }

    /// Returns the statements that drop the bookkeeping tables.
    pub fn dropping_bookkeeping(&self) -> String {
        BOOKKEEPING
            .iter()
            .chain(&PULL_BOOKKEEPING)
            .map(|kind| self.table(&format!("geoclaim_{kind}")))
            .map(|table| format!("DROP TABLE IF EXISTS {table};"))
            .collect()
    }

    /// Fills a template. It has each table and index in braces, under its name in the default layer:
    /// `{features}`, `{geoclaim_ledger}`. `{features_name}` is the text that stands for the table of
    /// the features in the catalog.
    pub fn sql(&self, template: &'static str) -> Arc<str> {
        let key = (template.as_ptr().addr(), template.len());
        Arc::clone(
            self.statements
                .lock()
                .entry(key)
                .or_insert_with(|| self.fill(template).into()),
        )
    }

    /// Replaces the placeholders of a template. Other text in braces stays, such as an array literal.
    fn fill(&self, template: &str) -> String {
        let mut parts = template.split('{');
        let mut statement = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            if let Some((placeholder, rest)) = part.split_once('}')
                && let Some(value) = self.value_of(placeholder)
            {
                statement += &value;
                statement += rest;
            } else {
                statement.push('{');
                statement += part;
            }
        }
        statement
    }

    fn value_of(&self, placeholder: &str) -> Option<String> {
        match placeholder {
            "features" => return Some(self.table(placeholder)),
            "features_name" => return Some(format!("'{}'", self.catalog_name.replace('\'', "''"))),
            "features_geom" if self.name == DEFAULT_LAYER => return Some(placeholder.to_owned()),
            "features_geom" => return Some(quoted(&self.name_of("geoclaim_geom"))),
            _ => {}
        }

        let kind = placeholder.strip_prefix("geoclaim_")?;
        if INDEXES.contains(&kind) {
            return Some(self.identifier(None, self.name_of(placeholder)));
        }
        let is_table = BOOKKEEPING.contains(&kind) || PULL_BOOKKEEPING.contains(&kind);
        is_table.then(|| self.table(placeholder))
    }

    /// Returns the error for a table with the name of the layer that no sink has created.
    pub fn taken(&self) -> Fault {
        self.unusable(
            message!("a table with this name exists, and geoclaim has not created it; hint: choose another name, or rename the table"),
        )
    }

    /// Returns the error for a layer that the other of the two commands keeps.
    pub fn kept_by(&self, command: &str) -> Fault {
        self.unusable(message!(
            "it belongs to {command}; hint: update it with {command}, or choose another name"
        ))
    }

    /// Returns the error for a layer that must exist, and is none of the `present` ones.
    pub(super) fn absent(&self, present: &[String]) -> Fault {
        if present.is_empty() {
            return self.unusable(message!("the sink has no such layer, and no other one; hint: check the sink, or consume into it"));
        }
        self.unusable(message!(
            "the sink has no such layer; it has: {}",
            present.join(", ")
        ))
    }

    /// Returns the error for a layer that cannot be read before it is migrated.
    pub(super) fn outdated(&self, cause: impl ToMessage) -> Fault {
        let cause = cause.to_message().sentence();
        self.unusable(message!(
            "it cannot be read as it is ({cause}); hint: if an earlier release has written it, upgrade it with one run of consume, or of verify with a repair"
        ))
    }

    fn unusable(&self, why: impl ToMessage) -> Fault {
        match &self.schema {
            Some(schema) => unusable(&format!("{schema}.{}", self.name), why),
            None => unusable(&self.name, why),
        }
    }
}

fn qualified(schema: Option<&str>, name: &str) -> String {
    match schema {
        Some(schema) => format!("{}.{}", quoted(schema), quoted(name)),
        None => quoted(name),
    }
}

/// Returns the start of the names of a layer's bookkeeping tables. Databases store these names, so
/// they must stay the same in later versions.
fn prefix_of(name: &str) -> String {
    if name == DEFAULT_LAYER {
        return "geoclaim_".to_owned();
    }
    if name.len() <= MAX_PART_BYTES {
        return format!("geoclaim_{name}_");
    }
    let digest = Digest::of(name.as_bytes()).to_string();
    let start = &name[..name.floor_char_boundary(MAX_PART_BYTES - 9)];
    format!("geoclaim_{start}_{}_", &digest[..8])
}

/// Checks a name that is `layer` or a part of it.
fn check(layer: &str, name: &str, reserved: &[&str]) -> Result<(), Fault> {
    let lower = name.to_lowercase();
    let why = if name.trim().is_empty() {
        "a name is empty".to_owned()
    } else if name.len() > MAX_NAME_BYTES {
        format!(
            "a name has {} bytes, and the maximum is {MAX_NAME_BYTES}",
            name.len()
        )
    } else if name.contains(char::is_control) {
        "a name contains a control character".to_owned()
    } else if let Some(prefix) = reserved.iter().find(|prefix| lower.starts_with(**prefix)) {
        format!("names that begin with {prefix} are reserved")
    } else {
        return Ok(());
    };
    Err(unusable(
        layer,
        message!("{why}; hint: choose another name"),
    ))
}

fn unusable(layer: &str, why: impl ToMessage) -> Fault {
    Fault::configuration(message!("cannot use the layer {layer:?}: {why}")).about(Setting::Layer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_gets_the_names_of_its_layer_and_keeps_other_braces() {
        const TEMPLATE: &str =
            "{features} {features_name} {geoclaim_ledger} {geoclaim_ledger_pkey} '{}' {other} {";
        let default = LayerTables::of_postgis(DEFAULT_LAYER).unwrap();
        assert_eq!(
            &*default.sql(TEMPLATE),
            r#"features '"features"' geoclaim_ledger geoclaim_ledger_pkey '{}' {other} {"#
        );

        let roads = LayerTables::of_postgis("n.roads").unwrap();
        assert_eq!(
            &*roads.sql(TEMPLATE),
            r#""n"."roads" '"n"."roads"' "n"."geoclaim_roads_ledger" "geoclaim_roads_ledger_pkey" '{}' {other} {"#
        );
    }
}
