//! Writer that writes records and commits the offsets of their input in one transaction.

mod delivery;
mod ids;
mod offsets;
mod record;

use std::{collections::BTreeSet, fmt, sync::Arc, thread, time::Duration};

use parking_lot::Mutex;
use rdkafka::{
    ClientConfig, consumer::ConsumerGroupMetadata, error::KafkaError, producer::Producer,
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    fault::{TopicAccess, cannot},
    native,
    partitioner::{PartitionCheck, refresh_often},
    reach::BrokerReach,
    source::Membership,
};
use crate::{Fault, FaultKind, Setting, clock::Stopwatch, stream::PartitionProgress, telemetry};
pub use delivery::DeliveredPosition;
use delivery::{DeliveryReports, RecordAmount, TransactionalProducer};
use ids::TransactionalIds;
pub use offsets::InputTopic;
use offsets::{OffsetRequest, SEND_OFFSETS, is_blocked};
pub use record::TransactionRecord;

/// Default time after which the broker aborts an open transaction, in milliseconds.
const TRANSACTION_MS: &str = "60000";

/// Time for which a new owner tries to end the transaction of the last one. It then waits for the broker.
const FENCING_TIME: Duration = Duration::from_secs(5);

/// Number of ids that are fenced at the same time. Each needs a client.
const FENCED_AT_ONCE: usize = 16;

/// Timeout of each step of a transaction.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// Additional time to wait for a step, because the client library can exceed the timeout of the
/// step.
const OVERTIME: Duration = Duration::from_secs(5);

/// Default maximum size of a batch of records, in bytes. The client sends each batch in one
/// request.
const BATCH_BYTES: usize = 1_000_000;

/// Default maximum number of records in a batch. Small records reach [`BATCH_BYTES`] late, because
/// the client does not count their headers. This limit sends them while others are still built.
const BATCH_RECORDS: usize = 2_500;

/// Maximum number of attempts to commit one transaction. A retry is safe: the broker commits it
/// once.
const COMMIT_ATTEMPTS: u32 = 4;

/// Writer that writes records to one topic in transactions.
///
/// Only one writer can use a transactional id. Opening another with the same id fences the first.
pub struct TransactionalWriter {
    settings: KafkaSettings,
    topic: String,
    /// Whether each record names its topic. `topic` then only stands for them in errors.
    has_many_topics: bool,
    message_bytes: usize,
    ids: Mutex<TransactionalIds>,
    /// Whether no other process can have the transactional id. A fenced writer then connects again.
    outlives_fences: bool,
    input: InputTopic,
    /// `None` while disconnected: after [`Self::close`], or after a failure that the producer
    /// cannot recover from.
    producer: Mutex<Option<Arc<TransactionalProducer>>>,
    /// Records that can remain in unfilled batches, summed over the partitions.
    last_batches: Mutex<RecordAmount>,
    check: Mutex<PartitionCheck>,
}

impl TransactionalWriter {
    /// Opens a writer for `topic`, which accepts records of up to `message_bytes`. Connects and
    /// fences the previous producer with the same transactional id. Blocks.
    ///
    /// Each group member needs its own transactional id and must keep it across restarts.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid or no broker answers.
    pub fn open(
        settings: &KafkaSettings,
        topic: &str,
        message_bytes: usize,
        transactional_id: &str,
        input: InputTopic,
    ) -> Result<Self, Fault> {
        Self::new(settings, topic, message_bytes, transactional_id, input).opened()
    }

