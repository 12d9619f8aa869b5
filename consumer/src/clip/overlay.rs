//! Clips a geometry to an area while the geometry is read.
//!
//! Rings are first cut to a box around the area, which takes little time. The overlay then sees
//! only the edges near the area.

use geo::{
    Area as _, BooleanOps, Coord, Euclidean, Geometry, GeometryCollection, Intersects, Length as _,
    LineString, MultiLineString, MultiPoint, MultiPolygon, Orient as _, Point, Polygon,
    orient::Direction,
};
use geoclaim_common::Message;
use geoclaim_geometry::{
    Bbox,
    extent::EdgeTracker,
    geojson::{GeometryType, Position, Visitor},
};

use super::{
    cut::{cut_line, cut_ring},
    effort::{WorkBudget, WorkExceeded},
    grid::made_valid,
    window::AreaWindows,
};
use crate::areas::{bounds_of_positions, is_own_box, shifted, turns, turns_from};

/// Maximum width of a sliver, in steps of the rounded coordinates.
const SLIVER_STEPS: f64 = 2.0;

/// Visitor that clips the geometry of a scan.
pub(super) struct ClipVisitor<'a> {
    within: &'a AreaWindows,
    simplify_degrees: Option<f64>,
    effort: &'a WorkBudget,
    /// Factor for rounding coordinates: a power of ten.
    scale: f64,
    frames: Vec<ClipFrame>,
    rings: Vec<LineString>,
    line: Vec<Coord>,
    edges: Option<EdgeTracker>,
    /// Tracker with which each line begins.
    first_edges: EdgeTracker,
    /// Middle of a body whose long edges cross the antimeridian.
    middle: Option<f64>,
    bbox: &'a Bbox,
    done: Option<Geometry>,
    problem: Option<Message>,
}

/// Geometry that is being read, with its parts in the area.
struct ClipFrame {
    kind: GeometryType,
    points: Vec<Point>,
    lines: Vec<LineString>,
    polygons: Vec<Polygon>,
    members: Vec<Geometry>,
}

impl<'a> ClipVisitor<'a> {
    pub(super) fn new(
        within: &'a AreaWindows,
        first_edges: EdgeTracker,
        middle: Option<f64>,
        bbox: &'a Bbox,
        simplify_degrees: Option<f64>,
        effort: &'a WorkBudget,
    ) -> Self {
        Self {
            within,
            simplify_degrees,
            effort,
            scale: scale_of(bbox),
            frames: Vec::new(),
            rings: Vec::new(),
            line: Vec::new(),
            edges: None,
            first_edges,
            middle,
            bbox,
            done: None,
            problem: None,
        }
    }

    /// Returns the part of the geometry that is in the area; `None` if there is none.
    ///
    /// # Errors
    /// Returns an error if a ring encloses a pole, so that its inside is not defined, or if
    /// clipping needs too much work.
    pub(super) fn finish(self) -> Result<Option<Geometry>, Message> {
        match self.problem {
            Some(problem) => Err(problem),
            None => Ok(self.done),
        }
    }

    fn keep(&mut self, keep: impl FnOnce(&mut ClipFrame)) {
        if let Some(frame) = self.frames.last_mut() {
            keep(frame);
        }
    }

    fn point(&mut self, at: Coord) {
        let turn = turns(at.x, at.x).find(|turn| {
            let mut windows = self.within.windows.iter().chain(&self.within.beyond);
            windows.any(|window| window.area.intersects(&shifted(at, *turn)))
        });
        if let Some(turn) = turn {
            let point = Point(self.rounded(shifted(at, turn)));
            self.keep(|frame| frame.points.push(point));
        }
    }

    /// Simplifies the collected rings, and keeps the part of their polygon within each nearby
    /// window.
    fn end_polygon(&mut self) {
        let rings = std::mem::take(&mut self.rings);
        let Some(rings) = self.attempt(|clip| clip.simplified(rings)) else {
            return;
        };

        let bounds = bounds_of_positions(rings.iter().flat_map(|ring| &ring.0));
        for (turn, window) in self.within.near(bounds) {
            let turned = rings
                .iter()
                .map(|ring| ring.0.iter().map(|at| shifted(*at, turn)));
            let mut cut = turned.filter_map(|ring| cut_ring(ring, window.bounds));
            // By the even-odd rule, it does not matter which ring is the exterior.
            let Some(exterior) = cut.next() else { continue };
            let polygon = Polygon::new(exterior, cut.collect());
            if self
                .attempt(|clip| clip.effort.check_overlay(&polygon))
                .is_none()
            {
                return;
            }

            let mut clipped = self.tidy(&polygon.intersection(&window.area));
            let is_box = matches!(&window.area.0[..], [area] if is_own_box(area));
            if !is_box {
                clipped = self.without_slivers(clipped);
            }
            self.keep(|frame| frame.polygons.extend(clipped));
        }
    }

