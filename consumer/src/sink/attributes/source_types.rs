//! Columns that have the types of a source, and the values that fit them.
//!
//! A value fits a type if the column then has it unchanged. Others come from records of the time before a migration,
//! or from another publisher. They widen the column, which gets the type of the source again when they are gone.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use geoclaim_common::{
    columns::has_name,
    schema::{ColumnType, DatabaseColumn},
    values::{
        BinaryText, Cell, CellType, PropertyValue, decimal, is_double, is_long_decimal, members,
        scaled,
    },
};
use serde_json::value::RawValue;

use super::{Attribute, AttributeColumns, AttributeType, FeatureAttributes, may_have_column};
use crate::sink::Change;

/// Maximum number of dimensions of an array in PostgreSQL.
const MAX_DIMENSIONS: usize = 6;

/// Number of digits that `numeric` has on either side of its point.
const NUMERIC_DIGITS: usize = 16_383;

impl AttributeType {
    /// Returns the type for the values or the elements of a column of the source.
    pub(in crate::sink) fn of_element(kind: ColumnType) -> Self {
        match kind {
            ColumnType::Boolean => Self::Boolean,
            ColumnType::Text => Self::Text,
            _ => Self::Source(kind),
        }
    }

    /// Returns the type for a column of the source.
    pub(in crate::sink) fn of_column(column: &DatabaseColumn) -> Self {
        match column.kind {
            kind if !column.is_array => Self::of_element(kind),
            // `ALTER TABLE` could not make such arrays from the properties.
            ColumnType::Json | ColumnType::Binary => Self::Source(ColumnType::Json),
            element => Self::Array(element),
        }
    }
}

impl<'a> Attribute<'a> {
    pub(super) fn fits_source(&self, kind: ColumnType) -> bool {
        match kind {
            ColumnType::Int16 => self
                .integer()
                .is_some_and(|number| i16::try_from(number).is_ok()),
            ColumnType::Int32 => self
                .integer()
                .is_some_and(|number| i32::try_from(number).is_ok()),
            ColumnType::Int64 => self.integer().is_some(),
            ColumnType::Float32 => self
                .double()
                .is_some_and(|number| f64::from(number as f32) == number),
            ColumnType::Float64 => self.double().is_some(),
            ColumnType::Decimal => self.json.parse::<f64>().is_ok() || self.is_long_number(),
            ColumnType::Uuid => {
                self.converted(&CellType::Uuid) == Some(Cell::Text(self.text.clone()))
            }
            ColumnType::Binary => self.bytes().is_some(),
            ColumnType::Date => self.is_time(AttributeType::Date),
            ColumnType::Timestamp => self.is_time(AttributeType::Instant),
            ColumnType::LocalTimestamp => self.is_time(AttributeType::LocalTime),
            ColumnType::Time => match PropertyValue::of(self.json) {
                PropertyValue::Time(time) => time.nanosecond() == 0,
                _ => self.text == "24:00:00",
            },
            _ => true,
        }
    }

    pub(super) fn fits_array(&self, element: ColumnType) -> bool {
        self.dimensions(AttributeType::of_element(element), MAX_DIMENSIONS)
            .is_some_and(|lengths| !lengths.is_empty())
    }

    /// Returns the narrowest type for this value and for those of a column.
    pub(super) fn widen(&self, column: AttributeType) -> AttributeType {
        use ColumnType::{Decimal, Float32, Float64, Int16, Int32, Int64};
        let numbers: &[_] = match column {
            AttributeType::Source(Int16 | Int32) => &[Int64, Float64, Decimal],
            AttributeType::Source(Float32) => &[Float64, Decimal],
            AttributeType::Source(Int64 | Float64) => &[Decimal],
            _ => &[],
        };
        let number = numbers.iter().copied().find(|kind| self.fits_source(*kind));
        number.map_or(column.wider(self.kind), AttributeType::Source)
    }

    /// Returns an integer, also one such as `1.0`. A publisher does not send a row again if that becomes `1`.
    pub(in crate::sink) fn integer(&self) -> Option<i64> {
        self.json
            .parse()
            .ok()
            .or_else(|| scaled(self.json, 19, 0)?.parse().ok())
    }

    fn double(&self) -> Option<f64> {
        // `jsonb` prints a very large or small double with all its zeros.
        let is_exact = (PropertyValue::of(self.json).fits_double() && !is_long_decimal(self.json))
            || (self.kind == AttributeType::Text && is_double(self.json));
        if is_exact {
            self.json.parse().ok()
        } else {
            None
        }
    }

    /// Returns whether it is a decimal that a body has as a string, because a double would lose digits.
    fn is_long_number(&self) -> bool {
        let is_digits = |part: &str| {
            (1..=NUMERIC_DIGITS).contains(&part.len())
                && part.bytes().all(|byte| byte.is_ascii_digit())
        };
        let unsigned = self.text.strip_prefix('-').unwrap_or(&self.text);
        unsigned.splitn(2, '.').all(is_digits) && decimal(&self.text).is_string()
    }

