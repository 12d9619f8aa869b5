//! Members of an envelope as raw JSON, by name.

use std::borrow::Cow;

use geoclaim_geometry::geojson::{Cursor, ScanError};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use crate::Fault;

/// Members that can contain an inline body.
const BODIES: [&str; 3] = ["geometry", "geojson", "data"];

/// How an inline body is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BodyCheck {
    /// Check that the body is valid JSON.
    Json,
    /// Only find the end of the body. The caller measures it later, which checks it.
    Later,
}

impl BodyCheck {
    /// Returns whether a text that begins with a brace passes this check, and has nothing after its object.
    pub(super) fn is_one_object(self, text: &str) -> bool {
        match self {
            Self::Json => serde_json::from_str::<&RawValue>(text)
                .is_ok_and(|raw| raw.get().len() == text.len()),
            Self::Later => {
                let mut cursor = Cursor::at(text.as_bytes(), 0);
                cursor.skip_object_unchecked().is_ok() && cursor.position() == text.len()
            }
        }
    }
}

/// Names and raw values.
type RawMembers<'a> = Vec<(Cow<'a, str>, &'a [u8])>;

/// Members of a JSON object.
pub(super) struct EnvelopeMembers<'a>(RawMembers<'a>);

impl<'a> EnvelopeMembers<'a> {
    /// Reads the value of a record.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](crate::FaultKind::Malformed) if the value is not a JSON object, or
    /// has a member twice.
    pub(super) fn read(value: &'a [u8], check: BodyCheck) -> Result<Self, Fault> {
        let members = read(value, check)?;
        match duplicate(&members) {
            Some(name) => Err(invalid(&format!("duplicate member {name:?}"))),
            None => Ok(Self(members)),
        }
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|(member, _)| member == name)
    }

    /// Returns the raw value of a member.
    pub(super) fn get(&self, name: &str) -> Option<&'a [u8]> {
        self.index_of(name).map(|index| self.0[index].1)
    }

    /// Returns whether a member is present and not null.
    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some_and(|raw| raw != b"null")
    }

    /// Removes a member and returns its raw value.
    pub(super) fn remove(&mut self, name: &str) -> Option<&'a [u8]> {
        self.index_of(name).map(|index| self.0.swap_remove(index).1)
    }

    /// Adds a member, or replaces its value.
    pub(super) fn insert(&mut self, name: &'static str, raw: &'a [u8]) {
        self.remove(name);
        self.0.push((name.into(), raw));
    }

    /// Removes a member and returns its value. Returns `None` for a missing member and for null.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](crate::FaultKind::Malformed) if the value has another type.
    pub(super) fn take<T: DeserializeOwned>(
        &mut self,
        name: &str,
        expected: &str,
    ) -> Result<Option<T>, Fault> {
        match self.remove(name) {
            Some(raw) => parse(raw, name, expected),
            None => Ok(None),
        }
    }

    /// Removes a member and returns its text. Returns `None` for a missing member and for null.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](crate::FaultKind::Malformed) if the value is not a string.
    pub(super) fn take_text(
        &mut self,
        name: &str,
        expected: &str,
    ) -> Result<Option<Cow<'a, str>>, Fault> {
        let Some(raw) = self.remove(name) else {
            return Ok(None);
        };
        let quoted = raw
            .strip_prefix(b"\"")
            .and_then(|raw| raw.strip_suffix(b"\""));
        // Most strings have no escapes, so their text is a part of the value.
        let plain = quoted.filter(|text| memchr::memchr(b'\\', text).is_none());
        match plain.and_then(|text| std::str::from_utf8(text).ok()) {
            Some(text) => Ok(Some(text.into())),
            None => Ok(parse::<Option<String>>(raw, name, expected)?.map(Cow::Owned)),
        }
    }

    /// Returns the remaining members.
    pub(super) fn into_rest(self) -> impl Iterator<Item = (String, String)> {
        self.0
            .into_iter()
            .map(|(name, raw)| (name.into_owned(), String::from_utf8_lossy(raw).into_owned()))
    }
}

fn parse<T: DeserializeOwned>(raw: &[u8], name: &str, expected: &str) -> Result<T, Fault> {
    serde_json::from_slice(raw).map_err(|_| Fault::malformed(message!("{name} must be {expected}")))
}

/// Returns a name that two members have.
fn duplicate<'m>(members: &'m RawMembers<'_>) -> Option<&'m str> {
    // For few members, comparing all pairs needs no allocation.
    if members.len() <= 16 {
        let has_duplicate = members
            .iter()
            .enumerate()
            .any(|(index, (name, _))| members[..index].iter().any(|(earlier, _)| earlier == name));
        if !has_duplicate {
            return None;
        }
    }

    let mut names: Vec<&str> = members.iter().map(|(name, _)| &**name).collect();
    names.sort_unstable();
    names
        .windows(2)
        .find(|pair| pair[0] == pair[1])
        .map(|pair| pair[0])
}

fn invalid(problem: &str) -> Fault {
    Fault::malformed(message!("invalid envelope: {problem}"))
}

fn scan_fault(error: ScanError) -> Fault {
    invalid(&error.to_string())
}

/// Returns the members of a JSON object in their order, also those with the same name.
fn read(value: &[u8], check: BodyCheck) -> Result<RawMembers<'_>, Fault> {
    let mut members = Vec::with_capacity(16);
    let mut cursor = Cursor::at(value, 0);
    cursor.skip_whitespace();
    cursor.open_object().map_err(scan_fault)?;

    while let Some(key) = cursor.next_key().map_err(scan_fault)? {
        let name = cursor.key_text(&key).unwrap_or_default();
        let start = cursor.position();
        let is_body = cursor.peek() == Some(b'{') && BODIES.contains(&&*name);
        if is_body && check == BodyCheck::Later {
            cursor.skip_object_unchecked().map_err(scan_fault)?;
        } else if is_body || cursor.skip_value().is_err() {
            // serde_json validates a body, and any other value that the cursor rejects.
            // The cursor rejects half a surrogate pair, which other producers write into
            // members of their own.
            let mut rest = serde_json::Deserializer::from_slice(&value[start..]);
            let raw = <&RawValue>::deserialize(&mut rest)
                .map_err(|error| invalid(&format!("{name}: {error}")))?;
            cursor.move_to(start + raw.get().len());
        }
        members.push((name, &value[start..cursor.position()]));
    }

    cursor.finish("envelope").map_err(scan_fault)?;
    Ok(members)
}
