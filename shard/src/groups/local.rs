//! The consumer groups of a local topic.

use geoclaim_common::{Fault, store::Store, stream::GroupProgress};

use super::row::{GroupStatus, or_unknown};
use crate::{
    parts::Snapshots,
    state::GroupGaps,
    topics::{LocalDirectory, blocking},
};

/// Returns the status of each consumer group of a local topic, which has one partition.
pub(super) async fn read(
    directory: &LocalDirectory,
    store: &Store,
    topic: &str,
) -> Result<Vec<GroupStatus>, Fault> {
    let directory = directory.clone();
    let name = topic.to_owned();
    let (id, mut rows) = blocking(move || {
        let file = directory.open(&name)?;
        let mut rows = Vec::new();
        for group in file.groups()? {
            let positions = file.positions(&group)?;
            let mut row = GroupStatus {
                topic: name.clone(),
                group: Some(group),
                ..GroupStatus::default()
            };
            row.set_lag(GroupProgress::of(positions.values()));
            let next = or_unknown(file.record(positions[&0].next)).flatten();
            row.set_oldest_unread(next.and_then(|record| record.timestamp));
            rows.push(row);
        }
        Ok((file.extent()?.0, rows))
    })
    .await?;

    for row in &mut rows {
        let snapshots = Snapshots::of(store, topic, Some(&id));
        let gaps = GroupGaps::of(snapshots, row.group.as_deref().unwrap_or_default());
        // An error leaves it unknown. The argument is the number of partitions.
        row.lacks_features = gaps.has_any(1).await.ok();
    }
    Ok(rows)
}
