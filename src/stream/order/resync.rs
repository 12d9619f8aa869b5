//! Passes on from the state what a sink lacks in some partitions: the results of trimmed records, the changes
//! that have failed, and the difference between two selections.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    ops::Range,
    sync::Arc,
};

use geoclaim_common::{Fault, FaultKind, order::event_hash};
use geoclaim_consumer::RowPurpose;
use geoclaim_producer::identity::new_run;

use super::{
    checkpoint::StoredName,
    deliveries::AwaitedChange,
    offset_of,
    outline::{Presence, SelectionOutline},
    run::{OrderedRun, OwnedPartition},
};
use crate::{
    base::{number::number_of, worker::Worker},
    parts::{FeatureRow, StateEntry},
    read::{RowSender, apply_rows},
    state::{CurrentState, Region},
    stream::takeover_plan::{LogPoint, TakeoverPlan},
};

/// The work of one resync, on a thread that may block.
struct HandlerResync {
    run: Arc<OrderedRun>,
    /// The partitions as their takeover has found them.
    partitions: BTreeMap<i32, OwnedPartition>,
    outline: SelectionOutline,
    /// Earlier selections by their names, each with its features.
    earlier: BTreeMap<StoredName, (SelectionOutline, Region)>,
    region: Region,
    now: CurrentState,
}

/// Digests of the ids of features.
#[derive(Default)]
struct ResyncedFeatures {
    /// Those that need no further row.
    settled: HashSet<i64>,
    /// Those that were sent because of a move.
    moved: HashSet<i64>,
}

impl OrderedRun {
    /// Passes on what the checkpoints of some partitions ask for, from the `state` at their first records.
    pub(super) async fn resync(
        self: &Arc<Self>,
        state: &CurrentState,
        now: &CurrentState,
        partitions: BTreeMap<i32, OwnedPartition>,
    ) -> Result<(), Fault> {
        let context = &self.context;
        let ids = Vec::from_iter(partitions.keys().copied());
        let names = BTreeSet::from_iter(
            partitions
                .values()
                .flat_map(|it| it.checkpoint.selection.earlier.clone()),
        );
        // A failed change has its dead letter already.
        let is_retry = partitions
            .values()
            .all(|it| it.plan == TakeoverPlan::ResyncFailures);
        let purpose = if is_retry {
            RowPurpose::Check
        } else {
            RowPurpose::Fill
        };
        let mut earlier = BTreeMap::new();
        for name in names {
            let outline = self.checkpoints.read_outline(&name, context).await?;
            let region = self.region(state, &outline).await?;
            earlier.insert(name, (outline, region));
        }
        let outline = SelectionOutline::of(&context.selection);
        let resync = HandlerResync {
            run: Arc::clone(self),
            region: self.region(state, &outline).await?,
            now: now.clone(),
            partitions,
            outline,
            earlier,
        };
        // An incomplete state can lack features, so the next takeover tries again.
        let is_final = resync.region.reader.is_complete() || !self.has_state;
        let produce = move |rows: &mut RowSender, worker: &Worker| Ok(resync.send(rows, worker));
        let applied = apply_rows(self.engine(), purpose, &context.progress, produce).await;
        self.state.lock().has_engine_failed = applied.is_err();
        let (sent, _) = applied?;
        sent?;
        for id in ids {
            if let Some(partition) = self.state.lock().taking_over(id)
                && is_final
            {
                partition.plan = TakeoverPlan::Continue;
                partition.checkpoint.selection.earlier.clear();
                partition.checkpoint.gaps.missed_from = None;
                partition.checkpoint.gaps.failed_from = None;
            }
            self.save(id).await?;
        }
        Ok(())
    }

    async fn region(
        &self,
        state: &CurrentState,
        outline: &SelectionOutline,
    ) -> Result<Region, Fault> {
        let areas = Arc::clone(&outline.areas);
        let region = Region::read(state.clone(), areas, &self.context.progress).await?;
        // The reader takes another state if the wanted one was deleted meanwhile.
        if region.reader.state.span != state.span {
            let detail = "cannot pass on the state: its snapshot is gone or damaged; write a new one (geoclaim snapshot)";
            return Err(Fault::new(FaultKind::Corrupt, detail));
        }
        Ok(region)
    }
}

