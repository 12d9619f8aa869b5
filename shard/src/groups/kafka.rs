//! The consumer groups of a Kafka topic, and of the regional topics behind its routers.
//!
//! One client asks for all offsets, and one reads the oldest unread records, however many groups there are.

use std::{collections::BTreeMap, ops::Range};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    Fault,
    kafka::{KafkaSettings, ListedGroup, extent_without_settings, list_groups, record_times},
    store::Store,
    stream::{GroupPosition, GroupProgress},
};

use super::row::{GroupStatus, or_unknown};
use crate::{
    parts::Snapshots,
    state::{GroupGaps, route::RouteRecord},
    topics::blocking,
};

/// Maximum number of concurrent requests.
const AT_ONCE: usize = 16;

/// A row that still lacks the age of its unread records, and what the store knows about its group.
#[derive(Default)]
struct DraftRow {
    row: GroupStatus,
    partitions: usize,
    /// Topic, partition and offset of the next record, wherever the group is behind.
    unread: Vec<(String, i32, i64)>,
}

/// Returns the status of each consumer group of `source`, and of the regional topics that routers fill from
/// it.
pub(super) async fn read(
    kafka: &KafkaSettings,
    store: &Store,
    source: &str,
) -> Result<Vec<GroupStatus>, Fault> {
    let routes = or_unknown(RouteRecord::all(store).await);
    let routes: BTreeMap<_, _> = routes.into_iter().flatten().collect();
    // Before the ends of the topics, so that no group is beyond them.
    let groups = all_groups(kafka, source).await?;

    let mut requests = Vec::new();
    for topic in topics_behind(source, &routes) {
        requests.push(draft_rows(kafka, source, topic, routes.get(topic), &groups));
    }
    let drafts = stream::iter(requests)
        .buffered(AT_ONCE)
        .try_concat()
        .await?;

    let positions: Vec<_> = drafts
        .iter()
        .flat_map(|draft| draft.unread.clone())
        .collect();
    let kafka = kafka.clone();
    let times = blocking(move || record_times(&kafka, positions.into_iter())).await;
    let times = or_unknown(times).unwrap_or_default();

    let mut rows = Vec::new();
    for DraftRow {
        mut row,
        partitions,
        unread,
    } in drafts
    {
        row.set_oldest_unread(
            unread
                .iter()
                .filter_map(|position| times.get(position))
                .min()
                .copied(),
        );
        rows.push(async move {
            // Unless the route already shows missing features, the group's checkpoints tell.
            if let (Some(group), None) = (&row.group, row.lacks_features) {
                let gaps = GroupGaps::of(Snapshots::of(store, &row.topic, None), group);
                row.lacks_features = gaps.has_any(partitions).await.ok();
            }
            row
        });
    }
    Ok(stream::iter(rows).buffered(AT_ONCE).collect().await)
}

/// Returns the source and its regional topics, also those behind a further router.
fn topics_behind<'a>(source: &'a str, routes: &'a BTreeMap<String, RouteRecord>) -> Vec<&'a str> {
    let mut topics = Vec::new();
    let mut pending = vec![source];
    while let Some(topic) = pending.pop() {
        topics.push(topic);
        for (name, route) in routes {
            if route.source == topic && name != source {
                pending.push(name);
            }
        }
    }
    topics
}

async fn all_groups(kafka: &KafkaSettings, source: &str) -> Result<Vec<ListedGroup>, Fault> {
    let settings = kafka.clone();
    let mut groups = blocking(move || list_groups(&settings)).await?;
    // A job without a group joins one of these, but commits nothing.
    groups.retain(|group| !group.name.contains(".from-state."));

    let mut requests = Vec::new();
    for group in groups {
        let kafka = kafka.clone();
        let source = source.to_owned();
        requests.push(blocking(move || group.with_offsets(&kafka, &source)));
    }
    stream::iter(requests).buffered(AT_ONCE).try_collect().await
}

/// Returns a row with the lag of each group that reads `topic`. An active regional topic without a group gets
/// one row all the same.
async fn draft_rows(
    kafka: &KafkaSettings,
    source: &str,
    topic: &str,
    route: Option<&RouteRecord>,
    groups: &[ListedGroup],
) -> Result<Vec<DraftRow>, Fault> {
    // A regional topic lacks features if its router has dropped the area, or still fills it.
    let is_unrouted = route.is_some_and(|route| route.is_retired || route.is_growing());
    let row = GroupStatus {
        topic: topic.to_owned(),
        region: route.map(|route| route.area.clone()),
        lacks_features: is_unrouted.then_some(true),
        ..GroupStatus::default()
    };
    let groups: Vec<_> = groups
        .iter()
        .filter(|group| group.topics.contains_key(topic))
        .collect();
    if groups.is_empty() {
        if route.is_none_or(|route| route.is_retired) {
            return Ok(Vec::new());
        }
        return Ok(vec![DraftRow {
            row,
            ..DraftRow::default()
        }]);
    }

    let kafka = kafka.clone();
    let name = topic.to_owned();
    let extent = blocking(move || extent_without_settings(&kafka, &name)).await;
    // One region in trouble must not hide the others.
    let extent = if topic == source {
        Some(extent?)
    } else {
        or_unknown(extent)
    };

    let mut drafts = Vec::new();
    for group in groups {
        let mut draft = DraftRow {
            row: row.clone(),
            ..DraftRow::default()
        };
        draft.row.group = Some(group.name.clone());
        draft.row.members = Some(group.members);
        if let Some(extent) = &extent {
            draft.measure(&group.topics[topic], &extent.offsets);
        }
        drafts.push(draft);
    }
    Ok(drafts)
}

impl DraftRow {
    /// Sets the lag from the committed offsets, and records where each partition's unread records begin.
    fn measure(&mut self, committed: &BTreeMap<i32, i64>, offsets: &BTreeMap<i32, Range<i64>>) {
        let mut positions = Vec::new();
        for (partition, range) in offsets {
            let position = GroupPosition::of(committed.get(partition).copied().unwrap_or(0), range);
            if position.next < position.end {
                self.unread
                    .push((self.row.topic.clone(), *partition, position.next));
            }
            positions.push(position);
        }

        self.row.set_lag(GroupProgress::of(&positions));
        self.row.is_new = committed.values().all(|next| *next <= 0);
        self.partitions = offsets.len();
    }
}
