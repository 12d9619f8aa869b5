//! Exact refinement: finds the areas that a body meets, in one pass over its bytes.
//!
//! A body meets the polygon of an area if one of these is true:
//!
//! - A segment of the body meets an edge of the polygon.
//! - A vertex of the body lies in the polygon.
//! - A vertex of the polygon lies in a polygon of the body.
//!
//! The result equals that of `Intersects` in the crate `geo`, which the tests compare. `Intersects`
//! needs the whole geometry in memory. The refinement stores no geometry: it counts the crossings
//! of a ray while the segments are read.

mod probes;

use std::{
    collections::{BTreeSet, HashSet},
    ops::RangeInclusive,
    sync::Arc,
};

use geo_types::{Coord, Line};
use geoclaim_geometry::{
    Bbox,
    extent::{EdgeTracker, MeasureOptions, bounds_of_positions, measure_wkb, turns_of},
    geojson::{
        BodyCrs, GeometryType, LineGroup, MemberRanges, Position, ScanError, ScanOptions, Visitor,
    },
    reproject::{scan, scan_wkb},
    wkb::NOWHERE,
};

use super::{
    AreaIndex,
    planar::{bounds_of, boxes_meet, join, shifted},
    shape::AreaShape,
};
use probes::{Probe, Probes};

/// Returns the ids of the areas that the body meets, boundaries included. `bbox` is the bbox of the
/// body.
///
/// An edge that spans more than 180 degrees of longitude is ambiguous. A body with such an edge
/// meets every area that its bbox meets. Longitudes beyond ±180 are shifted into the range.
///
/// # Errors
/// Returns an error if [`scan`] rejects the body.
pub fn refine(
    body: &[u8],
    bbox: &Bbox,
    index: &AreaIndex,
    options: &ScanOptions,
) -> Result<Vec<Arc<str>>, ScanError> {
    Ok(index.names(&refine_around(None, body, bbox, index, options)?))
}

/// Finds areas like [`refine`], but returns their positions in the list [`AreaIndex::ids`]. With a
/// [`middle`](geoclaim_geometry::extent::Extent::crossing_middle), long edges cross the antimeridian.
///
/// # Errors
/// Returns an error if [`scan`] rejects the body. A body whose bbox is enough is not read.
pub(crate) fn refine_around(
    middle: Option<f64>,
    body: &[u8],
    bbox: &Bbox,
    index: &AreaIndex,
    options: &ScanOptions,
) -> Result<BTreeSet<usize>, ScanError> {
    let mut visitor = RefineVisitor::new(bbox, index, EdgeTracker::default());
    visitor.middle = middle;
    if !visitor.unmet.is_empty() {
        scan(body, options, &mut visitor)?;
    }
    Ok(visitor.met_areas())
}

/// Finds areas like [`refine_around`], for a geometry in WKB with straight edges. `declared` is its
/// bbox in a release, which shows the direction of long edges.
///
/// # Errors
/// Returns an error if [`scan_wkb`] rejects the geometry.
pub(super) fn refine_wkb(
    geometry: &[u8],
    crs: BodyCrs,
    declared: Option<Bbox>,
    index: &AreaIndex,
) -> Result<BTreeSet<usize>, ScanError> {
    let mut options = MeasureOptions::default();
    options.scan.crs = crs;
    let Some(extent) = measure_wkb(geometry, &options)? else {
        return Ok(BTreeSet::new());
    };

    let bbox = match declared {
        Some(declared) if extent.suspect => declared,
        _ => extent.bbox,
    };
    let mut visitor = RefineVisitor::new(&bbox, index, EdgeTracker::default());
    if !visitor.unmet.is_empty() {
        scan_wkb(geometry, &options.scan, &mut visitor)?;
    }
    Ok(visitor.met_areas())
}

/// Finds areas like [`refine_around`], for a body that lacks chunks outside the areas.
///
/// # Errors
/// Returns an error if [`scan`] rejects the body.
pub(crate) fn refine_reduced(
    body: &[u8],
    bbox: &Bbox,
    index: &AreaIndex,
) -> Result<(BTreeSet<usize>, MemberRanges), ScanError> {
    let mut visitor = RefineVisitor::planar(bbox, index);
    let options = ScanOptions::for_crs(BodyCrs::IgnoredMember);
    let members = scan(body, &options, &mut visitor)?;
    Ok((visitor.met_areas(), members))
}

