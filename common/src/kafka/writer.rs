//! Kafka writer: an idempotent producer that keeps records in order and waits for every
//! acknowledgement.
//!
//! One task owns the client and the records in flight. Each record gets its result when the client
//! reports it, so a partition without a leader holds up no acknowledgement of another one.
//!
//! After a fatal client error, such as sequence numbers that differ from the broker's, the task creates
//! a new client. It also does that if the topic was recreated. It sends the undelivered records again,
//! in the same order and with the same bytes, so that every event keeps its identity.
//!
//! The writers of a job with many topics share their client. Each still has its own task, so a topic that
//! is stuck holds up no other.
//!
//! A record that has timed out keeps the client. librdkafka then raises the epoch of the producer, so
//! the broker refuses that record if it arrives after a later one of its partition.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use rdkafka::{
    error::KafkaError,
    producer::{Producer, PurgeConfig},
    types::RDKafkaErrorCode as Code,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::{
    KafkaSettings,
    closing::drop_unawaited,
    enqueue::{DeliveryReport, MeasuredProducer, enqueue},
    fault::is_unknown_topic,
    native,
    partitioner::{PARTITION_CHECK_INTERVAL, PartitionCheck},
    pool::ClientPool,
    producer_factory::ProducerFactory,
};
use crate::{
    Fault, FaultKind,
    clock::Stopwatch,
    stream::{EnvelopeWriter, OutgoingRecord, PendingWrite, TopicProperties},
    telemetry,
};

/// Maximum records in flight. [`EnvelopeWriter::send`] waits for a permit.
const IN_FLIGHT_RECORDS: usize = 10_000;

/// Maximum records that wait for the task. A larger batch waits alone.
const QUEUED_RECORDS: usize = 512;

/// Maximum number of consecutive new clients without a delivery in between.
const MAX_REBUILDS: u32 = 5;

/// Time for which records wait for a check of the partitions. They then go on without its result.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Shortest pause after which records are sent without the linger time. The callers of an independent
/// feed pause for less between their acknowledgements, and their records must still share requests.
const QUIET_TIME: Duration = Duration::from_millis(20);

/// Longest time for which the client then ignores its linger time. Its thread polls without pause
/// meanwhile, if further records wait for the first request.
const FLUSH_TIME: Duration = Duration::from_millis(5);

/// Writer that writes records to one topic.
#[derive(Debug)]
pub struct KafkaWriter {
    commands: mpsc::Sender<WriterCommand>,
    permits: Arc<Semaphore>,
    rebuilt: Arc<AtomicU64>,
    topic: TopicProperties,
}

#[derive(Debug)]
enum WriterCommand {
    /// Records with their senders, and their permits for the queue.
    Send(
        Vec<OutgoingRecord>,
        Vec<AcknowledgementSender>,
        OwnedSemaphorePermit,
    ),
    Flush(oneshot::Sender<()>),
}

type AcknowledgementSender = oneshot::Sender<Result<(), Fault>>;

impl KafkaWriter {
    /// Opens a writer for `topic`, which accepts records of up to `message_bytes`. Must be called
    /// within a tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid.
    pub fn open(
        settings: &KafkaSettings,
        topic: &str,
        message_bytes: usize,
    ) -> Result<Self, Fault> {
        let config = settings.producer(message_bytes);
        Self::open_with(settings, topic, message_bytes, config)
    }

    /// Opens a writer like [`KafkaWriter::open`] that compresses records, so that records which
    /// were compressed before still fit.
    ///
    /// # Errors
    /// Returns the same errors as [`KafkaWriter::open`].
    pub fn open_compressing(
        settings: &KafkaSettings,
        topic: &str,
        message_bytes: usize,
    ) -> Result<Self, Fault> {
        let config = settings.compressing_producer(message_bytes);
        Self::open_with(settings, topic, message_bytes, config)
    }

