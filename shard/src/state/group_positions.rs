//! The positions of a consumer group in the partitions of a topic.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, stream::GroupPosition};

use crate::{Connection, topics::blocking};

pub(crate) type GroupPositions = BTreeMap<i32, GroupPosition>;

/// Reads the position of a group in each partition of the topic of a connection.
pub(crate) async fn positions(
    connection: &Connection,
    group: &str,
) -> Result<GroupPositions, Fault> {
    let connection = connection.clone();
    let group = group.to_owned();
    blocking(move || {
        connection
            .place()
            .positions(connection.topic_name(), &group)?()
    })
    .await
}

/// Returns the offset that the group has committed, also if the topic has deleted its record.
pub(crate) fn committed_offset(position: &GroupPosition) -> i64 {
    position.next - position.missed
}

/// Returns the [`committed_offset`] of each partition.
pub(crate) fn committed_offsets(group: &GroupPositions) -> BTreeMap<i32, i64> {
    group
        .iter()
        .map(|(id, position)| (*id, committed_offset(position)))
        .collect()
}

/// Returns the offset of the next record that the group reads in each partition.
pub(crate) fn starts_of(group: &GroupPositions) -> BTreeMap<i32, i64> {
    group
        .iter()
        .map(|(id, position)| (*id, position.next))
        .collect()
}
