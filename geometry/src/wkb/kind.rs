//! The type of a geometry in WKB, with its dimensions.

use std::fmt;

/// Names of the types, by their numbers from 1 on.
const NAMES: [&str; 17] = [
    "Point",
    "LineString",
    "Polygon",
    "MultiPoint",
    "MultiLineString",
    "MultiPolygon",
    "GeometryCollection",
    "CircularString",
    "CompoundCurve",
    "CurvePolygon",
    "MultiCurve",
    "MultiSurface",
    "",
    "",
    "PolyhedralSurface",
    "TIN",
    "Triangle",
];

/// Flags of PostGIS in the code of a type.
const HAS_HEIGHTS: u32 = 0x8000_0000;
const HAS_MEASURES: u32 = 0x4000_0000;
pub(super) const HAS_SYSTEM: u32 = 0x2000_0000;

/// A position: x, y, its height and its measure. One that it lacks is NaN.
pub type Vertex = [f64; 4];

/// Type of a geometry. `Display` gives a name such as `Polygon Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GeometryKind {
    /// Number of the type: 1 for a point, up to 17 for a triangle.
    pub number: u8,
    /// Whether each position has a height.
    pub has_heights: bool,
    /// Whether each position has a measure.
    pub has_measures: bool,
}

impl GeometryKind {
    /// Reads a code of ISO or of PostGIS.
    pub fn of_code(written: u32) -> Option<Self> {
        let code = written & !(HAS_HEIGHTS | HAS_MEASURES | HAS_SYSTEM);
        let number = (code % 1_000) as u8;
        let is_known = code < 4_000 && matches!(code % 1_000, 1..=12 | 15..=17);
        is_known.then_some(Self {
            number,
            has_heights: written & HAS_HEIGHTS != 0 || code / 1_000 % 2 == 1,
            has_measures: written & HAS_MEASURES != 0 || code >= 2_000,
        })
    }

    /// Returns the type of little-endian WKB.
    pub fn of(wkb: &[u8]) -> Option<Self> {
        Self::of_code(u32::from_le_bytes(*wkb.get(1..)?.first_chunk()?))
    }

    /// Reads a name such as `MULTIPOLYGON` or `Point ZM`.
    pub fn named(name: &str) -> Option<Self> {
        let (name, dimensions) = name.split_once(' ').unwrap_or((name, ""));
        let at = NAMES
            .iter()
            .position(|it| !it.is_empty() && it.eq_ignore_ascii_case(name))?;
        Some(Self {
            number: at as u8 + 1,
            has_heights: dimensions.contains(['Z', 'z']),
            has_measures: dimensions.contains(['M', 'm']),
        })
    }

    /// Returns its code in ISO WKB.
    pub fn code(self) -> u32 {
        u32::from(self.number)
            + 1_000 * u32::from(self.has_heights)
            + 2_000 * u32::from(self.has_measures)
    }

    /// Returns its name without the dimensions.
    pub fn name(self) -> &'static str {
        NAMES[usize::from(self.number) - 1]
    }

    /// Returns `Z`, `M`, `ZM` or nothing.
    pub fn dimensions(self) -> &'static str {
        ["", "Z", "M", "ZM"][self.code() as usize / 1_000]
    }

    /// Returns the number of ordinates of a position.
    pub fn ordinates(self) -> usize {
        2 + usize::from(self.has_heights) + usize::from(self.has_measures)
    }

    /// Returns whether it is a type with arcs or a surface, which GeoJSON and GeoParquet lack.
    pub fn is_extended(self) -> bool {
        self.number > 7
    }

    /// Returns the type that it has in GeoJSON.
    #[must_use]
    pub fn straight(self) -> Self {
        let number = match self.number {
            8 | 9 => 2,
            10 | 17 => 3,
            11 => 5,
            12 | 15 | 16 => 6,
            number => number,
        };
        Self {
            number,
            has_measures: false,
            ..self
        }
    }

    /// Returns whether it consists of geometries with headers of their own.
    pub fn has_parts(self) -> bool {
        !matches!(self.number, 1..=3 | 8 | 17)
    }

    /// Returns whether a geometry of another type can be one of these.
    pub(super) fn admits(self, part: Self) -> bool {
        let is_allowed = match self.number {
            4..=6 => part.number == self.number - 3,
            9 => matches!(part.number, 2 | 8),
            10 | 11 => matches!(part.number, 2 | 8 | 9),
            12 => matches!(part.number, 3 | 10),
            15 => part.number == 3,
            16 => part.number == 17,
            _ => true,
        };
        is_allowed && part.dimensions() == self.dimensions()
    }
}

impl fmt::Display for GeometryKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.dimensions() {
            "" => f.write_str(self.name()),
            dimensions => write!(f, "{} {dimensions}", self.name()),
        }
    }
}
