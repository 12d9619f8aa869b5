//! Converts WKB to `geo_types`, also with the empty points that those have no type for.

use geo_types::{
    Coord, Geometry, GeometryCollection, LineString, MultiLineString, MultiPoint, MultiPolygon,
    Point, Polygon,
};
use geoclaim_geometry::wkb::{GeometryTree, WkbType};

/// Returns the geometry without its heights; `None` if the bytes are invalid, or have a curve or a
/// surface.
pub(super) fn geometry_of(wkb: &[u8]) -> Option<Geometry> {
    convert(&GeometryTree::read(wkb).ok()?)
}

fn convert(tree: &GeometryTree) -> Option<Geometry> {
    let parts = tree.parts.iter();
    Some(match tree.kind.base {
        WkbType::Point => point(tree).map_or(MultiPoint(Vec::new()).into(), Geometry::from),
        WkbType::LineString => lines(tree).next()?.into(),
        WkbType::Polygon => polygon(tree).into(),
        WkbType::MultiPoint => MultiPoint(parts.filter_map(point).collect()).into(),
        WkbType::MultiLineString => MultiLineString(parts.flat_map(lines).collect()).into(),
        WkbType::MultiPolygon => MultiPolygon(parts.map(polygon).collect()).into(),
        WkbType::GeometryCollection => {
            let members = parts.map(convert).collect::<Option<_>>()?;
            Geometry::GeometryCollection(GeometryCollection(members))
        }
        _ => return None,
    })
}

fn point(tree: &GeometryTree) -> Option<Point> {
    let [x, y, ..] = *tree.lines.first()?.first()?;
    (!x.is_nan()).then_some(Point::new(x, y))
}

fn lines(tree: &GeometryTree) -> impl Iterator<Item = LineString> {
    tree.lines
        .iter()
        .map(|line| line.iter().map(|&[x, y, ..]| Coord { x, y }).collect())
}

fn polygon(tree: &GeometryTree) -> Polygon {
    let mut rings = lines(tree);
    let exterior = rings.next().unwrap_or(LineString(Vec::new()));
    Polygon::new(exterior, rings.collect())
}
