//! Fetches the files of the small tables of an export together.

use std::sync::Arc;

use geoclaim_common::{Fault, store::Traffic};

use crate::{
    read::run::{OpenedRead, StateRows},
    release::{PrefetchPlan, Prefetcher},
};

/// A [`Prefetcher`] that fails when its source has an outage.
pub(super) struct TablePrefetcher {
    prefetcher: Prefetcher,
    traffic: Arc<Traffic>,
}

impl TablePrefetcher {
    /// Returns `None` unless these are several tables of a dataset.
    pub(super) fn of(tables: &[OpenedRead]) -> Option<Self> {
        let [first, _, ..] = tables else {
            return None;
        };
        let StateRows::Table(files, _, traffic) = &first.rows else {
            return None;
        };

        let needs = tables.iter().map(|opened| match &opened.rows {
            StateRows::Table(_, table, _) => {
                let mut needs = PrefetchPlan::of_region(table, opened.reading.areas.clone());
                needs.add_description(table);
                needs
            }
            _ => PrefetchPlan::default(),
        });
        Some(Self {
            prefetcher: Prefetcher::new(files, needs.collect()),
            traffic: Arc::clone(traffic),
        })
    }

    /// Prepares the reading of the table with an index.
    pub(super) async fn reach(&mut self, table: usize) -> Result<(), Fault> {
        tokio::select! {
            reached = self.prefetcher.reach(table) => reached,
            outage = self.traffic.outage() => Err(outage),
        }
    }
}
