//! Finds the attribute columns that a new copy of the same rows would have with another type or name.

use std::collections::BTreeMap;

use super::{
    ColumnFlaw,
    attributes::{
        AttributeColumn, AttributeColumns, AttributeType, ColumnGoal, FeatureAttributes,
        attributes, plain_name,
    },
};

/// Types that the rows of a table need, as far as they were read.
pub(super) struct ValueSurvey<'c> {
    present: BTreeMap<&'c str, &'c AttributeColumn>,
    goal: &'c ColumnGoal,
    /// What a guess would give.
    needed: AttributeColumns,
    /// The [differences](ColumnGoal::differences) to the source that no value so far prevents.
    due: BTreeMap<&'c str, AttributeType>,
}

/// Change that gives a column the type and the name that its rows need.
pub(super) struct ColumnRepair {
    pub(super) property: String,
    pub(super) before: AttributeColumn,
    pub(super) after: AttributeColumn,
    /// Column that has the new name, and whose property no row has.
    pub(super) replaces: Option<String>,
    /// Whether the column goes instead, because it is empty and the source lacks it.
    pub(super) is_dropped: bool,
}

impl<'c> ValueSurvey<'c> {
    pub(super) fn of(columns: &'c AttributeColumns, goal: &'c ColumnGoal) -> Self {
        Self {
            present: columns.iter().collect(),
            goal,
            needed: AttributeColumns::default(),
            due: goal.differences(columns),
        }
    }

    /// Adds the properties of a row.
    pub(super) fn add(&mut self, properties: Option<&str>) {
        let attributes = attributes(properties);
        self.due.retain(|property, kind| {
            let value = attributes.get(*property);
            value.is_none_or(|value| value.is_null() || value.fits(*kind))
        });
        self.guess_from(attributes);
    }

    /// Adds properties only to the guesses.
    pub(super) fn guess_from(&mut self, mut attributes: FeatureAttributes<'_>) {
        if !self.goal.is_verification {
            return;
        }
        attributes.retain(|property, attribute| {
            !attribute.is_null() && self.present.contains_key(&**property)
        });
        for change in self.needed.changes(&attributes, usize::MAX) {
            self.needed.accept(change);
        }
    }

    /// Returns whether all columns are needed as they are, so that further rows do not matter.
    pub(super) fn is_settled(&self) -> bool {
        let typed = self
            .present
            .values()
            .filter(|column| column.kind != AttributeType::Null);
        let has_guesses = !self.goal.is_verification || self.needed.iter().count() >= typed.count();
        has_guesses && self.repairs().is_empty()
    }

    /// Returns the changes that the rows ask for.
    pub(super) fn repairs(&self) -> Vec<ColumnRepair> {
        let needed: BTreeMap<_, _> = self
            .needed
            .iter()
            .map(|(property, column)| (property, column.kind))
            .collect();
        let mut unused = self.present.clone();
        unused.retain(|property, _| {
            !needed.contains_key(property) && self.goal.type_of(property).is_none()
        });

        let mut repairs = Vec::new();
        for (&property, &before) in &self.present {
            let due = self.due.get(property).copied();
            let guess = needed.get(property).copied();
            // A guess only narrows a column: text to any type, or a real number to an integer.
            let kind = match (before.kind, guess) {
                _ if due.is_some() || self.goal.type_of(property).is_some() => {
                    due.unwrap_or(before.kind)
                }
                (AttributeType::Text, Some(kind))
                | (AttributeType::Real, Some(kind @ AttributeType::Integer)) => kind,
                _ => before.kind,
            };

            // An unused column gives way if it has the name that this property would get.
            let plain = plain_name(property);
            let replaces = unused
                .extract_if(.., |_, column| {
                    guess.is_some() && column.name.to_lowercase() == plain.to_lowercase()
                })
                .next()
                .map(|(_, column)| column.name.clone());
            let name = if replaces.is_some() {
                plain
            } else {
                before.name.clone()
            };

            let after = AttributeColumn { name, kind };
            if after != *before || due.is_some() {
                repairs.push(ColumnRepair {
                    property: property.to_owned(),
                    before: before.clone(),
                    after,
                    replaces,
                    is_dropped: due == Some(AttributeType::Null),
                });
            }
        }
        repairs
    }
}

impl ColumnRepair {
    /// Returns the names of the columns whose values the repair replaces.
    pub(super) fn columns(&self) -> impl Iterator<Item = &String> {
        self.replaces.iter().chain([&self.before.name])
    }

    pub(super) fn flaw(&self, obstacle: Option<String>) -> ColumnFlaw {
        ColumnFlaw {
            column: self.before.name.clone(),
            column_type: self.before.kind.name(),
            right_column: self.after.name.clone(),
            right_type: self.after.kind.name(),
            lacks_values: false,
            obstacle,
        }
    }
}
