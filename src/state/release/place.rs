//! The place of a row: its box in WGS 84, and the order of the parts.

use std::borrow::Cow;

use bytes::Bytes;
use geoclaim_common::table::{Rows, by_id, wkb};
use geoclaim_geometry::{
    extent::{LongEdges, MeasureOptions, measure},
    geojson::{BodyCrs, Epsg},
};
use geoclaim_producer::PublishSettings;

use super::super::place::key_of_box;

/// Returns the system with an EPSG code, as a scan takes it.
pub(crate) fn body_crs(epsg: u16) -> BodyCrs {
    match epsg {
        4_326 => BodyCrs::IgnoredMember,
        code => BodyCrs::Epsg(Epsg(code)),
    }
}

/// Returns the EPSG code of such a system.
pub(crate) fn epsg_of(crs: BodyCrs) -> u16 {
    match crs {
        BodyCrs::Epsg(epsg) => epsg.0,
        _ => 4_326,
    }
}

/// Returns the GeoJSON feature that has only this geometry.
pub(crate) fn feature_of_geometry(wkb: &[u8]) -> Result<Bytes, String> {
    let mut text = geoclaim_producer::geojson_of_wkb(wkb)?;
    text.insert_str(0, r#"{"type":"Feature","properties":null,"geometry":"#);
    text.push('}');
    Ok(text.into())
}

/// Returns the box of a geometry, unless that is empty. `options` has its reference system.
pub(super) fn box_of(
    geometry: &[u8],
    options: &MeasureOptions,
) -> Result<Option<[f32; 4]>, String> {
    let Some(planar @ [west, south, east, north]) = wkb::bounds(geometry).flatten() else {
        return Ok(None);
    };
    // Otherwise an edge can cross the antimeridian, or a position can lie on it or on a pole.
    let is_simple =
        east - west < 180.0 && west > -180.0 && east < 180.0 && south > -90.0 && north < 90.0;
    if is_simple && options.scan.crs == BodyCrs::IgnoredMember {
        return Ok(Some(widened(planar)));
    }
    let (extent, _) = measure(&feature_of_geometry(geometry)?, options).map_err(|it| it.problem)?;
    Ok(extent.bbox.map(|it| widened(it.to_array())))
}

/// Returns the box of single precision around a box, which takes half the space in a part.
pub(crate) fn widened(exact: [f64; 4]) -> [f32; 4] {
    let mut edges = std::array::from_fn(|at| match exact[at] as f32 {
        near if at < 2 && f64::from(near) > exact[at] => near.next_down(),
        near if at >= 2 && f64::from(near) < exact[at] => near.next_up(),
        near => near,
    });
    // The two ends of a box across the antimeridian have passed each other.
    if exact[0] > exact[2] && edges[0] <= edges[2] {
        edges[0] = -180.0;
        edges[2] = 180.0;
    }
    edges
}

/// Returns the box of a row in double precision.
pub(crate) fn edges_of(rows: &Rows, row: usize) -> Option<[f64; 4]> {
    rows.bbox(row).map(|it| it.map(f64::from))
}

/// Sorts by the class of the box, then along a Hilbert curve.
pub(super) fn by_place(rows: &Rows, row: usize) -> u128 {
    u128::from(key_of_box(edges_of(rows, row)).cast_unsigned()) << 64 | by_id(rows, row) >> 64
}

/// Returns the planar box around two boxes.
pub(super) fn joined(all: Option<[f64; 4]>, new: Option<[f64; 4]>) -> Option<[f64; 4]> {
    super::super::place::enlarged(all, 0, new).or(all)
}

/// Returns the settings that give a geometry this box again. Only a push is told that long edges cross the antimeridian.
pub(super) fn for_box(
    settings: &PublishSettings,
    bbox: Option<[f32; 4]>,
) -> Cow<'_, PublishSettings> {
    let mut settings = Cow::Borrowed(settings);
    if bbox.is_some_and(|[west, _, east, _]| west > east) {
        settings.to_mut().measure.long_edges = LongEdges::Cross;
    }
    settings
}