    /// Simplifies the rings of a polygon, if requested.
    fn simplified(&self, rings: Vec<LineString>) -> Result<Vec<LineString>, WorkExceeded> {
        let Some(degrees) = self.simplify_degrees else {
            return Ok(rings);
        };
        rings
            .iter()
            .map(|ring| self.effort.simplify(ring, degrees, 4))
            .collect()
    }

    /// Runs a step, unless an earlier step has failed. Stores the error of the step.
    fn attempt<T>(&mut self, step: impl FnOnce(&Self) -> Result<T, WorkExceeded>) -> Option<T> {
        if self.problem.is_some() {
            return None;
        }
        match step(self) {
            Ok(value) => Some(value),
            Err(problem) => {
                self.problem = Some(problem.into());
                None
            }
        }
    }

    /// Simplifies a line, and keeps its parts within each nearby window. A line with a single
    /// position counts as a point.
    fn end_line_string(&mut self, line: Vec<Coord>) {
        if line.len() < 2 {
            for at in line {
                self.point(at);
            }
            return;
        }
        let line = LineString::new(line);
        let simplified = self.attempt(|clip| match clip.simplify_degrees {
            Some(degrees) => clip.effort.simplify(&line, degrees, 2),
            None => Ok(line.clone()),
        });
        let Some(line) = simplified else {
            return;
        };

        for (turn, window) in self.within.near(bounds_of_positions(&line.0)) {
            let turned = line.0.iter().map(|at| shifted(*at, turn));
            let cut = MultiLineString::new(cut_line(turned, window.bounds));
            let clipped = window.area.clip(&cut, false);
            let rounded: Vec<LineString> = clipped
                .iter()
                .map(|line| self.round_line(line))
                .filter(|line| line.0.len() > 1)
                .collect();
            self.keep(|frame| frame.lines.extend(rounded));
        }
    }

    fn rounded(&self, at: Coord) -> Coord {
        // Adding 0.0 turns -0.0 into 0.0.
        let round = |ordinate: f64| (ordinate * self.scale).round() / self.scale + 0.0;
        Coord {
            x: round(at.x),
            y: round(at.y),
        }
    }

    fn round_line(&self, line: &LineString) -> LineString {
        let mut positions: Vec<Coord> = line.0.iter().map(|at| self.rounded(*at)).collect();
        positions.dedup();
        LineString::new(positions)
    }

    /// Rounds polygons, and drops those of which nothing remains. Exteriors then run
    /// counterclockwise, as RFC 7946 demands.
    fn tidy(&self, polygons: &MultiPolygon) -> MultiPolygon {
        polygons
            .iter()
            .filter_map(|polygon| {
                let exterior = self.round_ring(polygon.exterior())?;
                let interiors = polygon
                    .interiors()
                    .iter()
                    .filter_map(|ring| self.round_ring(ring))
                    .collect();
                Some(Polygon::new(exterior, interiors).orient(Direction::Default))
            })
            .collect()
    }

    /// Rounds a ring. Returns `None` if less than a triangle remains.
    fn round_ring(&self, ring: &LineString) -> Option<LineString> {
        let rounded = self.round_line(ring);
        (rounded.0.len() > 3).then_some(rounded)
    }

    /// Makes the rounded polygons of one geometry valid together.
    fn valid(&self, polygons: Vec<Polygon>) -> Vec<Polygon> {
        // So far, each part was checked alone. Parts that cross each other too often stay as they are.
        if polygons.len() > 1 {
            let rings = polygons.iter().flat_map(Polygon::rings).cloned().collect();
            if self
                .effort
                .check_overlay(&Polygon::new(LineString::empty(), rings))
                .is_err()
            {
                return polygons;
            }
        }
        if !self.bbox.crosses_antimeridian() {
            return made_valid(polygons, self.scale);
        }

        // The two sides of the antimeridian are too far apart for one grid.
        let gap = self.bbox.west().midpoint(self.bbox.east());
        let (western, eastern) = polygons
            .iter()
            .cloned()
            .partition(|polygon| polygon.exterior()[0].x > gap);
        let sides: [Vec<Polygon>; 2] = [western, eastern];
        let valid = sides.clone().map(|side| made_valid(side, self.scale));
        if valid == sides {
            polygons
        } else {
            valid.concat()
        }
    }

