//! Checks a body against its envelope and the areas. Performs no I/O.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{Envelope, Fault, FaultKind, chunk_table::ChunkTable};
use geoclaim_geometry::{
    Bbox,
    extent::{
        CoverCheck, EdgeTracker, Extent, LongEdges, MeasureOptions, Together, holds, measure,
        measure_beside,
    },
    geojson::{BodyCrs, MemberRanges, ScanError},
    reproject,
};

use crate::{
    areas::{AreaSet, RefineVisitor, refine_around, refine_reduced},
    resolve::{BodyBytes, PartialBody},
    sink::{ChangeKind, FeatureState},
};

/// Maximum distance of a body outside the bbox of its envelope, in degrees (about 10 cm).
///
/// Other producers round the numbers of the bbox.
pub(super) const TOLERANCE_DEGREES: f64 = 1e-6;

/// Returns the coordinate system of the body. The envelope decides, not the `crs` member of the
/// body.
///
/// # Errors
/// [`FaultKind::Malformed`] if the coordinates cannot be transformed to WGS 84, which areas use.
pub(super) fn crs_of(envelope: &Envelope) -> Result<BodyCrs, Fault> {
    reproject::of_published(&envelope.crs)
        .map(|epsg| epsg.map_or(BodyCrs::IgnoredMember, BodyCrs::Epsg))
        .map_err(|problem| {
            Fault::malformed(message!(
                "cannot compare the body with the areas: {problem}"
            ))
        })
}

/// Checks a body against its envelope, then compares its exact geometry with the areas.
///
/// `crs` is the result of [`crs_of`]. Returns `None` if the body meets only areas that are not
/// selected.
///
/// One scan does all of it, if the envelope has the exact bbox, no edge is ambiguous, and the areas are
/// not written in the CRS of the body.
///
/// # Errors
/// - [`FaultKind::Malformed`] if the body is not valid GeoJSON.
/// - [`FaultKind::Mismatch`] if the body contradicts the envelope.
pub(super) fn examine(
    envelope: &Envelope,
    crs: BodyCrs,
    body: BodyBytes,
    areas: &Arc<AreaSet>,
) -> Result<Option<ChangeKind>, Fault> {
    let options = options_for(crs);
    let declared = if envelope.suspect {
        None
    } else {
        envelope.bbox
    };
    let cover = envelope.cells.as_ref().and(envelope.cover().ok().flatten());
    let mut cells = CoverCheck::new(cover.as_ref(), TOLERANCE_DEGREES);
    let mut refinement = if let Some(bbox) = &declared
        && areas.written_for(crs).is_none()
    {
        Some(RefineVisitor::new(
            bbox,
            areas.all(),
            EdgeTracker::default(),
        ))
    } else {
        None
    };

    let (extent, members) = match &mut refinement {
        Some(refinement) => measure_beside(
            body.bytes(),
            &options,
            &mut Together(&mut cells, refinement),
        ),
        None => measure_beside(body.bytes(), &options, &mut cells),
    }
    .map_err(invalid_geojson)?;
    check_extent(envelope, &extent, cells.holds(), body.bytes(), &options)?;

    match refinement {
        // The declared bbox has chosen the candidates, so the result counts only if that is the measured one.
        Some(refinement) if extent.bbox == declared && !extent.suspect => {
            let met_areas = refinement.met_areas();
            Ok(change_of(body, crs, (extent, members), &met_areas, areas))
        }
        _ => locate(body, crs, (extent, members), declared, areas),
    }
}

/// Compares a body without an envelope with the areas. `declared` is the box that its publisher has found.
pub(super) fn examine_alone(
    body: BodyBytes,
    crs: BodyCrs,
    declared: Option<Bbox>,
    areas: &Arc<AreaSet>,
) -> Result<Option<ChangeKind>, Fault> {
    let measurement = measure_body(body.bytes(), &options_for(crs))?;
    locate(body, crs, measurement, declared, areas)
}

fn options_for(crs: BodyCrs) -> MeasureOptions {
    let mut options = MeasureOptions::default();
    options.scan.crs = crs;
    options
}

/// Finds the areas that a measured body meets, and returns the resulting change.
fn locate(
    body: BodyBytes,
    crs: BodyCrs,
    (mut extent, members): (Extent, MemberRanges),
    declared: Option<Bbox>,
    areas: &Arc<AreaSet>,
) -> Result<Option<ChangeKind>, Fault> {
    let mut options = options_for(crs);
    // The body does not show which way an edge of more than 180° runs, but the publisher's bbox can
    // show that it crosses the antimeridian. A bbox that spans all longitudes shows nothing.
    // A line with an edge from 180 to -180 is not suspect, but has such a bbox.
    let spans_all = |bbox: Bbox| bbox.east() - bbox.west() >= 360.0;
    if (extent.suspect || extent.bbox.is_some_and(spans_all))
        && let Some(declared) = declared
        && !spans_all(declared)
    {
        options.long_edges = LongEdges::Cross;
        let crossing = measure_body(body.bytes(), &options)?.0.bbox;
        if crossing
            .is_some_and(|bbox| !spans_all(bbox) && declared.contains(&bbox, TOLERANCE_DEGREES))
        {
            extent.bbox = crossing;
            extent.suspect = true;
        }
    }

    let Some(bbox) = &extent.bbox else {
        return Ok(Some(ChangeKind::Leave));
    };
    let bbox = match &declared {
        Some(declared) if extent.suspect => declared,
        _ => bbox,
    };
    let met_areas = match (areas.written_for(crs), extent.crossing_middle()) {
        (Some(written), None) => written.met_by(body.bytes()),
        (_, middle) => refine_around(middle, body.bytes(), bbox, areas.all(), &options.scan),
    }
    .map_err(invalid_geojson)?;
    Ok(change_of(body, crs, (extent, members), &met_areas, areas))
}

