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
        client::{PATIENCE, ask, behind},
        contact::ONE_BROKER,
        fault::TopicAccess,
        offsets::offsets_at,
        progress::answered,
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
    let short: Vec<i32> = table
        .each_mut()
        .filter(|(_, partition)| is_short(partition))
        .map(|(id, _)| *id)
        .collect();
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

/// Asks for the offsets of the group until it has an answer. Returns `None` if the source is
/// stopped first.
///
/// # Errors
/// Returns an error that no retry can cure. A source with an end also gives up after [`PATIENCE`],
/// which outlasts the open transaction of a crashed member.
pub(super) fn group_offsets<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    assigned: &TopicPartitionList,
    table: &PartitionTable,
    stop: &AtomicBool,
) -> Result<Option<TopicPartitionList>, Fault> {
    // Without a keeper, the client asks by itself.
    if table.prefilter.keeper().is_none() || assigned.count() == 0 {
        return Ok(Some(TopicPartitionList::new()));
    }

    let group = &table.settings.group;
    let access = TopicAccess::to("Read", &table.topic).in_group(group);
    let request = || {
        if stop.load(Ordering::Acquire) {
            return Ok(None);
        }
        let offsets = consumer.committed_offsets(assigned.clone(), ONE_BROKER)?;
        answered(offsets).map(Some)
    };

    let waiting = Stopwatch::start();
    loop {
        let cause = match ask(consumer, access, request) {
            Err(fault) if fault.kind == FaultKind::Unavailable => fault.one_line(),
            answer => return answer,
        };
        let fault = Fault::unavailable(format!(
            "cannot read the offsets of the group {group}: its coordinator does not answer, or waits for the open transaction of a crashed member ({cause}); hint: if that lasts more than a minute, check the brokers"
        ));
        if table.settings.end == SourceEnd::EndOfTopic && waiting.elapsed() > PATIENCE {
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
    for of_group in group.elements() {
        let id = of_group.partition();
        let committed = match of_group.offset() {
            Offset::Offset(next) => next,
            _ => 0,
        };
        let start = keeper.start_labelled(id, committed, Some(of_group.metadata()));
        // Without an offset, the client would begin at the first record, and not report earlier ones
        // as deleted.
        if start != committed || committed == 0 {
            table.start_at(id, start);
            let element = assigned.find_partition(&table.topic, id);
            if let Some(Err(error)) =
                element.map(|mut element| element.set_offset(Offset::Offset(start)))
            {
                table.send(SourceItem::Failed(error.into()));
            }
        }
    }
}
