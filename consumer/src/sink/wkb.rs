//! Encodes a body's geometry as ISO WKB, in one pass over the body.
//!
//! The encoder builds no tree. It writes each count as zero and fills it in later. The output has
//! 16 bytes per vertex, or 24 with heights. From [`LARGE_BYTES`] on, it is in a temporary file.

mod writer;

use std::io;

use bytes::Bytes;
use geoclaim_common::{Spool, spool::SpoolBuffer};
use geoclaim_geometry::{
    extent::{Extent, MeasureOptions, measure_beside},
    geojson::{
        self, BodyCrs, Epsg, GeoJsonType, GeometryType, MemberRanges, ScanError, ScanOptions,
        Visitor,
    },
    reproject,
    system::{Conversion, WGS_84, cut_at_antimeridian},
    wkb::{GeometryTree, bounds},
};

use super::FeatureState;
use crate::resolve::BodyBytes;
pub(super) use writer::Wkb;
use writer::WkbWriter;

/// Length from which a geometry is kept in a temporary file, in bytes.
pub(super) const LARGE_BYTES: u64 = 8 << 20;

/// Largest longitude that needs no cut. Borders often end at the antimeridian with a rounding error.
const MAX_LONGITUDE: f64 = 180.0001;

static IN_MEMORY: Spool = Spool {
    directory: std::path::PathBuf::new(),
    from_bytes: u64::MAX,
    max_bytes: 0,
};

/// Returns the estimated length of an encoded geometry, in bytes. `length` is that of the GeoJSON.
pub(super) fn encoded_bytes(length: u64, vertex_count: Option<u64>) -> u64 {
    // A position such as `[1,2],` has six bytes, and 16 encoded ones.
    let max_bytes = length.saturating_mul(3);
    let Some(vertices) = vertex_count else {
        return max_bytes;
    };
    // With a height, a vertex has 24 encoded bytes. Each ring and each part adds a header.
    let encoded = vertices.saturating_mul(24).saturating_add(length / 32);
    encoded.min(max_bytes)
}

/// Returns the settings for the temporary files of large geometries.
pub(super) fn spool(spool: Spool) -> Spool {
    Spool {
        from_bytes: LARGE_BYTES,
        ..spool
    }
}

impl FeatureState {
    /// Returns the geometry as ISO WKB in WGS 84, with its planar box `[west, south, east, north]`
    /// unless it is empty. Returns `None` if the body has no geometry.
    ///
    /// # Errors
    /// Returns an error if the temporary file of a large geometry cannot be written.
    pub fn wkb(&self, spool: &Spool) -> io::Result<Option<(Bytes, Option<[f64; 4]>)>> {
        if !self.is_cut {
            return self.wkb_in(None, spool);
        }
        let encoded = encode(self, &self::spool(spool.clone()), |_| [])?;
        Ok(encoded.map(|wkb| (wkb.bytes, wkb.bounds)))
    }

    /// Returns the geometry like [`Self::wkb`], in a CRS. In that of the body, the coordinates are exact.
    ///
    /// # Errors
    /// Also returns an error of the kind `InvalidData` if a position lies outside the CRS.
    #[doc(hidden)]
    pub fn wkb_in(
        &self,
        crs: Option<Epsg>,
        spool: &Spool,
    ) -> io::Result<Option<(Bytes, Option<[f64; 4]>)>> {
        let mut encoded = encode_in(self, crs, &self::spool(spool.clone()), |_| [])?;

        // Longitudes beyond ±180 stay as they were published, unless the transformation has made them.
        let is_transformed = crs.is_none() && matches!(self.crs, BodyCrs::Epsg(_));
        let reaches_antimeridian = self
            .extent
            .bbox
            .is_some_and(|bbox| bbox.crosses_antimeridian() || bbox.east() == 180.0);
        if is_transformed && reaches_antimeridian && !self.extent.suspect {
            encoded = encoded.map(|wkb| cut(wkb, None, |_| [])).transpose()?;
        }
        Ok(encoded.map(|wkb| (wkb.bytes, wkb.bounds)))
    }
}

