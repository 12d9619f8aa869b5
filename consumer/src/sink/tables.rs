//! Tables of a layer. Each layer has one table of features, and its own bookkeeping tables.
//!
//! The sinks write their statements for the default layer. [`LayerTables::sql`] replaces the names
//! for another one.

// Each sink uses another part.
#![cfg_attr(not(all(feature = "gpkg", feature = "postgis")), allow(dead_code))]

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use geoclaim_common::{Digest, Fault, Setting};
use parking_lot::Mutex;

use super::{DEFAULT_LAYER, attributes::quoted};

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

/// Indexes and constraints, without that prefix. Their names never have a schema.
const INDEXES: [&str; 3] = ["ledger_pkey", "ledger_ages", "features_entered"];

/// Maximum length of a name, in bytes. PostgreSQL cuts longer ones.
const MAX_NAME_BYTES: usize = 63;

/// Maximum length of the layer's part in the name of a bookkeeping table or index, in bytes.
const MAX_PART_BYTES: usize = MAX_NAME_BYTES - "geoclaim__features_entered".len();

type Translations = BTreeMap<(usize, usize), Arc<str>>;

/// Names of the tables of one layer.
#[derive(Clone, Debug)]
pub(crate) struct LayerTables {
    schema: Option<String>,
    name: String,
    /// Start of the names of the bookkeeping tables.
    prefix: String,
    /// Text that stands for the table in the catalog of the database.
    catalog_name: String,
    /// Translations of constant statements, by the address and length of their text.
    translations: Arc<Mutex<Translations>>,
}

impl LayerTables {
    /// Returns the tables of a layer in a GeoPackage. `present` has the layers of the file: one whose
    /// name differs only in case is the same layer.
    pub(crate) fn of_gpkg(layer: &str, present: &[String]) -> Result<Self, Fault> {
        let lower = layer.to_lowercase();
        let reserved = ["geoclaim_", "gpkg_", "gpkgext_", "rtree_", "sqlite_"];
        check(layer, layer, &reserved)?;
        let same = present.iter().find(|name| name.to_lowercase() == lower);
        let name = match &*lower {
            DEFAULT_LAYER => DEFAULT_LAYER,
            _ => same.map_or(layer, |name| name),
        };
        Ok(Self {
            schema: None,
            name: name.to_owned(),
            prefix: prefix_of(&lower),
            catalog_name: name.to_owned(),
            translations: Arc::default(),
        })
    }

    /// Returns the tables of `[SCHEMA.]TABLE` in PostgreSQL.
    pub(crate) fn of_postgis(layer: &str) -> Result<Self, Fault> {
        let (schema, name) = match layer.split_once('.') {
            Some((schema, name)) => (Some(schema), name),
            None => (None, layer),
        };
        if name.contains('.') {
            return Err(unusable(
                layer,
                "it has more than one dot; give TABLE or SCHEMA.TABLE",
            ));
        }
        // It would end the quotes around a migration step.
        if layer.contains("$$") {
            return Err(unusable(layer, "the name contains $$; choose another name"));
        }
        check(layer, name, &["geoclaim_", "pg_"])?;
        schema.map_or(Ok(()), |schema| check(layer, schema, &["pg_"]))?;
        Ok(Self {
            schema: schema.map(str::to_owned),
            name: name.to_owned(),
            prefix: prefix_of(name),
            catalog_name: qualified(schema, name),
            translations: Arc::default(),
        })
    }

    /// Returns the same tables of PostgreSQL in another schema, or without one.
    pub(super) fn in_schema(self, schema: Option<&str>) -> Self {
        Self {
            schema: schema.map(str::to_owned),
            catalog_name: qualified(schema, &self.name),
            translations: Arc::default(),
            ..self
        }
    }

