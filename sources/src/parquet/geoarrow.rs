//! Converts geometries in the encodings of GeoArrow to WKB, so that all encodings give the same body.

use geoclaim_common::{Message, values::Cell};
use geoclaim_geometry::wkb::{GeometryKind, WkbContent, WkbType};

/// A native encoding of GeoArrow. Its name is the type of all geometries of the column, in lower
/// case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ArrowEncoding(WkbType);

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
        WkbType::named(name)
            .filter(|base| base.is_simple())
            .map(Self)
    }

    /// Converts a value that is not null.
    pub(super) fn convert(self, value: &Cell<'_>) -> Result<ArrowGeometry, Message> {
        let mut geometry = ArrowGeometry::default();
        let malformed = || {
            let name = self.0.name().to_ascii_lowercase();
            format!("the geometry does not have the structure of the encoding {name}")
        };
        geometry.add(self.0, value).ok_or_else(malformed)?;
        if geometry.has_heights || geometry.has_measures {
            // Only the positions show the dimensions, so the headers before them must be written
            // again.
            geometry.wkb.clear();
            geometry.add(self.0, value).ok_or_else(malformed)?;
        }
        Ok(geometry)
    }
}

impl ArrowGeometry {
    fn add(&mut self, base: WkbType, value: &Cell<'_>) -> Option<()> {
        let kind = GeometryKind {
            base,
            has_heights: self.has_heights,
            has_measures: self.has_measures,
        };
        self.wkb.extend(kind.header());
        match base.content() {
            WkbContent::Position => self.position(value),
            WkbContent::Line => self.list(value, Self::position),
            WkbContent::Rings => self.list(value, |this, ring| this.list(ring, Self::position)),
            WkbContent::Parts => self.list(value, |this, part| this.add(base.usual_part()?, part)),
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
