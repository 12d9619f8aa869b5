//! A validating cursor over JSON text. It moves over one token or value at a time and never
//! allocates.

use std::{borrow::Cow, ops::Range};

use super::{ScanError, ScanResult, number, plain::plain_length};
use crate::limits;

/// Code units of UTF-16 that begin a pair.
pub(super) const HIGH_SURROGATES: Range<u32> = 0xd800..0xdc00;

/// Code units of UTF-16 that end a pair.
pub(super) const LOW_SURROGATES: Range<u32> = 0xdc00..0xe000;

/// A position in JSON text.
#[derive(Clone, Debug)]
pub struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
    /// Whether the next member is the first one of its object.
    first: bool,
}

/// The name of a member, as the range between its quotes, and whether it has an escape.
#[derive(Clone, Debug)]
pub struct Key {
    range: Range<usize>,
    has_escape: bool,
}

impl<'a> Cursor<'a> {
    /// Creates a cursor at byte `at` of `bytes`.
    #[inline]
    pub fn at(bytes: &'a [u8], at: usize) -> Self {
        Self {
            bytes,
            at,
            first: true,
        }
    }

    /// Creates a cursor at the start of `bytes`, or behind their byte order mark.
    #[inline]
    pub(super) fn after_byte_order_mark(bytes: &'a [u8]) -> Self {
        let start = if bytes.starts_with(b"\xef\xbb\xbf") {
            3
        } else {
            0
        };
        Self::at(bytes, start)
    }

    /// Returns the byte offset.
    #[inline]
    pub fn position(&self) -> usize {
        self.at
    }

    /// Returns all bytes.
    pub(super) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Moves to a byte offset where a value begins.
    #[inline]
    pub fn move_to(&mut self, at: usize) {
        self.at = at;
    }

    /// Returns the byte at the cursor, or `None` at the end.
    #[inline]
    pub fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    /// Moves over white space.
    #[inline]
    pub fn skip_whitespace(&mut self) {
        while let Some(b' ' | b'\n' | b'\r' | b'\t') = self.peek() {
            self.at += 1;
        }
    }

    /// Creates an error that names what was expected and what is at the cursor.
    #[cold]
    pub(super) fn expected(&self, what: &str) -> ScanError {
        let found = match self.peek() {
            None => "the end of the text".to_owned(),
            Some(b'N') if self.bytes[self.at..].starts_with(b"NaN") => {
                "NaN, which is not JSON".to_owned()
            }
            Some(b'I') if self.bytes[self.at..].starts_with(b"Infinity") => {
                "Infinity, which is not JSON".to_owned()
            }
            Some(byte) if byte.is_ascii_graphic() => format!("'{}'", char::from(byte)),
            Some(byte) => format!("byte 0x{byte:02x}"),
        };
        ScanError::new(self.at, format!("expected {what}, found {found}"))
    }

    /// Moves over `byte`. Returns an error that expects `what` if another byte is there.
    #[inline]
    pub(super) fn take(&mut self, byte: u8, what: &str) -> ScanResult<()> {
        if self.peek() != Some(byte) {
            return Err(self.expected(what));
        }
        self.at += 1;
        Ok(())
    }

    /// Moves into an object.
    #[inline]
    pub fn open_object(&mut self) -> ScanResult<()> {
        self.take(b'{', "an object")?;
        self.first = true;
        Ok(())
    }

    /// Moves to the value of the next member of an object and returns the name of the member. After
    /// the last member, moves out of the object and returns `None`.
    pub fn next_key(&mut self) -> ScanResult<Option<Key>> {
        self.skip_whitespace();
        if self.peek() == Some(b'}') {
            self.at += 1;
            self.first = false;
            return Ok(None);
        }

        if !self.first {
            self.take(b',', "',' or '}'")?;
            self.skip_whitespace();
        }

        let key = self.quoted()?;
        self.skip_whitespace();
        self.take(b':', "':'")?;
        self.skip_whitespace();
        self.first = false;
        Ok(Some(key))
    }

    /// Returns whether the name of a member is `name`, after decoding its escapes.
    #[inline]
    pub fn key_is(&self, key: &Key, name: &str) -> bool {
        *self.key_bytes(key) == *name.as_bytes()
    }