    /// Creates the producer, and spawns the task that owns it. Needs a tokio runtime.
    fn open_with(
        settings: &KafkaSettings,
        topic: &str,
        message_bytes: usize,
        mut config: rdkafka::ClientConfig,
    ) -> Result<Self, Fault> {
        settings.validate()?;
        if settings.shares_producers {
            // The records of one topic must not fill the queue. Each task limits its own.
            config
                .set("queue.buffering.max.messages", i32::MAX.to_string())
                .set("queue.buffering.max.kbytes", i32::MAX.to_string());
        }

        let (report_sender, reports) = mpsc::unbounded_channel();
        let factory = ProducerFactory {
            settings: settings.clone(),
            config,
            topic: topic.to_owned(),
            reports: report_sender,
        };
        let producer = factory.build()?;

        let (commands, received) = mpsc::channel(QUEUED_RECORDS);
        let rebuilt = Arc::new(AtomicU64::new(0));
        let task = ProducerTask {
            factory,
            producer,
            pool: settings.pool().cloned(),
            check: PartitionCheck::default(),
            partitions: None,
            last_send: Stopwatch::start(),
            quiet_time: settings.duration("linger.ms", "0").max(QUIET_TIME),
            reports,
            last_number: 0,
            in_flight: BTreeMap::new(),
            undelivered: BTreeMap::new(),
            rebuilds: 0,
            rebuilt: Arc::clone(&rebuilt),
        };
        tokio::spawn(task.run(received));

        let topic = TopicProperties {
            name: Some(topic.to_owned()),
            cluster: None,
            max_record_bytes: Some(message_bytes),
            retention: None,
            delivery_timeout: settings.delivery_timeout().ok(),
        };
        Ok(Self {
            commands,
            permits: Arc::new(Semaphore::new(QUEUED_RECORDS)),
            rebuilt,
            topic,
        })
    }

    /// Sets how long the topic keeps a record, which a publisher needs to know. Default: unknown.
    #[must_use]
    pub(crate) fn with_retention(mut self, retention: Option<Duration>) -> Self {
        self.topic.retention = retention;
        self
    }

    /// Sets the id of the cluster, under which a publisher registers the topic. Default: unknown.
    #[must_use]
    pub(crate) fn with_cluster(mut self, cluster: Option<String>) -> Self {
        self.topic.cluster = cluster;
        self
    }

    /// Returns how often the writer created a new client, after a fatal client error or for a
    /// recreated topic.
    pub fn rebuilt(&self) -> u64 {
        self.rebuilt.load(Ordering::Relaxed)
    }
}

#[async_trait]
impl EnvelopeWriter for KafkaWriter {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        self.send_together(vec![record]).await.remove(0)
    }

    async fn send_together(&self, records: Vec<OutgoingRecord>) -> Vec<PendingWrite> {
        let (senders, pending) = records.iter().map(|_| PendingWrite::new()).unzip();
        let count = records.len().min(QUEUED_RECORDS) as u32;
        if let Ok(permits) = Arc::clone(&self.permits).acquire_many_owned(count).await {
            // If the task has ended, the pending writes return an error.
            let _ = self
                .commands
                .send(WriterCommand::Send(records, senders, permits))
                .await;
        }
        pending
    }

    async fn flush(&self, within: Duration) -> Result<(), Fault> {
        let (done, flushed) = oneshot::channel();
        let flush = async {
            let _ = self.commands.send(WriterCommand::Flush(done)).await;
            let _ = flushed.await;
        };
        tokio::time::timeout(within, flush).await.map_err(|_| {
            Fault::unavailable(
                "cannot flush: Kafka did not acknowledge all records before the timeout",
            )
        })
    }

    fn topic(&self) -> TopicProperties {
        self.topic.clone()
    }
}

struct UnacknowledgedRecord {
    record: OutgoingRecord,
    sender: AcknowledgementSender,
}

impl UnacknowledgedRecord {
    fn complete(self, result: Result<(), Fault>) {
        // The caller may have stopped waiting.
        let _ = self.sender.send(result);
    }
}

/// The task that owns the client and the records in flight.
struct ProducerTask {
    factory: ProducerFactory,
    producer: Arc<MeasuredProducer>,
    /// The pool of the job. Asking the settings for it costs a system call.
    pool: Option<Arc<ClientPool>>,
    check: PartitionCheck,
    /// Number of partitions when the last record was sent.
    partitions: Option<usize>,
    last_send: Stopwatch,
    /// Pause after which the next records do not wait for others.
    quiet_time: Duration,
    reports: mpsc::UnboundedReceiver<DeliveryReport>,
    /// Each attempt has its own number, so that the report of an earlier client matches no record.
    last_number: usize,
    /// Records that the client has, by their numbers.
    in_flight: BTreeMap<usize, UnacknowledgedRecord>,
    /// Records that wait for a new client, by their numbers.
    undelivered: BTreeMap<usize, UnacknowledgedRecord>,
    /// Number of consecutive new clients without a delivery in between.
    rebuilds: u32,
    rebuilt: Arc<AtomicU64>,
}

