//! What gives the rows of a table their member `id`.

use std::sync::Arc;

use geoclaim_common::{
    Message,
    columns::{ColumnChoice, has_name},
    schema::{ColumnType, Schema},
};

use crate::{
    identity::IdRule,
    read::{ObjectIds, SourceLocation},
};

/// Usual names of a key that says nothing about its row.
const SURROGATES: &str = "fid gid globalid guid id objectid ogc_fid oid uuid";

/// The key of a table.
#[derive(Clone, Debug, Default)]
pub struct SourceKey {
    /// Its columns; none if the rows have no key.
    pub columns: Vec<String>,
    /// Whether the numbers of the rows take its place.
    pub is_positional: bool,
    /// A better key, which is not used because the dataset has other ids.
    pub unused: Vec<String>,
    /// Those of its columns whose values are not to be published.
    pub withheld: Vec<String>,
    /// What names the rows of a service in messages, whatever their ids are.
    pub(crate) object_ids: Option<Arc<ObjectIds>>,
    /// Whether the table is an export of geoclaim, whose rows bring their ids.
    pub is_exported: bool,
    /// Whether the table is a frame or Arrow data, which cannot declare a geometry type.
    pub is_frame: bool,
}

impl SourceKey {
    pub(crate) fn of(columns: impl IntoIterator<Item = String>) -> Self {
        Self {
            columns: columns.into_iter().collect(),
            ..Self::default()
        }
    }

    /// Returns the problem of a row with its object id and advice, if the table is a layer of a service.
    pub fn explain(&self, place: SourceLocation, problem: &Message) -> Option<Message> {
        self.object_ids.as_ref()?.explain(place, problem)
    }

    /// Returns the rule for its rows. Those of an export keep the numbers that they have got from their first input.
    pub fn rule_for<'r>(&self, rule: &'r IdRule) -> &'r IdRule {
        match rule {
            IdRule::Index if self.is_exported => &IdRule::Member,
            other => other,
        }
    }

    /// Returns whether a name is a usual one of a key that says nothing about its row. Any other number can be private.
    pub fn is_surrogate(name: &str) -> bool {
        SURROGATES
            .split(' ')
            .any(|surrogate| surrogate.eq_ignore_ascii_case(name))
    }

    /// Notes the columns that a choice withholds. A surrogate key need not be public to stay the id.
    pub(crate) fn apply(&mut self, choice: &ColumnChoice, schema: &Schema) {
        let is_withheld = |name: &String| {
            // The primary key of a GeoPackage is no property, so it is never among the published ones.
            let is_property = schema.columns.iter().any(|column| column.name == *name);
            let is_harmless =
                self.is_surrogate_column(name, schema) || !(is_property || choice.kept.is_some());
            !choice.has(name) && (has_name(&choice.dropped, name) || !is_harmless)
        };
        self.withheld = self
            .columns
            .iter()
            .filter(|name| is_withheld(name))
            .cloned()
            .collect();
    }

    /// Returns whether a column is the whole key, and says nothing about its row.
    fn is_surrogate_column(&self, name: &str, schema: &Schema) -> bool {
        let column = schema.columns.iter().find(|column| column.name == name);
        self.columns.len() == 1
            && (Self::is_surrogate(name)
                || column.is_some_and(|column| column.kind == ColumnType::Uuid))
    }
}
