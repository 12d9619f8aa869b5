//! Keeps the [checkpoint](GroupCheckpoint) of a group up to date, for a sink that cannot be compared with the state.

use std::time::Duration;

use geoclaim_common::{Fault, FaultKind, telemetry};

use super::checkpoint::{GroupCheckpoint, GroupOffsets};
use crate::{
    Connection, Notice,
    notice::NoticeList,
    state::{CurrentState, positions},
    stream::{copy::CopyContext, order::GroupPast},
};

/// Time for which the first batch waits for its checkpoint.
const SAVING_TIME: Duration = Duration::from_secs(5);

/// How far a group has come, also after Kafka has deleted its offsets.
#[derive(Debug)]
pub(crate) struct GroupTracker {
    connection: Connection,
    group: String,
    /// `None` before the first run.
    checkpoint: Option<GroupCheckpoint>,
    /// First offsets of the log at the start of the run, until its first batch.
    unsaved_log: Option<GroupOffsets>,
    /// Receives the first refusal of the store.
    notices: Option<NoticeList>,
}

impl GroupTracker {
    pub(crate) fn new(connection: Connection, group: &str) -> Self {
        Self {
            connection,
            group: group.to_owned(),
            checkpoint: None,
            unsaved_log: None,
            notices: None,
        }
    }

    /// Begins a run of `changes`. Refuses a group that cannot continue.
    pub(super) async fn begin_changes(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        let checkpoint = GroupCheckpoint::open(context, &self.group, now).await?;
        self.begin(checkpoint, now).await;
        Ok(())
    }

    /// Begins a run with any other sink. Its areas may change.
    pub(crate) async fn begin_sink(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        if self.checkpoint.is_none() {
            self.notices = Some(context.notices.clone());
        }
        let checkpoint = GroupCheckpoint::of_sink(context, &self.group, now).await?;
        self.begin(checkpoint, now).await;
        // Such a sink records its first batch in advance, and an empty topic has none.
        self.unsaved_log
            .take_if(|_| now.span.ends().values().all(|end| *end == 0));
        Ok(())
    }

    async fn begin(&mut self, checkpoint: GroupCheckpoint, now: &CurrentState) {
        self.checkpoint = Some(checkpoint);
        self.save_offsets().await;
        self.unsaved_log = self.can_expire().then(|| now.span.starts());
    }

    /// Returns whether the topic deletes the offsets of an idle group, which then looks new. Kafka does.
    fn can_expire(&self) -> bool {
        #[cfg(feature = "kafka")]
        return self.connection.place().kafka().is_some();
        #[cfg(not(feature = "kafka"))]
        false
    }

    fn report(&mut self, action: &'static str, saved: Result<(), Fault>) {
        let Err(fault) = saved else { return };
        match self
            .notices
            .take_if(|_| fault.kind != FaultKind::Unavailable)
        {
            Some(notices) => notices.give(Notice::UnnotedGroup {
                cause: fault.one_line(),
            }),
            None => telemetry::minor_failure(action, &fault),
        }
    }

    /// Records the offsets of the group in the store, where they do not expire.
    pub(crate) async fn save_offsets(&mut self) {
        if !self.can_expire() || self.checkpoint.is_none() {
            return;
        }
        let saved = match (self.group_offsets().await, &mut self.checkpoint) {
            (Ok(offsets), Some(checkpoint)) => checkpoint.keep(offsets).await,
            (offsets, _) => offsets.map(drop),
        };
        self.report("save the offsets of the group", saved);
    }

    /// Records in the store that the sink gets features. A run that is killed before the group has offsets
    /// leaves no other trace of that.
    pub(crate) async fn save_first_batch(&mut self) {
        let Some((log, checkpoint)) = self.unsaved_log.take().zip(self.checkpoint.as_mut()) else {
            return;
        };
        let saved = tokio::time::timeout(SAVING_TIME, checkpoint.keep_first_batch(log)).await;
        let late = |_| Err(Fault::unavailable("the store has not answered in time"));
        self.report(
            "save the first batch of the group",
            saved.unwrap_or_else(late),
        );
    }

    /// Records that the sink has features whose deletions are forgotten. Returns whether later runs know it.
    pub(crate) async fn save_loss(&mut self) -> bool {
        if let Some(checkpoint) = &mut self.checkpoint {
            let saved = checkpoint.keep_loss().await;
            self.report("save the missed deletions of the group", saved);
        }
        self.has_loss()
    }

    pub(crate) fn past(&self) -> GroupPast {
        self.checkpoint
            .as_ref()
            .map(GroupCheckpoint::past)
            .unwrap_or_default()
    }

    pub(crate) fn has_loss(&self) -> bool {
        self.checkpoint
            .as_ref()
            .is_some_and(|checkpoint| checkpoint.has_missed_deletions)
    }

    /// Returns the offsets that the group has had, if it has had any that can expire.
    pub(crate) fn saved_offsets(&self) -> Option<&GroupOffsets> {
        self.checkpoint.as_ref()?.offsets()
    }

    /// For a group without offsets, returns whether the state has forgotten a deletion after those in its checkpoint.
    pub(crate) fn lacks_forgotten(&self, now: &CurrentState) -> bool {
        let checkpoint = self.checkpoint.as_ref().filter(|_| self.can_expire());
        checkpoint.is_some_and(|checkpoint| checkpoint.lacks_forgotten(now))
    }

    pub(crate) async fn group_offsets(&self) -> Result<GroupOffsets, Fault> {
        let positions = positions(&self.connection, &self.group).await?;
        let committed = positions.iter().map(|(id, at)| (*id, at.next - at.missed));
        Ok(committed.collect())
    }
}