/// Visitor that compares a body with the areas near its bbox.
pub(crate) struct RefineVisitor<'a> {
    index: &'a AreaIndex,
    /// Numbers of the shapes whose boxes meet the bbox of the body.
    candidates: Vec<u32>,
    /// Planar box around all candidates.
    candidate_bounds: [f64; 4],
    /// Candidates that are not met so far.
    unmet: HashSet<u32, foldhash::fast::FixedState>,
    probes: Probes,
    in_rings: bool,
    /// Number of rings of the current polygon that have ended.
    rings: usize,
    /// First and last position of the current line.
    line: Option<(Coord, Coord)>,
    edges: Option<EdgeTracker>,
    /// Tracker with which each line begins.
    first_edges: EdgeTracker,
    /// Middle of a body whose long edges cross the antimeridian.
    middle: Option<f64>,
}

impl<'a> RefineVisitor<'a> {
    /// Creates a visitor for a body without ambiguous edges.
    pub(super) fn planar(bbox: &Bbox, index: &'a AreaIndex) -> Self {
        Self::new(bbox, index, EdgeTracker::planar())
    }

    /// Creates a visitor whose candidates are the shapes near the bbox of a body.
    pub(crate) fn new(bbox: &Bbox, index: &'a AreaIndex, first_edges: EdgeTracker) -> Self {
        let mut unmet = HashSet::default();
        let mut candidates = Vec::new();
        let mut probes = Vec::new();
        let mut candidate_bounds = NOWHERE;
        let mut parts = bbox.planar();
        // A bbox has two parts if it crosses the antimeridian.
        let whole = match (parts.next(), parts.next()) {
            (only_part, None) => only_part,
            _ => None,
        };

        for shape in bbox
            .planar()
            .chain(bbox.aliases())
            .flat_map(|planar| index.shapes_near(planar))
        {
            // A shape that contains the whole bbox needs no test.
            if whole.is_some_and(|whole| shape.contains_box(whole)) {
                candidates.push(shape.number);
                continue;
            }
            // A bbox that crosses the antimeridian can find a shape twice.
            if unmet.insert(shape.number) {
                candidate_bounds = join(candidate_bounds, shape.bounds);
                candidates.push(shape.number);
                probes.push(Probe {
                    point: shape.probe(),
                    shape: shape.number,
                });
            }
        }

        Self {
            index,
            candidate_bounds,
            unmet,
            probes: Probes::new(probes),
            candidates,
            in_rings: false,
            rings: 0,
            line: None,
            edges: None,
            first_edges,
            middle: None,
        }
    }

    /// Returns the indices of the areas that the body meets.
    pub(crate) fn met_areas(&self) -> BTreeSet<usize> {
        self.candidates
            .iter()
            .filter(|shape| !self.unmet.contains(*shape))
            .map(|shape| self.index.area_of(*shape))
            .collect()
    }

    /// Marks the body as ambiguous. It meets all candidates, so no further tests are needed.
    /// Does nothing if its long edges are known to cross.
    fn mark_ambiguous(&mut self) {
        if self.middle.is_some() {
            return;
        }
        self.unmet.clear();
        self.probes = Probes::new(Vec::new());
    }

    /// Tests which shapes contain a vertex of the body.
    fn vertex(&mut self, point: Coord) {
        for turn in turns(point.x, point.x) {
            let point = shifted(point, turn);
            self.meet([point.x, point.y, point.x, point.y], |shape| {
                shape.holds(point)
            });
        }
    }

    /// Tests a position at a pole as a line along the parallel, because a pole has every longitude.
    fn pole(&mut self, latitude: f64) {
        let parallel = Line::new((-180.0, latitude), (180.0, latitude));
        self.meet(bounds_of(&parallel), |shape| shape.meets_segment(&parallel));
    }

    /// Tests a segment against the edges of the shapes, and counts its crossings with the rays.
    fn segment(&mut self, segment: Line) {
        if self.unmet.is_empty() {
            return;
        }

        // Each end is shifted only once, so it is exact on the side where it was written.
        let middle = self.middle;
        let turned = |turn| {
            let shift = |point| shifted(point, turn + turns_from(middle, point));
            Line::new(shift(segment.start), shift(segment.end))
        };
        let segment = turned(0);
        let west = segment.start.x.min(segment.end.x);
        let east = segment.start.x.max(segment.end.x);
        for turn in turns(west, east) {
            let turned = turned(turn);
            self.meet(bounds_of(&turned), |shape| shape.meets_segment(&turned));
        }

        if self.in_rings {
            self.probes
                .segment(&segment, |shape| !self.unmet.contains(&shape));
        }
    }

