//! Computes the bbox of a body from its positions.

use super::{LongEdges, bbox_of_edges, edges::EdgeTracker, longitudes::Longitudes};
use crate::{
    Bbox,
    cover::Trace,
    geojson::{
        GeometryType, LineGroup, Position, ScanError, Visitor, bounds_of_positions, less, more,
    },
};

/// A visitor that collects the extent of a body during a scan.
#[derive(Debug)]
pub(super) struct ExtentVisitor {
    long_edges: LongEdges,
    /// Degrees by which the box is widened on each side.
    margin: f64,
    longitudes: Longitudes,
    south: f64,
    north: f64,
    pub(super) vertex_count: u64,
    pub(super) suspect: bool,
    /// Whether each edge is straight in longitude and latitude, and no ring goes round the Earth.
    pub(super) is_planar: bool,
    pub(super) has_z: bool,
    part: Part,
    line: Option<OpenLine>,
    in_rings: bool,
    pub(super) trace: Option<Box<Trace>>,
}

/// Longitudes of the current part.
#[derive(Clone, Copy, Debug)]
struct Part {
    west: f64,
    east: f64,
    /// Whether the part covers all longitudes.
    full: bool,
    /// Whether it has a long edge. Each further ring can then be written on either side of ±180.
    has_long_edge: bool,
}

impl Part {
    const EMPTY: Self = Self {
        west: f64::INFINITY,
        east: f64::NEG_INFINITY,
        full: false,
        has_long_edge: false,
    };
}

/// The current line string or ring.
#[derive(Clone, Copy, Debug)]
struct OpenLine {
    edges: EdgeTracker,
    has_long_edge: bool,
    south: f64,
    north: f64,
}

impl OpenLine {
    const fn empty(edges: EdgeTracker) -> Self {
        Self {
            edges,
            has_long_edge: false,
            south: f64::INFINITY,
            north: f64::NEG_INFINITY,
        }
    }
}

impl ExtentVisitor {
    /// Creates a visitor. With a trace, the visitor also draws the positions into the trace.
    pub(super) fn new(long_edges: LongEdges, margin: f64, trace: Option<Box<Trace>>) -> Self {
        Self {
            long_edges,
            margin,
            longitudes: Longitudes::default(),
            south: f64::INFINITY,
            north: f64::NEG_INFINITY,
            vertex_count: 0,
            suspect: false,
            is_planar: true,
            has_z: false,
            part: Part::EMPTY,
            line: None,
            in_rings: false,
            trace,
        }
    }

    /// Returns the box of all positions, or `None` if there were none.
    pub(super) fn bbox(&mut self) -> Result<Option<Bbox>, ScanError> {
        let Some((west, east)) = self.longitudes.span() else {
            return Ok(None);
        };
        let south = (self.south - self.margin).max(-90.0);
        let north = (self.north + self.margin).min(90.0);
        // Adding 0.0 turns -0.0 into 0.0. Otherwise, the sign of a zero would depend on the order
        // of the positions.
        bbox_of_edges([west, south, east, north].map(|edge| edge + 0.0)).map(Some)
    }

    /// Adds a ring that goes round the Earth if its long edges are taken the short way. It contains
    /// the nearer pole. A ring on both sides of the equator may contain either pole, so both are
    /// added.
    fn take_polar_ring(&mut self, ring: &OpenLine) {
        self.is_planar = false;
        self.part.full = true;
        let south = if ring.south <= 0.0 { -90.0 } else { ring.south };
        let north = if ring.north >= 0.0 { 90.0 } else { ring.north };
        self.south = self.south.min(south);
        self.north = self.north.max(north);
        if let Some(trace) = &mut self.trace {
            trace.end_polar_ring(south, north);
        }
    }

    #[inline]
    fn take(&mut self, Position { x, y, .. }: Position) {
        let mut west = x;
        let mut east = x;
        if let Some(line) = &mut self.line {
            line.south = line.south.min(y);
            line.north = line.north.max(y);
            let is_long = line.edges.take_position(x, y);
            line.has_long_edge |= is_long;
            let shift = line.edges.shift();
            if shift != 0.0 {
                (west, east) = shifted(x, shift);
            }
            if is_long {
                self.take_long_edge();
            }

            if let Some(trace) = &mut self.trace {
                trace.position(x + shift, y);
            }
        } else {
            self.south = self.south.min(y);
            self.north = self.north.max(y);
            if let Some(trace) = &mut self.trace {
                trace.point(x, y);
            }
        }

        self.part.west = self.part.west.min(west);
        self.part.east = self.part.east.max(east);
    }

