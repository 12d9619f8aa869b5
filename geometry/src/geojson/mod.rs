//! Reads GeoJSON without a document tree.
//!
//! [`scan`] validates one body in one pass over its bytes: JSON grammar, UTF-8, GeoJSON structure
//! and number ranges. It passes each geometry, part, line and position to a [`Visitor`] in document
//! order. No allocation grows with the body. Code that needs the coordinates implements
//! [`Visitor`].
//!
//! Accepted: any member order, foreign members anywhere, a byte order mark, any ring orientation,
//! unclosed rings, empty coordinates, and three or more ordinates.
//!
//! Rejected, with the byte offset:
//! - invalid JSON (`NaN`, trailing bytes, a missing brace)
//! - coordinates of the wrong depth
//! - latitudes beyond ±90, and numbers beyond [`crate::limits`]
//! - a duplicate member, if the result depends on it
//! - a `crs` that is neither WGS 84 nor the declared CRS

mod coordinates;
mod crs;
mod crs_name;
mod cursor;
mod decimal;
pub(crate) mod grammar;
pub(crate) mod lines;
mod mend;
mod number;
mod options;
mod plain;
mod problems;
mod run;
mod visit;

use std::ops::Range;

use problems::ScanCause;

pub(crate) use coordinates::check_position;
pub(crate) use crs::is_wgs84;
pub use crs::{BodyCrs, Epsg, check_crs};
pub(crate) use crs_name::WEB_MERCATOR;
pub use crs_name::crs_name;
pub use cursor::{Cursor, Key};
pub use grammar::scan;
pub use lines::LineGroup;
pub(crate) use lines::{bounds_of_positions, less, more};
pub use mend::{Flaw, Mending};
pub use options::{MemberRanges, ScanOptions, Validity};
pub use problems::ScanRemedy;
pub use visit::{GeoJsonType, GeometryType, Position, Visitor};

/// Error for an invalid body, with its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem} (at byte {at})")]
pub struct ScanError {
    /// Byte offset from the start of the body.
    pub at: usize,
    /// The cause and, where it helps, what was expected.
    pub problem: String,
    /// What helps, if the cause does not say it.
    pub remedy: Option<ScanRemedy>,
    cause: ScanCause,
}

type ScanResult<T> = Result<T, ScanError>;

impl ScanError {
    /// Creates an error at a byte offset.
    pub fn new(at: usize, problem: impl Into<String>) -> Self {
        Self {
            at,
            problem: problem.into(),
            remedy: None,
            cause: ScanCause::Other,
        }
    }

    /// Returns line and column of the error, both counted from 1. The column counts bytes.
    pub fn line_and_column(&self, body: &[u8]) -> (usize, usize) {
        let before = &body[..self.at.min(body.len())];
        let line_start = memchr::memrchr(b'\n', before).map_or(0, |newline| newline + 1);
        (
            memchr::memchr_iter(b'\n', before).count() + 1,
            before.len() - line_start + 1,
        )
    }
}

/// Returns the text of a scalar value, such as that of `id`: a string without quotes and escapes,
/// or a number as written. Returns `None` for any other value.
pub fn scalar_text(raw: &[u8]) -> Option<String> {
    match raw.first()? {
        b'"' => match plain::plain_length(&raw[1..]) {
            Some((length, _)) if raw[1 + length..] == *b"\"" => {
                String::from_utf8(raw[1..=length].to_vec()).ok()
            }
            _ => serde_json::from_slice(raw).ok(),
        },
        b'-' | b'0'..=b'9' => String::from_utf8(raw.to_vec()).ok(),
        _ => None,
    }
}

/// Returns the range of the value of member `name` in the object at `object`. Returns `None` if
/// there is no object or no such member. If the member is repeated, the last one counts.
///
/// Does not check what is within the objects of the members, because that would parse each
/// coordinate.
pub fn member(body: &[u8], object: Range<usize>, name: &str) -> Option<Range<usize>> {
    let mut cursor = Cursor::at(body, object.start);
    let mut value = None;
    cursor.open_object().ok()?;
    while let Some(key) = cursor.next_key().ok()? {
        let start = cursor.position();
        let has_name = cursor.key_is(&key, name);
        if cursor.peek() == Some(b'{') {
            cursor.skip_object_unchecked().ok()?;
        } else {
            cursor.skip_value().ok()?;
        }
        if has_name {
            value = Some(start..cursor.position());
        }
    }
    value
}

#[cfg(test)]
mod tests;
