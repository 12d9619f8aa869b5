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
    ///
    /// `next` has the offsets at which the group continues, if the sink derives its features from
    /// them. It must then lose all that were outside the areas there, even if they have later records.
    pub(crate) async fn apply_missed(
        &self,
        state: CurrentState,
        missed: BTreeMap<i32, Range<i64>>,
        next: Option<BTreeMap<i32, i64>>,
    ) -> Result<(), Fault> {
        let region = self.region(state).await?;
        let held = self.sink.features(0).await?;
        let is_from_start = missed.values().all(|range| range.start == 0);
        // Removals need the whole index.
        let is_new = held.is_empty() && is_from_start;
        let needs_older = is_new || (is_from_start && next.is_some());
        let mut earlier = None;
        if let Some(next) = next.filter(|_| !is_new)
            && let Some(state) = region.reader.state.before(&next).await?
        {
            earlier = Some(self.region(state).await?);
        }
        let may_hold = held.into_test();
        let is_missed = move |entry: &StateEntry| {
            let at = entry.position;
            // A change from before the topic was recreated is in no partition.
            let range = missed.get(&at.partition);
            range.map_or(at.partition < 0 && needs_older, |range| {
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
            let region = earlier.unwrap_or(region);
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
