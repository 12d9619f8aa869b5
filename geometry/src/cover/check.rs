//! Checks whether a declared cover contains a body.

use super::Cover;
use crate::{
    geojson::{LineGroup, Position, ScanError, ScanOptions, Visitor, bounds_of_positions},
    reproject,
};

/// Returns whether `cover` contains every position of the body, with a tolerance of `tolerance`
/// degrees. The edges between positions are not checked.
///
/// # Errors
/// Returns an error if [`reproject::scan`] rejects the body.
pub fn holds(
    body: &[u8],
    cover: &Cover,
    tolerance: f64,
    options: &ScanOptions,
) -> Result<bool, ScanError> {
    let mut check = CoverCheck::new(Some(cover), tolerance);
    reproject::scan(body, options, &mut check)?;
    Ok(check.holds)
}

/// Visitor that does the work of [`holds`].
pub struct CoverCheck<'a> {
    cover: Option<&'a Cover>,
    tolerance: f64,
    /// The box that contained the last position. It usually contains the next one too.
    last: [f64; 4],
    holds: bool,
}

impl Visitor for CoverCheck<'_> {
    #[inline]
    fn position(&mut self, Position { x, y, .. }: Position) {
        let [west, south, east, north] = self.last;
        if x < west || x > east || y < south || y > north {
            self.look_up(x, y);
        }
    }

    #[inline]
    fn positions(&mut self, positions: &[[f64; 2]]) {
        let [west, south, east, north] = bounds_of_positions(positions);
        let [w, s, e, n] = self.last;
        if west < w || east > e || south < s || north > n {
            for &[x, y] in positions {
                self.position(Position { x, y, z: None });
            }
        }
    }

    fn can_take(&self, _lines: &LineGroup) -> bool {
        true
    }

    fn lines(&mut self, lines: &LineGroup) {
        self.positions(lines.positions());
    }
}

impl<'a> CoverCheck<'a> {
    /// Creates a check with a tolerance in degrees. Without a cover, each body passes it.
    pub fn new(cover: Option<&'a Cover>, tolerance: f64) -> Self {
        let low = cover.map_or(f64::MIN, |_| f64::MAX);
        Self {
            cover,
            tolerance,
            last: [low, low, f64::MAX, f64::MAX],
            holds: true,
        }
    }

    /// Returns whether the cover contains all positions so far.
    pub fn holds(&self) -> bool {
        self.holds
    }

    #[inline(never)]
    fn look_up(&mut self, x: f64, y: f64) {
        let Some(cover) = self.cover else { return };
        let x = x - 360.0 * f64::from(crate::extent::turns_of(x));
        if let Some(piece) = cover.piece_at(x, y) {
            self.last = piece;
            return;
        }

        let tolerance = self.tolerance;
        // A vertex on ±180 may be covered on either side of the antimeridian.
        let sides = if x.abs() == 180.0 {
            [180.0, -180.0]
        } else {
            [x, x]
        };

        self.holds &= sides.into_iter().any(|x| {
            let around = [x - tolerance, y - tolerance, x + tolerance, y + tolerance];
            cover.any_within(around, |piece| {
                self.last = piece;
                true
            })
        });
    }
}
