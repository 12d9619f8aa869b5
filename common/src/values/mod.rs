//! Values in the properties of GeoJSON: the types that they show, and when two of them are equal.
//!
//! Sources, sinks, exports and Python all infer types with this code.

#[cfg(feature = "arrow")]
mod arrow;
mod cell;
mod cell_type;
mod convert;
mod digest;
mod json;
mod members;
mod numbers;
mod property;
mod survey;
mod times;
mod types;

#[cfg(feature = "arrow")]
pub use arrow::arrow_schema_in;
pub use cell::Cell;
pub use cell_type::{CellType, Column, Precision, TimeKind};
pub use convert::BinaryText;
pub use digest::{PROPERTIES_DIGEST, properties_digest, value_digest};
pub use json::{JsonWriter, Spelling, decimal, gdal_digits};
pub use members::{MemberList, members};
pub use numbers::{
    is_double, is_long_decimal, not_finite, scaled, short, whole, without_last_zeros,
};
pub use property::PropertyValue;
pub use survey::{PropertySurvey, ValueTypes};
pub use times::{TimeStyle, parse_time, respelled_time};
