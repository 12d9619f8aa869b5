//! Converts a value to the type of a column.

use std::borrow::Cow;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{Deserialize, Serialize};

use super::{
    cell::Cell,
    cell_type::{CellType, TimeKind},
    json::{JsonWriter, Spelling, text_of},
    numbers::{digits_of, not_finite, scaled, shortest, whole},
    times::parse_time,
};

/// How bytes are encoded in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the names say it")]
pub enum BinaryText {
    #[default]
    Base64,
    Hexadecimal,
}

impl BinaryText {
    fn decode(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Self::Base64 => BASE64_STANDARD.decode(text).ok(),
            Self::Hexadecimal => hex::decode(text).ok(),
        }
    }
}

/// Returns a double as an integer, if it is one.
fn exact_integer(real: f64) -> Option<i128> {
    (real as i128 as f64 == real).then_some(real as i128)
}

impl<'a> Cell<'a> {
    /// Returns a JSON value without a type. A number keeps its digits.
    pub fn of_untyped(json: &'a str) -> Self {
        match json.as_bytes().first() {
            Some(b'n') | None => Self::Null,
            Some(b't') => Self::Boolean(true),
            Some(b'f') => Self::Boolean(false),
            Some(b'-' | b'0'..=b'9') => Self::Decimal(json.into()),
            Some(_) => text_of(json).map_or(Self::Json(json.into()), Self::Text),
        }
    }

    /// Converts the JSON of a property. Returns `None` if the type cannot hold it.
    pub fn of_json(json: &'a str, kind: &CellType, binary: BinaryText) -> Option<Self> {
        if *kind == CellType::Json && json != "null" {
            return Some(Self::Json(json.into()));
        }
        match (Self::of_untyped(json), kind) {
            (Self::Text(text), CellType::Binary) => Some(Self::Bytes(binary.decode(&text)?.into())),
            // In GeoJSON, `1.0` is `1`.
            (Self::Decimal(_), CellType::Numeric) => Some(Self::Decimal(shortest(json))),
            (value, _) => value.converted(kind),
        }
    }

    /// Returns the same value in a type; `None` if that has no such values. A value is rounded only
    /// from digits or a double to floating point. The builder of the array checks the range.
    pub fn converted(self, kind: &CellType) -> Option<Self> {
        use CellType as Type;
        match (self, kind) {
            (Self::Null, _) => Some(Self::Null),
            (same @ Self::Boolean(_), Type::Boolean)
            | (same @ Self::Text(_), Type::Text)
            | (same @ Self::Bytes(_), Type::Binary | Type::FixedBinary(_))
            | (same @ Self::Json(_), Type::Json | Type::List(_)) => Some(same),
            (Self::Json(text) | Self::Decimal(text), Type::Text) => Some(Self::Text(text)),
            (value, Type::Text) => value.json().map(|json| Self::Text(json.into())),
            (value, Type::Json) => value.json().map(|json| Self::Json(json.into())),
            (Self::Text(text), Type::Uuid) => {
                let uuid = uuid::Uuid::try_parse(&text).ok()?;
                Some(Self::Text(uuid.to_string().into()))
            }
            // As PostgreSQL writes bytes.
            (Self::Text(text), Type::Binary | Type::FixedBinary(_)) => {
                let bytes = BinaryText::Hexadecimal.decode(text.strip_prefix(r"\x")?)?;
                Some(Self::Bytes(bytes.into()))
            }
            (value, Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64)
            | (value, Type::Uint8 | Type::Uint16 | Type::Uint32 | Type::Uint64) => {
                value.whole().map(Self::Whole)
            }
            (value, Type::Float16) => value
                .single()
                .map(|number| Self::Single(half::f16::from_f32(number).to_f32())),
            (value, Type::Float32) => value.single().map(Self::Single),
            (value, Type::Float64) => value.real().map(Self::Real),
            (value, Type::Decimal { .. } | Type::Numeric) => value.digits().map(Self::Decimal),
            (Self::Text(text), _) => parse_time(&text)?.time(kind),
            (value, _) => value.time(kind),
        }
    }

    /// Returns the value as JSON, unless it has a number that is not finite.
    fn json(&self) -> Option<String> {
        let mut writer = JsonWriter::new(Spelling::Copy);
        let json = writer.text(self);
        (!writer.has_not_finite).then_some(json)
    }

    fn whole(&self) -> Option<i128> {
        match self {
            Self::Whole(number) => Some(*number),
            Self::Single(number) => exact_integer((*number).into()),
            Self::Real(number) => exact_integer(*number),
            Self::Decimal(digits) => whole(digits).or_else(|| scaled(digits, 38, 0)?.parse().ok()),
            _ => None,
        }
    }

    fn real(&self) -> Option<f64> {
        match self {
            Self::Whole(number) => (*number as f64 as i128 == *number).then_some(*number as f64),
            Self::Single(number) => Some((*number).into()),
            Self::Real(number) => Some(*number),
            Self::Decimal(digits) => digits
                .parse()
                .ok()
                .filter(|number: &f64| number.is_finite()),
            Self::Text(word) => not_finite(word),
            _ => None,
        }
    }

    fn single(&self) -> Option<f32> {
        match self {
            Self::Single(number) => Some(*number),
            Self::Decimal(digits) => digits
                .parse()
                .ok()
                .filter(|number: &f32| number.is_finite()),
            _ => {
                let real = self.real()?;
                Some(real as f32).filter(|number| number.is_finite() == real.is_finite())
            }
        }
    }

    fn digits(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Whole(number) => Some(number.to_string().into()),
            Self::Decimal(digits) => Some(digits),
            Self::Text(text) => text.parse::<f64>().is_ok().then_some(text),
            other => other.real().map(|number| digits_of(number).into()),
        }
    }

    fn time(self, kind: &CellType) -> Option<Self> {
        let is_utc = match (&self, kind) {
            (Self::Date(_), CellType::Date)
            | (Self::Time(_), CellType::Time(_) | CellType::TimeText(TimeKind::Time)) => {
                return Some(self);
            }
            (_, CellType::Timestamp { zone, .. }) => zone.is_some(),
            (_, CellType::TimeText(TimeKind::Timestamp)) => true,
            (_, CellType::TimeText(TimeKind::LocalTimestamp)) => false,
            _ => return None,
        };

        if let Self::Moment { .. } = self {
            return Some(self);
        }
        let nanos = self.instant()?;
        Some(Self::Moment { nanos, is_utc })
    }
}
