//! A sink that makes one call for each change, such as that of an async closure.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use geoclaim_common::{Fault, Spool, Timestamp, clock::new_run};
use geoclaim_consumer::{
    StateRow,
    areas::AreaSet,
    sink::{Change, Effect, HandlerCalls, Sink},
};
use geoclaim_geometry::geojson::BodyCrs;
use parking_lot::Mutex;

use crate::{
    FeatureChange, JobFuture, NewFeature, RegionFeature, feature::new::id_of, topics::blocking,
};

/// Largest body that is converted on an async thread, in bytes.
const SMALL_BODY_BYTES: u64 = 64 << 10;

/// Maximum number of concurrent calls.
pub(crate) const MAX_CALLS: usize = 1_024;

/// One change of a region, as a [handler](crate::Connection::consume_with) gets it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RegionEvent {
    /// The feature: its id, what has happened to it, and its values.
    pub feature: RegionFeature,
    /// Id of the event. A change that is delivered again has the same id.
    ///
    /// If a change of the selection makes the feature enter or leave, this is the id of its last event, followed
    /// by `@move-` and a number that grows with each such change. If another member can have
    /// overwritten the change, the id is followed by `@late-` and a name.
    pub event_id: String,
    /// Version of the feature, if the event has one.
    pub version: Option<i64>,
    /// Time of the event, if it has one. A removal that is taken from the state has none.
    pub occurred_at: Option<Timestamp>,
    /// Ids of the areas that the feature meets; none for a removal.
    pub areas: Vec<Arc<str>>,
    /// Table of the feature, if the topic of the job is a template. Each table has its own ids.
    pub table: Option<Arc<str>>,
}

impl RegionEvent {
    /// Makes the upsert of a feature, for the unit test of a handler. The event has a random id, and no
    /// version, time or areas; set these fields as the test needs them.
    ///
    /// ```
    /// use geoclaim_shard::{NewFeature, RegionEvent, geo_types::Point};
    ///
    /// let position = Point::new(8.5, 47.4);
    /// let event = RegionEvent::upsert(NewFeature::new("tram", &position, ())?)?;
    /// assert_eq!(event.feature.geometry()?, Some(position.into()));
    /// # Ok::<(), geoclaim_shard::Fault>(())
    /// ```
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](crate::FaultKind::Malformed) if the feature lacks an id or a valid geometry.
    pub fn upsert(feature: impl Into<NewFeature>) -> Result<Self, Fault> {
        let body = feature.into().into_body();
        let world = Arc::new(AreaSet::world());
        let Some(state) = StateRow::examine_body(body.clone(), BodyCrs::Wgs84, None, &world)?
        else {
            let detail = message!(
                "cannot make an upsert: a feature without coordinates is in no area; hint: give it a geometry"
            );
            return Err(Fault::malformed(detail));
        };

        let member = &body[state.members.id.clone().unwrap_or_default()];
        let (id, _) = id_of(serde_json::from_slice::<serde_json::Value>(member).ok())?;
        let feature = RegionFeature::of_state(&id, &state, &Spool::default())?;
        Ok(Self::of_feature(feature.with_text_id()))
    }

    /// Makes the deletion of a feature, as [`upsert`](Self::upsert) makes an upsert. For a feature that
    /// leaves the areas, set `feature.change` to [`FeatureChange::Left`].
    pub fn deletion(id: impl Into<String>) -> Self {
        Self::of_feature(RegionFeature::bare(id.into(), FeatureChange::Deleted))
    }

    fn of_feature(feature: RegionFeature) -> Self {
        Self {
            feature,
            event_id: new_run(),
            version: None,
            occurred_at: None,
            areas: Vec::new(),
            table: None,
        }
    }

    fn of(change: &Change, spool: &Spool) -> Result<Self, Fault> {
        Ok(Self {
            feature: RegionFeature::of_change(change, spool)?,
            event_id: change.event_id.clone(),
            version: change.version,
            occurred_at: change.occurred_at,
            areas: change
                .state()
                .map(|state| state.areas.clone())
                .unwrap_or_default(),
            table: None,
        })
    }
}

/// A handler that can run on any thread. Each async closure implements it whose captured values are `Clone` and
/// `Send`, and whose future is `Send`.
pub trait SendHandler: Send + 'static {
    /// Calls a clone of the closure. Stable Rust cannot demand `Send` of a future that borrows from it.
    #[doc(hidden)]
    fn start(&self, event: RegionEvent) -> JobFuture<()>;
}

impl<H, F> SendHandler for H
where
    H: FnOnce(RegionEvent) -> F + Clone + Send + 'static,
    F: Future<Output = Result<(), Fault>> + Send + 'static,
{
    fn start(&self, event: RegionEvent) -> JobFuture<()> {
        Box::pin(self.clone()(event))
    }
}

/// What a [`HandlerSink`] does with one change.
#[async_trait]
pub(crate) trait ChangeCall: Send + Sync + 'static {
    async fn call(&self, change: &Change, sink: &HandlerSink) -> Result<(), Fault>;
}

impl fmt::Debug for dyn ChangeCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ChangeCall")
    }
}

#[async_trait]
impl ChangeCall for Mutex<Box<dyn SendHandler>> {
    async fn call(&self, change: &Change, sink: &HandlerSink) -> Result<(), Fault> {
        let mut event = convert(change, &sink.spool, RegionEvent::of).await?;
        event.table.clone_from(&sink.table);
        // The lock must end before the call is awaited.
        let handling = self.lock().start(event);
        handling.await
    }
}

/// Converts a change for its call. A large one takes a thread that may block.
pub(super) async fn convert<T: Send + 'static>(
    change: &Change,
    spool: &Spool,
    conversion: impl Fn(&Change, &Spool) -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    if change.body_bytes() <= SMALL_BODY_BYTES {
        return conversion(change, spool);
    }
    let change = change.clone();
    let spool = spool.clone();
    blocking(move || conversion(&change, &spool)).await
}

/// Passes each change to a handler. The engine makes the calls overlap, and keeps the order of each feature.
#[derive(Debug)]
pub(crate) struct HandlerSink {
    pub(crate) handler: Arc<dyn ChangeCall>,
    pub(crate) spool: Spool,
    pub(crate) table: Option<Arc<str>>,
    /// Only the handler of an HTTP service notes its doubts there.
    #[cfg_attr(not(feature = "http"), allow(dead_code))]
    pub(crate) calls: Arc<HandlerCalls>,
}

#[async_trait]
impl Sink for HandlerSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let mut effects = Vec::new();
        for change in batch.iter() {
            self.handler.call(change, self).await?;
            effects.push(match change.state() {
                Some(_) => Effect::Applied,
                None => Effect::Left,
            });
        }
        Ok(effects)
    }

    fn max_events(&self) -> Option<usize> {
        Some(1)
    }
}
