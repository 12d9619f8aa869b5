//! Limits on the GeoJSON that the scanner accepts, and on the size of a cover.

/// Maximum nesting depth of JSON arrays and objects within one value, such as the properties of a
/// feature.
pub const JSON_DEPTH: usize = 128;

/// Maximum nesting depth of a `GeometryCollection` in another.
pub const COLLECTION_DEPTH: usize = 16;

/// Largest accepted magnitude of a longitude, in degrees: ten turns. Longitudes beyond ±180 are
/// normalised.
pub(crate) const LONGITUDE_DEGREES: f64 = 3_600.0;

/// Largest accepted magnitude of a third or further ordinate (metres, seconds or milliseconds).
pub(crate) const ORDINATE_MAGNITUDE: f64 = 1e15;

/// Returns whether a height or a measure is missing: NaN, or the "no data" of a Shapefile, below -1e38.
pub(crate) fn is_no_data(ordinate: f64) -> bool {
    ordinate.is_nan() || (f64::MIN..-1e38).contains(&ordinate)
}

/// Maximum and default size of an encoded cover, in bytes, without the bounding box.
pub const COVER_BYTES: usize = 400;

/// Maximum number of positions that are added along the geodesic edges of one geometry.
pub const GEODESIC_POSITIONS: usize = 1_000_000;
