//! One value of a row.

use std::borrow::Cow;

use arrow_array::{Array, cast::AsArray as _, types::*};

use super::cell_type::{CellType, Precision};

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
    Nested(&'a dyn Array, &'a CellType, usize),
}

fn value<T: ArrowPrimitiveType>(array: &dyn Array, row: usize) -> T::Native {
    array.as_primitive::<T>().value(row)
}

impl<'a> Cell<'a> {
    /// Returns the value in a row of an array.
    ///
    /// # Panics
    /// Panics if the array is not [of this type](CellType::arrow), or lacks the row.
    pub fn at(array: &'a dyn Array, kind: &'a CellType, row: usize) -> Self {
        let text = || Cow::from(array.as_string::<i32>().value(row));
        let fixed = || array.as_fixed_size_binary().value(row);
        match kind {
            _ if array.is_null(row) => Self::Null,
            CellType::Null => Self::Null,
            CellType::Boolean => Self::Boolean(array.as_boolean().value(row)),
            CellType::Int8 => Self::Whole(value::<Int8Type>(array, row).into()),
            CellType::Int16 => Self::Whole(value::<Int16Type>(array, row).into()),
            CellType::Int32 => Self::Whole(value::<Int32Type>(array, row).into()),
            CellType::Int64 => Self::Whole(value::<Int64Type>(array, row).into()),
            CellType::Uint8 => Self::Whole(value::<UInt8Type>(array, row).into()),
            CellType::Uint16 => Self::Whole(value::<UInt16Type>(array, row).into()),
            CellType::Uint32 => Self::Whole(value::<UInt32Type>(array, row).into()),
            CellType::Uint64 => Self::Whole(value::<UInt64Type>(array, row).into()),
            CellType::Float16 => Self::Single(value::<Float16Type>(array, row).to_f32()),
            CellType::Float32 => Self::Single(value::<Float32Type>(array, row)),
            CellType::Float64 => Self::Real(value::<Float64Type>(array, row)),
            CellType::Decimal { precision, .. } if CellType::is_wide(*precision) => {
                let decimals = array.as_primitive::<Decimal256Type>();
                Self::Decimal(decimals.value_as_string(row).into())
            }
            CellType::Decimal { .. } => {
                let decimals = array.as_primitive::<Decimal128Type>();
                Self::Decimal(decimals.value_as_string(row).into())
            }
            CellType::Numeric => Self::Decimal(text()),
            CellType::Text => Self::Text(text()),
            CellType::Json => Self::Json(text()),
            CellType::Uuid => {
                let uuid = uuid::Uuid::from_slice(fixed()).unwrap_or_default();
                Self::Text(uuid.to_string().into())
            }
            CellType::Binary => Self::Bytes(array.as_binary::<i32>().value(row).into()),
            CellType::FixedBinary(_) => Self::Bytes(fixed().into()),
            CellType::Date => Self::Date(value::<Date32Type>(array, row)),
            CellType::Time(unit) => time(array, *unit, row),
            CellType::Timestamp { unit, zone } => Self::Moment {
                nanos: since_1970(array, *unit, row),
                is_utc: zone.is_some(),
            },
            CellType::TimeText(_) => {
                let time = Self::Text(text()).converted(kind);
                time.unwrap_or_else(|| Self::Text(text()))
            }
            CellType::List(_) | CellType::Struct(_) | CellType::Map(_) => {
                Self::Nested(array, kind, row)
            }
        }
    }

    /// Returns the elements of a list.
    pub fn elements(&self) -> Option<impl ExactSizeIterator<Item = Self> + use<'a>> {
        let &Self::Nested(array, CellType::List(element), row) = self else {
            return None;
        };
        let list = array.as_list::<i32>();
        let offsets = list.value_offsets();
        let rows = offsets[row] as usize..offsets[row + 1] as usize;
        Some(rows.map(move |at| Self::at(list.values(), element, at)))
    }

    /// Returns the names and the values of the members of a struct.
    pub fn members(&self) -> Option<impl Iterator<Item = (&'a str, Self)> + use<'a>> {
        let &Self::Nested(array, CellType::Struct(members), row) = self else {
            return None;
        };
        let both = members.iter().zip(array.as_struct().columns());
        Some(both.map(move |(it, values)| (&*it.name, Self::at(values, &it.kind, row))))
    }

    /// Returns a member of a struct. Of two with one name, the last counts.
    pub fn member(&self, name: &str) -> Option<Self> {
        self.members()?
            .filter(|it| it.0 == name)
            .last()
            .map(|it| it.1)
    }

    /// Returns whether it is null.
    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }
}

fn time(array: &dyn Array, unit: Precision, row: usize) -> Cell<'static> {
    let count = match unit {
        Precision::Millis => value::<Time32MillisecondType>(array, row).into(),
        Precision::Micros => value::<Time64MicrosecondType>(array, row),
        Precision::Nanos => value::<Time64NanosecondType>(array, row),
    };
    Cell::Time(count.saturating_mul(unit.nanos()))
}

fn since_1970(array: &dyn Array, unit: Precision, row: usize) -> i128 {
    let count = match unit {
        Precision::Millis => value::<TimestampMillisecondType>(array, row),
        Precision::Micros => value::<TimestampMicrosecondType>(array, row),
        Precision::Nanos => value::<TimestampNanosecondType>(array, row),
    };
    if count.unsigned_abs() == i64::MAX.unsigned_abs() {
        return i128::from(count.signum()) * i128::MAX;
    }
    i128::from(count) * i128::from(unit.nanos())
}
