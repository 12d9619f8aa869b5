//! Area of interest and its construction from a box or GeoJSON.

use std::sync::Arc;

use geo_types::{Coord, LineString, Polygon};
use geoclaim_common::{Message, Setting};
use geoclaim_geometry::{
    Bbox,
    extent::{EdgeTracker, ROUNDING_DEGREES, turns_of},
    geojson::{BodyCrs, GeometryType, Position, ScanError, ScanOptions, ScanRemedy, Visitor},
    reproject::scan,
};

use super::{
    buffer::{MAX_METRES, buffer},
    planar::{bounds_of_positions, box_polygon, shifted},
};

/// Area of interest: a named geometry, stored as polygons that do not cross the antimeridian.
#[derive(Clone, Debug, PartialEq)]
pub struct Area {
    /// Id of the area. The sink stores it with each feature that meets the area.
    pub id: Arc<str>,
    /// Polygons of the area.
    ///
    /// A polygon that extends beyond ±180 is stored once for each shift by 360 degrees that moves a
    /// part of it into the range.
    pub polygons: Vec<Polygon>,
}

/// Gives projected coordinates the remedy for areas, which differs from that for features.
fn invalid_geometry(error: ScanError) -> Message {
    if error.remedy != Some(ScanRemedy::DeclareProjection) {
        return Message::of_scan(&error, "");
    }
    message!(
        "{}; hint: transform the areas with ogr2ogr -s_srs EPSG:n -t_srs EPSG:4326 wgs84.geojson AREAS.geojson",
        error.problem
    ).about(Setting::Crs)
}

impl Area {
    /// Creates an area from a box. A box that crosses the antimeridian becomes two polygons.
    pub fn from_bbox(id: impl Into<Arc<str>>, bbox: &Bbox) -> Self {
        Self {
            id: id.into(),
            polygons: bbox.planar().map(box_polygon).collect(),
        }
    }

    /// Creates an area from the polygons of a GeoJSON geometry.
    ///
    /// # Errors
    /// Returns an error if the geometry:
    ///
    /// - is not valid GeoJSON, or is empty.
    /// - contains points or lines.
    /// - has an edge that spans more than 180 degrees of longitude, because its direction is
    ///   ambiguous.
    pub fn from_geojson(id: impl Into<Arc<str>>, geometry: &[u8]) -> Result<Self, Message> {
        Self::in_system(id.into(), geometry, BodyCrs::Wgs84, None)
    }

    /// Creates an area from a geometry in any reference system, and everything within `metres` of it.
    pub(super) fn in_system(
        id: Arc<str>,
        geometry: &[u8],
        crs: BodyCrs,
        metres: Option<f64>,
    ) -> Result<Self, Message> {
        let PolygonCollector {
            polygons, lines, ..
        } = PolygonCollector::scan(geometry, crs)?;
        match metres {
            Some(metres) => Self { id, polygons }.with_surroundings(&lines, metres),
            None if lines.is_empty() => Self::of_polygons(id, polygons),
            None => Err(Setting::AreaFilter.after(message!("a point or line needs a distance; hint: set the property radius_m or buffer_m of the feature, in metres, or leave the feature out with a filter"))),
        }
    }

    /// Creates an area with the coordinates of a geometry. Returns `None` unless that has only polygons.
    pub(super) fn as_written(id: Arc<str>, geometry: &[u8], crs: BodyCrs) -> Option<Self> {
        let collector = PolygonCollector::scan_planar(geometry, crs)?;
        let polygons = collector.polygons;
        (collector.lines.is_empty() && collector.problem.is_none() && !polygons.is_empty())
            .then_some(Self { id, polygons })
    }

    /// Returns whether a geometry can be read, but has no positions, or only rings with fewer than three.
    pub(super) fn is_sliver(geometry: &[u8], crs: BodyCrs) -> bool {
        PolygonCollector::scan_planar(geometry, crs)
            .is_some_and(|collector| collector.polygons.is_empty() && collector.lines.is_empty())
    }

    /// Returns the area extended by everything within `metres` of it.
    ///
    /// # Errors
    /// Returns an error if `metres` is not above 0 and at most 1,000,000.
    pub fn widened(self, metres: f64) -> Result<Self, Message> {
        self.with_surroundings(&[], metres)
    }

    /// Adds everything within `metres` of the area's polygons and of `lines`.
    fn with_surroundings(self, lines: &[Vec<Coord>], metres: f64) -> Result<Self, Message> {
        if !(metres > 0.0 && metres <= MAX_METRES) {
            let problem = message!(
                "invalid distance of {metres} m; it must be above 0 and at most {MAX_METRES} m"
            );
            return Err(problem);
        }

        let lines: Vec<_> = self
            .polygons
            .iter()
            .flat_map(rings)
            .map(|ring| &ring.0[..])
            .chain(lines.iter().map(Vec::as_slice))
            .collect();
        let surroundings = buffer(&lines, metres);
        Self::of_polygons(
            self.id,
            self.polygons.into_iter().chain(surroundings).collect(),
        )
    }

    fn of_polygons(id: impl Into<Arc<str>>, polygons: Vec<Polygon>) -> Result<Self, Message> {
        if polygons.is_empty() {
            return Err(message!(
                "the area has no positions, or only rings with fewer than three"
            ));
        }
        Ok(Self {
            id: id.into(),
            polygons: polygons.into_iter().flat_map(in_range).collect(),
        })
    }
}