    pub(crate) fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }

    /// Returns the name of the table of the features, without schema and quotes.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name of a table without schema and quotes. `table` is its name in the default layer.
    pub(crate) fn name_of(&self, table: &str) -> String {
        match table.strip_prefix("geoclaim_") {
            Some(kind) => format!("{}{kind}", self.prefix),
            None => self.name.clone(),
        }
    }

    /// Returns the statements that drop the bookkeeping tables, for [`Self::sql`].
    pub(super) fn dropping_bookkeeping() -> String {
        BOOKKEEPING
            .map(|kind| format!("DROP TABLE IF EXISTS geoclaim_{kind};"))
            .concat()
    }

    /// Returns the error for a table with the name of the layer that no sink has created.
    pub(super) fn taken(&self) -> Fault {
        self.unusable(
            "a table with this name exists, and geoclaim has not created it; choose another name, or rename the table",
        )
    }

    /// Returns the error for a layer that must exist, and is none of the `present` ones.
    pub(super) fn absent(&self, present: &[String]) -> Fault {
        self.unusable(&match present {
            [] => {
                "the sink has no such layer, and no other one; check the sink, or consume into it"
                    .to_owned()
            }
            _ => format!("the sink has no such layer; it has: {}", present.join(", ")),
        })
    }

    /// Returns the error for a layer that cannot be read before it is migrated.
    pub(super) fn outdated(&self, cause: &str) -> Fault {
        self.unusable(&format!(
            "it cannot be read as it is ({cause}); if an earlier release has written it, upgrade it with one run of consume, or of verify with a repair"
        ))
    }

    fn unusable(&self, why: &str) -> Fault {
        match &self.schema {
            Some(schema) => unusable(&format!("{schema}.{}", self.name), why),
            None => unusable(&self.name, why),
        }
    }

    /// Translates a statement like [`Self::sql`], but only at the first call.
    pub(super) fn constant_sql(&self, statement: &'static str) -> Arc<str> {
        let mut translations = self.translations.lock();
        let known = translations.entry((statement.as_ptr().addr(), statement.len()));
        Arc::clone(known.or_insert_with(|| self.sql(statement).into()))
    }

    /// Translates a statement for the default layer. Replaces the names of its tables if they have no
    /// quotes, and the text `'features'` after a space or a parenthesis. Other quoted text stays, so
    /// that a property can have any name.
    pub(crate) fn sql<'s>(&self, statement: &'s str) -> Cow<'s, str> {
        if self.schema.is_none() && self.name == DEFAULT_LAYER {
            return Cow::Borrowed(statement);
        }
        let mut translated = String::with_capacity(2 * statement.len());
        let mut rest = statement;
        while !rest.is_empty() {
            let token;
            (token, rest) = rest.split_at(token_length(rest));
            let kind = token.strip_prefix("geoclaim_").unwrap_or_default();
            translated += &match token {
                "'features'" if translated.ends_with([' ', '(']) => {
                    format!("'{}'", self.catalog_name.replace('\'', "''")).into()
                }
                "features_geom" if self.name != DEFAULT_LAYER => {
                    quoted(&self.name_of("geoclaim_geom")).into()
                }
                _ if token == "features" || BOOKKEEPING.contains(&kind) => {
                    qualified(self.schema(), &self.name_of(token)).into()
                }
                _ if INDEXES.contains(&kind) => quoted(&self.name_of(token)).into(),
                _ => Cow::Borrowed(token),
            };
        }
        Cow::Owned(translated)
    }
}

/// Returns the length of the word, quoted text, comment or single character at the start of SQL.
fn token_length(sql: &str) -> usize {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let length = match sql.chars().next() {
        Some(quote @ ('"' | '\'')) => sql[1..].find(quote).map(|end| end + 2),
        Some('-') if sql.starts_with("--") => sql.find('\n'),
        Some(letter) if is_word(letter) => sql.find(|letter| !is_word(letter)),
        other => other.map(char::len_utf8),
    };
    length.unwrap_or(sql.len())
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
    Err(unusable(layer, &format!("{why}; choose another name")))
}

fn unusable(layer: &str, why: &str) -> Fault {
    Fault::configuration(format!("cannot use the layer {layer:?}: {why}")).about(Setting::Layer)
}
