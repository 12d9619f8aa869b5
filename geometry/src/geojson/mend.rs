//! Finds the small flaws that GDAL reads and [`scan`](super::scan) rejects, and corrects them.
//!
//! Only a rejected text needs this second pass, so valid input keeps its bytes and its speed.

use std::{borrow::Cow, ops::Range};

use super::{
    Cursor, ScanError, ScanResult,
    cursor::{HIGH_SURROGATES, LOW_SURROGATES},
};
use crate::limits;

/// Largest amount by which rounding moves a latitude beyond a pole, in degrees (about a metre).
const POLE_DEGREES: f64 = 1e-5;

/// Words that Python and JavaScript write for numbers that JSON does not have.
const NOT_FINITE: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];

/// The escape for U+FFFD.
const REPLACEMENT: &str = r"\ufffd";

/// A flaw that can be corrected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Flaw {
    /// NaN or an infinite number outside the coordinates. It becomes null.
    NotFinite,
    /// A height or a measure that is null, not finite or "no data". The position ends before it.
    MissingOrdinate,
    /// A latitude that rounding has moved beyond a pole. It becomes the pole.
    BeyondPole,
    /// An empty list as `properties`, which PHP writes. It becomes an empty object.
    ListOfProperties,
    /// Half of a surrogate pair in a text, as a limit on its length leaves it. It becomes U+FFFD.
    CutCharacter,
}

/// The corrections of a text.
#[derive(Clone, Debug, Default)]
pub struct Mending {
    edits: Vec<(Range<usize>, String)>,
    flaws: Vec<Flaw>,
    crs_members: Vec<Range<usize>>,
}

impl Mending {
    /// Finds the flaws of one or more GeoJSON objects, up to the first error that has no
    /// correction.
    ///
    /// ```
    /// use geoclaim_geometry::geojson::Mending;
    ///
    /// let text = br#"{"type":"Feature","properties":{"depth":NaN},"geometry":null}"#;
    /// let mended = Mending::of(text).apply(text).unwrap();
    /// assert_eq!(mended, br#"{"type":"Feature","properties":{"depth":null},"geometry":null}"#);
    /// ```
    pub fn of(text: &[u8]) -> Self {
        // The cursor refuses half of a pair. Its replacement has the same length, so all offsets stay.
        let halves = halves_of_pairs(text);
        let mut readable = Cow::Borrowed(text);
        for half in &halves {
            readable.to_mut()[half.clone()].copy_from_slice(REPLACEMENT.as_bytes());
        }

        let mut search = FlawSearch {
            cursor: Cursor::after_byte_order_mark(&readable),
            mending: Self::default(),
        };
        for half in halves {
            search.add(Flaw::CutCharacter, half, REPLACEMENT);
        }
        loop {
            search.cursor.skip_whitespace();
            if search.value(ValuePlace::GeoJson, 0).is_err() {
                return search.mending;
            }
        }
    }

    /// Returns each kind of flaw that was found, once.
    pub fn flaws(&self) -> &[Flaw] {
        &self.flaws
    }

    /// Returns the values of all `crs` members of GeoJSON objects.
    pub fn crs_members(&self) -> &[Range<usize>] {
        &self.crs_members
    }

    /// Also replaces one of the [`crs_members`](Self::crs_members).
    pub fn replace(&mut self, member: Range<usize>, text: String) {
        self.edits.push((member, text));
    }

    /// Returns the corrected text; `None` if there is nothing to correct.
    pub fn apply(&mut self, text: &[u8]) -> Option<Vec<u8>> {
        if self.edits.is_empty() {
            return None;
        }
        self.edits.sort_by_key(|(range, _)| range.start);

        let mut mended = Vec::with_capacity(text.len());
        let mut copied = 0;
        for (range, replacement) in &self.edits {
            mended.extend(text.get(copied..range.start)?);
            mended.extend(replacement.as_bytes());
            copied = range.end;
        }
        mended.extend(text.get(copied..)?);
        Some(mended)
    }
}