/// Encodes the geometry of a state in WGS 84, after a header that `header` makes from the planar
/// bounding box. The features of a collection become one geometry collection. Returns `None` if the
/// state has no geometry. The result is [cut] at the antimeridian, unless the extent lacks a box.
///
/// # Errors
/// Returns an error if the temporary file of a large geometry cannot be written.
pub(super) fn encode<const HEADER: usize>(
    state: &FeatureState,
    spool: &Spool,
    header: impl Fn(Option<[f64; 4]>) -> [u8; HEADER],
) -> io::Result<Option<Wkb>> {
    match encode_in(state, None, spool, &header)? {
        Some(wkb) if state.extent.bbox.is_some() => {
            cut(wkb, state.extent.crossing_middle(), header).map(Some)
        }
        uncut => Ok(uncut),
    }
}

/// Returns whether [`FeatureState::wkb`] has other longitudes than a body in WGS 84.
pub(super) fn needs_cut(state: &FeatureState, spool: &Spool) -> io::Result<bool> {
    if !state.is_cut {
        return Ok(false);
    }
    let uncut = encode_in(state, None, &self::spool(spool.clone()), |_| [])?;
    Ok(uncut.as_ref().is_some_and(is_beyond))
}

fn is_beyond(wkb: &Wkb) -> bool {
    wkb.bounds
        .is_some_and(|[west, _, east, _]| west < -MAX_LONGITUDE || east > MAX_LONGITUDE)
}

/// Moves a geometry in WGS 84 within ±180, and cuts it there. `middle` is the
/// [`Extent::crossing_middle`].
fn cut<const HEADER: usize>(
    wkb: Wkb,
    middle: Option<f64>,
    header: impl Fn(Option<[f64; 4]>) -> [u8; HEADER],
) -> io::Result<Wkb> {
    if !is_beyond(&wkb) && middle.is_none() {
        return Ok(wkb);
    }

    let mut geometry = GeometryTree::read(&wkb.bytes[HEADER..]).map_err(io::Error::other)?;
    cut_at_antimeridian(&mut geometry, middle);
    let cut = geometry.wkb();
    let bounds = bounds(&cut).flatten();
    let bytes = [&header(bounds)[..], &cut].concat().into();
    Ok(Wkb { bytes, bounds })
}

/// Encodes the geometry of a state in a CRS; with `None`, in WGS 84.
fn encode_in<const HEADER: usize>(
    state: &FeatureState,
    crs: Option<Epsg>,
    spool: &Spool,
    header: impl FnOnce(Option<[f64; 4]>) -> [u8; HEADER],
) -> io::Result<Option<Wkb>> {
    let target = crs.map_or(WGS_84, |epsg| epsg.0);
    let mut source = state.crs.epsg().0;
    if source == target {
        return encode_body(state, spool, header, geojson::scan);
    }

    // A cut joins positions by straight edges, so these must follow the projected ones.
    let crosses = state
        .extent
        .bbox
        .is_some_and(|bbox| bbox.crosses_antimeridian());
    if crs.is_none() && crosses && !state.extent.suspect {
        return encode_body(state, spool, header, reproject::scan);
    }

    let Some(mut wkb) = encode_body(state, spool, |_| [], geojson::scan)? else {
        return Ok(None);
    };
    // A clipped body is in WGS 84. A whole feature would go directly from its original CRS to the
    // target, which is more exact, so the clipped one returns to that CRS first.
    if let BodyBytes::Clipped(clipped) = &state.body
        && let original = clipped.crs.epsg().0
        && original != target
        && Conversion::between(original, target).is_ok_and(|conversion| conversion.is_direct())
    {
        wkb = transformed(&wkb, source, original, spool, |_| [])?;
        source = original;
    }
    transformed(&wkb, source, target, spool, header).map(Some)
}

/// Transforms a geometry without a header from one CRS to another. Both are EPSG codes.
fn transformed<const HEADER: usize>(
    wkb: &Wkb,
    from: u16,
    to: u16,
    spool: &Spool,
    header: impl FnOnce(Option<[f64; 4]>) -> [u8; HEADER],
) -> io::Result<Wkb> {
    let new_buffer = || {
        let mut out = SpoolBuffer::new(spool.clone(), HEADER + wkb.bytes.len());
        out.push(&[0; HEADER]);
        out
    };

    let mut out = new_buffer();
    let result = Conversion::between(from, to)
        .and_then(|conversion| conversion.apply_in_pieces(&wkb.bytes, |piece| out.push(piece)))
        .map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))?;
    // If a polygon had to be closed along a pole, a new geometry replaces the written pieces.
    if let Some(replacement) = &result.replacement {
        out = new_buffer();
        out.push(replacement);
    }

    out.replace(0, &header(result.bounds));
    Ok(Wkb {
        bytes: out.finish()?,
        bounds: result.bounds,
    })
}

