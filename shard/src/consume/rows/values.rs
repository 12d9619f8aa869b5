//! Compares the properties of a feature with the values that the types of a database have made of them.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use geoclaim_common::values::{members, parse_time, properties_digest, respelled_time};

/// Name of a column that has all properties as one JSON object.
const ALL_PROPERTIES: &str = "properties";

/// Relative error of a double that is printed with 15 digits, as SQLite does.
const PRINTING_ERROR: f64 = 1e-14;

/// Returns those `columns` of a table in which a row differs from the `wanted` properties. Both are JSON objects,
/// and an absent member is null. Adds the columns that the feature has to `compared`.
pub(super) fn differing_columns(
    row: &str,
    wanted: &str,
    columns: &BTreeSet<String>,
    compared: &mut BTreeMap<String, u64>,
) -> Vec<String> {
    // The value of the row and that of the feature, by the name.
    let mut pairs = BTreeMap::from([(Cow::from(ALL_PROPERTIES), ["null", wanted])]);
    for (name, value) in members(wanted).unwrap_or_default() {
        pairs.insert(name, ["null", value.get()]);
    }
    for name in pairs.keys() {
        if columns.contains(&**name) && !compared.contains_key(&**name) {
            compared.insert(name.to_string(), 0);
        }
    }
    for (name, value) in members(row).unwrap_or_default() {
        pairs.entry(name).or_insert(["null"; 2])[0] = value.get();
    }

    pairs
        .into_iter()
        .filter(|(name, [held, wanted])| !is_same_value(held, wanted) && columns.contains(&**name))
        .map(|(name, _)| name.into_owned())
        .collect()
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
    // A column of the type `real` gives its value with the digits of 32 or of 64 bits.
    let single = wanted as f32;
    (held - wanted).abs() <= PRINTING_ERROR * wanted.abs()
        || held == f64::from(single)
        || single.to_string().parse() == Ok(held)
}
