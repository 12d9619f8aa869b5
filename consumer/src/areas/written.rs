//! Areas in the coordinates that their file has.
//!
//! A transformation moves an edge a little, and bends it. So features in the same system are compared with these
//! coordinates, and a point on the border is inside. The index and the refinement take only degrees. They get all
//! coordinates divided by a power of two, which is exact.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{collections::BTreeSet, sync::Arc};

use geo_types::{Coord, LineString, Polygon};
use geoclaim_geometry::{
    Bbox,
    geojson::{GeometryType, Position, ScanError, ScanOptions, Visitor, scan},
    system::{Conversion, ReferenceSystem, WGS_84},
    wkb::{self, NOWHERE},
};
use serde_json::json;

use super::{Area, AreaIndex, area::bounds_of_rings, planar::join, refine::RefineVisitor};

/// Factor that makes any coordinate smaller than a degree.
const SHRINK: f64 = 1.0 / (1_u64 << 50) as f64;

/// Length of the pieces of an edge that gets another system, in metres and in degrees.
const PIECE: (f64, f64) = (200.0, 0.002);

/// Most pieces of one edge.
const MOST_PIECES: f64 = 10_000.0;

/// Areas in another reference system than WGS 84.
#[derive(Debug)]
pub struct WrittenAreas {
    system: ReferenceSystem,
    areas: Vec<Area>,
    /// They, shrunk.
    index: AreaIndex,
    /// Largest magnitude of their coordinates.
    largest: f64,
}

/// Passes shrunk positions to another visitor.
struct Shrinker<V>(V);

/// Finds the planar box of a body.
struct BoundsFinder([f64; 4]);

fn rings(polygon: &Polygon) -> impl Iterator<Item = &LineString> {
    [polygon.exterior()].into_iter().chain(polygon.interiors())
}

/// Returns areas whose rings are the results of `convert`.
fn converted<E>(
    areas: &[Area],
    convert: impl Fn(&LineString) -> Result<LineString, E>,
) -> Result<Vec<Area>, E> {
    let polygon = |it: &Polygon| {
        Ok(Polygon::new(
            convert(it.exterior())?,
            it.interiors()
                .iter()
                .map(&convert)
                .collect::<Result<_, _>>()?,
        ))
    };
    let area = |it: &Area| {
        Ok(Area {
            id: Arc::clone(&it.id),
            polygons: it.polygons.iter().map(polygon).collect::<Result<_, _>>()?,
        })
    };
    areas.iter().map(area).collect()
}

fn scaled(areas: &[Area], factor: f64) -> Vec<Area> {
    let Ok(areas) = converted::<std::convert::Infallible>(areas, |ring| {
        Ok(ring.0.iter().map(|at| *at * factor).collect())
    });
    areas
}

fn shrunk(bounds: [f64; 4]) -> Option<Bbox> {
    let [west, south, east, north] = bounds.map(|it| it * SHRINK);
    Bbox::new(west, south, east, north).ok()
}

impl WrittenAreas {
    /// Takes areas whose polygons have the coordinates of a system.
    pub fn new(system: ReferenceSystem, areas: Vec<Area>) -> Self {
        let edges = areas
            .iter()
            .flat_map(|it| &it.polygons)
            .flat_map(bounds_of_rings);
        Self {
            largest: edges
                .filter(|it| it.is_finite())
                .fold(0.0, |most, it| it.abs().max(most)),
            index: AreaIndex::new(scaled(&areas, SHRINK)),
            system,
            areas,
        }
    }

    /// Returns their system.
    pub fn system(&self) -> &ReferenceSystem {
        &self.system
    }

    /// Returns the areas.
    pub fn areas(&self) -> &[Area] {
        &self.areas
    }

    pub(super) fn largest(&self) -> f64 {
        self.largest
    }

    /// Returns them in WGS 84, as geoclaim transforms features.
    pub(super) fn transformed(&self) -> Result<Vec<Area>, String> {
        self.system.check_transformable()?;
        let area = |area: &Area| {
            let ring = |ring: &LineString| Vec::from_iter(ring.coords().map(|at| [at.x, at.y]));
            let polygons = Vec::from_iter(
                area.polygons
                    .iter()
                    .map(|it| Vec::from_iter(rings(it).map(ring))),
            );
            let text = json!({"type": "MultiPolygon", "coordinates": polygons}).to_string();
            Area::in_system(
                Arc::clone(&area.id),
                text.as_bytes(),
                self.system.body_crs(),
                None,
            )
            .map_err(|it| it.problem)
        };
        self.areas.iter().map(area).collect()
    }

