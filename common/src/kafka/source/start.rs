//! Chooses where assigned partitions start, if the consumer keeps positions of its own.

use std::sync::Arc;

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, ConsumerContext},
};

use super::partitions::PartitionTable;
use crate::{kafka::progress::committed, stream::SourceItem, telemetry};

/// Number of requests for the offsets of the group.
const ATTEMPTS: usize = 3;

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
    let ask = |_| {
        committed(consumer, assigned)
            .inspect_err(telemetry::kafka_retried)
            .ok()
    };
    let group = (0..ATTEMPTS).find_map(ask);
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