    /// Drops the spikes and slivers that are common where the body and the area share a border.
    fn without_slivers(&self, polygons: MultiPolygon) -> MultiPolygon {
        if polygons.0.is_empty() {
            return polygons;
        }
        let united = polygons.union(&MultiPolygon(Vec::new()));
        let kept = united
            .into_iter()
            .filter(|polygon| !self.is_sliver(polygon));
        self.tidy(&kept.collect())
    }

    fn is_sliver(&self, polygon: &Polygon) -> bool {
        let length = Euclidean.length(polygon.exterior());
        polygon.unsigned_area() * self.scale <= length * SLIVER_STEPS
    }
}

impl Visitor for ClipVisitor<'_> {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.frames.push(ClipFrame {
            kind,
            points: Vec::new(),
            lines: Vec::new(),
            polygons: Vec::new(),
            members: Vec::new(),
        });
    }

    fn begin_line(&mut self) {
        self.edges = Some(self.first_edges);
    }

    fn position(&mut self, Position { x, y, .. }: Position) {
        let at = Coord { x, y };
        match &mut self.edges {
            None => self.point(at),
            // An edge of a projected body can cross ±180. Its longitudes then continue beyond 180.
            Some(edges) => {
                let x = shifted(at, turns_from(self.middle, at)).x;
                edges.take_position(x, y);
                self.line.push(Coord {
                    x: x + edges.shift(),
                    y,
                });
            }
        }
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        let edges = self.edges.take().unwrap_or_default();
        let is_ring = self.frames.last().is_some_and(|frame| {
            matches!(
                frame.kind,
                GeometryType::Polygon | GeometryType::MultiPolygon
            )
        });
        if !is_ring {
            self.end_line_string(line);
            return;
        }

        let end = edges.close();
        if end.goes_round || end.may_be_cap {
            self.problem = Some(message!(
                "cannot clip a ring that encloses a pole; hint: cut it at ±180 and along the pole"
            ));
        }
        self.rings.push(LineString::new(line));
    }

    fn end_part(&mut self) {
        if !self.rings.is_empty() {
            self.end_polygon();
        }
    }

    fn end_geometry(&mut self) {
        let Some(mut frame) = self.frames.pop() else {
            return;
        };
        frame.polygons = self.valid(frame.polygons);
        let Some(clipped) = frame.geometry() else {
            return;
        };
        match self.frames.last_mut() {
            Some(parent) => parent.members.push(clipped),
            None => self.done = Some(clipped),
        }
    }
}

impl ClipFrame {
    /// Returns the collected parts as the simplest geometry that holds them; `None` without any.
    fn geometry(self) -> Option<Geometry> {
        let Self {
            kind,
            mut points,
            mut lines,
            mut polygons,
            members,
        } = self;
        if kind == GeometryType::GeometryCollection {
            if members.is_empty() {
                return None;
            }
            return Some(Geometry::GeometryCollection(GeometryCollection(members)));
        }

        Some(match (points.len(), lines.len(), polygons.len()) {
            (0, 0, 0) => return None,
            (1, 0, 0) => points.remove(0).into(),
            (0, 1, 0) => lines.remove(0).into(),
            (0, 0, 1) => polygons.remove(0).into(),
            (_, 0, 0) => MultiPoint::new(points).into(),
            (0, _, 0) => MultiLineString::new(lines).into(),
            (0, 0, _) => MultiPolygon::new(polygons).into(),
            // Points and lines together: a line with a single position becomes a point.
            _ => Geometry::GeometryCollection(
                points
                    .into_iter()
                    .map(Geometry::from)
                    .chain(lines.into_iter().map(Geometry::from))
                    .collect(),
            ),
        })
    }
}

/// Returns the factor for rounding coordinates within a bbox. It keeps nine decimals for a field,
/// seven for a country and six for a continent. A vertex that was written with no more decimals
/// stays unchanged.
fn scale_of(bbox: &Bbox) -> f64 {
    let span = bbox
        .planar()
        .map(|[west, south, east, north]| (east - west).max(north - south))
        .fold(0.0, f64::max);
    let decimals = [(8.0, 6), (0.8, 7), (0.08, 8)]
        .into_iter()
        .find(|(min_span, _)| span > *min_span)
        .map_or(9, |(_, decimals)| decimals);
    10_f64.powi(decimals)
}
