//! Fast reader of feature id, event id and version in a canonical value.

use memchr::memchr2_iter;

use super::cover::{BOX_DIGITS, PREFIX};

/// Feature id, event id and version of an envelope, as raw bytes of its value. They are not checked
/// to be UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity<'a> {
    /// Feature that changed.
    pub feature_id: &'a [u8],
    /// Change of the feature.
    pub event_id: &'a [u8],
    /// Version of the feature, if the envelope has one.
    pub version: Option<i64>,
}

/// Maximum length of `cover` and `bbox` before the ids, in bytes.
const MAX_LOCATION_BYTES: usize = 1_024;

/// Length up to which a simple loop searches a text faster than `memchr`, in bytes.
const SHORT_BYTES: usize = 512;

/// Reads the ids and the version of a canonical value, without parsing the value or allocating
/// memory.
///
/// The members must be `cover`, `bbox`, `feature_id`, `event_id` and `version`, in this order.
/// Returns `None` for another order or an id with escapes. The caller must then decode the whole
/// value.
pub fn peek_identity(value: &[u8]) -> Option<Identity<'_>> {
    // Skip the cells and the bbox.
    let location = value.get(PREFIX.len() + BOX_DIGITS..value.len().min(MAX_LOCATION_BYTES))?;
    let cell_digits = match location.first()? {
        b'"' => 0,
        _ => memchr::memchr(b'"', location)?,
    };
    let bbox = location[cell_digits..].strip_prefix(b"\",\"bbox\":[")?;
    // A bbox has only numbers, so the first `]` ends it.
    let after_bbox = &bbox[find(*b"]", bbox)?..];
    // `location` is only a part of the value, so go on in the whole.
    let rest = &value[PREFIX.len() + BOX_DIGITS + location.len() - after_bbox.len()..];

    let (feature_id, rest) = plain_string(rest.strip_prefix(b"],\"feature_id\":\"")?)?;
    let (event_id, rest) = plain_string(rest.strip_prefix(b",\"event_id\":\"")?)?;
    let version = match rest.strip_prefix(b",\"version\":") {
        Some(digits) => Some(integer(digits)?),
        // Another writer may have placed the version elsewhere.
        None if may_have_version(rest) => return None,
        None => None,
    };
    Some(Identity {
        feature_id,
        event_id,
        version,
    })
}

/// Returns whether a text can have the member `version`: it has this name, or an escape of an ASCII
/// letter.
fn may_have_version(text: &[u8]) -> bool {
    if text.len() <= SHORT_BYTES {
        // `v..s` can be the start of `version`, and a backslash can start an escaped letter. The
        // loop has no early exit, so that the compiler vectorizes it.
        let pairs = text.iter().zip(text.get(3..).unwrap_or_default());
        let hints = pairs.fold(0, |hints, (first, fourth)| {
            hints | u8::from((*first == b'v') & (*fourth == b's') | (*first == b'\\'))
        });
        if hints == 0 {
            return false;
        }
    }

    memchr2_iter(b'v', b'\\', text).any(|at| match text[at..].strip_prefix(b"\\u00") {
        Some(digits) => matches!(digits.first(), Some(b'4'..=b'7')),
        None => at > 0 && text[at - 1..].starts_with(b"\"version\""),
    })
}

/// Returns the offset of the first byte that is in `needles`. Compares eight bytes at a time, which is
/// faster than a call of `memchr` if the match is near.
#[inline]
fn find<const N: usize>(needles: [u8; N], text: &[u8]) -> Option<usize> {
    let (words, rest) = text.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let matches = needles.iter().fold(0, |matches, byte| {
            matches | zero_bytes(word ^ repeated(*byte))
        });
        if matches != 0 {
            return Some(index * 8 + matches.trailing_zeros() as usize / 8);
        }
    }
    let in_rest = rest.iter().position(|byte| needles.contains(byte))?;
    Some(words.len() * 8 + in_rest)
}

/// Returns a word that has this byte eight times.
#[inline]
fn repeated(byte: u8) -> u64 {
    u64::from_ne_bytes([byte; 8])
}

/// Returns a word whose lowest set bit is in the first byte of `word` that is 0, or 0 without one.
#[inline]
fn zero_bytes(word: u64) -> u64 {
    word.wrapping_sub(repeated(1)) & !word & repeated(0x80)
}

/// Splits off a string without escapes. `rest` starts after the opening quote.
#[inline]
fn plain_string(rest: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = find(*b"\"\\", rest)?;
    let (text, rest) = rest.split_at(end);
    Some((text, rest.strip_prefix(b"\"")?))
}

fn integer(digits: &[u8]) -> Option<i64> {
    let end = digits.iter().take(21).position(|byte| *byte == b',')?;
    std::str::from_utf8(&digits[..end]).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const COVER: &str = r#"{"cover":"AaRwPQrXu2RAj8L1KFxPSsDNzMzMzARmwD0K16NwPT3A","bbox":[165.87,-52.62,-176.15,-29.24]"#;

    fn text(bytes: &[u8]) -> String {
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    fn peeked(rest: &str) -> Option<(String, String, Option<i64>)> {
        let value = format!("{COVER}{rest}");
        peek_identity(value.as_bytes()).map(|identity| {
            (
                text(identity.feature_id),
                text(identity.event_id),
                identity.version,
            )
        })
    }

    fn identity(
        feature: &str,
        event: &str,
        version: Option<i64>,
    ) -> Option<(String, String, Option<i64>)> {
        Some((feature.to_owned(), event.to_owned(), version))
    }

    #[test]
    fn ids_and_version_are_read_from_a_canonical_value() {
        assert_eq!(
            peeked(r#","feature_id":"é","event_id":"e-1","version":-7,"occurred_at":"#),
            identity("é", "e-1", Some(-7))
        );
        assert_eq!(
            peeked(r#","feature_id":"f","event_id":"e","crs":"EPSG:4326""#),
            identity("f", "e", None)
        );
        assert_eq!(
            peeked(r#","feature_id":"f","event_id":"e","occurred_at":"2026-"#),
            identity("f", "e", None)
        );
    }

    #[test]
    fn ids_and_a_late_version_are_found_at_every_offset() {
        for length in 1..SHORT_BYTES + 40 {
            let id = "v".repeat(length);
            let start = format!(r#","feature_id":"{id}","event_id":"e","note":"{id}""#);
            assert_eq!(peeked(&format!("{start}}}")), Some((id, "e".into(), None)));
            for name in ["version", r"ver\u0073ion"] {
                assert_eq!(peeked(&format!(r#"{start},"{name}":1}}"#)), None);
            }
        }
    }

    #[test]
    fn values_in_another_form_are_not_read() {
        for rest in [
            "",
            r#","event_id":"e","feature_id":"f","crs":"#,
            r#","feature_id":"a\"b","event_id":"e","crs":"#,
            r#","feature_id":"f","event_id":"e","crs":"EPSG:4326","version":3}"#,
            r#","feature_id":"f","event_id":"e","\u0076ersion":3,"crs":"EPSG:4326"}"#,
            r#","feature_id":"f","event_id":"e","version":1.5,"crs":"#,
            r#","feature_id":"f","event_id":"e","version": 7,"crs":"#,
            r#","feature_id":"f","event_id":"e","version":99999999999999999999999,"#,
            r#","feature_id":"f"#,
        ] {
            assert_eq!(peeked(rest), None, "{rest}");
        }
        assert_eq!(peek_identity(b""), None);
        assert_eq!(peek_identity(br#"{"feature_id":"f","event_id":"e"}"#), None);
    }
}
