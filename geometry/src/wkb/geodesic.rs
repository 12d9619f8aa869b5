//! Adds positions along edges that are the shortest way on the Earth. Edges of GeoJSON are straight
//! in longitude and latitude.

use geographiclib_rs::{DirectGeodesic as _, Geodesic, InverseGeodesic as _};

use super::{
    error::WkbError,
    kind::{Vertex, WkbType},
    tree::GeometryTree,
};
use crate::limits;

/// Maximum distance between the middles of a geodesic and of its straight edge, in degrees (about a
/// metre).
const TOLERANCE_DEGREES: f64 = 1e-5;

/// Size of an edge that is within the tolerance wherever it is, in degrees.
const SHORT_DEGREES: f64 = 1e-3;

/// Maximum number of times that an edge is halved.
const MAX_HALVINGS: u32 = 12;

/// Shape of the Earth on which edges are the shortest way.
#[derive(Debug)]
pub struct GeodesicEdges {
    earth: Geodesic,
    /// Name of such edges in GeoParquet.
    pub name: &'static str,
    /// Whether longitudes stay within 180 degrees. An id from the content, and a comparison with earlier data, need that.
    pub wraps: bool,
}

impl GeodesicEdges {
    /// Returns `None` for planar edges. Other names than `spherical` are algorithms for the ellipsoid.
    pub fn named(name: &str) -> Option<Self> {
        match &*name.to_lowercase() {
            "planar" => None,
            "spherical" => Some(Self {
                earth: Geodesic::new(6_371_009.0, 0.0),
                name: "spherical",
                wraps: false,
            }),
            _ => Some(Self {
                earth: Geodesic::wgs84(),
                name: "karney",
                wraps: false,
            }),
        }
    }

    /// Adds positions along all edges of a geometry without arcs. A line across the antimeridian continues beyond 180
    /// degrees, and a ring around a pole is closed along that pole.
    pub(super) fn follow(&self, geometry: &mut GeometryTree) -> Result<(), WkbError> {
        let mut added = 0;
        geometry.each_member(&mut |member| {
            let mut middle = None;
            for line in &mut member.lines {
                let count = line.len();
                *line = self.along(line, middle, limits::GEODESIC_POSITIONS - added)?;
                added += line.len() - count;
                if member.kind.base == WkbType::Polygon {
                    close_along_pole(line);
                }
                // A hole is in the same turn as its outer ring.
                let longitudes = || line.iter().map(|it| it[0]);
                let ends = longitudes()
                    .reduce(f64::min)
                    .zip(longitudes().reduce(f64::max));
                middle = middle.or(ends.map(|(west, east)| west.midpoint(east)));
            }
            Ok(())
        })
    }

    /// Returns a line with up to `most` further positions. Its first longitude is that nearest to `near`.
    fn along(
        &self,
        line: &[Vertex],
        mut near: Option<f64>,
        most: usize,
    ) -> Result<Vec<Vertex>, WkbError> {
        let mut all = Vec::from_iter(line.first().copied());
        for [from, to] in line.array_windows() {
            let height = |share: f64| from[2] + (to[2] - from[2]) * share;
            let between = self.between([from[0], from[1]], [to[0], to[1]]).into_iter();
            all.extend(between.map(|([x, y], share)| [x, y, height(share), f64::NAN]));
            all.push(*to);
            if all.len() > line.len() + most {
                return Err(WkbError::TooManyPositions);
            }
        }
        for [x, ..] in all.iter_mut().filter(|_| !self.wraps) {
            if let Some(near) = near.filter(|it| (it - *x).abs() > 180.0) {
                *x += 360.0 * ((near - *x) / 360.0).round();
            }
            near = Some(*x);
        }
        Ok(all)
    }

    /// Returns the positions between two others, each with its share of the way.
    fn between(&self, from: [f64; 2], to: [f64; 2]) -> Vec<([f64; 2], f64)> {
        let is_short = (0..2).all(|axis| (from[axis] - to[axis]).abs() < SHORT_DEGREES);
        if is_short || from[1].abs() > 90.0 || to[1].abs() > 90.0 {
            return Vec::new();
        }
        // Neighbours share an edge, but run through it in opposite directions.
        let is_reversed = from > to;
        let (from, to) = if is_reversed { (to, from) } else { (from, to) };
        let (metres, azimuth, _, _): (f64, f64, f64, f64) =
            self.earth.inverse(from[1], from[0], to[1], to[0]);
        let is_unrolled = from[0].abs().max(to[0].abs()) > 180.0;
        let place = |share: f64| {
            let (y, x): (f64, f64) = self.earth.direct(from[1], from[0], azimuth, metres * share);
            if is_unrolled {
                [from[0] + turn(x - from[0]), y]
            } else {
                [x, y]
            }
        };
        let mut found = Vec::new();
        halve((from, 0.0), (to, 1.0), MAX_HALVINGS, &place, &mut found);
        if is_reversed {
            found.reverse();
            found
                .iter_mut()
                .for_each(|(_, share)| *share = 1.0 - *share);
        }
        found
    }
}

/// Closes a ring whose longitudes have gone round the Earth. Its inside has the nearer pole.
fn close_along_pole(ring: &mut Vec<Vertex>) {
    let (Some(&first), Some(&last)) = (ring.first(), ring.last()) else {
        return;
    };
    if (first[0] - last[0]).abs() > 180.0 {
        let northward: f64 = ring
            .array_windows()
            .map(|[from, to]| (to[0] - from[0]).abs() * from[1])
            .sum();
        let at_pole = |[x, _, z, m]: Vertex| [x, 90_f64.copysign(northward), z, m];
        ring.extend([at_pole(last), at_pole(first), first]);
    }
}

/// Returns a difference of longitudes the short way round.
fn turn(degrees: f64) -> f64 {
    (degrees + 180.0).rem_euclid(360.0) - 180.0
}

fn halve(
    from: ([f64; 2], f64),
    to: ([f64; 2], f64),
    halvings: u32,
    place: &impl Fn(f64) -> [f64; 2],
    found: &mut Vec<([f64; 2], f64)>,
) {
    let along = |part: f64| from.1 + (to.1 - from.1) * part;
    let is_on_edge = |part: f64| {
        let ([x, y], [west, south], [east, north]) = (place(along(part)), from.0, to.0);
        let across = turn(x - west - turn(east - west) * part) * y.to_radians().cos();
        across.hypot(y - south - (north - south) * part) <= TOLERANCE_DEGREES
    };
    // An edge over the equator can cross its geodesic in the middle.
    if halvings == 0 || is_on_edge(0.5) && is_on_edge(0.25) {
        return;
    }
    let middle = (place(along(0.5)), along(0.5));
    halve(from, middle, halvings - 1, place, found);
    found.push(middle);
    halve(middle, to, halvings - 1, place, found);
}
