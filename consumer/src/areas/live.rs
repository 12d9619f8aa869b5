//! Areas of a running consumer. They can be replaced at any time.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{Fault, FeatureFilter};
use geoclaim_geometry::{
    Bbox,
    cover::Cover,
    geojson::{BodyCrs, ScanError},
};
use parking_lot::RwLock;

use super::{Area, AreaIndex, AreaMatch, AreaSetDigest, own_form::OwnForm, refine::refine_wkb};

/// Immutable set of areas. A run can select some of them.
#[derive(Debug)]
pub struct AreaSet {
    /// Digests of the areas, by their positions in `all`.
    digests: Vec<u64>,
    pub(super) all: Arc<AreaIndex>,
    pub(super) own: Option<OwnForm>,
    chosen: Option<Arc<SelectedAreas>>,
    filter: Option<FeatureFilter>,
}

/// Areas that are selected for this run.
#[derive(Debug)]
struct SelectedAreas {
    ids: BTreeSet<Arc<str>>,
    index: AreaIndex,
}

/// A set without areas.
impl Default for AreaSet {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl AreaSet {
    /// Creates a set with all areas selected.
    pub fn new(areas: Vec<Area>) -> Self {
        Self {
            digests: areas.iter().map(Area::digest).collect(),
            all: Arc::new(AreaIndex::new(areas)),
            own: None,
            filter: None,
            chosen: None,
        }
    }

    /// Makes a set of one area: the whole world.
    pub fn world() -> Self {
        Self::new(vec![Area::from_bbox("world", &Bbox::WORLD)])
    }

    /// Creates a set in which only the areas with these ids are selected.
    ///
    /// # Errors
    /// Returns the ids that no area has.
    pub fn choose(areas: Vec<Area>, ids: &[String]) -> Result<Self, Vec<String>> {
        let known_ids: BTreeSet<&str> = areas.iter().map(|area| &*area.id).collect();
        let unknown_ids: Vec<String> = ids
            .iter()
            .filter(|id| !known_ids.contains(id.as_str()))
            .cloned()
            .collect();
        if !unknown_ids.is_empty() {
            return Err(unknown_ids);
        }

        let ids: BTreeSet<Arc<str>> = ids.iter().map(|id| Arc::from(id.as_str())).collect();
        let chosen = areas
            .iter()
            .filter(|area| ids.contains(&area.id))
            .cloned()
            .collect();
        Ok(Self {
            chosen: Some(Arc::new(SelectedAreas {
                ids,
                index: AreaIndex::new(chosen),
            })),
            ..Self::new(areas)
        })
    }

    /// Returns the same areas for only those features that match a filter. Another filter gives each area another
    /// digest, so a copy follows it as it follows other areas.
    #[must_use]
    pub fn matching(&self, filter: Option<&FeatureFilter>) -> Self {
        let salt = |filter: Option<&FeatureFilter>| filter.map_or(0, super::digest::of_filter);
        let change = salt(self.filter.as_ref()) ^ salt(filter);
        Self {
            digests: self.digests.iter().map(|digest| digest ^ change).collect(),
            all: Arc::clone(&self.all),
            own: self.own.clone(),
            chosen: self.chosen.clone(),
            filter: filter.cloned(),
        }
    }

    /// Margin around [transformed](Self::is_transformed) areas, in degrees. It covers the difference
    /// between two transformations of a CRS.
    #[doc(hidden)]
    pub const TRANSFORM_MARGIN_DEGREES: f64 = 0.05;

    /// Returns whether features can be compared with the areas in another CRS than WGS 84.
    #[doc(hidden)]
    pub fn is_transformed(&self) -> bool {
        self.own
            .as_ref()
            .is_some_and(|own| own.transformed.is_some())
    }

    /// Returns the filter of [`Self::matching`].
    pub fn filter(&self) -> Option<&FeatureFilter> {
        self.filter.as_ref()
    }

    /// Returns whether a feature with these properties matches the filter, if there is one.
    pub fn admits<'a>(
        &self,
        id: &str,
        properties: impl FnOnce() -> Option<&'a str>,
    ) -> Result<bool, Fault> {
        self.filter().map_or(Ok(true), |filter| {
            filter.matches(id, properties().unwrap_or_default())
        })
    }

    /// Returns the digest of the areas with these indices.
    pub(crate) fn digest_of(&self, indices: &BTreeSet<usize>) -> AreaSetDigest {
        indices.iter().map(|index| self.digests[*index]).collect()
    }

    /// Returns the digests of the selected areas.
    pub fn selected_digests(&self) -> impl Iterator<Item = u64> {
        self.all
            .ids()
            .iter()
            .zip(&self.digests)
            .filter(|(id, _)| {
                self.chosen
                    .as_ref()
                    .is_none_or(|chosen| chosen.ids.contains(*id))
            })
            .map(|(_, digest)| *digest)
    }

    /// Returns the digests of all areas, selected or not.
    pub fn digests(&self) -> &[u64] {
        &self.digests
    }

    /// Returns all areas, selected or not.
    pub fn all(&self) -> &AreaIndex {
        &self.all
    }

    /// Compares a bbox with the areas. Never misses an area that the geometry in the bbox meets.
    pub fn reach(&self, bbox: &Bbox) -> AreaMatch {
        self.with_own(self.reach_of(|index| index.meets(bbox)), |own| {
            own.reach(bbox)
        })
    }

