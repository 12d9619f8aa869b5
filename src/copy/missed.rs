//! Gives a sink the changes that the topic has deleted before the sink could read them.
//!
//! The changes are the last ones of their features, with their own event ids, and pass the ledger
//! like any event. So nothing is repeated that the sink has had.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use geoclaim_common::Fault;

use super::{CopyContext, feed::Feed};
use crate::state::{CurrentState, StateEntry, Worker};

impl CopyContext {
    /// Applies the last change of each feature whose record is in one of these ranges.
    pub(crate) async fn apply_missed(
        &self,
        state: CurrentState,
        missed: BTreeMap<i32, Range<i64>>,
    ) -> Result<(), Fault> {
        let region = self.region(state).await?;
        let held = self.sink.features(0).await?;
        // Removals need the whole index.
        let is_new = held.is_empty() && missed.values().all(|range| range.start == 0);
        let may_hold = held.into_test();
        let is_missed = move |entry: &StateEntry| {
            let at = entry.position;
            // A change from before the topic was recreated is in no partition.
            let range = missed.get(&at.partition);
            range.map_or(at.partition < 0 && is_new, |range| {
                range.contains(&at.offset)
            })
        };
        let produce = move |feed: &Feed, worker: &Worker| {
            worker.begin("features compared");
            region.each_row(worker, |row| match is_missed(&row.entry) {
                true => feed.feature(row),
                false => Ok(()),
            })?;
            if is_new {
                return Ok(());
            }
            let mut rows = region.rows()?;
            region.reader.each_entry(worker, |entry| {
                worker.count()?;
                let id = &entry.feature_id;
                // As events, all deletions would have reached the sink.
                let matters = entry.content.is_none() || may_hold(id);
                match is_missed(&entry) && matters && !rows.has(id)? {
                    true => feed.absence(id.clone(), Some(entry)),
                    false => Ok(()),
                }
            })
        };
        let engine = self.engine_of(Arc::clone(&self.sink)).without_progress();
        self.feed(engine, produce).await
    }
}
