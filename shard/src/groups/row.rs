//! A row in the table of the consumer groups of a stream.

use geoclaim_common::{Clock as _, Fault, Timestamp, clock::SystemClock, stream::GroupProgress};
use serde::Serialize;

/// How a consumer group stands in a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The topic that it reads.
    pub topic: String,
    /// Id of the area, if a router fills that topic.
    pub region: Option<String>,
    /// Name of the group; `None` for a region in which this client sees no group.
    pub group: Option<String>,
    /// Number of its members; `None` for a local topic.
    pub members: Option<usize>,
    /// Number of records that it has not read; `None` if this client cannot find out.
    pub lag: Option<u64>,
    /// Number of those that the topic has already deleted.
    pub expired: u64,
    /// Age of the oldest unread event that the topic has; `None` if there is none, or this client cannot read it.
    pub oldest_unread_seconds: Option<u64>,
    /// Whether its sink is known to lack features, whatever its lag; `None` if the store does not tell this client.
    pub lacks_features: Option<bool>,
    /// Whether it is a group of Kafka that has committed no record of the topic.
    #[serde(skip)]
    pub(super) is_new: bool,
}

impl GroupStatus {
    pub(super) fn set_lag(&mut self, progress: GroupProgress) {
        self.lag = Some(progress.unread + progress.missed);
        self.expired = progress.missed;
    }

    pub(super) fn set_oldest_unread(&mut self, time: Option<Timestamp>) {
        self.oldest_unread_seconds = time.map(|time| SystemClock.now().since(time).as_secs());
    }

    /// Returns a key that is greater for a group in more trouble.
    pub(super) fn severity(&self) -> impl Ord + use<> {
        (
            self.lacks_features == Some(true),
            self.group.is_some() && self.lag.is_none(),
            self.expired > 0,
            self.oldest_unread_seconds,
            self.lag,
            self.members == Some(0),
        )
    }

    /// Returns whether it is the group of a replay, which nobody continues.
    pub(super) fn is_ended_replay(&self) -> bool {
        let is_replay = self
            .group
            .as_ref()
            .is_some_and(|name| name.contains(".from-start."));
        is_replay && self.members.unwrap_or(0) == 0
    }
}

/// Warns of a failure that leaves only a part of the table unknown.
pub(super) fn or_unknown<T>(result: Result<T, Fault>) -> Option<T> {
    result
        .inspect_err(|fault| {
            tracing::warn!("the table of groups is incomplete: {}", fault.one_line())
        })
        .ok()
}
