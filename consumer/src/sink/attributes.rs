//! Attribute columns: one typed column for each property of the features, beside the whole JSON.
//!
//! The columns grow with the data. A property that appears for the first time gets a column. If a
//! value does not fit the type of its column, the column gets a wider type: a whole number becomes
//! a decimal one, and anything else becomes text. A property that has only been null gets a column of
//! text, which its first value gives its type.
//!
//! If the source is a database, its columns have their own types instead of guessed ones.
//!
//! A database can refuse such a change, for example because a view needs the old type. Values without
//! a column that fits are only in the JSON until the change succeeds.

mod names;
mod source_types;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use geoclaim_common::{
    schema::ColumnType,
    telemetry,
    values::{PropertyValue, is_long_decimal, members},
};
use serde_json::value::RawValue;

pub use names::quoted;
pub(super) use names::{is_name_for, plain_name};
pub(super) use source_types::ColumnGoal;
pub use source_types::unexpected_properties;

/// Maximum length of a property name that gets a column, in bytes.
const MAX_PROPERTY_BYTES: usize = 255;

/// Type of an attribute column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttributeType {
    Boolean,
    Integer,
    Real,
    Text,
    Date,
    /// Date and time with an offset from UTC.
    Instant,
    /// Date and time without an offset.
    LocalTime,
    /// No value so far.
    Null,
    /// A type that only the source can tell.
    Source(ColumnType),
    /// Array with such elements.
    Array(ColumnType),
}

impl AttributeType {
    /// The types that have a name of their own.
    pub(super) const NAMED: [(Self, &'static str); 9] = [
        (Self::Boolean, "boolean"),
        (Self::Integer, "integer"),
        (Self::Real, "real"),
        (Self::Text, "text"),
        (Self::Date, "date"),
        (Self::Instant, "instant"),
        (Self::LocalTime, "local time"),
        (Self::Null, "null"),
        (Self::Source(ColumnType::Date), "calendar date"),
    ];

    /// Returns the type of a JSON value: text, unless both databases can store it without loss.
    fn of(json: &str) -> Self {
        if json == "null" {
            return Self::Null;
        }
        match PropertyValue::of(json) {
            PropertyValue::Boolean(_) => Self::Boolean,
            PropertyValue::Whole(whole) if i64::try_from(whole).is_ok() => Self::Integer,
            PropertyValue::Real(real) if real.is_subnormal() || is_long_decimal(json) => Self::Text,
            number if number.fits_double() => Self::Real,
            PropertyValue::Date(date) if date.year() > 0 => Self::Date,
            PropertyValue::Moment { time, zone }
                if time.year() > 0 && time.nanosecond() == 0 && !json.starts_with("\"0000") =>
            {
                Self::of_zone(zone)
            }
            _ => Self::Text,
        }
    }

    /// Returns the type of a time with this offset from UTC: none, `Z`, or such as `+02:00`.
    fn of_zone(zone: &str) -> Self {
        // PostgreSQL accepts no offset of 16 hours or more.
        let is_accepted = zone == "Z" || (zone.len() == 6 && zone[1..] < *"16");
        if is_accepted {
            Self::Instant
        } else if zone.is_empty() {
            Self::LocalTime
        } else {
            Self::Text
        }
    }

    /// Returns the name under which the sinks store the type.
    pub(super) fn name(self) -> String {
        match (Self::NAMED.iter().find(|(kind, _)| *kind == self), self) {
            (None, Self::Source(kind)) => kind.to_string(),
            (None, Self::Array(element)) => format!("{element}[]"),
            (named, _) => named.map(|(_, name)| *name).unwrap_or_default().to_owned(),
        }
    }

    /// Returns the type with this name; text for an unknown name.
    pub(super) fn of_name(name: &str) -> Self {
        if let Some((kind, _)) = Self::NAMED.iter().find(|(_, known)| *known == name) {
            return *kind;
        }
        match serde_json::from_value(name.trim_end_matches("[]").into()) {
            Ok(element) if name.ends_with("[]") => Self::Array(element),
            Ok(kind) => Self::Source(kind),
            Err(_) => Self::Text,
        }
    }

    /// Returns the narrowest type for the values of both types.
    fn wider(self, other: Self) -> Self {
        match (self, other) {
            (a, b) if a == b => a,
            (Self::Null, kind) | (kind, Self::Null) => kind,
            (Self::Integer | Self::Real, Self::Integer | Self::Real) => Self::Real,
            _ => Self::Text,
        }
    }
}

/// Value of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Attribute<'a> {
    kind: AttributeType,
    /// Empty for a [placeholder](ColumnGoal::placeholders).
    pub(super) json: &'a str,
    /// The characters of a string, or the JSON text of any other value.
    pub(super) text: Cow<'a, str>,
}

