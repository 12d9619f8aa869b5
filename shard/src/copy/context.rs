//! A sink with its topic and its selection.

use std::sync::Arc;

use geoclaim_common::{Fault, store::Store};
use geoclaim_consumer::{
    Bookmarks, ConsumeCounters, ConsumerBuilder,
    sink::{Bookkeeping, HandlerCalls, Sink},
};

use super::{position::position_in_tail, stamp::ComparedWith};
use crate::{
    Connection, StateProgress,
    base::selection::Selection,
    notice::NoticeList,
    state::{CurrentState, LookupScope, Region},
    topics::blocking,
};

/// What all work on a sink needs.
#[derive(Clone, Debug)]
pub(crate) struct CopyContext {
    pub(crate) connection: Connection,
    pub(crate) store: Store,
    /// The sink, before any clipping.
    pub(crate) sink: Arc<dyn Sink>,
    /// `None` unless the sink calls a handler.
    pub(crate) calls: Option<Arc<HandlerCalls>>,
    pub(crate) selection: Selection,
    /// Whether the sink marks the rows of features that leave.
    pub(crate) marks: bool,
    /// Whether the job has an end, at which a copy of a dataset must be a whole release.
    pub(crate) has_end: bool,
    /// Engine without its sink, its areas and its bookmarks.
    pub(crate) engine: ConsumerBuilder,
    pub(crate) counters: Arc<ConsumeCounters>,
    pub(crate) progress: StateProgress,
    pub(crate) notices: NoticeList,
}

impl CopyContext {
    /// Finds the state that the topic has now.
    pub(crate) async fn current_state(&self) -> Result<CurrentState, Fault> {
        CurrentState::find(&self.connection, &self.store).await
    }

    /// Returns the engine that writes the selection to `sink`.
    pub(crate) fn engine_of(&self, sink: Arc<dyn Sink>) -> ConsumerBuilder {
        let engine = self.engine.clone().counters(Arc::clone(&self.counters));
        self.selection
            .applied_to(engine.calls(self.calls.clone()), sink)
    }

    /// Returns the bookkeeping of a GeoPackage or PostGIS.
    pub(crate) fn bookkeeping(&self) -> Option<&dyn Bookkeeping> {
        self.sink.replica()?.bookkeeping()
    }

    /// Returns the name under which the sink keeps its bookmarks. A recreated topic has another.
    pub(crate) fn identity(&self, state: &CurrentState) -> String {
        format!("{}@{}", self.connection.topic_name(), state.span.id)
    }

    /// Reads the bookmarks of the sink. Returns `None` if it keeps none.
    pub(crate) async fn bookmarks(&self, state: &CurrentState) -> Result<Option<Bookmarks>, Fault> {
        Bookmarks::open(
            Arc::clone(&self.sink),
            self.identity(state),
            self.selection.digest(),
            state.span.starts(),
        )
        .await
    }

    /// Lets the state stand for the latest release of a dataset, unless the records that the copy has
    /// read lead exactly to it. A pusher may have been killed, or somebody else has written records.
    pub(crate) async fn with_release(
        &self,
        mut state: CurrentState,
    ) -> Result<CurrentState, Fault> {
        if self.has_end
            && let Some(releases) = self.connection.releases(&self.store).await?
        {
            let position = Box::pin(async {
                let bookmarks = self.bookmarks(&state).await?;
                Ok(bookmarks.and_then(|bookmarks| position_in_tail(&bookmarks, &state)))
            });
            let topic = self.connection.topic_name();
            state.ahead = releases
                .release_ahead(&self.store, topic, &state.span, position)
                .await?;
        }
        Ok(state)
    }

    /// Reads the state of the region.
    pub(crate) async fn region(&self, state: CurrentState) -> Result<Region, Fault> {
        self.region_with(state, LookupScope::default()).await
    }

    pub(super) async fn region_with(
        &self,
        state: CurrentState,
        scope: LookupScope,
    ) -> Result<Region, Fault> {
        let areas = Some(Arc::clone(&self.selection.areas));
        Region::read_with(state, areas, scope, &self.progress).await
    }

    /// Returns what a comparison with this state would hold for.
    pub(crate) async fn compared_with(&self, state: &CurrentState) -> Result<ComparedWith, Fault> {
        let table = match self.bookkeeping() {
            Some(bookkeeping) => bookkeeping.table_identity().await?,
            None => String::new(),
        };
        Ok(ComparedWith {
            snapshot: state
                .ahead
                .as_ref()
                .map_or_else(|| state.manifest.identity(), |release| release.identity()),
            table,
            marks: self.marks,
            unsure_run: None,
        })
    }

    /// Returns the bookmark in a local topic, and the digest of the record before it. Returns `None` if
    /// that record is gone, and for Kafka, where each run would need a further client for it.
    pub(crate) async fn last_record(&self) -> Result<Option<(i64, i64)>, Fault> {
        if !self.connection.place().is_local() {
            return Ok(None);
        }
        let state = self.current_state().await?;
        let next = self
            .bookmarks(&state)
            .await?
            .map_or(0, |bookmarks| bookmarks.reached(0));
        let connection = self.connection.clone();
        let digests = blocking(move || {
            connection.place().last_records(
                connection.topic_name(),
                &state.span,
                &[(0, next)].into(),
            )
        });
        Ok(digests.await?.get(&0).map(|digest| (next, *digest)))
    }

    /// Returns whether the topic still has a result of [`Self::last_record`], as far as it can tell.
    pub(crate) async fn has_record(
        &self,
        state: &CurrentState,
        (next, digest): (i64, i64),
    ) -> Result<bool, Fault> {
        let connection = self.connection.clone();
        let span = state.span.clone();
        blocking(move || {
            connection.place().continues(
                connection.topic_name(),
                &span,
                &[(0, next)].into(),
                &[(0, digest)].into(),
            )
        })
        .await
    }
}
