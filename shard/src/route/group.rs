//! Finds out whether anything but the routers of these topics has committed offsets in their group.
//!
//! Routers label each offset that they commit. The records before any other offset may not have
//! been routed, so the member that gets its partition resyncs all topics. That cannot happen while
//! another consumer keeps the partition, so the router then refuses to go on.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use geoclaim_common::{Fault, Setting, kafka::CommittedOffset, telemetry};

use super::router::{Router, RouterRun};
use crate::{state::route::offset_label, topics::blocking};

/// Time between two polls of the offsets of the group.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Number of polls between two warnings of an offset that no router takes over.
const POLLS_PER_WARNING: u32 = 12;

/// Returns the offsets without their labels.
pub(super) fn next_offsets(committed: &BTreeMap<i32, CommittedOffset>) -> BTreeMap<i32, i64> {
    committed
        .iter()
        .map(|(id, offset)| (*id, offset.next))
        .collect()
}

impl Router {
    /// Returns the offset of the group in each partition that has one.
    pub(super) async fn committed(
        self: &Arc<Self>,
    ) -> Result<BTreeMap<i32, CommittedOffset>, Fault> {
        let router = Arc::clone(self);
        blocking(move || router.commits.offsets()).await
    }

    pub(super) fn is_foreign(&self, offset: &CommittedOffset) -> bool {
        offset.label != offset_label(&self.source.pattern)
    }

    async fn foreign_offsets(self: &Arc<Self>) -> Result<BTreeMap<i32, CommittedOffset>, Fault> {
        let mut offsets = self.committed().await?;
        offsets.retain(|_, offset| self.is_foreign(offset));
        Ok(offsets)
    }

    /// Refuses to report the end of the source if a partition still has a foreign offset.
    pub(super) async fn check_group(self: &Arc<Self>) -> Result<(), Fault> {
        match self.foreign_offsets().await?.keys().next() {
            Some(partition) => Err(self.refusal_of_group(*partition)),
            None => Ok(()),
        }
    }

    fn refusal_of_group(&self, partition: i32) -> Fault {
        let topic = self.source.connection.topic_name();
        let group = &self.source.group;
        let detail = message!(
            "cannot route partition {partition} of topic {topic}: another consumer uses the group {group}, so the regional topics lack the events that it takes; hint: stop that consumer or give each its own group, and start the router again, which then sends what is missing"
        );
        Fault::configuration(detail).about(Setting::Group)
    }
}

impl RouterRun {
    /// Completes with a refusal when another consumer commits an offset. An offset that only stays
    /// foreign gets a warning, because the router that has its partition may be about to resync it.
    pub(super) async fn group_shared(&self) -> Fault {
        let mut before: Option<BTreeMap<i32, CommittedOffset>> = None;
        let mut polls = 0;
        loop {
            match self.router.foreign_offsets().await {
                Ok(offsets) => {
                    if let Some(before) = &before
                        && let Some((id, _)) = offsets
                            .iter()
                            .find(|(id, offset)| before.get(id) != Some(offset))
                    {
                        return self.router.refusal_of_group(*id);
                    }

                    polls += 1;
                    if polls % POLLS_PER_WARNING == 0 {
                        self.warn_of_other_owner(&offsets);
                    }
                    before = Some(offsets);
                }
                Err(fault) => telemetry::minor_failure("read the offsets of the group", &fault),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn warn_of_other_owner(&self, foreign: &BTreeMap<i32, CommittedOffset>) {
        let source = &self.router.source;
        let owned = self.assignment.all();
        if let Some(partition) = foreign.keys().find(|id| !owned.contains_key(id)) {
            source.warn(format!(
                "no router has taken over partition {partition} from another consumer, so the regional topics can lack its events; check that only routers with this sink use the group {}",
                source.group
            ));
        }
    }
}
