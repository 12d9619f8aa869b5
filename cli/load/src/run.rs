//! Runs a load test: paces the events, waits for the sink, and makes the report.

use std::{
    convert::Infallible,
    future::Future,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Clock as _, Fault, Timestamp,
    clock::{Stopwatch, SystemClock},
    store::Store,
    stream::EnvelopeWriter,
};
use geoclaim_consumer::{areas::AreaSet, ledger::LedgerReader};
use geoclaim_producer::{EventOrder, PublishSettings, Publisher, Source};
use tokio::sync::mpsc;

use crate::{
    ahead::{EventsAhead, ahead},
    check::{CheckedSink, check},
    deletions::{Deletion, send_all},
    latency::{follow, of_small_events, summarize},
    recording::RecordingWriter,
    report::LoadReport,
    sent::{EventTables, ExpectedState, LoadProgress, PlannedEvent, SentEvents},
    synthetic::{EventKind, EventMix, EventStream, FixedProperties},
};

/// Interval at which a waiting test checks whether it can continue.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Settings of a load test.
#[derive(Clone, Debug)]
pub struct LoadSettings {
    /// Prefix of the feature ids. Tests with different prefixes can use one topic at the same time.
    pub run: String,
    /// Events per second; `None` sends them as fast as possible.
    pub rate: Option<f64>,
    /// How long events are sent.
    pub duration: Duration,
    /// Mix of events.
    pub mix: EventMix,
    /// Areas of the consumers.
    pub areas: Arc<AreaSet>,
    /// Time without a new event in the sink after which the test stops waiting.
    pub catch_up_timeout: Duration,
    /// Settings of the publisher. The test sets the run and the version.
    pub publish: PublishSettings,
}

/// Load test that publishes events and reads the ledger of a sink.
#[derive(Debug)]
pub struct LoadTest {
    publisher: LoadPublisher,
    /// Name of the consumer in the ledger.
    consumer: String,
    ledger: Box<dyn LedgerReader>,
    checked: Vec<CheckedSink>,
}

impl LoadTest {
    /// Creates a test that finds the events of `publisher` in `ledger`, under the name `consumer`.
    pub fn new(publisher: LoadPublisher, consumer: String, ledger: Box<dyn LedgerReader>) -> Self {
        Self {
            publisher,
            consumer,
            ledger,
            checked: Vec::new(),
        }
    }

    /// Adds a sink to the check. Several copies need [`Self::check_regions`].
    pub fn check_sink(&mut self, sink: CheckedSink) {
        self.checked.push(sink);
    }

    /// Says whether a router is in front of the consumers. It passes no late event on.
    pub fn set_router(&self, has_router: bool) {
        self.publisher.events.tables().has_router = has_router;
    }

    /// Lets the check judge each copy by its own area, whose id is the name of its consumer.
    pub fn check_regions(&mut self, regions: AreaSet) {
        self.publisher.regions = Some(Arc::new(regions));
    }

    /// Returns a function that reads the progress while the test runs.
    pub fn progress(&self) -> impl Fn() -> LoadProgress + Send + use<> {
        self.publisher.progress()
    }

    /// Publishes events for the set duration or until `shutdown` completes, waits until the sink
    /// has recorded them, awaits `drained`, and checks the sink. `failure` ends the test, for
    /// example because a consumer has ended.
    ///
    /// # Errors
    /// Returns an error if the publisher stops, if the sink cannot be read, or the result of
    /// `failure`.
    pub async fn run_until(
        self,
        store: Store,
        topic: Arc<dyn EnvelopeWriter>,
        shutdown: impl Future<Output = ()>,
        failure: impl Future<Output = Fault>,
        drained: impl Future<Output = Result<(), Fault>>,
    ) -> Result<LoadReport, Fault> {
        let mut ended = tokio::select! {
            ended = self.measure(store, topic, shutdown, drained) => ended,
            fault = failure => Err(fault),
        };
        for sink in &self.checked {
            // Remove the trigger also after an error.
            let removed = sink.writes.remove().await;
            ended = ended.and_then(|report| removed.map(|()| report));
        }
        ended
    }