/// Returns the partition and the offset at which a change counts. One from before a recreation of the topic
/// precedes all records of the first partition.
fn place_of(entry: &StateEntry) -> (i32, i64) {
    match entry.position.partition {
        ..0 => (0, -1),
        partition => (partition, entry.position.offset),
    }
}

impl HandlerResync {
    fn send(&self, rows: &mut RowSender, worker: &Worker) -> Result<(), Fault> {
        let mut features = ResyncedFeatures::default();
        let retried = self.failures_without_news(worker)?;
        worker.begin("features compared");
        let earlier = self.earlier.values().map(|(_, region)| region);
        for region in [&self.region].into_iter().chain(earlier) {
            region.each_row(worker, |row| {
                self.send_row(row, &retried, &mut features, rows)
            })?;
        }
        let is_open = |id: &str| !features.settled.contains(&number_of(id.as_bytes()));
        let reader = &self.region.reader;
        if self
            .partitions
            .keys()
            .any(|id| !self.missed_range(*id).is_empty())
        {
            for entry in reader.entries(worker)? {
                let entry = entry?;
                let (partition, offset) = place_of(&entry);
                // A feature whose only change is elsewhere has never been in the sink.
                let has_past = entry.has_past() || entry.content.is_none() || !reader.is_complete();
                if has_past
                    && self.missed_range(partition).contains(&offset)
                    && is_open(&entry.feature_id)
                {
                    self.remove(partition, entry, false, rows)?;
                }
            }
        }
        let mut lookup = reader.lookup(worker);
        for (id, partition) in retried.iter().filter(|(id, _)| is_open(id)) {
            let forgotten = || StateEntry::deleted(id, new_run());
            if let Some(entry) = lookup
                .entry(id)?
                .or_else(|| reader.is_complete().then(forgotten))
            {
                self.remove(*partition, entry, false, rows)?;
            }
        }
        self.find_ambiguous(&features.moved, worker)
    }

    /// Sends a feature near the selection or an earlier one, if the sink needs it.
    fn send_row(
        &self,
        row: FeatureRow,
        retried: &BTreeMap<String, i32>,
        features: &mut ResyncedFeatures,
        rows: &mut RowSender,
    ) -> Result<(), Fault> {
        let (id, offset) = place_of(&row.entry);
        let digest = number_of(row.entry.feature_id.as_bytes());
        let is_first = features.settled.insert(digest);
        // A snapshot that is ahead has changes whose records are still to come.
        let Some(partition) = self
            .partitions
            .get(&id)
            .filter(|it| is_first && offset < it.done)
        else {
            return Ok(());
        };
        let is_move = self.is_moved(partition, &row);
        let is_retried = retried.contains_key(&row.entry.feature_id);
        let is_missed = partition
            .checkpoint
            .gaps
            .missed_from
            .is_some_and(|from| LogPoint::At(offset.max(0)) >= from);
        if !(is_move || is_retried || is_missed) {
            return Ok(());
        }
        if is_move {
            features.moved.insert(digest);
        }
        let was_selected = self
            .earlier_presences(partition, &row)
            .any(|it| it != Presence::Outside);
        let is_held = was_selected || is_retried || self.missed_range(id).contains(&offset);
        if self.outline.presence(&row) != Presence::Outside {
            // The body can still miss the selection, and later records rely on this answer. The sink can have
            // another change than this one: an older after a failure, or an uncommitted one from before the move.
            let checkpoint = &partition.checkpoint;
            let is_held = is_held
                || checkpoint.gaps.failed.contains(&row.entry.feature_id)
                || partition.done < checkpoint.selection.moved_before;
            if self.announce(id, &row.entry, true, is_move, is_held) {
                rows.feature(row)?;
            }
        } else if is_held {
            self.remove(id, row.entry, is_move, rows)?;
        }
        Ok(())
    }

    fn remove(
        &self,
        partition: i32,
        entry: StateEntry,
        is_move: bool,
        rows: &mut RowSender,
    ) -> Result<(), Fault> {
        if self.announce(partition, &entry, false, is_move, true) {
            rows.absence(entry.feature_id.clone(), Some(entry))?;
        }
        Ok(())
    }

