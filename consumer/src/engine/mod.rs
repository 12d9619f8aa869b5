//! Path of a record through the consumer, from the source to the sink.
//!
//! ```text
//! prefilter.rs   on the polling thread: skips records that meet no area ───▶ offset advances
//!      │
//! tasks.rs       passes each record to the task of its partition
//!      │
//! partition.rs   one task for each partition, in offset order; or by_feature.rs
//!      ├─ decode.rs    decodes the envelope, asks the job (ordering.rs), and decides on the next step
//!      ├─ process.rs   executes this step
//!      │    ├─ slots.rs          waits until the partition may fetch another body, and for its memory
//!      │    ├─ applied_check.rs  asks the sink whether it has applied the event before
//!      │    ├─ fetch_body.rs     fetches the body, or waits for it
//!      │    ├─ fetch_patch.rs    instead, applies a patch to an earlier body in the cache
//!      │    ├─ fetch_chunks.rs   or fetches only the chunks near the areas
//!      │    └─ check_body.rs     compares the body with the envelope and the areas
//!      └─ outcome.rs   ends records without a change, and writes dead letters ▶ offset advances
//!      │
//! apply.rs       applies batches of changes to the sink ───────────────────▶ offset advances
//!      └─ calls.rs     gives a handler batches of one change, and several at once
//! ```
//!
//! `record.rs` defines a type for each state of a record on this path. Rows of the state of a topic
//! enter through `rows.rs`, which replaces the source and the prefilter.

mod applied_check;
mod apply;
mod area_labels;
mod batch_hook;
mod by_feature;
mod calls;
mod check_body;
mod decode;
mod delayed;
mod fetch_body;
mod fetch_chunks;
mod fetch_patch;
mod keeper;
mod ordering;
mod outcome;
mod partition;
mod prefilter;
mod process;
mod record;
mod removal_guard;
mod rows;
mod slots;
mod tasks;
mod ticket;

use std::{pin::pin, sync::Arc, time::Duration};

use geoclaim_common::{
    Clock, Fault, Timestamp,
    clock::Stopwatch,
    store::Store,
    stream::{EnvelopeSource, IntoSource, Prefilter, SourceItem},
};
use tokio::time::MissedTickBehavior;

use crate::{
    Bookmarks, ConsumeOrder, ConsumeSettings,
    areas::LiveAreas,
    dead_letter::DeadLetters,
    feature_index::FeatureIndex,
    report::{ConsumeCounters, ConsumeReport},
    resolve::{BodyBudgets, BodyCache},
    sink::{HandlerCalls, Sink},
};
pub use batch_hook::BatchHook;
pub use ordering::{Admission, OrderingFilter, SubmittedRecord};
use prefilter::AreaPrefilter;
pub use prefilter::tombstone_event_id;
pub use record::{RowFaults, RowPurpose};
pub use removal_guard::RemovalGuard;
pub use rows::StateRow;
use tasks::{ConsumerTasks, SHUTDOWN_TIMEOUT};

/// Interval at which the gauges are updated.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);

/// Consumer of a topic: reads envelopes, fetches the bodies of features near its areas, and writes
/// the changes to a sink.
///
/// Built by [`Consumer::builder`].
#[derive(Clone, Debug)]
pub struct Consumer {
    pub(crate) settings: ConsumeSettings,
    pub(crate) areas: Arc<LiveAreas>,
    pub(crate) store: Store,
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) calls: Option<Arc<HandlerCalls>>,
    pub(crate) dead_letters: DeadLetters,
    pub(crate) cache: Option<Arc<BodyCache>>,
    pub(crate) features: Arc<FeatureIndex>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) counters: Arc<ConsumeCounters>,
    pub(crate) closes_sink: bool,
    pub(crate) reports_progress: bool,
    pub(crate) waits_for_disk_space: bool,
    pub(crate) batch_hook: Option<Arc<dyn BatchHook>>,
    pub(crate) removal_guard: Option<Arc<dyn RemovalGuard>>,
    pub(crate) ordering: Option<Arc<dyn OrderingFilter>>,
    pub(crate) bookmarks: Option<Arc<Bookmarks>>,
    pub(crate) knows_since: Option<Timestamp>,
    pub(crate) order: ConsumeOrder,
    pub(crate) budgets: Option<BodyBudgets>,
}

impl Consumer {
    /// Returns the counters, which can be read while the consumer runs.
    pub fn counters(&self) -> Arc<ConsumeCounters> {
        Arc::clone(&self.counters)
    }

    /// Returns the areas of interest, which can be replaced while the consumer runs.
    pub fn areas(&self) -> Arc<LiveAreas> {
        Arc::clone(&self.areas)
    }

    /// Returns the prefilter that [`Consumer::run`] gives to the source. It is public for
    /// benchmarks of the prefilter alone.
    ///
    /// # Errors
    /// Returns an error if the sink cannot list its features.
    pub async fn prefilter(&self) -> Result<Arc<dyn Prefilter>, Fault> {
        Ok(Arc::new(AreaPrefilter::open(self).await?))
    }

    /// Consumes a topic until its source ends.
    ///
    /// # Errors
    /// As [`Consumer::run_until`].
    pub async fn run(self, topic: impl IntoSource) -> Result<ConsumeReport, Fault> {
        self.run_until(topic, std::future::pending()).await
    }

    /// Consumes a topic until its source ends or `shutdown` completes.
    ///
    /// Then finishes the records in flight, up to the drain timeout of the source.
    ///
    /// # Errors
    /// Returns the fault that stopped the consumer, such as a wrong setting or a dead letter that
    /// could not be written. Every acknowledged record has been processed, also after an error. The
    /// counters stay readable.
    pub async fn run_until(
        self,
        topic: impl IntoSource,
        shutdown: impl Future<Output = ()>,
    ) -> Result<ConsumeReport, Fault> {
        let prefilter = self.prefilter().await?;
        let mut source = topic.into_source(prefilter)?;
        self.counters.announce();

        let started = Stopwatch::start();
        let mut tasks = ConsumerTasks::start(&self, None);
        let mut shutdown = pin!(shutdown);
        let mut is_stopping = false;
        let mut first_fault = None;
        let mut gauges = tokio::time::interval(GAUGE_INTERVAL);
        gauges.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                biased;
                () = &mut shutdown, if !is_stopping => {
                    is_stopping = true;
                    source.stop();
                }
                fault = tasks.next_fault(), if first_fault.is_none() => {
                    first_fault = Some(fault);
                    source.stop();
                    // Aborted records drop their tickets without an outcome. The source then does
                    // not wait for these records, and their offsets do not advance.
                    tasks.abort();
                }
                _ = gauges.tick() => tasks.update_gauges(),
                event = source.next() => match event {
                    Some(SourceItem::Record(record)) => tasks.dispatch(record),
                    Some(SourceItem::Failed(fault)) => first_fault = first_fault.or(Some(fault)),
                    None => break,
                },
            }
        }

        // The sink closes last: the tasks may still write to it.
        first_fault = first_fault.or(tasks.finish().await);
        source.close(SHUTDOWN_TIMEOUT).await;
        let close_result = if self.closes_sink {
            self.sink.close().await
        } else {
            Ok(())
        };

        let report = self.counters.report(started.elapsed().as_secs_f64());
        match first_fault {
            Some(fault) => Err(fault),
            None => close_result.map(|()| report),
        }
    }
}
