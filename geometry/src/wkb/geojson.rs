//! Writes geometries in WKB and EWKB as GeoJSON.
//!
//! The text must stay the same byte for byte, because digests and ids from content depend on it.

use std::fmt::Write as _;

use super::{
    check::{NOWHERE, joined},
    error::WkbError,
    kind::{Vertex, WkbContent, WkbType},
    walk::{WkbElement, WkbLine, WkbVisitor, is_missing, walk},
};
use crate::{Bbox, geojson::Epsg, limits::is_no_data};

/// Length from which a piece of text is passed on, in bytes.
const PIECE_BYTES: usize = 64 << 10;

/// Geometry in GeoJSON.
#[derive(Debug)]
pub struct ConvertedGeometry {
    /// The GeoJSON.
    pub geojson: String,
    /// CRS, if EWKB names another one than WGS 84.
    pub crs: Option<Epsg>,
    /// Whether EWKB names WGS 84.
    pub names_wgs84: bool,
    /// Bounds of the coordinates; `None` without coordinates. If they are not longitudes and
    /// latitudes, the whole world.
    pub bounds: Option<Bbox>,
    /// Largest magnitude of the first two ordinates.
    pub largest: f64,
    /// Whether a height was missing, and is left out.
    pub lacks_height: bool,
    /// Whether measures are left out.
    pub has_measures: bool,
    /// Whether arcs or geodesic edges have become straight ones.
    pub has_curves: bool,
}

impl ConvertedGeometry {
    /// Sets the CRS to WGS 84 if EWKB names it, so that the geometry is not read in another CRS
    /// that `is_declared`.
    #[must_use]
    pub fn with_own_system(mut self, is_declared: bool) -> Self {
        if self.crs.is_none() && is_declared && self.names_wgs84 {
            self.crs = Some(Epsg(4326));
        }
        self
    }
}

/// Converts a geometry.
///
/// # Errors
/// Returns an error for invalid bytes, and for a [curve](WkbError::Curve), which GeoJSON lacks.
pub fn to_geojson(bytes: &[u8]) -> Result<ConvertedGeometry, WkbError> {
    convert(bytes, false)
}

/// Like [`to_geojson`], but writes an integer with a decimal, as GDAL does.
///
/// # Errors
/// Returns the errors of [`to_geojson`].
pub fn to_geojson_as_gdal(bytes: &[u8]) -> Result<ConvertedGeometry, WkbError> {
    convert(bytes, true)
}

/// Converts a geometry like [`to_geojson`], and passes the text to `take` in pieces of bounded size.
///
/// # Errors
/// Returns the errors of [`to_geojson`].
pub fn to_geojson_in_pieces(bytes: &[u8], take: &mut dyn FnMut(&str)) -> Result<(), WkbError> {
    let mut writer = GeoJsonPrinter {
        take: Some(&mut *take),
        ..GeoJsonPrinter::default()
    };
    walk(bytes, &mut writer)?;
    let rest = writer.text;
    take(&rest);
    Ok(())
}

fn convert(bytes: &[u8], has_decimals: bool) -> Result<ConvertedGeometry, WkbError> {
    let mut writer = GeoJsonPrinter {
        has_decimals,
        text: String::with_capacity(bytes.len() * 2 + 64),
        bounds: NOWHERE,
        ..GeoJsonPrinter::default()
    };
    walk(bytes, &mut writer)?;

    let [west, _, east, _] = writer.bounds;
    let edges = writer.bounds.iter().filter(|edge| edge.is_finite());
    Ok(ConvertedGeometry {
        crs: epsg_of_srid(writer.srid)?,
        names_wgs84: writer.srid == 4326,
        largest: edges.fold(0.0, |largest, edge| edge.abs().max(largest)),
        lacks_height: writer.lacks_height,
        has_curves: false,
        has_measures: writer.has_measures,
        bounds: (west <= east).then(|| bbox_of_bounds(writer.bounds)),
        geojson: writer.text,
    })
}

/// Converts the extreme coordinates of a geometry to a bounding box. The longitudes can be outside
/// of -180 to 180.
pub fn bbox_of_bounds([west, south, east, north]: [f64; 4]) -> Bbox {
    let is_in_range = west >= -180.0 && east <= 180.0;
    let bbox = if is_in_range && east - west > 180.0 {
        // A line can cross the antimeridian with one long edge.
        Bbox::new(-180.0, south, 180.0, north)
    } else if is_in_range {
        Bbox::new(west, south, east, north)
    } else if east - west >= 360.0 {
        return Bbox::WORLD;
    } else {
        Bbox::new(wrap_longitude(west), south, wrap_longitude(east), north)
    };
    bbox.unwrap_or(Bbox::WORLD)
}

