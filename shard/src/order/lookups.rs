//! The histories of a run, and what its records wait for before they can be judged.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{Fault, Timestamp, stream::LogPosition};
use tokio::sync::Notify;

use super::{
    baseline::Baseline,
    histories::{Histories, Judgement},
    journal::JournalEntry,
};
use crate::{parts::StateEntry, state::CurrentState};

#[derive(Debug, Default)]
pub(super) struct HistoryLookups {
    /// `None` during a takeover. All records then wait.
    baseline: Option<Baseline>,
    /// Parts of the index for which records wait.
    wanted_parts: BTreeSet<usize>,
    /// Arguments of [`Self::read_ahead`] for the records that wait for a takeover.
    upcoming: Vec<(String, Option<Timestamp>)>,
    /// Wakes the task that reads what records wait for.
    work: Arc<Notify>,
}

impl HistoryLookups {
    pub(super) fn new(work: Arc<Notify>) -> Self {
        Self {
            work,
            ..Self::default()
        }
    }

    pub(super) fn wake(&self) {
        self.work.notify_one();
    }

    pub(super) fn baseline(&self) -> Option<&Baseline> {
        self.baseline.as_ref()
    }

    pub(super) fn histories(&mut self) -> Option<&mut Histories> {
        Some(&mut self.baseline.as_mut()?.histories)
    }

    /// Returns the parts of the index for which records wait, and their state.
    pub(super) fn wanted(&self) -> Option<(BTreeSet<usize>, CurrentState)> {
        if self.wanted_parts.is_empty() {
            return None;
        }
        Some((self.wanted_parts.clone(), self.baseline()?.state.clone()))
    }

    /// Takes the histories away, so that all records wait.
    pub(super) fn take(&mut self) -> Option<Baseline> {
        self.baseline.take()
    }

    pub(super) fn put(&mut self, baseline: Baseline) {
        self.wanted_parts.clear();
        self.baseline = Some(baseline);
        for (id, originated_at) in std::mem::take(&mut self.upcoming) {
            self.read_ahead(&id, originated_at);
        }
    }

    /// Asks for the part of the index that a polled record needs, so that the requests of many
    /// records overlap. It needs none of a snapshot from before `originated_at`.
    pub(super) fn read_ahead(&mut self, id: &str, originated_at: Option<Timestamp>) {
        let Some(histories) = self.histories() else {
            self.upcoming.push((id.to_owned(), originated_at));
            return;
        };
        if originated_at <= Some(histories.snapshot.latest())
            && let Some(part) = histories.lacking_part(id)
        {
            self.want(part);
        }
    }

    /// Judges a record, and asks for what that still needs.
    pub(super) fn judge(
        &mut self,
        id: &str,
        record: &JournalEntry,
        original: Option<LogPosition>,
    ) -> Result<Judgement, Fault> {
        let judgement = match self.histories() {
            Some(histories) => histories.judge(id, record, original)?,
            None => Judgement::NeedsSnapshots,
        };
        match judgement {
            Judgement::Ruled { .. } => {}
            Judgement::NeedsPart(part) => self.want(part),
            Judgement::NeedsSnapshots => self.wake(),
        }
        Ok(judgement)
    }

    pub(super) fn add_part(&mut self, part: usize, entries: &[StateEntry]) -> Result<(), Fault> {
        self.wanted_parts.remove(&part);
        match self.histories() {
            Some(histories) => histories.add_index_part(part, entries),
            None => Ok(()),
        }
    }

    /// The histories have all records of a partition before an offset.
    pub(super) fn reach(&mut self, id: i32, next: i64) {
        if let Some(baseline) = &mut self.baseline {
            let reached = baseline.reached.entry(id).or_default();
            *reached = next.max(*reached);
        }
    }

    fn want(&mut self, part: usize) {
        if self.wanted_parts.insert(part) {
            self.wake();
        }
    }
}
