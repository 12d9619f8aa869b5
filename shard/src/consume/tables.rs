//! Runs a job for each topic that fits a template, and starts it again after a failure.

use std::{collections::BTreeSet, convert::Infallible, future::pending, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, Setting,
    clock::Stopwatch,
    fault::{RetrySettings, pause},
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
    questions::QuestionsEnd,
    status::{ConsumeStatus, Consumed, TableJobStatus, TableStatuses},
    turns::LoadTurns,
};
use crate::{
    SelectionHandle,
    base::boxed::{Shutdown, forward_shutdown},
    notice::NoticeList,
    sink::SinkUrl,
    template::TopicTemplate,
};

/// Time between two looks for new topics.
const LIST_INTERVAL: Duration = Duration::from_secs(15);

/// First and longest pause before a job starts again.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(40);

/// Time for which a job must run before its earlier failures no longer count.
const STEADY_TIME: Duration = Duration::from_secs(10);

/// Time between two looks at a table that waits for a run or for its topic. They need no request.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// An open job for a template.
pub(super) struct TableJobs {
    job: ConsumeJob,
    template: TopicTemplate,
    store: Store,
    budgets: BodyBudgets,
    control: RunControl,
    /// The tables of the last listing.
    listed: Mutex<BTreeSet<String>>,
    /// Whether the job has begun with tables. If none of them can start, the settings are wrong for all.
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
        job.turns = LoadTurns::shared();
        if job.connection.place().is_local() && !job.has_end() {
            // The publisher, which creates the directory, can come later.
            job.connection.open_store(store::open)?;
        }
        let store = job.connection.open_store(store::open_existing)?;
        let mut listed = list(&job, &template, &store).await?;
        if job.has_end() {
            // A chosen table without a topic fails in its job.
            listed = job.tables.clone().unwrap_or(listed);
        }
        let began_with_tables = !listed.is_empty();
        if !began_with_tables && job.has_end() {
            return Err(Fault::configuration(format!(
                "cannot consume the topics {template}: the store lists none of them; hint: check the template and the store; hint: a topic is listed once it has a writer: a follower, a listener, or a whole input that deletes missing features"
            )).about(Setting::Topic));
        }
        if let Some(chosen) = &job.tables {
            for table in chosen.difference(&listed) {
                tracing::warn!("the store lists no topic of the table {table} yet; waiting for it");
            }
        } else if !began_with_tables {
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
        let mut tasks = Vec::new();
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
                tokio::time::sleep(LIST_INTERVAL).await;
                list(&self.job, &self.template, &self.store).await
            };
            match self.unless_stopped(listing).await {
                Some(Ok(tables)) => *self.listed.lock() = tables,
                Some(Err(fault)) => {
                    tracing::warn!(
                        detail = fault.one_line(),
                        "cannot look for new tables; retrying"
                    );
                }
                None => break,
            }
        }
        futures_util::future::join_all(tasks).await;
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
        let pauses = RetrySettings {
            first_pause: FIRST_PAUSE,
            max_pause: LONGEST_PAUSE,
            ..RetrySettings::default()
        };
        while let Err(cause) = self.run_once(&table).await {
            let mut fault = cause.clone();
            fault.detail = format!("cannot consume {}: {cause}", self.status.topic_of(&table));
            let failures = self.status_of(&table).fail(&fault);
            if self.is_hopeless(&table) {
                self.control.stop();
            }
            if self.job.has_end() || self.control.is_stopped() {
                return;
            }

            if failures == 1 {
                tracing::error!(
                    detail = cause.one_line(),
                    "the job of the table has failed; starting it again"
                );
            }
            telemetry::retried("consume a table", &cause, failures);
            let waiting = async {
                tokio::time::sleep(pause(failures, &pauses)).await;
                self.wait_until_listed(&table).await;
            };
            self.unless_stopped(waiting).await;
        }
    }

    /// Returns whether the failure of a table must end all jobs.
    fn is_hopeless(&self, table: &str) -> bool {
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

    /// Waits while the store has forgotten the topic of a table, which then counts as no failure.
    async fn wait_until_listed(&self, table: &str) {
        while !self.listed.lock().contains(table) {
            self.status_of(table).end_failure();
            self.status_of(table).is_forgotten = true;
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        self.status_of(table).is_forgotten = false;
    }

    async fn run_once(&self, table: &str) -> Result<(), Fault> {
        let count = self.statuses.lock().len();
        let job = self.job.for_table(table, count, &self.budgets);
        let Some(job) = self.unless_stopped(job.open()).await.transpose()? else {
            return Ok(());
        };

        self.status_of(table).running = Some(job.status());
        let healing = async {
            tokio::time::sleep(STEADY_TIME).await;
            self.status_of(table).end_failure();
            pending::<Infallible>().await
        };
        let outcome = tokio::select! {
            outcome = forward_shutdown(self.control.stopped(), |stop| job.boxed_run(stop)) => outcome,
            never = healing => match never {},
        };
        self.status_of(table).end_run();
        outcome.map(|_| self.status_of(table).end_failure())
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
        for table in list(&self.job, &self.template, &self.store).await? {
            let running = loop {
                if let Some(status) = self.statuses.lock().get(&table)
                    && let Some(found) = status.running.clone().map(Ok).or(status.fault().map(Err))
                {
                    break found?;
                }
                tokio::time::sleep(LOOK_INTERVAL).await;
            };
            running.caught_up().await?;
        }
        Ok(())
    }
}

/// Returns the tables of a job that the store lists.
async fn list(
    job: &ConsumeJob,
    template: &TopicTemplate,
    store: &Store,
) -> Result<BTreeSet<String>, Fault> {
    let mut tables = template.tables_in(store).await?;
    if let Some(chosen) = &job.tables {
        tables.retain(|table| chosen.contains(table));
    }
    Ok(tables)
}
