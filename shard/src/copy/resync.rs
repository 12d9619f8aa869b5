//! Brings a sink up to the state of its region although it has no rows to compare.
//!
//! The sink gets last changes with their own event ids, which pass its ledger like any event. So nothing
//! is repeated that the sink has had.

use std::{
    collections::{BTreeMap, HashSet},
    ops::Range,
    sync::Arc,
};

use geoclaim_common::{Envelope, Fault, clock::new_run, stream::LogPosition};
use geoclaim_consumer::RowPurpose;

use super::context::CopyContext;
use crate::{
    base::worker::Worker,
    parts::{Delta, FeatureRow, StateEntry, difference},
    state::{
        CurrentState, Region, StateReader,
        sender::{RowSender, apply_rows},
    },
};

/// What a sink gets of the state.
pub(super) struct SinkResync {
    /// Offsets of the last changes that it gets.
    pub(super) ranges: BTreeMap<i32, Range<i64>>,
    /// Whether it also gets changes from before the topic was recreated, which are in no partition.
    pub(super) includes_older: bool,
    /// Whether it gets the deletions of features that it does not have, as it would by events.
    pub(super) includes_deletions: bool,
    /// Whether the changes get new event ids, because those behind the sink remember the old ones.
    pub(super) renames_events: bool,
    /// State of the sink itself, if it is a topic. It loses the features that the input does not know.
    pub(super) written: Option<StateReader>,
}

impl SinkResync {
    fn includes(&self, position: LogPosition) -> bool {
        match self.ranges.get(&position.partition) {
            Some(range) => range.contains(&position.offset),
            None => position.partition < 0 && self.includes_older,
        }
    }
}

impl CopyContext {
    /// Applies the last change of each feature whose record is in one of these ranges.
    ///
    /// `has_past` says that the sink has had features, also if it begins at the start again.
    pub(crate) async fn apply_missed(
        &self,
        state: CurrentState,
        missed: BTreeMap<i32, Range<i64>>,
        written: Option<StateReader>,
        has_past: bool,
    ) -> Result<(), Fault> {
        let is_from_start = missed.values().all(|range| range.start == 0);
        let is_new = is_from_start && !has_past && self.sink.features(0).await?.is_empty();
        let resync = SinkResync {
            ranges: missed,
            includes_older: is_new || (is_from_start && has_past),
            includes_deletions: !is_new,
            renames_events: false,
            written,
        };
        let region = self.region(state).await?;
        self.resync(region, resync).await
    }

    /// Passes on the difference between a region and what the sink may hold.
    pub(super) async fn resync(&self, region: Region, resync: SinkResync) -> Result<(), Fault> {
        // The cursor 0 lists all features of the sink.
        let held = self.sink.features(0).await?;
        // Removals need the whole index.
        let removes = resync.includes_deletions || !held.is_empty();
        let is_listed = held.into_test();

        let produce = move |rows: &mut RowSender, worker: &Worker| {
            worker.begin("features compared");
            // The ledger of an output lacks the features of its former writer.
            let mut unlisted = HashSet::new();
            if let Some(written) = &resync.written {
                for entry in written.entries(worker)? {
                    let entry = entry?;
                    if entry.content.is_some() && !is_listed(&entry.feature_id) {
                        unlisted.insert(entry.feature_id);
                    }
                }
            }
            let may_hold = |id: &str| is_listed(id) || unlisted.contains(id);
            let matters = |entry: &StateEntry| {
                let is_deletion = resync.includes_deletions && entry.content.is_none();
                resync.includes(entry.position) && (is_deletion || may_hold(&entry.feature_id))
            };
            let removes = removes || !unlisted.is_empty();
            let entries = removes.then(|| region.reader.entries(worker)).transpose()?;
            // Errors pass the filter, so that the loop below returns them.
            let held = entries
                .into_iter()
                .flatten()
                .filter(|entry| entry.as_ref().map_or(true, matters));

            for delta in difference(held, |entry| &entry.feature_id, region.rows()?) {
                match worker.count().and(delta)? {
                    Delta::Wanted(row, _) if !resync.includes(row.entry.position) => {}
                    Delta::Wanted(row, _) if resync.renames_events => {
                        rows.feature(with_new_event_id(row))?;
                    }
                    Delta::Wanted(row, _) => rows.feature(row)?,
                    Delta::Unwanted(mut entry) => {
                        if resync.renames_events {
                            entry.event_id = new_run();
                            entry.is_versioned = false;
                        }
                        rows.absence(entry.feature_id.clone(), Some(entry))?;
                    }
                }
            }

            // An output topic also loses the features that the input does not know at all. Only a
            // complete state proves that.
            if let Some(written) = resync.written
                && region.reader.is_complete()
            {
                let mut lookup = region.reader.lookup(worker);
                for entry in written.entries(worker)? {
                    let entry = entry?;
                    if entry.content.is_some() && lookup.entry(&entry.feature_id)?.is_none() {
                        rows.absence(entry.feature_id, None)?;
                    }
                }
            }
            Ok(())
        };

        let engine = self.engine_of(Arc::clone(&self.sink));
        apply_rows(engine, RowPurpose::Fill, &self.progress, produce)
            .await
            .map(drop)
    }
}

fn with_new_event_id(mut row: FeatureRow) -> FeatureRow {
    if let Ok(mut envelope) = Envelope::decode(&row.envelope) {
        envelope.event_id = new_run();
        envelope.version = None;
        row.envelope = envelope.encode().into();
    }
    row
}
