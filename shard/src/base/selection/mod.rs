//! Which features a job wants, and in which form.

pub(crate) mod handle;

pub use handle::SelectionHandle;

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_consumer::{
    ConsumerBuilder,
    areas::{AreaSet, LiveAreas},
    sink::{FeatureState, Sink},
};

use crate::base::number::number_of;

/// The part of a dataset that a copy holds. Sinks and the store keep its digests, so these must stay
/// the same in later versions.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The areas, with their filter.
    pub areas: Arc<AreaSet>,
    /// Size of the largest body that is clipped to the areas; `None` without clipping.
    pub clip_bytes: Option<u64>,
    /// Whether clipping leaves a feature within an area in its own reference system.
    #[cfg_attr(not(feature = "objects"), allow(dead_code))]
    pub keeps_systems: bool,
}

impl Selection {
    /// Lets an engine write this selection to a sink.
    pub fn applied_to(&self, engine: ConsumerBuilder, sink: Arc<dyn Sink>) -> ConsumerBuilder {
        #[cfg(feature = "objects")]
        let sink: Arc<dyn Sink> = match self.clip_bytes {
            Some(bytes) => {
                let clipping = geoclaim_consumer::sink::clipping::ClippingSink::new(sink);
                Arc::new(
                    clipping
                        .clipping_up_to(bytes)
                        .keeping_systems(self.keeps_systems),
                )
            }
            None => sink,
        };
        let areas = LiveAreas::sharing(Arc::clone(&self.areas));
        engine.sink(sink).live_areas(Arc::new(areas))
    }

    /// Returns whether a feature is selected as it is.
    #[cfg_attr(not(feature = "objects"), allow(unused_variables))]
    pub fn leaves_whole(&self, state: &FeatureState) -> bool {
        match self.clip_bytes {
            #[cfg(feature = "objects")]
            Some(_) => geoclaim_consumer::sink::clipping::stays_whole(state, self.keeps_systems),
            _ => true,
        }
    }

    /// Returns the digest of each area. With clipping, they are inverted, so that a sink with whole
    /// features does not count as filled with clipped ones.
    pub(crate) fn area_digests(&self) -> BTreeSet<u64> {
        let is_clipping = self.clip_bytes.is_some();
        self.areas
            .digests()
            .iter()
            .map(|digest| if is_clipping { !digest } else { *digest })
            .collect()
    }

    /// Returns the digest that bookmarks have.
    pub(crate) fn digest(&self) -> i64 {
        let bytes: Vec<_> = self
            .area_digests()
            .into_iter()
            .flat_map(u64::to_le_bytes)
            .collect();
        number_of(&bytes)
    }

    /// Returns the text that enters the status of an output topic.
    #[cfg(feature = "kafka")]
    pub(crate) fn text(&self) -> String {
        let digests: Vec<_> = self.area_digests().iter().map(u64::to_string).collect();
        format!("{{{}}}", digests.join(", "))
    }

    /// Returns a digest that ignores the names of the areas, and whether features are clipped.
    pub(crate) fn shape(&self) -> (String, bool) {
        let edges = self.areas.all().digest_of_edges();
        let filter = self.areas.filter().map(|filter| format!(" {filter}"));
        (
            edges.to_string() + &filter.unwrap_or_default(),
            self.clip_bytes.is_some(),
        )
    }
}
