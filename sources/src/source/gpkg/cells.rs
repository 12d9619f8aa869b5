//! Converts the values of a GeoPackage. SQLite allows any value in any column; one that does not fit
//! the type of its column stays as it is.

use std::{borrow::Cow, str::Utf8Error};

use geoclaim_common::{
    schema::ColumnType,
    values::{Cell, PropertyValue},
};
use rusqlite::types::ValueRef;
use serde_json::value::RawValue;

/// Returns the type for a declaration in upper case, such as `TEXT(20)`.
pub(super) fn declared_type(declared: &str) -> ColumnType {
    match declared.split(['(', ' ']).next().unwrap_or_default() {
        "BOOLEAN" => ColumnType::Boolean,
        "TINYINT" | "SMALLINT" => ColumnType::Int16,
        "MEDIUMINT" => ColumnType::Int32,
        "INT" | "INTEGER" | "BIGINT" => ColumnType::Int64,
        "FLOAT" => ColumnType::Float32,
        "DOUBLE" | "REAL" | "NUMERIC" | "DECIMAL" => ColumnType::Float64,
        "DATE" => ColumnType::Date,
        "DATETIME" | "TIMESTAMP" => ColumnType::Timestamp,
        "BLOB" => ColumnType::Binary,
        _ => ColumnType::Text,
    }
}

/// Returns the type for a declaration in upper case that the standard lacks, by the rules of SQLite.
pub(super) fn by_affinity(declared: &str) -> Option<ColumnType> {
    let has = |parts: &[&str]| parts.iter().any(|part| declared.contains(part));
    if has(&["INTERVAL", "POINT", "CHAR", "CLOB", "TEXT"]) {
        None
    } else if has(&["INT"]) {
        Some(ColumnType::Int64)
    } else if has(&["REAL", "FLOA", "DOUB"]) {
        Some(ColumnType::Float64)
    } else {
        has(&["BOOL"]).then_some(ColumnType::Boolean)
    }
}

/// Converts a value in a column of some type.
pub(super) fn cell_of(value: ValueRef<'_>, kind: ColumnType) -> Result<Cell<'_>, Utf8Error> {
    Ok(match (value, kind) {
        (ValueRef::Null, _) => Cell::Null,
        (ValueRef::Integer(number), ColumnType::Boolean) => Cell::Boolean(number != 0),
        (ValueRef::Integer(number), _) => Cell::Whole(number.into()),
        (ValueRef::Real(number), ColumnType::Float32) => {
            Cell::Real(geoclaim_common::values::gdal_digits(number as f32))
        }
        (ValueRef::Real(number), _) => Cell::Real(number),
        (ValueRef::Blob(bytes), ColumnType::Text) if str::from_utf8(bytes).is_ok() => {
            Cell::Text(String::from_utf8_lossy(bytes))
        }
        (ValueRef::Blob(bytes), _) => Cell::Text(hex::encode_upper(bytes).into()),
        (ValueRef::Text(bytes), _) => match (str::from_utf8(bytes)?, kind) {
            (json, ColumnType::Json) if serde_json::from_str::<&RawValue>(json).is_ok() => {
                Cell::Json(json.into())
            }
            (text, ColumnType::Timestamp | ColumnType::LocalTimestamp) => {
                Cell::Text(rfc3339_time(text))
            }
            (text, _) => Cell::Text(text.into()),
        },
    })
}

/// Returns whether a number has digits that a float of 32 bits would change. 0.1 has none.
pub(super) fn exceeds_float(number: f64) -> bool {
    let single = f64::from(number as f32);
    if single == number {
        return false;
    }
    let written = format!("{number:e}");
    let mantissa = written.bytes().take_while(|byte| *byte != b'e');
    let decimals = mantissa
        .filter(u8::is_ascii_digit)
        .count()
        .saturating_sub(1);
    format!("{single:.decimals$e}") != written
}

/// Writes a time as RFC 3339 does, without milliseconds that are zero.
fn rfc3339_time(text: &str) -> Cow<'_, str> {
    let PropertyValue::Moment { zone, .. } = PropertyValue::of_string(text) else {
        return text.into();
    };
    let date = &text[..10];
    let time = &text[11..text.len() - zone.len()];
    let zone = if zone == "+00:00" { "Z" } else { zone };
    format!("{date}T{}{zone}", time.strip_suffix(".000").unwrap_or(time)).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_spelling_of_a_float_fits_into_one() {
        for number in [
            0.0,
            0.1,
            -47.3,
            0.100_000_001,
            f64::from(0.1_f32),
            f64::INFINITY,
        ] {
            assert!(!exceeds_float(number), "{number}");
        }
        for number in [5_512_345.678, 16_777_217.0, 1.0 / 3.0, 1e39, 1e-50] {
            assert!(exceeds_float(number), "{number}");
        }
    }
}