/// Encodes the geometry of a state with the positions that `scan` finds in its body.
fn encode_body<const HEADER: usize>(
    state: &FeatureState,
    spool: &Spool,
    header: impl FnOnce(Option<[f64; 4]>) -> [u8; HEADER],
    scan: impl FnOnce(&[u8], &ScanOptions, &mut WkbWriter) -> Result<MemberRanges, ScanError>,
) -> io::Result<Option<Wkb>> {
    let has_geometry = match state.members.kind {
        GeoJsonType::Geometry(_) | GeoJsonType::FeatureCollection => true,
        GeoJsonType::Feature => state.members.geometry.is_some(),
    };
    if !has_geometry {
        return Ok(None);
    }

    let is_collection = state.members.kind == GeoJsonType::FeatureCollection;
    let mut writer = WkbWriter::new(HEADER, spool, state.extent.has_z, state.extent.vertex_count);
    if is_collection {
        writer.begin_geometry(GeometryType::GeometryCollection);
    }
    let options = ScanOptions::for_crs(state.crs);
    let text = match (state.members.kind, state.members.geometry.clone()) {
        (GeoJsonType::Feature, Some(geometry)) => &state.body.bytes()[geometry],
        _ => &state.body.bytes()[..],
    };
    // The body was scanned before it became a state, so this scan cannot fail.
    if scan(text, &options, &mut writer).is_err() {
        return Ok(None);
    }
    if is_collection {
        writer.end_geometry();
    }

    writer.out.replace(0, &header(writer.bounds()));
    writer.finish().map(Some)
}

/// Measures a feature in WGS 84 and encodes its geometry, in one scan unless it has heights. Returns `None`
/// if it is invalid or large.
pub(super) fn measure_small(body: &[u8], vertex_count: u64) -> Option<(Extent, MemberRanges, Wkb)> {
    let length = body.len() as u64;
    if length >= LARGE_BYTES / 8 {
        return None;
    }

    let mut options = MeasureOptions::default();
    options.scan.crs = BodyCrs::IgnoredMember;
    // The declared count is not verified yet, and a position has at least six bytes.
    let vertex_count = vertex_count.min(length / 6);
    let mut writer = WkbWriter::new(0, &IN_MEMORY, false, vertex_count);
    let (extent, members) = measure_beside(body, &options, &mut writer).ok()?;
    if extent.has_z {
        writer = WkbWriter::new(0, &IN_MEMORY, true, vertex_count);
        geojson::scan(body, &options.scan, &mut writer).ok()?;
    }
    Some((extent, members, writer.finish().ok()?))
}

/// Checks a body, and encodes its geometry without transforming it. The WKB is `None` without a geometry.
///
/// # Errors
/// Returns the errors of [`geojson::scan`].
pub fn wkb_of_body(
    body: &[u8],
    options: &ScanOptions,
) -> Result<(MemberRanges, Option<Bytes>), ScanError> {
    let scan = |has_z, is_collection| {
        let mut writer = WkbWriter::new(0, &IN_MEMORY, has_z, body.len() as u64 / 24);
        if is_collection {
            writer.begin_geometry(GeometryType::GeometryCollection);
        }
        let members = geojson::scan(body, options, &mut writer)?;
        if is_collection {
            writer.end_geometry();
        }
        Ok((members, writer))
    };

    // The headers depend on the heights and on the type of the body, which only a scan shows.
    let (mut members, mut writer) = scan(false, false)?;
    let is_collection = members.kind == GeoJsonType::FeatureCollection;
    if writer.has_met_z || is_collection {
        (members, writer) = scan(writer.has_met_z, is_collection)?;
    }

    let has_geometry = members.kind != GeoJsonType::Feature || members.geometry.is_some();
    let wkb = writer
        .finish()
        .map_err(|error| ScanError::new(0, error.to_string()))?;
    Ok((members, has_geometry.then_some(wkb.bytes)))
}