/// Properties of a feature by name.
pub(super) type FeatureAttributes<'a> = BTreeMap<Cow<'a, str>, Attribute<'a>>;

impl<'a> Attribute<'a> {
    fn of(value: &'a RawValue) -> Self {
        let json = value.get();
        let kind = AttributeType::of(json);
        let mut text: Cow<'a, str> = match json
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'))
        {
            Some(text) if !text.contains('\\') => text.into(),
            Some(_) => serde_json::from_str(json).map_or(json.into(), Cow::Owned),
            None => json.into(),
        };
        // PostgreSQL cannot store this character, and readers of SQLite stop at it.
        if text.contains('\0') {
            text = text.replace('\0', "").into();
        }
        Self { kind, json, text }
    }

    pub(super) fn is_null(&self) -> bool {
        self.kind == AttributeType::Null
    }

    /// Returns whether a column of a type can hold the value, which is not null.
    pub(super) fn fits(&self, column: AttributeType) -> bool {
        match column {
            _ if self.is_null() => false,
            AttributeType::Source(kind) => self.fits_source(kind),
            AttributeType::Array(element) => self.fits_array(element),
            _ => column.wider(self.kind) == column,
        }
    }
}

fn may_have_column(property: &str) -> bool {
    property.len() <= MAX_PROPERTY_BYTES && !property.contains('\0')
}

/// Returns the properties of a feature by name.
pub(super) fn attributes(properties: Option<&str>) -> FeatureAttributes<'_> {
    let mut attributes = FeatureAttributes::new();
    // Of several members with one name, the last counts.
    for (name, value) in properties.and_then(members).unwrap_or_default() {
        if may_have_column(&name) {
            attributes.insert(name, Attribute::of(value));
        }
    }
    attributes
}

/// Column of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AttributeColumn {
    pub(super) name: String,
    pub(super) kind: AttributeType,
}

/// Change of the table that a batch needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ColumnChange {
    pub(super) property: String,
    /// The column after the change.
    pub(super) column: AttributeColumn,
    /// Type of the column before the change; `None` for a new column.
    pub(super) before: Option<AttributeType>,
}

/// Attribute columns of a table.
#[derive(Clone, Debug, Default)]
pub(super) struct AttributeColumns {
    by_property: BTreeMap<String, AttributeColumn>,
    /// Names of all columns of the table, in lower case. Databases do not distinguish upper and
    /// lower case.
    taken: BTreeSet<String>,
    /// Properties whose change the database has refused.
    refused: BTreeSet<String>,
    /// Columns that belong neither to the sink nor to a property, with each type that they can have.
    unlisted: Vec<AttributeColumn>,
}

impl AttributeColumns {
    /// Creates the list from the columns of the properties, and the names of all columns of the
    /// table.
    pub(super) fn new(
        by_property: BTreeMap<String, AttributeColumn>,
        names: impl IntoIterator<Item = String>,
    ) -> Self {
        Self {
            by_property,
            taken: names.into_iter().map(|name| name.to_lowercase()).collect(),
            ..Self::default()
        }
    }

    pub(super) fn with_unlisted(self, unlisted: Vec<AttributeColumn>) -> Self {
        Self { unlisted, ..self }
    }

    /// Returns the unlisted columns that can be the one which a change would add.
    pub(super) fn lost_columns(&self, change: &ColumnChange) -> Vec<ColumnChange> {
        if change.before.is_some() {
            return Vec::new();
        }
        self.unlisted
            .iter()
            .filter(|column| {
                column.kind != AttributeType::Null && is_name_for(&column.name, &change.property)
            })
            .map(|column| ColumnChange {
                column: column.clone(),
                ..change.clone()
            })
            .collect()
    }