/// Moves a longitude, or a difference of longitudes, by whole turns into -180 to 180.
#[inline]
pub(super) fn wrap_longitude(degrees: f64) -> f64 {
    (degrees + 180.0).rem_euclid(360.0) - 180.0
}

/// Returns the CRS of an SRID; `None` if it is unknown (0) or WGS 84.
///
/// # Errors
/// Returns an error if it cannot be an EPSG code.
pub fn epsg_of_srid(srid: u32) -> Result<Option<Epsg>, WkbError> {
    if matches!(srid, 0 | 4326) {
        return Ok(None);
    }
    let epsg = format!("EPSG:{srid}").parse();
    epsg.map(Some).or(Err(WkbError::UnknownSystem(srid)))
}

#[derive(Default)]
struct GeoJsonPrinter<'a> {
    /// Takes the text whenever that has [`PIECE_BYTES`].
    take: Option<&'a mut dyn FnMut(&str)>,
    /// Whether a whole number gets a decimal.
    has_decimals: bool,
    text: String,
    srid: u32,
    bounds: [f64; 4],
    lacks_height: bool,
    has_measures: bool,
}

impl GeoJsonPrinter<'_> {
    /// Writes a position with its height. GeoJSON has no measures.
    fn position(&mut self, vertex: Vertex, has_heights: bool) -> Result<(), WkbError> {
        let [x, y, z, _] = vertex;
        if is_missing(vertex) {
            self.text.push_str("[]");
            return Ok(());
        }
        if !(x.is_finite() && y.is_finite()) || z.is_infinite() {
            return Err(WkbError::NotFinite);
        }

        self.lacks_height |= has_heights && is_no_data(z);
        self.bounds = joined(self.bounds, [x, y, x, y]);
        let ordinates = &vertex[..if is_no_data(z) { 2 } else { 3 }];
        for (ordinate, before) in ordinates.iter().zip(['[', ',', ',']) {
            self.text.push(before);
            write_number(*ordinate, self.has_decimals, &mut self.text);
        }
        self.text.push(']');

        if let Some(take) = &mut self.take
            && self.text.len() >= PIECE_BYTES
        {
            take(&self.text);
            self.text.clear();
        }
        Ok(())
    }
}

impl WkbVisitor for GeoJsonPrinter<'_> {
    type Error = WkbError;

    fn begin(&mut self, element: &WkbElement) -> Result<(), WkbError> {
        element.check_straight()?;
        if element.parent.is_none() {
            self.srid = element.header.srid.unwrap_or(0);
            self.has_measures = element.header.kind.has_measures;
        }
        if element.index > 0 {
            self.text.push(',');
        }

        let base = element.base().straight();
        if element.is_geojson_object() {
            let member = match base {
                WkbType::GeometryCollection => r#"","geometries":"#,
                _ => r#"","coordinates":"#,
            };
            self.text.extend([r#"{"type":""#, base.name(), member]);
        }
        if base != WkbType::Point {
            self.text.push('[');
        }
        Ok(())
    }

    fn line(&mut self, element: &WkbElement, line: WkbLine<'_>) -> Result<(), WkbError> {
        let is_ring = element.base().content() == WkbContent::Rings;
        if is_ring {
            self.text.push_str(if line.index > 0 { ",[" } else { "[" });
        }
        for (at, vertex) in line.vertices().enumerate() {
            if at > 0 {
                self.text.push(',');
            }
            self.position(vertex, element.header.kind.has_heights)?;
        }
        if is_ring {
            self.text.push(']');
        }
        Ok(())
    }

    fn end(&mut self, element: &WkbElement) {
        if element.base() != WkbType::Point {
            self.text.push(']');
        }
        if element.is_geojson_object() {
            self.text.push('}');
        }
    }
}

/// Appends a number as `Display` writes it, or if it `has_decimals` as JSON does. These bytes must
/// stay, because an id can be their digest.
pub(super) fn write_number(number: f64, has_decimals: bool, to: &mut String) {
    let mut buffer = zmij::Buffer::new();
    let shortest = buffer.format(number);
    if has_decimals && number.is_finite() {
        to.push_str(shortest);
    } else if (1e-4..1e15).contains(&number.abs()) && !may_be_tie(number, shortest) {
        // Outside of this range, JSON has an exponent, which `Display` never writes.
        to.push_str(shortest.strip_suffix(".0").unwrap_or(shortest));
    } else {
        let _ = write!(to, "{number}");
    }
}

/// Returns whether a number can lie halfway between two shortest forms, which `Display` and JSON
/// round differently. Only a number with few binary places can.
#[inline]
fn may_be_tie(number: f64, shortest: &str) -> bool {
    shortest.len() > 16 && (number * f64::from(1 << 26)).fract() == 0.0
}
