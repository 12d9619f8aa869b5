//! Makes sure that each partition of the topic has a member that reads it.
//!
//! Two kinds of member cannot rely on their assignment for that. A static member that returns gets
//! its old partitions without a rebalance, even if the topic has others by now. And a member that gets
//! none can be a spare one, or the successor of one that still waits for its calls.

use std::{collections::BTreeSet, time::Duration};

use rdkafka::{
    consumer::{BaseConsumer, Consumer as _},
    types::RDKafkaErrorCode as Code,
};

use super::context::GroupContext;
use crate::{
    Fault,
    clock::Stopwatch,
    kafka::{
        KafkaSettings,
        client::{STALL_TIMEOUT, is_absent, topic_gone},
        contact::{BROKER_TIMEOUT, metadata_client},
        native,
        offsets::partition_count,
    },
    stream::SourceEnd,
    telemetry,
};

/// Time after an assignment before which a static member forces no rebalance. Between the two rounds
/// of an ordinary one, the partitions that move have no owner either.
const SECOND_ROUND: Duration = Duration::from_secs(4);

/// What a member knows about the owners of all partitions.
pub(super) struct OwnerCheck {
    /// Settings that keep one client for all requests.
    kafka: KafkaSettings,
    /// Number of the first assignment of this client. Each later one comes from a rebalance.
    first_assignment: u64,
    /// Number of the assignment that the last check has found right: each partition had an owner,
    /// and this member held none that is gone. `None` while no check has, or the last one has not.
    confirmed: Option<u64>,
    /// Time since the coordinator has last responded, or has not been needed.
    last_response: Stopwatch,
    /// Whether the member leaves its group, to join it again.
    is_rejoining: bool,
}

impl OwnerCheck {
    pub(super) fn new(group: &GroupContext) -> Self {
        Self {
            kafka: group.kafka.for_job(),
            first_assignment: group.membership.assignments() + 1,
            confirmed: None,
            last_response: Stopwatch::start(),
            is_rejoining: false,
        }
    }

    /// Returns whether the member can leave all partitions that it lacks to the others.
    pub(super) fn is_settled(&self, group: &GroupContext) -> bool {
        let relies_on_assignment = !self.may_be_outdated(group) && !group.state().is_empty();
        let is_confirmed = self.confirmed == Some(group.membership.assignments());
        !self.is_rejoining && (relies_on_assignment || is_confirmed)
    }

    /// Returns whether the member can have got its partitions back without a rebalance.
    fn may_have_returned(&self, group: &GroupContext) -> bool {
        group.kafka.is_static() && group.membership.assignments() == self.first_assignment
    }

    /// Returns whether a static member still needs a check that finds its assignment right. A
    /// rebalance does not spare it that: librdkafka lets a member keep a partition that is gone.
    fn may_be_outdated(&self, group: &GroupContext) -> bool {
        group.kafka.is_static()
            && group.membership.assignments() >= self.first_assignment
            && self.confirmed.is_none()
    }

    /// Asks the brokers, if this member is in doubt. Blocks.
    ///
    /// # Errors
    /// Returns an error if a member without partitions would wait for them in vain. The client
    /// reports a deleted topic only once, and the brokers may not have confirmed it then. A source
    /// with an end also gives up if the brokers or its coordinator stay away.
    pub(super) fn check(&mut self, consumer: &BaseConsumer<GroupContext>) -> Result<(), Fault> {
        let group = consumer.context();
        let topic = group.state().topic.clone();
        let has_end = group.state().settings.end == SourceEnd::EndOfTopic;
        let is_waiting = group.state().is_empty();
        if is_waiting && has_end {
            // Only the error counts: the topic is gone, or no broker responds.
            partition_count(consumer, &topic)?;
        } else if is_waiting && is_absent(consumer, &topic) {
            return Err(topic_gone(&topic));
        }

        // During a rebalance, the client postpones both steps of a rejoin, and mixes up their order.
        if self.is_rejoining && native::member_id(consumer).is_none() {
            consumer.subscribe(&[&topic])?;
            self.is_rejoining = false;
        }

        let must_check =
            (is_waiting && has_end) || (self.may_be_outdated(group) && !self.is_settled(group));
        let checked = if must_check {
            self.check_owners(consumer, &topic)
        } else {
            Ok(())
        };
        match checked {
            Ok(()) => self.last_response = Stopwatch::start(),
            Err(fault) if has_end && self.last_response.elapsed() > STALL_TIMEOUT => {
                return Err(fault);
            }
            Err(fault) => telemetry::minor_failure("ask for the members of the group", &fault),
        }
        Ok(())
    }

    /// Compares the partitions that the members read with those of the topic. Confirms the
    /// assignment if they agree, and otherwise leaves the group if only a rebalance can help.
    fn check_owners(
        &mut self,
        consumer: &BaseConsumer<GroupContext>,
        topic: &str,
    ) -> Result<(), Fault> {
        let group = consumer.context();
        let group_name = group.state().settings.group.clone();
        let cannot_join = |cause: &str| {
            Fault::unavailable(message!(
                "cannot join the group {group_name}: {cause}; hint: check that the broker runs which is its coordinator"
            ))
        };

        self.confirmed = None;
        // Only closing a client ends a request without a response, so the member's own client cannot
        // send it.
        let client = metadata_client(&self.kafka)?;
        let mut members =
            match native::group_members(client.client(), &group_name, topic, BROKER_TIMEOUT) {
                Ok(Some(members)) => members,
                // The group is rebalancing, so the assignments are not final.
                Ok(None) => return Ok(()),
                // An embedded broker cannot tell.
                Err(Code::UnsupportedFeature) => {
                    self.confirmed = Some(group.membership.assignments());
                    return Ok(());
                }
                Err(code) => {
                    self.kafka.discard(&client);
                    return Err(cannot_join(&code.to_string()));
                }
            };

        // The partitions of this member count only once it has begun to read them.
        let own_entry = native::member_id(consumer).and_then(|id| members.remove(&id));
        if own_entry.is_none() {
            return Err(cannot_join("it has not accepted this member"));
        }
        let reading = group.state().partitions();
        let mut owned: BTreeSet<i32> = members.into_values().flatten().collect();
        owned.extend(&reading);

        let mut existing = 0..partition_count(consumer, topic)? as i32;
        let has_only_existing = reading.iter().all(|id| existing.contains(id));
        let needs_rebalance = !has_only_existing || self.may_have_returned(group);
        let since_assignment = group.state().since_assignment();
        if has_only_existing && existing.all(|id| owned.contains(&id)) {
            self.confirmed = Some(group.membership.assignments());
        } else if needs_rebalance && since_assignment > Some(SECOND_ROUND) {
            // The wait lets a cooperative rebalance finish. Between its two rounds, the partitions
            // that move have no owner either.
            tracing::warn!(
                "the topic has other partitions than the group {group_name} reads; joining it again"
            );
            // Unlike the end of a client, this lets a static member leave for real.
            consumer.unsubscribe();
            self.is_rejoining = true;
        }
        Ok(())
    }
}
