//! Areas in the coordinates that their file has.
//!
//! A transformation moves an edge a little, and bends it. So features in the same system are compared with these
//! coordinates, and a point on the border is inside. The index and the refinement take only degrees. They get all
//! coordinates divided by a power of two, which is exact.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{collections::BTreeSet, sync::Arc};

use geo_types::{Coord, LineString, Polygon};
use geoclaim_common::Message;
use geoclaim_geometry::{
    Bbox,
    geojson::{GeometryType, Position, ScanError, ScanOptions, Visitor, scan},
    system::{Conversion, ReferenceSystem, WGS_84},
    wkb::{self, NOWHERE},
};
use serde_json::json;

use super::{
    Area, AreaIndex,
    area::{bounds_of_rings, coordinates_of},
    planar::join,
    refine::RefineVisitor,
};

/// Factor that makes any coordinate smaller than a degree.
const SHRINK: f64 = 1.0 / (1_u64 << 50) as f64;

/// Length of the pieces into which an edge is cut before it is transformed, in a projected system.
const PIECE_METRES: f64 = 200.0;

/// The same length in a geographic system.
const PIECE_DEGREES: f64 = 0.002;

/// Most pieces of one edge.
const MAX_PIECES: f64 = 10_000.0;

/// Areas in another reference system than WGS 84.
#[derive(Debug)]
pub struct WrittenAreas {
    system: ReferenceSystem,
    areas: Vec<Area>,
    /// Index of the areas, with their coordinates multiplied by [`SHRINK`].
    index: AreaIndex,
    /// Largest magnitude of their coordinates.
    largest: f64,
}

/// Passes shrunk positions to another visitor.
struct Shrinker<V>(V);

/// Finds the planar box of a body.
pub(crate) struct BoundsFinder(pub(crate) [f64; 4]);

/// Returns areas whose rings are the results of `convert`.
fn map_rings<E>(
    areas: &[Area],
    convert: impl Fn(&LineString) -> Result<LineString, E>,
) -> Result<Vec<Area>, E> {
    let mut new_areas = Vec::new();
    for area in areas {
        let mut polygons = Vec::new();
        for polygon in &area.polygons {
            let exterior = convert(polygon.exterior())?;
            let holes = polygon
                .interiors()
                .iter()
                .map(&convert)
                .collect::<Result<_, _>>()?;
            polygons.push(Polygon::new(exterior, holes));
        }
        new_areas.push(Area {
            id: Arc::clone(&area.id),
            polygons,
        });
    }
    Ok(new_areas)
}

fn scaled(areas: &[Area], factor: f64) -> Vec<Area> {
    let Ok(areas) = map_rings::<std::convert::Infallible>(areas, |ring| {
        Ok(ring.0.iter().map(|coord| *coord * factor).collect())
    });
    areas
}

fn shrunk(bounds: [f64; 4]) -> Option<Bbox> {
    let [west, south, east, north] = bounds.map(|edge| edge * SHRINK);
    Bbox::new(west, south, east, north).ok()
}

impl WrittenAreas {
    /// Takes areas whose polygons have the coordinates of a system.
    pub fn new(system: ReferenceSystem, areas: Vec<Area>) -> Self {
        let edges = areas
            .iter()
            .flat_map(|area| &area.polygons)
            .flat_map(bounds_of_rings);
        Self {
            largest: edges
                .filter(|edge| edge.is_finite())
                .fold(0.0, |largest, edge| edge.abs().max(largest)),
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

    /// Returns the areas in WGS 84, as geoclaim transforms features.
    pub(super) fn transformed(&self) -> Result<Vec<Area>, Message> {
        self.system.check_transformable()?;
        self.areas
            .iter()
            .map(|area| {
                let coordinates = coordinates_of(&area.polygons);
                let text = json!({"type": "MultiPolygon", "coordinates": coordinates}).to_string();
                Area::in_system(
                    Arc::clone(&area.id),
                    text.as_bytes(),
                    self.system.body_crs(),
                    None,
                )
            })
            .collect()
    }

    /// Returns the areas in another system. Returns `None` if the transformation leads through WGS 84, or
    /// if the areas are outside the region that this system is made for.
    pub(super) fn directly_in(&self, system: &ReferenceSystem) -> Option<Self> {
        self.system.check_transformable().ok()?;
        system.check_transformable().ok()?;
        if system.epsg == WGS_84 {
            return None;
        }

        let conversion = Conversion::between(self.system.epsg, system.epsg)
            .ok()
            .filter(Conversion::is_direct)?;
        let inverse = Conversion::between(system.epsg, self.system.epsg).ok()?;
        let [source_piece, target_piece] = [&self.system, system].map(|system| {
            if system.is_projected() {
                PIECE_METRES
            } else {
                PIECE_DEGREES
            }
        });

        // Far from its region, a projection folds the Earth, or tears it apart. So each position must
        // survive a round trip, and no piece may become much longer.
        let convert = |coord: Coord| {
            let target = conversion.position(coord.into()).ok()?;
            let [x, y] = inverse.position(target).ok()?;
            ((x - coord.x).hypot(y - coord.y) < source_piece / 100.0).then_some(Coord::from(target))
        };
        let areas = map_rings(&self.areas, |ring| {
            let positions = ring.lines().flat_map(|edge| {
                let count = (edge.dx().hypot(edge.dy()) / source_piece)
                    .ceil()
                    .clamp(1.0, MAX_PIECES);
                (0..count as u32)
                    .map(move |step| edge.start + edge.delta() * (f64::from(step) / count))
            });
            positions
                .chain(ring.0.last().copied())
                .map(convert)
                .collect::<Option<LineString>>()
                .filter(|ring| {
                    ring.lines()
                        .all(|edge| edge.dx().hypot(edge.dy()) < 10.0 * target_piece)
                })
                .ok_or(())
        })
        .ok()?;
        Some(Self::new(system.clone(), areas))
    }

    /// Returns whether a planar box meets that of an area.
    pub(super) fn is_near(&self, bounds: [f64; 4]) -> bool {
        shrunk(bounds).is_none_or(|bbox| !self.index.near(bbox.to_array()).is_empty())
    }

    /// Returns whether one of their polygons contains a whole planar box.
    pub fn contains(&self, bounds: [f64; 4]) -> bool {
        shrunk(bounds).is_some_and(|bbox| self.index.contains(&bbox))
    }

    /// Returns the indices of the areas that a body in their system meets, boundaries included.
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
        Ok(refinement.0.met_areas())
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
        Ok(refinement.0.met_areas())
    }

    /// Returns a factor that scales the areas and a planar box into a few degrees. It is the same for most boxes.
    pub fn factor_for(&self, bounds: [f64; 4]) -> f64 {
        let factor = |largest: f64| (8.0 / largest.max(f64::EPSILON)).log2().floor().exp2();
        let largest = bounds
            .iter()
            .fold(0.0, |largest: f64, edge| edge.abs().max(largest));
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