    /// Opens a writer whose records [name their topics](TransactionRecord::for_topic). `topics` stands for these in errors.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn for_topics(
        settings: &KafkaSettings,
        topics: &str,
        message_bytes: usize,
        transactional_id: &str,
        input: InputTopic,
    ) -> Result<Self, Fault> {
        let mut writer = Self::new(settings, topics, message_bytes, transactional_id, input);
        writer.has_many_topics = true;
        writer.opened()
    }

    fn new(
        settings: &KafkaSettings,
        topic: &str,
        message_bytes: usize,
        transactional_id: &str,
        input: InputTopic,
    ) -> Self {
        Self {
            topic: topic.to_owned(),
            settings: settings.clone(),
            has_many_topics: false,
            message_bytes,
            ids: Mutex::new(TransactionalIds::new(transactional_id)),
            outlives_fences: false,
            input,
            producer: Mutex::new(None),
            last_batches: Mutex::default(),
            check: Mutex::default(),
        }
    }

    fn opened(self) -> Result<Self, Fault> {
        self.settings.validate()?;
        self.input.membership.be_transactional();
        self.ensure_connected()?;
        Ok(self)
    }

    /// Lets the writer use the id `PREFIX` + `PARTITION` for one of its [partitions](Self::set_partitions).
    #[must_use]
    pub fn with_ids_of_partitions(mut self, prefix: String) -> Self {
        self.ids.lock().follow_partitions(prefix);
        // No other process can have such an id. Each fence then follows from an outage, such as one
        // that has delayed a request of an earlier producer.
        self.outlives_fences = true;
        self
    }

    /// Tells such a writer which partitions its member has now.
    pub fn set_partitions(&self, owned: &BTreeSet<i32>) {
        self.ids.lock().choose(owned);
    }

    /// Lets the broker abort what the last owners of some partitions have left open. Blocks.
    pub fn fence_owners(&self, gained: &[i32]) {
        for partitions in gained.chunks(FENCED_AT_ONCE) {
            thread::scope(|scope| {
                for partition in partitions {
                    if let Some(id) = self.ids.lock().of_partition(*partition) {
                        scope.spawn(move || self.fence(&id));
                    }
                }
            });
        }
    }

    /// Lets the broker abort the open transaction of an id. Blocks.
    fn fence(&self, id: &str) {
        if let Err(fault) = self.initialize(id, FENCING_TIME) {
            telemetry::minor_failure("abort a transaction", &fault);
        }
    }

    /// Returns the membership whose offsets are committed.
    pub fn membership(&self) -> &Membership {
        &self.input.membership
    }

    /// Writes records and commits the input offsets in one transaction. Returns the position of
    /// each record after the commit. Blocks.
    ///
    /// Sends the first records while the iterator still builds the next ones.
    ///
    /// # Errors
    /// - [`FaultKind::Fenced`]: another producer uses the transactional id.
    /// - [`FaultKind::Unavailable`]: the outcome is unknown. The transaction may or may not be
    ///   committed; a reader of committed records can find out.
    pub fn write<'a>(
        &self,
        records: impl IntoIterator<Item = impl Into<TransactionRecord<'a>>>,
        progress: &[PartitionProgress],
    ) -> Result<Vec<DeliveredPosition>, Fault> {
        let mut slot = self.producer.lock();
        // Read the group generation before checking for revocation. If the partitions are still
        // assigned afterwards, this member owned them in that generation. The broker rejects the
        // offsets of an older generation.
        let member = self.input.membership.metadata();
        if progress
            .iter()
            .any(|progress| progress.assignment.is_revoked())
        {
            return Err(Fault::unavailable(
                "cannot begin a transaction: an input partition was revoked",
            ));
        }

        if slot.as_ref().is_some_and(|producer| {
            producer.context().reach.has_lost_coordinator() || self.is_recreated(producer)
        }) {
            *slot = None;
        }
        let producer = self.connected(slot.take())?;

        let timeout = self.timeout();
        let started = Stopwatch::start();
        let records = records.into_iter().map(Into::into);
        let written = self.transact(&producer, records, progress, member);

        // Keep a producer that can abort its transaction. Otherwise drop it: the next write
        // connects a new one, and the broker aborts the open transaction.
        if let Err(fault) = &written {
            let is_fenced = fault.kind == FaultKind::Fenced;
            // The broker also fences a producer whose transaction it has aborted after the timeout.
            // Only a router goes on: other writers share their id with their successors by default.
            if self.has_many_topics && is_fenced && started.elapsed() >= timeout {
                return Err(Fault::unavailable(message!(
                    "cannot commit a transaction: the broker has aborted it after {} s; hint: check the network and the brokers",
                    timeout.as_secs()
                )));
            }
            // Neither a fenced producer can abort, nor one that still sends offsets.
            if is_fenced || is_blocked(&producer) {
                return written;
            }

            if let Err(error) = producer.abort_transaction(STEP_TIMEOUT) {
                // A failed write of a record does not say that the transactional id is fenced. A
                // new producer would then fence the process that uses it now.
                let abort_fault = self.fault_for("abort a transaction", &error);
                if abort_fault.kind == FaultKind::Fenced && started.elapsed() < timeout {
                    return Err(abort_fault);
                }
                return written;
            }
        }

        *slot = Some(producer);
        written
    }

    /// Looks for added partitions, if that is due. Returns whether the topic has another id than the
    /// producer has known. A router compares the ids of its topics itself.
    fn is_recreated(&self, producer: &TransactionalProducer) -> bool {
        let mut check = self.check.lock();
        let earlier = *check;
        if !self.has_many_topics && check.is_due() {
            *check = check.repeat(producer.client(), &self.topic, STEP_TIMEOUT / 2);
        }
        check.is_recreated_since(&earlier)
    }

    /// Closes the producer, and opens a writer with the same id for another input. Blocks.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn reopen(&self, input: InputTopic) -> Result<Self, Fault> {
        self.close();
        Self::open(
            &self.settings,
            &self.topic,
            self.message_bytes,
            &self.id(),
            input,
        )
    }

    /// Connects a producer if there is none. The broker then aborts a transaction that the last
    /// producer has not ended. Blocks.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn ensure_connected(&self) -> Result<(), Fault> {
        let mut slot = self.producer.lock();
        *slot = Some(self.connected(slot.take())?);
        Ok(())
    }

    /// Closes the producer. A later [`Self::write`] connects a new one. Blocks.
    pub fn close(&self) {
        drop(self.producer.lock().take());
    }

    /// Closes the producer, even if another thread hangs in a transaction, as when one of its topics
    /// was deleted. That transaction then fails. Blocks.
    pub fn abandon(&self) {
        // A second producer with the same id fences the first, and the broker aborts its transaction.
        let hangs = self.producer.try_lock_for(OVERTIME).is_none();
        if hangs && let Err(fault) = self.connect() {
            telemetry::minor_failure("abort a transaction", &fault);
        }
        self.close();
    }

    fn id(&self) -> String {
        self.ids.lock().used()
    }

    fn timeout(&self) -> Duration {
        self.settings
            .duration("transaction.timeout.ms", TRANSACTION_MS)
    }

    /// Returns the producer for the next transaction: the `last` one, if that still fits.
    fn connected(
        &self,
        last: Option<Arc<TransactionalProducer>>,
    ) -> Result<Arc<TransactionalProducer>, Fault> {
        // Only a producer with the same id ends a transaction whose outcome is unknown.
        let producer = match last {
            Some(producer) => producer,
            None => self.connect()?,
        };
        if self.ids.lock().switch() {
            return self.connect();
        }
        Ok(producer)
    }

    /// Returns the configuration of a producer with this transactional id. Its socket timeout,
    /// linger time and delivery timeout do not exceed the timeout of a transaction.
    fn config(&self, id: &str) -> ClientConfig {
        let mut config = self.settings.producer(self.message_bytes);
        config
            .set("batch.size", BATCH_BYTES.to_string())
            .set("batch.num.messages", BATCH_RECORDS.to_string())
            // The end of a transaction sends the last records at once, so larger batches cost no
            // time. Records that wait for longer cost much processor time, see
            // `KafkaSettings::producer`.
            .set("linger.ms", "1000")
            // The broker refuses a new transaction until the markers of the last one are written.
            // The client retries after this pause. Its default is 100 ms.
            .set("retry.backoff.ms", "10")
            .set("transaction.timeout.ms", TRANSACTION_MS);
        let mut config = self.settings.finish(config);

        // librdkafka rejects a wait that outlasts the transaction, and a linger time that outlasts the delivery.
        let timeout = self.timeout();
        for (name, longest) in [("socket.timeout.ms", timeout), ("linger.ms", timeout / 2)] {
            let given = config.get(name).and_then(|text| text.trim().parse().ok());
            if given > Some(longest.as_millis()) {
                config.set(name, longest.as_millis().to_string());
            }
        }

        let delivery = timeout * 5 / 6;
        config
            .set("transactional.id", id)
            .set("message.timeout.ms", delivery.as_millis().to_string());
        if self.has_many_topics {
            // Only the client itself can ask for all its topics in one request. The router resyncs
            // a topic that has new partitions, so the moment of the change does not matter.
            refresh_often(&mut config);
        }
        config
    }

    /// Returns a new producer. The broker fences all earlier ones with its id.
    fn initialize(&self, id: &str, timeout: Duration) -> Result<TransactionalProducer, Fault> {
        let producer: TransactionalProducer = self
            .config(id)
            .create_with_context(DeliveryReports::new(BrokerReach::of(&self.settings)))?;
        producer
            .init_transactions(timeout)
            .map_err(|error| self.fault_for("initialize transactions", &error))?;
        Ok(producer)
    }

    /// Returns a new producer with the current id, and notes how much its unfilled batches can hold.
    fn connect(&self) -> Result<Arc<TransactionalProducer>, Fault> {
        let id = self.id();
        let producer = self.initialize(&id, STEP_TIMEOUT)?;
        if self.has_many_topics {
            // Each of their partitions can have an unfilled batch.
            *self.last_batches.lock() = RecordAmount {
                records: usize::MAX,
                bytes: usize::MAX,
            };
            return Ok(Arc::new(producer));
        }

        // Later checks compare the topic's id with this one, to find a recreated topic.
        *self.check.lock() =
            PartitionCheck::default().repeat(producer.client(), &self.topic, STEP_TIMEOUT);
        let metadata = producer
            .client()
            .fetch_metadata(Some(&self.topic), STEP_TIMEOUT)?;
        let partitions = metadata
            .topics()
            .iter()
            .map(|topic| topic.partitions().len())
            .sum::<usize>()
            .max(1);

        let config = self.config(&id);
        let limit = |name| config.get(name).and_then(|text| text.parse().ok());
        *self.last_batches.lock() = RecordAmount {
            records: partitions * limit("batch.num.messages").unwrap_or(BATCH_RECORDS),
            bytes: partitions * limit("batch.size").unwrap_or(BATCH_BYTES),
        };
        Ok(Arc::new(producer))
    }

    /// Runs one transaction from its beginning to its commit. The caller aborts it after an error.
    fn transact<'a>(
        &self,
        producer: &Arc<TransactionalProducer>,
        records: impl Iterator<Item = TransactionRecord<'a>>,
        progress: &[PartitionProgress],
        member: Option<ConsumerGroupMetadata>,
    ) -> Result<Vec<DeliveredPosition>, Fault> {
        // Removes the reports of an aborted transaction.
        producer.context().take(0);
        producer
            .begin_transaction()
            .map_err(|error| self.fault_for("begin a transaction", &error))?;

        let offsets = match member {
            Some(member) if !progress.is_empty() => Some(OffsetRequest::start(
                producer,
                &self.input,
                progress,
                member,
                STEP_TIMEOUT,
            )?),
            _ => None,
        };
        let enqueued = self.enqueue_all(producer, records);
        // Wait even if a record failed: the client cannot abort a transaction while it sends
        // offsets. Return their error first, because only it can say that the producer is fenced.
        if let Some(offsets) = offsets {
            self.wait_for(offsets)?;
        }
        let total = enqueued?;

        self.deliver(producer, total);
        self.commit(producer)?;
        Ok(producer.context().take(total.records))
    }

    /// Passes all records to the client, and returns their amount.
    fn enqueue_all<'a>(
        &self,
        producer: &TransactionalProducer,
        records: impl Iterator<Item = TransactionRecord<'a>>,
    ) -> Result<RecordAmount, Fault> {
        let mut total = RecordAmount::default();
        for mut record in records {
            total.bytes += record.content_bytes();
            let mut outgoing = record.for_client(&self.topic, total.records);
            total.records += 1;
            while let Err((error, returned)) = producer.send(outgoing) {
                if error != KafkaError::MessageProduction(Code::QueueFull) {
                    return Err(self.fault_for("write a record", &error));
                }
                // The records in the full queue may not fill a batch, so send them now.
                native::flush(producer, Duration::from_millis(5));
                outgoing = returned;
            }
        }
        Ok(total)
    }

    /// Waits until the offsets are part of the transaction.
    fn wait_for(&self, offsets: OffsetRequest) -> Result<(), Fault> {
        match offsets.wait(STEP_TIMEOUT + OVERTIME) {
            Some(Ok(())) => Ok(()),
            Some(Err(error)) => Err(self.fault_for(SEND_OFFSETS, &error)),
            None => Err(Fault::unavailable(message!(
                "cannot {SEND_OFFSETS}: the coordinator of the consumer group does not answer"
            ))),
        }
    }

    /// Waits for the delivery of all records. The commit reports failures.
    fn deliver(&self, producer: &TransactionalProducer, total: RecordAmount) {
        // The client sends full batches by itself. During a flush, its thread polls without pause,
        // so wait until only the last batch of each partition can be left.
        let last_batches = *self.last_batches.lock();
        let in_full_batches = RecordAmount {
            records: total.records.saturating_sub(last_batches.records),
            bytes: total.bytes.saturating_sub(last_batches.bytes),
        };
        let waiting = Stopwatch::start();
        producer.context().wait_for(in_full_batches, STEP_TIMEOUT);
        native::flush(producer, STEP_TIMEOUT.saturating_sub(waiting.elapsed()));
    }

    fn commit(&self, producer: &TransactionalProducer) -> Result<(), Fault> {
        let mut failures = 0;
        loop {
            let Err(error) = producer.commit_transaction(STEP_TIMEOUT) else {
                return Ok(());
            };
            failures += 1;
            let fault = self.fault_for("commit a transaction", &error);
            let is_retriable =
                matches!(&error, KafkaError::Transaction(cause) if cause.is_retriable());
            if !is_retriable || failures >= COMMIT_ATTEMPTS {
                return Err(fault);
            }
            telemetry::retried("commit a transaction", &fault, failures);
        }
    }

    /// Converts an error of a step of a transaction to a fault. `what` names the step.
    fn fault_for(&self, what: &str, error: &KafkaError) -> Fault {
        let mut access = TopicAccess::to("Write", &self.topic);
        let id = self.id();
        access.transactional_id = Some(&id);
        let fault = access.fault(error);

        match error {
            KafkaError::Transaction(cause) if is_fencing(cause.code()) && !self.outlives_fences => {
                let advice = "another process uses the same id (give each its own), or \
                    this process stalled for longer than the \
                    transaction timeout (restart it)";
                let detail = message!(
                    "cannot {what}: transactional id {id:?} is fenced ({}); {advice}",
                    fault.message
                );
                Fault::new(FaultKind::Fenced, detail)
                    .caused_by(&fault)
                    .about(Setting::TransactionalId)
                    .about(Setting::SourceTransactionalId)
            }
            // The offsets are those of a lost session. If another process has the same
            // `group.instance.id`, the source reports that.
            KafkaError::Transaction(cause) if cause.code() == Code::FencedInstanceId => {
                Fault::unavailable(message!(
                    "cannot {what}: the session in the group has ended"
                ))
            }
            _ => cannot(what, &fault),
        }
    }
}

/// Returns whether an error says that the broker has fenced the producer.
fn is_fencing(code: Code) -> bool {
    matches!(
        code,
        Code::Fenced | Code::ProducerFenced | Code::InvalidProducerEpoch
    )
}

impl fmt::Debug for TransactionalWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionalWriter")
            .field("topic", &self.topic)
            .field("transactional_id", &self.id())
            .finish_non_exhaustive()
    }
}
