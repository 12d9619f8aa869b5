//! The types of the fields of an ArcGIS layer, and their values in a GeoPackage.
//!
//! A layer can declare a type that its values do not have. The column then gets one that holds them all.

use std::ops::Range;

use geoclaim_common::values::{Cell, TimeStyle, parse_time};
use rusqlite::types::Value as SqlValue;
use serde_json::Value;

use super::esri_json::{EXACT_DOUBLE, integer};
use crate::source::gpkg;

/// Milliseconds of the years 0 to 10000. They have the ends of the years 1 and 9999 in each time zone.
const YEARS: Range<i64> = -62_167_219_200_000..253_433_923_200_000;

const DAY_MILLIS: i64 = 86_400_000;

/// Type of a column. The numeric ones come first, the widest of them last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EsriType {
    SmallInteger,
    Integer,
    BigInteger,
    Single,
    Double,
    Timestamp,
    Date,
    Text,
}

impl EsriType {
    /// Takes a name without `esriFieldType`. Returns `None` if a query does not give such values.
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "Geometry" | "Blob" | "Raster" => return None,
            "SmallInteger" => Self::SmallInteger,
            "Integer" => Self::Integer,
            "BigInteger" | "OID" => Self::BigInteger,
            "Single" => Self::Single,
            "Double" => Self::Double,
            "Date" | "TimestampOffset" => Self::Timestamp,
            "DateOnly" => Self::Date,
            _ => Self::Text,
        })
    }

    /// Returns its name in a GeoPackage.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::SmallInteger => "SMALLINT",
            Self::Integer => "MEDIUMINT",
            Self::BigInteger => "INTEGER",
            Self::Single => "FLOAT",
            Self::Double => "DOUBLE",
            Self::Timestamp => "DATETIME",
            Self::Date => "DATE",
            Self::Text => "TEXT",
        }
    }

    pub(super) const fn is_time(self) -> bool {
        matches!(self, Self::Timestamp | Self::Date)
    }

    /// Returns the type for a field of this type that a response declares as `other`.
    fn common_type(self, other: Self) -> Self {
        // Dates are sent as numbers or as texts.
        if self.is_time() {
            return self;
        }
        match (self.min(other), self.max(other)) {
            // A single has too few digits for integers of 32 or 64 bits.
            (Self::Integer | Self::BigInteger, Self::Single) => Self::Double,
            (_, wider) => wider,
        }
    }
}

/// The values of a field so far.
#[derive(Debug)]
pub(super) struct FieldValues {
    /// A type that holds them all.
    kind: EsriType,
    is_utc: bool,
    is_declared_integer: bool,
    /// Whether it is declared as an integer, and a double would round one of its values.
    has_long_integers: bool,
    /// Whether a text is no time that can be read, such as one in the local form of an old server.
    has_unreadable_times: bool,
}

impl FieldValues {
    pub(super) fn new(kind: EsriType, is_utc: bool) -> Self {
        Self {
            kind,
            is_utc,
            is_declared_integer: kind <= EsriType::BigInteger,
            has_long_integers: false,
            has_unreadable_times: false,
        }
    }

    pub(super) fn kind(&self) -> EsriType {
        let would_round = self.kind == EsriType::Double && self.has_long_integers;
        if would_round || self.has_unreadable_times {
            return EsriType::Text;
        }
        self.kind
    }

    /// Widens the type so that it also holds the values of another type.
    pub(super) fn widen(&mut self, other: EsriType) {
        self.kind = self.kind.common_type(other);
    }

    /// Converts a value, and widens the type if it must. Returns `None` for a value that becomes
    /// null, unless the column ends up as text.
    pub(super) fn add(&mut self, value: &Value) -> Option<SqlValue> {
        match (value, self.kind) {
            (Value::Null, _) => Some(SqlValue::Null),
            (_, EsriType::Text) => Some(SqlValue::Text(text_of(value))),
            (Value::String(text), _) if text.trim().is_empty() => None,
            (_, EsriType::Timestamp | EsriType::Date) => {
                let time = self.convert_time(value);
                let text = value.as_str().unwrap_or_default();
                // A text such as `0000-00-00` says that the time is unknown.
                let is_blank = !text.contains(|sign: char| sign.is_alphanumeric() && sign != '0');
                self.has_unreadable_times |= time.is_none() && !is_blank;
                time
            }
            _ => self.number(value),
        }
    }

