//! Finds the id of a feature in the key of a tombstone.

use super::Members;
use geoclaim_common::Message;
use geoclaim_sources::identity::{self, number_id};

/// Returns the id in a key: plain text, a JSON string, or a member of a JSON object. That is the
/// one that `property` names, or else the only one.
pub(crate) fn id_in_key(key: Option<&[u8]>, property: Option<&str>) -> Result<String, Message> {
    find_id(key.unwrap_or_default(), property).map_err(|cause| {
        message!("cannot delete a feature: the key of the tombstone {cause}; hint: use the id of the feature as the key")
    })
}

/// Returns the columns of a key in JSON whose values are an id, or parts of it.
#[cfg(feature = "kafka")]
pub(crate) fn columns_of_id(key: &[u8], id: &str) -> Vec<String> {
    let payload = Members::of(key).and_then(|key| key.payload());
    let members = Members::of(payload.map_or(key, str::as_bytes));
    let parts = format!(":{id}:");
    let is_part = |json| simple_id(json).is_ok_and(|value| parts.contains(&format!(":{value}:")));
    members
        .into_iter()
        .flat_map(|members| members.0)
        .filter(|(_, value)| is_part(value.get()))
        .map(|(name, _)| name.into_owned())
        .collect()
}

/// Returns the feature id in the key of a record. `property` is the member with the id, if the key
/// is a JSON object. An error says what is wrong with the key.
fn find_id(key: &[u8], property: Option<&str>) -> Result<String, &'static str> {
    let key = match key {
        [] => return Err("is empty"),
        // The JSON Schema serializer of Confluent writes a zero and the id of the schema first.
        [0, _, _, _, _, json @ ..] if is_json(json, b"{\"") => json,
        // `large-message-serde` writes a zero before a key, and a one before the URI of a stored key.
        [0, text @ ..] if text.iter().min() >= Some(&b' ') => text,
        [1, ..] => return Err("is neither text nor JSON"),
        _ => key,
    };

    let text = str::from_utf8(key)
        .ok()
        .filter(|text| !text.contains('\0'))
        .ok_or("is neither text nor JSON")?;
    // Plain text can begin as JSON does, such as a GUID in braces.
    if !is_json(key, b"{[\"") {
        return Ok(text.to_owned());
    }

    let json = Members::of(key)
        .and_then(|key| key.payload())
        .unwrap_or(text);
    let json = json.trim_ascii();
    let Some(members) = Members::of(json.as_bytes()) else {
        return simple_id(json);
    };

    // No other member stands in for a missing one: its value could be the id of another feature.
    if let Some(path) = property {
        let found = identity::property(json.as_bytes(), 0..json.len(), path);
        return simple_id(&json[found.ok_or("lacks the property with the id")?]);
    }
    match members.0.values().next() {
        Some(only) if members.0.len() == 1 => simple_id(only.get()),
        _ => Err("does not have exactly one member"),
    }
}

/// Returns whether a text is JSON that begins with one of these characters.
fn is_json(text: &[u8], starts: &[u8]) -> bool {
    let first = text.trim_ascii_start().first();
    first.is_some_and(|first| starts.contains(first))
        && serde_json::from_slice::<serde::de::IgnoredAny>(text).is_ok()
}

/// Returns a JSON string, or a number with all its digits.
fn simple_id(json: &str) -> Result<String, &'static str> {
    match json.as_bytes() {
        [b'-' | b'0'..=b'9', ..] => Ok(number_id(json.to_owned())),
        _ => serde_json::from_str(json).map_err(|_| "has neither a string nor a number"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_is_found_in_text_and_in_json() {
        for (key, id) in [
            ("1.0", "1.0"),
            ("\0Zürich", "Zürich"),
            ("\0{\"id\":5}", "5"),
            ("{0A-1B}", "{0A-1B}"),
            (r#" "Z\u00fcrich" "#, "Zürich"),
            (r#"{"fid": 7.0}"#, "7"),
            (r#"{"id":123456789012345678901}"#, "123456789012345678901"),
            (r#"{"id":1,"code":"a"}"#, "a"),
            (r#"{"schema":null,"payload":"a"}"#, "a"),
            (r#"{"schema":{},"payload":{"id":5}}"#, "5"),
            ("\0\0\0\0\u{7}{\"id\":5}", "5"),
        ] {
            let property = key.contains("code").then_some("code");
            assert_eq!(find_id(key.as_bytes(), property).as_deref(), Ok(id));
        }
    }

    #[test]
    fn a_key_can_have_the_id_at_a_nested_path() {
        for key in [r#" {"m": {"id": "c"}}"#, r#"{"m.id":"c","m":{"id":"d"}}"#] {
            assert_eq!(find_id(key.as_bytes(), Some("m.id")).as_deref(), Ok("c"));
        }
    }

    #[test]
    fn no_id_is_guessed() {
        let other = find_id(br#"{"id":7}"#, Some("code"));
        assert_eq!(other, Err("lacks the property with the id"));
        for (key, cause) in [
            ("", "empty"),
            ("\0", "nor JSON"),
            ("\u{1}s3://bucket/keys/1", "nor JSON"),
            (r#"{"id":1,"town":2}"#, "one member"),
            (r#"{"id":null}"#, "nor a number"),
            ("[1,2]", "nor a number"),
            ("\0\0\0\0\0\0\0A", "nor JSON"),
        ] {
            assert!(find_id(key.as_bytes(), None).unwrap_err().ends_with(cause));
        }
    }
}