    /// Returns whether it is a time of this type, or one that only PostgreSQL writes: infinite, or before Christ.
    fn is_time(&self, kind: AttributeType) -> bool {
        let is_ancient = |time: &str| {
            time < "4713"
                && !time.contains("-02-29")
                && AttributeType::of(&format!("\"{time}\"")) == kind
        };
        self.kind == kind
            || matches!(&*self.text, "infinity" | "-infinity")
            || self.text.strip_suffix(" BC").is_some_and(is_ancient)
    }

    pub(in crate::sink) fn bytes(&self) -> Option<Cow<'a, [u8]>> {
        match self.converted(&CellType::Binary)? {
            Cell::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    fn converted(&self, kind: &CellType) -> Option<Cell<'a>> {
        Cell::of_json(self.json, kind, BinaryText::Base64)
    }

    /// Returns the elements of a list; `None` for another value.
    pub(in crate::sink) fn elements(&self) -> Option<Vec<Self>> {
        let elements: Vec<&RawValue> = serde_json::from_str(self.json).ok()?;
        Some(elements.into_iter().map(Self::of).collect())
    }

    /// Returns the length in each dimension, if the value is an element, or a rectangular array of them.
    fn dimensions(&self, element: AttributeType, most: usize) -> Option<Vec<usize>> {
        let Some(elements) = self.elements() else {
            return (self.is_null() || self.fits(element)).then(Vec::new);
        };
        let most = most.checked_sub(1)?;
        let mut inner = elements.iter().map(|inner| inner.dimensions(element, most));
        let mut lengths = inner.next().unwrap_or(Some(Vec::new()))?;
        if lengths.contains(&0) || !inner.all(|other| other.as_ref() == Some(&lengths)) {
            return None;
        }
        lengths.push(elements.len());
        Some(lengths)
    }

    /// Returns the text for a column of a type. In one of JSON, a string keeps its quotes.
    pub(in crate::sink) fn text_for(&self, column: AttributeType) -> &str {
        if column == AttributeType::Source(ColumnType::Json) {
            self.json
        } else {
            &self.text
        }
    }
}

/// Returns the properties in a batch that the source lacks, or whose values do not fit its types. Without
/// types, it returns none.
pub fn unexpected_properties(types: &[DatabaseColumn], batch: &[Change]) -> BTreeSet<String> {
    let types: BTreeMap<_, _> = types
        .iter()
        .map(|column| (&*column.name, AttributeType::of_column(column)))
        .collect();
    let mut unexpected = BTreeSet::new();
    if types.is_empty() {
        return unexpected;
    }
    for state in batch.iter().filter_map(Change::state) {
        for (property, value) in state.properties().and_then(members).unwrap_or_default() {
            let fits = match types.get(&*property) {
                // Each value fits, so its type need not be inferred.
                Some(AttributeType::Text) => true,
                Some(kind) => {
                    let value = Attribute::of(value);
                    value.is_null() || value.fits(*kind)
                }
                None => false,
            };
            if !fits && may_have_column(&property) {
                unexpected.insert(property.into_owned());
            }
        }
    }
    unexpected
}

/// The columns that a layer should have.
#[derive(Clone)]
pub(in crate::sink) struct ColumnGoal {
    properties: Vec<String>,
    types: Vec<AttributeType>,
    /// Whether `verify` asks. It also corrects guessed types and names, and drops no column.
    pub(in crate::sink) is_verification: bool,
}

impl ColumnGoal {
    /// Takes the columns of the source, and the type that the sink has for each.
    pub(in crate::sink) fn new(
        types: &[DatabaseColumn],
        type_for: fn(&DatabaseColumn) -> AttributeType,
    ) -> Self {
        Self {
            properties: types.iter().map(|column| column.name.clone()).collect(),
            types: types.iter().map(type_for).collect(),
            is_verification: false,
        }
    }

    pub(in crate::sink) fn for_verification(self) -> Self {
        Self {
            is_verification: true,
            ..self
        }
    }

    pub(in crate::sink) fn type_of(&self, property: &str) -> Option<AttributeType> {
        let index = self.properties.iter().position(|name| name == property)?;
        Some(self.types[index])
    }

    /// Returns for each column, in their order, properties that add it if it is missing, and change no other.
    pub(in crate::sink) fn placeholders(&self) -> Vec<FeatureAttributes<'_>> {
        let columns = self.properties.iter().zip(&self.types);
        columns
            .map(|(property, kind)| {
                let placeholder = Attribute {
                    kind: *kind,
                    json: "",
                    text: "".into(),
                };
                [(property.into(), placeholder)].into()
            })
            .collect()
    }

    /// Returns the properties whose column should have another type, or [`AttributeType::Null`] if it should go.
    pub(in crate::sink) fn differences<'c>(
        &self,
        columns: &'c AttributeColumns,
    ) -> BTreeMap<&'c str, AttributeType> {
        let difference = |property: &str, present: AttributeType| match self.type_of(property) {
            Some(kind) => (kind != present).then_some(kind),
            // If only the case of a name has changed, `verify` finds the old column in the way of the new one.
            None if self.is_verification || has_name(&self.properties, property) => None,
            None => Some(AttributeType::Null),
        };
        columns
            .iter()
            .filter_map(|(property, column)| Some((property, difference(property, column.kind)?)))
            .collect()
    }
}
