//! Geometries in WKB: the form that they have in the rows of tables.
//!
//! Only `walk.rs` reads their structure, and only `header.rs` knows the headers of WKB, EWKB and
//! GeoPackages. Everything else is a visitor of that walk:
//!
//! - [`bounds`] and [`sound`] check a geometry and find its planar bounding box.
//! - `scan` drives a [`Visitor`](crate::geojson::Visitor), as the scanner of GeoJSON does.
//! - [`to_geojson`] writes GeoJSON.
//! - [`GeometryTree`] decodes the few geometries that must be rebuilt, such as those with arcs.
#![warn(clippy::too_many_lines, clippy::match_bool)]

mod arcs;
mod area;
mod check;
mod error;
mod geodesic;
mod geojson;
mod header;
mod kind;
mod scan;
mod straight;
mod tree;
pub(crate) mod walk;

pub use arcs::ArcEdges;
pub use area::area;
pub use check::{NOWHERE, SoundGeometry, bounds, is_empty, joined, plain, sound};
pub use error::WkbError;
pub use geodesic::GeodesicEdges;
pub use geojson::{
    ConvertedGeometry, bbox_of_bounds, epsg_of_srid, to_geojson, to_geojson_as_gdal,
    to_geojson_in_pieces,
};
pub use header::{GpkgBlob, GpkgEnvelope, GpkgHeader, ewkb_pieces, with_srid, without_srid};
pub use kind::{GeometryKind, Vertex, WkbContent, WkbType};
pub use scan::scan;
pub use straight::{around_arcs, straight, to_straight_geojson};
pub use tree::{GeometrySizes, GeometryTree};

#[cfg(test)]
pub(crate) mod examples;
#[cfg(test)]
mod tests;