    /// Converts a value of a numeric field, and widens the type to hold it: to a larger integer, to a
    /// double, or to text if it is no number. Returns `None` for NaN.
    fn number(&mut self, value: &Value) -> Option<SqlValue> {
        let is_long = integer(value).is_some_and(|number| number.unsigned_abs() > EXACT_DOUBLE);
        self.has_long_integers |= is_long && self.is_declared_integer;
        let is_floating = self.kind >= EsriType::Single;
        if !is_floating && let Some(number) = integer(value) {
            self.widen(type_of_integer(number));
            return Some(SqlValue::Integer(number));
        }

        let Some(real) = value
            .as_f64()
            .or_else(|| value.as_str()?.trim().parse().ok())
        else {
            self.kind = EsriType::Text;
            return Some(SqlValue::Text(text_of(value)));
        };
        // SQLite has no NaN.
        if real.is_nan() {
            return None;
        }

        let single = f64::from(real as f32);
        // A number that overflows 32 bits makes the column a double.
        if self.kind == EsriType::Single && single.is_finite() == real.is_finite() {
            return Some(SqlValue::Real(single));
        }
        self.kind = EsriType::Double;
        // An integer keeps its digits in case the column becomes one of text.
        Some(
            value
                .as_i64()
                .map_or(SqlValue::Real(real), SqlValue::Integer),
        )
    }

    /// Converts milliseconds since 1970, or a text, to a time as a GeoPackage stores it. Returns `None`
    /// if the value is no valid time.
    fn convert_time(&self, value: &Value) -> Option<SqlValue> {
        let Some(millis) = integer(value).or_else(|| Some(value.as_f64()?.round() as i64)) else {
            let text = value.as_str()?;
            return is_time(text).then(|| SqlValue::Text(text.to_owned()));
        };

        if !YEARS.contains(&millis) {
            return None;
        }

        let time = match self.kind {
            EsriType::Date => Cell::Date(millis.div_euclid(DAY_MILLIS).try_into().ok()?),
            _ => Cell::Moment {
                nanos: i128::from(millis) * 1_000_000,
                is_utc: self.is_utc,
            },
        };
        let mut text = Vec::new();
        time.write_time(TimeStyle::GeoPackage, &mut text);
        String::from_utf8(text).ok().map(SqlValue::Text)
    }
}

/// Returns whether the reader of a GeoPackage takes a text as a date or a timestamp.
fn is_time(text: &str) -> bool {
    parse_time(text)
        .or_else(|| gpkg::as_gdal(text, false))
        .is_some_and(|time| time.instant().is_some())
}

fn type_of_integer(number: i64) -> EsriType {
    if i16::try_from(number).is_ok() {
        EsriType::SmallInteger
    } else if i32::try_from(number).is_ok() {
        EsriType::Integer
    } else {
        EsriType::BigInteger
    }
}

/// Returns a string without its quotes, and any other value as JSON.
pub(super) fn text_of(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn type_for(declared: EsriType, values: &[Value]) -> EsriType {
        let mut field = FieldValues::new(declared, true);
        for value in values {
            assert!(field.add(value).is_some());
        }
        field.kind()
    }

    #[test]
    fn a_column_gets_the_narrowest_type_that_loses_no_value() {
        use EsriType::{BigInteger, Double, Integer, Single, SmallInteger, Text};
        assert_eq!(type_for(Integer, &[json!(1), json!(2.0)]), Integer);
        assert_eq!(type_for(SmallInteger, &[json!(40_000)]), Integer);
        assert_eq!(type_for(Integer, &[json!(1_i64 << 40)]), BigInteger);
        assert_eq!(type_for(Integer, &[json!(1), json!(1.5)]), Double);
        assert_eq!(type_for(Single, &[json!(1e300)]), Double);
        assert_eq!(type_for(BigInteger, &[json!(i64::MAX), json!(1.5)]), Text);
        assert_eq!(type_for(Double, &[json!(1.5), json!("n/a")]), Text);
    }
}
