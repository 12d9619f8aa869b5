//! The bounding box in WGS 84 of a geometry in WKB.
//!
//! Most projected geometries are small, and need few of their positions transformed: a
//! [`LocalTransform`] either gives the box within a centimetre, or shows which edges decide it.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use super::{MeasureOptions, bbox_of_edges, fold::ExtentVisitor};
use crate::{
    Bbox,
    geojson::{BodyCrs, Position, ScanError, Visitor, less, more},
    reproject::{self, TOLERANCE_DEGREES, Transform, densify::Densifier, local::LocalTransform},
    wkb::{self, NOWHERE},
};

/// The place of a geometry in WGS 84.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct WkbExtent {
    /// See [`Extent::bbox`](super::Extent::bbox).
    pub bbox: Bbox,
    /// See [`Extent::suspect`](super::Extent::suspect).
    pub suspect: bool,
}

/// Measures a geometry with straight edges and closed rings, as [`measure`](super::measure) does
/// its GeoJSON. The two boxes differ by at most two centimetres. Returns `None` if it is empty.
///
/// # Errors
/// Returns the errors of [`reproject::scan_wkb`].
pub fn measure_wkb(wkb: &[u8], options: &MeasureOptions) -> Result<Option<WkbExtent>, ScanError> {
    let crs = options.scan.crs;
    let transform = reproject::transform_of(&options.scan)?;
    let mut fold = super::visitor_for(transform.as_ref(), options, None);
    let Some(transform) = transform else {
        wkb::scan(wkb, crs, &mut fold)?;
        return extent_of(fold);
    };

    let mut densifier = Densifier::new(&transform, &mut fold);
    match BoxEstimate::of(wkb, crs, &transform)? {
        Some(estimate) if estimate.local.error <= TOLERANCE_DEGREES => {
            let bbox = bbox_of_edges(estimate.widened())?;
            return Ok(Some(WkbExtent {
                bbox,
                suspect: false,
            }));
        }
        Some(estimate) => estimate.pass_outer_edges(wkb, crs, &mut densifier)?,
        None => wkb::scan(wkb, crs, &mut densifier)?,
    }
    densifier.finish()?;
    extent_of(fold)
}

fn extent_of(mut fold: ExtentVisitor) -> Result<Option<WkbExtent>, ScanError> {
    let suspect = fold.suspect;
    Ok(fold.bbox()?.map(|bbox| WkbExtent { bbox, suspect }))
}

/// The box of a geometry according to a [`LocalTransform`].
struct BoxEstimate {
    local: LocalTransform,
    bounds: [f64; 4],
}

impl BoxEstimate {
    /// Returns `None` if all positions are equal, or if all must be transformed.
    fn of(wkb: &[u8], crs: BodyCrs, transform: &Transform) -> Result<Option<Self>, ScanError> {
        let planar = wkb::bounds(wkb)
            .flatten()
            .filter(|[west, south, east, north]| west < east || south < north);
        let Some(local) = planar.and_then(|planar| LocalTransform::fit(transform, planar)) else {
            return Ok(None);
        };

        let mut bounds = NOWHERE;
        each_edge(wkb, crs, |from, to| {
            let [west, south, east, north] = local.bounds_of_edge(from, to);
            bounds = [
                less(west, bounds[0]),
                less(south, bounds[1]),
                more(east, bounds[2]),
                more(north, bounds[3]),
            ];
        })?;

        let estimate = Self { local, bounds };
        let [west, south, east, north] = estimate.widened();
        let is_inside = west > -180.0 && east < 180.0 && south > -90.0 && north < 90.0;
        Ok(is_inside.then_some(estimate))
    }

    /// Returns a box that contains the geometry, with the margin of any transformed one.
    fn widened(&self) -> [f64; 4] {
        let margin = self.local.error + 2.0 * TOLERANCE_DEGREES;
        let [west, south, east, north] = self.bounds;
        [west - margin, south - margin, east + margin, north + margin]
    }

    /// Passes each edge that may touch the real box to a visitor, as a line of its own.
    fn pass_outer_edges(
        &self,
        wkb: &[u8],
        crs: BodyCrs,
        visitor: &mut impl Visitor,
    ) -> Result<(), ScanError> {
        // Both the edge and the box can be off by the error.
        let tolerance = 2.0 * self.local.error;
        each_edge(wkb, crs, |from, to| {
            let edge = self.local.bounds_of_edge(from, to);
            if (0..4).any(|side| (edge[side] - self.bounds[side]).abs() <= tolerance) {
                visitor.begin_part();
                visitor.begin_line();
                for [x, y] in [from, to] {
                    visitor.position(Position { x, y, z: None });
                }
                visitor.end_line();
                visitor.end_part();
            }
        })
    }
}

/// Calls `take` with the ends of each edge. A point, and the start of a line, is both ends.
fn each_edge(
    wkb: &[u8],
    crs: BodyCrs,
    take: impl FnMut([f64; 2], [f64; 2]),
) -> Result<(), ScanError> {
    wkb::scan(wkb, crs, &mut EdgeFinder { last: None, take })
}

struct EdgeFinder<F> {
    last: Option<[f64; 2]>,
    take: F,
}

impl<F: FnMut([f64; 2], [f64; 2])> Visitor for EdgeFinder<F> {
    fn begin_part(&mut self) {
        self.last = None;
    }

    fn begin_line(&mut self) {
        self.last = None;
    }

    #[inline]
    fn position(&mut self, Position { x, y, .. }: Position) {
        let from = self.last.replace([x, y]).unwrap_or([x, y]);
        (self.take)(from, [x, y]);
    }
}

#[cfg(test)]
mod tests;
