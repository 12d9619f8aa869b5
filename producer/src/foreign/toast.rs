//! Recognises rows of Debezium that lack the value of a large column.
//!
//! PostgreSQL stores large values apart from their row (TOAST). It leaves unchanged ones out of its log, unless
//! it logs the whole old row. Debezium then writes a placeholder, or null for geometries and some arrays.

use geoclaim_common::Message;
use serde_json::Value;

use super::connect;

/// Default of the connector's setting `unavailable.value.placeholder`.
const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// The placeholder as text, as bytes in Base64 and in hexadecimal, as a UUID, and as an hstore.
const SPELLINGS: [&str; 5] = [
    PLACEHOLDER,
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
];

/// Returns the problem of an event that may lack the value of a column.
pub(crate) fn lacking_column(column: &str) -> Message {
    message!(
        "cannot publish the row: the event may lack the unchanged large column {column}; \
         hint: run ALTER TABLE … REPLICA IDENTITY FULL, and update the row again"
    )
}

/// Returns whether a value is a placeholder. `schema` describes the value, or is null.
pub(super) fn is_placeholder(value: &Value, schema: &Value) -> bool {
    match value {
        Value::String(text) => SPELLINGS.contains(&&**text),
        Value::Object(members) => members
            .values()
            .any(|member| is_placeholder(member, &Value::Null)),
        Value::Array(items) => {
            let schema = &schema["items"];
            spells_placeholder(items, schema)
                || items.iter().any(|item| is_placeholder(item, schema))
        }
        _ => false,
    }
}

/// Returns whether an array of numbers has one item for each byte of the placeholder.
fn spells_placeholder(items: &[Value], schema: &Value) -> bool {
    if items.len() != PLACEHOLDER.len() {
        return false;
    }

    items
        .iter()
        .zip(PLACEHOLDER.bytes())
        .all(|(item, byte)| match item {
            Value::Number(number) => number.as_f64() == Some(byte.into()),
            // Without a schema, the scale of a decimal is unknown, so only its digits count.
            Value::String(encoded) if schema.is_null() => {
                connect::decimal(encoded, 0).is_some_and(|digits| {
                    digits.trim_end_matches('0') == byte.to_string().trim_end_matches('0')
                })
            }
            _ => connect::decoded(item, schema).parse() == Ok(f64::from(byte)),
        })
}

/// Returns whether Debezium can write null for an unchanged large value with this schema.
pub(super) fn lacks_placeholder(schema: &Value) -> bool {
    if schema["type"] != "array" {
        // The type `point` of PostgreSQL has another name, and is never large.
        return matches!(
            schema["name"].as_str(),
            Some("io.debezium.data.geometry.Geometry" | "io.debezium.data.geometry.Geography")
        );
    }
    let items = &schema["items"];
    let kind = items["name"].as_str().or(items["type"].as_str());
    !matches!(
        kind,
        Some("string" | "bytes" | "int32" | "int64" | "io.debezium.data.Uuid")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_whole_placeholder_counts() {
        let bytes = PLACEHOLDER.as_bytes();
        for value in [
            json!([PLACEHOLDER]),
            json!({PLACEHOLDER: PLACEHOLDER}),
            json!(bytes),
        ] {
            assert!(is_placeholder(&value, &Value::Null), "{value}");
        }
        for value in [
            json!(format!("see {PLACEHOLDER}")),
            json!([]),
            json!(bytes[1..]),
            json!(vec![95; 28]),
        ] {
            assert!(!is_placeholder(&value, &Value::Null), "{value}");
        }
    }
}