    /// Returns whether the edges within a planar box can be left out. The box must be strictly within ±180
    /// and ±90.
    ///
    /// If it meets no unmet shape, neither do these edges, and no probe lies in it. So each path between two
    /// positions in the box adds the same to a winding number, and a ring adds nothing.
    fn is_far(&self, planar: [f64; 4]) -> bool {
        let [west, _, east, _] = self.candidate_bounds;
        // A probe beyond ±180 also counts in another turn, where its shape is not.
        let has_one_turn = self.middle.is_none() && west >= -180.0 && east <= 180.0;
        let is_near_shape = || {
            self.index
                .shapes_near(planar)
                .any(|shape| self.unmet.contains(&shape.number) && shape.meets_box(planar))
        };
        has_one_turn
            && planar[2] - planar[0] <= 180.0
            && !(boxes_meet(self.candidate_bounds, planar) && is_near_shape())
    }

    /// Applies `test` to the candidates near a planar box, and marks those that are met.
    fn meet(&mut self, near: [f64; 4], test: impl Fn(&AreaShape<'_>) -> bool) {
        if self.unmet.is_empty() {
            return;
        }
        let [west, south, east, north] = near;
        let [w, s, e, n] = self.candidate_bounds;
        if east < w || west > e || north < s || south > n {
            return;
        }
        for shape in self.index.shapes_near(near) {
            if self.unmet.contains(&shape.number) && test(&shape) {
                self.unmet.remove(&shape.number);
            }
        }
    }
}

impl Visitor for RefineVisitor<'_> {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.in_rings = matches!(kind, GeometryType::Polygon | GeometryType::MultiPolygon);
    }

    fn begin_part(&mut self) {
        self.rings = 0;
    }

    fn begin_line(&mut self) {
        self.edges = Some(self.first_edges);
        self.line = None;
    }

    #[inline]
    fn position(&mut self, Position { x, y, .. }: Position) {
        if self.unmet.is_empty() {
            return;
        }

        let point = Coord { x, y };
        // An edge that spans more than 180 degrees of longitude can run either way round the Earth.
        if let Some(edges) = &mut self.edges
            && edges.take_position(x, y)
        {
            self.mark_ambiguous();
        }
        if y.abs() == 90.0 {
            self.pole(y);
        }

        match self.line {
            Some((first, previous)) => {
                self.segment(Line::new(previous, point));
                self.line = Some((first, point));
            }
            None => {
                self.vertex(point);
                // Outside a line there is no edge tracker, and no segment joins the points.
                self.line = self.edges.is_some().then_some((point, point));
            }
        }
    }

    #[inline]
    fn positions(&mut self, positions: &[[f64; 2]]) {
        if self.unmet.is_empty() {
            return;
        }

        let needed = match *positions {
            [first, _, .., last] if self.is_far(bounds_of_positions(positions)) => {
                &[first, last][..]
            }
            _ => positions,
        };
        for &[x, y] in needed {
            self.position(Position { x, y, z: None });
        }
    }

    /// Takes only lines that change nothing.
    #[inline]
    fn can_take(&self, lines: &LineGroup) -> bool {
        self.unmet.is_empty() || self.is_far(lines.bounds())
    }

    fn end_line(&mut self) {
        let edges = self.edges.take().unwrap_or_default();
        let Some((first, last)) = self.line.take() else {
            // After an empty exterior ring, the next ring is a hole nevertheless.
            self.rings += usize::from(self.in_rings);
            return;
        };
        if self.in_rings {
            let end = edges.close();
            if end.closes_long || end.may_be_cap {
                self.mark_ambiguous();
            }
            if first != last {
                self.segment(Line::new(last, first));
            }
            self.probes.end_ring(self.rings == 0);
            self.rings += 1;
        }
    }

    fn end_part(&mut self) {
        for shape in self.probes.end_part() {
            self.unmet.remove(&shape);
        }
    }
}

/// Returns the turns (shifts by 360 degrees) that move the longitudes `west` to `east` into ±180,
/// where areas are.
///
/// Longitudes that touch ±180 get the turns for both sides of the antimeridian.
pub(crate) fn turns(west: f64, east: f64) -> RangeInclusive<i32> {
    if west > -180.0 && east < 180.0 {
        0..=0
    } else {
        -turns_of(-west)..=turns_of(east)
    }
}

/// Returns the whole turns by which a position is east of a longitude; 0 without one.
pub(crate) fn turns_from(middle: Option<f64>, point: Coord) -> i32 {
    middle.map_or(0, |middle| ((point.x - middle) / 360.0).round() as i32)
}

#[cfg(test)]
mod tests;
