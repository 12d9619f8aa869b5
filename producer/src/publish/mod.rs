//! Stores bodies, then publishes their envelopes.
//!
//! The publisher measures and stores bodies concurrently, within a memory budget. It sends the
//! records in the order of the input, each only after its body is complete in the store. It waits
//! for every delivery. With [`EventOrder::Feature`], a record can pass the uploads of other features.
//!
//! If an event fails, the publisher sends no later event of the same feature in this run. Otherwise
//! a repeated run could publish the old state after the newer one. Later events that were already
//! in flight can still arrive. Only `version` then shows which event of the feature is newer.
//! A feed is the exception: its sender gets the error, and can send the feature again.
//!
//! An event enters through `input.rs`, as do the rows of `batch.rs`, or through `feed.rs`. It passes `measure.rs`,
//! `identify.rs`, `store.rs`, `lanes.rs` and `delivery.rs`. `independent.rs` takes the place of the last two for a feed
//! whose events have their own timeouts. Both end with the steps of `record.rs`. The events of an input that is judged
//! first wait in `held.rs`.

mod batch;
mod builder;
mod change_filter;
mod delivery;
mod event;
pub mod feed;
#[cfg(feature = "kafka")]
pub mod from_topic;
mod held;
mod identify;
mod independent;
mod input;
mod lanes;
mod measure;
mod memory;
mod missing_ids;
mod order;
mod origin;
mod other_members;
mod patch;
mod prepare;
mod receipts;
mod record;
mod report;
mod settings;
mod store;
pub mod table;