    /// Returns the properties with their columns.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &AttributeColumn)> {
        self.by_property
            .iter()
            .map(|(property, column)| (&**property, column))
    }

    /// Returns whether both tables have the same columns for properties.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.by_property == other.by_property
    }

    /// Copies the list of refused properties from `before`, after the columns were read again. Leaves
    /// out those whose column has changed.
    pub(super) fn refusing_as(mut self, before: &Self) -> Self {
        self.refused.clone_from(&before.refused);
        self.refused
            .retain(|property| self.by_property.get(property) == before.by_property.get(property));
        self
    }

    /// Returns the same columns without the refusals, if there are any.
    #[cfg(feature = "postgis")]
    pub(super) fn without_refusals(&self) -> Option<Self> {
        (!self.refused.is_empty()).then(|| self.clone().refusing_as(&Self::default()))
    }

    /// Returns the changes after which the columns can hold these properties. Above `max_columns`,
    /// further properties get none.
    pub(super) fn changes(
        &self,
        attributes: &FeatureAttributes<'_>,
        max_columns: usize,
    ) -> Vec<ColumnChange> {
        let mut changes = Vec::new();
        let mut count = self.by_property.len();
        let mut new_names = BTreeSet::new();
        for (property, attribute) in attributes {
            if self.refused.contains(&**property) {
                continue;
            }

            let present = self.by_property.get(&**property);
            let column = match present {
                Some(_) if attribute.json.is_empty() => continue,
                Some(column) if attribute.is_null() || attribute.fits(column.kind) => continue,
                Some(column) => AttributeColumn {
                    name: column.name.clone(),
                    kind: attribute.widen(column.kind),
                },
                // A null leaves half of the columns to properties with values. Also, only a value
                // shows whether an unlisted column belongs to the property.
                None if attribute.is_null()
                    && (count >= max_columns / 2 || self.may_be_unlisted(property)) =>
                {
                    continue;
                }
                None if count >= max_columns => {
                    telemetry::columns_exhausted(max_columns, property);
                    continue;
                }
                None => {
                    count += 1;
                    let name = self.free_name(property, &new_names);
                    new_names.insert(name.to_lowercase());
                    AttributeColumn {
                        name,
                        kind: attribute.kind,
                    }
                }
            };
            changes.push(ColumnChange {
                property: property.to_string(),
                column,
                before: present.map(|column| column.kind),
            });
        }
        changes
    }

    fn may_be_unlisted(&self, property: &str) -> bool {
        self.unlisted
            .iter()
            .any(|column| is_name_for(&column.name, property))
    }

    /// Returns whether one of these properties has a value but no column, and would get one.
    pub(super) fn would_add(&self, attributes: &FeatureAttributes<'_>, max_columns: usize) -> bool {
        self.changes(attributes, max_columns)
            .iter()
            .any(|change| change.before.is_none() && change.column.kind != AttributeType::Null)
    }

    /// Adds a change that the database has made.
    pub(super) fn accept(&mut self, change: ColumnChange) {
        self.taken.insert(change.column.name.to_lowercase());
        self.unlisted
            .retain(|column| column.name != change.column.name);
        self.by_property.insert(change.property, change.column);
    }

    /// Adds a change like [`Self::accept`], and logs if the name of its new column is truncated.
    pub(super) fn accept_new(&mut self, change: ColumnChange) {
        if change.before.is_none() && names::is_cut(&change.property) {
            telemetry::column_cut(&change.property, &change.column.name);
        }
        self.accept(change);
    }

    /// Remembers a change that the database has refused.
    pub(super) fn refuse(&mut self, change: ColumnChange) {
        self.refused.insert(change.property);
    }

    /// Returns a column name for a property that no other column has.
    fn free_name(&self, property: &str, new_names: &BTreeSet<String>) -> String {
        let plain = plain_name(property);
        let numbered = (2..).map(|number| format!("{plain}_{number}"));
        std::iter::once(plain.clone())
            .chain(numbered)
            .find(|name| {
                let name = name.to_lowercase();
                !self.taken.contains(&name) && !new_names.contains(&name)
            })
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
