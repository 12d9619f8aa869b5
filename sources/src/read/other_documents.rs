//! Recognises JSON that is not GeoJSON, so that the error says what it is.

use geoclaim_common::Message;
use serde_json::Value;

/// Maximum length of the message of a server, in characters.
pub(super) const MESSAGE_CHARS: usize = 300;

/// Length of the start of a document that is searched for the members of a format, in bytes.
const START_BYTES: usize = 64 << 10;

/// Returns the problem of Esri JSON, which looks like a collection, by the start of a document.
pub(super) fn esri_problem(document: &[u8]) -> Option<Message> {
    let start = &document[..document.len().min(START_BYTES)];
    let has = |text: &str| memchr::memmem::find(start, text.as_bytes()).is_some();
    let is_esri = has("\"esriGeometry") || has("\"attributes\"") && has("\"spatialReference\"");
    if !is_esri || has("\"Feature\"") || has("\"FeatureCollection\"") {
        return None;
    }

    let value = memchr::memmem::find(document, b"\"exceededTransferLimit\"")
        .and_then(|index| document[index..].splitn(2, |byte| *byte == b':').nth(1));
    // A converted file would no longer show that pages are missing.
    let problem = if value.is_some_and(|value| value.trim_ascii_start().starts_with(b"true")) {
        message!(
            "this is Esri JSON, and only one page of an answer; hint: download all pages with f=geojson"
        )
    } else {
        message!("this is Esri JSON, not GeoJSON; hint: convert it with ogr2ogr FILE.gpkg FILE")
    };
    Some(problem.to_owned())
}

/// Returns what a rejected document is, and what to do; `None` if it is not recognised.
pub(super) fn describe(body: &[u8]) -> Option<Message> {
    if let Some(problem) = esri_problem(body) {
        return Some(problem);
    }

    let start = &body[..body.len().min(START_BYTES)];
    let document: Value = serde_json::from_slice(start).ok()?;
    if document.get("geometry").is_some() {
        return None;
    }

    let message = message_of(&document["error"])?;
    let message = &message.replace('\n', " ");
    Some(message!(
        "this is an error of a server, not GeoJSON: {message}; hint: download the file again"
    ))
}

/// Returns the first message in the JSON of a server's error, at any depth, or else its code.
pub(super) fn message_of(error: &Value) -> Option<String> {
    const MEMBERS: [&str; 8] = [
        "error",
        "errors",
        "exceptions",
        "message",
        "detail",
        "description",
        "text",
        "title",
    ];
    match error {
        Value::String(text) if !text.is_empty() => Some(text.chars().take(MESSAGE_CHARS).collect()),
        Value::Array(errors) => errors.iter().find_map(message_of),
        Value::Object(members) => MEMBERS
            .iter()
            .find_map(|name| message_of(members.get(*name)?))
            .or_else(|| members.get("code").map(|code| format!("code {code}"))),
        _ => None,
    }
}
