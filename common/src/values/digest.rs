//! Digest of the values of a GeoJSON body, whichever way they are written.
//!
//! These differences do not count:
//!
//! - white space, escapes, and the order of members;
//! - a member that is null, against none;
//! - the spelling of a number: `1`, `1.0` and `1e0`, or a double with more digits than it needs;
//! - the spelling of a time: trailing zeros, and the offset in which an instant is given;
//! - the members `id`, `bbox` and `crs` of a feature or geometry. The envelope has what they say.
//!
//! Snapshots store these digests, so the canonical form must not change.
//!
//! A release has the digest of [`Digest::of_row`], for which fewer values are equal.

use std::io::Write as _;

use geoclaim_geometry::geojson::Cursor;
use serde_json::value::RawValue;

use super::{
    PropertyValue, members,
    members::valid_members,
    numbers::{SAFE_DIGITS, significant, spells_double},
};
use crate::{Digest, digest::Digester};

/// Depth below which values are compared as text. Each level reads its text once more.
const DEPTH: usize = 32;

/// Number of bytes that are hashed at once.
const PIECE_BYTES: usize = 16 << 10;

/// Returns the digest of the values of a body. `has_place` is `false` if its geometry is null or empty,
/// which count as the same.
pub fn value_digest(body: &[u8], has_place: bool) -> Digest {
    CanonicalForm::digest(body, has_place, None).0
}

impl Digest {
    /// Returns the digest of a body as a row of a table. Unlike in [`value_digest`], nulls and the spelling
    /// of times count inside nested values, and that spelling also in the columns that are `verbatim`.
    ///
    /// Also returns whether the body has an object or a time in such a place. If it has none, the two
    /// digests are the same, and each body with this [`value_digest`] is the same row.
    #[doc(hidden)]
    pub fn of_row(body: &[u8], has_place: bool, verbatim: &[&str]) -> (Self, bool) {
        CanonicalForm::digest(body, has_place, Some(verbatim))
    }
}

/// Member of an envelope with a claim check. It has the result of [`properties_digest`] for the body.
pub const PROPERTIES_DIGEST: &str = "properties_digest";

/// Returns the digest of the values in the properties of a feature, as a string of JSON.
pub fn properties_digest(properties: Option<&[u8]>) -> String {
    let feature = [br#"{"properties":"#, properties.unwrap_or(b"null"), b"}"].concat();
    format!("\"{}\"", &value_digest(&feature, false).to_string()[..16])
}

/// What a value is in its body.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MemberRole {
    /// Its objects are features or geometries.
    GeoJson,
    /// The properties of a row.
    Columns,
    /// Its null members and the spelling of its times count.
    Exact,
    /// They do not.
    Loose,
}

/// Hashes values in a form that only equal values share.
struct CanonicalForm<'a> {
    digester: Digester,
    /// Bytes that are not hashed yet.
    piece: Vec<u8>,
    has_place: bool,
    /// Columns whose strings are no times. `None` for a feature of a stream.
    verbatim: Option<&'a [&'a str]>,
    /// Whether an object or a time had the role [`MemberRole::Exact`].
    has_exact: bool,
}

