//! Sweep of a store: writes the snapshots that are due, then deletes what nothing needs any more.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim_common::{
    Fault, Message, Setting,
    clock::Stopwatch,
    retention::{self, LogRetention, states},
    store::{self, Store, StoreClock},
};
use geoclaim_datasets::plumbing::{
    DatasetLeases, KeepRequest, ReleaseCounters, ReleaseLog, SweepContext, datasets,
    trim_sound_datasets,
};
use geoclaim_producer::sweep::{
    ArchiveLog, ReferenceLog, Sweep, SweepCounters, SweepReport, SweepSettings, SweptPatches,
    TopicLog,
};
use geoclaim_shard::{
    Connection,
    plumbing::{Shutdown, SnapshotRule, Snapshots, forward_shutdown},
};
use serde::Serialize;
use tokio::runtime::Handle;

use super::{
    Referrers,
    kept::{KeepRule, KeptSnapshots},
    state_log::{StateCounters, StateLog},
    unnamed_log::UnnamedLog,
};
use crate::{JobFuture, KeepReleases, StateProgress};

/// Result of a sweep.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Swept {
    /// Numbers of bodies, and why the sweep ended early.
    #[serde(flatten)]
    pub report: SweepReport,
    /// Numbers of patches.
    #[serde(flatten)]
    pub patches: SweptPatches,
    /// Number of snapshots that were due, and were written.
    pub snapshots_written: u64,
    /// Number of replaced snapshots that were deleted.
    pub snapshots_deleted: u64,
    /// Number of offsets by which the topics were trimmed.
    pub records_deleted: u64,
    /// Number of old releases that were deleted.
    pub releases_deleted: u64,
    /// Number of files that were deleted from the folders of datasets.
    pub release_files_deleted: u64,
}

/// Progress of a sweep, which other tasks can read.
#[derive(Clone, Debug)]
pub struct SweepStatus {
    started: Stopwatch,
    bodies: Arc<SweepCounters>,
    states: Arc<StateCounters>,
    releases: Arc<ReleaseCounters>,
}

impl SweepStatus {
    /// Returns what the sweep has done so far.
    pub fn now(&self) -> Swept {
        Swept {
            report: self.bodies.report(self.started.elapsed().as_secs_f64()),
            patches: self.bodies.patches(),
            snapshots_written: self.states.snapshots_written.load(Relaxed),
            snapshots_deleted: self.states.snapshots_deleted.load(Relaxed),
            releases_deleted: self.releases.releases_deleted.load(Relaxed),
            release_files_deleted: self.releases.release_files_deleted.load(Relaxed),
            records_deleted: self.states.records_deleted.load(Relaxed),
        }
    }

    /// Returns the progress of reading and writing snapshots.
    pub fn state(&self) -> &StateProgress {
        &self.states.progress
    }
}

/// The topics that a store names.
#[derive(Debug, PartialEq)]
struct StoreTopics {
    registered: BTreeSet<String>,
    with_state: BTreeSet<String>,
}

impl StoreTopics {
    async fn read(store: &Store) -> Result<Self, Fault> {
        Ok(Self {
            registered: retention::topics(store).await?,
            with_state: states(store).await?,
        })
    }
}

/// Sweep whose store and topics are known. Made by [`Connection::sweep`](crate::Connection::sweep).
#[derive(Debug)]
#[must_use = "a sweep does nothing until `run` is called"]
pub struct OpenSweep {
    sweep: Sweep,
    /// What the store had before the sweep has chosen its topics.
    store_topics: StoreTopics,
    /// Connection to each topic with a state.
    states: Vec<Connection>,
    connection: Connection,
    /// Topics whose datasets lose their old releases.
    topics: Vec<String>,
    /// Which of these releases stay.
    keep_releases: KeepRequest,
    status: SweepStatus,
}

