//! Passes on from the state what a sink lacks in some partitions: the results of trimmed records,
//! the changes that have failed, and the difference between two selections.

use std::{
    collections::{BTreeMap, HashSet},
    ops::Range,
    sync::Arc,
};

use geoclaim_common::{Fault, FaultKind, clock::new_run, order::event_hash};
use geoclaim_consumer::RowPurpose;

use super::{
    checkpoint::{PartitionCheckpoint, StoredName},
    deliveries::AwaitedChange,
    group_topic::GroupTopic,
    offset_of,
    outline::{Presence, SelectionOutline},
    partition::PlannedPartition,
    run::OrderedRun,
    state::Halt,
};
use crate::{
    base::{number::number_of, worker::Worker},
    parts::{FeatureRow, StateEntry},
    state::{
        CurrentState, Region, StateReader,
        sender::{RowSender, apply_rows},
    },
    takeover_plan::{LogPoint, TakeoverPlan},
    topics::partitioning::partition_of_key,
};

/// One resync of a sink.
pub(super) struct HandlerResync {
    run: Arc<OrderedRun>,
    now: CurrentState,
    topic: GroupTopic,
    /// The partitions as their takeover has found them.
    partitions: BTreeMap<i32, PlannedPartition>,
    outline: SelectionOutline,
    /// The earlier selections of these partitions.
    earlier: BTreeMap<StoredName, SelectionOutline>,
    /// The failed features that no unread record replaces, with their partitions.
    retried: BTreeMap<String, i32>,
    /// Digests of the features that `change_for` has seen, whether or not it returned a change.
    seen: HashSet<i64>,
    /// Digests of the features that a move concerns.
    moved: HashSet<i64>,
}

impl HandlerResync {
    /// Reads the earlier selections of some partitions.
    pub(super) async fn open(
        run: &Arc<OrderedRun>,
        now: CurrentState,
        partitions: BTreeMap<i32, PlannedPartition>,
    ) -> Result<Self, Fault> {
        let mut earlier = BTreeMap::new();
        let mut retried = BTreeMap::new();
        for (id, partition) in &partitions {
            for feature in &partition.checkpoint.gaps.failed {
                retried.insert(feature.clone(), *id);
            }
            for name in &partition.checkpoint.selection.earlier {
                if !earlier.contains_key(name) {
                    let outline = run.checkpoints.read_outline(name, &run.context).await?;
                    earlier.insert(name.clone(), outline);
                }
            }
        }

        let topic = run.state.lock().topic().clone();
        Ok(Self {
            run: Arc::clone(run),
            now,
            topic,
            partitions,
            outline: SelectionOutline::of(&run.context.selection),
            earlier,
            retried,
            seen: HashSet::new(),
            moved: HashSet::new(),
        })
    }

    /// Passes on what the plans ask for, from the `state` at the first unread records.
    pub(super) async fn run(self, state: &CurrentState) -> Result<(), Fault> {
        let run = Arc::clone(&self.run);
        let progress = &run.context.progress;
        let ids: Vec<_> = self.partitions.keys().copied().collect();
        // A failed change has its dead letter already, and a check writes no further one.
        let purpose = if self
            .partitions
            .values()
            .all(|partition| partition.plan == TakeoverPlan::ResyncFailures)
        {
            RowPurpose::Check
        } else {
            RowPurpose::Fill
        };

        let mut regions = Vec::new();
        for outline in [&self.outline].into_iter().chain(self.earlier.values()) {
            let region =
                Region::read(state.clone(), Some(Arc::clone(&outline.areas)), progress).await?;
            // The reader takes another state if the wanted one was deleted meanwhile.
            if region.reader.state.span != state.span {
                let detail = message!(
                    "cannot pass on the state: its snapshot is gone or damaged; hint: write a new one (geoclaim snapshot)"
                );
                return Err(Fault::new(FaultKind::Corrupt, detail));
            }
            regions.push(region);
        }

        // The bytes that were not downloaded are known only for the whole topic. So they count only
        // if this member fills all partitions, and no other one can count them again.
        let fills_whole_topic = state.span.offsets.iter().all(|(id, log)| {
            self.partitions.get(id).map_or(log.end == 0, |partition| {
                let from = partition.checkpoint.gaps.missed_from;
                let is_new = from.map_or(log.end == 0, |from| from <= LogPoint::At(0));
                is_new && partition.done == log.end
            })
        });
        let far_bytes = regions[0].far_bytes;
        // An incomplete state can lack features, so the next takeover tries again (invariant 2).
        let is_final = regions[0].reader.is_complete() || !run.has_state;

        let (outcome, _) = apply_rows(run.engine(), purpose, progress, move |rows, worker| {
            Ok(self.send(&regions, rows, worker))
        })
        .await
        .inspect_err(|_| run.state.lock().halted(Halt::EngineFailed))?;
        // An error in reading the state does not halt the run, so the takeover can try again.
        outcome?;

        if fills_whole_topic {
            run.context.counters.count_saved(far_bytes);
        }
        if is_final {
            for id in &ids {
                run.state.lock().resynced(*id);
            }
        }
        run.save(&ids).await
    }

