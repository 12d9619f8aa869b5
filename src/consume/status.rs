//! Progress and result of a consume job.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Fault, clock::Stopwatch};
use geoclaim_consumer::{ConsumeCounters, ConsumeReport};

use crate::{Connection, Notice, notice::NoticeList};

/// Result of a consume job.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Consumed {
    /// Numbers of events and bytes.
    pub report: ConsumeReport,
    /// Whether a shutdown stopped a job that should have read the topic to its end.
    pub interrupted: bool,
    /// Notices of the job, in order. Only the first hundred are kept.
    pub notices: Vec<Notice>,
}

impl Consumed {
    /// Returns whether the job was not interrupted, and no event was dead-lettered or refused by
    /// the sink.
    pub fn is_complete(&self) -> bool {
        !self.interrupted && self.report.dead_lettered + self.report.rejected == 0
    }
}

/// Progress and health of a consume job. It stays readable after the job has ended, also with an
/// error.
#[derive(Clone, Debug)]
pub struct ConsumeStatus {
    pub(super) connection: Connection,
    /// Group that reads the topic. A replay has its own.
    pub(super) group: String,
    pub(super) name: String,
    pub(super) default_name: String,
    pub(super) counters: Arc<ConsumeCounters>,
    pub(super) started: Stopwatch,
    pub(super) notices: NoticeList,
    #[cfg(feature = "kafka")]
    pub(super) membership: Option<geoclaim_common::kafka::Membership>,
}

impl ConsumeStatus {
    /// Returns what the job has done so far.
    pub fn now(&self) -> Consumed {
        Consumed {
            report: self.counters.report(self.started.elapsed().as_secs_f64()),
            interrupted: false,
            notices: self.notices.all(),
        }
    }

    /// Returns the name of the consumer in the ledger.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name that the consumer would have without [`name`](super::ConsumeJob::name).
    pub fn default_name(&self) -> &str {
        &self.default_name
    }

    /// Returns the number of events that the group has not committed yet.
    ///
    /// # Errors
    /// Returns an error if the broker does not answer.
    pub async fn unread(&self) -> Result<u64, Fault> {
        let (place, topic) = (self.connection.place(), self.connection.topic_name());
        Ok(place.progress(topic, &self.group).await?.unread)
    }

    /// Returns whether the consumer group has assigned partitions. A local topic needs no
    /// assignment.
    pub fn has_joined(&self) -> bool {
        #[cfg(feature = "kafka")]
        if let Some(membership) = &self.membership {
            return membership.assignments() > 0;
        }
        true
    }

    /// Returns the time since the consumer last polled Kafka; `None` before its first poll, and for
    /// a local topic. A consumer that does not poll for minutes is stuck.
    pub fn since_last_poll(&self) -> Option<Duration> {
        #[cfg(feature = "kafka")]
        if let Some(membership) = &self.membership {
            return membership.since_last_poll();
        }
        None
    }
}
