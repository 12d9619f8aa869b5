//! Converts geometries that are written as text to WKB.

mod curved_text;
mod text;

pub(crate) use text::{is_geojson, is_text, of_text};