    /// Returns them in another system, if the way there does not lead through WGS 84, and that system is made for them.
    pub(super) fn directly_in(&self, system: &ReferenceSystem) -> Option<Self> {
        self.system
            .check_transformable()
            .and(system.check_transformable())
            .ok()
            .filter(|()| system.epsg != WGS_84)?;
        let conversion = Conversion::between(self.system.epsg, system.epsg)
            .ok()
            .filter(Conversion::is_direct)?;
        let back = Conversion::between(system.epsg, self.system.epsg).ok()?;
        let [piece, their_piece] =
            [&self.system, system].map(|it| if it.is_projected() { PIECE.0 } else { PIECE.1 });
        // Far from its region, a projection folds the Earth, or tears it apart.
        let convert = |at: Coord| {
            let there = conversion.position(at.into()).ok()?;
            let [x, y] = back.position(there).ok()?;
            ((x - at.x).hypot(y - at.y) < piece / 100.0).then_some(Coord::from(there))
        };
        let ring = |ring: &LineString| {
            let positions = ring.lines().flat_map(|edge| {
                let count = (edge.dx().hypot(edge.dy()) / piece)
                    .ceil()
                    .clamp(1.0, MOST_PIECES);
                (0..count as u32).map(move |at| edge.start + edge.delta() * (f64::from(at) / count))
            });
            let ring = positions
                .chain(ring.0.last().copied())
                .map(convert)
                .collect::<Option<LineString>>();
            ring.filter(|it| {
                it.lines()
                    .all(|edge| edge.dx().hypot(edge.dy()) < 10.0 * their_piece)
            })
            .ok_or(())
        };
        Some(Self::new(
            system.clone(),
            converted(&self.areas, ring).ok()?,
        ))
    }

    /// Returns whether a planar box meets that of an area.
    pub(super) fn is_near(&self, bounds: [f64; 4]) -> bool {
        shrunk(bounds).is_none_or(|it| self.index.near(it.to_array()).first().is_some())
    }

    /// Returns whether one of their polygons contains a whole planar box.
    pub fn contains(&self, bounds: [f64; 4]) -> bool {
        shrunk(bounds).is_some_and(|it| self.index.contains(&it))
    }

    /// Returns the places of the areas that a body in their system meets, boundaries included.
    ///
    /// # Errors
    /// Returns an error if the body is no valid GeoJSON.
    pub fn met_by(&self, body: &[u8]) -> Result<BTreeSet<usize>, ScanError> {
        let options = ScanOptions::for_crs(self.system.body_crs());
        let mut bounds = BoundsFinder(NOWHERE);
        scan(body, &options, &mut bounds)?;
        let Some(bbox) = shrunk(bounds.0) else {
            return Ok(BTreeSet::new());
        };
        let mut refinement = Shrinker(RefineVisitor::planar(&bbox, &self.index));
        scan(body, &options, &mut refinement)?;
        Ok(refinement.0.places())
    }

    /// Does the same for a geometry in WKB with straight edges. `bounds` is its planar box.
    ///
    /// # Errors
    /// Returns the errors of [`wkb::scan`].
    pub fn met_by_wkb(
        &self,
        geometry: &[u8],
        bounds: [f64; 4],
    ) -> Result<BTreeSet<usize>, ScanError> {
        let Some(bbox) = shrunk(bounds) else {
            return Ok(BTreeSet::new());
        };
        let mut refinement = Shrinker(RefineVisitor::planar(&bbox, &self.index));
        wkb::scan(geometry, self.system.body_crs(), &mut refinement)?;
        Ok(refinement.0.places())
    }

    /// Returns a factor that turns them and a planar box into a few degrees. It is the same for most boxes.
    pub fn factor_for(&self, bounds: [f64; 4]) -> f64 {
        let factor = |largest: f64| (8.0 / largest.max(f64::EPSILON)).log2().floor().exp2();
        let largest = bounds.iter().fold(0.0, |most: f64, it| it.abs().max(most));
        let usual = factor(self.largest);
        if largest * usual < 80.0 {
            usual
        } else {
            factor(largest)
        }
    }

    /// Returns the areas with their coordinates times a factor.
    pub fn scaled(&self, factor: f64) -> Vec<Area> {
        scaled(&self.areas, factor)
    }
}

impl Visitor for BoundsFinder {
    fn position(&mut self, Position { x, y, .. }: Position) {
        self.0 = join(self.0, [x, y, x, y]);
    }
}

impl<V: Visitor> Visitor for Shrinker<V> {
    fn begin_geometry(&mut self, kind: GeometryType) {
        self.0.begin_geometry(kind);
    }

    fn begin_part(&mut self) {
        self.0.begin_part();
    }

    fn begin_line(&mut self) {
        self.0.begin_line();
    }

    fn position(&mut self, Position { x, y, z }: Position) {
        self.0.position(Position {
            x: x * SHRINK,
            y: y * SHRINK,
            z,
        });
    }

    fn end_line(&mut self) {
        self.0.end_line();
    }

    fn end_part(&mut self) {
        self.0.end_part();
    }
}
