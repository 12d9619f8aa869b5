//! Polling loop of the source.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use rdkafka::consumer::{BaseConsumer, Consumer};

use super::{context::GroupContext, owners::OwnerCheck, start::confirm_ends};
use crate::{
    Fault,
    clock::Stopwatch,
    kafka::{
        KafkaSettings,
        client::{PollResult, poll},
        fault::TopicAccess,
        offsets::offset_in,
    },
    stream::{SourceEnd, SourceItem},
    telemetry,
};

/// Maximum wait of one poll.
const POLL_TIMEOUT: Duration = Duration::from_millis(50);

/// The same for a source with an end, which notices only between two polls that its work is done.
const ENDING_POLL_TIMEOUT: Duration = Duration::from_millis(10);

/// Interval of commits for partitions without a transaction in flight, and of due commits.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which the leader is asked about a partition whose end signal has come early, and
/// the brokers about the owners of the partitions.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum records and bytes in one burst. Tickets are processed between bursts.
const BURST_RECORDS: usize = 1_000;
const BURST_BYTES: usize = 1 << 20;

/// How the work of a client has ended.
pub(super) enum ClientEnd {
    /// It has failed in a way that a client with these settings can cure. The channel is still open.
    Curable(KafkaSettings),
    /// The coordinator knows that it has left the group, so nothing needs to wait until it is closed.
    Left,
    /// It can still be a member until it is closed.
    Stopped,
}

/// Polls until the source is stopped, reaches its end, or fails. Then drains and commits.
pub(super) fn poll_until_ended(
    consumer: &BaseConsumer<GroupContext>,
    stop: &AtomicBool,
) -> ClientEnd {
    let group: &GroupContext = consumer.context();
    let until_end = group.state().settings.end == SourceEnd::EndOfTopic;
    let linger = group.state().settings.end_linger;
    let poll_timeout = if until_end {
        ENDING_POLL_TIMEOUT
    } else {
        POLL_TIMEOUT
    };
    let topic = group.state().topic.clone();
    let group_name = group.state().settings.group.clone();
    let access = TopicAccess::to("Read", &topic).in_group(&group_name);

    let mut since_finished: Option<Stopwatch> = None;
    let mut since_commit = Stopwatch::start();
    let mut since_confirmation = Stopwatch::start();
    let mut owners = OwnerCheck::new(group);
    while !stop.load(Ordering::Acquire) {
        group.membership.polled();
        group.reach.keep_brokers(consumer.client());
        group.store_offsets(consumer);
        group.rewind(consumer);
        group.wait_for_capacity(consumer, stop);
        group.balance(consumer);

        if since_commit.elapsed() >= COMMIT_INTERVAL {
            if group.membership.is_transactional() {
                group.commit_idle(consumer);
            } else if let Err(error) = group.commit_due(consumer) {
                telemetry::minor_failure("commit an offset", &error);
            }
            since_commit = Stopwatch::start();
        }

        // Stop once the end has lasted for the linger time. A new record restarts that time.
        let is_finished = until_end && owners.is_settled(group) && group.state().is_finished();
        if is_finished {
            if since_finished
                .get_or_insert_with(Stopwatch::start)
                .elapsed()
                >= linger
            {
                break;
            }
        } else {
            since_finished = None;
        }

        let mut polled = poll_burst(consumer, group, access, poll_timeout);
        if group.reach.has_lost_coordinator() {
            polled = polled.and(Err(Fault::unavailable("cannot reach the coordinator")));
        }
        if polled.is_ok() && since_confirmation.elapsed() >= CONFIRM_INTERVAL {
            // Two statements, because the check of the owners locks the state again.
            polled = confirm_ends(consumer, &mut group.state());
            polled = polled.and_then(|()| owners.check(consumer));
            since_confirmation = Stopwatch::start();
        }

        if let Err(fault) = polled {
            if let Some(kafka) = group.settings_to_rejoin(consumer) {
                // After a fatal error, the client drops its partitions without a callback.
                let remaining = group.state().partitions();
                if !remaining.is_empty() {
                    group.hand_over(consumer, &remaining);
                }
                return ClientEnd::Curable(kafka);
            }
            group.state().send(SourceItem::Failed(fault));
            break;
        }
    }

    let partitions: Vec<i32> = group.state().partitions();
    group.finish(consumer, &partitions);
    group.close();
    // With cooperative rebalancing, librdkafka closes a member that has no partitions without
    // leaving its group.
    if partitions.is_empty() || since_finished.is_some() {
        group.leave(consumer);
        if !partitions.is_empty() && group.has_left(consumer, partitions) {
            return ClientEnd::Left;
        }
    }
    ClientEnd::Stopped
}

/// Polls up to one burst of records and filters them. Only the first poll waits.
///
/// A poll with a timeout returns `None` after a rebalance, so no burst spans one. Without a wait, it
/// also returns `None` after a commit, a log line or statistics. `None` therefore does not mean that
/// the queue is empty.
///
/// Records are polled one at a time. librdkafka's functions for many records can move its position
/// too far, so that it skips records after a pause.
fn poll_burst(
    consumer: &BaseConsumer<GroupContext>,
    group: &GroupContext,
    access: TopicAccess<'_>,
    mut wait: Duration,
) -> Result<(), Fault> {
    let mut burst = Vec::with_capacity(BURST_RECORDS);
    let mut bytes = 0;
    let mut result = Ok(());

    while burst.len() < BURST_RECORDS && bytes < BURST_BYTES && result.is_ok() {
        match poll(consumer, access, wait) {
            Ok(PollResult::Nothing) => break,
            Ok(PollResult::Record(record)) => {
                bytes += record.key_len() + record.payload_len();
                burst.push(record);
            }
            Ok(PollResult::End { partition, offset }) => {
                // The earlier records go first, because a record clears its partition's end signal.
                let mut state = group.state();
                state.take(&burst);
                // The client's position has also passed the transaction markers at the end.
                let position = consumer
                    .position()
                    .ok()
                    .and_then(|positions| offset_in(&positions, &state.topic, partition));
                state.mark_end(partition, offset, position);
                burst.clear();
            }
            Ok(PollResult::Unreadable) => {
                // Send the records polled before the error first, to keep the partition's order.
                group.state().take(&burst);
                burst.clear();
                if let Err(fault) = group.pass_unreadable(consumer) {
                    telemetry::kafka_retried(&fault);
                }
            }
            Ok(PollResult::Transient(fault)) => telemetry::kafka_retried(&fault),
            Err(fault) => result = Err(fault),
        }
        wait = Duration::ZERO;
    }

    group.state().take(&burst);
    result
}
