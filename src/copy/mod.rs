//! Keeps a regional copy equal to the state of its topic where events alone cannot.
//!
//! A *load* fences all other writers of a [replica](geoclaim_consumer::sink::Replica), reads the state
//! of the region, and passes each feature that may differ through the consumer's engine. The engine
//! fetches, verifies and clips as for an event; only the last step overrules the ledger.
//!
//! - `status.rs`: the row in the sink that says whether the copy is right, and who may write.
//! - `diff.rs`: which features a load or a verification must look at.
//! - `feed.rs`: the source that gives them to the engine.
//! - `reconcile.rs`: the sink at the engine's end.
//! - `load.rs`: the steps of a load.
//! - `missed.rs`: the same source for other sinks, with only the changes that they have missed.
//! - `output.rs`: the same source for an output topic, after other areas or another state.

mod diff;
mod feed;
mod load;
mod missed;
#[cfg(feature = "kafka")]
mod output;
mod reconcile;
#[allow(dead_code)]
mod stamp;
mod status;

use std::sync::Arc;

use geoclaim_common::{Fault, store::Store};
use geoclaim_consumer::{Bookmarks, ConsumeCounters, ConsumerBuilder, areas::AreaSet, sink::Sink};

use crate::{
    Connection, StateProgress,
    notice::NoticeList,
    state::{CurrentState, Region, number_of},
};
pub(crate) use diff::Depth;
pub(crate) use feed::{Feed, feed};
pub(crate) use load::{LoadEnd, LoadKind, position_in_tail, records_behind};
#[cfg(feature = "kafka")]
pub(crate) use output::Output;
pub(crate) use reconcile::{Findings, answered};
pub(crate) use status::{DoubtingWriter, RegionalCopy};

/// A sink with its topic and its areas.
#[derive(Clone, Debug)]
pub(crate) struct CopyContext {
    pub(crate) connection: Connection,
    pub(crate) store: Store,
    /// The sink, before any clipping.
    pub(crate) sink: Arc<dyn Sink>,
    /// Size of the largest body that is clipped; `None` without clipping.
    pub(crate) clip_bytes: Option<u64>,
    /// Engine without its sink, its areas and its bookmarks.
    pub(crate) engine: ConsumerBuilder,
    pub(crate) counters: Arc<ConsumeCounters>,
    pub(crate) areas: Arc<AreaSet>,
    pub(crate) progress: StateProgress,
    pub(crate) notices: NoticeList,
}

impl CopyContext {
    /// Returns the engine that writes to `sink`, with the clipping of the job.
    pub(crate) fn engine_of(&self, sink: Arc<dyn Sink>) -> ConsumerBuilder {
        #[cfg(feature = "objects")]
        let sink: Arc<dyn Sink> = match self.clip_bytes {
            Some(bytes) => {
                let clipping = crate::sink::clipping::ClippingSink::new(sink);
                Arc::new(clipping.clipping_up_to(bytes))
            }
            None => sink,
        };
        let areas = crate::areas::LiveAreas::sharing(Arc::clone(&self.areas));
        let engine = self.engine.clone().counters(Arc::clone(&self.counters));
        engine.sink(sink).live_areas(Arc::new(areas))
    }

    /// Returns the digests of the areas. With clipping, they are inverted, so that a sink with whole
    /// features does not count as filled with clipped ones.
    pub(crate) fn digests(&self) -> std::collections::BTreeSet<u64> {
        let is_clipping = self.clip_bytes.is_some();
        let digest = |area: &u64| if is_clipping { !area } else { *area };
        self.areas.digests().iter().map(digest).collect()
    }

    /// Returns the name under which the sink keeps its bookmarks. A recreated topic has another.
    pub(crate) fn identity(&self, state: &CurrentState) -> String {
        format!("{}@{}", self.connection.topic_name(), state.span.id)
    }

    /// Reads the bookmarks of the sink. Returns `None` if it keeps none.
    pub(crate) async fn bookmarks(&self, state: &CurrentState) -> Result<Option<Bookmarks>, Fault> {
        let areas = self.digests().into_iter().flat_map(u64::to_le_bytes);
        let areas = number_of(&areas.collect::<Vec<_>>());
        let sink = Arc::clone(&self.sink);
        Bookmarks::open(sink, self.identity(state), areas, state.span.starts()).await
    }

    /// Reads the state of the region.
    pub(crate) async fn region(&self, state: CurrentState) -> Result<Region, Fault> {
        Region::read(state, Arc::clone(&self.areas), &self.progress).await
    }
}

/// Returns the number by which a sink knows a dataset. It outlives a recreation of the topic.
pub(crate) fn dataset_of(connection: &Connection) -> i64 {
    let topic = connection.topic_name();
    #[cfg(feature = "gpkg")]
    if let Some(Ok(file)) = connection.place().directory().map(|it| it.file(topic)) {
        let file = std::fs::canonicalize(&file).unwrap_or(file);
        return number_of(file.as_os_str().as_encoded_bytes());
    }
    number_of(topic.as_bytes())
}
