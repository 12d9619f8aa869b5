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
    pub(super) outline: SelectionOutline,
    /// The earlier selections of these partitions.
    pub(super) earlier: BTreeMap<StoredName, SelectionOutline>,
    /// The failed features that no unread record replaces, with their partitions.
    pub(super) retried: BTreeMap<String, i32>,
    /// Digests of the features that `change_for` has seen, whether or not it returned a change.
    settled: HashSet<i64>,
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
            settled: HashSet::new(),
            moved: HashSet::new(),
        })
    }

    /// Passes on what the plans ask for, from the `state` at the first unread records.
    pub(super) async fn run(self, state: &CurrentState) -> Result<(), Fault> {
        let run = Arc::clone(&self.run);
        let progress = &run.context.progress;
        let ids = Vec::from_iter(self.partitions.keys().copied());
        let mut plans = self.partitions.values().map(|it| it.plan);
        // A failed change has its dead letter already, and a check writes no further one.
        let purpose = if plans.all(|plan| plan == TakeoverPlan::ResyncFailures) {
            RowPurpose::Check
        } else {
            RowPurpose::Fill
        };
        let mut regions = Vec::new();
        for outline in [&self.outline].into_iter().chain(self.earlier.values()) {
            let region = Region::read(state.clone(), Arc::clone(&outline.areas), progress).await?;
            // The reader takes another state if the wanted one was deleted meanwhile.
            if region.reader.state.span != state.span {
                let detail = "cannot pass on the state: its snapshot is gone or damaged; hint: write a new one (geoclaim snapshot)";
                return Err(Fault::new(FaultKind::Corrupt, detail));
            }
            regions.push(region);
        }
        // The size is known only for the whole topic, and no other member may count it again.
        let stands_for_all = state.span.offsets.iter().all(|(id, log)| {
            self.partitions.get(id).map_or(log.end == 0, |partition| {
                let from = partition.checkpoint.gaps.missed_from;
                let is_new = from.map_or(log.end == 0, |from| from <= LogPoint::At(0));
                is_new && partition.done == log.end
            })
        });
        let far_bytes = regions[0].far_bytes;
        // An incomplete state can lack features, so the next takeover tries again.
        let is_final = regions[0].reader.is_complete() || !run.has_state;
        let produce = move |rows: &mut _, worker: &_| Ok(self.send(&regions, rows, worker));
        let applied = apply_rows(run.engine(), purpose, progress, produce).await;
        let (sent, _) = applied.inspect_err(|_| run.state.lock().halted(Halt::EngineFailed))?;
        sent?;
        if stands_for_all {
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
        to: &mut RowSender,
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
                to.feature(row)
            } else {
                to.absence(row.entry.feature_id.clone(), Some(row.entry))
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
            let forgotten = || StateEntry::deleted(id, new_run());
            let known = lookup.entry(id)?;
            if let Some(entry) = known.or_else(|| reader.is_complete().then(forgotten)) {
                send(self.removal_of_failed(&entry), entry.into())?;
            }
        }
        let mark = |row| {
            self.mark_if_ambiguous(&row);
            Ok(())
        };
        let uncommitted = self.uncommitted();
        self.now.rows_in(&uncommitted, |_| true, worker, mark)?;
        Ok(())
    }

    /// Returns what the sink needs of a feature near the selection or an earlier one. With
    /// `is_near`, `send` passes on the row, and otherwise a removal.
    pub(super) fn change_for(&mut self, row: &FeatureRow) -> Option<AwaitedChange> {
        let feature = &row.entry.feature_id;
        let (id, offset) = self.place_of(&row.entry);
        let digest = number_of(feature.as_bytes());
        let is_first = self.settled.insert(digest);
        let partition = self.partitions.get(&id)?;
        // A snapshot that is ahead has changes whose records are still to come.
        if !is_first || offset >= partition.done {
            return None;
        }
        let checkpoint = &partition.checkpoint;
        let is_move = self.is_moved(checkpoint, row);
        let is_retried = self.retried.contains_key(feature);
        let at = LogPoint::At(offset.max(0));
        let is_missed = checkpoint.gaps.missed_from.is_some_and(|from| from <= at);
        if !(is_move || is_retried || is_missed) {
            return None;
        }
        if is_move {
            self.moved.insert(digest);
        }
        let is_near = self.outline.is_near(row);
        let was_selected = self.earlier_of(checkpoint).any(|it| it.is_near(row));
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
    pub(super) fn removal_for(
        &self,
        last: &StateEntry,
        is_complete: bool,
    ) -> Option<AwaitedChange> {
        let (partition, offset) = self.place_of(last);
        // A feature whose only change is elsewhere has never been in the sink.
        let has_past = last.has_past() || last.content.is_none() || !is_complete;
        let is_missed = has_past && self.missed(partition).contains(&offset);
        (is_missed && self.is_unseen(&last.feature_id)).then(|| removal(partition, offset, last))
    }

    /// Returns the removal of a failed feature that is deleted, or near no selection.
    pub(super) fn removal_of_failed(&self, last: &StateEntry) -> Option<AwaitedChange> {
        let (partition, offset) = self.place_of(last);
        let is_failed = self.retried.contains_key(&last.feature_id);
        (is_failed && self.is_unseen(&last.feature_id)).then(|| removal(partition, offset, last))
    }

    /// Returns whether `change_for` has not seen the feature.
    fn is_unseen(&self, feature: &str) -> bool {
        !self.settled.contains(&number_of(feature.as_bytes()))
    }

    fn earlier_of(&self, of: &PartitionCheckpoint) -> impl Iterator<Item = &SelectionOutline> {
        of.selection.earlier.iter().map(|name| &self.earlier[name])
    }

    /// Returns whether an earlier selection can have given the sink something else for this row.
    fn is_moved(&self, checkpoint: &PartitionCheckpoint, row: &FeatureRow) -> bool {
        let mut earlier = self.earlier_of(checkpoint).map(|it| it.presence(row));
        earlier.any(|before| before == Presence::Unsure || before != self.outline.presence(row))
    }

    /// Returns the offsets of the missed records that can have removed a feature from the sink.
    fn missed(&self, id: i32) -> Range<i64> {
        let saved = &self.run.past.committed;
        let of = |partition: &PlannedPartition| {
            let from = match partition.checkpoint.gaps.missed_from? {
                LogPoint::Origin => return Some(LogPoint::Origin.into()..partition.done),
                // Kafka has deleted the offsets of an idle group.
                LogPoint::At(0) if partition.committed == 0 => offset_of(saved, id),
                LogPoint::At(from) => from,
            };
            Some(from.max(partition.checkpoint.delivered.began)..partition.done)
        };
        self.partitions.get(&id).and_then(of).unwrap_or_default()
    }

    /// Takes the failed features for which an unread record wins off the list.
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
            let is_last = before.is_some_and(|it| it.position == record.position);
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
    pub(super) fn uncommitted(&self) -> BTreeMap<i32, Range<i64>> {
        self.partitions
            .iter()
            .filter(|(_, it)| it.checkpoint.is_moving())
            .map(|(id, it)| (*id, it.done..it.checkpoint.selection.moved_before))
            .collect()
    }

    /// Lists the feature of such a record in the checkpoint, if the move makes a difference to it.
    pub(super) fn mark_if_ambiguous(&self, row: &FeatureRow) {
        let id = row.entry.position.partition;
        let digest = number_of(row.entry.feature_id.as_bytes());
        if let Some(found) = self.partitions.get(&id)
            && (self.moved.contains(&digest) || self.is_moved(&found.checkpoint, row))
        {
            self.run.state.lock().found_ambiguous(id, digest);
        }
    }

    /// Returns the partition and the offset at which a change counts. One from another partition,
    /// or from before a recreation of the topic, precedes all records.
    fn place_of(&self, entry: &StateEntry) -> (i32, i64) {
        let at = entry.position;
        let of_key = partition_of_key(entry.feature_id.as_bytes(), self.topic.partitions);
        let both = [at.partition, of_key].map(|id| self.partitions.get(&id));
        let mut owned = both.into_iter().flatten();
        let is_waiting = owned.any(|it| self.topic.awaits_resync(&it.checkpoint));
        let partition = match self.retried.get(&entry.feature_id) {
            Some(failed_in) => *failed_in,
            // Otherwise this resync could overwrite the next change, which another member gets.
            None if self.topic.is_mixed(at.partition, at.offset) && !is_waiting => of_key,
            None => at.partition.max(0),
        };
        if partition == at.partition {
            (partition, at.offset)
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
