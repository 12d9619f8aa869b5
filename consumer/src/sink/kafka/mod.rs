//! Sink that writes to another Kafka topic. The output records and the progress of the input commit
//! in one transaction.
//!
//! Each effect becomes one record, with the feature's id as its key. The header `geoclaim.ledger`
//! contains the event and the position of its input record. The output topic is its own ledger. The
//! sink reads newly committed records when partitions are assigned, and after each failure. They
//! show which events were applied, and the last change of each feature.
//!
//! - The ledger needs about 100 bytes of memory for each event that the topic still contains, and
//!   for each feature that it ever contained.
//! - An event whose record is too large for the topic counts as rejected and is not recorded.
//! - A recreated topic is an empty ledger. A consume job then sends the state again.
//! - After partitions are added to the topic, only the timestamps order the records of a feature.
//!
//! The record format is a setting:
//!
//! - [`Emit::Envelope`] writes envelopes with an additional member `areas`, which other geoclaim
//!   consumers can read. Stored bodies are not copied. Members of the input envelope that this
//!   version does not know are dropped. A feature that has left or was deleted is an envelope with
//!   `"deleted": true`.
//! - [`Emit::Feature`] writes GeoJSON features. A feature that has left or was deleted has a member
//!   `geoclaim` with the value `"left"` or `"deleted"`.
//!
//! # Guarantees and limits
//!
//! A reader with `isolation.level=read_committed` sees each record of a committed transaction once.
//! The same transaction commits the offsets of the input. Records of an aborted transaction are
//! invisible, and the input is processed again.
//!
//! Kafka refuses writes of a member that has been replaced. The group generation identifies a
//! member that continues after the group has removed it. The transactional id identifies a member
//! that was started twice.
//! Each member of a group therefore needs its own transactional id, which must stay the same after
//! a restart.
//!
//! The guarantee ends at the topic:
//!
//! - Readers with `read_uncommitted` see aborted records.
//! - A reader can process a record twice, unless it has its own ledger, as [`super::postgis`] does.
//! - Events older than the topic's retention are unknown. Keep the topic at least as long as the
//!   input and its dead letters.
//! - The protocol has known faults. Before KIP-890 (Apache Kafka 4.0), a late request of a producer
//!   could become part of its next transaction, and block or split it. Jepsen found lost and
//!   partial transactions in a compatible broker (Bufstream 0.1, 2024). A sink with database
//!   transactions does not use this protocol.

mod ledger;
mod record;

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    kafka::{Follower, InputTopic, KafkaSettings, Membership, TransactionalWriter},
    stream::{Assignment, PartitionProgress},
    task::blocking,
};
use parking_lot::{Mutex, MutexGuard};

pub use super::Emit;
use super::{Change, Effect, Features, LineForm, MatchedEnvelope, Sink};
use ledger::{Ledger, LedgerDraft};
use record::RecordWriter;

/// Maximum age of the ledger when the consumer asks for new features. An older ledger is updated
/// from the topic first.
const MAX_LEDGER_AGE: Duration = Duration::from_secs(5);

/// Maximum wait for transactions of other members when the ledger is only old. A killed member
/// leaves its transaction open for a minute.
const OTHER_TRANSACTIONS_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum number of events in one transaction.
pub const MAX_EVENTS: usize = 10_000;

/// Sink that writes effects to a topic.
#[derive(Debug)]
pub struct TopicSink {
    inner: Arc<TopicSinkInner>,
}

#[derive(Debug)]
struct TopicSinkInner {
    topic: TransactionalWriter,
    writer: RecordWriter,
    state: Mutex<TopicState>,
}

#[derive(Debug)]
struct TopicState {
    ledger: Ledger,
    follower: Follower,
    /// Whether the topic must be read again: the outcome of the last transaction is unknown, or the
    /// last read did not reach the end.
    is_unread: bool,
    /// Partition assignments for which the topic was read after their first records arrived. The
    /// ledger contains everything that earlier owners wrote for them.
    known: Vec<Weak<Assignment>>,
    /// Number of partition assignments when the topic was last read.
    assignments: u64,
    read_since: Stopwatch,
    /// Features whose records the topic had deleted at the start. `None` until the first read.
    earlier: Option<Features>,
    /// Error for a record above the limit, if that limit is a guess.
    beyond_guess: Option<Fault>,
}

impl TopicState {
    fn knows(&self, assignment: &Arc<Assignment>) -> bool {
        self.known
            .iter()
            .any(|known| known.as_ptr() == Arc::as_ptr(assignment))
    }
}

