//! The type of a geometry in WKB, with its dimensions.

use std::fmt;

use crate::geojson::GeometryType;

/// A position: x, y, its height and its measure. One that it lacks is NaN.
pub type Vertex = [f64; 4];

/// Type of a geometry without its dimensions. The discriminant is its number in WKB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are those of ISO 13249")]
pub enum WkbType {
    Point = 1,
    LineString,
    Polygon,
    MultiPoint,
    MultiLineString,
    MultiPolygon,
    GeometryCollection,
    CircularString,
    CompoundCurve,
    CurvePolygon,
    MultiCurve,
    MultiSurface,
    PolyhedralSurface = 15,
    Tin,
    Triangle,
}

/// What follows the header of a geometry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WkbContent {
    /// One position.
    Position,
    /// A list of positions.
    Line,
    /// A list of lists of positions.
    Rings,
    /// A list of geometries with headers of their own.
    Parts,
}

impl WkbType {
    /// All types, in the order of their numbers.
    pub const ALL: [Self; 15] = [
        Self::Point,
        Self::LineString,
        Self::Polygon,
        Self::MultiPoint,
        Self::MultiLineString,
        Self::MultiPolygon,
        Self::GeometryCollection,
        Self::CircularString,
        Self::CompoundCurve,
        Self::CurvePolygon,
        Self::MultiCurve,
        Self::MultiSurface,
        Self::PolyhedralSurface,
        Self::Tin,
        Self::Triangle,
    ];

    /// Returns the type with a number.
    #[inline]
    pub fn of_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|base| *base as u32 == number)
    }

    /// Reads a name in any case.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|base| base.name().eq_ignore_ascii_case(name))
    }

    /// Returns its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Point => "Point",
            Self::LineString => "LineString",
            Self::Polygon => "Polygon",
            Self::MultiPoint => "MultiPoint",
            Self::MultiLineString => "MultiLineString",
            Self::MultiPolygon => "MultiPolygon",
            Self::GeometryCollection => "GeometryCollection",
            Self::CircularString => "CircularString",
            Self::CompoundCurve => "CompoundCurve",
            Self::CurvePolygon => "CurvePolygon",
            Self::MultiCurve => "MultiCurve",
            Self::MultiSurface => "MultiSurface",
            Self::PolyhedralSurface => "PolyhedralSurface",
            Self::Tin => "TIN",
            Self::Triangle => "Triangle",
        }
    }

    /// Returns what follows the header of such a geometry.
    #[inline]
    pub fn content(self) -> WkbContent {
        match self {
            Self::Point => WkbContent::Position,
            Self::LineString | Self::CircularString => WkbContent::Line,
            Self::Polygon | Self::Triangle => WkbContent::Rings,
            _ => WkbContent::Parts,
        }
    }

    /// Returns whether it is a point, a line string, a polygon, or the multi type of these.
    #[inline]
    pub fn is_simple(self) -> bool {
        self < Self::GeometryCollection
    }

    /// Returns whether it is a curve or a surface, which GeoJSON and GeoParquet lack.
    pub fn is_extended(self) -> bool {
        self > Self::GeometryCollection
    }

    /// Returns whether it is one of the types for arcs.
    pub fn is_curved(self) -> bool {
        (Self::CircularString..=Self::MultiSurface).contains(&self)
    }

    /// Returns whether it is a triangle, a TIN or a polyhedral surface.
    pub fn is_surface(self) -> bool {
        self >= Self::PolyhedralSurface
    }

    /// Returns whether its parts are geometries of their own, and no pieces or rings.
    pub(crate) fn has_members(self) -> bool {
        self.content() == WkbContent::Parts
            && !matches!(self, Self::CompoundCurve | Self::CurvePolygon)
    }

    /// Returns the multi type of a point, a line string or a polygon.
    pub fn multi(self) -> Option<Self> {
        match self {
            Self::Point => Some(Self::MultiPoint),
            Self::LineString => Some(Self::MultiLineString),
            Self::Polygon => Some(Self::MultiPolygon),
            _ => None,
        }
    }

    /// Returns the type of the parts that have no name in WKT.
    #[inline]
    pub fn usual_part(self) -> Option<Self> {
        match self {
            Self::MultiPoint => Some(Self::Point),
            Self::MultiLineString | Self::CompoundCurve | Self::CurvePolygon | Self::MultiCurve => {
                Some(Self::LineString)
            }
            Self::MultiPolygon | Self::MultiSurface | Self::PolyhedralSurface => {
                Some(Self::Polygon)
            }
            Self::Tin => Some(Self::Triangle),
            _ => None,
        }
    }

    /// Returns whether such a geometry can have a part of another type.
    #[inline]
    pub(super) fn admits(self, part: Self) -> bool {
        self.usual_part() == Some(part)
            || matches!(
                (self, part),
                (Self::GeometryCollection, _)
                    | (Self::CompoundCurve, Self::CircularString)
                    | (Self::MultiSurface, Self::CurvePolygon)
                    | (
                        Self::CurvePolygon | Self::MultiCurve,
                        Self::CircularString | Self::CompoundCurve
                    )
            )
    }

    /// Returns the type that it has in GeoJSON.
    pub(crate) fn in_geojson(self) -> GeometryType {
        match self {
            Self::Point => GeometryType::Point,
            Self::LineString | Self::CircularString | Self::CompoundCurve => {
                GeometryType::LineString
            }
            Self::Polygon | Self::CurvePolygon | Self::Triangle => GeometryType::Polygon,
            Self::MultiPoint => GeometryType::MultiPoint,
            Self::MultiLineString | Self::MultiCurve => GeometryType::MultiLineString,
            Self::MultiPolygon | Self::MultiSurface | Self::PolyhedralSurface | Self::Tin => {
                GeometryType::MultiPolygon
            }
            Self::GeometryCollection => GeometryType::GeometryCollection,
        }
    }

    /// Returns that type as one of WKB.
    #[must_use]
    pub fn straight(self) -> Self {
        self.in_geojson().into()
    }
}

