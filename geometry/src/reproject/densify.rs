//! Inserts positions into edges that are curved in longitude and latitude.

use super::{
    Transform,
    turns::{LongitudeRange, ProjectedPosition, along, longitude_near_end, nearest_turn},
};
use crate::{
    geojson::{GeometryType, Position, ScanError, Visitor},
    limits,
};

/// Maximum distance between a chord and the curve that it replaces, in degrees (about a
/// centimetre).
pub const TOLERANCE_DEGREES: f64 = 1e-7;

/// Maximum number of times that an edge is halved.
const MAX_HALVINGS: u32 = 24;

/// Maximum number of inserted positions for each position of the body. The work is therefore
/// limited by the size of the body. An edge across the whole map of Web Mercator needs about
/// 40,000.
const INSERTED_FOR_EACH: u64 = 50_000;

/// Maximum number of positions that a body may insert at that rate. Beyond it, only
/// [`FURTHER_FOR_EACH`] applies.
const MAX_INSERTED: u64 = 1_000_000;

/// Number of inserted positions that each position of the body always allows.
const FURTHER_FOR_EACH: u64 = 16;

/// A visitor that transforms positions to WGS 84, inserts positions where needed, and passes all of
/// them to another visitor.
pub(crate) struct Densifier<'a, V> {
    transform: &'a Transform,
    visitor: &'a mut V,
    /// The first error.
    problem: Option<String>,
    /// Number of positions that may be inserted now.
    allowance: u64,
    /// The part of [`MAX_INSERTED`] that has not been added to `allowance` yet.
    reserve: u64,
    in_rings: bool,
    /// Longitudes of the current part.
    longitudes: LongitudeRange,
    /// `None` before the first position of a line.
    line: Option<DensifiedLine>,
}

/// The ends that the current line has so far.
#[derive(Clone, Copy)]
struct DensifiedLine {
    first: ProjectedPosition,
    first_height: Option<f64>,
    last: ProjectedPosition,
    last_height: Option<f64>,
}

impl<'a, V: Visitor> Densifier<'a, V> {
    pub(crate) fn new(transform: &'a Transform, visitor: &'a mut V) -> Self {
        Self {
            transform,
            visitor,
            problem: None,
            allowance: 0,
            reserve: MAX_INSERTED,
            in_rings: false,
            longitudes: LongitudeRange::default(),
            line: None,
        }
    }

    /// Returns the first error, if any.
    pub(crate) fn finish(self) -> Result<(), ScanError> {
        match self.problem {
            Some(problem) => Err(ScanError::new(0, problem)),
            None => Ok(()),
        }
    }

    /// Transforms a position. In a geographic CRS, the longitude stays in the turn in which it was
    /// written. In a projected CRS, the longitude nearest to `near` is used, so a line across the
    /// antimeridian continues beyond 180.
    fn transformed(
        &self,
        written: [f64; 2],
        near: Option<f64>,
    ) -> Result<ProjectedPosition, String> {
        let [longitude, latitude] = self.transform.apply(written)?;
        let near = if self.transform.is_geographic() {
            written[0]
        } else {
            near.unwrap_or(longitude)
        };
        let longitude = nearest_turn(longitude, near);
        if longitude.abs() > limits::LONGITUDE_DEGREES {
            return Err(self.transform.no_position(written));
        }
        Ok(ProjectedPosition {
            written,
            at: [longitude, latitude],
        })
    }

    /// Transforms the end of an edge.
    fn end_of_edge(
        &self,
        from: ProjectedPosition,
        to: [f64; 2],
    ) -> Result<ProjectedPosition, String> {
        let near = longitude_near_end(from, to, |between| self.transform.apply(between));
        self.transformed(to, Some(near))
    }

    fn take(&mut self, Position { x, y, z }: Position) -> Result<(), String> {
        let from_reserve = self.reserve.min(INSERTED_FOR_EACH);
        self.reserve -= from_reserve;
        self.allowance += from_reserve + FURTHER_FOR_EACH;

        let position = match self.line {
            Some(line) => {
                let end = self.end_of_edge(line.last, [x, y])?;
                self.between(line.last, end, [line.last_height, z], MAX_HALVINGS)?;
                end
            }
            None => self.transformed([x, y], self.longitudes.middle())?,
        };

        let line = self.line.get_or_insert(DensifiedLine {
            first: position,
            first_height: z,
            last: position,
            last_height: z,
        });
        line.last = position;
        line.last_height = z;

        let [longitude, latitude] = position.at;
        self.longitudes.add(longitude);
        self.visitor.position(Position {
            x: longitude,
            y: latitude,
            z,
        });
        Ok(())
    }