impl<'a> CanonicalForm<'a> {
    /// Returns the digest of a body, and whether it has an object or a time whose spelling counts.
    fn digest(body: &[u8], has_place: bool, verbatim: Option<&'a [&'a str]>) -> (Digest, bool) {
        let mut form = Self {
            digester: Digester::default(),
            piece: Vec::with_capacity((2 * body.len()).min(PIECE_BYTES)),
            has_place,
            verbatim,
            has_exact: false,
        };

        match str::from_utf8(body) {
            Ok(text) => form.value(
                text.trim_start_matches('\u{feff}').trim(),
                MemberRole::GeoJson,
                DEPTH,
            ),
            // The tag `?` marks bytes that have no canonical form, and are hashed as they are.
            Err(_) => form.token(b'?', body),
        }

        form.digester.update(&form.piece);
        (form.digester.finish(), form.has_exact)
    }

    /// Returns the role of a member of an object.
    fn role_of(&self, name: &str, json: &str, object: MemberRole) -> MemberRole {
        match (object, name) {
            (MemberRole::GeoJson, "geometry" | "geometries" | "features") => MemberRole::GeoJson,
            (MemberRole::GeoJson, "properties") if self.verbatim.is_some() => MemberRole::Columns,
            (MemberRole::GeoJson | MemberRole::Loose, _) => MemberRole::Loose,
            (MemberRole::Columns, _)
                if json.starts_with('"')
                    && !self.verbatim.is_some_and(|names| names.contains(&name)) =>
            {
                MemberRole::Loose
            }
            (MemberRole::Columns | MemberRole::Exact, _) => MemberRole::Exact,
        }
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.piece.extend_from_slice(bytes);
        if self.piece.len() >= PIECE_BYTES {
            self.digester.update(&self.piece);
            self.piece.clear();
        }
    }

    fn token(&mut self, kind: u8, bytes: &[u8]) {
        self.put(&[kind]);
        self.put(&(bytes.len() as u32).to_le_bytes());
        self.put(bytes);
    }

    fn value(&mut self, json: &str, role: MemberRole, depth: usize) {
        let added = match json.as_bytes().first() {
            Some(b'{') if depth > 0 => self.object(json, role, depth - 1),
            Some(b'[') if depth > 0 => self.list(json, role, depth - 1),
            Some(b'"') => self.string(json, role),
            Some(b'-' | b'0'..=b'9') => self.number(json),
            _ => None,
        };
        if added.is_none() {
            self.token(b'?', json.as_bytes());
        }
    }

    /// Adds the members that count, sorted by name. Returns `None` if the object is invalid.
    fn object(&mut self, json: &str, role: MemberRole, depth: usize) -> Option<()> {
        let mut members = valid_members(json)?;
        // Of two members with one name, the last counts.
        members.reverse();
        members.sort_by(|a, b| a.0.cmp(&b.0));
        members.dedup_by(|a, b| a.0 == b.0);

        let is_geojson = role == MemberRole::GeoJson;
        let is_exact = role == MemberRole::Exact;
        self.has_exact |= is_exact;
        // A feature or a geometry has no opening brace in the form that stored digests rely on.
        if !is_geojson {
            self.put(b"{");
        }
        let is_outermost = depth + 1 == DEPTH;

        for (name, value) in &members {
            if !is_exact && *value == "null" {
                continue;
            }
            match (is_geojson, &**name) {
                // The envelope has the bbox, the CRS and the id of the feature, so they do not
                // count.
                (true, "bbox" | "crs") => {}
                (true, "id") if is_outermost => {}
                (true, "geometry") if !self.has_place => {}
                (true, "properties") if has_only_nulls(value) => {}
                (true, "coordinates") if value.starts_with('[') => {
                    self.coordinates(value);
                }
                _ => {
                    self.token(b':', name.as_bytes());
                    self.value(value, self.role_of(name, value, role), depth);
                }
            }
        }

        self.put(b"}");
        Some(())
    }

    fn list(&mut self, json: &str, role: MemberRole, depth: usize) -> Option<()> {
        let elements: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        self.put(b"[");
        for element in elements {
            self.value(element.get(), role, depth);
        }
        self.put(b"]");
        Some(())
    }

    /// Adds nested lists of numbers, each as the double that it stands for.
    fn coordinates(&mut self, json: &str) {
        self.put(b"c");
        let bytes = json.as_bytes();
        let mut at = 0;
        while let Some(first) = bytes.get(at) {
            if ends_word(first) {
                if matches!(first, b'[' | b']') {
                    self.piece.push(*first);
                }
                at += 1;
                continue;
            }

            let mut cursor = Cursor::at(bytes, at);
            if let Ok(number) = cursor.number()
                && cursor.peek().as_ref().is_none_or(ends_word)
            {
                self.double(number);
                at = cursor.position();
                continue;
            }

            // The cursor reads only the numbers of strict JSON.
            let word_bytes = bytes[at..]
                .iter()
                .take_while(|byte| !ends_word(byte))
                .count();
            match json[at..at + word_bytes].parse::<f64>() {
                Ok(number) => self.double(number),
                Err(_) => self.token(b'?', &bytes[at..at + word_bytes]),
            }
            at += word_bytes;
        }
    }

    fn double(&mut self, number: f64) {
        let mut bytes = [b'd'; 9];
        // The sum has no negative zero.
        bytes[1..].copy_from_slice(&(number + 0.0).to_le_bytes());
        self.put(&bytes);
    }

    /// Adds a string without its escapes. A time gets one canonical spelling, unless its role is
    /// `Exact`. Returns `None` if the string is invalid.
    fn string(&mut self, json: &str, role: MemberRole) -> Option<()> {
        let decoded: String;
        let text = if json.contains('\\') {
            decoded = serde_json::from_str(json).ok()?;
            &decoded
        } else {
            json.get(1..json.len() - 1)?
        };

        let mut canonical_time = Vec::new();
        let written = match PropertyValue::of_string(text) {
            PropertyValue::Time(time) => write!(canonical_time, "{time}"),
            PropertyValue::Moment { time, zone: "" } => write!(canonical_time, "{time}"),
            PropertyValue::Moment { time, .. } => write!(canonical_time, "{time}Z"),
            _ => Ok(()),
        };

        let is_time = written.is_ok() && !canonical_time.is_empty();
        self.has_exact |= is_time && role == MemberRole::Exact;
        let is_respelled = is_time && role != MemberRole::Exact;
        self.token(
            b'"',
            if is_respelled {
                &canonical_time
            } else {
                text.as_bytes()
            },
        );
        Some(())
    }

    /// Adds a number as its nearest double if the text is a spelling of that double. Otherwise adds
    /// its exact digits, so that numbers which round to one double still differ. Returns `None` if
    /// the text cannot be parsed.
    fn number(&mut self, json: &str) -> Option<()> {
        let number: f64 = json.parse().ok()?;
        // A double keeps any 15 digits, unless the number overflows or underflows.
        if json.len() <= SAFE_DIGITS && number.is_normal() {
            self.double(number);
            return Some(());
        }

        let (digits, point) = significant(json)?;
        if spells_double(json, number) {
            self.double(number);
        } else {
            let sign = if json.starts_with('-') { "-" } else { "" };
            // The tag `n` marks the exact decimal number 0.DIGITS times 10 to the power of `point`.
            self.token(b'n', format!("{sign}{digits}e{point}").as_bytes());
        }
        Some(())
    }
}

