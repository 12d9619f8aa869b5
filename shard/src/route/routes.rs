//! Reads what a router must know before it routes a partition: the last change and the areas of each
//! feature, and what the regions remember beyond that.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use geoclaim_common::{Fault, FaultKind};

use super::{
    features::FeatureRoutes,
    group::next_offsets,
    regions::{RegionStates, for_topics},
    router::RouterRun,
};
use crate::{
    base::worker::Worker,
    parts::{
        BodyDigests, FeatureRow, RecordedChange, RowSorter, SortedRows, in_order_of_time, near_rows,
    },
    state::{CurrentState, StateReader},
    topics::partitioning::partition_of_key,
};

impl RouterRun {
    /// Returns whether a feature can have changes in several partitions. All partitions of the member
    /// then need one table of routes.
    pub(super) fn needs_shared_routes(&self) -> bool {
        self.needs_shared_routes.load(Ordering::Relaxed)
    }

    /// Returns whether this is the first change that the run finds outside the partition of its feature.
    pub(super) fn note_partition(&self, id: &str, partition: i32) -> bool {
        !self.needs_shared_routes()
            && partition != partition_of_key(id.as_bytes(), self.first.span.offsets.len())
            && !self.needs_shared_routes.swap(true, Ordering::Relaxed)
    }

    /// Reads the features of some partitions from the snapshot of a state, and from its tail. With
    /// `None`, reads those of all partitions. The group has routed the records before `routed_offsets`. Blocks.
    pub(super) fn read_routes(
        &self,
        state: &CurrentState,
        partitions: Option<BTreeSet<i32>>,
        routed_offsets: &BTreeMap<i32, i64>,
        worker: &Worker,
    ) -> Result<FeatureRoutes, Fault> {
        let mut tail = state.tail();
        let partition_count = tail.len();
        tail.retain(|id, _| partitions.as_ref().is_none_or(|wanted| wanted.contains(id)));
        let manifest = &state.manifest;
        let share = tail.len() as f64 / partition_count as f64;
        let mut features = FeatureRoutes::new(manifest, &self.pasts, share, worker.spool())?;

        let is_wanted = |id: &str, partition: i32| {
            self.note_partition(id, partition);
            partitions.is_none() || tail.contains_key(&partition)
        };
        near_rows(&state.snapshots, &manifest.parts, None, worker, |row| {
            if !is_wanted(&row.entry.feature_id, row.entry.position.partition) {
                return Ok(());
            }
            features.load(&row.entry, &self.regions.touched_by_row(&row)?)
        })?;

        // Only the index has the deleted features.
        for entries in state.index_parts(&(0..manifest.index.len()).collect(), worker) {
            for entry in entries?.iter().filter(|entry| entry.content.is_none()) {
                self.pasts.lock().add_deletion(entry, routed_offsets)?;
                if is_wanted(&entry.feature_id, entry.position.partition) {
                    features.load(entry, &[])?;
                }
            }
        }

        self.add_tail(state, &tail, &mut features, worker)?;
        Ok(features)
    }

    /// Adds the records after the snapshot to `features`, without sending them.
    fn add_tail(
        &self,
        state: &CurrentState,
        tail: &BTreeMap<i32, Range<i64>>,
        features: &mut FeatureRoutes,
        worker: &Worker,
    ) -> Result<(), Fault> {
        worker.begin("records read");
        let connection = &self.router.source.connection;
        let topic = connection.topic_name();

        // Partitions are read side by side, so the records of a feature that has changed its partition need sorting.
        let mut unordered = RowSorter::new(worker);
        let is_ordered = state.is_log_enough();
        let host = connection.place().host()?;
        host.read_ranges(topic, tail, &mut |record| {
            worker.count()?;
            if !is_ordered {
                let row = FeatureRow::of_record(topic, record, BodyDigests::Skipped, |_| true);
                return row.map_or(Ok(()), |row| unordered.push(&row));
            }
            if let Some(Ok(change)) = RecordedChange::of(topic, &record) {
                self.note_partition(&change.envelope.feature_id, record.partition);
                return self.judge(features, &change).map(drop);
            }
            Ok(())
        })?;
        self.add_in_order(&unordered.finish()?, features, worker)
    }

    /// Adds the records of each feature in the order in which the state folds them.
    fn add_in_order(
        &self,
        rows: &SortedRows,
        features: &mut FeatureRoutes,
        worker: &Worker,
    ) -> Result<(), Fault> {
        let mut rows = rows.from("")?;
        let mut records = Vec::new();
        while let Some(row) = rows.take()? {
            worker.count()?;
            let areas = match row.entry.content {
                Some(_) => self.regions.touched_by_row(&row)?,
                None => Vec::new(),
            };

            let is_last = rows.key() != Some(row.entry.feature_id.as_bytes());
            records.push((row.entry, areas));
            if is_last {
                for (entry, areas) in
                    in_order_of_time(std::mem::take(&mut records), |(entry, _)| entry.position)
                {
                    features.add_record(&entry, &areas, |forgotten| self.refresh(forgotten))?;
                }
            }
        }
        Ok(())
    }

    /// Reads what the regional topics remember beyond the source, unless the run knows that for
    /// this state of the source. They remember nothing more until it forgets a deletion, or is repaired.
    pub(super) async fn read_pasts(self: &Arc<Self>, source: &CurrentState) -> Result<(), Fault> {
        if self.pasts.lock().covers(source) {
            return Ok(());
        }

        // An open transaction has only changes that the source remembers, so nothing waits for it.
        let reading = self
            .regions
            .topics
            .iter()
            .map(|topic| self.router.source.state_again(topic));
        let states = for_topics(reading.collect()).await?;
        let states = self.regions.numbers().zip(states).collect();

        // After the regions, so that the source has each change that they have.
        let routed_offsets = next_offsets(&self.router.committed().await?);
        let current = self.router.source_state(Some(&self.first)).await?;
        // A later change would hide what the regions remember. Only a group that is behind all
        // snapshots takes the last one, because it resyncs what that has beyond its offsets.
        let mut state = current.before(&routed_offsets).await?;
        if state.is_none() {
            let mut resynced = current.manifest.offsets.clone();
            for (id, next) in &routed_offsets {
                resynced.insert(*id, current.manifest.offset(*id).max(*next));
            }
            state = current.before(&resynced).await?;
        }
        let state = state.unwrap_or(current);

        let run = Arc::clone(self);
        Worker::run(&self.router.progress, move |worker| {
            let mut features = run.read_routes(&state, None, &routed_offsets, worker)?;
            run.add_regional(states, &mut features, worker)?;
            run.pasts.lock().reach(&state.manifest, &routed_offsets);
            Ok(())
        })
        .await
    }

    fn add_regional(
        &self,
        states: RegionStates,
        features: &mut FeatureRoutes,
        worker: &Worker,
    ) -> Result<(), Fault> {
        for (number, state) in states {
            let read = StateReader::of_entries(state, worker).and_then(|reader| {
                let mut entries = reader.entries(worker)?;
                entries.try_for_each(|entry| features.add_regional(&entry?))
            });
            match read {
                // The damaged snapshot of one region must not stop all others.
                Err(fault) if fault.kind == FaultKind::Corrupt => {
                    let topic = self.regions.name(number);
                    let cause = message!("cannot read the state of topic {topic}: {fault}");
                    self.router.source.warn(cause);
                }
                read => read?,
            }
        }
        Ok(())
    }
}
