//! Chooses where assigned partitions start, and where they end.

use std::sync::Arc;

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
};

use super::partitions::PartitionTable;
use crate::{
    kafka::{
        client::{REQUEST_TIMEOUT, ask},
        fault::TopicAccess,
        offsets::offsets_at,
    },
    stream::{SourceEnd, SourceItem},
    telemetry,
};

/// Number of requests for the offsets of the group.
const ATTEMPTS: usize = 3;

/// Reads the ends of new partitions, if the source stops at the end of the topic.
pub(super) fn note_ends<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    partitions: &[i32],
    table: &mut PartitionTable,
) {
    if table.settings.end == SourceEnd::EndOfTopic {
        match offsets_at(
            consumer,
            &table.topic,
            partitions.iter().copied(),
            Offset::End,
        ) {
            Ok(ends) => table.end_at(&ends),
            // The client still reports an end as soon as no record is new.
            Err(fault) => telemetry::kafka_retried(&fault),
        }
    }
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
        let committed = match of_group.map(|found| found.offset()) {
            Some(Offset::Offset(next)) => next,
            _ => 0,
        };
        let start = keeper.start(id, committed);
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
