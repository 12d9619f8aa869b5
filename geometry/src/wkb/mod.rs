//! Geometries as WKB, the form that they have in the rows of a table.

#![warn(clippy::too_many_lines, clippy::match_bool)]

mod arcs;
mod geodesic;
mod kind;
mod tree;
mod walk;

pub use geodesic::GeodesicEdges;
pub use kind::{GeometryKind, Vertex};
pub use tree::{GeometrySizes, GeometryTree};
pub use walk::*;
