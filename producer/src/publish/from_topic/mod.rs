//! Publishes the features of a Kafka topic, exactly once from topic to topic.
//!
//! The publisher reads the records in batches. It stores the large bodies of a batch first. Then it
//! writes all envelopes and the offsets of the input in one transaction. After a failure, it
//! continues from the last committed offsets.
//!
//! The order of the records of a partition stays the same.

mod batch;
mod earlier;
mod events;
mod fetch;
mod prefix;
mod recreation;

use std::{
    convert::Infallible,
    future::Future,
    pin::pin,
    sync::{Arc, Once},
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim_common::{
    Fault, FaultKind,
    clock::Stopwatch,
    fault::{FaultAction, RetryState, action_after},
    kafka::{KafkaTopic, TransactionalWriter},
    retention::add_topic,
    stream::{EnvelopeSource as _, IntoSource as _},
    task::blocking,
    telemetry,
};

use tokio::sync::watch;

use super::{DRAIN, PublishReport, Publisher};
use crate::put::Putter;
use earlier::EarlierRecords;
use recreation::InputWatch;

/// Duration of an attempt after which the pauses between retries start again at the shortest one.
const BACKOFF_RESET: Duration = Duration::from_secs(60);

/// Topic with features of another system, and how its records are read.
#[derive(Clone, Debug)]
pub struct FeatureTopic {
    /// The topic, with its consumer group.
    pub topic: KafkaTopic,
    /// URLs of the folders from which bodies may be fetched, such as `s3://bucket/`.
    pub allowed_urls: Vec<String>,
    /// Text before the id of each feature. `{table}` in it stands for the table of a Debezium change event.
    pub id_prefix: String,
    /// Column with the geometry of a row, or those with its x and its y.
    pub geometry_columns: Vec<String>,
    /// Whether the reference systems that the records name are wrong.
    pub ignores_crs: bool,
}

/// State of a run that reads a topic.
struct TopicRun {
    publisher: Publisher,
    input: FeatureTopic,
    watch: InputWatch,
    output: Arc<TransactionalWriter>,
    putter: Arc<Putter>,
    is_stopping: watch::Receiver<bool>,
    /// Warning that the topic has a deletion without an id among named events.
    unnamed_deletion: Once,
    /// Hint on how to read a skipped record again.
    reread_hint: Once,
}

impl Publisher {
    /// Publishes the features of a topic until `shutdown` completes or, if the topic is read
    /// [until its end](KafkaTopic::until_end), to that end.
    ///
    /// `output` must write to the topic of the publisher, and commit the offsets of `input`.
    /// Records that are not features are counted and reported to `on_problem`. They stay in the
    /// input topic.
    ///
    /// # Errors
    /// - [`FaultKind::Configuration`] if the store or a broker refuses a request because of a
    ///   setting.
    /// - [`FaultKind::Fenced`] if another publisher uses the same transactional id.
    pub async fn run_topic(
        self,
        input: FeatureTopic,
        output: TransactionalWriter,
        shutdown: impl Future<Output = ()>,
    ) -> Result<PublishReport, Fault> {
        let started = Stopwatch::start();
        if let Some(topic) = &self.listed_as {
            add_topic(&self.store, topic).await?;
        }
        // An alert sees only the increase of a series that exists.
        metrics::counter!(telemetry::metrics::SKIPPED).increment(0);
        let putter = Putter::new(Arc::clone(&self.store), self.settings.put());
        let (stop, is_stopping) = watch::channel(false);
        let mut run = TopicRun {
            publisher: self,
            watch: InputWatch::open(&input.topic).await?,
            input,
            output: Arc::new(output),
            putter: Arc::new(putter),
            is_stopping,
            unnamed_deletion: Once::new(),
            reread_hint: Once::new(),
        };

        // This future passes the shutdown on to the batch in progress, and never ends itself.
        let shutdown = shutdown.shared();
        let mut stopping = pin!(async {
            shutdown.clone().await;
            stop.send_replace(true);
            std::future::pending::<Infallible>().await
        });

        let mut failures = 0;
        loop {
            let attempt = Stopwatch::start();
            let result = tokio::select! {
                result = run.read_topic(shutdown.clone()) => result,
                never = &mut stopping => match never {},
            };
            let fault = match result {
                Ok(()) => break,
                // A wait that the shutdown interrupts also ends with `Fenced`.
                Err(fault) if fault.kind == FaultKind::Fenced && *run.is_stopping.borrow() => break,
                Err(fault) if fault.kind == FaultKind::Unavailable => fault,
                Err(fault) => return Err(fault),
            };
            if shutdown.peek().is_some() {
                return Err(fault);
            }

            if attempt.elapsed() > BACKOFF_RESET {
                failures = 0;
            }
            failures += 1;
            // The bodies of the failed transaction must not become the bases of later patches.
            if let Some(patcher) = &run.publisher.patcher {
                patcher.forget_bodies();
            }
            telemetry::retried("publish the records of a topic", &fault, failures);
            let state = RetryState {
                failures,
                age: Duration::ZERO,
            };
            let settings = &run.publisher.settings.retry;
            if let FaultAction::Retry(pause) = action_after(fault.kind, state, settings) {
                tokio::time::sleep(pause).await;
            }
        }

        let settings = &run.publisher.settings;
        let counters = &run.publisher.counters;
        Ok(counters.report(&settings.run, started.elapsed().as_secs_f64()))
    }
}

impl TopicRun {
    /// Prepares the writer for an attempt. A recreated input gets a new member, with its own label.
    async fn connect(&mut self) -> Result<(), Fault> {
        let label = self.watch.current_label().await?;
        let output = Arc::clone(&self.output);
        if label == self.watch.label {
            // The source would wait for the offsets of a failed transaction, which this aborts.
            return blocking(move || output.ensure_connected()).await;
        }

        self.input.topic = self.input.topic.clone().with_new_membership();
        let input = self.input.topic.input();
        self.output = Arc::new(blocking(move || output.reopen(input)).await?);
        self.watch.label = label;
        Ok(())
    }

    /// Reads the topic from the committed offsets, until it ends or a batch fails.
    async fn read_topic(&mut self, shutdown: impl Future<Output = ()>) -> Result<(), Fault> {
        let mut shutdown = pin!(shutdown.fuse());
        tokio::select! {
            connected = self.connect() => connected?,
            () = &mut shutdown => return Ok(()),
        }

        let watch = Arc::new(self.watch.clone());
        self.output.membership().label_offsets(watch.label.clone());
        let mut source = self.input.topic.clone().into_source(watch)?;
        let mut earlier = EarlierRecords::default();
        let result = loop {
            let first = tokio::select! {
                biased;
                () = &mut shutdown => {
                    // The stopped source ends its stream, and that ends the loop.
                    source.stop();
                    continue;
                }
                first = source.next() => first,
                fault = self.watch.recreated() => break Err(fault),
            };
            let published = match batch::read(first, &mut source).await {
                Ok(Some(records)) => match self.watch.check().await {
                    Ok(()) => self.publish(records, &mut earlier).await,
                    failed => failed,
                },
                Ok(None) => break Ok(()),
                Err(fault) => Err(fault),
            };
            if published.is_err() {
                break published;
            }
        };
        source.stop();
        source.close(DRAIN).await;
        result
    }
}
