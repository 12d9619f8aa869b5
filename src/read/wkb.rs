//! Reads ISO WKB as `geo_types`, also with the empty points that those have no type for.

use bytes::Buf as _;
use geo_types::{
    Coord, Geometry, GeometryCollection, LineString, MultiLineString, MultiPoint, MultiPolygon,
    Point, Polygon,
};

/// Limit of nested collections, which bounds the stack.
const MAX_DEPTH: u32 = 128;

/// Returns the geometry without its heights; `None` if the bytes are invalid.
pub(super) fn geometry_of(mut wkb: &[u8]) -> Option<Geometry> {
    next_geometry(&mut wkb, 0).filter(|_| wkb.is_empty())
}

fn next_geometry(rest: &mut &[u8], depth: u32) -> Option<Geometry> {
    let is_little = rest.try_get_u8().ok()? == 1;
    let mut part = WkbPart {
        rest,
        is_little,
        further_ordinates: 0,
        depth,
    };
    let code = part.integer().filter(|_| depth < MAX_DEPTH)?;
    part.further_ordinates = *[0, 1, 1, 2].get(code as usize / 1_000)?;
    Some(match code % 1_000 {
        1 => match part.position()? {
            at if at.x.is_nan() => MultiPoint(Vec::new()).into(),
            at => Point(at).into(),
        },
        2 => part.line()?.into(),
        3 => {
            let mut rings = part.list(WkbPart::line)?.into_iter();
            let exterior = rings.next().unwrap_or(LineString(Vec::new()));
            Polygon::new(exterior, rings.collect()).into()
        }
        4 => {
            let members = part.members::<Geometry>()?.into_iter();
            MultiPoint(members.filter_map(|it| it.try_into().ok()).collect()).into()
        }
        5 => MultiLineString(part.members()?).into(),
        6 => MultiPolygon(part.members()?).into(),
        7 => Geometry::GeometryCollection(GeometryCollection(part.members()?)),
        _ => return None,
    })
}

/// The unread bytes, with the encoding of the geometry that they continue.
struct WkbPart<'a, 'b> {
    rest: &'a mut &'b [u8],
    is_little: bool,
    further_ordinates: usize,
    depth: u32,
}

impl WkbPart<'_, '_> {
    fn integer(&mut self) -> Option<u32> {
        match self.is_little {
            true => self.rest.try_get_u32_le().ok(),
            false => self.rest.try_get_u32().ok(),
        }
    }

    fn ordinate(&mut self) -> Option<f64> {
        match self.is_little {
            true => self.rest.try_get_f64_le().ok(),
            false => self.rest.try_get_f64().ok(),
        }
    }

    fn position(&mut self) -> Option<Coord> {
        let (x, y) = (self.ordinate()?, self.ordinate()?);
        *self.rest = self.rest.get(8 * self.further_ordinates..)?;
        Some(Coord { x, y })
    }

    fn line(&mut self) -> Option<LineString> {
        self.list(Self::position).map(LineString)
    }

    fn members<T: TryFrom<Geometry>>(&mut self) -> Option<Vec<T>> {
        self.list(|it| T::try_from(next_geometry(it.rest, it.depth + 1)?).ok())
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.integer()?).map(|_| item(self)).collect()
    }
}