impl ProducerTask {
    /// Serves commands and delivery reports until the writer is dropped. Then waits for the records
    /// in flight.
    async fn run(mut self, mut commands: mpsc::Receiver<WriterCommand>) {
        loop {
            let has_capacity = self.in_flight.len() < IN_FLIGHT_RECORDS;
            // An idle writer also checks its topic, so that its next record does not depend on one
            // response.
            let has_sent = self.check.has_run();
            let next_check = async { tokio::time::sleep(PARTITION_CHECK_INTERVAL).await };
            tokio::select! {
                biased;
                Some(report) = self.reports.recv() => self.settle(report).await,
                command = commands.recv(), if has_capacity => match command {
                    Some(WriterCommand::Send(records, senders, permits)) => {
                        // The records have left the queue, so the next caller can have
                        // their permits.
                        drop(permits);
                        self.send_all(records, senders, &commands).await;
                    }
                    Some(WriterCommand::Flush(done)) => {
                        self.settle_all().await;
                        let _ = done.send(());
                    }
                    None => break,
                },
                () = next_check, if has_sent => self.check_topic().await,
            }
        }

        self.settle_all().await;
        drop_unawaited(self.producer);
    }

    /// Sends the records of one command. They skip the linger time if they come after a pause, and no
    /// further command waits.
    async fn send_all(
        &mut self,
        records: Vec<OutgoingRecord>,
        senders: Vec<AcknowledgementSender>,
        commands: &mpsc::Receiver<WriterCommand>,
    ) {
        let was_quiet = self.last_send.elapsed() >= self.quiet_time;
        for (record, sender) in records.into_iter().zip(senders) {
            self.send(UnacknowledgedRecord { record, sender }).await;
        }

        self.last_send = Stopwatch::start();
        if was_quiet && commands.is_empty() {
            self.skip_linger();
        }
    }

    /// Lets the client send its records now. Waiting for more saves requests only on a busy stream.
    fn skip_linger(&self) {
        let producer = Arc::clone(&self.producer);
        tokio::task::spawn_blocking(move || native::flush(&producer, FLUSH_TIME));
    }

    /// Looks for added partitions, and replaces the client if the topic was recreated.
    async fn check_topic(&mut self) {
        // The writer of another topic may have replaced the shared client.
        if self.factory.settings.shares_producers
            && self.in_flight.is_empty()
            && let Ok(current) = self.factory.build()
        {
            self.use_client(current);
        }

        let before = self.check;
        let producer = Arc::clone(&self.producer);
        let topic = self.factory.topic.clone();
        let checking = crate::task::spawn_blocking(move || {
            before.repeat(producer.client(), &topic, CHECK_TIMEOUT)
        });
        self.check = checking.await.unwrap_or(before);

        if self.is_recreated() {
            self.rebuilds = 0;
            // If this fails, `rebuild` gives the error to the records in flight.
            let _ = self.rebuild(&"the topic was recreated").await;
        }
    }

    /// Returns whether the client has known the topic under another id, and so [must be
    /// replaced](PartitionCheck::is_recreated_since).
    fn is_recreated(&self) -> bool {
        let mut known_ids = self.producer.context().topic_ids.lock();
        let topic = self.factory.topic.clone();
        self.check
            .topic_id
            .is_some_and(|id| *known_ids.entry(topic).or_insert(id) != id)
    }

    fn use_client(&mut self, producer: Arc<MeasuredProducer>) {
        if !Arc::ptr_eq(&producer, &self.producer) {
            let old = std::mem::replace(&mut self.producer, producer);
            drop_unawaited(old);
            // Without a known id, the next check does not report a recreated topic for the new client.
            self.check.topic_id = None;
        }
    }

    /// Gives a record to the client. Waits while the client's queue is full, and replaces a client
    /// that has failed. Any other error goes to the record's pending write.
    async fn send(&mut self, unsent: UnacknowledgedRecord) {
        if self.check.is_due() {
            self.check_topic().await;
        }

        // A key moves to another partition only after its earlier records have arrived, and with a
        // later timestamp.
        if self.partitions != self.check.partitions {
            self.settle_all().await;
            tokio::time::sleep(Duration::from_millis(2)).await;
            self.partitions = self.check.partitions;
        }

        loop {
            match self.enqueue(&unsent.record) {
                Ok(number) => {
                    self.in_flight.insert(number, unsent);
                    return;
                }
                Err(error) if error.rdkafka_error_code() == Some(Code::QueueFull) => {
                    // The client's queue is full: wait for a delivery, then try again.
                    if self.in_flight.is_empty() {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    } else {
                        self.settle_next().await;
                    }
                }
                Err(error) if self.needs_new_client(&error) => {
                    if let Err(fault) = self.rebuild(&error).await {
                        return unsent.complete(Err(fault));
                    }
                }
                Err(error) => return unsent.complete(Err(self.factory.fault(&error))),
            }
        }
    }

    /// Gives a record to the client, and returns its number.
    fn enqueue(&mut self, record: &OutgoingRecord) -> Result<usize, KafkaError> {
        self.last_number += 1;
        let address = (self.last_number, self.factory.reports.clone());
        enqueue(&self.producer, &self.factory.topic, address, record)?;
        Ok(self.last_number)
    }

