//! The partitions for which the sink can still change the table.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_consumer::sink::CallEnd;

#[derive(Debug, Default)]
struct PartitionCalls {
    /// Number of batches that the sink applies.
    running: usize,
    /// The latest end of a call. That of a request in doubt is still to come.
    end: Option<CallEnd>,
}

#[derive(Debug, Default)]
pub(super) struct CallingPartitions(BTreeMap<i32, PartitionCalls>);

impl CallingPartitions {
    pub(super) fn began(&mut self, partitions: &BTreeSet<i32>) {
        for id in partitions {
            self.0.entry(*id).or_default().running += 1;
        }
    }

    pub(super) fn ended(&mut self, partitions: &BTreeSet<i32>, end: CallEnd) {
        for id in partitions {
            let calls = self.0.entry(*id).or_default();
            calls.running -= 1;
            if calls.end.is_none_or(|known| known.rest() < end.rest()) {
                calls.end = Some(end);
            }
        }
    }

    /// Returns the partitions with a running call, or with a request in doubt.
    pub(super) fn ids(&self) -> impl Iterator<Item = i32> {
        self.0
            .iter()
            .filter(|(_, calls)| calls.running > 0 || calls.end.is_some_and(|end| end.is_ahead()))
            .map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_partition_calls_until_its_last_call_and_its_last_doubt_have_ended() {
        let mut calling = CallingPartitions::default();
        let first = BTreeSet::from([0]);
        let both = BTreeSet::from([0, 1]);
        calling.began(&first);
        calling.began(&both);
        calling.ended(&both, CallEnd::after(Duration::ZERO));
        assert!(calling.ids().eq([0]));

        // The repeat of the request succeeds.
        let timeout = Duration::from_secs(30);
        calling.ended(&first, CallEnd::after(timeout));
        calling.began(&first);
        calling.ended(&first, CallEnd::after(Duration::ZERO));
        assert!(calling.ids().eq([0]));

        tokio::time::advance(timeout).await;
        assert_eq!(calling.ids().count(), 0);
    }
}
