//! Values of Kafka Connect and Debezium that JSON has no type for: decimals, dates and times.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use jiff::{SignedDuration, civil::DateTime};
use serde::de::IgnoredAny;
use serde_json::Value;

/// Maximum number of decimals, and of bytes, of a converted number.
const MAX_DIGITS: usize = 1_000;

/// Debezium writes the timestamp `infinity` of PostgreSQL as a number from this one on. Which one
/// depends on its version.
const INFINITE: i64 = 9_223_372_036_825_200_000;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Returns a value as JSON text. `schema` describes the value, or is null.
///
/// A decimal becomes a number with all its digits. Dates and times become text as in RFC 3339.
/// A column of `json` or `jsonb` becomes its value. Everything else stays as it is.
pub(super) fn decoded(value: &Value, schema: &Value) -> String {
    if let Value::Array(items) = value {
        let items = items.iter().map(|item| decoded(item, &schema["items"]));
        return format!("[{}]", items.collect::<Vec<_>>().join(","));
    }

    let name = schema["name"].as_str().unwrap_or_default();
    let converted = if name == "org.apache.kafka.connect.data.Decimal" {
        let scale = schema["parameters"]["scale"]
            .as_str()
            .and_then(|scale| scale.parse().ok());
        value.as_str().and_then(|bytes| decimal(bytes, scale?))
    } else if name == "io.debezium.data.Json" {
        let is_json = |text: &&str| serde_json::from_str::<IgnoredAny>(text).is_ok();
        value.as_str().filter(is_json).map(str::to_owned)
    } else if let Some(number) = value.as_i64() {
        temporal(number, name).map(|text| format!("\"{text}\""))
    } else {
        scaled_decimal(value)
    };
    converted.unwrap_or_else(|| value.to_string())
}

/// Converts a value of the type `io.debezium.data.VariableScaleDecimal`, which needs no schema.
/// Returns `None` for another value.
fn scaled_decimal(value: &Value) -> Option<String> {
    let value = value.as_object().filter(|value| value.len() == 2)?;
    decimal(value.get("value")?.as_str()?, value.get("scale")?.as_i64()?)
}

/// Converts a big-endian number in two's complement and Base64, with `scale` decimals.
pub(super) fn decimal(encoded: &str, scale: i64) -> Option<String> {
    let decimals = usize::try_from(scale.unsigned_abs()).ok()?;
    let mut bytes = BASE64_STANDARD.decode(encoded).ok()?;
    if decimals.max(bytes.len()) > MAX_DIGITS {
        return None;
    }

    let is_negative = bytes.first()? & 0x80 != 0;
    // Inverting the bits and adding one gives the magnitude.
    if is_negative {
        let mut carry = true;
        for byte in bytes.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }

    // Long division by ten gives the digits, the last one first.
    let mut digits = Vec::new();
    while bytes.iter().any(|byte| *byte != 0) {
        let remainder = bytes.iter_mut().fold(0, |remainder: u32, byte| {
            let number = remainder << 8 | u32::from(*byte);
            *byte = (number / 10) as u8;
            number % 10
        });
        digits.push(char::from_digit(remainder, 10)?);
    }
    let digits: String = digits.into_iter().rev().collect();

    let sign = if is_negative { "-" } else { "" };
    if scale <= 0 {
        return Some(if digits.is_empty() {
            "0".to_owned()
        } else {
            format!("{sign}{digits}{}", "0".repeat(decimals))
        });
    }
    let digits = format!("{digits:0>0$}", decimals + 1);
    let (whole, fraction) = digits.split_at(digits.len() - decimals);
    // One decimal stays, so that all values of a column have one type.
    Some(format!(
        "{sign}{whole}.{:0<1}",
        fraction.trim_end_matches('0')
    ))
}

/// Converts a date, a time or a timestamp without a zone. Returns `None` for another type, and
/// outside the years -9999 to 9999.
fn temporal(number: i64, name: &str) -> Option<String> {
    let kind = name
        .strip_prefix("io.debezium.time.")
        .or_else(|| name.strip_prefix("org.apache.kafka.connect.data."))?;
    let since_epoch = match kind {
        "Date" => SignedDuration::from_secs(number.checked_mul(86_400)?),
        "Time" | "Timestamp" => SignedDuration::from_millis(number),
        "MicroTime" | "MicroTimestamp" => SignedDuration::from_micros(number),
        "NanoTime" | "NanoTimestamp" => SignedDuration::from_nanos(number),
        _ => return None,
    };
    if number >= INFINITE {
        return Some("infinity".to_owned());
    }
    if number <= -INFINITE {
        return Some("-infinity".to_owned());
    }

    let moment = EPOCH.checked_add(since_epoch).ok()?;
    if kind == "Date" {
        Some(moment.date().to_string())
    } else if kind.ends_with("Timestamp") {
        Some(moment.to_string())
    } else if since_epoch == SignedDuration::from_hours(24) {
        // PostgreSQL has this time for the end of a day.
        Some("24:00:00".to_owned())
    } else {
        (moment.date() == EPOCH.date()).then(|| moment.time().to_string())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_decimal_keeps_all_its_digits() {
        let large = 123_456_789_012_345_678_901_234_567_890_i128;
        for (number, scale, expected) in [
            (123_450, "2", "1234.5"),
            (-150, "2", "-1.5"),
            (-128, "0", "-128"),
            (5, "3", "0.005"),
            (0, "2", "0.0"),
            (0, "-2", "0"),
            (12, "-2", "1200"),
            (-large, "4", "-12345678901234567890123456.789"),
        ] {
            let schema = json!({
                "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": scale },
            });
            let value = BASE64_STANDARD.encode(i128::to_be_bytes(number));
            assert_eq!(decoded(&value.into(), &schema), expected);
        }
    }

    #[test]
    fn dates_and_times_become_text_and_other_numbers_stay() {
        for (name, number, expected) in [
            ("Date", 19_844, r#""2024-05-01""#),
            ("Date", -1, r#""1969-12-31""#),
            ("Date", i64::MAX, "9223372036854775807"),
            ("Time", 3_723_500, r#""01:02:03.5""#),
            ("MicroTime", 86_400_000_000, r#""24:00:00""#),
            ("MicroTime", -5, "-5"),
            ("NanoTimestamp", -1, r#""1969-12-31T23:59:59.999999999""#),
            ("MicroTimestamp", i64::MAX, r#""infinity""#),
            ("MicroDuration", 7, "7"),
        ] {
            let schema = json!({ "name": format!("io.debezium.time.{name}") });
            assert_eq!(decoded(&number.into(), &schema), expected, "{name}");
        }
    }
}
