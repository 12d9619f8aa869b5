//! A consume job whose sink has a topic for each area. It runs a [router](crate::route) instead of the engine.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use geoclaim_common::{
    Fault, FaultKind, Setting,
    clock::new_run,
    fault::pause,
    kafka::{CommitReader, KafkaSettings, KafkaTopic, TransactionalWriter, facts_of_existing},
    telemetry,
};
use geoclaim_consumer::{DeadLetters, areas::AreaSet};

use super::{
    ConsumeJob,
    filter::FilterGuard,
    input::{ConsumerInput, with_default},
    live::LiveSelection,
    questions::QuestionsEnd,
    route_watch::RouteWatch,
    stall,
    status::{ConsumeStatus, Consumed},
};
use crate::{
    Notice, StateProgress,
    notice::NoticeList,
    route::{PLACEHOLDER, RouteSource, Router, RouterPulse, RouterRun, topics_of},
    sink::SinkUrl,
    state::route::offset_label,
    topics::blocking,
};

/// Size of a fetch from one partition, in bytes. A batch that is cut off at its end is fetched again, so it holds many.
const FETCH_BYTES: &str = "8388608";

/// Number of records that the producer may hold: more than a transaction has. A full queue is sent at
/// once, with a request for each region.
const QUEUED_RECORDS: &str = "1000000";

/// Time after a shutdown in which the brokers can end the work in flight. The requests of a client
/// that reaches none would take minutes.
const STOPPING_TIME: Duration = Duration::from_secs(20);

/// Returns the settings with zstd, unless the caller has chosen a compression.
///
/// librdkafka sets up a new compressor for each batch, and the batch of one region is small. At the
/// default level, that takes about as long as all other work of the router, and saves no bytes.
fn with_compression(kafka: &KafkaSettings) -> KafkaSettings {
    if kafka.properties.get("compression.codec").is_some() {
        return kafka.clone();
    }
    let mut settings = with_default(kafka, "compression.level", "1");
    settings.properties.set("compression.codec", "zstd");
    settings
}

/// A routing job whose topics are open.
#[derive(Debug)]
pub(super) struct OpenRouter {
    job: ConsumeJob,
    router: Arc<Router>,
    first: Arc<RouterRun>,
    /// The source can itself be a regional topic.
    route: RouteWatch,
    pub(super) status: ConsumeStatus,
    _questions: QuestionsEnd,
}

impl ConsumeJob {
    /// Returns the name of the regional topics, if the job is a router.
    pub(super) fn route_pattern(&self) -> Option<&str> {
        match self.url() {
            Some(SinkUrl::Topic(name)) if name.contains(PLACEHOLDER) => Some(name),
            _ => None,
        }
    }

    /// Refuses what a router cannot do.
    fn check_routes(&self, pattern: &str, areas: &AreaSet) -> Result<(), Fault> {
        let needs_bodies = [
            (self.is_clipping, "clip features"),
            (
                self.filter.is_some() || areas.filter().is_some(),
                "filter features",
            ),
            (!self.emits_envelopes(), "emit features"),
        ];
        if let Some((_, action)) = needs_bodies.iter().find(|(is_requested, _)| *is_requested) {
            return Err(Fault::configuration(message!(
                "cannot {action} in a router: it copies envelopes unchanged, and fetches no body; hint: leave that to the regional consumers"
            )));
        }

        if self.replay.is_some() || areas.selected_digests().count() < areas.digests().len() {
            return Err(Fault::configuration(message!(
                "cannot replay a topic in a router: the regional topics would get old changes after new ones; hint: run it without a replay, because it fills a new or changed area by itself"
            )));
        }

        areas.check_wgs84()?;
        // This refuses the areas whose ids give no valid topic name.
        topics_of(&self.connection, pattern, areas).map(drop)
    }