    /// Compares a cover with the areas. Never misses an area that the geometry in the cover meets.
    pub fn reach_of_cover(&self, cover: &Cover) -> AreaMatch {
        self.with_own(self.reach_of(|index| index.meets_cover(cover)), |own| {
            own.reach_of_cover(cover)
        })
    }

    /// Returns the better of two matches: with the areas in WGS 84, and with those in their own CRS.
    fn with_own(&self, wgs84_match: AreaMatch, reach: impl Fn(&OwnForm) -> AreaMatch) -> AreaMatch {
        if wgs84_match == AreaMatch::Selected {
            return wgs84_match;
        }
        match self.own.as_ref().map(reach) {
            None | Some(AreaMatch::None) => wgs84_match,
            Some(own_match) => own_match,
        }
    }

    /// Returns whether one selected polygon contains a whole box.
    #[doc(hidden)]
    pub fn selects_all_of(&self, bbox: &Bbox) -> bool {
        match &self.chosen {
            Some(chosen) => chosen.index.contains(bbox),
            None => self.all.contains(bbox),
        }
    }

    /// Returns whether a geometry in WKB with straight edges meets a selected area in WGS 84.
    /// `declared` is its bounding box in a release.
    ///
    /// # Errors
    /// Returns an error if the geometry is invalid, or cannot be transformed.
    #[doc(hidden)]
    pub fn selects_wkb(
        &self,
        geometry: &[u8],
        crs: BodyCrs,
        declared: Option<Bbox>,
    ) -> Result<bool, ScanError> {
        let met_areas = refine_wkb(geometry, crs, declared, &self.all)?;
        Ok(!met_areas.is_empty() && self.wants(&self.all.names(&met_areas)))
    }

    /// Returns whether at least one of these areas is selected.
    pub fn wants(&self, met_areas: &[Arc<str>]) -> bool {
        self.chosen
            .as_ref()
            .is_none_or(|chosen| met_areas.iter().any(|id| chosen.ids.contains(id)))
    }

    fn reach_of(&self, meets: impl Fn(&AreaIndex) -> bool) -> AreaMatch {
        match &self.chosen {
            None if meets(&self.all) => AreaMatch::Selected,
            Some(chosen) if meets(&chosen.index) => AreaMatch::Selected,
            Some(_) if meets(&self.all) => AreaMatch::Unselected,
            None | Some(_) => AreaMatch::None,
        }
    }
}

/// Current areas of a consumer. A reader gets either the old set or the new one, never a mixture.
#[derive(Debug)]
pub struct LiveAreas {
    current: RwLock<Arc<AreaSet>>,
}

impl LiveAreas {
    /// Creates the handle with these areas.
    pub fn new(areas: AreaSet) -> Self {
        Self::sharing(Arc::new(areas))
    }

    /// Creates the handle with areas that others use, too.
    pub fn sharing(areas: Arc<AreaSet>) -> Self {
        Self {
            current: RwLock::new(areas),
        }
    }

    /// Returns the current areas.
    pub fn now(&self) -> Arc<AreaSet> {
        Arc::clone(&self.current.read())
    }

    /// Replaces the areas.
    ///
    /// Records that were already filtered are not filtered again. A feature in the sink that meets
    /// none of the new areas leaves the sink with its next event.
    pub fn replace(&self, areas: AreaSet) {
        self.replace_with_filter(match self.now().filter() {
            Some(filter) => areas.matching(Some(filter)),
            None => areas,
        });
    }

    /// Replaces the areas, and takes their [filter](AreaSet::matching) instead of keeping the old one.
    #[doc(hidden)]
    pub fn replace_with_filter(&self, areas: AreaSet) {
        let areas = Arc::new(areas);
        let old = std::mem::replace(&mut *self.current.write(), areas);
        // Outside the lock, because freeing a million areas takes a while.
        drop(old);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn area(id: &str, west: f64) -> Area {
        Area::from_bbox(id, &Bbox::new(west, 0.0, west + 1.0, 1.0).unwrap())
    }

    #[test]
    fn areas_that_are_not_selected_are_reported_as_such() {
        let areas = || vec![area("a", 0.0), area("b", 10.0)];
        let set = AreaSet::choose(areas(), &["b".to_owned()]).unwrap();
        let reach = |west| set.reach(&Bbox::new(west, 0.5, west, 0.5).unwrap());
        assert_eq!(
            [reach(0.5), reach(10.5), reach(5.0)],
            [AreaMatch::Unselected, AreaMatch::Selected, AreaMatch::None]
        );
        assert!(set.wants(&["a".into(), "b".into()]) && !set.wants(&["a".into()]));
        let digests = set.selected_digests().collect::<Vec<_>>();
        assert_eq!(digests, [area("b", 10.0).digest()]);
        assert_eq!(
            AreaSet::choose(areas(), &["a".to_owned(), "x".to_owned()]).unwrap_err(),
            ["x"]
        );
    }

    #[test]
    fn replacing_areas_leaves_earlier_snapshots_unchanged() {
        let live = LiveAreas::new(AreaSet::new(vec![area("a", 0.0)]));
        let before = live.now();
        live.replace(AreaSet::new(vec![area("b", 0.0)]));
        assert_eq!(
            (&*before.all().ids()[0], &*live.now().all().ids()[0]),
            ("a", "b")
        );
    }
}