    /// Returns the bytes of [`Cursor::key_text`], without checking their UTF-8 once more.
    #[inline]
    pub(super) fn key_bytes(&self, key: &Key) -> Cow<'a, [u8]> {
        if key.has_escape {
            let decoded = self.key_text(key).unwrap_or_default();
            Cow::Owned(decoded.into_owned().into_bytes())
        } else {
            Cow::Borrowed(&self.bytes[key.range.clone()])
        }
    }

    /// Returns the name of a member, with decoded escapes.
    #[inline]
    pub fn key_text(&self, key: &Key) -> Option<Cow<'a, str>> {
        let raw = &self.bytes[key.range.clone()];
        if !key.has_escape {
            return std::str::from_utf8(raw).ok().map(Cow::Borrowed);
        }
        let quoted = &self.bytes[key.range.start - 1..=key.range.end];
        serde_json::from_slice::<String>(quoted)
            .ok()
            .map(Cow::Owned)
    }

    /// Moves into an array. If the array is empty, moves over it and returns `false`.
    pub(super) fn open_array(&mut self, what: &str) -> ScanResult<bool> {
        self.take(b'[', what)?;
        self.skip_whitespace();
        if self.peek() == Some(b']') {
            self.at += 1;
            return Ok(false);
        }
        Ok(true)
    }

    /// Moves to the next element of an array. After the last element, moves out of the array and
    /// returns `false`.
    #[inline]
    pub(super) fn next_element(&mut self) -> ScanResult<bool> {
        self.skip_whitespace();
        match self.peek() {
            Some(b',') => {
                self.at += 1;
                self.skip_whitespace();
                Ok(true)
            }
            Some(b']') => {
                self.at += 1;
                Ok(false)
            }
            _ => Err(self.expected("',' or ']'")),
        }
    }

    /// Moves over a number and returns it.
    #[inline]
    pub fn number(&mut self) -> ScanResult<f64> {
        match number::parse(&self.bytes[self.at..]) {
            Ok((value, length)) => {
                self.at += length;
                Ok(value)
            }
            Err(0) => Err(self.expected("a number")),
            Err(offset) => {
                self.at += offset;
                Err(self.expected("a valid number (no leading zeros)"))
            }
        }
    }

    /// Moves over a string and returns the range between its quotes. This is the only place that
    /// checks UTF-8: outside strings, JSON has only ASCII characters.
    pub(super) fn string(&mut self) -> ScanResult<Range<usize>> {
        self.quoted().map(|key| key.range)
    }

    #[inline(always)]
    fn quoted(&mut self) -> ScanResult<Key> {
        self.take(b'"', "a string")?;
        let start = self.at;
        let mut is_ascii = true;
        let mut has_escape = false;

        loop {
            let Some((plain, are_ascii)) = plain_length(&self.bytes[self.at..]) else {
                return Err(ScanError::new(start - 1, "unterminated string"));
            };
            self.at += plain;
            is_ascii &= are_ascii;

            match self.bytes[self.at] {
                b'"' => {
                    let range = start..self.at;
                    if !is_ascii && let Err(error) = std::str::from_utf8(&self.bytes[range.clone()])
                    {
                        return Err(ScanError::new(start + error.valid_up_to(), "invalid UTF-8")
                            .because(super::problems::ScanCause::InvalidUtf8));
                    }
                    self.at += 1;
                    return Ok(Key { range, has_escape });
                }
                b'\\' => {
                    has_escape = true;
                    self.escape()?;
                }
                _ => return Err(self.expected("a string without control characters")),
            }
        }
    }

    /// Moves over an escape in a string, from its backslash on.
    fn escape(&mut self) -> ScanResult<()> {
        self.at += 1;
        match self.peek() {
            Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => self.at += 1,
            Some(b'u') => {
                let unit = self.code_unit()?;
                if LOW_SURROGATES.contains(&unit) {
                    return Err(ScanError::new(
                        self.at - 6,
                        "unpaired low surrogate in a string",
                    ));
                }
                if HIGH_SURROGATES.contains(&unit) {
                    let has_second_unit = self.bytes[self.at..].starts_with(b"\\u");
                    self.at += usize::from(has_second_unit);
                    if !has_second_unit || !LOW_SURROGATES.contains(&self.code_unit()?) {
                        return Err(ScanError::new(
                            self.at,
                            "unpaired high surrogate in a string",
                        ));
                    }
                }
            }
            _ => return Err(self.expected("a valid escape after '\\'")),
        }
        Ok(())
    }

    /// Moves over `uXXXX` and returns the code unit.
    fn code_unit(&mut self) -> ScanResult<u32> {
        let unit = self
            .bytes
            .get(self.at + 1..self.at + 5)
            .filter(|digits| digits.iter().all(u8::is_ascii_hexdigit))
            .and_then(|digits| std::str::from_utf8(digits).ok())
            .and_then(|text| u32::from_str_radix(text, 16).ok())
            .ok_or_else(|| self.expected("an escape of the form \\uXXXX"))?;
        self.at += 5;
        Ok(unit)
    }

    /// Moves over one value of any kind and validates it. Arrays and objects may be nested up to
    /// [`limits::JSON_DEPTH`] levels.
    pub fn skip_value(&mut self) -> ScanResult<()> {
        let first = self.first;
        // One bit per level, with the innermost level last: 1 for an object, 0 for an array.
        let mut objects = 0_u128;
        let mut depth = 0;

        loop {
            // Moves over a scalar or an empty container, or into a container up to its first value.
            let opened = match self.peek() {
                Some(b'{') => Some(1),
                Some(b'[') => Some(0),
                _ => None,
            };
            if let Some(object_bit) = opened {
                if depth == limits::JSON_DEPTH {
                    return Err(ScanError::new(
                        self.at,
                        format!("nested deeper than {depth} levels"),
                    ));
                }
                self.at += 1;
                objects = objects << 1 | object_bit;
                depth += 1;
                self.skip_whitespace();

                let is_object = object_bit == 1;
                let close = if is_object { b'}' } else { b']' };
                if self.peek() != Some(close) {
                    if is_object {
                        self.skip_key()?;
                    }
                    continue;
                }
                self.at += 1;
                objects >>= 1;
                depth -= 1;
            } else {
                self.scalar()?;
            }

            // Moves out of the containers that end here, and on to the next value.
            loop {
                if depth == 0 {
                    self.first = first;
                    return Ok(());
                }
                self.skip_whitespace();

                let in_object = objects & 1 == 1;
                match self.peek() {
                    Some(b',') => {
                        self.at += 1;
                        self.skip_whitespace();
                        if in_object {
                            self.skip_key()?;
                        }
                        break;
                    }
                    Some(b'}') if in_object => self.at += 1,
                    Some(b']') if !in_object => self.at += 1,
                    _ => {
                        return Err(self.expected(if in_object {
                            "',' or '}'"
                        } else {
                            "',' or ']'"
                        }));
                    }
                }
                objects >>= 1;
                depth -= 1;
            }
        }
    }

    /// Moves over an object without checking its content. Finds the end by the braces outside
    /// strings.
    pub fn skip_object_unchecked(&mut self) -> ScanResult<()> {
        let start = self.at;
        let mut depth = 0_usize;
        while let Some(offset) = memchr::memchr3(b'"', b'{', b'}', &self.bytes[self.at..]) {
            self.at += offset + 1;
            match self.bytes[self.at - 1] {
                b'{' => depth += 1,
                b'"' => self.skip_string_unchecked()?,
                _ => depth = depth.saturating_sub(1),
            }
            if depth == 0 {
                return Ok(());
            }
        }
        Err(ScanError::new(start, "unterminated object"))
    }

    /// Moves from a value of an object to the value of its next member `name`. Looks only at strings and
    /// braces, and so passes coordinates at once. Returns `None` at the end of the object.
    pub(super) fn find_member_unchecked(&mut self, name: &str) -> Option<()> {
        loop {
            self.at += memchr::memchr3(b'"', b'{', b'}', &self.bytes[self.at..])?;
            match self.bytes[self.at] {
                b'{' => self.skip_object_unchecked().ok()?,
                b'}' => return None,
                _ => {
                    let key = self.quoted().ok()?;
                    self.skip_whitespace();
                    if self.peek() == Some(b':') && self.key_is(&key, name) {
                        self.at += 1;
                        self.skip_whitespace();
                        return Some(());
                    }
                }
            }
        }
    }

    /// Moves behind the closing quote of a string.
    fn skip_string_unchecked(&mut self) -> ScanResult<()> {
        let start = self.at;
        loop {
            let rest = self.bytes.get(self.at..).unwrap_or_default();
            let Some(offset) = memchr::memchr2(b'"', b'\\', rest) else {
                return Err(ScanError::new(start - 1, "unterminated string"));
            };
            self.at += offset + 1;
            match rest[offset] {
                b'"' => return Ok(()),
                // The escaped character.
                _ => self.at += 1,
            }
        }
    }

    /// Checks that only white space follows the value `what`.
    pub fn finish(&mut self, what: &str) -> ScanResult<()> {
        self.skip_whitespace();
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(self.expected(&format!("nothing after the {what}"))),
        }
    }

    fn skip_key(&mut self) -> ScanResult<()> {
        self.string()?;
        self.skip_whitespace();
        self.take(b':', "':'")?;
        self.skip_whitespace();
        Ok(())
    }

    fn scalar(&mut self) -> ScanResult<()> {
        let rest = &self.bytes[self.at..];
        match self.peek() {
            Some(b'"') => self.string().map(drop),
            Some(b'-' | b'0'..=b'9') => {
                if !self.number()?.is_finite() {
                    return Err(ScanError::new(
                        self.at,
                        "the number is too large for a double",
                    ));
                }
                Ok(())
            }
            _ => {
                let word = [&b"true"[..], b"false", b"null"]
                    .into_iter()
                    .find(|word| rest.starts_with(word));
                self.at += word.ok_or_else(|| self.expected("a JSON value"))?.len();
                Ok(())
            }
        }
    }
}
