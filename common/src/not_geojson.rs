//! The error for an input or a file of areas that is not GeoJSON.

use std::collections::BTreeMap;

use geoclaim_geometry::geojson::{GeoJsonType, scalar_text};
use serde::Deserialize as _;
use serde_json::{Deserializer, value::RawValue};

use crate::Message;

/// Number of characters that the message quotes.
const QUOTED_LETTERS: usize = 60;

/// Number of bytes in which those characters are sought, because indentation does not count.
const START_BYTES: usize = 1_024;

/// Returns whether a text that was refused begins with something else than GeoJSON or a box.
///
/// For GeoJSON with a flaw, the words of the parser help more, because they name its place.
pub fn is_other_format(text: &[u8]) -> bool {
    // Skips a byte order mark, brackets, and the separator 0x1E of GeoJSON text sequences.
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
    let mut rest = text.trim_ascii_start();
    while let [b'[' | 0x1e, after @ ..] = rest {
        rest = after.trim_ascii_start();
        // A list that is empty or begins with a number can be a box.
        if let [b'0'..=b'9' | b'-' | b']', ..] = rest {
            return false;
        }
    }

    let Ok(members) =
        BTreeMap::<String, &RawValue>::deserialize(&mut Deserializer::from_slice(rest))
    else {
        // Invalid JSON that begins with a brace and a quoted name counts as GeoJSON with a flaw.
        let names = rest.strip_prefix(b"{").unwrap_or_default();
        return !names.trim_ascii_start().starts_with(b"\"");
    };
    let is_geojson = match members.get("type") {
        Some(kind) => scalar_text(kind.get().as_bytes())
            .is_some_and(|name| name.parse::<GeoJsonType>().is_ok()),
        // An area can be a box with an id.
        None => members.contains_key("bbox"),
    };
    !is_geojson && !members.contains_key("geometry") && !members.contains_key("coordinates")
}

/// Returns the problem of a text that is not GeoJSON.
pub fn problem(text: &[u8]) -> Message {
    let start = String::from_utf8_lossy(&text[..text.len().min(START_BYTES)]);
    let words: Vec<_> = start
        .trim_start_matches('\u{feff}')
        .split(|letter: char| letter.is_whitespace() || letter.is_control())
        .filter(|word| !word.is_empty())
        .collect();
    let quote = format!("{:.QUOTED_LETTERS$}", words.join(" "));
    message!(
        "this is not GeoJSON: it begins with `{quote}`; hint: extract its features, or convert it with ogr2ogr FILE.gpkg FILE"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn geojson_with_a_flaw_is_no_other_format() {
        for text in [
            r#"{"type":"Feature","geometry":{}}"#,
            r#"{"type":"feature","geometry":null}"#,
            r#"{"type":"FeatureCollection","features":[{"type""#,
            "\u{feff} [ {\"coordinates\":[1,2]}]",
            "\u{1e}{\"id\":\"a\",\"bbox\":[1,2,3]}",
            "[[-1,2,3]]",
        ] {
            assert!(!is_other_format(text.as_bytes()), "{text}");
        }
        for text in [
            r#"{"type":"Topology","bbox":[0,0,1,1]}"#,
            r#"[{"place_id":1}]"#,
            r#"["45","48"]"#,
            "{'type': 'Feature'}",
            "1\n7.5 47\nEND",
        ] {
            assert!(is_other_format(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn the_quote_is_one_short_line_that_adds_no_hint() {
        let text = format!("\u{feff}a\r\n  \u{1b}b; hint: {}", "é".repeat(2_000));
        let problem = problem(text.as_bytes());

        let quote = format!("`a b; hint: {}`", "é".repeat(49));
        assert!(problem.statement().to_string().ends_with(&quote));
        assert_eq!(problem.hints().len(), 1);
    }
}