impl OpenSweep {
    /// Checks the settings and the store, forgets deleted topics, and collects the topics and archives that
    /// can refer to bodies.
    pub(crate) async fn open(
        connection: &Connection,
        settings: SweepSettings,
        referrers: &Referrers,
    ) -> Result<Self, Fault> {
        let job_connection = connection.for_job();
        let kafka = job_connection.place().kafka_to("sweep")?;
        settings.validate()?;
        let deadline = settings.timing.publish_deadline;
        let delivery = kafka.delivery_timeout()?;
        if deadline <= delivery {
            return Err(Fault::configuration(message!(
                "cannot sweep with a publish deadline of {} s: publishers can take {} s to deliver a record; hint: lower \
                 message.timeout.ms for the publishers and here, or raise the deadline",
                deadline.as_secs(),
                delivery.as_secs()
            ))
            .about(Setting::PublishDeadline));
        }

        let store = connection.readable_store().await?;
        // The lease needs conditional creates.
        store::check_creates(&store).await?;
        referrers.forget(connection, kafka, &store).await?;
        let lifecycle = referrers.lifecycle(connection).await?;
        let store_topics = StoreTopics::read(&store).await?;
        let topics = referrers.topics(connection, kafka, &store).await?;
        let unnamed = Referrers::unnamed_topics(connection, kafka, &store, &topics).await?;

        let status = SweepStatus {
            started: Stopwatch::start(),
            bodies: Arc::default(),
            states: Arc::default(),
            releases: Arc::default(),
        };

        let mut logs = Vec::<Arc<dyn ReferenceLog>>::new();
        let mut states = Vec::new();
        for topic in topics.iter().chain(&unnamed) {
            let is_named = topics.contains(topic);
            let log = TopicLog {
                kafka: kafka.clone(),
                topic: topic.clone(),
            };
            let log: Arc<dyn ReferenceLog> = if store_topics.with_state.contains(topic) {
                let connection = job_connection.clone().topic(topic);
                let mut keep_events = Duration::MAX;
                if is_named {
                    states.push(connection.clone());
                    keep_events = referrers.keep_events.unwrap_or(LogRetention::KEPT_EVENTS);
                }
                Arc::new(StateLog {
                    snapshots: Snapshots::of(&store, topic, None),
                    log,
                    connection,
                    keep_events,
                    runtime: Handle::current(),
                    counters: Arc::clone(&status.states),
                    plan: Default::default(),
                })
            } else {
                Arc::new(log)
            };
            logs.push(if is_named {
                log
            } else {
                Arc::new(UnnamedLog(log))
            });
        }

        let archives = referrers.archives.iter().cloned();
        logs.extend(archives.map(|path| Arc::new(ArchiveLog::new(path)) as _));

        let is_default = referrers.keep_releases == KeepReleases::default();
        let keep_releases = if is_default && !referrers.overrules_datasets {
            KeepRequest::Remembered
        } else {
            KeepRequest::Exactly(referrers.keep_releases)
        };
        let sweep = Sweep {
            settings,
            // A late retry could delete a body that was written again meanwhile.
            deleter: connection.open_store(store::open_without_retries)?,
            store,
            lifecycle,
            logs,
            spool_directory: None,
            counters: Arc::clone(&status.bodies),
        };
        Ok(Self {
            connection: job_connection,
            store_topics,
            topics,
            keep_releases,
            sweep,
            states,
            status,
        })
    }
}

impl OpenSweep {
    /// Sets the directory for the temporary files of snapshots and lists. Default: that of [`Spool::default`](crate::Spool).
    pub fn spool_directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.sweep.spool_directory = Some(directory.into());
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn status(&self) -> SweepStatus {
        self.status.clone()
    }

