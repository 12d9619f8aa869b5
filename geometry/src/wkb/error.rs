//! Why a geometry in WKB cannot be read or converted.

use super::kind::WkbType;

/// Why a geometry in WKB cannot be read or converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WkbError {
    /// The bytes are fewer than its counts need.
    #[error("the geometry ends too early")]
    EndsEarly,
    /// So many bytes are left over.
    #[error("{0} bytes follow the geometry")]
    TrailingBytes(usize),
    /// The first byte of a header is neither 0 nor 1.
    #[error("unknown byte order {0}")]
    UnknownByteOrder(u8),
    /// A header has no type of [`WkbType`].
    #[error("the geometry has an unknown WKB type")]
    UnknownType,
    /// A part cannot be in its geometry.
    #[error("a geometry of type {} has a part of type {}", *whole as u32, *part as u32)]
    WrongPart {
        /// Type of the geometry.
        whole: WkbType,
        /// Type of the part.
        part: WkbType,
    },
    /// It has more levels than the walker allows.
    #[error("the collections are nested too deeply")]
    TooDeep,
    /// An ordinate is infinite, or only one of x and y is NaN.
    #[error("a coordinate is not a finite number")]
    NotFinite,
    /// It is valid so far, but has a curve where straight edges are needed.
    #[error("GeoJSON has no geometry of WKB type {}, such as a curve", *.0 as u32)]
    Curve(WkbType),
    /// Its SRID is no EPSG code.
    #[error("unknown reference system \"EPSG:{0}\": expected EPSG:n, such as EPSG:2056")]
    UnknownSystem(u32),
    /// See [`GEODESIC_POSITIONS`](crate::limits::GEODESIC_POSITIONS).
    #[error("its geodesic edges need too many positions; divide the geometry")]
    TooManyPositions,
    /// A value in the geometry column of a GeoPackage does not begin as it must.
    #[error("the geometry has no valid header of a GeoPackage")]
    NoGpkgHeader,
}

impl From<WkbError> for String {
    fn from(error: WkbError) -> Self {
        error.to_string()
    }
}
