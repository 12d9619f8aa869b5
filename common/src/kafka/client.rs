//! Clients without a thread of their own, and the rule for the errors of their polls and requests.
//!
//! An error that no retry can cure ends the work at once. Every other error is transient: a poll
//! goes on, and a request is retried for [`REQUEST_TIMEOUT`].

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rdkafka::{
    ClientConfig, ClientContext, Statistics,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::{KafkaError, KafkaResult},
    message::BorrowedMessage,
    metadata::{Metadata, MetadataTopic},
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    fault::{TopicAccess, code_of, is_unknown_topic, is_unreadable},
    iam::signs_tokens,
    pool::PooledClient,
    reach::BrokerReach,
};
use crate::{Fault, FaultKind, clock::Stopwatch, telemetry};

/// Timeout of one request to a broker.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Pause before a request is retried.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Time for which the brokers must deny that a topic exists. A broker that has just started, or
/// has just become a leader, can learn of a topic late.
const ABSENCE_TIME: Duration = Duration::from_secs(3);

/// Maximum time without progress. On a slow line, one fetch can take the client's timeout of 60 s.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(75);

/// The topics that this process has just created, with the time since then.
static NEW_TOPICS: Mutex<Vec<(String, Stopwatch)>> = Mutex::new(Vec::new());

/// Notes that the controller has created a topic.
pub(super) fn note_created(topic: &str) {
    NEW_TOPICS
        .lock()
        .push((topic.to_owned(), Stopwatch::start()));
}

/// Returns whether this process has created a topic within [`REQUEST_TIMEOUT`]. A broker that denies
/// such a topic has not learned of it yet, even if an earlier response has listed it.
pub(super) fn is_new(topic: &str) -> bool {
    let mut topics = NEW_TOPICS.lock();
    topics.retain(|(_, created)| created.elapsed() < REQUEST_TIMEOUT);
    topics.iter().any(|(name, _)| name == topic)
}

/// Offset of the latest `PartitionEOF` event. The binding drops the offset from the result of a poll,
/// but first passes the context an error text that contains it.
#[derive(Default)]
pub(super) struct SignalledEnd(AtomicI64);

impl SignalledEnd {
    /// Notes the offset of an end signal, and logs any other error.
    pub(super) fn note(&self, error: &KafkaError, reason: &str) {
        if code_of(error) != Some(Code::PartitionEOF) {
            return telemetry::minor_failure("use the Kafka client", &reason);
        }
        let offset = reason
            .split("at offset ")
            .nth(1)
            .and_then(|rest| rest.split(' ').next()?.parse().ok());
        self.0.store(offset.unwrap_or(0), Ordering::Relaxed);
    }
}

/// Context of a client that is no member of a group.
pub(super) struct BareContext {
    /// The broker's refusal to name the coordinator of the client's group. Requests to the
    /// coordinator only time out then.
    pub(super) group_refusal: OnceLock<KafkaError>,
    pub(super) reach: BrokerReach,
    end: SignalledEnd,
}

impl AsRef<SignalledEnd> for BareContext {
    fn as_ref(&self) -> &SignalledEnd {
        &self.end
    }
}

impl ClientContext for BareContext {
    signs_tokens!();

    fn stats(&self, statistics: Statistics) {
        self.reach.note_statistics(&statistics);
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.reach.note_error(&error, reason);
        if code_of(&error) == Some(Code::GroupAuthorizationFailed) {
            let _ = self.group_refusal.set(error);
        } else {
            self.end.note(&error, reason);
        }
    }
}

impl ConsumerContext for BareContext {}

/// Client that sends requests to brokers, or reads partitions that it assigns itself.
pub(super) type BareClient = BaseConsumer<BareContext>;

/// Creates a client.
pub(super) fn connect(
    settings: &KafkaSettings,
    config: &ClientConfig,
) -> Result<BareClient, Fault> {
    let client = config.create_with_context(BareContext {
        group_refusal: OnceLock::new(),
        reach: BrokerReach::of(settings),
        end: SignalledEnd::default(),
    })?;
    serve_events(&client);
    Ok(client)
}