    /// Tells the wrapper of a row. Returns `false` if this member has lost the partition.
    fn announce(
        &self,
        partition: i32,
        entry: &StateEntry,
        is_near: bool,
        is_move: bool,
        is_held: bool,
    ) -> bool {
        let awaited = AwaitedChange {
            partition,
            offset: place_of(entry).1,
            event: event_hash(&entry.event_id),
            is_near,
            is_move,
        };
        let mut state = self.run.state.lock();
        let is_owned = state.taking_over(partition).is_some();
        if is_owned {
            state
                .deliveries
                .announce(&entry.feature_id, awaited, is_held);
        }
        is_owned
    }

    fn earlier_presences(
        &self,
        partition: &OwnedPartition,
        row: &FeatureRow,
    ) -> impl Iterator<Item = Presence> {
        let earlier = partition
            .checkpoint
            .selection
            .earlier
            .iter()
            .filter_map(|name| self.earlier.get(name));
        earlier.map(|(outline, _)| outline.presence(row))
    }

    /// Returns whether an earlier selection can have given the sink something else for this row.
    fn is_moved(&self, partition: &OwnedPartition, row: &FeatureRow) -> bool {
        let differs = |before| before == Presence::Unsure || before != self.outline.presence(row);
        self.earlier_presences(partition, row).any(differs)
    }

    /// Returns the offsets of the missed records that can have removed a feature from the sink.
    fn missed_range(&self, id: i32) -> Range<i64> {
        let of = |partition: &OwnedPartition| {
            let from = match partition.checkpoint.gaps.missed_from? {
                // Kafka has deleted the offsets of an idle group.
                LogPoint::At(0) if partition.committed == 0 => {
                    offset_of(&self.run.past.committed, id)
                }
                LogPoint::At(from) => from,
                LogPoint::Origin => 0,
            };
            Some(from.max(partition.checkpoint.delivered.began)..partition.done)
        };
        self.partitions.get(&id).and_then(of).unwrap_or_default()
    }

    /// Returns the failed features with their partitions, except those that unread records can replace.
    fn failures_without_news(&self, worker: &Worker) -> Result<BTreeMap<String, i32>, Fault> {
        let ends = self.now.span.ends();
        let mut failed = BTreeMap::new();
        let mut unread = BTreeMap::new();
        for (id, partition) in &self.partitions {
            for feature in &partition.checkpoint.gaps.failed {
                failed.insert(feature.clone(), *id);
                unread.insert(*id, partition.done..offset_of(&ends, *id));
            }
        }
        let mut lookup = self.region.reader.lookup(worker);
        let mut last = BTreeMap::new();
        for id in failed.keys() {
            last.extend(lookup.entry(id)?.map(|entry| (id.clone(), entry)));
        }
        self.now.entries_in(&unread, worker, |record| {
            let before = last.get(&record.feature_id);
            let is_last = before.is_some_and(|it| it.position == record.position);
            let id = record.feature_id.clone();
            if is_last || record.after(before).is_some() {
                failed.remove(&id);
            }
            Ok(())
        })?;
        Ok(failed)
    }

    /// Records the features whose uncommitted records the sink can have had under an earlier selection, and for
    /// which that makes a difference. There are none after a clean end.
    fn find_ambiguous(&self, moved: &HashSet<i64>, worker: &Worker) -> Result<(), Fault> {
        let moving = self
            .partitions
            .iter()
            .filter(|(_, it)| !it.checkpoint.selection.earlier.is_empty());
        let uncommitted =
            moving.map(|(id, it)| (*id, it.done..it.checkpoint.selection.moved_before));
        let mark = |row: FeatureRow| {
            let id = row.entry.position.partition;
            let digest = number_of(row.entry.feature_id.as_bytes());
            let is_moved = |partition| moved.contains(&digest) || self.is_moved(partition, &row);
            if self.partitions.get(&id).is_some_and(is_moved)
                && let Some(partition) = self.run.state.lock().taking_over(id)
            {
                partition.checkpoint.selection.ambiguous.insert(digest);
            }
            Ok(())
        };
        self.now
            .rows_in(&uncommitted.collect(), |_| true, worker, mark)
            .map(drop)
    }
}
