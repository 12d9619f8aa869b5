//! Runs a job for each topic that fits a template, and starts it again after a failure.

use std::{collections::BTreeSet, convert::Infallible, future::pending, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use geoclaim_common::{
    Fault, Setting,
    clock::Stopwatch,
    store::{self, Store},
    task::in_task,
    telemetry::{self, TopicScope},
};
use geoclaim_consumer::{resolve::BodyBudgets, sink::LineSink};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::{
    ConsumeJob, GivenSink,
    control::RunControl,
    live::LiveSelection,
    permits::LoadPermits,
    questions::QuestionsEnd,
    status::{ConsumeStatus, Consumed, TableJobStatus, TableStatuses},
};
use crate::{
    SelectionHandle,
    base::{
        boxed::{Shutdown, forward_shutdown},
        supervisor::{TableJob, supervise},
    },
    notice::NoticeList,
    sink::SinkUrl,
    template::TopicTemplate,
};

/// Time between two polls for new topics.
const LIST_INTERVAL: Duration = Duration::from_secs(15);

/// Longest pause before a job starts again.
const LONGEST_PAUSE: Duration = Duration::from_secs(40);

/// Time for which a job must run before its earlier failures no longer count.
const STEADY_TIME: Duration = Duration::from_secs(10);

/// Time from which a run shows that its job does not fail again and again.
const LONG_RUN: Duration = Duration::from_secs(600);

/// Time between two polls of a table that waits for a run or for its topic. They need no request.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// An open job for a template.
pub(super) struct TableJobs {
    job: ConsumeJob,
    template: TopicTemplate,
    store: Store,
    budgets: BodyBudgets,
    control: RunControl,
    /// The tables of the last listing.
    listed: Mutex<BTreeSet<String>>,
    /// Whether the first listing had tables. The job ends if none of them can start.
    began_with_tables: bool,
    statuses: Arc<Mutex<TableStatuses>>,
    pub(super) status: ConsumeStatus,
    _questions: QuestionsEnd,
}

impl TableJobs {
    /// Checks the settings, and finds the first topics. Their jobs open in the run, so that none waits for another.
    pub(super) async fn open(mut job: ConsumeJob, template: TopicTemplate) -> Result<Self, Fault> {
        job.check_template()?;
        let budgets = job.shared_budgets();
        let mut example = job.for_table("table", 1, &budgets);
        example.prepare()?;
        example.check_group()?;

        job.connection = job.connection.for_tables();
        job.load_permits = LoadPermits::shared();
        if job.connection.place().is_local() && !job.has_end() {
            // The publisher, which creates the directory, can come later.
            job.connection.open_store(store::open)?;
        }
        let store = job.connection.open_store(store::open_existing)?;
        let stored = template.tables_in(&store).await?;
        let listed = job.tables.clone().unwrap_or_else(|| stored.clone());
        let began_with_tables = !listed.is_disjoint(&stored);
        if listed.is_empty() && job.has_end() {
            return Err(Fault::configuration(message!(
                "cannot consume the topics {template}: the store lists none of them; hint: check the template and the store; hint: a topic is listed once it has a writer: a follower, a listener, or a whole input that deletes missing features"
            )).about(Setting::Topic));
        }
        if listed.is_empty() {
            tracing::warn!(
                "the store lists no topic that fits {template} and has a writer yet; waiting for one"
            );
        }

        if let GivenSink::Url(SinkUrl::StandardOutput) = job.sink {
            job.sink = GivenSink::Lines(LineSink::stdout());
        }
        // This job follows the file, and those of the tables follow the handle that it sets.
        if job.areas_file.is_some() {
            job.selection = Some(SelectionHandle::sharing(Arc::clone(&job.areas)));
        }
        let control = RunControl::new(LiveSelection::of(&job));
        job.areas_file = None;

        let statuses = Arc::default();
        let status = ConsumeStatus {
            connection: job.connection.clone(),
            group: job.group_name(),
            uncommitted: None,
            name: job.name.clone().unwrap_or_else(|| job.group_name()),
            counters: Arc::default(),
            progress: Default::default(),
            copy: Arc::default(),
            started: Stopwatch::start(),
            notices: NoticeList::new(job.connection.notice_handler()),
            #[cfg(feature = "kafka")]
            membership: None,
            tables: Some(Arc::clone(&statuses)),
        };
        let notices = status.notices.clone();
        job.connection = job
            .connection
            .on_notice(move |notice| notices.give(notice.clone()));
        Ok(Self {
            _questions: QuestionsEnd(status.copy.questions.clone()),
            job,
            template,
            store,
            budgets,
            control,
            listed: Mutex::new(listed),
            began_with_tables,
            statuses,
            status,
        })
    }

    /// Runs the jobs until all have ended, or `shutdown` completes. Fails if a table has failed last.
    pub(super) async fn run_until(self: Arc<Self>, shutdown: Shutdown) -> Result<Consumed, Fault> {
        let has_end = self.job.has_end();
        let stopping = async {
            shutdown.await;
            self.control.stop();
            pending::<Infallible>().await
        };
        let selection = &self.control.selection;
        tokio::select! {
            () = self.run_all() => {}
            never = stopping => match never {},
            never = selection.follow_file(&self.status.notices), if self.job.replay.is_none() => match never {},
            never = self.answer_questions(), if !has_end => match never {},
        }

        let needs_log = has_end && self.status.note_remaining_log(self.job.url()).await;
        let consumed = Consumed {
            needs_log,
            interrupted: has_end && self.control.is_stopped(),
            ..self.status.now()
        };
        consumed.failure.clone().map_or(Ok(consumed), Err)
    }

    async fn run_all(self: &Arc<Self>) {
        let mut tasks = FuturesUnordered::new();
        let mut failures = 0;
        loop {
            // All get their status first, so that an early failure is not taken for that of all.
            let mut new_tables = self.listed.lock().clone();
            new_tables.retain(|table| !self.statuses.lock().contains_key(table));
            new_tables
                .iter()
                .for_each(|table| drop(self.status_of(table)));
            for table in new_tables {
                let scope = TopicScope::new(&self.status.topic_of(&table));
                tasks.push(in_task(scope.around(Arc::clone(self).keep_running(table))));
            }
            if self.job.has_end() {
                break;
            }

            let listing = async {
                // Looking at the tasks passes on the panic of one.
                let ending = async {
                    while tasks.next().await.is_some() {}
                    pending::<Infallible>().await
                };
                let _ = tokio::time::timeout(LIST_INTERVAL, ending).await;
                self.list().await
            };
            match self.unless_stopped(listing).await {
                Some(Ok(tables)) => {
                    *self.listed.lock() = tables;
                    failures = 0;
                }
                Some(Err(fault)) => {
                    failures += 1;
                    telemetry::retried("look for new tables", &fault, failures);
                }
                None => break,
            }
        }
        tasks.count().await;
    }

    fn status_of(&self, table: &str) -> MappedMutexGuard<'_, TableJobStatus> {
        MutexGuard::map(self.statuses.lock(), |all| {
            all.entry(table.to_owned()).or_default()
        })
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.control.stopped() => None,
            result = work => Some(result),
        }
    }

    /// Runs the job of a table until it ends without a failure. A job that has an end runs once.
    async fn keep_running(self: Arc<Self>, table: String) {
        let mut job = ConsumedTable {
            jobs: &self,
            table: &table,
            steady_time: STEADY_TIME,
            was_short: false,
        };
        // The status of the table has the failure.
        let _ = supervise(&mut job, LONGEST_PAUSE, self.control.stopped()).await;
    }

    /// Returns whether the failure of a table must end all jobs.
    async fn is_hopeless(&self, table: &str) -> bool {
        // The quiet tables would keep the old file open, and be missing in the new one.
        #[cfg(feature = "gpkg")]
        if let Some(SinkUrl::GeoPackage(file)) = self.job.url()
            && crate::sink::gpkg::GeoPackageSink::is_lost(file.as_ref()).await
        {
            return true;
        }
        if matches!(&self.job.sink, GivenSink::Lines(lines) if lines.has_failed()) {
            return true;
        }
        // A further start from the state would not remove what the last run has passed on.
        let needs_empty_sink =
            self.job.uncommitted.is_some() && !self.status_of(table).cannot_start();
        let has_no_start = self.began_with_tables
            && self
                .statuses
                .lock()
                .values()
                .all(TableJobStatus::cannot_start);
        !self.job.has_end() && (needs_empty_sink || has_no_start)
    }

    /// Answers the callers of [`ConsumeStatus::caught_up`].
    async fn answer_questions(&self) -> Infallible {
        let questions = &self.status.copy.questions;
        loop {
            let number = questions.next().await;
            questions.answer(number, self.catch_up().await);
        }
    }

    /// Waits until each table that the store lists now has caught up, or one has failed.
    async fn catch_up(&self) -> Result<(), Fault> {
        for table in self.list().await? {
            let running = loop {
                if let Some(status) = self.statuses.lock().get(&table)
                    && let Some(found) = status.running.clone().map(Ok).or(status.fault().map(Err))
                {
                    break found?;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            };
            running.caught_up().await?;
        }
        Ok(())
    }

    /// Returns the chosen tables, or else those that the store lists. A chosen one without a topic fails in its job.
    async fn list(&self) -> Result<BTreeSet<String>, Fault> {
        match &self.job.tables {
            Some(chosen) => Ok(chosen.clone()),
            None => self.template.tables_in(&self.store).await,
        }
    }
}

