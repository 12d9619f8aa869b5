//! Keeps the [checkpoint](GroupCheckpoint) of a group up to date, for a sink that cannot be compared
//! with the state. All members of the group write it.

use std::{sync::Weak, time::Duration};

use geoclaim_common::{
    Digest, Fault, FaultKind, Spool,
    retention::{output_status, portable_key},
    telemetry,
};

use super::checkpoint::{GroupCheckpoint, GroupOffsets};
use crate::{
    Connection, Notice,
    copy::CopyContext,
    notice::NoticeList,
    order::{GroupPast, OrderedRun},
    state::{CurrentState, committed_offsets, positions},
    stored_json::StoredJson,
};

/// Time for which the first batch waits for its checkpoint.
const SAVING_TIME: Duration = Duration::from_secs(5);

/// How far a group has come, also after Kafka has deleted its offsets.
#[derive(Debug, Default)]
pub(crate) struct GroupTracker {
    group: String,
    /// The topic, if it deletes the offsets of an idle group, which then looks new. Kafka does.
    expiring_topic: Option<Connection>,
    /// `None` before the first run.
    checkpoint: Option<GroupCheckpoint>,
    /// `None` if the store does not take the checkpoint.
    file: Option<StoredJson<GroupCheckpoint>>,
    /// First offsets of the log at the start of the run, until its first batch.
    unsaved_log: Option<GroupOffsets>,
    /// Receives the first refusal of the store.
    notices: Option<NoticeList>,
    /// The topic and the temporary files of a run of `changes`, for its batches.
    pub(super) topic_id: String,
    pub(super) spool: Spool,
    /// The run that the batches come from.
    pub(crate) run: Weak<OrderedRun>,
}

impl GroupTracker {
    pub(crate) fn new(connection: Connection, group: &str) -> Self {
        Self {
            group: group.to_owned(),
            expiring_topic: Some(connection).filter(|connection| !connection.place().is_local()),
            ..Self::default()
        }
    }

    /// Keeps what the batches of a run of `changes` need.
    pub(crate) fn prepare_batches(&mut self, context: &CopyContext, now: &CurrentState) {
        self.topic_id.clone_from(&now.span.id);
        self.spool.clone_from(context.progress.spool());
    }

    /// Begins a run of `changes`, and stores its first checkpoint. Refuses a group that cannot continue.
    pub(crate) async fn begin_changes(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        let file = self.find_file(now).await?;
        let new = GroupCheckpoint::new(context, now);
        let mut own = new.clone();

        let outcome = file
            .update(|stored| {
                own = stored.clone().unwrap_or_else(|| new.clone());
                // After an upgrade of the brokers, the longer id also tells a recreated topic.
                if now.span.has_id(&own.topic_id) && own.topic_id.len() < new.topic_id.len() {
                    own.topic_id.clone_from(&new.topic_id);
                }
                Ok((stored.as_ref() != Some(&own)).then(|| own.clone()))
            })
            .await;
        self.file = match outcome.flatten() {
            Ok(()) => Some(file),
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            // The store may allow this client to read only.
            Err(fault) => {
                let cause = fault.one_line();
                context.notices.give(Notice::UnnotedGroup { cause });
                None
            }
        };

        own.check(&new, now, &self.group)?;
        self.begin(own, now).await;
        Ok(())
    }

    /// Begins a run with any other sink. Its areas may change, so a new checkpoint is stored only
    /// when it has something to say.
    pub(crate) async fn begin_sink(
        &mut self,
        context: &CopyContext,
        now: &CurrentState,
    ) -> Result<(), Fault> {
        if self.checkpoint.is_none() {
            self.notices = Some(context.notices.clone());
        }

        let file = self.file.insert(self.find_file(now).await?);
        let checkpoint = file
            .read()
            .await?
            .intact()
            .unwrap_or_default()
            .filter(|checkpoint| now.span.has_id(&checkpoint.topic_id))
            .unwrap_or_else(|| GroupCheckpoint::new(context, now));
        self.begin(checkpoint, now).await;

        // Such a sink saves its first batch in advance, and an empty topic has none.
        if now.span.is_new() {
            self.unsaved_log = None;
        }
        Ok(())
    }

    async fn find_file(&self, now: &CurrentState) -> Result<StoredJson<GroupCheckpoint>, Fault> {
        let store = &now.snapshots.store;
        // The folder outlives the recreation of a Kafka topic, and keeps local directories apart.
        let names = format!("{}\n{}", now.snapshots.folder, self.group);
        let key = portable_key(store, output_status(Digest::of(names.as_bytes()))).await?;
        Ok(StoredJson::new(store, key))
    }

    async fn begin(&mut self, checkpoint: GroupCheckpoint, now: &CurrentState) {
        self.checkpoint = Some(checkpoint);
        self.save_offsets().await;
        let is_new = self.expiring_topic.is_some() && self.saved_offsets().is_none();
        self.unsaved_log = is_new.then(|| now.span.starts());
    }