/// Returns whether a byte ends a number in a list of coordinates.
#[inline]
fn ends_word(byte: &u8) -> bool {
    matches!(byte, b'[' | b']' | b',' | ..=b' ')
}

fn has_only_nulls(object: &str) -> bool {
    // Most objects show at once that they have a value.
    let first_value = object
        .as_bytes()
        .array_windows()
        .position(|pair| pair == b"\":")
        .map(|at| object[at + 2..].trim_start());
    let may_be_empty =
        first_value.is_none_or(|value| value.starts_with("null")) || object.contains('\\');
    may_be_empty
        && members(object)
            .is_some_and(|members| members.iter().all(|(_, value)| value.get() == "null"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_property(value: &str) -> Digest {
        let body = format!(r#"{{"type":"Feature","geometry":null,"properties":{{"a":{value}}}}}"#);
        value_digest(body.as_bytes(), false)
    }

    #[test]
    fn only_the_spellings_of_one_value_have_one_digest() {
        let values: [&[&str]; 27] = [
            &["1", "1.0", "1e0", "10E-1", "1.00000000000000000000"],
            &["0", "-0", "-0.0", "0e99"],
            &["1e-999"],
            &["1e999", "10e998"],
            &["0.1", "0.10000000000000001", "0.10000000000000000555"],
            &["0.10000000000000002"],
            &["0.100000000000000001"],
            &[
                "9007199254740992",
                "9007199254740992.0",
                "9.007199254740992e15",
            ],
            &["9007199254740993", "9007199254740993.0"],
            &["-9007199254740993"],
            &["4611686018427387904", "4.611686018427388e18"],
            &["4611686018427388000"],
            &[r#""1""#, r#""\u0031""#],
            &[r#""01""#],
            &["true"],
            &[r#""true""#],
            &["null"],
            &["{}", r#"{"b":null}"#],
            &[r#"{"b":1,"id":[2]}"#, r#"{ "id" : [ 2.0 ], "b":0, "b":1 }"#],
            &[r#"{"b":1}"#],
            &["[]"],
            &["[null]"],
            &["[[1],2]"],
            &["[[1,2]]"],
            &[
                r#""2024-05-01T12:00:00.120Z""#,
                r#""2024-05-01T14:00:00.12+02:00""#,
            ],
            &[
                r#""2024-05-01T12:00:00.12""#,
                r#""2024-05-01 12:00:00.120000""#,
            ],
            &[r#""2024-05-01T12:00:00.120000001""#],
        ];

        let mut seen = std::collections::HashSet::new();
        for spellings in values {
            assert!(seen.insert(of_property(spellings[0])), "{spellings:?}");
            for spelling in spellings {
                assert_eq!(
                    of_property(spelling),
                    of_property(spellings[0]),
                    "{spelling}"
                );
            }
        }
    }

    #[test]
    fn a_feature_is_its_geometry_its_properties_and_its_foreign_members() {
        let digest_of = |text: &str| value_digest(text.as_bytes(), true);
        let point = r#"{"type":"Feature","geometry":{"type":"Point","coordinates":[8,47.1]}}"#;
        let same = r#"{ "id": 7, "bbox": [0, 0, 9, 50], "properties": {"a\":": null},
            "geometry": {"coordinates": [ 8.0, 47.100000000000001 ], "type": "Point"}, "type": "Feature" }"#;
        assert_eq!(digest_of(point), digest_of(same));

        for (from, to) in [
            ("47.1", "47.10000000000001"),
            ("47.1", "47.1,0"),
            ("\"Point\"", "\"MultiPoint\""),
            ("}}", r#"},"title":"a"}"#),
            ("}}", r#"},"properties":{"id":7}}"#),
        ] {
            assert_ne!(
                digest_of(point),
                digest_of(&point.replace(from, to)),
                "{to}"
            );
        }
    }

    #[test]
    fn the_canonical_form_is_that_of_stored_snapshots() {
        let form = b":\x0a\0\0\0properties{:\x01\0\0\0ad\0\0\0\0\0\0\xf0\x3f}:\x04\0\0\0type\"\x07\0\0\0Feature}";
        assert_eq!(of_property("1"), Digest::of(form));
    }
}