/// Returns the polygon once for each shift by 360 degrees that moves a part of it between -180 and
/// 180.
fn in_range(polygon: Polygon) -> Vec<Polygon> {
    let [west, _, east, _] = bounds_of_rings(&polygon);
    // The bounds of a polygon without positions are inverted.
    if west > east {
        return Vec::new();
    }
    if west >= -180.0 && east <= 180.0 {
        return vec![polygon];
    }

    (turns_of(west)..=turns_of(east))
        .map(|turns| {
            let shift =
                |ring: &LineString| ring.coords().map(|coord| shifted(*coord, turns)).collect();
            Polygon::new(
                shift(polygon.exterior()),
                polygon.interiors().iter().map(shift).collect(),
            )
        })
        .collect()
}

/// Returns the box around all rings.
///
/// Holes count as well: if a hole extends beyond the exterior ring, a body can meet its edge.
pub(crate) fn bounds_of_rings(polygon: &Polygon) -> [f64; 4] {
    bounds_of_positions(rings(polygon).flatten())
}

/// Returns the exterior ring of a polygon, and then its holes.
pub(super) fn rings(polygon: &Polygon) -> impl Iterator<Item = &LineString> {
    std::iter::once(polygon.exterior()).chain(polygon.interiors())
}

/// Returns polygons as the `coordinates` of a GeoJSON `MultiPolygon`.
pub(super) fn coordinates_of(polygons: &[Polygon]) -> Vec<Vec<Vec<[f64; 2]>>> {
    polygons
        .iter()
        .map(|polygon| {
            rings(polygon)
                .map(|ring| ring.coords().map(|coord| [coord.x, coord.y]).collect())
                .collect()
        })
        .collect()
}

/// Visitor that collects the polygons of a geometry, and separately its points and lines.
#[derive(Default)]
struct PolygonCollector {
    polygons: Vec<Polygon>,
    lines: Vec<Vec<Coord>>,
    rings: Vec<LineString>,
    /// The current line string or ring.
    line: Option<Vec<Coord>>,
    in_rings: bool,
    /// Whether the coordinates are taken as planar, so that no edge can cross the antimeridian.
    is_planar: bool,
    problem: Option<Message>,
}

impl PolygonCollector {
    /// Reads the coordinates as they are written. Returns `None` if the geometry is invalid.
    fn scan_planar(geometry: &[u8], crs: BodyCrs) -> Option<Self> {
        let mut collector = Self {
            is_planar: true,
            ..Self::default()
        };
        geoclaim_geometry::geojson::scan(geometry, &ScanOptions::for_crs(crs), &mut collector)
            .ok()?;
        Some(collector)
    }

    fn scan(geometry: &[u8], crs: BodyCrs) -> Result<Self, Message> {
        let mut collector = Self::default();
        scan(geometry, &ScanOptions::for_crs(crs), &mut collector).map_err(invalid_geometry)?;
        match collector.problem {
            Some(problem) => Err(problem),
            None => Ok(collector),
        }
    }

    /// Refuses a line or a ring with a long edge, unless a rounding error at ±180 has made it one.
    fn check_edges(&mut self, line: &mut [Coord]) {
        // Any other line keeps its numbers, because copies and groups store a digest of them.
        if self.is_planar || long_edge(line, self.in_rings).is_none() {
            return;
        }
        for point in &mut *line {
            if (point.x.abs() - 180.0).abs() <= ROUNDING_DEGREES {
                point.x = 180_f64.copysign(point.x);
            }
        }

        if let Some([from, to]) = long_edge(line, self.in_rings) {
            self.problem.get_or_insert_with(|| {
                message!(
                    "the edge from longitude {from} to {to} can run either way around the Earth; hint: if it runs through longitude 0, \
                     add a position in between; hint: if it crosses the antimeridian, continue beyond 180, and write -175 as 185; \
                     hint: close a ring around a pole along ±180 and that pole"
                )
            });
        }
    }
}

/// Returns the longitudes of the first edge that can run either way around the Earth.
fn long_edge(line: &[Coord], is_ring: bool) -> Option<[f64; 2]> {
    let mut edges = EdgeTracker::default();
    if let Some(index) = line.iter().position(|point| edges.take(point.x)) {
        return Some([line[index - 1].x, line[index].x]);
    }

    let end = edges.close();
    (is_ring && (end.closes_long || end.may_be_cap)).then_some([line.last()?.x, line[0].x])
}

impl Visitor for PolygonCollector {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.in_rings = matches!(kind, GeometryType::Polygon | GeometryType::MultiPolygon);
    }

    fn position(&mut self, Position { x, y, .. }: Position) {
        let coord = Coord { x, y };
        match &mut self.line {
            None => self.lines.push(vec![coord]),
            Some(line) => line.push(coord),
        }
    }

    fn begin_line(&mut self) {
        self.line = Some(Vec::new());
    }

    fn end_line(&mut self) {
        let mut line = self.line.take().unwrap_or_default();
        self.check_edges(&mut line);

        if self.in_rings {
            // Such a sliver encloses nothing. An empty ring keeps its place, so that no hole becomes the shell.
            if line.len() < 3 {
                line.clear();
            }
            self.rings.push(LineString::new(line));
        } else if !line.is_empty() {
            self.lines.push(line);
        }
    }

    fn end_part(&mut self) {
        let mut rings = std::mem::take(&mut self.rings).into_iter();
        if let Some(exterior) = rings.next().filter(|ring| !ring.0.is_empty()) {
            self.polygons.push(Polygon::new(exterior, rings.collect()));
        }
    }
}
