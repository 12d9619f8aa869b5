//! Reads the list `geoclaim_columns`, as far as the table of the features confirms it.
//!
//! An entry counts if its column exists, and has a name that its property can have got. The declared
//! type of the column overrules the listed one. If an entry is lost, its column is *unlisted*, like one
//! of a user. The sinks list it again if it has the values of the property.

use std::collections::BTreeMap;

use super::attributes::{AttributeColumn, AttributeColumns, AttributeType, is_name_for};

/// Table of the features, as the catalog of its database describes it.
pub(super) struct DeclaredTable<'a> {
    /// Name and type of each column.
    pub(super) columns: Vec<(String, String)>,
    /// Columns that the sink has for other values than properties.
    pub(super) fixed: &'a [&'a str],
    /// Returns the name that a type has in the catalog.
    pub(super) type_of: fn(AttributeType) -> &'static str,
    pub(super) ignores_case: bool,
}

impl DeclaredTable<'_> {
    /// Returns the columns, and the properties whose entry does not count. Each entry has a property,
    /// the name of its column, and its type.
    pub(super) fn confirm(self, entries: Vec<[String; 3]>) -> (AttributeColumns, Vec<String>) {
        let mut unlisted: BTreeMap<_, _> = self
            .columns
            .iter()
            .filter(|(name, _)| !self.fixed.contains(&&**name))
            .map(|(name, declared)| (self.key(name), (name, declared)))
            .collect();

        let mut listed = BTreeMap::new();
        let mut refuted = Vec::new();
        for [property, name, listed_type] in entries {
            if is_name_for(&name, &property)
                && let Some((_, declared)) = unlisted.remove(&self.key(&name))
            {
                let kind = self.actual_type(AttributeType::of_name(&listed_type), declared);
                listed.insert(property, AttributeColumn { name, kind });
            } else {
                refuted.push(property);
            }
        }

        let unlisted = unlisted.into_values().flat_map(|(name, declared)| {
            self.types(declared).map(|kind| AttributeColumn {
                name: name.clone(),
                kind,
            })
        });
        let names = self.columns.iter().map(|(name, _)| name.clone());
        let columns = AttributeColumns::new(listed, names).with_unlisted(unlisted.collect());
        (columns, refuted)
    }

    /// Returns the listed type of a column, unless the declared one stands for another type.
    fn actual_type(&self, listed: AttributeType, declared: &str) -> AttributeType {
        if (self.type_of)(listed).eq_ignore_ascii_case(declared) {
            return listed;
        }
        self.types(declared).next().unwrap_or(listed)
    }

    /// Returns the same text for all names that the database takes for one.
    fn key(&self, name: &str) -> String {
        if self.ignores_case {
            name.to_ascii_lowercase()
        } else {
            name.to_owned()
        }
    }

    /// Returns the types that are declared in this way; none if a user has chosen another one.
    fn types(&self, declared: &str) -> impl Iterator<Item = AttributeType> {
        AttributeType::NAMED
            .into_iter()
            .map(|(kind, _)| kind)
            .filter(move |kind| (self.type_of)(*kind).eq_ignore_ascii_case(declared))
    }
}