    /// Moves the longitudes that the part has so far to those of the body.
    #[inline]
    fn add_longitudes(&mut self) {
        let Part {
            west, east, full, ..
        } = self.part;
        if west > east {
            return;
        }
        if full {
            self.longitudes.add_full();
        } else {
            self.longitudes.add(west - self.margin, east + self.margin);
        }
        self.part.west = f64::INFINITY;
        self.part.east = f64::NEG_INFINITY;
    }

    fn take_long_edge(&mut self) {
        self.part.has_long_edge = true;
        self.is_planar = false;
        if self.long_edges != LongEdges::Cross {
            self.suspect = true;
            self.part.full = true;
        }
    }
}

/// Adds `shift` to a longitude. Returns a western and an eastern edge that contain the exact sum.
/// The edges differ only if the sum is rounded.
#[cold]
fn shifted(x: f64, shift: f64) -> (f64, f64) {
    let sum = x + shift;
    if sum - shift == x {
        (sum, sum)
    } else {
        (sum.next_down(), sum.next_up())
    }
}

impl Visitor for ExtentVisitor {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.in_rings = kind.has_rings();
    }

    fn begin_part(&mut self) {
        self.part = Part::EMPTY;
    }

    fn begin_line(&mut self) {
        if self.part.has_long_edge {
            self.add_longitudes();
        }

        // A ring can be the box of the world, whose edges from -180 to 180 have their full length.
        let edges = if self.long_edges == LongEdges::Cross && !self.in_rings {
            EdgeTracker::of_joined_line()
        } else {
            EdgeTracker::default()
        };
        self.line = Some(OpenLine::empty(edges));

        if let Some(trace) = &mut self.trace {
            trace.begin_line(self.in_rings);
        }
    }

    #[inline]
    fn position(&mut self, position: Position) {
        self.vertex_count += 1;
        self.has_z |= position.z.is_some();
        self.take(position);
    }

    #[inline]
    fn positions(&mut self, positions: &[[f64; 2]]) {
        let Some(line) = &mut self.line else { return };
        self.vertex_count += positions.len() as u64;
        let [west, south, east, north] = bounds_of_positions(positions);
        if !line.edges.take_short(positions, west, east) {
            for &[x, y] in positions {
                self.take(Position { x, y, z: None });
            }
            return;
        }

        let shift = line.edges.shift();
        let west = west + shift;
        let east = east + shift;
        line.south = less(south, line.south);
        line.north = more(north, line.north);
        self.part.west = less(west, self.part.west);
        self.part.east = more(east, self.part.east);
        if let Some(trace) = &mut self.trace {
            trace.positions(positions, shift, [west, south, east, north]);
        }
    }

    #[inline]
    fn can_take(&self, lines: &LineGroup) -> bool {
        let [west, _, east, _] = lines.bounds();
        // If all longitudes are within 180 degrees, no edge spans more than 180 degrees. Whole
        // parts must lie in a known interval, because `lines` does not add their longitudes.
        east - west <= 180.0
            && !self.part.has_long_edge
            && (!lines.are_parts()
                || self
                    .longitudes
                    .contains(west - self.margin, east + self.margin))
    }

    #[inline]
    fn lines(&mut self, lines: &LineGroup) {
        self.vertex_count += lines.positions().len() as u64;
        let [west, south, east, north] = lines.bounds();
        self.south = less(south, self.south);
        self.north = more(north, self.north);
        if !lines.are_parts() {
            self.part.west = less(west, self.part.west);
            self.part.east = more(east, self.part.east);
        }
        if let Some(trace) = &mut self.trace {
            trace.lines(lines, self.in_rings);
        }
    }

    fn inserted(&mut self, position: Position) {
        self.take(position);
    }

    fn end_line(&mut self) {
        let Some(line) = self.line.take() else { return };
        self.south = less(line.south, self.south);
        self.north = more(line.north, self.north);

        // The short way would leave nothing of a box or a parallel from 0 to 360.
        let has_no_width = (self.part.east - self.part.west).abs() < 1e-9;
        if line.has_long_edge && has_no_width && (self.in_rings || line.south == line.north) {
            self.suspect = true;
            self.part.full = true;
        }

        if !self.in_rings {
            if let Some(trace) = &mut self.trace {
                trace.end_line();
            }
            return;
        }

        let end = line.edges.close();
        if end.closes_long || end.may_be_cap {
            self.take_long_edge();
        }
        if end.goes_round || end.may_be_cap {
            self.take_polar_ring(&line);
        } else if let Some(trace) = &mut self.trace {
            trace.end_ring();
        }
    }

    fn end_part(&mut self) {
        if let Some(trace) = &mut self.trace {
            trace.end_part();
        }
        self.add_longitudes();
    }
}
