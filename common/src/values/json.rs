//! Writes values as JSON.

use std::{borrow::Cow, collections::BTreeMap, io::Write as _};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use jiff::{SignedDuration, civil::DateTime};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{
    cell::Cell,
    numbers::{not_finite, shortest, without_last_zeros},
    times::{DAY, SECOND, TimeStyle},
};
use crate::values::members;

/// Depth below which JSON keeps its text.
const DEPTH: usize = 32;

/// How values are written. Ids from content depend on the first three, so these must not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Spelling {
    /// Bytes are Base64, and a decimal is text if a double would lose digits.
    #[default]
    Plain,
    /// As GDAL writes a layer: bytes are hexadecimal, and a float has eight digits.
    Layer,
    /// As `Plain`, but a time that RFC 3339 lacks is a number.
    Parquet,
    /// Equal values get the same text: members are sorted, and `1.0` is `1`. A decimal is a number.
    Copy,
    /// As `Copy`, but NaN, infinity and the sign of zero are written too. That is no JSON.
    Digest,
}

/// Writer of values. It remembers what JSON could not carry.
#[derive(Debug, Default)]
pub struct JsonWriter {
    spelling: Spelling,
    /// Whether NaN or an infinite number has become null.
    pub has_not_finite: bool,
    /// Whether bytes have become text.
    pub has_bytes: bool,
}

fn put(value: &(impl Serialize + ?Sized), to: &mut Vec<u8>) {
    // Writing to memory cannot fail.
    let _ = serde_json::to_writer(to, value);
}

impl Cell<'_> {
    /// Appends the value as JSON on one line, in the plain spelling.
    pub fn write(&self, to: &mut Vec<u8>) {
        JsonWriter::default().write(self, to);
    }
}

impl JsonWriter {
    /// Creates a writer.
    pub fn new(spelling: Spelling) -> Self {
        Self {
            spelling,
            ..Self::default()
        }
    }

    /// Returns a value as JSON.
    pub fn text(&mut self, value: &Cell<'_>) -> String {
        let mut json = Vec::new();
        self.write(value, &mut json);
        String::from_utf8(json).unwrap_or_default()
    }

    /// Appends a value as JSON on one line.
    pub fn write(&mut self, value: &Cell<'_>, to: &mut Vec<u8>) {
        match value {
            Cell::Null => to.extend(b"null"),
            Cell::Boolean(truth) => put(truth, to),
            Cell::Whole(number) => match i64::try_from(*number) {
                Ok(short) => put(&short, to),
                Err(_) => put(number, to),
            },
            Cell::Single(number) if self.spelling == Spelling::Layer => {
                self.real(gdal_digits(*number), to);
            }
            Cell::Single(number) => self.real((*number).into(), to),
            Cell::Real(number) => self.real(*number, to),
            Cell::Decimal(digits) => match not_finite(digits) {
                Some(number) => self.real(number, to),
                None if self.is_canonical() => to.extend(shortest(digits).as_bytes()),
                None => put(&decimal(digits), to),
            },
            Cell::Text(text) => put(text, to),
            Cell::Bytes(bytes) => self.bytes(bytes, to),
            Cell::Date(_) | Cell::Time(_) | Cell::Moment { .. } => self.time(value, to),
            Cell::Json(json) if self.is_canonical() => canonical(json, DEPTH, to),
            Cell::Json(json) => compact(json, to),
            #[cfg(feature = "arrow")]
            Cell::Nested(..) => self.nested(value, to),
        }
    }

    fn is_canonical(&self) -> bool {
        matches!(self.spelling, Spelling::Copy | Spelling::Digest)
    }

