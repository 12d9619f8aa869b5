//! Chooses the turn of a computed longitude, so that a line continues beyond 180 degrees if it
//! crosses the antimeridian, and only then.

/// Length in projected units up to which an edge spans at most 180 degrees. In Web Mercator, it is
/// 45 degrees. Near a pole, any straight edge spans at most 180.
const SHORT_EDGE: f64 = 5e6;

/// Maximum number of pieces in which a longer edge is followed.
const MAX_PIECES: f64 = 64.0;

/// A position in the CRS of its geometry, with the result of its transformation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProjectedPosition {
    pub(crate) written: [f64; 2],
    pub(crate) at: [f64; 2],
}

/// Returns the point between two others, at a share of the way.
pub(crate) fn along(a: [f64; 2], b: [f64; 2], share: f64) -> [f64; 2] {
    [a[0] + (b[0] - a[0]) * share, a[1] + (b[1] - a[1]) * share]
}

/// Adds the whole turns to a longitude that bring it nearest to another one.
#[inline]
pub fn nearest_turn(longitude: f64, near: f64) -> f64 {
    longitude + 360.0 * ((near - longitude) / 360.0).round()
}

/// Follows an edge that is straight in a projected CRS. Returns a longitude within 180 degrees
/// of its end.
#[inline]
pub(crate) fn longitude_near_end(
    from: ProjectedPosition,
    to: [f64; 2],
    transform: impl Fn([f64; 2]) -> Result<[f64; 2], String>,
) -> f64 {
    let [width, height] = [0, 1].map(|axis| (to[axis] - from.written[axis]).abs());
    let length = width.max(height);
    if length <= SHORT_EDGE {
        return from.at[0];
    }
    let pieces = (length / SHORT_EDGE).ceil().min(MAX_PIECES);
    (1..pieces as u32)
        .filter_map(|piece| transform(along(from.written, to, f64::from(piece) / pieces)).ok())
        .fold(from.at[0], |near, [longitude, _]| {
            nearest_turn(longitude, near)
        })
}

/// The longitudes that a polygon has reached so far. A hole begins in the turn of their middle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LongitudeRange(Option<[f64; 2]>);

impl LongitudeRange {
    #[inline]
    pub(crate) fn add(&mut self, longitude: f64) {
        let [west, east] = self.0.unwrap_or([longitude; 2]);
        self.0 = Some([west.min(longitude), east.max(longitude)]);
    }

    pub(crate) fn middle(self) -> Option<f64> {
        self.0.map(|[west, east]| west.midpoint(east))
    }
}
