//! Chooses where assigned partitions start, and where they end.

use std::sync::Arc;

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
};

use super::{partition::Partition, partitions::PartitionTable};
use crate::{
    Fault,
    kafka::{
        client::{PATIENCE, REQUEST_TIMEOUT, ask, behind},
        fault::TopicAccess,
        offsets::offsets_at,
    },
    stream::{SourceEnd, SourceItem},
    telemetry,
};

/// Number of requests for the offsets of the group.
const ATTEMPTS: usize = 3;

/// Asks the leaders for the ends of partitions, if the source stops at the end of the topic. A known
/// end only moves back, as after a truncation.
pub(super) fn note_ends<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    partitions: &[i32],
    table: &mut PartitionTable,
) {
    if table.settings.end == SourceEnd::EndOfTopic && !partitions.is_empty() {
        match offsets_at(
            consumer,
            &table.topic,
            partitions.iter().copied(),
            Offset::End,
        ) {
            Ok(ends) => table.each_mut().for_each(|(id, partition)| {
                partition.end = ends.get(id).copied().into_iter().chain(partition.end).min();
            }),
            // `confirm_ends` asks again.
            Err(fault) => telemetry::kafka_retried(&fault),
        }
    }
}

/// Asks the leaders again about partitions whose end signal has come before their end, or without a
/// known one.
///
/// # Errors
/// Returns an error if such a partition has made no progress for [`PATIENCE`].
pub(super) fn confirm_ends<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    table: &mut PartitionTable,
) -> Result<(), Fault> {
    // A paused partition gets no further records.
    let is_short = |of: &Partition| of.signal.is_some() && !of.is_at_end() && !of.is_paused;
    let short = table
        .each_mut()
        .filter(|(_, partition)| is_short(partition));
    let short: Vec<i32> = short.map(|(id, _)| *id).collect();
    note_ends(consumer, &short, table);
    let topic = table.topic.clone();
    for (id, partition) in table.each_mut().filter(|(_, of)| is_short(of)) {
        if let Some((offset, waiting)) = &partition.signal {
            let fault = match partition.end {
                Some(end) => behind(&topic, *id, *offset, end),
                None => Fault::unavailable(format!(
                    "cannot find the end of partition {id} of topic {topic}: its leader does not answer; hint: check that the brokers run"
                )),
            };
            if waiting.elapsed() > PATIENCE {
                return Err(fault);
            }
        }
    }
    Ok(())
}

/// Sets the offsets in `assigned` at which the keeper of the positions differs from the group. The
/// client then starts there.
pub(super) fn choose<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    assigned: &TopicPartitionList,
    table: &mut PartitionTable,
) {
    let prefilter = Arc::clone(&table.prefilter);
    let Some(keeper) = prefilter.keeper().filter(|_| assigned.count() > 0) else {
        return;
    };
    let access = TopicAccess::to("Read", &table.topic).in_group(&table.settings.group);
    let request = || consumer.committed_offsets(assigned.clone(), REQUEST_TIMEOUT);
    let attempt = |_| {
        ask(consumer, access, request)
            .inspect_err(telemetry::kafka_retried)
            .ok()
    };
    let group = (0..ATTEMPTS).find_map(attempt);
    for mut element in assigned.elements() {
        let id = element.partition();
        let of_group = group
            .as_ref()
            .and_then(|group| group.find_partition(element.topic(), id));
        let committed = match of_group.as_ref().map(|found| found.offset()) {
            Some(Offset::Offset(next)) => next,
            _ => 0,
        };
        let label = of_group.as_ref().map(|found| found.metadata());
        let start = keeper.start_labelled(id, committed, label);
        // Without an offset, the client would begin at the first record, and not report earlier ones
        // as deleted.
        if start != committed || committed == 0 {
            table.start_at(id, start);
            if let Err(error) = element.set_offset(Offset::Offset(start)) {
                table.send(SourceItem::Failed(error.into()));
            }
        }
    }
}
