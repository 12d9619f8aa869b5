//! A sink that is an async closure.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use geoclaim_common::{Fault, Spool, Timestamp};
use geoclaim_consumer::sink::{Change, Effect, Sink};
use parking_lot::Mutex;

use crate::{JobFuture, RegionFeature, topics::blocking};

/// Largest body that is converted on an async thread, in bytes.
const SMALL_BODY_BYTES: u64 = 64 << 10;

/// One change of a region, as a [handler](crate::Connection::consume_with) gets it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RegionEvent {
    /// The feature: its id, what has happened to it, and its values.
    pub feature: RegionFeature,
    /// Id of the event. A change that is delivered again has the same id.
    ///
    /// If a change of the selection makes the feature enter or leave, this is the id of its last event, followed
    /// by `@move-` and a number that grows with each such change.
    pub event_id: String,
    /// Version of the feature, if the event has one.
    pub version: Option<i64>,
    /// Time of the event, if it has one. A removal that is taken from the state has none.
    pub occurred_at: Option<Timestamp>,
    /// Ids of the areas that the feature meets; none for a removal.
    pub areas: Vec<Arc<str>>,
}

impl RegionEvent {
    fn of(change: &Change, spool: &Spool) -> Result<Self, Fault> {
        Ok(Self {
            feature: RegionFeature::of_change(change, spool)?,
            event_id: change.event_id.clone(),
            version: change.version,
            occurred_at: change.occurred_at,
            areas: change
                .state()
                .map(|it| it.areas.clone())
                .unwrap_or_default(),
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

/// Passes one change after the other to a closure.
pub(crate) struct HandlerSink {
    handler: Mutex<Box<dyn SendHandler>>,
    /// The job sets it when it opens.
    pub(crate) spool: Mutex<Spool>,
}

impl HandlerSink {
    pub(crate) fn new(handler: impl SendHandler) -> Self {
        Self {
            handler: Mutex::new(Box::new(handler)),
            spool: Mutex::default(),
        }
    }
}

impl fmt::Debug for HandlerSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HandlerSink")
    }
}

#[async_trait]
impl Sink for HandlerSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let mut effects = Vec::with_capacity(batch.len());
        for change in batch.iter() {
            let spool = self.spool.lock().clone();
            let event = if change.body_bytes() <= SMALL_BODY_BYTES {
                RegionEvent::of(change, &spool)?
            } else {
                let change = change.clone();
                blocking(move || RegionEvent::of(&change, &spool)).await?
            };
            let handling = self.handler.lock().start(event);
            handling.await?;
            effects.push(change.state().map_or(Effect::Left, |_| Effect::Applied));
        }
        Ok(effects)
    }

    /// An error then repeats no other change, and the consumer checks before each that it still has the partition.
    fn max_events(&self) -> Option<usize> {
        Some(1)
    }

    fn wants_ordering(&self) -> bool {
        true
    }
}