    /// Sends the rows. The first region is that of the present selection. Blocks.
    fn send(
        mut self,
        regions: &[Region],
        sender: &mut RowSender,
        worker: &Worker,
    ) -> Result<(), Fault> {
        let reader = &regions[0].reader;
        self.drop_replaced(reader, worker)?;
        let run = Arc::clone(&self.run);
        let mut send = |change: Option<AwaitedChange>, row: FeatureRow| {
            let Some(change) = change else {
                return Ok(());
            };
            if !run.state.lock().announced(&row.entry.feature_id, change) {
                Ok(())
            } else if change.is_near {
                sender.feature(row)
            } else {
                sender.absence(row.entry.feature_id.clone(), Some(row.entry))
            }
        };

        worker.begin("features compared");
        // First the features near any of the selections.
        for region in regions {
            region.each_row(worker, |row| send(self.change_for(&row), row))?;
        }

        // Then those that missed records have deleted, or taken far away. Only the index has them.
        if !self.partitions.keys().all(|id| self.missed(*id).is_empty()) {
            for entry in reader.entries(worker)? {
                let entry = entry?;
                send(self.removal_for(&entry, reader.is_complete()), entry.into())?;
            }
        }

        // Then the failed features that are deleted, or near no selection. The sink can still have
        // an older change of them, so each gets a removal.
        let mut lookup = reader.lookup(worker);
        for id in self.retried.keys().filter(|id| self.is_unseen(id)) {
            let entry = match lookup.entry(id)? {
                Some(entry) => entry,
                // A complete state lacks the feature only if it has forgotten its deletion.
                None if reader.is_complete() => StateEntry::deleted(id, new_run()),
                None => continue,
            };
            send(self.removal_of_failed(&entry), entry.into())?;
        }

        // Last, note the features whose uncommitted records the sink can have had under an earlier
        // selection. Such a record can have been an upsert, and now be a removal.
        self.now.rows_in(
            &self.uncommitted(),
            |_| true,
            worker,
            |row| {
                self.mark_if_ambiguous(&row);
                Ok(())
            },
        )?;
        Ok(())
    }

    /// Returns what the sink needs of a feature near the selection or an earlier one. With
    /// `is_near`, `send` passes on the row, and otherwise a removal.
    fn change_for(&mut self, row: &FeatureRow) -> Option<AwaitedChange> {
        let feature = &row.entry.feature_id;
        let (id, offset) = self.position_of(&row.entry);
        let digest = number_of(feature.as_bytes());
        let is_first = self.seen.insert(digest);
        let partition = self.partitions.get(&id)?;
        // A snapshot that is ahead has changes whose records are still to come.
        if !is_first || offset >= partition.done {
            return None;
        }

        let checkpoint = &partition.checkpoint;
        let is_move = self.is_moved(checkpoint, row);
        let is_retried = self.retried.contains_key(feature);
        let is_missed = checkpoint
            .gaps
            .missed_from
            .is_some_and(|from| from <= LogPoint::At(offset.max(0)));
        if !(is_move || is_retried || is_missed) {
            return None;
        }
        if is_move {
            self.moved.insert(digest);
        }

        let is_near = self.outline.is_near(row);
        let was_selected = self
            .earlier_of(checkpoint)
            .any(|outline| outline.is_near(row));
        let was_held = was_selected || is_retried || self.missed(id).contains(&offset);
        // The body of a near feature can still miss the selection. The sink then needs a removal
        // also if it has another change: an older one after a failure, or an uncommitted one.
        let may_have_other = checkpoint.gaps.failed.contains(feature)
            || partition.done < checkpoint.selection.moved_before;
        (is_near || was_held).then(|| AwaitedChange {
            is_near,
            is_move,
            was_held: was_held || may_have_other,
            ..removal(id, offset, &row.entry)
        })
    }

    /// Returns the removal of a feature that is near no selection, if the sink can have missed it.
    fn removal_for(&self, last: &StateEntry, is_complete: bool) -> Option<AwaitedChange> {
        let (partition, offset) = self.position_of(last);
        // A feature whose only change is elsewhere has never been in the sink.
        let has_past = last.has_past() || last.content.is_none() || !is_complete;
        let is_missed = has_past && self.missed(partition).contains(&offset);
        (is_missed && self.is_unseen(&last.feature_id)).then(|| removal(partition, offset, last))
    }

    /// Returns the removal of a failed feature that is deleted, or near no selection.
    fn removal_of_failed(&self, last: &StateEntry) -> Option<AwaitedChange> {
        let (partition, offset) = self.position_of(last);
        let is_failed = self.retried.contains_key(&last.feature_id);
        (is_failed && self.is_unseen(&last.feature_id)).then(|| removal(partition, offset, last))
    }

