//! Attribute columns: one typed column for each property of the features, beside the whole JSON.
//!
//! The columns grow with the data. A property that appears for the first time gets a column. If a
//! value does not fit the type of its column, the column gets a wider type: a whole number becomes
//! a decimal one, and anything else becomes text. A property that has only been null gets a column of
//! text, which its first value gives its type.
//!
//! A database can refuse such a change, for example because a view needs the old type. Values without
//! a column that fits are only in the JSON until the change succeeds.

mod names;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use geoclaim_common::{telemetry, values::PropertyValue};
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

pub use names::quoted;
pub(super) use names::{is_name_for, plain_name};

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
}

impl AttributeType {
    pub(super) const ALL: [(Self, &'static str); 8] = [
        (Self::Boolean, "boolean"),
        (Self::Integer, "integer"),
        (Self::Real, "real"),
        (Self::Text, "text"),
        (Self::Date, "date"),
        (Self::Instant, "instant"),
        (Self::LocalTime, "local time"),
        (Self::Null, "null"),
    ];

    /// Returns the type of a JSON value: text, unless both databases can store it without loss.
    fn of(json: &str) -> Self {
        match PropertyValue::of(json) {
            _ if json == "null" => Self::Null,
            PropertyValue::Boolean(_) => Self::Boolean,
            PropertyValue::Whole(whole) if i64::try_from(whole).is_ok() => Self::Integer,
            PropertyValue::Real(real) if real.is_subnormal() => Self::Text,
            number if number.fits_double() => Self::Real,
            PropertyValue::Date(date) if date.year() > 0 => Self::Date,
            PropertyValue::Moment { time, zone }
                if time.year() > 0 && time.nanosecond() == 0 && !json.starts_with("\"0000") =>
            {
                match zone {
                    "" => Self::LocalTime,
                    // PostgreSQL accepts no larger offset.
                    _ if zone == "Z" || zone.len() == 6 && zone[1..] < *"16" => Self::Instant,
                    _ => Self::Text,
                }
            }
            _ => Self::Text,
        }
    }

    /// Returns the name under which the sinks store the type.
    pub(super) fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    /// Returns the type with this name; text for an unknown name.
    pub(super) fn of_name(name: &str) -> Self {
        let known = Self::ALL.iter().find(|(_, known)| *known == name);
        known.map_or(Self::Text, |(kind, _)| *kind)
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
    /// The characters of a string, or the JSON text of any other value.
    pub(super) text: Cow<'a, str>,
}

/// Properties of a feature by name.
pub(super) type FeatureAttributes<'a> = BTreeMap<Cow<'a, str>, Attribute<'a>>;

impl<'a> Attribute<'a> {
    fn of(value: &'a RawValue) -> Self {
        let json = value.get();
        let kind = AttributeType::of(json);
        let text = match json.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
            Some(text) if !text.contains('\\') => text.into(),
            Some(_) => serde_json::from_str(json).map_or(json.into(), Cow::Owned),
            None => json.into(),
        };
        // PostgreSQL cannot store this character, and readers of SQLite stop at it.
        let text: Cow<'a, str> = match text.contains('\0') {
            true => text.replace('\0', "").into(),
            false => text,
        };
        Self { kind, text }
    }

    pub(super) fn is_null(&self) -> bool {
        self.kind == AttributeType::Null
    }

    /// Returns whether a column of a type can hold the value, which is not null.
    pub(super) fn fits(&self, column: AttributeType) -> bool {
        !self.is_null() && column.wider(self.kind) == column
    }
}

/// Returns the properties of a feature by name.
pub(super) fn attributes(properties: Option<&str>) -> FeatureAttributes<'_> {
    let read = |text| {
        let mut reader = serde_json::Deserializer::from_str(text);
        let attributes = reader.deserialize_map(AttributeReader).ok()?;
        reader.end().ok().map(|()| attributes)
    };
    properties.and_then(read).unwrap_or_default()
}

/// Reader of a JSON object. Of several members with one name, the last counts.
struct AttributeReader;

impl<'a> Visitor<'a> for AttributeReader {
    type Value = FeatureAttributes<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut members: M) -> Result<Self::Value, M::Error> {
        /// Most names have no escapes, and need no copy.
        #[derive(serde::Deserialize)]
        struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

        let mut attributes = FeatureAttributes::new();
        while let Some((Name(name), value)) = members.next_entry()? {
            if name.len() <= MAX_PROPERTY_BYTES && !name.contains('\0') {
                attributes.insert(name, Attribute::of(value));
            }
        }
        Ok(attributes)
    }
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
        let is_candidate = |column: &&AttributeColumn| {
            let is_typed = column.kind != AttributeType::Null;
            change.before.is_none() && is_typed && is_name_for(&column.name, &change.property)
        };
        let instead = |column: &AttributeColumn| ColumnChange {
            column: column.clone(),
            ..change.clone()
        };
        self.unlisted
            .iter()
            .filter(is_candidate)
            .map(instead)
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
            .retain(|it| self.by_property.get(it) == before.by_property.get(it));
        self
    }

    /// Returns the same columns without the refusals, if there are any.
    #[cfg(feature = "postgis")]
    pub(super) fn without_refusals(&self) -> Option<Self> {
        (!self.refused.is_empty()).then(|| self.clone().refusing_as(&Self::default()))
    }

    /// Returns the changes after which the columns can hold these properties. Above `most` columns,
    /// further properties get none.
    pub(super) fn changes(
        &self,
        attributes: &FeatureAttributes<'_>,
        most: usize,
    ) -> Vec<ColumnChange> {
        let mut changes = Vec::new();
        let mut count = self.by_property.len();
        let mut new_names = BTreeSet::new();
        for (property, attribute) in attributes {
            if self.refused.contains(&**property) {
                continue;
            }
            let column = match self.by_property.get(&**property) {
                Some(column) if attribute.is_null() || attribute.fits(column.kind) => continue,
                Some(column) => AttributeColumn {
                    name: column.name.clone(),
                    kind: column.kind.wider(attribute.kind),
                },
                // It leaves room for properties with values. Only a value shows whether an unlisted
                // column is its own.
                None if attribute.is_null()
                    && (count >= most / 2 || self.may_be_unlisted(property)) =>
                {
                    continue;
                }
                None if count >= most => {
                    telemetry::columns_exhausted(most, property);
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
                before: self.by_property.get(&**property).map(|column| column.kind),
            });
        }
        changes
    }

    fn may_be_unlisted(&self, property: &str) -> bool {
        self.unlisted
            .iter()
            .any(|it| is_name_for(&it.name, property))
    }

    /// Returns whether one of these properties has a value but no column, and would get one.
    pub(super) fn would_add(&self, attributes: &FeatureAttributes<'_>, most: usize) -> bool {
        let changes = self.changes(attributes, most);
        changes
            .iter()
            .any(|it| it.before.is_none() && it.column.kind != AttributeType::Null)
    }

    /// Adds a change that the database has made.
    pub(super) fn accept(&mut self, change: ColumnChange) {
        self.taken.insert(change.column.name.to_lowercase());
        self.unlisted.retain(|it| it.name != change.column.name);
        self.by_property.insert(change.property, change.column);
    }

    /// Does the same for a change of a copy, and tells if the name of its new column is cut.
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
        let mut names = std::iter::once(plain.clone()).chain(numbered);
        let is_free = |name: &String| {
            let name = name.to_lowercase();
            !self.taken.contains(&name) && !new_names.contains(&name)
        };
        names.find(is_free).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
