//! Circular arcs, which three positions define.

use std::f64::consts::{FRAC_PI_2, TAU};

use super::kind::Vertex;

/// Angle of a straight edge that replaces a part of an arc. It is that of PostGIS, so both find the same features.
const STEP: f64 = FRAC_PI_2 / 32.0;

/// Angle of an edge of [`ArcEdges::Around`]. Its ends are five millionths of the radius outside.
const OUTER_STEP: f64 = STEP / 8.0;

/// Which straight edges replace an arc.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArcEdges {
    /// Chords from its start on, as PostGIS makes them. They decide which features a region has.
    /// Digests and ids from content depend on them, so a body in a topic has them too.
    FromStart,
    /// Chords from the end with the lesser coordinates on. Neighbours run through a shared arc in
    /// opposite directions, and get the same line.
    FromLesserEnd,
    /// Tangents, which enclose the arc. They serve only for its bounding box.
    Around,
}

/// A part of a circle.
pub(super) struct CircularArc {
    centre: [f64; 2],
    radius: f64,
    /// Angle of its start.
    start: f64,
    /// Angle from there to its end. It is negative if the arc runs clockwise.
    sweep: f64,
}

impl CircularArc {
    /// Returns the arc from `from` through `middle` to `to`; `None` if these are on one line.
    pub(super) fn through(from: [f64; 2], middle: [f64; 2], to: [f64; 2]) -> Option<Self> {
        let [ax, ay] = [middle[0] - from[0], middle[1] - from[1]];
        let [bx, by] = [to[0] - from[0], to[1] - from[1]];
        let turn = 2.0 * (ax * by - ay * bx);
        let [a, b] = [ax * ax + ay * ay, bx * bx + by * by];
        let is_circle = from == to && from != middle;
        if !is_circle && turn.abs() <= 1e-12 * (a + b) {
            return None;
        }
        let [x, y] = if is_circle {
            [ax / 2.0, ay / 2.0]
        } else {
            [(by * a - ay * b) / turn, (ax * b - bx * a) / turn]
        };
        let mut arc = Self {
            centre: [from[0] + x, from[1] + y],
            radius: x.hypot(y),
            start: (-y).atan2(-x),
            sweep: if turn < 0.0 { -TAU } else { TAU },
        };
        if !is_circle {
            arc.sweep = arc.way_to(arc.angle_of(to)).copysign(arc.sweep);
        }
        (arc.radius.is_finite() && arc.sweep.is_finite()).then_some(arc)
    }

    fn angle_of(&self, [x, y]: [f64; 2]) -> f64 {
        (y - self.centre[1]).atan2(x - self.centre[0])
    }

    /// Returns the angle from its start to another one, in its direction.
    fn way_to(&self, angle: f64) -> f64 {
        ((angle - self.start) * self.sweep.signum()).rem_euclid(TAU)
    }

    /// Returns the positions at which it is farthest east, north, west or south, unless these are its ends.
    pub(super) fn extremes(&self) -> impl Iterator<Item = [f64; 2]> {
        let [x, y] = self.centre;
        let radius = self.radius;
        let all = [
            [x + radius, y],
            [x, y + radius],
            [x - radius, y],
            [x, y - radius],
        ];
        let is_passed =
            |quarter: u8| self.way_to(f64::from(quarter) * FRAC_PI_2) <= self.sweep.abs();
        (0..4)
            .filter(move |it| is_passed(*it))
            .map(move |it| all[usize::from(it)])
    }

    /// Appends the positions between the ends of the arc through these vertices.
    fn add_between(&self, [from, middle, to]: [Vertex; 3], line: &mut Vec<Vertex>) {
        let whole = self.sweep.abs();
        let half = self.way_to(self.angle_of([middle[0], middle[1]]));
        let step = STEP.min(whole / 2.0);
        let ways = (1..).map(|count| f64::from(count) * step);
        for way in ways.take_while(|way| *way < whole * (1.0 - 1e-9)) {
            let (sine, cosine) = (self.start + way.copysign(self.sweep)).sin_cos();
            let value = |at: usize| {
                if way <= half {
                    from[at] + (middle[at] - from[at]) * way / half
                } else {
                    middle[at] + (to[at] - middle[at]) * (way - half) / (whole - half)
                }
            };
            let x = self.centre[0] + self.radius * cosine;
            let y = self.centre[1] + self.radius * sine;
            line.push([x, y, value(2), value(3)]);
        }
    }

    /// Appends the corners between the tangents that lead from one of its ends to the other.
    fn add_around(&self, line: &mut Vec<Vertex>) {
        let count = (self.sweep.abs() / OUTER_STEP).ceil().max(1.0);
        let step = self.sweep / count;
        let radius = self.radius / (step / 2.0).cos();
        for corner in 0..count as u32 {
            let (sine, cosine) = (self.start + (f64::from(corner) + 0.5) * step).sin_cos();
            let [x, y] = self.centre;
            line.push([x + radius * cosine, y + radius * sine, f64::NAN, f64::NAN]);
        }
    }
}

/// Returns the line that replaces a string of arcs.
pub(super) fn straightened(arcs: &[Vertex], edges: ArcEdges) -> Vec<Vertex> {
    let mut line = Vec::from_iter(arcs.first().copied());
    for &[start, middle, end] in arcs.array_windows().step_by(2) {
        let is_reversed = edges == ArcEdges::FromLesserEnd && end[..2] < start[..2];
        let [from, to] = if is_reversed {
            [end, start]
        } else {
            [start, end]
        };
        let added_from = line.len();
        match CircularArc::through([from[0], from[1]], [middle[0], middle[1]], [to[0], to[1]]) {
            Some(arc) if edges == ArcEdges::Around => arc.add_around(&mut line),
            Some(arc) => arc.add_between([from, middle, to], &mut line),
            None => line.push(middle),
        }
        if is_reversed {
            line[added_from..].reverse();
        }
        line.push(end);
    }
    // An invalid string has a position too many.
    line.extend(arcs.last().filter(|_| arcs.len().is_multiple_of(2)));
    line
}

#[cfg(test)]
mod tests;
