//! Infers the columns of features from their properties.

use std::collections::{HashMap, HashSet};

use foldhash::fast::RandomState;

use super::{
    MemberList, members,
    types::{FittingTypes, ValueType},
};
use crate::values::{CellType, Column, whole};

/// Maximum number of properties with a column of their own.
const MAX_COLUMNS: usize = 1_000;

/// Columns that the features so far need.
#[derive(Clone, Debug, Default)]
pub struct PropertySurvey {
    /// For each property, its latest place in a feature, which orders the columns, and its types.
    properties: HashMap<String, (usize, FittingTypes), RandomState>,
    /// Properties with a decimal number that is not whole.
    not_whole: HashSet<String, RandomState>,
    has_others: bool,
}

impl PropertySurvey {
    /// Adds the properties of a feature, as JSON text.
    pub fn add(&mut self, properties: &str) {
        match members(properties) {
            Some(members) => self.add_members(members),
            None => self.has_others = true,
        }
    }

    /// Adds the properties of a feature.
    pub fn add_members(&mut self, members: MemberList<'_>) {
        for (rank, (name, value)) in members.into_iter().enumerate() {
            let has_room = self.properties.len() < MAX_COLUMNS;
            let (latest, types) = match self.properties.get_mut(&*name) {
                Some(known) => known,
                None if has_room && is_column_name(&name) => {
                    self.properties.entry(name.to_string()).or_default()
                }
                None => {
                    self.has_others = true;
                    continue;
                }
            };
            *latest = rank.max(*latest);
            if value.get() != "null" {
                types.add(value.get());
                let is_whole = || whole(value.get()).is_some_and(|it| i64::try_from(it).is_ok());
                if types.best() == Some(ValueType::Real)
                    && !self.not_whole.contains(&*name)
                    && !is_whole()
                {
                    self.not_whole.insert(name.into_owned());
                }
            }
        }
    }

    /// Adds what another survey has found.
    pub fn merge(&mut self, other: Self) {
        self.has_others |= other.has_others;
        self.not_whole.extend(other.not_whole);
        for (name, (rank, types)) in other.properties {
            if self.properties.len() >= MAX_COLUMNS && !self.properties.contains_key(&name) {
                self.has_others = true;
                continue;
            }
            let (latest, known) = self.properties.entry(name).or_default();
            *latest = rank.max(*latest);
            known.merge(types);
        }
    }

    /// Returns whether a type holds all values of a property.
    pub fn fits(&self, name: &str, kind: &CellType) -> bool {
        self.properties
            .get(name)
            .is_none_or(|(_, types)| types.fit(kind))
    }

    /// Returns whether all numbers of a property that needs doubles are whole, such as `1.0`.
    pub fn is_whole(&self, name: &str) -> bool {
        !self.not_whole.contains(name)
    }

    /// Returns whether some properties have no column.
    pub fn has_others(&self) -> bool {
        self.has_others
    }

    /// Returns the columns in their order.
    pub fn columns(self) -> Vec<Column> {
        let mut sorted = Vec::from_iter(self.properties);
        sorted.sort_by(|a, b| (a.1.0, &a.0).cmp(&(b.1.0, &b.0)));
        let column = |(name, (_, types)): (_, (_, FittingTypes))| {
            Column::new(
                name,
                types.best().map_or(CellType::Null, ValueType::cell_type),
            )
        };
        sorted.into_iter().map(column).collect()
    }
}

/// Returns whether other programs accept a name for a column.
fn is_column_name(name: &str) -> bool {
    (1..=1_024).contains(&name.len()) && !name.contains('\0')
}