use std::{
    future::Future,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt;
use geoclaim_common::{
    Clock, Fault, clock::Stopwatch, retention::add_topic, store::Store, stream::EnvelopeWriter,
    telemetry,
};
use geoclaim_sources::{
    plumbing::{ColumnFilter, ColumnLedger},
    read::{InputBody, InputNotes, ReadProblem},
    source::InputRun,
};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::history::RunHistory;
use delivery::PublishRun;
use input::read_all;
use missing_ids::MissingIds;
use patch::Patcher;

pub use builder::PublisherBuilder;
pub use change_filter::{ChangeFilter, FilterAction, FilterDecision, InputJudge};
pub use geoclaim_sources::read::at;
pub use geoclaim_sources::source::Source;
pub use memory::MemoryBudgets;
pub use order::EventOrder;
pub use patch::{PatchBases, PatchReport};
pub use prepare::{PreparedRecord, prepare_measured, record_of};
pub use report::{Problem, ProblemKind, PublishCounters, PublishReport, RowOutcome};
pub use settings::PublishSettings;

/// Maximum time to finish the events in flight after a shutdown, or after a fault that stops the
/// run.
pub(crate) const DRAIN: Duration = Duration::from_secs(20);

/// Part of [`DRAIN`] after which events are sent without their patches.
const PATCH_DRAIN: Duration = Duration::from_secs(3);

/// Maximum time to write the history of a run that was stopped.
const LAST_WRITE: Duration = Duration::from_secs(5);

/// Where the events of a run come from.
enum RunInput {
    Sources(Box<dyn Iterator<Item = Source> + Send>),
    Feed(feed::FeedInput),
}

/// Publishes GeoJSON: stores large bodies, and sends an envelope for each event.
///
/// Built by [`Publisher::builder`].
#[derive(Clone)]
pub struct Publisher {
    settings: PublishSettings,
    order: EventOrder,
    /// The choice of columns, and the columns of the input.
    columns: ColumnLedger,
    /// Applies that choice to a feed or a topic, if it withholds anything. A source has its own filter.
    column_filter: Option<Arc<Mutex<ColumnFilter>>>,
    /// Name of the topic, if the writer knows it.
    topic: Option<String>,
    /// Name under which the topic is registered in the store. `None` if it is not registered.
    listed_as: Option<String>,
    store: Store,
    writer: Arc<dyn EnvelopeWriter>,
    history: Option<RunHistory>,
    change_filter: Option<Arc<dyn ChangeFilter>>,
    judge: Option<Arc<dyn InputJudge>>,
    /// `None` if the publisher makes no patches.
    patcher: Option<Arc<Patcher>>,
    clock: Arc<dyn Clock>,
    counters: Arc<PublishCounters>,
    on_problem: Arc<dyn Fn(&Problem) + Send + Sync>,
    missing_ids: Arc<MissingIds>,
    notes: InputNotes,
}

impl Publisher {
    /// Returns the counters, which can be read while the publisher runs.
    pub fn counters(&self) -> Arc<PublishCounters> {
        Arc::clone(&self.counters)
    }

    /// Returns what was changed or left out while the input was read. It can be read while the
    /// publisher runs.
    pub fn notes(&self) -> InputNotes {
        self.notes.clone()
    }

    /// Returns the settings that decide how the input is read.
    fn input_run(&self) -> InputRun {
        let mut run = InputRun::new(
            self.settings.id_rule.clone(),
            self.settings.version_property.clone(),
        );
        run.is_stream = true;
        run.event_properties = self.settings.event_properties.clone();
        run.columns = self.columns.clone();
        run
    }

    /// Lets a feature of a feed or a topic lose what is withheld, as [`ColumnFilter::apply`] does.
    fn withhold(&self, body: &mut InputBody, own_ids: &[&str]) -> Result<(), ReadProblem> {
        match &self.column_filter {
            Some(filter) => filter.lock().apply(body, own_ids),
            None => Ok(()),
        }
    }

    /// Counts an event whose long edges have an unknown direction.
    fn note_long_edges(&self, envelope: &geoclaim_common::Envelope) {
        if envelope.suspect {
            report::add(&self.counters.long_edges, 1);
        }
    }

    /// Publishes all sources.
    ///
    /// # Errors
    /// The errors of [`Publisher::run_until`].
    pub async fn run<S>(self, sources: S) -> Result<PublishReport, Fault>
    where
        S: IntoIterator<Item = Source, IntoIter: Send + 'static>,
    {
        self.run_until(sources, std::future::pending()).await
    }

    /// Publishes all sources, or stops when `shutdown` completes. Then finishes the events in
    /// flight.
    ///
    /// The next source is taken only when the last one is read. For a continuous feed, pass an
    /// iterator that waits for the next feature; it runs on a thread of its own.
    ///
    /// If a feature cannot be published, counts it, reports it to the builder's `on_problem`, and
    /// continues.
    ///
    /// # Errors
    /// - [`geoclaim_common::FaultKind::Configuration`] if the store or the broker refuses a request
    ///   because of a setting.
    /// - [`geoclaim_common::FaultKind::Unavailable`] if the store or the broker does not answer
    ///   within the timeout.
    ///
    /// The counters show what was published before the error.
    pub async fn run_until<S>(
        self,
        sources: S,
        shutdown: impl Future<Output = ()>,
    ) -> Result<PublishReport, Fault>
    where
        S: IntoIterator<Item = Source, IntoIter: Send + 'static>,
    {
        let input = RunInput::Sources(Box::new(sources.into_iter()));
        self.run_input(input, shutdown).await
    }

    /// Does the same with the events of a feed, for a publisher without a change filter.
    ///
    /// # Errors
    /// The errors of [`Publisher::run_until`].
    pub async fn run_feed(
        self,
        feed: feed::FeedInput,
        shutdown: impl Future<Output = ()>,
    ) -> Result<PublishReport, Fault> {
        self.run_input(RunInput::Feed(feed), shutdown).await
    }

    /// Publishes the input, writes the history of the run, and returns the report. After
    /// `shutdown`, the events in flight have a limited time, and their patches a shorter one.
    async fn run_input(
        mut self,
        input: RunInput,
        shutdown: impl Future<Output = ()>,
    ) -> Result<PublishReport, Fault> {
        let started = Stopwatch::start();
        if let Some(topic) = &self.listed_as {
            // A sweep must read every topic with envelopes of the store.
            add_topic(&self.store, topic).await?;
        }
        let shutdown = shutdown.shared();
        let history = self
            .history
            .take()
            .unwrap_or_else(|| RunHistory::new(&self.settings.run));

        let (stop_patches, is_stopping) = watch::channel(false);
        let drain_deadline = async {
            shutdown.clone().await;
            tokio::time::sleep(PATCH_DRAIN).await;
            stop_patches.send_replace(true);
            tokio::time::sleep(DRAIN.saturating_sub(PATCH_DRAIN)).await;
        };
        let mut run = PublishRun::new(&self, history, is_stopping);
        let publishing = async {
            match input {
                RunInput::Sources(sources) => {
                    let input_run = self.input_run();
                    let options = self.settings.read_options();
                    let notes = self.notes();
                    let opened = sources.map(move |source| {
                        let source = source.in_run(input_run.clone());
                        (source.name().into(), source.bodies(options.clone(), &notes))
                    });
                    let budgets = MemoryBudgets::new(&self.settings, self.order);
                    let items = read_all(opened, &self.settings, budgets);
                    match &self.judge {
                        Some(judge) => run.publish_judged(items, &**judge, shutdown.clone()).await,
                        None => run.publish(items, shutdown.clone()).await,
                    }
                }
                RunInput::Feed(feed) => run.publish_feed(feed, shutdown.clone()).await,
            }
        };
        tokio::select! {
            () = Box::pin(publishing) => {}
            () = drain_deadline => {}
        }

        let (history, skipped, stop_fault) = run.end();
        let is_stopped = stop_fault.is_some() || shutdown.peek().is_some();
        let is_whole = !is_stopped && self.counters.failed.load(Ordering::Relaxed) == 0;
        let timeout = if is_stopped {
            LAST_WRITE
        } else {
            self.settings.put_timeout
        };
        if let Err(fault) = within(timeout, history.end(&self.store, is_whole)).await {
            telemetry::history_not_written(&self.settings.run, &fault);
        }

        self.counters.count_unfinished(skipped);
        let mut report = self
            .counters
            .report(&self.settings.run, started.elapsed().as_secs_f64());
        report.interrupted = shutdown.peek().is_some();
        report.id_properties = self.missing_ids.suggestions(&self.settings.id_rule);
        report.have_member_ids = self.missing_ids.have_member_ids();
        stop_fault.map_or(Ok(report), Err)
    }
}

/// Waits for a request to the store, for at most `timeout`.
async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, Fault>>,
) -> Result<T, Fault> {
    tokio::time::timeout(timeout, request)
        .await
        .unwrap_or_else(|_| Err(Fault::unavailable("the store does not answer")))
}