    async fn settle_all(&mut self) {
        while !self.in_flight.is_empty() {
            self.settle_next().await;
        }
    }

    /// Waits for the next report, and settles its record. Checks the topic instead if that takes long.
    async fn settle_next(&mut self) {
        match tokio::time::timeout(PARTITION_CHECK_INTERVAL, self.reports.recv()).await {
            Ok(Some(report)) => self.settle(report).await,
            _ => self.check_topic().await,
        }
    }

    /// Completes the pending write of a record. If only a new client can deliver it, creates one.
    async fn settle(&mut self, (number, result): DeliveryReport) {
        let Some(sent) = self.in_flight.remove(&number) else {
            return;
        };
        match result {
            Ok(position) => {
                self.rebuilds = 0;
                if let Some(pool) = &self.pool {
                    let topic = &self.factory.topic;
                    pool.own_records
                        .add(topic, self.check.topic_id, position, &sent.record);
                }
                sent.complete(Ok(()));
            }
            Err(error) if !has_timed_out(&error) && self.needs_new_client(&error) => {
                self.undelivered.insert(number, sent);
                // If this fails, `rebuild` gives the error to the records in flight.
                let _ = self.rebuild(&error).await;
            }
            Err(error) => sent.complete(Err(self.factory.fault(&error))),
        }
    }

    /// Returns whether a new client can get past an error. One that has lost its topic refuses all
    /// records at once, but a new one waits 30 seconds for the topic to be created again.
    fn needs_new_client(&self, error: &KafkaError) -> bool {
        let has_lost_topic = self.check.topic_id.is_some() && is_unknown_topic(error);
        has_lost_topic || self.producer.client().fatal_error().is_some()
    }

    /// Creates a new client, and sends the undelivered records again in order. If that fails, they
    /// get the error too, and later records try anew.
    async fn rebuild(&mut self, cause: &(impl Display + Sync)) -> Result<(), Fault> {
        let result = self.replace_client(cause).await;
        let undelivered = std::mem::take(&mut self.undelivered).into_values();
        if let Err(fault) = result {
            self.rebuilds = 0;
            for failed in undelivered.chain(std::mem::take(&mut self.in_flight).into_values()) {
                failed.complete(Err(fault.clone()));
            }
            return Err(fault);
        }

        for unsent in undelivered {
            match self.enqueue(&unsent.record) {
                Ok(number) => {
                    self.in_flight.insert(number, unsent);
                }
                Err(error) => unsent.complete(Err(self.factory.fault(&error))),
            }
        }
        Ok(())
    }

    /// Takes the records back from the client, and replaces it after a pause that doubles each
    /// time. Fails if the cause is a wrong configuration, or after too many new clients in a row.
    async fn replace_client(&mut self, cause: &(impl Display + Sync)) -> Result<(), Fault> {
        if let Some((code, _)) = self.producer.client().fatal_error() {
            let fault = self.factory.fault(&KafkaError::Global(code));
            if fault.kind == FaultKind::Configuration {
                return Err(fault);
            }
        }

        self.rebuilds += 1;
        if self.rebuilds > MAX_REBUILDS {
            let detail = message!(
                "cannot write records: the Kafka producer failed {MAX_REBUILDS} times in a row: {cause}"
            );
            return Err(Fault::new(FaultKind::Unavailable, detail));
        }

        self.rebuilt.fetch_add(1, Ordering::Relaxed);
        telemetry::producer_rebuilt(cause, self.in_flight.len() + self.undelivered.len());
        self.purge().await;
        tokio::time::sleep(Duration::from_millis(100 << self.rebuilds)).await;
        self.factory.settings.discard(&self.producer);
        self.use_client(self.factory.build()?);
        Ok(())
    }

    /// Takes all records back from the client. Completes those that were delivered or have timed out.
    async fn purge(&mut self) {
        // A purge would take the records of all topics. Without it, each one is delivered or fails in time.
        if !self.factory.settings.shares_producers {
            self.producer
                .purge(PurgeConfig::default().queue().inflight());
        }
        while !self.in_flight.is_empty()
            && let Some((number, result)) = self.reports.recv().await
        {
            let Some(sent) = self.in_flight.remove(&number) else {
                continue;
            };
            match result {
                Ok(_) => sent.complete(Ok(())),
                Err(error) if has_timed_out(&error) => {
                    sent.complete(Err(self.factory.fault(&error)))
                }
                Err(_) => {
                    self.undelivered.insert(number, sent);
                }
            }
        }
    }
}

/// Returns whether the client has given a record up. Later records of its key may have arrived since, so
/// it must not be sent again.
fn has_timed_out(error: &KafkaError) -> bool {
    error.rdkafka_error_code() == Some(Code::MessageTimedOut)
}
