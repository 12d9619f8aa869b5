//! Areas in the form in which the notes of copies and the partitions of a release have them.

use std::sync::Arc;

use geoclaim_consumer::areas::{Area, AreaError, AreaForms, AreaSet, WrittenAreas};
use geoclaim_geometry::system::ReferenceSystem;

use crate::base::rings::{PolygonRings, polygon_of, rings_of};

/// Id of an area, and the rings of each of its polygons.
pub type StoredArea = (String, Vec<PolygonRings>);

/// Areas with the coordinates that they were given in, which are not in WGS 84.
pub type StoredWritten = (ReferenceSystem, Vec<StoredArea>);

/// Returns all areas of a set in WGS 84, and as they were written.
pub fn stored_areas(set: &AreaSet) -> (Vec<StoredArea>, Option<StoredWritten>) {
    (
        to_stored(&set.all().areas()),
        set.written()
            .map(|written| (written.system().clone(), to_stored(written.areas()))),
    )
}

pub(crate) fn to_stored(areas: &[Area]) -> Vec<StoredArea> {
    areas
        .iter()
        .map(|area| {
            (
                area.id.to_string(),
                area.polygons.iter().map(rings_of).collect(),
            )
        })
        .collect()
}

fn from_stored(areas: &[StoredArea]) -> Vec<Area> {
    areas
        .iter()
        .map(|(id, polygons)| Area {
            id: id.as_str().into(),
            polygons: polygons
                .iter()
                .filter_map(|rings| polygon_of(rings.iter().filter(|ring| ring.len() > 3).cloned()))
                .collect(),
        })
        .collect()
}

/// Returns the set with exactly these areas.
pub fn restored_areas(areas: &[StoredArea], written: Option<&StoredWritten>) -> AreaSet {
    let written = written
        .map(|(system, areas)| Arc::new(WrittenAreas::new(system.clone(), from_stored(areas))));
    let in_wgs84 = match &written {
        Some(written) if areas.is_empty() => Err(AreaError {
            is_of_crs: false,
            area: "the areas".to_owned(),
            problem: message!(
                "they are in {}, and the dataset is not; hint: give areas in its CRS, or in WGS 84",
                written.system()
            ),
        }),
        _ => Ok(from_stored(areas)),
    };
    AreaForms { in_wgs84, written }.into_set()
}
