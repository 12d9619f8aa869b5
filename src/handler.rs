//! The event of a handler. It equals that of a shard, except that a test makes it from the
//! [`NewFeature`] of this crate. A generic argument instead would break `upsert(value.try_into()?)`.

use std::sync::Arc;

use geoclaim_common::{Fault, Timestamp};
use geoclaim_shard as shard;

use crate::{JobFuture, NewFeature, RegionFeature};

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
}

impl RegionEvent {
    /// Makes the upsert of a feature, for the unit test of a handler. The event has a random id, and no
    /// version, time or areas; set these fields as the test needs them.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](crate::FaultKind::Malformed) if the feature lacks an id or a valid geometry.
    pub fn upsert(feature: NewFeature) -> Result<Self, Fault> {
        shard::RegionEvent::upsert(feature.0).map(Self::of)
    }

    /// Makes the deletion of a feature, as [`upsert`](Self::upsert) makes an upsert. For a feature that
    /// leaves the areas, set `feature.change` to [`FeatureChange::Left`](crate::FeatureChange::Left).
    pub fn deletion(id: impl Into<String>) -> Self {
        Self::of(shard::RegionEvent::deletion(id))
    }

    fn of(event: shard::RegionEvent) -> Self {
        Self {
            feature: event.feature,
            event_id: event.event_id,
            version: event.version,
            occurred_at: event.occurred_at,
            areas: event.areas,
        }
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

/// A handler of this crate, as a shard calls it.
pub(crate) struct ShardHandler<H>(pub(crate) H);

impl<H: SendHandler> shard::SendHandler for ShardHandler<H> {
    fn start(&self, event: shard::RegionEvent) -> JobFuture<()> {
        self.0.start(RegionEvent::of(event))
    }
}

#[cfg(all(test, feature = "gpkg"))]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use geo_types::Point;

    use super::*;
    use crate::Connection;

    // The runtime has one thread, so the subscriber of this thread gets all that the engine logs.
    #[tokio::test]
    async fn a_call_runs_in_the_span_of_its_event_and_a_warning_names_the_failing_feature() {
        let folder = tempfile::tempdir().unwrap();
        let ships = Connection::local(folder.path().join("ships"));
        let ship = |id| NewFeature::new(id, &Point::new(8.5, 54.0), ()).unwrap();
        ships
            .publish([NewFeature::source(["ferry", "tug"].map(ship))])
            .await
            .unwrap();
        ships.snapshot().await.unwrap();

        // With a single subscriber, `tracing` would cache that the threads of other tests want no log.
        let _second = tracing::Dispatch::new(tracing_subscriber::registry());
        for start in ["log", "state"] {
            let path = folder.path().join(start);
            let file = std::fs::File::create(&path).unwrap();
            let log = tracing_subscriber::fmt().with_ansi(false).with_writer(file);
            let _default = tracing::subscriber::set_default(log.finish());

            let failures = Arc::new(AtomicUsize::new(0));
            let job = ships.consume_with(async move |event: RegionEvent| {
                tokio::task::yield_now().await;
                if event.feature.id == "tug" && failures.fetch_add(1, Ordering::Relaxed) < 4 {
                    return Err(Fault::unavailable("the table is away"));
                }
                tracing::info!("has stored {}", event.feature.id);
                Ok(())
            });
            let job = if start == "log" {
                job.group("log")
            } else {
                job.without_group()
            };
            job.concurrent_calls(2)
                .until_end()
                .await
                .unwrap()
                .check()
                .unwrap();

            let log = std::fs::read_to_string(path).unwrap();
            for (words, id) in [
                ("has stored ferry", "ferry"),
                ("has stored tug", "tug"),
                ("the table is away", "tug"),
            ] {
                let line = log.lines().find(|line| line.contains(words)).expect(&log);
                assert!(line.contains(&format!("feature_id={id:?}")), "{line}");
            }
        }
    }
}
