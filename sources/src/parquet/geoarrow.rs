//! Converts geometries in the encodings of GeoArrow to WKB, so that all encodings give the same body.

use geoclaim_common::values::Cell;
use geoclaim_geometry::wkb::GeometryKind;

/// Names of the encodings, in the order of their types in WKB.
const ENCODINGS: [&str; 6] = [
    "point",
    "linestring",
    "polygon",
    "multipoint",
    "multilinestring",
    "multipolygon",
];

/// Type of all geometries of a column, as its number in WKB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ArrowEncoding(u32);

/// Geometry in WKB. In a column with heights, a position without one has NaN.
#[derive(Default)]
pub(super) struct ArrowGeometry {
    pub(super) wkb: Vec<u8>,
    has_heights: bool,
    has_measures: bool,
}

impl ArrowEncoding {
    /// Returns the encoding with a name of GeoParquet.
    pub(super) fn named(name: &str) -> Option<Self> {
        let name = name.strip_prefix("geoarrow.").unwrap_or(name);
        let mut known = (1..).zip(ENCODINGS);
        known
            .find(|(_, known)| name.eq_ignore_ascii_case(known))
            .map(|(kind, _)| Self(kind))
    }

    /// Converts a value that is not null.
    pub(super) fn convert(self, value: &Cell<'_>) -> Result<ArrowGeometry, String> {
        let mut geometry = ArrowGeometry::default();
        let name = ENCODINGS[self.0 as usize - 1];
        let wrong = || format!("the geometry does not have the structure of the encoding {name}");
        geometry.add(self.0, value).ok_or_else(wrong)?;
        if geometry.has_heights || geometry.has_measures {
            // Only a position shows that.
            geometry.wkb.clear();
            geometry.add(self.0, value).ok_or_else(wrong)?;
        }
        Ok(geometry)
    }
}

impl ArrowGeometry {
    fn add(&mut self, kind: u32, value: &Cell<'_>) -> Option<()> {
        self.wkb.push(1);
        let code = GeometryKind {
            number: kind as u8,
            has_heights: self.has_heights,
            has_measures: self.has_measures,
        }
        .code();
        self.wkb.extend(code.to_le_bytes());
        match kind {
            1 => self.position(value),
            2 => self.list(value, Self::position),
            3 => self.list(value, |this, ring| this.list(ring, Self::position)),
            _ => self.list(value, |this, part| this.add(kind - 3, part)),
        }
    }

    fn list(
        &mut self,
        list: &Cell<'_>,
        add: impl Fn(&mut Self, &Cell<'_>) -> Option<()>,
    ) -> Option<()> {
        let mut elements = list.elements()?;
        self.wkb
            .extend(u32::try_from(elements.len()).ok()?.to_le_bytes());
        elements.try_for_each(|element| add(self, &element))
    }

    /// Adds a position: a group with `x` and `y`, or a list of numbers, as earlier writers have it.
    fn position(&mut self, position: &Cell<'_>) -> Option<()> {
        let [x, y, z, m] = match position.elements() {
            Some(mut numbers) => std::array::from_fn(|_| numbers.next()),
            None => ["x", "y", "z", "m"].map(|name| position.member(name)),
        };
        self.has_heights |= z.is_some();
        self.has_measures |= m.is_some();
        let z = self.has_heights.then(|| z.unwrap_or(Cell::Null));
        let m = self.has_measures.then(|| m.unwrap_or(Cell::Null));
        for ordinate in [x?, y?].into_iter().chain(z).chain(m) {
            let number = match ordinate {
                Cell::Real(number) => number,
                Cell::Single(number) => f64::from(number),
                Cell::Null => f64::NAN,
                _ => return None,
            };
            self.wkb.extend(number.to_le_bytes());
        }
        Some(())
    }
}
