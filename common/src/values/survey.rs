//! Infers the columns of features from their properties.

use std::collections::HashMap;

use foldhash::fast::RandomState;

use super::{
    MemberList, members,
    types::{FittingTypes, ValueType},
};
use crate::values::{CellType, Column, is_long_decimal, whole};

/// Maximum number of properties with a column of their own.
const MAX_COLUMNS: usize = 1_000;

/// What the values of one column so far show.
#[derive(Clone, Debug, Default)]
pub struct ValueTypes {
    types: FittingTypes,
    /// Whether a decimal number is not whole.
    has_fractions: bool,
    /// Whether a double would round a decimal number.
    has_long_decimals: bool,
    /// Whether a value is neither a list nor an object.
    has_scalars: bool,
}

impl ValueTypes {
    /// Adds a value as JSON.
    pub fn add(&mut self, json: &str) {
        if json == "null" {
            return;
        }
        self.types.add(json);
        self.has_scalars |= !json.starts_with(['[', '{']);
        if self.types.best() == Some(ValueType::Real) {
            self.has_fractions = self.has_fractions
                || whole(json).is_none_or(|number| i64::try_from(number).is_err());
            self.has_long_decimals = self.has_long_decimals || is_long_decimal(json);
        }
    }

    /// Adds what another survey has found.
    pub fn merge(&mut self, other: Self) {
        self.types.merge(other.types);
        self.has_fractions |= other.has_fractions;
        self.has_long_decimals |= other.has_long_decimals;
        self.has_scalars |= other.has_scalars;
    }

    /// Returns the narrowest type that changes no value.
    pub fn best(&self) -> CellType {
        self.types
            .best()
            .map_or(CellType::Null, ValueType::cell_type)
    }

    /// Returns whether a type holds all values.
    pub fn fit(&self, kind: &CellType) -> bool {
        self.types.fit(kind)
    }

    /// Returns whether all numbers that need doubles are whole, such as `1.0`.
    pub fn are_whole(&self) -> bool {
        !self.has_fractions
    }

    /// Returns whether a double would round a decimal number.
    pub fn has_long_decimals(&self) -> bool {
        self.has_long_decimals
    }

    /// Returns whether only JSON holds the values, although they are not all lists or objects.
    pub fn are_mixed(&self) -> bool {
        self.has_scalars && self.types.best() == Some(ValueType::Json)
    }
}

/// Columns that the features so far need.
#[derive(Clone, Debug, Default)]
pub struct PropertySurvey {
    /// For each property, its latest place in a feature, which orders the columns, and its values.
    properties: HashMap<String, (usize, ValueTypes), RandomState>,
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
            let has_capacity = self.properties.len() < MAX_COLUMNS;
            let (latest_rank, types) = match self.properties.get_mut(&*name) {
                Some(known) => known,
                None if has_capacity && is_column_name(&name) => {
                    self.properties.entry(name.to_string()).or_default()
                }
                None => {
                    self.has_others = true;
                    continue;
                }
            };
            *latest_rank = rank.max(*latest_rank);
            types.add(value.get());
        }
    }

    /// Adds what another survey has found.
    pub fn merge(&mut self, other: Self) {
        self.has_others |= other.has_others;
        for (name, (rank, types)) in other.properties {
            if self.properties.len() >= MAX_COLUMNS && !self.properties.contains_key(&name) {
                self.has_others = true;
                continue;
            }
            let (latest_rank, known) = self.properties.entry(name).or_default();
            *latest_rank = rank.max(*latest_rank);
            known.merge(types);
        }
    }

    /// Returns what the values of a property show.
    pub fn values(&self, name: &str) -> Option<&ValueTypes> {
        self.properties.get(name).map(|(_, values)| values)
    }

    /// Returns whether some properties have no column.
    pub fn has_others(&self) -> bool {
        self.has_others
    }

    /// Returns the columns in their order.
    pub fn columns(self) -> Vec<Column> {
        let mut properties: Vec<_> = self.properties.into_iter().collect();
        properties.sort_by(|(a_name, (a_rank, _)), (b_name, (b_rank, _))| {
            (a_rank, a_name).cmp(&(b_rank, b_name))
        });
        properties
            .into_iter()
            .map(|(name, (_, values))| Column::new(name, values.best()))
            .collect()
    }
}

/// Returns whether other programs accept a name for a column.
fn is_column_name(name: &str) -> bool {
    (1..=1_024).contains(&name.len()) && !name.contains('\0')
}
