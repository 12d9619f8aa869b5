//! What a manifest remembers for the next push.

use std::collections::BTreeMap;

pub(crate) use geoclaim_common::columns::{add_names, has_name};
use geoclaim_common::{Digest, columns::ColumnChoice};
use geoclaim_producer::{IdRule, source::DecimalMark};
use geoclaim_table::description::About;
use serde::{Deserialize, Serialize};

/// What the next push remembers for all tables.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DatasetRules {
    /// Whether the descriptions of the source are released.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) describes: bool,
    /// The texts that the publisher has given.
    #[serde(skip_serializing_if = "About::is_empty")]
    pub(crate) given: About,
    /// Schema of the tables that come from a database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema: Option<String>,
    /// A short digest of the name of each table that the publisher has left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) passed: Vec<String>,
    /// By such a digest, the rules of each table that has gone.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) gone: BTreeMap<String, InputRules>,
    /// Whether the release has all that those before it remember. Earlier versions drop this member.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_cumulative: bool,
}

/// How the input is read, unless a later push says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct InputRules {
    /// `member`, `index`, `content`, or `property:` with a name or with a JSON array of names.
    pub(crate) id: String,
    #[serde(flatten)]
    pub(crate) columns: ColumnChoice,
    /// Box outside which no features are taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) bbox: Option<[f64; 4]>,
    /// Whether the rows that row-level security shows count as the whole table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) accepts_row_security: bool,
    /// Where the rule has found the ids. Earlier versions have not recorded this and the members below.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) id_source: Option<IdSource>,
    /// Columns of a CSV file or a database that the geometries come from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) geometry_columns: Vec<String>,
    /// Whether the publisher has named these.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) names_geometry: bool,
    /// Columns of a CSV file that the publisher has declared as text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) text_columns: Vec<String>,
    /// Decimal mark of a CSV file that the publisher has declared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) decimal_mark: Option<DecimalMark>,
    /// Whether the rows come from a query. Its text is not stored, because manifests are public.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_query: bool,
    /// For a table that has gone, whether another one came in the same release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_replaced: bool,
    /// How the geometry type follows from the rows; `None` if the source declares it, or if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) geometry_type: Option<GeometryTypeRule>,
    /// Whether a push of changes has found the shape, and no whole table has declared it since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_derived_shape: bool,
}

/// How the geometry type of a table follows from its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum GeometryTypeRule {
    /// As in GeoParquet: the table has a type whenever all geometries have it, with the same ordinates.
    Listed,
    /// As in GeoJSON and CSV: the table has a type until its geometries differ in it.
    Inferred,
}

/// What the ids of a table are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum IdSource {
    /// The values of these columns.
    Key(Vec<String>),
    /// The numbers of the rows.
    Positions,
    /// Digests of the rows.
    Content,
    /// The members `id` of GeoJSON features.
    Member,
    /// The files of the table differ in this.
    Mixed,
}

/// Returns the text by which a dataset knows a table that it lacks, without releasing its name.
pub(crate) fn token_of(table: &str) -> String {
    Digest::of(table.as_bytes()).to_string()[..8].to_owned()
}

fn tokens_of(table: &str) -> [String; 2] {
    [token_of(table), token_of(&table.to_lowercase())]
}

impl DatasetRules {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether they differ in nothing that is worth a release.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.describes == other.describes
            && self.given == other.given
            && self.schema == other.schema
            && self.passed == other.passed
    }

    /// Returns whether the publisher has excluded a table with this name, ignoring case.
    pub(crate) fn passes(&self, table: &str) -> bool {
        tokens_of(table)
            .iter()
            .any(|token| self.passed.contains(token))
    }

    /// Records that the publisher excludes a table.
    pub(crate) fn pass(&mut self, table: &str) {
        add_names(&mut self.passed, &tokens_of(table));
    }

    /// Records that a table is no longer excluded.
    pub(crate) fn admit(&mut self, table: &str) {
        let tokens = tokens_of(table);
        self.passed.retain(|token| !tokens.contains(token));
    }
}

impl InputRules {
    pub(crate) fn id_rule(&self) -> IdRule {
        if let Some(name) = self.id.strip_prefix("property:") {
            return match serde_json::from_str::<Vec<String>>(name) {
                Ok(names) if names.len() > 1 => IdRule::Properties(names),
                _ => IdRule::Property(name.to_owned()),
            };
        }
        match &*self.id {
            "index" => IdRule::Index,
            "content" => IdRule::Content,
            _ => IdRule::Member,
        }
    }

    pub(crate) fn set_id_rule(&mut self, rule: &IdRule) {
        self.id = match (rule, rule.columns()) {
            (IdRule::Index, _) => "index".to_owned(),
            (IdRule::Content, _) => "content".to_owned(),
            (_, []) => "member".to_owned(),
            (_, [name]) => format!("property:{name}"),
            // An earlier version finds no such property, and so refuses to push with other ids.
            (_, names) => format!("property:{}", serde_json::Value::from(names)),
        };
    }

    /// Returns whether they leave out columns.
    pub(crate) fn is_limited(&self) -> bool {
        self.columns.is_limited()
    }

    /// Returns whether they leave out a column with this name, in any case.
    pub(crate) fn withholds(&self, column: &str) -> bool {
        let is_unlisted = self
            .columns
            .kept
            .as_ref()
            .is_some_and(|kept| !has_name(kept, column));
        has_name(&self.columns.dropped, column)
            || (is_unlisted && !has_name(self.id_rule().columns(), column))
    }

    /// Returns whether the publisher has named the same columns in both.
    pub(crate) fn has_same_choice(&self, other: &Self) -> bool {
        self.columns.kept == other.columns.kept && self.columns.dropped == other.columns.dropped
    }

    /// Returns whether the `next` rules differ in nothing that is worth a release.
    pub(crate) fn is_like(&self, next: &Self) -> bool {
        // An earlier version has recorded neither `id_source` nor the geometry and text columns.
        let is_recorded = self.id_source.is_some();
        let has_same_geometry_columns =
            self.names_geometry && self.geometry_columns == next.geometry_columns;
        let geometry_columns_matter = next.names_geometry && (is_recorded || next.is_limited());
        self.id == next.id
            && self.has_same_choice(next)
            && self.decimal_mark == next.decimal_mark
            && self.is_query == next.is_query
            && self.bbox == next.bbox
            && self.accepts_row_security == next.accepts_row_security
            && (has_same_geometry_columns || !geometry_columns_matter)
            && (self.text_columns == next.text_columns || !is_recorded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_id_columns_keep_their_names_and_their_order() {
        let rule = IdRule::Properties(vec!["b,\"c".to_owned(), "a".to_owned()]);
        let mut rules = InputRules::default();
        rules.set_id_rule(&rule);
        assert_eq!(rules.id_rule(), rule);
    }

    #[test]
    fn a_left_out_table_is_known_in_any_case() {
        let mut rules = DatasetRules::default();
        rules.pass("Staff");
        assert!(rules.passes("STAFF") && !rules.passes("parcels"));
    }
}
