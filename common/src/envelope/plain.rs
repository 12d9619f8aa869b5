//! Reads the most frequent envelope without allocating memory: a canonical one with a feature in WGS 84.

use bytes::Bytes;
use geoclaim_geometry::{Bbox, geojson::Cursor};

use super::{Content, DEFAULT_CRS, Envelope, InlineBody, InlineMember, check_id, cover};
use crate::{Timestamp, limits};

/// What [`Envelope::decode`] would find, if `body` is one object of JSON. The
/// caller must check that.
#[derive(Debug)]
#[allow(missing_docs, reason = "`Envelope` has the same fields")]
pub struct PlainEnvelope<'a> {
    pub feature_id: &'a str,
    event_id: &'a str,
    occurred_at: Option<Timestamp>,
    pub bbox: Bbox,
    pub vertex_count: u64,
    pub body: &'a str,
}

impl<'a> PlainEnvelope<'a> {
    /// Returns `None` for any other value, whether it is valid or not.
    pub fn peek(value: &'a [u8]) -> Option<Self> {
        let rest = &mut str::from_utf8(value).ok()?;
        let cover = take_text(rest, "{\"cover\":\"");
        *rest = rest.strip_prefix(if cover.is_some() { ',' } else { '{' })?;
        let west = take_number(rest, "\"bbox\":[")?;
        let south = take_number(rest, ",")?;
        let east = take_number(rest, ",")?;
        let north = take_number(rest, ",")?;
        let bbox = Bbox::new(west, south, east, north).ok()?;

        let feature_id = take_text(rest, "],\"feature_id\":\"")?;
        // The name of the member is only for the error, which is dropped.
        check_id("", feature_id, limits::FEATURE_ID_BYTES).ok()?;
        let event_id = take_text(rest, ",\"event_id\":\"")?;
        check_id("", event_id, limits::EVENT_ID_BYTES).ok()?;

        let occurred_at = match take_text(rest, ",\"occurred_at\":\"") {
            Some(time) => Some(Timestamp::parse_rfc3339(time)?),
            None => None,
        };
        let is_plain = take_text(rest, ",\"crs\":\"")? == DEFAULT_CRS
            && cover.is_none_or(|cover| cover::decode(cover) == Some((bbox, None)));
        let (count, rest) = rest.strip_prefix(",\"vertex_count\":")?.split_once(',')?;
        let body = rest.strip_prefix("\"geojson\":")?.strip_suffix('}')?;
        // Rust parses a plus sign and leading zeros, which JSON does not allow.
        if !is_plain || count.starts_with(['+', '0']) || !body.starts_with('{') {
            return None;
        }

        Some(Self {
            feature_id,
            event_id,
            occurred_at,
            bbox,
            vertex_count: count.parse().ok()?,
            body,
        })
    }

    /// Returns the envelope. `bytes` are those of its body.
    pub(super) fn with_body(self, bytes: Bytes) -> Envelope {
        let member = InlineMember::Geojson;
        Envelope {
            occurred_at: self.occurred_at,
            bbox: Some(self.bbox),
            vertex_count: Some(self.vertex_count),
            content: Content::Inline(InlineBody { member, bytes }),
            ..Envelope::deleted(self.feature_id, self.event_id)
        }
    }
}

/// Takes `prefix`, which ends with an opening quote, and the rest of a string without escapes. Takes
/// nothing if it returns `None`.
#[inline]
fn take_text<'a>(rest: &mut &'a str, prefix: &str) -> Option<&'a str> {
    let after = rest.strip_prefix(prefix)?;
    let end = after
        .bytes()
        .position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
    *rest = after[end..].strip_prefix('"')?;
    Some(&after[..end])
}

/// Takes `prefix` and the number after it.
#[inline]
fn take_number(rest: &mut &str, prefix: &str) -> Option<f64> {
    let after = rest.strip_prefix(prefix)?;
    let mut cursor = Cursor::at(after.as_bytes(), 0);
    let number = cursor.number().ok()?;
    *rest = &after[cursor.position()..];
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::{decode::decode_members, members::BodyCheck};

    /// Compares both decoders of `Envelope`, which try the plain form first, with the general one.
    fn assert_same_result(value: Vec<u8>) {
        let general = |check| decode_members(&value, check, Bytes::copy_from_slice);
        let text = String::from_utf8_lossy(&value);

        assert_eq!(Envelope::decode(&value), general(BodyCheck::Json), "{text}");
        let shared = Envelope::decode_shared(&Bytes::copy_from_slice(&value));
        assert_eq!(shared, general(BodyCheck::Later), "{text}");
    }

    #[test]
    fn members_after_the_body_are_no_part_of_it() {
        let start = r#"{"bbox":[1,2,3,4],"feature_id":"f","event_id":"e","crs":"EPSG:4326","vertex_count":1,"geojson":"#;
        for rest in [
            r#"{"a":"}"}}"#,
            r#"{},"more":{}}"#,
            r#"{},"deleted":true}"#,
            "{} }",
            "{}}}",
            "{{}",
            "{x}}",
        ] {
            let value = format!("{start}{rest}").into_bytes();
            assert!(PlainEnvelope::peek(&value).is_some(), "{rest}");
            assert_same_result(value);
        }
    }

    #[test]
    fn no_changed_byte_gives_another_result_than_the_decoder() {
        let text = r#"{"bbox":[1,2.5,3,4],"feature_id":"ä","event_id":"e","vertex_count":12,
            "occurred_at":"2024-05-01T12:00:00Z","geojson":{}}"#;
        let envelope = Envelope::decode(text.as_bytes()).unwrap();
        let whole = String::from_utf8(envelope.encode()).unwrap();
        // Stored parts can have envelopes without a cover.
        let uncovered = format!("{{{}", &whole[whole.find("\"bbox\"").unwrap()..]);

        for value in [whole.into_bytes(), uncovered.into_bytes()] {
            assert!(PlainEnvelope::peek(&value).is_some());
            for (at, byte) in (0..value.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte)))
            {
                let mut value = value.clone();
                value[at] = byte;
                assert_same_result(value);
            }
        }
    }
}
