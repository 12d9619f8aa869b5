//! One value of a row.

use std::borrow::Cow;

/// A value. It borrows from its array, or from its JSON.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Cell<'a> {
    Null,
    Boolean(bool),
    Whole(i128),
    /// Floating point of at most 32 bits.
    Single(f32),
    Real(f64),
    /// Digits of a number, or `NaN`, `Infinity` or `-Infinity`.
    Decimal(Cow<'a, str>),
    /// Also a UUID.
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    /// Days since 1970. The largest number and its negative are infinite, as in DuckDB.
    Date(i32),
    /// Nanoseconds since midnight.
    Time(i64),
    /// Nanoseconds since 1970. The largest number and its negative are infinite.
    Moment {
        nanos: i128,
        is_utc: bool,
    },
    /// Valid JSON.
    Json(Cow<'a, str>),
    /// A list, a struct or a map: its array, its type, and its row.
    #[cfg(feature = "arrow")]
    Nested(&'a dyn arrow_array::Array, &'a super::CellType, usize),
}

impl Cell<'_> {
    /// Returns whether it is null.
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }
}