/// The job of one table, across its runs.
struct ConsumedTable<'a> {
    jobs: &'a TableJobs,
    table: &'a str,
    /// Time for which the next run must last before the earlier failures no longer count.
    steady_time: Duration,
    /// Whether the last run has failed before [`LONG_RUN`].
    was_short: bool,
}

#[async_trait]
impl TableJob for ConsumedTable<'_> {
    async fn run(&mut self) -> Result<(), Fault> {
        let Self {
            jobs,
            table,
            steady_time,
            ..
        } = *self;
        let is_twin = |other: &&String| *other != table && other.eq_ignore_ascii_case(table);
        if jobs.job.is_copy()
            && let Some(twin) = jobs.listed.lock().iter().find(is_twin)
        {
            return Err(Fault::configuration(message!(
                "cannot copy the tables {table} and {twin}: their layers would differ only in case; hint: choose the tables, or sweep and forget one of the two topics"
            )).about(Setting::Tables));
        }

        let count = jobs.statuses.lock().len();
        let job = jobs.job.for_table(table, count, &jobs.budgets);
        let Some(job) = jobs.unless_stopped(job.open()).await.transpose()? else {
            return Ok(());
        };

        jobs.status_of(table).running = Some(job.status());
        let healing = async {
            tokio::time::sleep(steady_time).await;
            jobs.status_of(table).end_failure();
            pending::<Infallible>().await
        };
        let outcome = tokio::select! {
            outcome = forward_shutdown(jobs.control.stopped(), |stop| job.boxed_run(stop)) => outcome,
            never = healing => match never {},
        };
        jobs.status_of(table).end_run();
        outcome.map(|_| jobs.status_of(table).end_failure())
    }

    async fn fail(&mut self, cause: &Fault, run_time: Duration) -> Option<u32> {
        let Self { jobs, table, .. } = *self;
        // A job that fails late in each run must not count as healed in between.
        let is_short = run_time < LONG_RUN;
        self.steady_time = STEADY_TIME;
        if self.was_short && is_short {
            self.steady_time += run_time * 2;
        }
        self.was_short = is_short;

        let mut fault = cause.clone();
        fault.message = message!("cannot consume {}: {cause}", jobs.status.topic_of(table));
        let failures = jobs.status_of(table).fail(&fault);
        if jobs.is_hopeless(table).await {
            jobs.control.stop();
        }
        if jobs.job.has_end() || jobs.control.is_stopped() {
            return None;
        }

        if failures == 1 {
            tracing::error!(
                detail = cause.one_line(),
                "the job of the table has failed; starting it again"
            );
        }
        telemetry::retried("consume a table", cause, failures);
        Some(failures)
    }

    /// Waits while the store has forgotten the topic of a table, which then counts as no failure.
    async fn prepare_restart(&mut self) {
        let Self { jobs, table, .. } = *self;
        while !jobs.listed.lock().contains(table) {
            jobs.status_of(table).end_failure();
            jobs.status_of(table).is_forgotten = true;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        jobs.status_of(table).is_forgotten = false;
    }
}