    /// Opens a job that copies each envelope to the topics of its areas, which `pattern` names.
    pub(super) async fn open_router(mut self, pattern: String) -> Result<OpenRouter, Fault> {
        let kafka = self.connection.place().kafka_to("route")?.clone();
        self.check_routes(&pattern, &self.areas)?;

        let default_name = format!("router.{}", pattern.replace(PLACEHOLDER, "AREA"));
        let group = self.group.get_or_insert(default_name).clone();
        let name = self.name.clone().unwrap_or_else(|| group.clone());
        let notices = NoticeList::new(self.connection.notice_handler());

        let source_topics = ConsumerInput::open(&self, self.source_settings(), &notices).await?;
        // With a size of its own, the reader also gets each record at once, and the broker collects none.
        let reader_settings = with_default(&kafka, "fetch.message.max.bytes", FETCH_BYTES);
        let input = KafkaTopic::new(reader_settings, self.connection.topic_name())
            .source_settings(self.source_settings());
        let store = self.connection.readable_store().await?;
        self.guard = Some(Arc::new(FilterGuard::new(&self.connection, &store)));
        self.register_topics(&store, source_topics.cluster.as_deref(), &notices)
            .await;

        // A router uses this id until it has partitions. That of a static member lasts, so it ends
        // the transaction that a crash of an earlier release has left open.
        let chosen_id = self.options.output().transactional_id;
        let id_prefix = chosen_id
            .is_none()
            .then(|| format!("geoclaim.{group}.{}.", input.name()));
        let member = kafka
            .properties
            .get("group.instance.id")
            .map_or_else(new_run, str::to_owned);
        let id = chosen_id.unwrap_or_else(|| format!("geoclaim.{group}.{member}"));

        let writer_settings = with_default(
            &with_compression(&kafka),
            "queue.buffering.max.messages",
            QUEUED_RECORDS,
        );
        let transaction_input = input.input();
        transaction_input
            .membership
            .label_offsets(offset_label(&pattern));
        let topics = pattern.clone();
        let admin_settings = kafka.clone();
        let (facts, writer) = blocking(move || {
            let facts = facts_of_existing(&admin_settings, &transaction_input.topic)?;
            let bytes = writer_settings.receive_bytes();
            let writer = TransactionalWriter::for_topics(
                &writer_settings,
                &topics,
                bytes,
                &id,
                transaction_input,
            )?;
            match id_prefix {
                Some(prefix) => Ok((facts, writer.with_ids_of_partitions(prefix))),
                None => Ok((facts, writer)),
            }
        })
        .await?;

        let status = ConsumeStatus {
            uncommitted: None,
            tables: None,
            connection: self.connection.clone(),
            group: group.clone(),
            name: name.clone(),
            counters: Arc::default(),
            progress: StateProgress::default().in_spool(&self.settings.spool),
            copy: Arc::default(),
            started: geoclaim_common::clock::Stopwatch::start(),
            notices: notices.clone(),
            membership: Some(input.input().membership),
        };

        let router = Arc::new(Router {
            commits: CommitReader::new(&kafka, input.name(), &group)?,
            source: RouteSource {
                connection: self.connection.clone(),
                kafka,
                facts,
                store,
                pattern,
                group,
                partitions: self.options.output().regional_partitions,
                notices,
            },
            input,
            writer: Arc::new(writer),
            dead_letters: DeadLetters::new(source_topics.dead_letters)
                .of_consumer(name)
                .needing_only_latest(),
            counters: Arc::clone(&status.counters),
            progress: status.progress.clone(),
            pulse: RouterPulse::default(),
            has_warned_of_partition: false.into(),
            has_end: self.until_end,
        });

        let first = router.set_areas(&self.areas).await?;
        Ok(OpenRouter {
            route: RouteWatch::open(&status, &first.first, &self.areas, self.until_end).await?,
            first,
            _questions: QuestionsEnd(status.copy.questions.clone()),
            job: self,
            router,
            status,
        })
    }
}

impl OpenRouter {
    pub(super) async fn run_until(
        self,
        shutdown: impl Future<Output = ()>,
    ) -> Result<Consumed, Fault> {
        let selection = LiveSelection::of(&self.job);
        let shutdown = shutdown.shared();
        let is_at_end = tokio::select! {
            outcome = Box::pin(self.run_and_close(&selection, shutdown.clone())) => outcome?,
            () = self.give_up_after(shutdown) => false,
            never = Box::pin(selection.follow(&self.status.notices)) => match never {},
            never = stall::watch_router(&self.status, &self.router.pulse) => match never {},
            never = self.refuse_questions() => match never {},
            never = Box::pin(self.route.follow(&selection)) => match never {},
            never = self.route.follow_router().boxed(), if !self.job.until_end => match never {},
        };

        Box::pin(self.route.close(&selection)).await?;
        Ok(Consumed {
            interrupted: !is_at_end && self.job.until_end,
            ..self.status.now()
        })
    }

    async fn run_and_close(
        &self,
        selection: &LiveSelection,
        shutdown: impl Future<Output = ()> + Clone,
    ) -> Result<bool, Fault> {
        let outcome = Box::pin(self.run(selection, shutdown)).await;
        let router = Arc::clone(&self.router);
        blocking(move || {
            router.writer.close();
            Ok(())
        })
        .await?;
        outcome
    }