/// Settings of the output topic.
#[derive(Clone, Debug)]
pub struct OutputTopic {
    /// Name of the topic.
    pub topic: String,
    /// Number of partitions of the topic.
    pub partitions: usize,
    /// Maximum size of a record, in bytes.
    pub message_bytes: usize,
    /// Format of the records.
    pub emit: Emit,
}

impl TopicSink {
    /// Opens the sink for `consumer`. Each member of a group needs its own transactional id, which
    /// must stay the same after a restart. Blocks, so do not call it on an async thread.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid, no broker responds, or input and output are the
    /// same topic.
    pub fn open(
        settings: &KafkaSettings,
        output: &OutputTopic,
        input: InputTopic,
        consumer: &str,
        transactional_id: &str,
    ) -> Result<Self, Fault> {
        if output.topic == input.topic {
            return Err(Fault::configuration(message!(
                "cannot write to topic {}: it is also the input topic; hint: choose another output topic",
                input.topic
            )));
        }

        let follower = Follower::open(settings, &output.topic, output.partitions)?;
        let topic = TransactionalWriter::open(
            settings,
            &output.topic,
            output.message_bytes,
            transactional_id,
            input,
        )?;

        let writer = RecordWriter {
            consumer: consumer.to_owned(),
            emit: output.emit,
            form: LineForm::default(),
            max_bytes: output.message_bytes,
        };
        let state = TopicState {
            ledger: Ledger::default(),
            follower,
            is_unread: true,
            known: Vec::new(),
            assignments: 0,
            read_since: Stopwatch::start(),
            earlier: None,
            beyond_guess: None,
        };
        Ok(Self {
            inner: Arc::new(TopicSinkInner {
                topic,
                writer,
                state: Mutex::new(state),
            }),
        })
    }

    /// Sets the form of the records of [`Emit::Feature`]. Default: WGS 84.
    #[must_use]
    pub fn form(mut self, form: LineForm) -> Self {
        // Only a running request shares the state.
        if let Some(inner) = Arc::get_mut(&mut self.inner) {
            inner.writer.form = form;
        }
        self
    }

    /// Names the features that the output topic holds, also if it has deleted their records. Without
    /// them, a sink whose topic has deleted records passes on every event outside the areas.
    #[must_use]
    pub fn holding(self, features: Features) -> Self {
        self.inner.state().earlier = Some(features);
        self
    }

    /// Says that the limit for the records of `topic` is a guess. A larger record then stops the
    /// consumer, and is not rejected.
    #[must_use]
    pub fn with_guessed_limit(self, topic: &str) -> Self {
        self.inner.state().beyond_guess = Some(Fault::configuration(message!(
            "cannot write a record of more than {} bytes to topic {topic}: the broker does not tell its limit; hint: grant DescribeConfigs for the topic {topic}",
            self.inner.writer.max_bytes
        )));
        self
    }

    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&TopicSinkInner) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, Fault> {
        let inner = Arc::clone(&self.inner);
        blocking(move || work(&inner)).await
    }
}

