//! The bounding box of a row, the spatial order of the rows, and their geometries for GeoJSON.

use std::borrow::Cow;

use bytes::Bytes;
use geoclaim_common::{Fault, Message};
use geoclaim_geometry::{
    extent::{LongEdges, MeasureOptions, measure_wkb},
    system::WGS_84,
    wkb::{self, ArcEdges, straight},
};
use geoclaim_producer::PublishSettings;
use geoclaim_shard::plumbing::key_of_box;
use geoclaim_table::{Rows, arrow_array::BinaryArray, by_id};

use super::manifest::ReleasedTable;

/// Number of metres that count as a degree in the order of rows whose boxes are in their own CRS.
const DEGREE: f64 = 131_072.0;

/// Largest coordinate of a box that is taken for degrees in that order.
pub(crate) const LARGEST_DEGREES: f64 = 181.0;

/// Width and height up to which the box of any geometry is precise enough, in degrees.
const SMALL_DEGREES: f32 = 0.1;

/// The same for a geometry that fills half of its box.
const FILLED_DEGREES: f32 = 3.0;

/// Returns rows for an output, with their geometries as GeoJSON can hold them.
pub(crate) fn straight_rows(
    rows: Rows,
    schema: &geoclaim_table::TableShape,
) -> Result<Rows, Fault> {
    if schema.is_straight() {
        return Ok(rows);
    }

    let geometries = (0..rows.len())
        .map(|row| {
            rows.geometry(row)
                .map(|wkb| straight(wkb, schema.edges.as_deref(), ArcEdges::FromLesserEnd))
                .transpose()
                .map_err(|why| {
                    Fault::malformed(message!(
                        "cannot read the feature {:?}: {why}",
                        rows.id(row)
                    ))
                })
        })
        .collect::<Result<BinaryArray, _>>()?;
    Ok(Rows { geometries, ..rows })
}

/// Returns the GeoJSON feature that has only this geometry.
pub(crate) fn feature_of_geometry(wkb: &[u8]) -> Result<Bytes, Message> {
    let mut text = wkb::to_geojson(wkb)?.geojson;
    text.insert_str(0, r#"{"type":"Feature","properties":null,"geometry":"#);
    text.push('}');
    Ok(text.into())
}

/// Returns the bounding box of a geometry of a table, or `None` if it is empty. The box is in WGS
/// 84, unless the table keeps its boxes in its own CRS. `options` has the CRS of the geometry.
pub(crate) fn box_of(
    geometry: &[u8],
    table: &ReleasedTable,
    options: &MeasureOptions,
) -> Result<Option<[f32; 4]>, Message> {
    let Some(planar @ [west, south, east, north]) = wkb::bounds(geometry).flatten() else {
        return Ok(None);
    };

    let schema = &table.schema;
    let edges = schema.edges.as_deref();
    // Otherwise an edge can cross the antimeridian, or a position can lie on it or on a pole.
    let is_simple =
        east - west < 180.0 && west > -180.0 && east < 180.0 && south > -90.0 && north < 90.0;
    if edges.is_none() && (table.has_own_boxes || (is_simple && schema.system.epsg == WGS_84)) {
        return Ok(Some(widened(planar)));
    }

    let straight = straight(geometry, edges, ArcEdges::FromStart)?;
    if table.has_own_boxes {
        let [west, south, east, north] = wkb::bounds(&straight).flatten().unwrap_or(planar);
        // A box in the table's own CRS cannot wrap, so it then spans all longitudes.
        let crosses = west < -180.0 || east > 180.0;
        let bounds = if crosses {
            [west.min(-180.0), south, east.max(180.0), north]
        } else {
            [west, south, east, north]
        };
        return Ok(Some(widened(bounds)));
    }

    // An arc reaches farther than the edges that replace it.
    let around = match edges {
        None => wkb::around_arcs(geometry)?,
        Some(_) => None,
    };
    // The tangents of an arc at the edge of its CRS can lie outside the valid area.
    let extent = match around.map(|around| measure_wkb(&around, options)) {
        Some(Ok(extent)) => extent,
        _ => measure_wkb(&straight, options).map_err(|error| Message::of_scan(&error, ""))?,
    };
    Ok(extent.map(|extent| widened(extent.bbox.to_array())))
}

/// Returns the box of single precision around a box, which takes half the space in a part.
pub(crate) fn widened(exact: [f64; 4]) -> [f32; 4] {
    // Round outwards: west and south down, east and north up.
    let mut edges = std::array::from_fn(|index| match exact[index] as f32 {
        rounded if index < 2 && f64::from(rounded) > exact[index] => rounded.next_down(),
        rounded if index >= 2 && f64::from(rounded) < exact[index] => rounded.next_up(),
        rounded => rounded,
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
    rows.bbox(row).map(|bbox| bbox.map(f64::from))
}

/// Returns the box by which a row is sorted.
pub(crate) fn ordering_box(rows: &Rows, row: usize) -> Option<[f64; 4]> {
    edges_of(rows, row).map(ordering_edges)
}

/// Shrinks a box in other units than degrees and moves it into their range, so it can be sorted.
pub(crate) fn ordering_edges(edges: [f64; 4]) -> [f64; 4] {
    if edges.iter().all(|edge| edge.abs() <= LARGEST_DEGREES) {
        return edges;
    }
    let revolutions = [0, 1].map(|axis| (edges[axis] / DEGREE / 360.0).round());
    std::array::from_fn(|index| edges[index] / DEGREE - 360.0 * revolutions[index % 2])
}

/// Returns the spatial sort key of a row: the size class of its box, its position on a Hilbert
/// curve, and then the start of its id.
pub(crate) fn by_spatial_key(rows: &Rows, row: usize) -> u128 {
    u128::from(key_of_box(ordering_box(rows, row)).cast_unsigned()) << 64 | by_id(rows, row) >> 64
}

/// Returns the planar box around two boxes.
pub(crate) fn joined(extent: Option<[f64; 4]>, bbox: Option<[f64; 4]>) -> Option<[f64; 4]> {
    geoclaim_shard::plumbing::enlarged(extent, 0, bbox).or(extent)
}

/// Returns whether the box of a geometry says nearly as much as a cover would, which is slow to make and to check.
pub(crate) fn is_compact(geometry: &[u8], [west, south, east, north]: [f32; 4]) -> bool {
    let size = (east - west).max(north - south);
    west <= east
        && (size <= SMALL_DEGREES || (size <= FILLED_DEGREES && fills_half_of_box(geometry)))
}

fn fills_half_of_box(geometry: &[u8]) -> bool {
    let Some([west, south, east, north]) = wkb::bounds(geometry).flatten() else {
        return false;
    };
    wkb::area(geometry).is_some_and(|area| 2.0 * area >= (east - west) * (north - south))
}

/// Returns the settings under which measuring a geometry gives `bbox` again. If the box crosses the
/// antimeridian, long edges must cross it too, an option that only the original push has had.
pub(crate) fn settings_for_box(
    settings: &PublishSettings,
    bbox: Option<[f32; 4]>,
) -> Cow<'_, PublishSettings> {
    let mut settings = Cow::Borrowed(settings);
    if bbox.is_some_and(|[west, _, east, _]| west > east) {
        settings.to_mut().measure.long_edges = LongEdges::Cross;
    }
    settings
}