    /// Writes the snapshots that are due, and plans. If the settings say so, then deletes replaced
    /// snapshots, old records that snapshots have, and bodies. The report states why a sweep ended
    /// early, including a shutdown.
    ///
    /// # Errors
    /// Those of [`Sweep::run`].
    pub async fn run(self, shutdown: impl Future<Output = ()>) -> Result<Swept, Fault> {
        forward_shutdown(shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    #[inline(never)]
    fn boxed_run(self, shutdown: Shutdown) -> JobFuture<Swept> {
        Box::pin(async move {
            let status = self.status();
            let mut shutdown = pin!(shutdown);
            let leases = DatasetLeases::new(&self.connection, &self.sweep.store);
            let prepared = tokio::select! {
                prepared = async { self.write_snapshots().await.and(datasets(&self.sweep.store).await) } => prepared,
                () = &mut shutdown => Err(stopped()),
            };

            let refused = match prepared {
                Ok(names) => {
                    tracing::info!(
                        snapshots = status.now().snapshots_written,
                        datasets = names.len(),
                        "wrote the due snapshots"
                    );
                    self.sweep_under_leases(&leases, &names, shutdown.shared())
                        .await?
                }
                Err(fault) => Some(fault.message),
            };

            let mut swept = status.now();
            swept.report.refused = refused;
            tracing::info!(
                listed = swept.report.listed,
                references = swept.report.references,
                candidates = swept.report.candidates,
                deleted = swept.report.deleted,
                bytes_deleted = swept.report.bytes_deleted,
                "swept the bodies"
            );
            Ok(swept)
        })
    }

    /// Waits for the leases of the datasets, and sweeps. Returns why the sweep has ended early, if it has.
    async fn sweep_under_leases(
        self,
        leases: &DatasetLeases,
        datasets: &BTreeSet<String>,
        shutdown: impl Future<Output = ()> + Clone,
    ) -> Result<Option<Message>, Fault> {
        let has_begun = AtomicBool::new(false);
        let work_shutdown = shutdown.clone();
        let work = async {
            has_begun.store(true, Relaxed);
            Ok(self.sweep_bodies(datasets, work_shutdown).await)
        };
        // A sweep that has begun ends by itself, after its requests in flight.
        let stop_while_waiting = async {
            shutdown.await;
            if has_begun.load(Relaxed) {
                std::future::pending::<()>().await;
            }
        };

        let ended = tokio::select! {
            ended = leases.during(datasets, work) => ended,
            () = stop_while_waiting => Err(stopped()),
        };
        match ended {
            Ok(report) => Ok(report?.refused),
            // A stop, or a lease that is lost or cannot be had, belongs into the report.
            Err(fault) => Ok(Some(fault.message)),
        }
    }

    /// Returns which releases of a dataset stay.
    fn keep_request_for(&self, dataset: &String) -> KeepRequest {
        if !self.topics.contains(dataset) {
            return KeepRequest::ALL;
        }
        match self.keep_releases {
            // To list a further topic is no request to shorten its history.
            KeepRequest::Exactly(rule) if dataset != self.connection.topic_name() => {
                KeepRequest::AtLeast(rule)
            }
            request => request,
        }
    }

    /// Adds the releases of these datasets to the logs, because they refer to bodies, as topics do.
    fn add_releases(
        &mut self,
        datasets: &BTreeSet<String>,
    ) -> (Vec<Arc<ReleaseLog>>, SweepContext) {
        let context = SweepContext::new(&self.connection, &self.status.states.progress);
        let mut logs = Vec::new();
        for name in datasets {
            let rule = self.keep_request_for(name);
            let counters = &self.status.releases;
            logs.push(Arc::new(ReleaseLog::new(
                name,
                rule,
                &self.sweep,
                &self.connection,
                &context,
                counters,
            )));
        }
        for log in &logs {
            self.sweep.logs.push(log.clone());
        }
        (logs, context)
    }

    /// Runs a step of an erase with all logs, while no push runs.
    pub(super) async fn run_step<T, F: Future<Output = Result<T, Fault>>>(
        mut self,
        step: impl FnOnce(Sweep) -> F,
    ) -> Result<T, Fault> {
        let names = datasets(&self.sweep.store).await?;
        self.add_releases(&names);
        let leases = DatasetLeases::new(&self.connection, &self.sweep.store);
        leases.during(&names, step(self.sweep)).await
    }

    /// Sweeps while no push to these datasets runs.
    async fn sweep_bodies(
        mut self,
        datasets: &BTreeSet<String>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<SweepReport, Fault> {
        let (logs, context) = self.add_releases(datasets);
        let store = Arc::clone(&self.sweep.store);
        let report = self.sweep.run(shutdown).await;
        // Also after a failed sweep, so that a damaged dataset does not hold up the others.
        crate::topics::blocking(move || trim_sound_datasets(&logs)).await?;
        let mut report = report?;

        // The advice to name or to forget topics is wrong for those that a router has just added.
        if report
            .refused
            .as_ref()
            .is_some_and(|refusal| refusal.settings().contains(&Setting::ForgottenTopics))
            && StoreTopics::read(&store)
                .await
                .is_ok_and(|now| now != self.store_topics)
        {
            report.refused = Some(message!(
                "cannot sweep: the store has got further topics since the sweep began; hint: run it again"
            ));
        }

        // The refusal of the sweep and the errors of the spared datasets become one message. Each
        // further cause goes before the hints so far.
        let refusals = report.refused.take().into_iter().chain(context.spared());
        report.refused = refusals.reduce(|joined, next| message!("{joined}; also: {next}"));
        Ok(report)
    }

    /// Writes a snapshot of each topic that is due for one.
    async fn write_snapshots(&self) -> Result<(), Fault> {
        let counters = &self.status.states;
        let store = &self.sweep.store;
        for connection in &self.states {
            // `find` fails if a manifest that must stay is lost or damaged. A new snapshot must not
            // take the place of one that can still be restored.
            let now = StoreClock::new(Arc::clone(store)).ask().await?;
            let snapshots = Snapshots::of(store, connection.topic_name(), None);
            let kept = KeptSnapshots::find(&snapshots, KeepRule::Recent(now)).await?;
            // Two snapshots always stay. In a quiet topic, the older one would keep deleted values for ever.
            let mut rule = SnapshotRule::Table;
            if let Some(kept) = kept
                && let [.., older, newest] = &kept.manifests[..]
                && (older.offsets != newest.offsets || !older.complete)
            {
                rule = SnapshotRule::Repeat;
            }
            let job = connection
                .snapshot()
                .if_due_by(rule)
                .within(&counters.progress);
            let written = job.spool(&self.sweep.spool()).await?.written.into();
            counters.snapshots_written.fetch_add(written, Relaxed);
        }
        Ok(())
    }
}

fn stopped() -> Fault {
    Fault::unavailable(message!(
        "the sweep was stopped; hint: run it again to continue"
    ))
}