impl TopicSinkInner {
    fn state(&self) -> MutexGuard<'_, TopicState> {
        self.state.lock()
    }

    fn membership(&self) -> &Membership {
        self.topic.membership()
    }

    /// Drops the ledger and the clients if the topic was recreated.
    fn renew_if_recreated(&self, state: &mut TopicState) -> Result<(), Fault> {
        if state.follower.renew_if_recreated()? {
            self.topic.close();
            state.ledger = Ledger::default();
            state.earlier = None;
            state.is_unread = true;
        }
        Ok(())
    }

    /// Adds newly committed records of the topic to the ledger.
    fn catch_up(&self, state: &mut TopicState) -> Result<(), Fault> {
        self.renew_if_recreated(state)?;
        // The sink's transaction can still be open after a failure. A new producer aborts it.
        self.topic.ensure_connected()?;

        let assignments = self.membership().assignments();
        let TopicState {
            ledger, follower, ..
        } = state;
        // The read can repeat records of this sink. Until it reaches the end, an older state can
        // replace a newer one in the ledger.
        state.is_unread = true;
        let starts = follower.catch_up(|record| ledger.read(&record, &self.writer.consumer))?;
        let has_deleted = starts.values().any(|start| *start > 0);

        ledger.forget(starts);
        // If the topic has deleted records, its readers can have features that the ledger lacks.
        state.earlier.get_or_insert_with(|| {
            if has_deleted {
                Features::default().partial()
            } else {
                Features::default()
            }
        });
        state.is_unread = false;
        state.assignments = assignments;
        state.read_since = Stopwatch::start();
        Ok(())
    }

    /// Updates the ledger if it may be outdated: after a failure, or for newly assigned partitions.
    /// The first records of these partitions have arrived, so the transactions of their previous
    /// owners have ended.
    fn catch_up_for(
        &self,
        state: &mut TopicState,
        progress: &[PartitionProgress],
    ) -> Result<(), Fault> {
        state.known.retain(|known| known.strong_count() > 0);
        let new: Vec<_> = progress
            .iter()
            .map(|partition| &partition.assignment)
            .filter(|assignment| !state.knows(assignment))
            .map(Arc::downgrade)
            .collect();
        if state.is_unread || !new.is_empty() {
            self.catch_up(state)?;
        }
        state.known.extend(new);
        Ok(())
    }

    /// Updates the ledger after a failure or a rebalance, or if it is old.
    fn catch_up_if_due(&self, state: &mut TopicState) -> Result<(), Fault> {
        let is_reassigned = state.assignments != self.membership().assignments();
        if state.is_unread || is_reassigned {
            return self.catch_up(state);
        }
        if state.read_since.elapsed() <= MAX_LEDGER_AGE {
            return Ok(());
        }

        // After an error, only a read replaces the clients of the follower.
        if state
            .follower
            .wait_for_transactions(OTHER_TRANSACTIONS_TIMEOUT)
            .unwrap_or(true)
        {
            return self.catch_up(state);
        }
        // Another member's transaction is still open. Try again after `MAX_LEDGER_AGE`.
        state.read_since = Stopwatch::start();
        Ok(())
    }

    fn features(&self, cursor: u64) -> Result<Features, Fault> {
        let mut state = self.state();
        // A new run must not begin with the features of an earlier topic.
        if cursor == 0 {
            self.renew_if_recreated(&mut state)?;
        }
        self.catch_up_if_due(&mut state)?;

        let mut features = state.ledger.features(cursor.saturating_sub(1));
        if cursor == 0
            && let Some(earlier) = &state.earlier
        {
            features.extend(earlier);
        }
        // Above 0, so that the earlier features are listed once.
        features.cursor += 1;
        Ok(features)
    }

    /// Writes the records of a batch and the input offsets in one transaction.
    fn apply(
        &self,
        batch: &[Change],
        progress: &[PartitionProgress],
    ) -> Result<Vec<Effect>, Fault> {
        let mut state = self.state();
        // If the size limit is only a guess, a larger record stops the consumer, and is not
        // rejected.
        if let Some(fault) = &state.beyond_guess
            && batch.iter().any(|change| self.writer.is_too_large(change))
        {
            return Err(fault.clone());
        }
        self.catch_up_for(&mut state, progress)?;

        // If the write fails, its outcome is unknown, and `is_unread` stays set.
        state.is_unread = true;
        let mut draft = LedgerDraft::new(&mut state.ledger, batch.len());
        let mut effects = Vec::with_capacity(batch.len());
        let mut buffer = Vec::new();
        let records = batch.iter().filter_map(|change| {
            let (effect, record) = draft.add(change, |is_again| {
                self.writer.record(change, is_again, &mut buffer)
            });
            effects.push(effect);
            record
        });

        let written = self.topic.write(records, progress)?;
        draft.commit(&written);
        state.is_unread = false;
        state.follower.skip_own(&written);
        Ok(effects)
    }
}

#[async_trait]
impl Sink for TopicSink {
    fn keeps_newest(&self) -> bool {
        true
    }

    /// A transaction takes several round trips to the broker, so each one has many events.
    fn max_events(&self) -> Option<usize> {
        Some(MAX_EVENTS)
    }

    /// Returns the memory for a record, which contains only small bodies.
    fn memory_for(&self, length: u64, _vertex_count: Option<u64>) -> u64 {
        let max_bytes = self.inner.writer.max_bytes as u64;
        if length > max_bytes { 0 } else { 2 * length }
    }

    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.apply_with_progress(batch, Vec::new()).await
    }

    async fn apply_with_progress(
        &self,
        batch: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        self.run_blocking(move |inner| inner.apply(&batch, &progress))
            .await
    }

    async fn has_applied(&self, events: Arc<Vec<MatchedEnvelope>>) -> Result<Vec<bool>, Fault> {
        self.run_blocking(move |inner| {
            let state = inner.state();
            Ok(events
                .iter()
                .map(|event| !state.is_unread && state.ledger.has_applied(event))
                .collect())
        })
        .await
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        self.run_blocking(move |inner| inner.features(cursor)).await
    }

    async fn close(&self) -> Result<(), Fault> {
        self.run_blocking(|inner| {
            inner.topic.close();
            Ok(())
        })
        .await
    }
}
