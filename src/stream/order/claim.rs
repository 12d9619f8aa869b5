//! Continues the notes of the partitions that this member takes over.

use futures_util::future::try_join_all;
use geoclaim_common::Fault;
use geoclaim_producer::identity::new_run;

use super::{
    note::PartitionNote,
    run::{OrderedRun, OwnedPartition, TakeoverPhase},
};
use crate::{Notice, state::CurrentState};

impl OrderedRun {
    /// Reads the notes of partitions, and adds what has happened since.
    pub(super) async fn claim(&self, taken: &[i32], now: &CurrentState) -> Result<(), Fault> {
        let notes = try_join_all(taken.iter().map(|id| self.notes.read(*id))).await?;
        if notes
            .iter()
            .any(|it| it.as_ref().is_none_or(|it| it.selection != self.selection))
        {
            self.notes
                .write_outline(&self.selection, &self.context.selection)
                .await?;
        }
        self.give_notices(taken, &notes);
        let mut state = self.state.lock();
        for (id, stored) in taken.iter().zip(notes) {
            // After an outage, an earlier attempt can have claimed it.
            let partition = state.partition(*id, TakeoverPhase::Running);
            if let Some(partition) = partition.filter(|it| it.note.owner.is_empty()) {
                self.continue_note(*id, partition, stored, now);
                let repeated = partition.done..partition.horizon;
                let (applied, doubting_owner) = partition.note.take_applied(&repeated);
                state.repeats.watch(*id, repeated, applied, doubting_owner);
            }
        }
        Ok(())
    }

    fn give_notices(&self, taken: &[i32], notes: &[Option<PartitionNote>]) {
        let notices = &self.context.notices;
        if notes
            .iter()
            .flatten()
            .any(|it| it.selection != self.selection)
        {
            notices.give(Notice::SelectionMoved);
        }
        let has_read = |id| {
            self.state
                .lock()
                .partitions
                .get(id)
                .is_some_and(|it| it.committed > 0)
        };
        let mut partitions = taken.iter().zip(notes);
        if self.past.was_unordered && partitions.any(|(id, note)| note.is_none() && has_read(id)) {
            let cause = "its group has run before without the ordering rule, or without a note of its areas; unless the sink was right for these areas, begin anew with a new group".to_owned();
            notices.give(Notice::WeakOrdering { cause });
        }
    }

    fn continue_note(
        &self,
        id: i32,
        partition: &mut OwnedPartition,
        mut stored: Option<PartitionNote>,
        now: &CurrentState,
    ) {
        let log = now.span.offsets.get(&id).cloned().unwrap_or_default();
        let is_beyond = partition.done > log.end;
        if is_beyond {
            // The source goes back to the first record.
            partition.committed = 0;
            partition.done = 0;
        }
        partition.done = partition.done.max(log.start);
        let skipped = partition.committed..partition.done;
        let is_lost = |it: &mut PartitionNote| {
            is_beyond || !(it.topic_id.is_empty() || now.span.has_id(&it.topic_id))
        };
        let lost = stored.take_if(is_lost);
        let mut note =
            stored.unwrap_or_else(|| self.past.first_note(id, &skipped, &self.selection));
        note.has_lost_log |= lost.is_some_and(|it| it.has_lost_log || it.horizon != Some(0));
        // A snapshot can also have features from before the topic was recreated, which no record has.
        let is_new = note.owner.is_empty() && note.horizon == Some(0);
        if !skipped.is_empty() || (is_new && now.needs_snapshot()) {
            note.miss_from(Some(skipped.start));
        }
        let failed_from = note.failed_from.take();
        note.miss_from(failed_from);
        note.make_up_for_lists();
        if partition.done >= note.moved_before {
            note.disputed.clear();
        }
        // A job without the rule has moved the group since.
        if note.horizon.is_some_and(|it| it < partition.committed) {
            note.noted_from = partition.committed;
        }
        partition.is_new = is_new;
        partition.horizon = note
            .horizon
            .take()
            .unwrap_or(log.end)
            .min(log.end)
            .max(partition.done);
        note.select(&self.selection);
        if !note.earlier.is_empty() {
            note.moved_before = partition.horizon;
        }
        note.topic_id.clone_from(&now.span.id);
        note.owner = new_run();
        partition.note = note;
    }

    /// Stores the notes of new partitions, before the sink gets anything of them.
    pub(super) async fn store_claims(&self, taken: &[i32]) -> Result<(), Fault> {
        let _noting = self.noting.lock().await;
        let note_of = |id: &i32| {
            let mut state = self.state.lock();
            Some((
                *id,
                state.partition(*id, TakeoverPhase::Running)?.note.clone(),
            ))
        };
        let notes = Vec::from_iter(taken.iter().filter_map(note_of));
        let writes = notes.iter().map(|(id, note)| self.notes.write(*id, note));
        try_join_all(writes).await.map(drop)
    }
}
