//! The visitor that receives the results of a scan, and the types that it receives.

use std::{fmt, str::FromStr};

use super::LineGroup;

/// The seven geometry types of RFC 7946.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the names are those of RFC 7946")]
pub enum GeometryType {
    Point,
    MultiPoint,
    LineString,
    MultiLineString,
    Polygon,
    MultiPolygon,
    GeometryCollection,
}

impl GeometryType {
    /// Returns whether the lines of this type are rings.
    #[inline]
    pub(crate) fn has_rings(self) -> bool {
        matches!(self, Self::Polygon | Self::MultiPolygon)
    }
}

/// The `type` of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GeoJsonType {
    /// A bare geometry.
    Geometry(GeometryType),
    /// A feature.
    Feature,
    /// A feature collection.
    FeatureCollection,
}

impl fmt::Display for GeoJsonType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Geometry(geometry) => fmt::Debug::fmt(geometry, f),
            Self::Feature => f.write_str("Feature"),
            Self::FeatureCollection => f.write_str("FeatureCollection"),
        }
    }
}

impl FromStr for GeoJsonType {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        Ok(match name {
            "Point" => Self::Geometry(GeometryType::Point),
            "MultiPoint" => Self::Geometry(GeometryType::MultiPoint),
            "LineString" => Self::Geometry(GeometryType::LineString),
            "MultiLineString" => Self::Geometry(GeometryType::MultiLineString),
            "Polygon" => Self::Geometry(GeometryType::Polygon),
            "MultiPolygon" => Self::Geometry(GeometryType::MultiPolygon),
            "GeometryCollection" => Self::Geometry(GeometryType::GeometryCollection),
            "Feature" => Self::Feature,
            "FeatureCollection" => Self::FeatureCollection,
            _ => return Err(()),
        })
    }
}

/// One position: longitude, latitude and an optional third ordinate. Further ordinates are skipped.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Position {
    /// Longitude in degrees, as written.
    pub x: f64,
    /// Latitude in degrees.
    pub y: f64,
    /// The third ordinate.
    pub z: Option<f64>,
}

/// Receives what a scan finds, in document order.
///
/// A *part* is a point, a line string, or a polygon with its rings. A *line* is a line string or a
/// ring. The position of a point, and each position of a multi-point, is a part without a line.
///
/// Empty coordinates: a point or multi-geometry has no part. A line string has a part with a line
/// that has no positions. A polygon has a part without lines.
pub trait Visitor {
    /// Receives the byte offset of the next position, if it has reached the offset that the last
    /// call returned. The first call is for the first position of a line or multi-point. Default:
    /// returns the maximum, so that no further call follows.
    fn reach(&mut self, _at: usize) -> usize {
        usize::MAX
    }
    /// Receives the byte offset behind the last position of a geometry.
    fn end_coordinates(&mut self, _at: usize) {}
    /// Begins a geometry. Geometries in collections are nested.
    fn begin_geometry(&mut self, _kind: GeometryType) {}
    /// Begins a part.
    fn begin_part(&mut self) {}
    /// Begins a line string or ring.
    fn begin_line(&mut self) {}
    /// Receives the next position of the current line or point.
    fn position(&mut self, position: Position);
    /// Receives the next positions of the current line. They have two ordinates, and all are
    /// strictly within ±180 and ±90.
    #[inline]
    fn positions(&mut self, positions: &[[f64; 2]]) {
        for &[x, y] in positions {
            self.position(Position { x, y, z: None });
        }
    }
    /// Returns whether the visitor can receive these lines together. Otherwise, the scan passes
    /// them one by one. Default: `false`.
    #[inline]
    fn can_take(&self, _lines: &LineGroup) -> bool {
        false
    }
    /// Receives several lines at once, instead of [`Self::begin_line`], [`Self::positions`] and
    /// [`Self::end_line`] for each of them.
    ///
    /// If the lines are whole parts, this call comes after [`Self::begin_part`] of the part that
    /// follows them. The visitor receives no [`Self::begin_part`] and [`Self::end_part`] for the
    /// parts in `lines`.
    #[inline]
    fn lines(&mut self, _lines: &LineGroup) {}
    /// Receives a position that is not in the body. It lies on an edge that is curved in longitude
    /// and latitude. See [`crate::reproject::scan`].
    fn inserted(&mut self, position: Position) {
        self.position(position);
    }
    /// Ends the current line string or ring.
    fn end_line(&mut self) {}
    /// Ends the current part.
    fn end_part(&mut self) {}
    /// Ends the current geometry.
    fn end_geometry(&mut self) {}
}