    async fn measure(
        &self,
        store: Store,
        topic: Arc<dyn EnvelopeWriter>,
        shutdown: impl Future<Output = ()>,
        drained: impl Future<Output = Result<(), Fault>>,
    ) -> Result<LoadReport, Fault> {
        let consumer = &self.consumer;
        let ledger = &self.ledger;
        let mut following = pin!(follow(
            ledger.as_ref(),
            consumer,
            Arc::clone(&self.publisher.events)
        ));
        let mut report = LoadReport::default();
        let started = SystemClock.now();

        let publishing = self
            .publisher
            .publish(store, topic, started, shutdown, &mut report);
        tokio::select! {
            published = publishing => published?,
            fault = &mut following => return Err(fault),
        }
        tokio::select! {
            () = self.settle() => {}
            fault = &mut following => return Err(fault),
        }

        let tables = std::mem::take(&mut *self.publisher.events.tables());
        self.summarize(&tables, started, &mut report);
        drained.await?;
        if !self.checked.is_empty() {
            let fleet = self.publisher.regions.is_some().then_some(ledger.as_ref());
            report.set_differences(
                check(&tables, &self.publisher.settings.run, &self.checked, fleet).await?,
            );
        }
        Ok(report)
    }

    /// Waits until the sink has recorded all events, or records no more.
    async fn settle(&self) {
        let mut waiting = Stopwatch::start();
        let mut before = 0;
        loop {
            let LoadProgress {
                applied, awaited, ..
            } = self.publisher.events.tables().progress;
            if awaited == 0 || waiting.elapsed() > self.publisher.settings.catch_up_timeout {
                return;
            }
            if applied > before {
                waiting = Stopwatch::start();
                before = applied;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    fn summarize(&self, tables: &EventTables, started: Timestamp, report: &mut LoadReport) {
        let acknowledged = tables.sent.values().filter(|event| event.is_acknowledged);
        let expected = acknowledged.clone().filter(|event| event.is_expected());
        let recorded = expected.clone().filter(|event| event.recorded.is_some());
        let (latencies, seconds) = summarize(tables, started);
        let last = recorded.clone().filter_map(|event| event.recorded).max();
        let consume_seconds = last.map_or(0.0, |last| last.since(started).as_secs_f64());
        let stored_bytes: u64 = recorded.clone().map(|event| event.planned.bytes).sum();

        report.run.clone_from(&self.publisher.settings.run);
        report.sent = tables.sent.len() as u64;
        report.acknowledged = acknowledged.count() as u64;
        report.expected = expected.count() as u64;
        report.applied = recorded.count() as u64;
        report.lost = report.expected - report.applied;
        report.consume_seconds = consume_seconds;
        if consume_seconds > 0.0 {
            report.consume_events_per_second = report.acknowledged as f64 / consume_seconds;
            report.consume_megabytes_per_second = stored_bytes as f64 / 1e6 / consume_seconds;
        }
        report.set_latencies(&latencies);
        report.small_p99_ms = of_small_events(tables).percentile(99.0);
        report.seconds = seconds;
    }
}

/// Publisher of the synthetic events of a test.
#[derive(Debug)]
pub struct LoadPublisher {
    pub(crate) settings: LoadSettings,
    order: EventOrder,
    properties: FixedProperties,
    regions: Option<Arc<AreaSet>>,
    events: Arc<SentEvents>,
}

impl LoadPublisher {
    /// Creates a publisher. Each feature also gets the members of `properties`, a JSON object.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Configuration`] if the mix, the rate or the properties are
    /// impossible.
    pub fn new(
        settings: LoadSettings,
        order: EventOrder,
        properties: Option<&str>,
    ) -> Result<Self, Fault> {
        settings.mix.validate()?;
        if settings
            .rate
            .is_some_and(|rate| !rate.is_finite() || rate <= 0.0)
        {
            return Err(Fault::configuration(message!(
                "cannot start the load test: the rate is not above 0; hint: raise it"
            )));
        }

        Ok(Self {
            settings,
            order,
            properties: properties.unwrap_or("{}").parse()?,
            regions: None,
            events: Arc::default(),
        })
    }

    /// Returns a function that reads the progress while the test runs.
    pub fn progress(&self) -> impl Fn() -> LoadProgress + Send + use<> {
        let events = Arc::clone(&self.events);
        move || events.tables().progress
    }

    pub(crate) async fn publish(
        &self,
        store: Store,
        topic: Arc<dyn EnvelopeWriter>,
        started: Timestamp,
        shutdown: impl Future<Output = ()>,
        report: &mut LoadReport,
    ) -> Result<(), Fault> {
        let LoadSettings {
            run, mix, areas, ..
        } = &self.settings;
        let events = Arc::clone(&self.events);
        let seed = mix.seed;
        let writer = Arc::new(RecordingWriter::new(topic, events, mix.duplicates, seed));
        let settings = PublishSettings {
            run: run.clone(),
            version_property: Some("version".to_owned()),
            ..self.settings.publish.clone()
        };
        let publisher = Publisher::builder(store, Arc::clone(&writer) as _)
            .settings(settings)
            .order(self.order)
            // No later run has this name, so the store need not keep its history.
            .history(geoclaim_producer::RunHistory::new(run))
            .build()?;

        let (deletions, sent_deletions) = mpsc::unbounded_channel();
        let deleting = tokio::spawn(send_all(writer, sent_deletions));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let source = PacedEvents {
            stream: ahead(
                EventStream::new(mix.clone(), run, Arc::clone(areas))
                    .properties(self.properties.clone()),
                self.regions.clone(),
            ),
            settings: self.settings.clone(),
            clock: Stopwatch::start(),
            started,
            count: 0,
            events: Arc::clone(&self.events),
            deletions,
            is_stopped: Arc::clone(&is_stopped),
        };

        let publishing = Stopwatch::start();
        // Stop only the source, so that the publisher finishes the events in flight.
        let stopping = async {
            shutdown.await;
            is_stopped.store(true, Ordering::Release);
            std::future::pending::<Infallible>().await
        };
        let published = tokio::select! {
            published = publisher.run(source) => published?,
            never = stopping => match never {},
        };
        let _ = deleting.await;

        report.rejected = published.rejected;
        report.failed = published.failed;
        report.publish_seconds = publishing.elapsed().as_secs_f64();
        report.publish_events_per_second = published.published as f64 / report.publish_seconds;
        report.publish_megabytes_per_second =
            published.bytes_read as f64 / 1e6 / report.publish_seconds;
        Ok(())
    }
}

/// Iterator that gives the publisher each event when it is due. Deletions go to a channel.
struct PacedEvents {
    stream: EventsAhead,
    settings: LoadSettings,
    clock: Stopwatch,
    started: Timestamp,
    count: u64,
    events: Arc<SentEvents>,
    deletions: mpsc::UnboundedSender<Deletion>,
    is_stopped: Arc<AtomicBool>,
}

impl PacedEvents {
    /// Waits for the next event. Returns when it was due, or `None` at the end of the test.
    fn wait(&mut self) -> Option<Timestamp> {
        let due = match self.settings.rate {
            Some(rate) => Duration::from_secs_f64(self.count as f64 / rate),
            None => self.clock.elapsed(),
        };
        self.count += 1;

        while !self.is_stopped.load(Ordering::Acquire) && due < self.settings.duration {
            let left = due.saturating_sub(self.clock.elapsed());
            if left.is_zero() {
                return Some(self.started.after(due));
            }
            std::thread::sleep(left.min(CHECK_INTERVAL));
        }
        None
    }
}

impl Iterator for PacedEvents {
    type Item = Source;

    fn next(&mut self) -> Option<Source> {
        loop {
            let due = self.wait()?;
            let (event, regions) = self.stream.next()?;
            let feature = event.feature;
            let version = event.version;
            let plan = |expected, bytes| {
                self.events.plan(
                    feature,
                    version,
                    PlannedEvent {
                        due,
                        expected,
                        bytes,
                        regions,
                    },
                );
            };

            let body = match event.kind {
                EventKind::Broken(body) => body,
                EventKind::State { body, is_inside } => {
                    let expected = if is_inside {
                        ExpectedState::Held
                    } else {
                        ExpectedState::Absent
                    };
                    plan(expected, body.len() as u64);
                    body
                }
                EventKind::Deletion => {
                    plan(ExpectedState::Absent, 0);
                    let run = &self.settings.run;
                    let _ = self.deletions.send(Deletion {
                        feature_id: format!("{run}-{feature}"),
                        event_id: format!("{run}-{feature}-{version}-deleted"),
                        version,
                    });
                    continue;
                }
            };
            return Some(Source::bytes("synthetic", body));
        }
    }
}