    fn real(&mut self, number: f64, to: &mut Vec<u8>) {
        let is_unusual = !number.is_finite() || (number == 0.0 && number.is_sign_negative());
        if is_unusual && self.spelling == Spelling::Digest {
            let _ = write!(to, "{number:?}");
            return;
        }
        self.has_not_finite |= !number.is_finite();
        let start = to.len();
        put(&number, to);
        let is_shortest = (1e-4..1e14).contains(&number.abs()) && !to.ends_with(b".0");
        if self.is_canonical() && !is_shortest {
            let written = to.split_off(start);
            to.extend(shortest(&String::from_utf8_lossy(&written)).as_bytes());
        }
    }

    fn bytes(&mut self, bytes: &[u8], to: &mut Vec<u8>) {
        self.has_bytes = true;
        to.push(b'"');
        if self.spelling == Spelling::Layer {
            let digit = |half: u8| b"0123456789ABCDEF"[usize::from(half)];
            to.extend(bytes.iter().flat_map(|it| [digit(it >> 4), digit(it & 15)]));
        } else {
            to.extend(BASE64_STANDARD.encode(bytes).as_bytes());
        }
        to.push(b'"');
    }

    fn time(&self, value: &Cell<'_>, to: &mut Vec<u8>) {
        if self.spelling == Spelling::Parquet
            && let Some(json) = unusual_time(value)
        {
            return put(&json, to);
        }
        to.push(b'"');
        value.write_time(TimeStyle::Plain, to);
        to.push(b'"');
    }

    #[cfg(feature = "arrow")]
    fn nested(&mut self, value: &Cell<'_>, to: &mut Vec<u8>) {
        if let Some(elements) = value.elements() {
            to.push(b'[');
            for (number, element) in elements.enumerate() {
                to.extend((number > 0).then_some(b','));
                self.inner(&element, to);
            }
            to.push(b']');
        } else if let Some(members) = value.members() {
            self.object(members.map(|(name, it)| (name.into(), it)).collect(), to);
        } else if let Some(pairs) = value.entries() {
            let mut entries = Vec::new();
            for (key, value) in pairs {
                let key = self.text(&key);
                let name = text_of(&key).map_or_else(|| key.clone(), Cow::into_owned);
                entries.push((name.into(), value));
            }
            self.object(entries, to);
        }
    }

    #[cfg(feature = "arrow")]
    fn object(&mut self, mut members: Vec<(Cow<'_, str>, Cell<'_>)>, to: &mut Vec<u8>) {
        // Of two members with one name, JSON has the last.
        members.reverse();
        members.sort_by(|a, b| a.0.cmp(&b.0));
        members.dedup_by(|a, b| self.spelling != Spelling::Digest && a.0 == b.0);
        to.push(b'{');
        for (number, (name, value)) in members.iter().enumerate() {
            to.extend((number > 0).then_some(b','));
            put(name, to);
            to.push(b':');
            self.inner(value, to);
        }
        to.push(b'}');
    }

    #[cfg(feature = "arrow")]
    fn inner(&mut self, value: &Cell<'_>, to: &mut Vec<u8>) {
        match value {
            Cell::Json(json) if self.spelling == Spelling::Parquet => {
                match serde_json::from_str::<serde_json::Value>(json) {
                    Ok(parsed) => put(&parsed, to),
                    Err(_) => put(json, to),
                }
            }
            _ => self.write(value, to),
        }
    }
}

/// Returns how a stream has a time of Parquet that RFC 3339 lacks.
fn unusual_time(value: &Cell<'_>) -> Option<serde_json::Value> {
    if let Cell::Time(nanos) = value {
        let seconds = || SignedDuration::from_nanos(*nanos).as_secs_f64().into();
        return (!(0..=DAY).contains(nanos)).then(seconds);
    }
    let nanos = value
        .instant()
        .filter(|it| it.unsigned_abs() != i128::MAX.unsigned_abs())?;
    let seconds = (nanos / i128::from(SECOND)) as i64;
    let since = SignedDuration::new(seconds, (nanos % i128::from(SECOND)) as i32);
    let time = DateTime::constant(1970, 1, 1, 0, 0, 0, 0).checked_add(since);
    Some(match (value, time) {
        (_, Ok(time)) if time.year() >= 0 => return None,
        (Cell::Date(_), Ok(time)) => time.date().to_string().into(),
        (Cell::Date(days), Err(_)) => (*days).into(),
        (Cell::Moment { is_utc: true, .. }, Ok(time)) => format!("{time}Z").into(),
        (_, Ok(time)) => time.to_string().into(),
        (_, Err(_)) => seconds.into(),
    })
}

