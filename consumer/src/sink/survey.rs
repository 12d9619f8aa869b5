//! Finds the attribute columns that a new copy of the same rows would have with another type or name.

use std::collections::BTreeMap;

use super::{
    ColumnFlaw,
    attributes::{
        AttributeColumn, AttributeColumns, AttributeType, ColumnChange, attributes, plain_name,
    },
};

/// Types that the rows of a table need, as far as they were read.
pub(super) struct ValueSurvey<'c> {
    present: BTreeMap<&'c str, &'c AttributeColumn>,
    needed: AttributeColumns,
}

/// Change that gives a column the type and the name that its rows need.
pub(super) struct ColumnRepair {
    pub(super) property: String,
    pub(super) before: AttributeColumn,
    pub(super) after: AttributeColumn,
    /// Column that has the new name, and whose property no row has.
    pub(super) replaces: Option<String>,
}

impl<'c> ValueSurvey<'c> {
    pub(super) fn of(columns: &'c AttributeColumns) -> Self {
        Self {
            present: columns.iter().collect(),
            needed: AttributeColumns::default(),
        }
    }

    /// Adds the properties of a row.
    pub(super) fn add(&mut self, properties: Option<&str>) {
        let mut attributes = attributes(properties);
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
        self.needed.iter().count() >= typed.count() && self.repairs().is_empty()
    }

    /// Returns the changes that the rows ask for.
    pub(super) fn repairs(&self) -> Vec<ColumnRepair> {
        let mut unused = self.present.clone();
        for (property, _) in self.needed.iter() {
            unused.remove(property);
        }

        let mut repairs = Vec::new();
        for (property, needed) in self.needed.iter() {
            let Some(&before) = self.present.get(property) else {
                continue;
            };
            // A repair only narrows a column: text to any type, or a real number to an integer.
            let kind = match (before.kind, needed.kind) {
                (AttributeType::Text, _) | (AttributeType::Real, AttributeType::Integer) => {
                    needed.kind
                }
                _ => before.kind,
            };

            // An unused column gives way if it has the name that this property would get.
            let plain = plain_name(property);
            let replaces = unused
                .extract_if(.., |_, column| {
                    column.name.to_lowercase() == plain.to_lowercase()
                })
                .next()
                .map(|(_, column)| column.name.clone());
            let name = if replaces.is_some() {
                plain
            } else {
                before.name.clone()
            };

            let after = AttributeColumn { name, kind };
            if after != *before {
                repairs.push(ColumnRepair {
                    property: property.to_owned(),
                    before: before.clone(),
                    after,
                    replaces,
                });
            }
        }
        repairs
    }
}

impl ColumnRepair {
    /// Returns the change of the type, if one is needed. It comes after the change of the name.
    pub(super) fn narrowing(&self) -> Option<ColumnChange> {
        (self.before.kind != self.after.kind).then(|| ColumnChange {
            property: self.property.clone(),
            column: self.after.clone(),
            before: Some(self.before.kind),
        })
    }

    /// Returns the names of the columns whose values the repair replaces.
    pub(super) fn columns(&self) -> impl Iterator<Item = &String> {
        self.replaces.iter().chain([&self.before.name])
    }

    pub(super) fn flaw(&self, obstacle: Option<String>) -> ColumnFlaw {
        ColumnFlaw {
            column: self.before.name.clone(),
            column_type: self.before.kind.name().to_owned(),
            right_column: self.after.name.clone(),
            right_type: self.after.kind.name().to_owned(),
            lacks_values: false,
            obstacle,
        }
    }
}