    /// Inserts positions between `a` and `b` until the chords are close to the curve.
    fn between(
        &mut self,
        a: ProjectedPosition,
        b: ProjectedPosition,
        [a_height, b_height]: [Option<f64>; 2],
        halvings: u32,
    ) -> Result<(), String> {
        // A long edge in a geographic CRS may or may not cross the antimeridian. The inner visitor
        // decides. One in a projected CRS is halved, so that its direction is unambiguous.
        let is_long = is_long(a, b);
        if self.transform.is_geographic() && is_long {
            return Ok(());
        }

        let middle = self.part_way(a, b, 0.5)?;
        // The curve may cross its chord in the middle, so a second point is compared too.
        if !is_long
            && is_on_chord(a, b, 0.5, middle)
            && is_on_chord(a, b, 0.3, self.part_way(a, b, 0.3)?)
        {
            return Ok(());
        }

        let height = a_height.zip(b_height).map(|(a, b)| a.midpoint(b));
        if halvings == 0 {
            return self.over_a_pole(a, b, height);
        }
        self.between(a, middle, [a_height, height], halvings - 1)?;
        self.insert(middle.at, height)?;
        self.between(middle, b, [height, b_height], halvings - 1)
    }

    /// Returns the point of an edge at a share of its length.
    fn part_way(
        &self,
        a: ProjectedPosition,
        b: ProjectedPosition,
        share: f64,
    ) -> Result<ProjectedPosition, String> {
        let near = if is_long(a, b) {
            along(a.at, b.at, share)
        } else {
            a.at
        };
        self.transformed(along(a.written, b.written, share), Some(near[0]))
    }

    /// Inserts the pole into an edge that passes over it. Halving does not help there: the edge
    /// follows one meridian to the pole and another one away from it.
    fn over_a_pole(
        &mut self,
        a: ProjectedPosition,
        b: ProjectedPosition,
        height: Option<f64>,
    ) -> Result<(), String> {
        if a.at[1].abs().min(b.at[1].abs()) < 80.0 {
            return Err(format!(
                "cannot transform the edge at {:?}: it leaves the valid area of its reference system",
                a.written
            ));
        }
        let pole = 90_f64.copysign(a.at[1]);
        self.insert([a.at[0], pole], height)?;
        self.insert([b.at[0], pole], height)
    }

    fn insert(&mut self, [x, y]: [f64; 2], z: Option<f64>) -> Result<(), String> {
        self.allowance = self
            .allowance
            .checked_sub(1)
            .ok_or("cannot transform the body: its edges are too long; densify them")?;
        self.visitor.inserted(Position { x, y, z });
        Ok(())
    }

    /// Adds the closing edge of an unclosed ring. This edge too is straight in the CRS of the body.
    fn close(&mut self) -> Result<(), String> {
        let Some(line) = self.line else {
            return Ok(());
        };
        if !self.in_rings || line.first.written == line.last.written {
            return Ok(());
        }

        let end = self.end_of_edge(line.last, line.first.written)?;
        let heights = [line.last_height, line.first_height];
        self.between(line.last, end, heights, MAX_HALVINGS)
    }

    /// Runs a step unless an earlier one failed.
    fn attempt(&mut self, step: impl FnOnce(&mut Self) -> Result<(), String>) {
        if self.problem.is_none() {
            self.problem = step(self).err();
        }
    }
}

/// Returns whether a point of an edge lies on the chord between its ends, within
/// [`TOLERANCE_DEGREES`].
fn is_on_chord(
    a: ProjectedPosition,
    b: ProjectedPosition,
    share: f64,
    place: ProjectedPosition,
) -> bool {
    let chord = along(a.at, b.at, share);
    (0..2).all(|axis| (place.at[axis] - chord[axis]).abs() <= TOLERANCE_DEGREES)
}

/// Returns whether an edge spans more than 180 degrees of longitude.
fn is_long(a: ProjectedPosition, b: ProjectedPosition) -> bool {
    (a.at[0] - b.at[0]).abs() > 180.0
}

impl<V: Visitor> Visitor for Densifier<'_, V> {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.in_rings = kind.has_rings();
        self.visitor.begin_geometry(kind);
    }

    fn begin_part(&mut self) {
        self.longitudes = LongitudeRange::default();
        self.line = None;
        self.visitor.begin_part();
    }

    fn begin_line(&mut self) {
        self.line = None;
        self.visitor.begin_line();
    }

    fn position(&mut self, position: Position) {
        self.attempt(|densifier| densifier.take(position));
    }

    fn end_line(&mut self) {
        self.attempt(Self::close);
        self.visitor.end_line();
    }

    fn end_part(&mut self) {
        self.visitor.end_part();
    }

    fn end_geometry(&mut self) {
        self.visitor.end_geometry();
    }
}