impl From<GeometryType> for WkbType {
    fn from(geojson: GeometryType) -> Self {
        match geojson {
            GeometryType::Point => Self::Point,
            GeometryType::LineString => Self::LineString,
            GeometryType::Polygon => Self::Polygon,
            GeometryType::MultiPoint => Self::MultiPoint,
            GeometryType::MultiLineString => Self::MultiLineString,
            GeometryType::MultiPolygon => Self::MultiPolygon,
            GeometryType::GeometryCollection => Self::GeometryCollection,
        }
    }
}

/// Type of a geometry with its dimensions. `Display` gives a name such as `Polygon Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GeometryKind {
    /// The type without the dimensions.
    pub base: WkbType,
    /// Whether each position has a height.
    pub has_heights: bool,
    /// Whether each position has a measure.
    pub has_measures: bool,
}

impl GeometryKind {
    /// Returns a type with x and y alone.
    pub fn flat(base: WkbType) -> Self {
        Self {
            base,
            has_heights: false,
            has_measures: false,
        }
    }

    /// Reads a name such as `MULTIPOLYGON` or `Point ZM`.
    pub fn named(name: &str) -> Option<Self> {
        let (name, dimensions) = name.split_once(' ').unwrap_or((name, ""));
        Some(Self {
            base: WkbType::named(name)?,
            has_heights: dimensions.contains(['Z', 'z']),
            has_measures: dimensions.contains(['M', 'm']),
        })
    }

    /// Returns another type with the same dimensions.
    #[must_use]
    pub fn with_base(self, base: WkbType) -> Self {
        Self { base, ..self }
    }

    /// Returns its name without the dimensions.
    pub fn name(self) -> &'static str {
        self.base.name()
    }

    /// Returns `Z`, `M`, `ZM` or nothing.
    pub(crate) fn dimensions(self) -> &'static str {
        match (self.has_heights, self.has_measures) {
            (false, false) => "",
            (true, false) => "Z",
            (false, true) => "M",
            (true, true) => "ZM",
        }
    }

    /// Returns whether another type has the same ordinates.
    #[inline]
    pub(super) fn has_dimensions_of(self, other: Self) -> bool {
        self == other.with_base(self.base)
    }

    /// Returns the number of ordinates of a position.
    #[inline]
    pub fn ordinates(self) -> usize {
        2 + usize::from(self.has_heights) + usize::from(self.has_measures)
    }

    /// Returns whether it is a type with arcs or a surface, which GeoJSON and GeoParquet lack.
    pub fn is_extended(self) -> bool {
        self.base.is_extended()
    }

    /// Returns the type that it has in GeoJSON.
    #[must_use]
    pub fn straight(self) -> Self {
        Self {
            base: self.base.straight(),
            has_measures: false,
            ..self
        }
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
