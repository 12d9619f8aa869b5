//! Walks through the state of a region and the entries of a sink, and finds what may differ.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use geoclaim_common::Fault;
use geoclaim_consumer::{DeadLetters, sink::CopyEntry};
use parking_lot::Mutex;

use super::{
    CopyContext, Findings, RegionalCopy,
    feed::Feed,
    reconcile::{NoLetters, Reconciler},
};
use crate::state::{FeatureRow, Region, Worker};

/// Number of entries that are read from the sink at once.
const PAGE: u32 = 2_000;

/// How closely a copy is compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// As [`Depth::Rows`], for a copy that has followed the topic up to these offsets with its
    /// present areas. Features with later records are left to their events.
    Events(BTreeMap<i32, i64>),
    /// By the values of the rows. A stored body is not downloaded again.
    Rows,
    /// By the values of all rows, and a row of unknown origin counts as extra.
    Bodies,
}

/// Rows that the state does not know, and that may belong to another topic. They stay.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Strangers {
    /// Rows of a layer that other datasets fill, too.
    pub(crate) foreign: u64,
    /// Rows of an earlier release, in a layer without a sign of other datasets.
    pub(crate) unknown: u64,
}

struct Diff<'a> {
    region: Region,
    depth: Depth,
    sink: &'a Reconciler,
    feed: &'a Feed,
    worker: &'a Worker,
    is_shared: bool,
    strangers: Strangers,
}

impl Diff<'_> {
    fn run(&mut self) -> Result<(), Fault> {
        let replica = self.sink.copy.replica()?;
        self.is_shared = self
            .worker
            .wait(replica.is_shared(self.sink.copy.dataset))?;
        self.worker.begin("features compared");
        let (mut entries, mut rows) = (EntryPages::default(), self.region.rows()?);
        loop {
            self.worker.count()?;
            // The engine writes only ids that the walk has passed, so no page has them.
            let held = entries.first(|last| self.worker.wait(replica.entries(last, PAGE)))?;
            let order = match (held, rows.id()) {
                (None, None) => return Ok(()),
                (Some(held), Some(wanted)) => held.cmp(wanted),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
            };
            let entry = entries.page.pop_front_if(|_| order.is_le());
            let row = order.is_ge().then(|| rows.take()).transpose()?;
            match (row.flatten(), entry) {
                (Some(row), entry) => self.in_region(row, entry)?,
                (None, Some(entry)) => self.outside(entry)?,
                (None, None) => {}
            }
        }
    }

    fn in_region(&mut self, row: FeatureRow, entry: Option<CopyEntry>) -> Result<(), Fault> {
        if self.is_pending(&row.entry.feature_id)? {
            return Ok(());
        }
        let has_event = entry.is_some_and(|entry| {
            entry.event_id.as_ref() == Some(&row.entry.event_id)
                && entry.is_held == (entry.has_row && !entry.is_marked)
        });
        // The event alone proves nothing: the sink may have it from other areas or other clipping.
        if has_event && row.has_claim() && self.depth != Depth::Bodies {
            self.sink.held.lock().insert(row.entry.feature_id.clone());
        }
        self.feed.feature(row)
    }

    fn outside(&mut self, entry: CopyEntry) -> Result<(), Fault> {
        let id = entry.feature_id;
        if !(entry.has_row || entry.is_held) || self.is_pending(&id)? {
            return Ok(());
        }
        let last = self.region.reader.entry(&id, self.worker)?;
        let is_mine = entry.dataset == Some(self.sink.copy.dataset) || entry.event_id.is_none();
        let is_foreign = entry.dataset.is_some() || self.is_shared;
        let strangers = match (last.is_some() || is_mine, is_foreign) {
            (false, true) => &mut self.strangers.foreign,
            (false, false) if self.depth != Depth::Bodies => &mut self.strangers.unknown,
            _ => return self.feed.absence(id, last),
        };
        *strangers += u64::from(entry.has_row);
        Ok(())
    }

    /// Returns whether a feature has a record that the copy is going to read.
    fn is_pending(&mut self, id: &str) -> Result<bool, Fault> {
        let Depth::Events(next) = &self.depth else {
            return Ok(false);
        };
        let records = self.region.reader.records_of(id)?;
        let mut positions = records.iter().map(|record| record.position);
        Ok(positions.any(|at| {
            next.get(&at.partition)
                .is_none_or(|next| at.offset >= *next)
        }))
    }
}

/// Entries of a sink in the order of their ids, which are read in pages.
#[derive(Default)]
struct EntryPages {
    page: VecDeque<CopyEntry>,
    last: Option<String>,
    is_ended: bool,
}

impl EntryPages {
    /// Returns the id of the next entry. `read` returns the page after an id.
    fn first(
        &mut self,
        read: impl FnOnce(Option<String>) -> Result<Vec<CopyEntry>, Fault>,
    ) -> Result<Option<&String>, Fault> {
        if self.page.is_empty() && !self.is_ended {
            self.page = read(self.last.take())?.into();
            self.last = self.page.back().map(|entry| entry.feature_id.clone());
            self.is_ended = self.page.is_empty();
        }
        Ok(self.page.front().map(|entry| &entry.feature_id))
    }
}

impl CopyContext {
    /// Compares a copy with the state of its region. Makes it equal if `writes`, and otherwise
    /// returns the differences.
    pub(crate) async fn reconcile(
        &self,
        copy: &RegionalCopy,
        region: Region,
        depth: Depth,
        writes: bool,
    ) -> Result<(Findings, Strangers), Fault> {
        let sink = Arc::new(Reconciler {
            sink: Arc::clone(&self.sink),
            copy: copy.clone(),
            held: Mutex::default(),
            findings: (!writes).then(Mutex::default),
        });
        let mut context = self.clone();
        // The caller has wrapped its own sink for clipping.
        if self.sink.takes_parts() {
            context.clip_bytes.get_or_insert(u64::MAX);
        }
        let mut engine = context.engine_of(Arc::clone(&sink) as _);
        if depth != Depth::Rows {
            engine = engine.dead_letters(DeadLetters::new(NoLetters));
        }
        let reconciler = Arc::clone(&sink);
        let walk = move |feed: &Feed, worker: &Worker| {
            let mut diff = Diff {
                region,
                depth,
                sink: &reconciler,
                feed,
                worker,
                is_shared: false,
                strangers: Strangers::default(),
            };
            diff.run().map(|()| diff.strangers)
        };
        let strangers = self.feed(engine, walk).await?;
        let findings = sink.findings.as_ref();
        let findings = findings.map(|findings| std::mem::take(&mut *findings.lock()));
        Ok((findings.unwrap_or_default(), strangers))
    }
}
