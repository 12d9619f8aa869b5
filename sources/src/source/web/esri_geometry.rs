//! Converts the geometries of Esri JSON. Its polygons are only a list of rings: clockwise shells, and their holes.

use geoclaim_geometry::wkb::{GeometryKind, GeometryTree, WkbType};
use serde_json::Value;

/// x, y, height and measure.
type EsriPosition = [f64; 4];

/// How the geometries of an answer are read.
#[derive(Clone, Copy, Debug)]
pub(super) struct EsriShape {
    /// Type of the layer.
    pub(super) kind: GeometryKind,
    /// Whether the third number of a position is a height. Otherwise it is a measure.
    pub(super) lists_heights: bool,
}

/// Returns the name in a GeoPackage for the type of a layer. Any line or polygon of Esri can have several parts.
pub(super) fn type_name(esri_name: &str) -> Option<&'static str> {
    Some(match esri_name {
        "esriGeometryPoint" => "POINT",
        "esriGeometryMultipoint" => "MULTIPOINT",
        "esriGeometryPolyline" => "MULTILINESTRING",
        "esriGeometryPolygon" => "MULTIPOLYGON",
        _ => return None,
    })
}

const INVALID: &str = "its geometry is not of the type that the layer has";

fn list<T>(value: &Value, item: impl Fn(&Value) -> Option<T>) -> Option<Vec<T>> {
    value.as_array()?.iter().map(item).collect()
}

impl EsriShape {
    /// Returns `None` for a null or empty geometry.
    pub(super) fn read(self, geometry: &Value) -> Result<Option<GeometryTree>, &'static str> {
        let Some(members) = geometry.as_object() else {
            return geometry.is_null().then_some(None).ok_or(INVALID);
        };
        if members.keys().all(|it| it == "spatialReference") {
            return Ok(None);
        }
        let line = |value: &Value| list(value, |it| self.position(it));
        let lines = |name: &str| {
            let mut lines = list(&geometry[name], line).ok_or(INVALID)?;
            lines.retain(|it| !it.is_empty());
            Ok::<_, &'static str>(lines)
        };
        let parts = match self.kind.base {
            WkbType::Point => return self.point(geometry),
            WkbType::MultiPoint => {
                let points = line(&geometry["points"]).ok_or(INVALID)?.into_iter();
                Vec::from_iter(points.map(|it| self.part(WkbType::Point, vec![vec![it]])))
            }
            WkbType::MultiLineString => Vec::from_iter(
                lines("paths")?
                    .into_iter()
                    .map(|it| self.part(WkbType::LineString, vec![it])),
            ),
            _ => {
                Vec::from_iter(polygons(lines("rings")?).map(|it| self.part(WkbType::Polygon, it)))
            }
        };
        Ok((!parts.is_empty()).then(|| GeometryTree {
            parts,
            ..GeometryTree::empty(self.kind)
        }))
    }

    fn point(self, geometry: &Value) -> Result<Option<GeometryTree>, &'static str> {
        let x = geometry.get("x").ok_or(INVALID)?;
        if x.is_null() || x == "NaN" {
            return Ok(None);
        }
        let position = ["x", "y", "z", "m"].map(|it| geometry[it].as_f64().unwrap_or(f64::NAN));
        if position[0].is_nan() || position[1].is_nan() {
            return Err(INVALID);
        }
        Ok(Some(self.part(WkbType::Point, vec![vec![position]])))
    }

    fn position(self, value: &Value) -> Option<EsriPosition> {
        let further = |at: usize| value[at].as_f64().unwrap_or(f64::NAN);
        let (height, measure) = if self.lists_heights {
            (further(2), further(3))
        } else {
            (f64::NAN, further(2))
        };
        Some([value[0].as_f64()?, value[1].as_f64()?, height, measure])
    }

    fn part(self, base: WkbType, lines: Vec<Vec<EsriPosition>>) -> GeometryTree {
        GeometryTree {
            lines,
            ..GeometryTree::empty(self.kind.with_base(base))
        }
    }
}

struct EsriRing {
    positions: Vec<EsriPosition>,
    /// Twice its area; negative if it is clockwise.
    area: f64,
    /// West, south, east and north.
    bounds: [f64; 4],
}

