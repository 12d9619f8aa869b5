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
    pub(super) own: &'a [&'a str],
    /// Returns the name that a type has in the catalog.
    pub(super) type_of: fn(AttributeType) -> &'static str,
    pub(super) ignores_case: bool,
}

impl DeclaredTable<'_> {
    /// Returns the columns, and the properties whose entry does not count. Each entry has a property,
    /// the name of its column, and its type.
    pub(super) fn confirm(self, entries: Vec<[String; 3]>) -> (AttributeColumns, Vec<String>) {
        let declared = self
            .columns
            .iter()
            .filter(|(name, _)| !self.own.contains(&&**name));
        let mut unlisted = BTreeMap::from_iter(declared.map(|it| (self.key(&it.0), it)));
        let (mut listed, mut refuted) = (BTreeMap::new(), Vec::new());
        for [property, name, kind] in entries {
            let key = Some(self.key(&name)).filter(|_| is_name_for(&name, &property));
            let Some((_, declared)) = key.and_then(|key| unlisted.remove(&key)) else {
                refuted.push(property);
                continue;
            };
            let kind = AttributeType::of_name(&kind);
            let kind = match self.types(declared).any(|it| it == kind) {
                true => kind,
                false => self.types(declared).next().unwrap_or(kind),
            };
            listed.insert(property, AttributeColumn { name, kind });
        }
        let unlisted = unlisted.into_values().flat_map(|(name, declared)| {
            let column = |kind| AttributeColumn {
                name: name.clone(),
                kind,
            };
            self.types(declared).map(column)
        });
        let names = self.columns.iter().map(|(name, _)| name.clone());
        let columns = AttributeColumns::new(listed, names);
        (columns.with_unlisted(unlisted.collect()), refuted)
    }

    /// Returns the same text for all names that the database takes for one.
    fn key(&self, name: &str) -> String {
        match self.ignores_case {
            true => name.to_ascii_lowercase(),
            false => name.to_owned(),
        }
    }

    /// Returns the types that are declared in this way; none if a user has chosen another one.
    fn types(&self, declared: &str) -> impl Iterator<Item = AttributeType> {
        let all = AttributeType::ALL.into_iter().map(|(kind, _)| kind);
        all.filter(move |kind| (self.type_of)(*kind).eq_ignore_ascii_case(declared))
    }
}
