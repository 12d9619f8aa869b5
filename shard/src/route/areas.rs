//! The areas that all routers of a sink use: those of the last one that has started or reloaded.
//!
//! One file has all of them, so that no member sees half of a change. The record of each regional topic follows from it.

use std::sync::Arc;

use geoclaim_common::{Fault, Setting};
use geoclaim_consumer::areas::{Area, AreaSet};
use serde::{Deserialize, Serialize};

use crate::base::{
    rings::polygon_of,
    stored_areas::{StoredArea, to_stored},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct RoutedAreas {
    pub(super) group: String,
    /// The id and the polygons of each area, in WGS 84.
    areas: Vec<StoredArea>,
    /// Whether they were transformed from another CRS.
    pub(super) has_margin: bool,
}

impl RoutedAreas {
    pub(super) fn new(group: &str, set: &AreaSet) -> Self {
        Self {
            group: group.to_owned(),
            areas: to_stored(&set.all().areas()),
            has_margin: set.is_transformed(),
        }
    }

    pub(super) fn to_set(&self) -> Arc<AreaSet> {
        let areas = self.areas.iter().cloned().map(|(id, polygons)| Area {
            id: id.into(),
            polygons: polygons.into_iter().filter_map(polygon_of).collect(),
        });
        Arc::new(AreaSet::new(areas.collect()))
    }

    /// Returns the areas whose id is their position, which is what an area without an id gets.
    pub(super) fn numbered(&self) -> impl Iterator<Item = &StoredArea> {
        (1_usize..)
            .zip(&self.areas)
            .filter_map(|(number, area)| (area.0 == number.to_string()).then_some(area))
    }

    /// Refuses to give a numbered area the polygons that another number has had `before`.
    pub(super) fn check_numbers(&self, before: &[StoredArea]) -> Result<(), Fault> {
        for (id, polygons) in self.numbered().filter(|area| !before.contains(area)) {
            let renumbered = before.iter().find(|(old_id, old_polygons)| {
                old_polygons == polygons && old_id.parse::<usize>().is_ok()
            });
            if let Some((other, _)) = renumbered {
                return Err(Fault::configuration(message!(
                    "cannot route the area number {id}: it has the polygons of the former number {other}, so the consumers of its topic would get another region; hint: give each area the property id, with the number that it has had"
                )));
            }
        }
        Ok(())
    }

    /// Refuses to go on in another group. Two groups would both route each record.
    pub(super) fn check_group(&self, group: &str) -> Result<(), Fault> {
        if self.group == group {
            return Ok(());
        }
        let detail = message!(
            "cannot go on in the group {group}: a router with the same sink has started in the group {}; hint: give all routers the same group",
            self.group
        );
        Err(Fault::configuration(detail).about(Setting::Group))
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_consumer::areas::parse_areas;

    use super::*;

    const WEST: &str = "[0,0,1,1]";
    const EAST: &str = "[170.1,0,-170.3,1]";
    const NORTH: &str = r#"{"type":"Polygon","coordinates":[[[0,5],[0.7,9],[3,5],[0,5]]]}"#;

    fn routed(areas: &[&str]) -> RoutedAreas {
        let areas = parse_areas(format!("[{}]", areas.join(",")).as_bytes()).unwrap();
        RoutedAreas::new("group", &AreaSet::new(areas))
    }

    #[test]
    fn adopted_areas_equal_the_stored_ones() {
        let own = routed(&[WEST, EAST, NORTH]);
        let text = serde_json::to_vec(&own).unwrap();
        let stored: RoutedAreas = serde_json::from_slice(&text).unwrap();
        assert_eq!(RoutedAreas::new("group", &stored.to_set()), own);
    }

    #[test]
    fn only_an_edit_that_renumbers_an_area_is_refused() {
        let before = routed(&[WEST, EAST, EAST]).areas;
        let named = format!(r#"{{"id":2,"bbox":{EAST}}}"#);
        for edit in [
            &[WEST, EAST, EAST, NORTH][..],
            &[WEST],
            &[NORTH, EAST],
            &[named.as_str()],
        ] {
            assert_eq!(routed(edit).check_numbers(&before), Ok(()), "{edit:?}");
        }
        for edit in [&[EAST][..], &[EAST, WEST], &[NORTH, WEST, EAST]] {
            let refusal = routed(edit).check_numbers(&before).unwrap_err();
            assert!(
                refusal.to_string().contains("the former number"),
                "{refusal}"
            );
        }
    }
}