    /// Returns whether `change_for` has not seen the feature.
    fn is_unseen(&self, feature: &str) -> bool {
        !self.seen.contains(&number_of(feature.as_bytes()))
    }

    fn earlier_of(
        &self,
        checkpoint: &PartitionCheckpoint,
    ) -> impl Iterator<Item = &SelectionOutline> {
        checkpoint
            .selection
            .earlier
            .iter()
            .map(|name| &self.earlier[name])
    }

    /// Returns whether an earlier selection can have given the sink something else for this row.
    fn is_moved(&self, checkpoint: &PartitionCheckpoint, row: &FeatureRow) -> bool {
        self.earlier_of(checkpoint)
            .map(|outline| outline.presence(row))
            .any(|before| before == Presence::Unsure || before != self.outline.presence(row))
    }

    /// Returns the offsets of the missed records that can have removed a feature from the sink.
    fn missed(&self, id: i32) -> Range<i64> {
        let Some(partition) = self.partitions.get(&id) else {
            return 0..0;
        };
        let from = match partition.checkpoint.gaps.missed_from {
            None => return 0..0,
            Some(LogPoint::Origin) => return LogPoint::Origin.into()..partition.done,
            // Kafka has deleted the offsets of an idle group.
            Some(LogPoint::At(0)) if partition.committed == 0 => {
                offset_of(&self.run.past.committed, id)
            }
            Some(LogPoint::At(from)) => from,
        };
        from.max(partition.checkpoint.delivered.began)..partition.done
    }

    /// Spares a failed feature its retry if an unread record of its partition wins. The engine passes that
    /// record on, and the checkpoint lists the feature until the sink has it (invariant 5).
    fn drop_replaced(&mut self, reader: &StateReader, worker: &Worker) -> Result<(), Fault> {
        let ends = self.now.span.ends();
        let mut unread = BTreeMap::new();
        for (id, partition) in &self.partitions {
            if !partition.checkpoint.gaps.failed.is_empty() {
                unread.insert(*id, partition.done..offset_of(&ends, *id));
            }
        }

        let mut lookup = reader.lookup(worker);
        let mut last = BTreeMap::new();
        for id in self.retried.keys() {
            last.extend(lookup.entry(id)?.map(|entry| (id.clone(), entry)));
        }

        self.now.entries_in(&unread, worker, |record| {
            let before = last.get(&record.feature_id);
            // A snapshot that is ahead has this record already, so the record cannot win against it.
            let is_last = before.is_some_and(|entry| entry.position == record.position);
            let id = record.feature_id.clone();
            if is_last || record.after(before).is_some() {
                self.retried.remove(&id);
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Returns the uncommitted records that the sink can have had under an earlier selection. There
    /// are none after a clean end.
    fn uncommitted(&self) -> BTreeMap<i32, Range<i64>> {
        self.partitions
            .iter()
            .filter(|(_, partition)| partition.checkpoint.is_moving())
            .map(|(id, partition)| {
                (
                    *id,
                    partition.done..partition.checkpoint.selection.moved_before,
                )
            })
            .collect()
    }

    /// Lists the feature of such a record in the checkpoint, if the move makes a difference to it.
    fn mark_if_ambiguous(&self, row: &FeatureRow) {
        let id = row.entry.position.partition;
        let digest = number_of(row.entry.feature_id.as_bytes());
        if let Some(partition) = self.partitions.get(&id)
            && (self.moved.contains(&digest) || self.is_moved(&partition.checkpoint, row))
        {
            self.run.state.lock().found_ambiguous(id, digest);
        }
    }

    /// Returns the partition and the offset at which a change counts. One from another partition,
    /// or from before a recreation of the topic, precedes all records.
    fn position_of(&self, entry: &StateEntry) -> (i32, i64) {
        let position = entry.position;
        let key_partition = partition_of_key(entry.feature_id.as_bytes(), self.topic.partitions);
        let is_waiting = [position.partition, key_partition]
            .iter()
            .filter_map(|id| self.partitions.get(id))
            .any(|partition| self.topic.awaits_resync(&partition.checkpoint));

        let follows_key = !is_waiting
            && self
                .topic
                .precedes_repartitioning(position.partition, position.offset);
        let partition = match self.retried.get(&entry.feature_id) {
            Some(failed_in) => *failed_in,
            // Otherwise this resync could overwrite the next change, which another member gets
            // (invariant 3).
            None if follows_key => key_partition,
            None => position.partition.max(0),
        };
        if partition == position.partition {
            (partition, position.offset)
        } else {
            (partition, LogPoint::Origin.into())
        }
    }
}

fn removal(partition: i32, offset: i64, entry: &StateEntry) -> AwaitedChange {
    AwaitedChange {
        partition,
        offset,
        event: event_hash(&entry.event_id),
        is_near: false,
        is_move: false,
        was_held: true,
    }
}
