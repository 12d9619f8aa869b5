//! The lines that the program itself adds to a log in JSON.

use geoclaim_common::{Clock as _, clock::SystemClock};
use serde_json::json;

/// Returns a line of the log in JSON, with the members that log events of the libraries have.
pub(super) fn json_line(level: &str, message: &str) -> String {
    json_event(level, &json!({ "message": message }))
}

/// Returns a line like [`json_line`], for an event with further fields.
pub(super) fn json_event(level: &str, fields: &serde_json::Value) -> String {
    let timestamp = SystemClock.now().to_rfc3339_with_millis();
    json!({ "timestamp": timestamp, "level": level, "fields": fields, "target": "geoclaim" })
        .to_string()
}
