//! GeoJSON geometry without I/O: a scanner, bounding boxes, covers and reprojection.
//!
//! This is the lowest crate of geoclaim. `geoclaim-common` puts what it measures into envelopes.
//!
//! One pass over the bytes of a GeoJSON object measures its [`extent`]: the bounding box and the
//! number of vertices. On request, the extent includes the cells of a [`cover`], a region that
//! contains the geometry. The scanner builds no document tree, so memory does not grow with the
//! input.
//!
//! All functions are pure. Nothing here reads a file, a clock or the network.
//!
//! ```
//! use geoclaim_geometry::extent::{LongEdges, MeasureOptions, measure};
//!
//! // An edge longer than 180 degrees crosses the antimeridian. The box then has west greater
//! // than east.
//! let body = br#"{"type":"LineString","coordinates":[[179.5,-17],[-179.5,-16.5]]}"#;
//! let options = MeasureOptions { long_edges: LongEdges::Cross, ..MeasureOptions::default() };
//! let (extent, _members) = measure(body, &options)?;
//! assert_eq!(extent.vertex_count, 2);
//! assert_eq!(extent.bbox.unwrap().to_array(), [179.5, -17.0, -179.5, -16.5]);
//! # Ok::<(), geoclaim_geometry::geojson::ScanError>(())
//! ```

pub mod bbox;
pub mod chunks;
pub mod cover;
pub mod extent;
pub mod geojson;
pub mod hilbert;
pub mod land;
pub mod limits;
pub mod reproject;
pub mod system;
mod vectors;
pub mod wkb;

pub use bbox::Bbox;
