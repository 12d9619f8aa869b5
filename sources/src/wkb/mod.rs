//! Writes geometries in WKB and EWKB as GeoJSON.
//!
//! Hostile input cannot use much memory or stack: positions are written as they are read, and
//! nested collections have a limit.

mod curved_text;
mod text;
mod writer;

use std::{cell::Cell, io, str::FromStr as _};

use geoclaim_geometry::{
    Bbox,
    geojson::Epsg,
    wkb::{GeometryKind, GeometryTree},
};
use geozero::{
    error::GeozeroError,
    wkb::{process_ewkb_geom, process_wkb_geom},
};

pub use geoclaim_geometry::wkb::GeodesicEdges;
#[cfg(feature = "postgis")]
pub(crate) use text::hexadecimal_bytes;
pub(crate) use text::{is_geojson, is_text, of_text};
use writer::Writer;

/// Flags of PostGIS in the type of a geometry: Z, M and SRID.
const EWKB_FLAGS: u32 = 0xe000_0000;

const ENDS_EARLY: &str = "the geometry ends too early";

/// Geometry in GeoJSON.
#[derive(Debug)]
pub struct ConvertedGeometry {
    /// The GeoJSON.
    pub geojson: String,
    /// Reference system, if EWKB names another one than WGS 84.
    pub crs: Option<Epsg>,
    /// Whether EWKB names WGS 84.
    pub(crate) names_wgs84: bool,
    /// Bounds of the coordinates; `None` without coordinates. If they are not longitudes and
    /// latitudes, the whole world.
    pub(crate) bounds: Option<Bbox>,
    /// Largest magnitude of the first two ordinates.
    pub(crate) largest: f64,
    /// Whether a height was NaN, and is left out.
    pub(crate) lacks_height: bool,
    /// Whether measures are left out.
    pub(crate) has_measures: bool,
    /// Whether arcs or geodesic edges have become straight ones.
    pub(crate) has_curves: bool,
}

impl ConvertedGeometry {
    /// Names WGS 84 as its system if EWKB does, so that it is not read in another one that `is_declared`.
    pub(crate) fn with_own_system(mut self, is_declared: bool) -> Self {
        self.crs = self
            .crs
            .or((is_declared && self.names_wgs84).then_some(Epsg(4326)));
        self
    }
}

/// Converts a geometry.
///
/// # Errors
/// Returns a description of the problem, such as a curve, which GeoJSON does not have.
pub fn to_geojson(bytes: &[u8]) -> Result<ConvertedGeometry, String> {
    convert(bytes, false)
}

/// Does the same, but writes a whole number with a decimal, as GDAL does. An id from the content of a
/// feature depends on its bytes.
pub(crate) fn to_geojson_as_gdal(bytes: &[u8]) -> Result<ConvertedGeometry, String> {
    convert(bytes, true)
}

/// Passes a geometry to `convert`, with short straight edges in place of its arcs and of geodesic `edges`.
pub(crate) fn straightened(
    bytes: &[u8],
    edges: Option<&GeodesicEdges>,
    convert: fn(&[u8]) -> Result<ConvertedGeometry, String>,
) -> Result<ConvertedGeometry, String> {
    let own = convert(bytes);
    if own
        .as_ref()
        .map_or_else(|problem| !is_curve(problem), |_| edges.is_none())
    {
        return own;
    }
    let (tree, srid) = GeometryTree::read(bytes).ok_or("the curve is invalid")?;
    let GeometryKind {
        number,
        has_measures,
        ..
    } = tree.kind;
    Ok(ConvertedGeometry {
        crs: epsg(srid)?,
        names_wgs84: srid == 4326,
        has_measures,
        has_curves: !matches!(number, 1 | 4),
        ..convert(&straight(tree, edges)?.wkb())?
    })
}

