//! The groups that read a topic now, and whether they have reached some offsets.

use std::collections::BTreeMap;

use geoclaim_common::Fault;
#[cfg(feature = "kafka")]
use geoclaim_common::kafka::{list_groups, record_times};

use crate::{Connection, topics::TopicPlace};

/// Returns the running groups of a topic, each with whether it has unread records before these offsets.
/// Can leave out one that has none. Blocks.
pub fn running_groups(
    connection: &Connection,
    offsets: &BTreeMap<i32, i64>,
) -> Result<BTreeMap<String, bool>, Fault> {
    let topic = connection.topic_name();
    let mut running = BTreeMap::new();
    match connection.place() {
        #[cfg(feature = "kafka")]
        TopicPlace::Kafka(kafka) => {
            let starts = connection.place().span(topic)?.starts();
            for group in list_groups(kafka)? {
                // During a rebalance, the members have no topics. A job without a group commits nothing.
                let may_read = group.topics.is_empty() || group.topics.contains_key(topic);
                if group.members == 0 || !may_read || group.name.contains(".from-state.") {
                    continue;
                }
                let group = group.with_offsets(kafka, topic)?;
                let Some(committed) = group.topics.get(topic) else {
                    continue;
                };

                let unread = offsets.iter().filter_map(|(id, end)| {
                    let next = *committed.get(id).max(starts.get(id))?;
                    (next < *end).then(|| (topic.to_owned(), *id, next))
                });
                // The last offsets can be markers of transactions, which other clients do not commit.
                running.insert(group.name, !record_times(kafka, unread)?.is_empty());
            }
        }
        #[cfg(feature = "gpkg")]
        TopicPlace::Local(directory) => {
            let file = directory.open(topic)?;
            for group in file.groups()? {
                // The check takes the lock of the group for a moment, so it comes last.
                if file.positions(&group)?[&0].next < offsets[&0]
                    && file.clone().group(&group).check_group().is_err()
                {
                    running.insert(group, true);
                }
            }
        }
        _ => {}
    }
    Ok(running)
}
