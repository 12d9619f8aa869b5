//! What a release says about other releases: which of their tables and columns it withholds, and where ids come from.

use geoclaim_common::columns::ColumnChoice;
use geoclaim_producer::{IdRule, publish::table::SourceKey};
use geoclaim_table::TableKey;

use super::{
    manifest::{Release, ReleasedTable},
    rules::{IdSource, InputRules, add_names, has_name, token_of},
};

/// What a table shows, and a release withholds.
#[derive(Debug, Default)]
pub(crate) struct Exposure {
    pub(crate) is_whole: bool,
    pub(crate) columns: Vec<String>,
    /// Whether its ids come from a withheld column.
    pub(crate) has_ids: bool,
    /// Whether its geometries do.
    pub(crate) has_geometries: bool,
}

impl ReleasedTable {
    pub(crate) fn column_names(&self) -> Vec<String> {
        self.schema
            .columns
            .iter()
            .map(|column| column.name.clone())
            .collect()
    }

    /// Returns its choice of columns, with all that it has published.
    pub(crate) fn column_choice(&self) -> ColumnChoice {
        let mut choice = self.rules.columns.clone();
        choice.add_published(self.column_names());
        choice
    }

    /// Returns what its ids are; `None` if the manifest of an earlier version does not show that.
    pub(crate) fn id_source(&self) -> Option<IdSource> {
        if self.rules.id_source.is_some() {
            return self.rules.id_source.clone();
        }

        let rule = self.rules.id_rule();
        if rule == IdRule::Index {
            return Some(IdSource::Positions);
        }
        if !rule.columns().is_empty() {
            return Some(IdSource::Key(rule.columns().to_vec()));
        }
        match &self.schema.key {
            TableKey::Column(name) | TableKey::Whole(Some(name)) => {
                Some(IdSource::Key(vec![name.clone()]))
            }
            _ => None,
        }
    }

    /// Returns whether its ids are the numbers of its rows, or can be.
    pub(crate) fn has_positional_ids(&self) -> bool {
        match self.id_source() {
            Some(source) => matches!(source, IdSource::Positions | IdSource::Mixed),
            None => {
                self.schema.key == TableKey::Whole(None) && self.rules.id_rule() == IdRule::Member
            }
        }
    }
}

impl Release {
    /// Returns the rules of a table that it has, or that the dataset has had.
    pub(crate) fn rules_of(&self, table: &str) -> Option<&InputRules> {
        self.table(table)
            .map(|table| &table.rules)
            .or_else(|| self.rules.gone.get(&token_of(table)))
    }

    /// Returns the rules by which this release restricts `table` of the release `other`. If it has
    /// no table of that name, the table may have been renamed. So the restrictions of each of its
    /// tables that `other` lacks apply too, if at least half of that table's columns match.
    pub(crate) fn limits_for(&self, table: &ReleasedTable, other: &Self) -> InputRules {
        let mut limits = self.rules_of(&table.name).unwrap_or(&table.rules).clone();
        if self.table(&table.name).is_some() {
            return limits;
        }

        let columns = table.column_names();
        for candidate in &self.tables {
            let names = candidate.column_names();
            let shared = names.iter().filter(|name| has_name(&columns, name)).count();
            if other.table(&candidate.name).is_some() || 2 * shared < names.len() {
                continue;
            }

            let mut dropped = candidate.rules.columns.dropped.clone();
            dropped.retain(|name| has_name(&columns, name));
            add_names(&mut limits.columns.dropped, &dropped);
            if candidate.rules.columns.kept.is_some() {
                let kept = limits.columns.kept.get_or_insert_with(|| columns.clone());
                kept.retain(|name| has_name(&names, name));
            }
            if candidate.rules.names_geometry {
                limits
                    .geometry_columns
                    .clone_from(&candidate.rules.geometry_columns);
            }
        }
        limits
    }

    /// Returns what `table` of the release `other` contains although this release withholds it: the
    /// whole table, some columns, or ids or geometries that come from a withheld column.
    pub(crate) fn exposure(&self, table: &ReleasedTable, other: &Self) -> Exposure {
        let counterpart = self.table(&table.name);
        let limits = self.limits_for(table, other);
        let shown = counterpart
            .map(ReleasedTable::column_names)
            .unwrap_or_default();
        let is_withheld = |name: &String| !shown.contains(name) && limits.withholds(name);
        let names = table.column_names();
        let columns: Vec<_> = names
            .iter()
            .filter(|name| is_withheld(name))
            .cloned()
            .collect();

        // Ids expose a withheld column if they were taken from it.
        let allowed_ids =
            counterpart.map_or_else(|| limits.id_source.clone(), ReleasedTable::id_source);
        let has_other_ids = limits.id != table.rules.id || allowed_ids == Some(IdSource::Content);
        let has_ids = match table.id_source() {
            source if source == allowed_ids => false,
            // The numbers that a GeoPackage gives its rows are no column.
            Some(IdSource::Key(key)) => key.iter().any(|name| {
                let is_private = limits.columns.dropped.contains(name)
                    || (is_withheld(name) && !SourceKey::is_surrogate(name));
                columns.contains(name) || (has_other_ids && is_private)
            }),
            // An earlier version has not recorded the source, so text ids under another rule count
            // as exposed if any column is.
            None => {
                table.schema.key == TableKey::Text
                    && limits.id != table.rules.id
                    && !columns.is_empty()
            }
            Some(_) => false,
        };

        // So do geometries, such as points from the coordinate columns of a CSV file.
        let allowed_geometry = &limits.geometry_columns;
        let was_property = allowed_geometry.iter().any(|name| has_name(&names, name));
        let has_geometries = match &table.rules.geometry_columns[..] {
            [] => was_property && limits.is_limited() && !table.schema.lacks_geometry,
            geometry_columns => geometry_columns.iter().any(|name| {
                let is_chosen = limits.names_geometry || was_property;
                is_withheld(name)
                    && !has_name(allowed_geometry, name)
                    && (is_chosen || has_name(&limits.columns.dropped, name))
            }),
        };

        let differs_only_in_case = has_name(&self.names(), &table.name)
            && !self.rules.passed.contains(&token_of(&table.name));
        Exposure {
            is_whole: counterpart.is_none()
                && !differs_only_in_case
                && self.rules.passes(&table.name),
            columns,
            has_ids,
            has_geometries,
        }
    }

    /// Names all that another release shows, and that this one withholds.
    pub(crate) fn withheld_in(&self, other: &Self) -> Vec<String> {
        other
            .tables
            .iter()
            .flat_map(|table| self.exposure(table, other).named(&table.name))
            .collect()
    }

    /// Returns whether an older release shows a table, a column, ids or geometries that this one withholds.
    pub(crate) fn withholds_from(&self, older: &Self) -> bool {
        !self.withheld_in(older).is_empty()
    }
}

impl Exposure {
    /// Returns a phrase for each exposed item, such as `the column "owner" of "parcels"`.
    pub(crate) fn named(&self, table: &str) -> Vec<String> {
        if self.is_whole {
            return vec![format!("the table {table:?}")];
        }

        let mut phrases: Vec<_> = self
            .columns
            .iter()
            .map(|column| format!("the column {column:?}"))
            .collect();
        if self.has_ids {
            phrases.push("the ids".to_owned());
        }
        if self.has_geometries {
            phrases.push("the geometries".to_owned());
        }

        if table.is_empty() {
            return phrases;
        }
        phrases
            .iter()
            .map(|phrase| format!("{phrase} of {table:?}"))
            .collect()
    }
}