    /// Changes the stored checkpoint, so that what other members have added stays.
    async fn change(&mut self, mut change: impl FnMut(&mut GroupCheckpoint)) -> Result<(), Fault> {
        let (Some(own), Some(file)) = (&self.checkpoint, &self.file) else {
            self.checkpoint.iter_mut().for_each(change);
            return Ok(());
        };

        let mut new_checkpoint = None;
        file.update(|stored| {
            new_checkpoint = stored.filter(|checkpoint| checkpoint.topic_id == own.topic_id);
            change(new_checkpoint.get_or_insert_with(|| own.clone()));
            Ok(new_checkpoint.clone())
        })
        .await??;
        self.checkpoint = new_checkpoint;
        Ok(())
    }

    fn report(&mut self, action: &'static str, outcome: Result<(), Fault>) {
        let Err(fault) = outcome else { return };
        if fault.kind != FaultKind::Unavailable
            && let Some(notices) = self.notices.take()
        {
            notices.give(Notice::UnnotedGroup {
                cause: fault.one_line(),
            });
        } else {
            telemetry::minor_failure(action, &fault);
        }
    }

    /// Saves the offsets of the group in the store, where they do not expire.
    pub(crate) async fn save_offsets(&mut self) {
        let outcome = self.try_save_offsets().await;
        self.report("save the offsets of the group", outcome);
    }

    /// Copies the committed offsets into the checkpoint, because Kafka deletes those of an idle
    /// group.
    async fn try_save_offsets(&mut self) -> Result<(), Fault> {
        let (Some(topic), Some(own)) = (&self.expiring_topic, &self.checkpoint) else {
            return Ok(());
        };

        // A refusal of the broker, as for a deleted topic, must not be reported as one of the store.
        let positions = positions(topic, &self.group)
            .await
            .map_err(|fault| fault.with_kind(FaultKind::Unavailable))?;
        let offsets = committed_offsets(&positions);
        if offsets == own.committed || !offsets.values().any(|next| *next > 0) {
            return Ok(());
        }

        let mut first_read = None;
        self.change(|checkpoint| {
            // A member that overtakes this write has later offsets, which must stay.
            if *first_read.get_or_insert_with(|| checkpoint.committed.clone())
                == checkpoint.committed
            {
                checkpoint.committed.clone_from(&offsets);
            }
        })
        .await
    }

    /// Saves that the sink gets features. A run that is killed before the group has offsets leaves
    /// no other trace of that.
    pub(crate) async fn save_first_batch(&mut self) {
        if let Some(log) = self.unsaved_log.take() {
            let saving = self.change(|checkpoint| {
                if checkpoint.offsets().is_none() {
                    checkpoint.first_batch.clone_from(&log);
                }
            });
            let outcome = tokio::time::timeout(SAVING_TIME, saving)
                .await
                .unwrap_or(Err(Fault::unavailable(
                    "the store has not answered in time",
                )));
            self.report("save the first batch of the group", outcome);
        }
    }

    /// Saves that the sink has features whose deletions are forgotten. Returns whether later runs know it.
    pub(crate) async fn save_loss(&mut self) -> bool {
        let outcome = self
            .change(|checkpoint| checkpoint.has_missed_deletions = true)
            .await;
        self.report("save the missed deletions of the group", outcome);
        self.has_loss()
    }

    pub(crate) fn past(&self) -> GroupPast {
        self.checkpoint
            .as_ref()
            .map(GroupCheckpoint::past)
            .unwrap_or_default()
    }

    pub(crate) fn has_loss(&self) -> bool {
        matches!(&self.checkpoint, Some(own) if own.has_missed_deletions)
    }

    /// Returns the offsets that the group has had, if it has had any that can expire.
    pub(crate) fn saved_offsets(&self) -> Option<&GroupOffsets> {
        self.checkpoint.as_ref()?.offsets()
    }

    /// For a group without offsets, returns whether the state has forgotten a deletion after the saved ones.
    pub(crate) fn lacks_forgotten(&self, now: &CurrentState) -> bool {
        self.expiring_topic.is_some()
            && self
                .checkpoint
                .as_ref()
                .is_some_and(|checkpoint| checkpoint.lacks_forgotten(now))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use geoclaim_common::store::Store;

    use super::*;
    use crate::stored_json::tests::LimitedClient;

    #[tokio::test]
    async fn a_delayed_write_keeps_the_loss_that_another_member_has_saved() {
        let store: Store = Arc::new(object_store::memory::InMemory::new());
        let client = Arc::new(LimitedClient::of(&store));
        let [mut slow, mut other] = [client.clone(), store].map(|store: Store| GroupTracker {
            checkpoint: Some(GroupCheckpoint::default()),
            file: Some(StoredJson::new(&store, "group".into())),
            unsaved_log: Some([(0, 7)].into()),
            ..GroupTracker::default()
        });
        client
            .delay(slow.save_first_batch(), async {
                assert!(other.save_loss().await)
            })
            .await;
        let stored = other.file.unwrap().read().await.unwrap();
        let stored = stored.intact().unwrap().unwrap();
        assert!(stored.has_missed_deletions);
        assert_eq!(stored.first_batch, [(0, 7)].into());
    }
}