/// Converts the text of a decimal to a number, unless that would lose digits.
pub fn decimal(text: &str) -> serde_json::Value {
    if let Ok(whole) = text.parse::<i64>() {
        return whole.into();
    }
    let is_kept = |number: &f64| number.to_string() == without_last_zeros(text);
    let number = text.parse().ok().filter(is_kept);
    number.map_or_else(|| text.into(), Into::into)
}

/// Returns a number of 32 bits with the digits that GDAL prints: eight, unless these lose it or end in noise.
pub fn gdal_digits(number: f32) -> f64 {
    let eight = format!("{number:.7e}");
    let is_good =
        eight.parse() == Ok(number) && !eight.contains("00000") && !eight.contains("99999");
    let text = if is_good {
        eight
    } else {
        format!("{number:e}")
    };
    text.parse().unwrap_or(number.into())
}

/// Returns the content of a JSON string.
pub(super) fn text_of(json: &str) -> Option<Cow<'_, str>> {
    match json.strip_prefix('"')?.strip_suffix('"')? {
        plain if !plain.contains('\\') => Some(plain.into()),
        _ => serde_json::from_str::<String>(json).ok().map(Cow::from),
    }
}

/// Appends JSON without its white space.
fn compact(json: &str, to: &mut Vec<u8>) {
    let mut is_text = false;
    let mut is_escaped = false;
    for byte in json.bytes() {
        if is_text || !byte.is_ascii_whitespace() {
            to.push(byte);
        }
        is_text ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
    }
}

fn canonical(json: &str, depth: usize, to: &mut Vec<u8>) {
    let json = json.trim_ascii();
    match json.as_bytes().first() {
        Some(b'{') if depth > 0 => {
            let Some(members) = members(json) else {
                return to.extend(json.as_bytes());
            };
            // Of two members with one name, the last counts.
            to.push(b'{');
            for (at, (name, value)) in BTreeMap::from_iter(members).into_iter().enumerate() {
                to.extend((at > 0).then_some(b','));
                put(&name, to);
                to.push(b':');
                canonical(value.get(), depth - 1, to);
            }
            to.push(b'}');
        }
        Some(b'[') if depth > 0 => {
            let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(json) else {
                return to.extend(json.as_bytes());
            };
            to.push(b'[');
            for (at, element) in elements.into_iter().enumerate() {
                to.extend((at > 0).then_some(b','));
                canonical(element.get(), depth - 1, to);
            }
            to.push(b']');
        }
        Some(b'"') => match text_of(json).filter(|_| json.contains('\\')) {
            Some(text) => put(&text, to),
            None => to.extend(json.as_bytes()),
        },
        _ => to.extend(shortest(json).as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_get_one_form() {
        let nested = r#"{ "b": [1.0, 2.50, 1e2, 9007199254740993], "a": "\u00e4", "c": null }"#;
        let form = r#"{"a":"ä","b":[1,2.5,100,9007199254740993],"c":null}"#;
        let mut writer = JsonWriter::new(Spelling::Copy);
        assert_eq!(writer.text(&Cell::Json(nested.into())), form);
        assert_eq!(writer.text(&Cell::Real(7.0)), "7");
    }

    #[test]
    fn json_loses_only_the_white_space_between_its_values() {
        let json = Cell::Json("{ \"a \\\\\" : [\"b \\\" c\",\n 1] }".into());
        let written = JsonWriter::default().text(&json);
        assert_eq!(written, r#"{"a \\":["b \" c",1]}"#);
    }
}
