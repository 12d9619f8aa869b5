//! The extent of a body: bbox, number of vertices and cover cells, from one pass over its bytes.
//!
//! [`measure`] reads a body of any size without a document tree, in memory that does not grow with
//! the body. It is pure: no I/O, no clock.
//!
//! The bbox contains every vertex exactly as written. For a body that is not in WGS 84, it contains
//! every edge, plus a margin of two centimetres. As in RFC 7946, section 5, its longitudes are the
//! smallest interval that contains every part. If that interval crosses ±180, west is greater than
//! east.

mod ambiguity;
mod edges;
mod fold;
mod longitudes;
mod of_wkb;
mod together;
mod within;

pub use ambiguity::{ambiguous_edge, ambiguous_edge_of_wkb};
pub use edges::{EdgeTracker, ROUNDING_DEGREES, RingEnd};
pub use longitudes::{planar as planar_longitudes, turns_of};
pub use of_wkb::{WkbExtent, measure_wkb};
pub use together::Together;
pub use within::holds;

#[cfg(debug_assertions)]
pub use crate::geojson::grammar::SCANS;
pub use crate::{cover::check::CoverCheck, geojson::lines::bounds_of_positions};

use together::Nothing;

use crate::{
    Bbox,
    chunks::{ChunkCollector, Chunks},
    cover::{Cells, Trace},
    geojson::{BodyCrs, GeoJsonType, MemberRanges, ScanError, ScanOptions, Visitor},
    reproject,
};

/// The extent and type of a body, as measured from its bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct Extent {
    /// The `type` of the body.
    pub kind: GeoJsonType,
    /// The smallest box that contains every vertex; `None` for a body without a position.
    pub bbox: Option<Bbox>,
    /// Number of positions, including the closing positions of rings.
    pub vertex_count: u64,
    /// Whether an edge spans more than 180 degrees of longitude, so that it may be meant to cross
    /// the antimeridian. The bbox then covers all longitudes, unless a consumer has learnt from the
    /// envelope that such edges cross.
    pub suspect: bool,
    /// Whether any position has a third ordinate.
    pub has_z: bool,
    /// Cells that locate the body more precisely than its bbox. `None` if they were not requested,
    /// are not more precise, or if the body is suspect.
    pub cells: Option<Cells>,
}

impl Extent {
    /// Returns the longitude of the middle of a body whose long edges are known to cross the
    /// antimeridian. If each position is taken in the turn nearest to that, all edges are short.
    pub fn crossing_middle(&self) -> Option<f64> {
        let bbox = self.bbox?;
        (self.suspect && bbox.east() - bbox.west() < 360.0)
            .then(|| bbox.west().midpoint(bbox.unrolled_east()))
    }
}

/// Meaning of an edge that spans more than 180 degrees of longitude.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum LongEdges {
    /// Suspect for a geometry column of PostGIS, and otherwise reject.
    #[default]
    Auto,
    /// The feature is rejected if the edge can be read both ways. Otherwise, it is suspect.
    Reject,
    /// Its direction is unknown: the bounding box covers all longitudes, and is marked suspect.
    Suspect,
    /// The edge goes the short way round, across the antimeridian.
    Cross,
}

impl LongEdges {
    /// Returns whether an edge that can be read both ways is rejected. `is_planar` says that its source takes each edge
    /// as it is written.
    pub fn rejects(self, is_planar: bool) -> bool {
        self == Self::Reject || (self == Self::Auto && !is_planar)
    }
}

/// Options for measuring a body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MeasureOptions {
    /// Options for the scan.
    pub scan: ScanOptions,
    /// Meaning of an edge that spans more than 180 degrees of longitude. Default:
    /// [`LongEdges::Auto`].
    pub long_edges: LongEdges,
    /// Maximum size of the cover cells, in bytes. With 0, no cells are computed, which is faster.
    /// Default: 0.
    pub cover_bytes: usize,
}

/// Measures one body. The extent is in WGS 84, whatever the CRS of the body.
///
/// ```
/// use geoclaim_geometry::extent::{MeasureOptions, measure};
/// let fiji = br#"{"type":"MultiPolygon","coordinates":[
///     [[[179,-17],[180,-17],[180,-16],[179,-17]]],
///     [[[-180,-17],[-179,-17],[-180,-16],[-180,-17]]]]}"#;
/// let (extent, _) = measure(fiji, &MeasureOptions::default())?;
/// assert_eq!(extent.bbox.map(|bbox| bbox.to_array()), Some([179.0, -17.0, -179.0, -16.0]));
/// assert_eq!(extent.vertex_count, 8);
/// # Ok::<(), geoclaim_geometry::geojson::ScanError>(())
/// ```
///
/// # Errors
/// Returns an error if [`reproject::scan`] rejects the body.
pub fn measure(body: &[u8], options: &MeasureOptions) -> Result<(Extent, MemberRanges), ScanError> {
    measure_beside(body, options, &mut Nothing)
}

