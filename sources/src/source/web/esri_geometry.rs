//! Converts the geometries of Esri JSON. Its polygons are only a list of rings: clockwise shells, and their holes.

use std::{collections::BTreeMap, fmt};

use geoclaim_geometry::wkb::{GeometryKind, GeometryTree, WkbType};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, IgnoredAny, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

use super::esri_json::EsriOrdinate;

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

const NO_NUMBER: &str = "a coordinate of its geometry is no number";

/// Number of positions of a ring that show whether it lies in another one of the same direction.
const SAMPLES: usize = 32;

/// The members of a geometry, which are not yet parsed.
type EsriMembers<'a> = BTreeMap<String, &'a RawValue>;

/// The first four numbers of a position in a list. Missing ones are NaN.
struct ListedPosition(EsriPosition);

impl<'de> Deserialize<'de> for ListedPosition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self([f64::NAN; 4]))
    }
}

impl<'de> Visitor<'de> for ListedPosition {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a position")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut numbers: A) -> Result<Self, A::Error> {
        for at in 0..self.0.len() {
            match numbers.next_element()? {
                Some(EsriOrdinate(number)) => self.0[at] = number,
                None => return Ok(self),
            }
        }
        while numbers.next_element::<IgnoredAny>()?.is_some() {}
        Ok(self)
    }
}

/// Parses a member that the type of the layer demands. Null stands for an empty list.
fn list<T: DeserializeOwned>(
    members: &EsriMembers<'_>,
    name: &str,
) -> Result<Vec<T>, &'static str> {
    let list: Option<Vec<T>> =
        serde_json::from_str(members.get(name).ok_or(INVALID)?.get()).map_err(|_| INVALID)?;
    Ok(list.unwrap_or_default())
}

/// Returns whether a position stands for an empty point.
const fn is_empty(position: &EsriPosition) -> bool {
    position[0].is_nan()
}

fn checked(line: Vec<EsriPosition>) -> Result<Vec<EsriPosition>, &'static str> {
    if line.iter().any(|[x, y, ..]| x.is_nan() || y.is_nan()) {
        return Err(NO_NUMBER);
    }
    Ok(line)
}

impl EsriShape {
    /// Returns `None` for an empty geometry.
    pub(super) fn read(self, geometry: &RawValue) -> Result<Option<GeometryTree>, &'static str> {
        let members: EsriMembers<'_> = serde_json::from_str(geometry.get()).map_err(|_| INVALID)?;
        if members.keys().all(|name| name == "spatialReference") {
            return Ok(None);
        }
        let parts = match self.kind.base {
            WkbType::Point => return self.point(&members),
            WkbType::MultiPoint => {
                let mut points = self.line(list(&members, "points")?);
                points.retain(|point| !is_empty(point));
                let points = checked(points)?.into_iter();
                Vec::from_iter(points.map(|point| self.part(WkbType::Point, vec![vec![point]])))
            }
            WkbType::MultiLineString => {
                let paths = self.lines(&members, "paths")?.into_iter();
                Vec::from_iter(paths.map(|path| self.part(WkbType::LineString, vec![path])))
            }
            _ => {
                let polygons = polygons(self.lines(&members, "rings")?);
                Vec::from_iter(polygons.map(|rings| self.part(WkbType::Polygon, rings)))
            }
        };
        Ok((!parts.is_empty()).then(|| GeometryTree {
            parts,
            ..GeometryTree::empty(self.kind)
        }))
    }

    fn point(self, members: &EsriMembers<'_>) -> Result<Option<GeometryTree>, &'static str> {
        if !members.contains_key("x") {
            return Err(INVALID);
        }
        let mut position = [f64::NAN; 4];
        for (number, name) in position.iter_mut().zip(["x", "y", "z", "m"]) {
            if let Some(member) = members.get(name) {
                EsriOrdinate(*number) = serde_json::from_str(member.get()).map_err(|_| INVALID)?;
            }
        }
        if is_empty(&position) {
            return Ok(None);
        }
        let line = checked(vec![position])?;
        Ok(Some(self.part(WkbType::Point, vec![line])))
    }

    /// Returns the paths or rings that are not empty.
    fn lines(
        self,
        members: &EsriMembers<'_>,
        name: &str,
    ) -> Result<Vec<Vec<EsriPosition>>, &'static str> {
        let lines = list(members, name)?.into_iter().map(|line| self.line(line));
        let lines = lines.filter(|line| !line.iter().all(is_empty));
        lines.map(checked).collect()
    }

    fn line(self, listed: Vec<ListedPosition>) -> Vec<EsriPosition> {
        let position = |ListedPosition([x, y, third, fourth])| {
            if self.lists_heights {
                [x, y, third, fourth]
            } else {
                [x, y, f64::NAN, third]
            }
        };
        listed.into_iter().map(position).collect()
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

    const fn is_clockwise(&self) -> bool {
        self.area < 0.0
    }

    /// Returns whether a ring that is no larger lies in it. Rings can touch, so positions on this one do not count.
    fn surrounds(&self, inner: &Self) -> bool {
        let is_within = |at: usize| {
            self.bounds[at] <= inner.bounds[at] && inner.bounds[at + 2] <= self.bounds[at + 2]
        };
        if !is_within(0) || !is_within(1) {
            return false;
        }
        let is_inside = |[x, y, ..]: &EsriPosition| self.has(*x, *y);
        let positions = inner.positions.iter();
        if self.is_clockwise() == inner.is_clockwise() {
            // Their directions deny it, so a repeated or an overlapping ring does not count.
            let samples = positions.step_by(inner.positions.len().div_ceil(SAMPLES));
            let mut places = samples.filter_map(is_inside).peekable();
            return places.peek().is_some() && places.all(|is_inside| is_inside);
        }
        // Rounding can move a touching position across the ring, so two of three decide.
        let mut places = positions.filter_map(is_inside);
        let first = places.next().unwrap_or(true);
        if places.next().is_none_or(|second| second == first) {
            return first;
        }
        places.next().unwrap_or(first)
    }
}

/// Makes polygons by the nesting of the rings, because many servers do not keep to the directions.
fn polygons(rings: Vec<Vec<EsriPosition>>) -> impl Iterator<Item = Vec<Vec<EsriPosition>>> {
    let rings = Vec::from_iter(rings.into_iter().map(EsriRing::of));
    let owners = shells_by_nesting(&rings);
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
    by_size.sort_by(|one, other| {
        let [one, other] = [one, other].map(|at| rings[*at].area);
        other
            .abs()
            .total_cmp(&one.abs())
            .then(one.total_cmp(&other))
    });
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