/// Creates a reader that joins no group, with this `isolation.level`.
pub(super) fn connect_reader(
    settings: &KafkaSettings,
    isolation: &str,
) -> Result<BareClient, Fault> {
    let mut config = settings.reader_without_group();
    config.set("isolation.level", isolation);
    connect(settings, &config)
}

/// Sends requests with the job's client that has these further properties. Blocks.
pub(super) fn with_client<T>(
    settings: &KafkaSettings,
    properties: &[(&str, &str)],
    requests: impl FnOnce(&BareClient) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let client = settings.pooled_client(&format!("{properties:?}"), || {
        let mut config = settings.finish(settings.client());
        for (name, value) in properties {
            config.set(*name, *value);
        }
        connect(settings, &config)
    })?;
    serve_events(&client);
    requests(&client).inspect_err(|_| settings.discard(&client))
}

/// Property of a client that does not wait for open transactions.
pub(super) const UNCOMMITTED: (&str, &str) = ("isolation.level", "read_uncommitted");

impl<C: ConsumerContext + 'static> PooledClient for BaseConsumer<C> {
    fn tend(&self) {
        serve_events(self);
    }
}

/// Passes the events of a client without partitions to its context: log lines, errors, and the
/// request for a token. The client cannot connect while that request waits.
pub(super) fn serve_events<C: ConsumerContext>(client: &BaseConsumer<C>) {
    // A poll also returns nothing after a log line, so one such poll does not mean an empty queue.
    for _ in 0..32 {
        while client.poll(Duration::ZERO).is_some() {}
    }
}

/// Result of a poll after which the reader goes on.
pub(super) enum PollResult<'a> {
    /// Nothing has arrived.
    Nothing,
    Record(BorrowedMessage<'a>),
    /// All records before `offset` were delivered, and the replica that serves the fetch has no more
    /// for now. That is not the end of the partition: a follower or a new leader can be behind.
    End {
        partition: i32,
        offset: i64,
    },
    /// A batch of some partition may be unreadable. See [`seek_past`](super::unreadable::seek_past).
    Unreadable,
    /// A transient error. The client retries what has failed, such as the connection to a broker.
    Transient(Fault),
}

/// Polls a reader once.
///
/// # Errors
/// Returns an error that no further poll can cure.
pub(super) fn poll<'a, C: ConsumerContext + AsRef<SignalledEnd>>(
    client: &'a BaseConsumer<C>,
    access: TopicAccess<'_>,
    wait: Duration,
) -> Result<PollResult<'a>, Fault> {
    let error = match client.poll(wait) {
        None => return Ok(PollResult::Nothing),
        Some(Ok(record)) => return Ok(PollResult::Record(record)),
        Some(Err(KafkaError::PartitionEOF(partition))) => {
            let end: &SignalledEnd = C::as_ref(client.context());
            let offset = end.0.load(Ordering::Relaxed);
            return Ok(PollResult::End { partition, offset });
        }
        Some(Err(error)) => error,
    };

    if is_unreadable(&error) {
        return Ok(PollResult::Unreadable);
    }
    match code_of(&error) {
        // The client looks for the coordinator of its group even if it never uses the group.
        Some(Code::GroupAuthorizationFailed) if access.group.is_none() => Ok(PollResult::Nothing),
        Some(Code::AutoOffsetReset) => Err(records_deleted(access.topic)),
        _ => transient_fault(client, access, &error).map(PollResult::Transient),
    }
}

