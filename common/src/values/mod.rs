//! Values in the properties of GeoJSON: the types that they show, and when two of them are equal.
//!
//! Sources, sinks, exports and Python all infer types with this code.

mod digest;
mod members;
mod property;
mod survey;
mod types;

pub use digest::{PROPERTIES_DIGEST, properties_digest, value_digest};
pub use members::{MemberList, members};
pub use property::PropertyValue;
pub use survey::PropertySurvey;
