//! Chooses where assigned partitions start, and where they end.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
};

use super::{partition::Partition, partitions::PartitionTable};
use crate::{
    Fault, FaultKind,
    clock::Stopwatch,
    kafka::{
        client::{STALL_TIMEOUT, replica_behind, retry_request},
        contact::BROKER_TIMEOUT,
        fault::TopicAccess,
        offsets::offsets_at,
        progress::check_partitions,
    },
    stream::{SourceEnd, SourceItem},
    telemetry,
};

/// Asks the leaders for the ends of partitions, if the source stops at the end of the topic. A known
/// end only moves back, as after a truncation.
pub(super) fn note_ends<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    partitions: &[i32],
    table: &mut PartitionTable,
) {
    if table.settings.end != SourceEnd::EndOfTopic || partitions.is_empty() {
        return;
    }

    match offsets_at(
        consumer,
        &table.topic,
        partitions.iter().copied(),
        Offset::End,
    ) {
        Ok(ends) => {
            for (id, partition) in table.each_mut() {
                if let Some(&end) = ends.get(id) {
                    partition.end = Some(partition.end.map_or(end, |known| known.min(end)));
                }
            }
        }
        // `confirm_ends` asks again.
        Err(fault) => telemetry::kafka_retried(&fault),
    }
}

/// Returns whether the client has signalled an end before that of the leader, or without a known one.
fn has_early_signal(partition: &Partition) -> bool {
    // A paused partition gets no further records.
    partition.signal.is_some() && !partition.is_at_end() && !partition.is_paused
}

/// Asks the leaders again about partitions whose end signal has come before their end, or without a
/// known one.
///
/// # Errors
/// Returns an error if such a partition has made no progress for [`STALL_TIMEOUT`].
pub(super) fn confirm_ends<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    table: &mut PartitionTable,
) -> Result<(), Fault> {
    let early: Vec<i32> = table
        .each_mut()
        .filter(|(_, partition)| has_early_signal(partition))
        .map(|(id, _)| *id)
        .collect();
    note_ends(consumer, &early, table);

    let topic = table.topic.clone();
    for (id, partition) in table.each_mut() {
        if has_early_signal(partition)
            && let Some((offset, waiting)) = &partition.signal
        {
            let fault = match partition.end {
                Some(end) => replica_behind(&topic, *id, *offset, end),
                None => Fault::unavailable(message!(
                    "cannot find the end of partition {id} of topic {topic}: its leader does not answer; hint: check that the brokers run"
                )),
            };
            if waiting.elapsed() > STALL_TIMEOUT {
                return Err(fault);
            }
        }
    }
    Ok(())
}

/// Requests the offsets of the group until it has a response. Returns `None` if the source is
/// stopped first.
///
/// # Errors
/// Returns an error that no retry can cure. Also gives up after [`STALL_TIMEOUT`],
/// which outlasts the open transaction of a crashed member.
pub(super) fn group_offsets<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    assigned: &TopicPartitionList,
    table: &PartitionTable,
    stop: &AtomicBool,
) -> Result<Option<TopicPartitionList>, Fault> {
    // Without a keeper of the positions, the client requests the offsets by itself.
    if table.prefilter.keeper().is_none() || assigned.count() == 0 {
        return Ok(Some(TopicPartitionList::new()));
    }

    let group = &table.settings.group;
    let access = TopicAccess::to("Read", &table.topic).in_group(group);
    let waiting = Stopwatch::start();
    loop {
        let response = retry_request(consumer, access, || {
            if stop.load(Ordering::Acquire) {
                return Ok(None);
            }
            let offsets = consumer.committed_offsets(assigned.clone(), BROKER_TIMEOUT)?;
            check_partitions(offsets).map(Some)
        });

        let cause = match response {
            Err(fault) if fault.kind == FaultKind::Unavailable => fault.one_line(),
            response => return response,
        };
        let fault = Fault::unavailable(message!(
            "cannot read the offsets of the group {group}: its coordinator does not answer, or waits for the open transaction of a crashed member ({cause}); hint: if that lasts more than a minute, check the brokers"
        ));
        if waiting.elapsed() > STALL_TIMEOUT {
            return Err(fault);
        }
        telemetry::kafka_retried(&fault);
    }
}

/// Sets the offsets in `assigned` at which the keeper of the positions differs from the `group`. The
/// client then starts there.
pub(super) fn choose(
    assigned: &TopicPartitionList,
    group: &TopicPartitionList,
    table: &mut PartitionTable,
) {
    let prefilter = Arc::clone(&table.prefilter);
    let Some(keeper) = prefilter.keeper() else {
        return;
    };

    for group_offset in group.elements() {
        let id = group_offset.partition();
        let committed = match group_offset.offset() {
            Offset::Offset(next) => next,
            _ => 0,
        };
        let start = keeper.start_labelled(id, committed, Some(group_offset.metadata()));

        // With nothing to read, the signal of the client would only come after the wait of a fetch.
        if table.end_of(id) == Some(start) {
            table.mark_end(id, start, None);
        }

        // Without an offset, the client would begin at the first record, and not report earlier ones
        // as deleted.
        if start != committed || committed == 0 {
            table.start_at(id, start);
            if let Some(mut element) = assigned.find_partition(&table.topic, id)
                && let Err(error) = element.set_offset(Offset::Offset(start))
            {
                table.send(SourceItem::Failed(error.into()));
            }
        }
    }
}