impl EsriRing {
    fn of(positions: Vec<EsriPosition>) -> Self {
        let [x, y, ..] = positions.first().copied().unwrap_or_default();
        let widened = |[west, south, east, north]: [f64; 4], it: &EsriPosition| {
            [
                west.min(it[0]),
                south.min(it[1]),
                east.max(it[0]),
                north.max(it[1]),
            ]
        };
        // Relative to the first position, so that large coordinates do not drown a small ring.
        let cross = |edge: &[EsriPosition]| {
            (edge[0][0] - x) * (edge[1][1] - y) - (edge[1][0] - x) * (edge[0][1] - y)
        };
        Self {
            area: positions.windows(2).map(cross).sum(),
            bounds: positions.iter().fold([x, y, x, y], widened),
            positions,
        }
    }

    /// Returns whether it has a point inside; `None` if the point lies on the ring.
    fn has(&self, x: f64, y: f64) -> Option<bool> {
        let mut is_inside = false;
        let ends = self.positions.iter().cycle().skip(1);
        for (from, to) in self.positions.iter().zip(ends) {
            let side = (to[0] - from[0]) * (y - from[1]) - (x - from[0]) * (to[1] - from[1]);
            let is_between =
                (x - from[0]) * (x - to[0]) <= 0.0 && (y - from[1]) * (y - to[1]) <= 0.0;
            if side == 0.0 && is_between {
                return None;
            }
            is_inside ^= (from[1] > y) != (to[1] > y) && (side > 0.0) == (to[1] > from[1]);
        }
        Some(is_inside)
    }

    /// A hole can touch its shell, so the first position that is not on the shell decides.
    fn surrounds(&self, hole: &Self) -> bool {
        let is_within = |at: usize| {
            self.bounds[at] <= hole.bounds[at] && hole.bounds[at + 2] <= self.bounds[at + 2]
        };
        let mut places = hole
            .positions
            .iter()
            .filter_map(|it| self.has(it[0], it[1]));
        is_within(0) && is_within(1) && places.next().unwrap_or(true)
    }
}

/// Gives each hole to the smallest shell around it. If a hole has none, the directions of the rings say nothing.
fn polygons(rings: Vec<Vec<EsriPosition>>) -> impl Iterator<Item = Vec<Vec<EsriPosition>>> {
    let rings = Vec::from_iter(rings.into_iter().map(EsriRing::of));
    let shells = Vec::from_iter((0..rings.len()).filter(|at| rings[*at].area < 0.0));
    let shell_of = |at: usize| {
        if rings[at].area < 0.0 {
            return Some(at);
        }
        let around = shells
            .iter()
            .copied()
            .filter(|it| rings[*it].surrounds(&rings[at]));
        around.max_by(|one, other| rings[*one].area.total_cmp(&rings[*other].area))
    };
    let owners: Option<Vec<usize>> = (0..rings.len()).map(shell_of).collect();
    let owners = owners.unwrap_or_else(|| shells_by_nesting(&rings));
    let mut polygons = vec![Vec::new(); rings.len()];
    for (at, (ring, shell)) in rings.into_iter().zip(owners).enumerate() {
        let place = if at == shell {
            0
        } else {
            polygons[shell].len()
        };
        polygons[shell].insert(place, ring.positions);
    }
    polygons.into_iter().filter(|it| !it.is_empty())
}

/// Returns the index of the shell of each ring. A ring is a hole if the smallest ring around it is a shell.
fn shells_by_nesting(rings: &[EsriRing]) -> Vec<usize> {
    let mut shells = Vec::from_iter(0..rings.len());
    let mut by_size = shells.clone();
    by_size.sort_by(|one, other| rings[*other].area.abs().total_cmp(&rings[*one].area.abs()));
    for (rank, at) in by_size.iter().enumerate() {
        let around = by_size[..rank]
            .iter()
            .rfind(|it| rings[**it].surrounds(&rings[*at]));
        if let Some(shell) = around.filter(|it| shells[**it] == **it) {
            shells[*at] = *shell;
        }
    }
    shells
}
