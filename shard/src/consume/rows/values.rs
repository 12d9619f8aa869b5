//! Compares the properties of a feature with the values that the types of a database have made of them.

use std::{borrow::Cow, collections::BTreeMap};

use geoclaim_common::values::{members, parse_time, properties_digest, respelled_time};

use super::table::RowContents;

/// Name of a column that has all properties as one JSON object.
const ALL_PROPERTIES: &str = "properties";

/// Relative error of a double that is printed with 15 digits, as SQLite does.
const PRINTING_ERROR: f64 = 1e-14;

/// Returns those columns of a table in which a row differs from the `wanted` properties. Both are JSON objects,
/// and an absent member is null. Adds the columns that the feature has to `compared`.
pub(super) fn differing_columns(
    row: &str,
    wanted: &str,
    table: &RowContents,
    compared: &mut BTreeMap<String, u64>,
) -> Vec<String> {
    // The value of the row and that of the feature, by the name.
    let mut pairs = BTreeMap::from([(Cow::from(ALL_PROPERTIES), ["null", wanted])]);
    for (name, value) in members(wanted).unwrap_or_default() {
        pairs.insert(name, ["null", value.get()]);
    }
    for name in pairs.keys() {
        if table.columns.contains(&**name) && !compared.contains_key(&**name) {
            compared.insert(name.to_string(), 0);
        }
    }
    for (name, value) in members(row).unwrap_or_default() {
        pairs.entry(name).or_insert(["null"; 2])[0] = value.get();
    }

    let mut differing = Vec::new();
    for (name, [held, wanted]) in pairs {
        let is_same = is_same_value(held, wanted)
            || (table.real_columns.contains(&*name) && is_same_real(held, wanted));
        if !is_same && table.columns.contains(&*name) {
            differing.push(name.into_owned());
        }
    }
    differing
}

/// Returns whether a column can have made the `held` value of the `wanted` one. Both are JSON.
fn is_same_value(held: &str, wanted: &str) -> bool {
    if held == wanted {
        return true;
    }
    let are_strings = held.starts_with('"') && wanted.starts_with('"');
    let held = &*text_of(held);
    match (wanted, &*text_of(wanted)) {
        (_, text) if text == held => true,
        ("true", _) => matches!(held, "1" | "t" | "True"),
        ("false", _) => matches!(held, "0" | "f" | "False"),
        (_, text) if held.starts_with(['{', '[']) || text.starts_with('{') => {
            digest_of(held) == digest_of(text)
        }
        (_, text) if are_strings => {
            instant_of(text).is_some_and(|instant| instant_of(held) == Some(instant))
        }
        (_, text) => is_same_number(held, text),
    }
}

/// Returns a value as a column of text has it. CSV does not tell null from an empty text.
fn text_of(json: &str) -> Cow<'_, str> {
    match serde_json::from_str::<Option<String>>(json) {
        Ok(text) => text.unwrap_or_default().into(),
        Err(_) => json.into(),
    }
}

/// Returns a digest of nested JSON that ignores its spelling, and members that are null.
fn digest_of(json: &str) -> String {
    properties_digest((!json.is_empty()).then_some(json.as_bytes()))
}

/// Returns a date or a timestamp in nanoseconds since 1970. Without a zone, it is in UTC.
fn instant_of(text: &str) -> Option<i128> {
    parse_time(&respelled_time(text)?)?.instant()
}

fn is_same_number(held: &str, wanted: &str) -> bool {
    if let (Ok(held), Ok(wanted)) = (held.parse::<i128>(), wanted.parse::<i128>()) {
        return held == wanted;
    }
    let (Ok(held), Ok(wanted)) = (held.parse::<f64>(), wanted.parse::<f64>()) else {
        return false;
    };
    (held - wanted).abs() <= PRINTING_ERROR * wanted.abs()
}

/// Returns whether two numbers are the same in 32 bits.
fn is_same_real(held: &str, wanted: &str) -> bool {
    let real = |text: &str| text.parse::<f32>().ok();
    real(held).is_some_and(|held| real(wanted) == Some(held))
}