/// Measures a body like [`measure`], and passes the positions in WGS 84 to a visitor.
///
/// # Errors
/// Returns the errors of [`measure`].
#[inline]
pub fn measure_beside(
    body: &[u8],
    options: &MeasureOptions,
    other: &mut impl Visitor,
) -> Result<(Extent, MemberRanges), ScanError> {
    let measured = measure_with(body, options, other)?;
    Ok((measured.extent, measured.members))
}

/// Measures a body like [`measure`], and divides its coordinates into chunks of at least
/// `chunk_bytes` bytes. With 0, no chunks are made.
///
/// Returns no chunks for a body with one of these properties:
///
/// - It has only one chunk.
/// - It is a collection, or a point.
/// - It is in another CRS than WGS 84, or has longitudes beyond ±180.
/// - A ring is not closed, or goes round the Earth.
/// - An edge spans more than 180 degrees of longitude.
///
/// # Errors
/// Returns the errors of [`measure`].
pub fn measure_in_chunks(
    body: &[u8],
    options: &MeasureOptions,
    chunk_bytes: usize,
) -> Result<(Extent, MemberRanges, Option<Chunks>), ScanError> {
    let is_wgs84 = !matches!(options.scan.crs, BodyCrs::Epsg(_));
    if chunk_bytes == 0 || body.len() <= chunk_bytes || !is_wgs84 {
        return measure(body, options).map(|(extent, members)| (extent, members, None));
    }

    let mut collector = ChunkCollector::new(chunk_bytes);
    let measured = measure_with(body, options, &mut collector)?;
    let is_single = measured.members.kind != GeoJsonType::FeatureCollection;
    let chunks = if measured.is_planar && is_single {
        collector.finish()
    } else {
        None
    };
    Ok((measured.extent, measured.members, chunks))
}

/// Result of [`measure_with`].
struct Measured {
    extent: Extent,
    members: MemberRanges,
    /// Whether each edge is straight in longitude and latitude, and no ring goes round the Earth.
    is_planar: bool,
}

/// Returns whether a body has long edges, or a ring around a pole, and a box of all longitudes. From
/// such a box, a consumer cannot tell which way the edges run. An invalid body has neither.
pub fn goes_round(body: &[u8], options: &MeasureOptions) -> bool {
    measure_with(body, options, &mut Nothing).is_ok_and(|measured| {
        let bbox = measured.extent.bbox;
        !measured.is_planar && bbox.is_some_and(|bbox| bbox.east() - bbox.west() >= 360.0)
    })
}

/// Returns the visitor that measures the positions of a body after their transformation.
fn visitor_for(
    transform: Option<&reproject::Transform>,
    options: &MeasureOptions,
    trace: Option<Box<Trace>>,
) -> fold::ExtentVisitor {
    let margin = if transform.is_some() {
        2.0 * reproject::TOLERANCE_DEGREES
    } else {
        0.0
    };
    // The longitudes of a projected body are computed, so its edges always go the short way round.
    let is_projected = transform.is_some_and(|transform| !transform.is_geographic());
    let long_edges = if is_projected {
        LongEdges::Cross
    } else {
        options.long_edges
    };
    fold::ExtentVisitor::new(long_edges, margin, trace)
}

/// Measures a body, and passes its positions to a second visitor.
fn measure_with(
    body: &[u8],
    options: &MeasureOptions,
    other: &mut impl Visitor,
) -> Result<Measured, ScanError> {
    let trace = (options.cover_bytes > 0).then(|| Box::new(Trace::new(body.len())));
    let transform = reproject::transform_of(&options.scan)?;
    let mut fold = visitor_for(transform.as_ref(), options, trace);
    let mut both = Together(&mut fold, other);
    let members = reproject::scan_through(transform, body, &options.scan, &mut both)?;

    let bbox = fold.bbox()?;
    let cells = match (fold.trace, bbox) {
        (Some(trace), Some(bbox)) if !fold.suspect => Cells::of(*trace, &bbox, options.cover_bytes),
        _ => None,
    };

    let extent = Extent {
        kind: members.kind,
        bbox,
        vertex_count: fold.vertex_count,
        suspect: fold.suspect,
        has_z: fold.has_z,
        cells,
    };
    Ok(Measured {
        extent,
        members,
        is_planar: fold.is_planar,
    })
}

fn bbox_of_edges([west, south, east, north]: [f64; 4]) -> Result<Bbox, ScanError> {
    Bbox::new(west, south, east, north).map_err(|error| ScanError::new(0, error.to_string()))
}

#[cfg(test)]
mod tests;