/// Returns the change for a body that meets the areas with the indices `met_areas`, or `None` if none of
/// these is selected.
fn change_of(
    body: BodyBytes,
    crs: BodyCrs,
    (extent, members): (Extent, MemberRanges),
    met_areas: &BTreeSet<usize>,
    areas: &Arc<AreaSet>,
) -> Option<ChangeKind> {
    if met_areas.is_empty() {
        return Some(ChangeKind::Leave);
    }

    let state = FeatureState {
        areas: areas.all().names(met_areas),
        areas_digest: areas.digest_of(met_areas),
        area_set: Arc::clone(areas),
        clipped_to: None,
        is_cut: false,
        crs,
        body,
        extent,
        members,
    };
    areas
        .wants(&state.areas)
        .then(|| ChangeKind::Upsert(Box::new(state)))
}

/// Compares the chunks of a body that are near the areas with the areas. Returns the same as
/// [`examine`] for the whole body.
///
/// # Errors
/// [`FaultKind::Malformed`] if the text of the chunks is no valid GeoJSON.
pub(super) fn examine_partial(
    body: PartialBody,
    table: &ChunkTable,
    areas: &Arc<AreaSet>,
) -> Result<Option<ChangeKind>, Fault> {
    let (met_areas, members) =
        refine_reduced(&body.text, &table.bbox, areas.all()).map_err(invalid_geojson)?;

    let extent = Extent {
        kind: members.kind,
        bbox: Some(table.bbox),
        vertex_count: table.vertex_count,
        suspect: false,
        has_z: table.has_z,
        cells: None,
    };
    let body = BodyBytes::Partial(Arc::new(body));
    let crs = BodyCrs::IgnoredMember;
    Ok(change_of(body, crs, (extent, members), &met_areas, areas))
}

fn measure_body(body: &[u8], options: &MeasureOptions) -> Result<(Extent, MemberRanges), Fault> {
    measure(body, options).map_err(invalid_geojson)
}

fn invalid_geojson(error: ScanError) -> Fault {
    Fault::malformed(message!("invalid GeoJSON: {error}"))
}

/// Checks bbox, cells and vertex count. Members that the envelope does not have are not checked.
fn check_extent(
    envelope: &Envelope,
    extent: &Extent,
    is_in_cells: bool,
    body: &[u8],
    options: &MeasureOptions,
) -> Result<(), Fault> {
    if let Some(declared) = envelope.vertex_count
        && declared != extent.vertex_count
    {
        let detail = message!(
            "the envelope declares {declared} vertices, the body has {}",
            extent.vertex_count
        );
        return Err(Fault::new(FaultKind::Mismatch, detail));
    }

    let Some(declared) = envelope.bbox else {
        return Ok(());
    };
    // An earlier release has computed the box with another definition of the system.
    if matches!(options.scan.crs, BodyCrs::Epsg(epsg) if reproject::is_corrected(epsg)) {
        return Ok(());
    }

    let contains_bbox = extent
        .bbox
        .as_ref()
        .is_none_or(|actual| declared.contains(actual, TOLERANCE_DEGREES));
    // A correct bbox need not contain the smallest bbox of the body. One example is a planar bbox
    // of a body that crosses the antimeridian. So check each part of the body.
    if contains_bbox
        || holds(body, &declared, TOLERANCE_DEGREES, &options.scan).map_err(invalid_geojson)?
    {
        return check_cells(is_in_cells);
    }

    let actual = extent.bbox.map(|bbox| bbox.to_string()).unwrap_or_default();
    let detail =
        message!("the envelope's bbox {declared} does not contain the body's bbox {actual}");
    Err(Fault::new(FaultKind::Mismatch, detail))
}

/// Checks that the cells of the envelope, if any, contain the whole body.
///
/// With an incomplete cover, other consumers would discard an envelope that meets their areas.
fn check_cells(is_in_cells: bool) -> Result<(), Fault> {
    if is_in_cells {
        return Ok(());
    }
    let detail = "the cells of the envelope's cover do not contain the whole body";
    Err(Fault::new(FaultKind::Mismatch, detail))
}

#[cfg(test)]
mod tests;