/// Returns a geometry as GeoJSON can hold it.
pub fn straight(tree: GeometryTree, edges: Option<&GeodesicEdges>) -> Result<GeometryTree, String> {
    let mut tree = tree.straight();
    edges.map_or(Ok(()), |it| it.follow(&mut tree))?;
    Ok(tree)
}

/// Returns whether the problem of a geometry is that it has a curve.
pub(crate) fn is_curve(problem: &str) -> bool {
    problem.ends_with("curve")
}

fn convert(bytes: &[u8], has_decimals: bool) -> Result<ConvertedGeometry, String> {
    let (rest, code) = (Cell::new(bytes), type_code(bytes)?);
    let is_ewkb = code & EWKB_FLAGS != 0;
    let mut writer = Writer::new(&rest, is_ewkb, has_decimals);
    let read = match is_ewkb {
        true => process_ewkb_geom(&mut UnreadBytes(&rest), &mut writer),
        false => process_wkb_geom(&mut UnreadBytes(&rest), &mut writer),
    };
    read.map_err(|error| match error {
        GeozeroError::IoError(_) => ENDS_EARLY.to_owned(),
        GeozeroError::Geometry(problem) => problem,
        _ => "the geometry has an unknown WKB type".to_owned(),
    })?;
    if !rest.get().is_empty() {
        return Err(format!("{} bytes follow the geometry", rest.get().len()));
    }
    let [west, south, east, north] = writer.bounds;
    Ok(ConvertedGeometry {
        crs: epsg(writer.srid)?,
        names_wgs84: writer.srid == 4326,
        geojson: writer.text,
        largest: writer
            .bounds
            .iter()
            .filter(|it| it.is_finite())
            .fold(0.0, |most, it| it.abs().max(most)),
        lacks_height: writer.lacks_height,
        has_curves: false,
        has_measures: if is_ewkb {
            code & 0x4000_0000 != 0
        } else {
            code >= 2000
        },
        bounds: (west <= east).then(|| bounds([west, south, east, north])),
    })
}

/// Converts the extreme coordinates of a geometry to a bounding box. The longitudes can be outside
/// of -180 to 180.
pub(crate) fn bounds([west, south, east, north]: [f64; 4]) -> Bbox {
    let within = |x: f64| (x + 180.0).rem_euclid(360.0) - 180.0;
    let bbox = match west >= -180.0 && east <= 180.0 {
        // A line can cross the antimeridian with one long edge.
        true if east - west > 180.0 => Bbox::new(-180.0, south, 180.0, north),
        true => Bbox::new(west, south, east, north),
        false if east - west >= 360.0 => return Bbox::WORLD,
        false => Bbox::new(within(west), south, within(east), north),
    };
    bbox.unwrap_or(Bbox::WORLD)
}

/// Returns the reference system of an SRID; `None` if it is unknown (0) or WGS 84.
pub fn epsg(srid: u32) -> Result<Option<Epsg>, String> {
    match srid {
        0 | 4326 => Ok(None),
        _ => Epsg::from_str(&format!("EPSG:{srid}")).map(Some),
    }
}

/// Returns the type of the geometry at the start of `bytes`, with its dimensions and flags.
fn type_code(bytes: &[u8]) -> Result<u32, String> {
    match *bytes.first_chunk::<5>().ok_or(ENDS_EARLY)? {
        [0, code @ ..] => Ok(u32::from_be_bytes(code)),
        [1, code @ ..] => Ok(u32::from_le_bytes(code)),
        [order, ..] => Err(format!("unknown byte order {order}")),
    }
}

/// Unread bytes, which the [`Writer`] can see while `geozero` reads them.
struct UnreadBytes<'a>(&'a Cell<&'a [u8]>);

impl io::Read for UnreadBytes<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut rest = self.0.get();
        let read = rest.read(buffer);
        self.0.set(rest);
        read
    }

    #[inline]
    fn read_exact(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let parts = self.0.get().split_at_checked(buffer.len());
        let (taken, rest) = parts.ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(taken);
        self.0.set(rest);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
