//! Converts geometries that are written as text to WKB.

mod curved_text;
mod text;

#[cfg(feature = "postgis")]
pub(crate) use text::hexadecimal_bytes;
pub(crate) use text::{is_geojson, is_text, of_text};