/// Returns the escapes of the surrogates that lack their partner.
fn halves_of_pairs(text: &[u8]) -> Vec<Range<usize>> {
    let is_among = |units: Range<u32>, at: usize| {
        let digits = text
            .get(at..at + 6)
            .and_then(|escape| escape.strip_prefix(br"\u"));
        digits
            .and_then(|digits| u32::from_str_radix(str::from_utf8(digits).ok()?, 16).ok())
            .is_some_and(|unit| units.contains(&unit))
    };

    let mut halves = Vec::new();
    let mut at = 0;
    while at < text.len() {
        if text[at] != b'\\' {
            at += 1;
        } else if is_among(HIGH_SURROGATES, at) && is_among(LOW_SURROGATES, at + 6) {
            at += 12;
        } else {
            if is_among(HIGH_SURROGATES.start..LOW_SURROGATES.end, at) {
                halves.push(at..at + 6);
            }
            at += 2;
        }
    }
    halves
}

/// What a value is a part of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValuePlace {
    GeoJson,
    Coordinates,
    Other,
}

struct FlawSearch<'a> {
    cursor: Cursor<'a>,
    mending: Mending,
}

impl FlawSearch<'_> {
    fn add(&mut self, flaw: Flaw, range: Range<usize>, replacement: &str) {
        self.mending.edits.push((range, replacement.to_owned()));
        if !self.mending.flaws.contains(&flaw) {
            self.mending.flaws.push(flaw);
        }
    }

    fn value(&mut self, place: ValuePlace, depth: usize) -> ScanResult<()> {
        let start = self.cursor.position();
        if depth > 2 * limits::JSON_DEPTH {
            return Err(ScanError::new(start, "too deep"));
        }

        match self.cursor.peek() {
            Some(b'{') => self.object(place, depth),
            Some(b'[') => self.array(place, depth),
            _ => {
                if place == ValuePlace::Other && self.skip_not_finite() {
                    self.add(Flaw::NotFinite, start..self.cursor.position(), "null");
                    return Ok(());
                }
                self.cursor.skip_value()
            }
        }
    }

    fn array(&mut self, place: ValuePlace, depth: usize) -> ScanResult<()> {
        if !self.cursor.open_array("an array")? {
            return Ok(());
        }
        if place == ValuePlace::Coordinates && self.cursor.peek() != Some(b'[') {
            return self.position();
        }

        loop {
            self.value(place, depth + 1)?;
            if !self.cursor.next_element()? {
                return Ok(());
            }
        }
    }

    fn object(&mut self, place: ValuePlace, depth: usize) -> ScanResult<()> {
        self.cursor.open_object()?;
        while let Some(key) = self.cursor.next_key()? {
            let start = self.cursor.position();
            // Names have a meaning only in GeoJSON objects, and not within properties.
            let name = if place == ValuePlace::GeoJson {
                self.cursor.key_text(&key)
            } else {
                None
            };

            let mut lookahead = self.cursor.clone();
            match name.as_deref() {
                Some("geometry" | "geometries" | "features") => self.value(place, depth + 1)?,
                Some("coordinates") => self.value(ValuePlace::Coordinates, depth + 1)?,
                Some("crs") => {
                    self.cursor.skip_value()?;
                    self.mending.crs_members.push(start..self.cursor.position());
                }
                Some("properties") if lookahead.open_array("an array") == Ok(false) => {
                    self.cursor = lookahead;
                    self.add(Flaw::ListOfProperties, start..self.cursor.position(), "{}");
                }
                _ => self.value(ValuePlace::Other, depth + 1)?,
            }
        }
        Ok(())
    }

    /// Reads a position, from behind its opening bracket.
    fn position(&mut self) -> ScanResult<()> {
        self.cursor.number()?;
        if !self.cursor.next_element()? {
            return Ok(());
        }

        let start = self.cursor.position();
        let latitude = self.cursor.number()?;
        let mut valid_end = self.cursor.position();
        if latitude.abs() > 90.0 && latitude.abs() <= 90.0 + POLE_DEGREES {
            let pole = if latitude < 0.0 { "-90" } else { "90" };
            self.add(Flaw::BeyondPole, start..valid_end, pole);
        }

        let mut has_gap = false;
        while self.cursor.next_element()? {
            if self.skip_not_finite() {
                has_gap = true;
            } else if self.cursor.peek() == Some(b'n') {
                self.cursor.skip_value()?;
                has_gap = true;
            } else {
                has_gap |= limits::is_no_data(self.cursor.number()?);
            }
            if !has_gap {
                valid_end = self.cursor.position();
            }
        }
        if has_gap {
            let end = self.cursor.position() - 1;
            self.add(Flaw::MissingOrdinate, valid_end..end, "");
        }
        Ok(())
    }

    /// Moves over a number that is not finite. Returns `false` and stays for any other value.
    fn skip_not_finite(&mut self) -> bool {
        let start = self.cursor.position();
        let rest = &self.cursor.bytes()[start..];
        if let Some(word) = NOT_FINITE.iter().find(|word| rest.starts_with(word)) {
            self.cursor.move_to(start + word.len());
            return true;
        }
        let is_infinite = self.cursor.number().is_ok_and(f64::is_infinite);
        if !is_infinite {
            self.cursor.move_to(start);
        }
        is_infinite
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mended(text: &str) -> Option<String> {
        let mended = Mending::of(text.as_bytes()).apply(text.as_bytes());
        mended.map(|text| String::from_utf8(text).unwrap())
    }

    #[test]
    fn each_flaw_is_corrected_where_it_stands() {
        for (text, expected) in [
            (
                r#"{"properties":{"a":[NaN,-Infinity,1e400,"NaN"],"coordinates":Infinity}}"#,
                r#"{"properties":{"a":[null,null,null,"NaN"],"coordinates":null}}"#,
            ),
            (
                r#"{"coordinates":[[1,2,null],[1,2,3,NaN ],[1,2,null,4],[1,2,3,4]]}"#,
                r#"{"coordinates":[[1,2],[1,2,3],[1,2],[1,2,3,4]]}"#,
            ),
            (
                r#"{"geometry":{"coordinates":[0,-90.00000000000001]},"properties":[ ]}"#,
                r#"{"geometry":{"coordinates":[0,-90]},"properties":{}}"#,
            ),
            (
                r#"{"coordinates":[[1,2,-1.7976931348623157e308],[1,2,3,-1e39]]}"#,
                r#"{"coordinates":[[1,2],[1,2,3]]}"#,
            ),
            (
                r#"{"properties":{"\udf0a":"\ud83c\ud83c\udf0a \\ud83c \ud83c","a":NaN}}"#,
                r#"{"properties":{"\ufffd":"\ufffd\ud83c\udf0a \\ud83c \ufffd","a":null}}"#,
            ),
        ] {
            assert_eq!(mended(text).as_deref(), Some(expected));
        }
    }

    #[test]
    fn what_would_move_a_feature_is_not_corrected() {
        for text in [
            r#"{"coordinates":[NaN,2]}"#,
            r#"{"coordinates":[1,null]}"#,
            r#"{"coordinates":[1,90.001]}"#,
            r#"{"properties":[1]}"#,
            r#"{"properties":{"properties":[]}}"#,
        ] {
            assert_eq!(mended(text), None, "{text}");
        }
        assert_eq!(mended(&"[".repeat(100_000)), None);
    }

    #[test]
    fn a_property_named_crs_is_no_member() {
        let text = br#"{"properties":{"crs":1},"geometry":{"crs":2}}"#;
        let mending = Mending::of(text);
        let [member] = mending.crs_members() else {
            panic!("{mending:?}");
        };
        assert_eq!(&text[member.clone()], b"2");
    }
}
