//! The kinds of consume jobs. A job gets its kind once, when it is opened.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_consumer::sink::LineSink;
use tokio::sync::Mutex;

use super::{ConsumeJob, GivenSink};
#[cfg(feature = "kafka")]
use crate::copy::Output;
use crate::{
    changes::GroupTracker,
    copy::{CopyContext, RegionalCopy},
    order::CheckpointStore,
    sink::SinkUrl,
    state::CurrentState,
};

/// Keeps the checkpoint of a whole group, which shows whether its sink has missed deletions. `None` unless
/// a later job [continues the group](ConsumeJob::has_lasting_group).
type LastingGroup = Option<Mutex<GroupTracker>>;

/// How a job keeps its sink right, with the parts that this needs.
pub(super) enum JobKind {
    /// A replica. It stores its own position, and the job compares it with the state.
    Copy(RegionalCopy),
    /// A handler, a service, lines or a sink of the caller, for which the job applies the
    /// [ordering rule](crate::order).
    Ordered {
        checkpoints: Arc<CheckpointStore>,
        tracker: LastingGroup,
    },
    /// The batches of [`Connection::changes`](crate::Connection::changes), whose sink shares the tracker.
    /// They have no checkpoints if the caller has turned the ordering rule off, or reads only some areas.
    Batches {
        checkpoints: Option<Arc<CheckpointStore>>,
        tracker: Arc<Mutex<GroupTracker>>,
    },
    /// Another topic. One of envelopes has no tracker, because the job reads it back.
    #[cfg(feature = "kafka")]
    Output {
        output: Box<Output>,
        tracker: LastingGroup,
    },
    /// Clipped copies in an object store. They are never deleted, so they miss no deletion.
    Objects,
    /// `stdout:` without the ordering rule. Its reader can have features from earlier runs.
    Lines {
        lines: LineSink,
        tracker: LastingGroup,
    },
    /// Any other sink that also gets late and repeated events.
    Unordered { tracker: LastingGroup },
}

impl JobKind {
    pub(super) fn is_copy(&self) -> bool {
        matches!(self, Self::Copy(_))
    }

    /// Returns the checkpoints of the partitions, if the job applies the ordering rule.
    pub(super) fn checkpoints(&self) -> Option<&Arc<CheckpointStore>> {
        match self {
            Self::Ordered { checkpoints, .. } => Some(checkpoints),
            Self::Batches { checkpoints, .. } => checkpoints.as_ref(),
            _ => None,
        }
    }

    pub(super) fn is_ordered(&self) -> bool {
        self.checkpoints().is_some()
    }

    /// Returns the tracker of the group, unless the batches keep its checkpoint themselves.
    pub(super) fn sink_tracker(&self) -> Option<&Mutex<GroupTracker>> {
        match self {
            Self::Ordered { tracker, .. }
            | Self::Lines { tracker, .. }
            | Self::Unordered { tracker } => tracker.as_ref(),
            #[cfg(feature = "kafka")]
            Self::Output { tracker, .. } => tracker.as_ref(),
            Self::Copy(_) | Self::Batches { .. } | Self::Objects => None,
        }
    }

    /// Returns the tracker of the group, also that of the batches.
    pub(super) fn tracker(&self) -> Option<&Mutex<GroupTracker>> {
        match self {
            Self::Batches { tracker, .. } => Some(tracker),
            _ => self.sink_tracker(),
        }
    }
}

impl ConsumeJob {
    /// Returns the kind of a job whose sink is a topic. It comes before the sink is opened, which would
    /// fence a running job with its transactional id.
    #[cfg(feature = "kafka")]
    pub(super) async fn open_output(
        &self,
        store: &geoclaim_common::store::Store,
        name: &str,
        group: &str,
    ) -> Result<Option<JobKind>, Fault> {
        let Some(SinkUrl::Topic(topic)) = self.url() else {
            return Ok(None);
        };
        let output = Output::open(&self.connection, store, topic, name, group).await?;
        Ok(Some(JobKind::Output {
            output: Box::new(output),
            tracker: if self.emits_envelopes() {
                None
            } else {
                self.tracker(group)
            },
        }))
    }

    /// Returns the kind of any other job, whose sink is open.
    pub(super) async fn open_kind(
        &self,
        context: &CopyContext,
        state: &CurrentState,
        name: &str,
        group: &str,
    ) -> Result<JobKind, Fault> {
        let copy = context.open_copy(name, &state.span.id, self.layer_address(), true);
        if let Some(open) = copy.await? {
            return Ok(JobKind::Copy(open.copy));
        }
        if let Some(SinkUrl::Objects(_)) = self.url() {
            return Ok(JobKind::Objects);
        }

        let checkpoints = self.open_ordering(context, state, group).await;
        if let GivenSink::Batches(_, tracker) = &self.sink {
            return Ok(JobKind::Batches {
                checkpoints,
                tracker: Arc::clone(tracker),
            });
        }

        let tracker = self.tracker(group);
        Ok(match (checkpoints, LineSink::of(&*context.sink)) {
            (Some(checkpoints), lines) => {
                if let Some(lines) = lines {
                    lines.trust_ordering();
                }
                JobKind::Ordered {
                    checkpoints,
                    tracker,
                }
            }
            (None, Some(lines)) if self.writes_lines() => JobKind::Lines {
                lines: lines.clone(),
                tracker,
            },
            (None, _) => JobKind::Unordered { tracker },
        })
    }

    fn tracker(&self, group: &str) -> LastingGroup {
        self.has_lasting_group()
            .then(|| GroupTracker::new(self.connection.clone(), group).into())
    }
}