/// Sends a request about a topic, and retries it after transient errors. Blocks.
///
/// # Errors
/// Returns an error that no retry can cure, or the last error after [`REQUEST_TIMEOUT`].
pub(super) fn retry_request<C: ConsumerContext, T>(
    client: &BaseConsumer<C>,
    access: TopicAccess<'_>,
    mut request: impl FnMut() -> KafkaResult<T>,
) -> Result<T, Fault> {
    let waiting = Stopwatch::start();
    loop {
        let error = match request() {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };

        let fault = transient_fault(client, access, &error)?;
        // A group with members refuses offsets from a client that is not one of them.
        let has_members = matches!(
            code_of(&error),
            Some(Code::UnknownMemberId | Code::IllegalGeneration | Code::RebalanceInProgress)
        );
        if has_members || waiting.elapsed() >= REQUEST_TIMEOUT {
            return Err(fault);
        }

        std::thread::sleep(RETRY_PAUSE);
        // Without new metadata, the client would send the retry to the same former leader.
        let _ = client.fetch_metadata(Some(access.topic), ABSENCE_TIME);
    }
}

/// Returns the fault for a transient error, which the caller can retry.
///
/// # Errors
/// Returns the fault for an error that no retry can cure.
fn transient_fault<C: ConsumerContext>(
    client: &BaseConsumer<C>,
    access: TopicAccess<'_>,
    error: &KafkaError,
) -> Result<Fault, Fault> {
    let fault = access.fault(error);
    let detail = message!("cannot use topic {}: {}", access.topic, fault.message);
    if is_unknown_topic(error) {
        if is_absent(client, access.topic) {
            return Err(topic_gone(access.topic));
        }
    } else if fault.kind == FaultKind::Configuration {
        return Err(Fault::configuration(detail));
    }
    Ok(Fault::unavailable(detail))
}

/// Returns whether the brokers keep saying that a topic does not exist.
pub(super) fn is_absent<C: ConsumerContext>(client: &BaseConsumer<C>, topic: &str) -> bool {
    if is_new(topic) {
        return false;
    }

    let waiting = Stopwatch::start();
    while waiting.elapsed() < ABSENCE_TIME {
        let metadata = client.fetch_metadata(Some(topic), ABSENCE_TIME);
        if !metadata.is_ok_and(|metadata| matches!(topic_metadata(&metadata, topic), Ok(None))) {
            return false;
        }
        std::thread::sleep(RETRY_PAUSE);
    }
    true
}

/// Returns the metadata of a topic; `None` if it does not exist.
pub(super) fn topic_metadata<'a>(
    metadata: &'a Metadata,
    topic: &str,
) -> Result<Option<&'a MetadataTopic>, Fault> {
    let Some(entry) = metadata.topics().iter().find(|entry| entry.name() == topic) else {
        return Ok(None);
    };

    match entry.error().map(Code::from) {
        None => Ok(Some(entry)),
        Some(Code::UnknownTopicOrPartition | Code::UnknownTopic) => Ok(None),
        Some(code) => {
            let fault = TopicAccess::to("Describe", topic).fault(&KafkaError::MetadataFetch(code));
            let why = match code {
                Code::TopicAuthorizationFailed => "the user has no access: ",
                _ => "",
            };
            let detail = message!("cannot use topic {topic}: {why}{}", fault.message);
            Err(Fault::new(fault.kind, detail).caused_by(&fault))
        }
    }
}

/// Returns the error for a topic that a client uses, and that does not exist.
pub(super) fn topic_gone(topic: &str) -> Fault {
    Fault::configuration(message!(
        "cannot use topic {topic}: it does not exist, or was deleted; hint: check its name, or create it again"
    ))
}

/// Returns the error for records that a reader needs, and that the topic no longer has.
pub(super) fn records_deleted(topic: &str) -> Fault {
    Fault::unavailable(message!(
        "cannot read topic {topic}: records were deleted before they were read; hint: try again"
    ))
}

/// Logs that a reader waits for a replica that is behind. Returns the error for too long a wait.
pub(super) fn replica_behind(topic: &str, partition: i32, offset: i64, end: i64) -> Fault {
    let fault = Fault::unavailable(message!(
        "cannot read partition {partition} of topic {topic} up to offset {end}: the replica that answers is behind, at {offset}; hint: check the replicas, or remove the property client.rack"
    ));
    telemetry::minor_failure("reach the end of a partition", &fault);
    fault
}