    /// Completes when a shutdown takes too long. The broker aborts a transaction that stays open.
    async fn give_up_after(&self, shutdown: impl Future<Output = ()>) {
        shutdown.await;
        tokio::time::sleep(STOPPING_TIME).await;
        self.status.notices.give(Notice::Routing {
            cause: format!(
                "stopping without an answer of the brokers after {} s; the next router sends what was not committed",
                STOPPING_TIME.as_secs()
            ),
        });
    }

    /// Starts one run after the other. Returns whether the last one has reached the end of the topic.
    async fn run(
        &self,
        selection: &LiveSelection,
        shutdown: impl Future<Output = ()> + Clone,
    ) -> Result<bool, Fault> {
        let mut open_transaction = None;
        if self.job.until_end {
            let waiting = self.route.wait_for_writers(&self.router.source.kafka);
            open_transaction = tokio::select! {
                open = waiting => open?,
                () = shutdown.clone() => return Ok(false),
            };
        }

        let mut run = Arc::clone(&self.first);
        let mut job_areas = Arc::clone(&self.job.areas);
        loop {
            *self.status.copy.regional_topics.lock() = run.topic_names();
            let mut is_reloaded = false;
            let stop = async {
                tokio::select! {
                    () = shutdown.clone() => {}
                    () = self.explain_waiting() => {}
                    () = self.wait_for_reload(selection, &run, &mut job_areas) => is_reloaded = true,
                }
            };
            if run.run_until(stop).await? {
                tokio::select! {
                    () = run.keep_snapshots().boxed() => {}
                    () = shutdown.clone() => {}
                }
                // A transaction that has stayed open hides records, so the job fails after routing
                // the rest.
                return open_transaction.map_or(Ok(true), Err);
            }

            run = tokio::select! {
                biased;
                () = shutdown.clone() => return Ok(false),
                next_run = self.prepare_with_retries(&run, &job_areas, is_reloaded) => next_run?,
            };
        }
    }

    /// Prepares the run after the `last` one: with the areas of the job if they are reloaded, or else with the stored ones.
    async fn prepare_with_retries(
        &self,
        last: &RouterRun,
        job_areas: &AreaSet,
        mut is_reloaded: bool,
    ) -> Result<Arc<RouterRun>, Fault> {
        let mut failures = 0;
        loop {
            let next_run = if is_reloaded {
                self.router.set_areas(job_areas).boxed().await
            } else {
                self.router.adopt_areas(last, job_areas).boxed().await
            };

            match next_run {
                Err(fault) if is_reloaded && fault.kind != FaultKind::Unavailable => {
                    self.refuse_reload(&fault);
                    is_reloaded = false;
                }
                // Any first fault can come from a further topic that was deleted while it was opened.
                Err(fault) if failures == 0 || self.router.outlives(&fault, failures) => {
                    failures += 1;
                    telemetry::retried("start the consumer again", &fault, failures);
                    tokio::time::sleep(pause(failures, &self.job.settings.retry)).await;
                }
                next_run => return next_run,
            }
        }
    }

    /// Keeps the areas of the job up to date, until it gets some that differ from those of a run, and that can be routed.
    async fn wait_for_reload(
        &self,
        selection: &LiveSelection,
        run: &RouterRun,
        job_areas: &mut Arc<AreaSet>,
    ) {
        loop {
            let areas = selection.areas.now();
            // A file that is saved unchanged counts too, because the run can have adopted other areas.
            if selection.differs_from(job_areas) || !std::ptr::eq(areas.all(), job_areas.all()) {
                let is_set = run.has_areas(&areas).await;
                *job_areas = areas;
                match self
                    .job
                    .check_routes(&self.router.source.pattern, job_areas)
                {
                    Ok(()) if is_set => {}
                    Ok(()) => return,
                    Err(fault) => self.refuse_reload(&fault),
                }
            }
            selection.changed.notified().await;
        }
    }

    fn refuse_reload(&self, fault: &Fault) {
        let cause = fault.one_line();
        self.status.notices.give(Notice::SelectionKept { cause });
    }

    async fn explain_waiting(&self) {
        super::waiting::explain(&self.status).await;
        pending().await
    }

    async fn refuse_questions(&self) -> Infallible {
        let questions = &self.status.copy.questions;
        loop {
            let detail = message!(
                "cannot wait for a router: it keeps no copy; hint: ask a regional consumer, or for the unread records"
            );
            let refusal = Fault::configuration(detail).about(Setting::Sink);
            questions.answer(questions.next().await, Err(refusal));
        }
    }
}
