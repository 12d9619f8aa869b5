//! Judges a record against the history that its feature had just before it: the entry of a snapshot, and the
//! records since.
//!
//! A sweep keeps records for longer than snapshots, so the snapshot can be *ahead* of a record. It still tells
//! which events have won, and which record is the last.

use std::collections::BTreeSet;

use geoclaim_common::{
    Fault,
    order::{Arrival, EARLIER_EVENTS, EventHash, FeatureHistory, Ruling},
    stream::LogPosition,
};

use super::{
    Offsets,
    journal::{EventJournal, JournalEntry},
    offset_of,
};
use crate::{
    parts::{Manifest, StateEntry, in_order_of_time},
    state::ForgottenDeletions,
};

/// Number of entries of a feature from which their result is stored, so that later records need not read them.
const FOLDED_FROM: usize = 8;

/// Result for one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    /// `was_near` is about the change before, and is `None` if that is unknown.
    Ruled {
        ruling: Ruling,
        was_near: Option<bool>,
    },
    /// This part of the index of the snapshot must be read first.
    NeedsPart(usize),
    /// The snapshots must be listed again, because a new one can have dropped a deletion.
    NeedsSnapshots,
}

/// The histories of all features of a topic.
#[derive(Debug)]
pub(super) struct Histories {
    pub(super) journal: EventJournal,
    pub(super) snapshot: Manifest,
    pub(super) forgotten: ForgottenDeletions,
    /// Offsets of the first records that the snapshot does not stand for.
    pub(super) tail: Offsets,
    /// Parts of its index that the journal has.
    pub(super) parts: BTreeSet<usize>,
    /// Whether no record is missing between the snapshot and the journal.
    pub(super) is_complete: bool,
}

/// The entries of a feature before some record.
#[derive(Default)]
struct EarlierEntries {
    folded: Option<JournalEntry>,
    /// The records after that, in their order.
    records: Vec<JournalEntry>,
    /// Number of entries that were read.
    read: usize,
    /// Whether the journal also has later records.
    has_later: bool,
}

impl Histories {
    /// Judges a record, and adds it to the journal if it wins. The journal must have all records before it.
    ///
    /// A redriven record has an `original`, which has counted in its place.
    /// In the examples, the snapshot ends at offset 100.
    pub(super) fn judge(
        &mut self,
        id: &str,
        record: &JournalEntry,
        original: Option<LogPosition>,
    ) -> Result<Judgement, Fault> {
        let links = self.journal.links(id)?;
        let base = self.journal.read(links.base)?.map(|(entry, _)| entry);
        let at = record.position;
        let is_in_snapshot = self.is_in_snapshot(at.partition, at.offset);
        let earlier = self.entries_before(links.last, at, base.is_some())?;
        // The journal begins with the near features. One that enters can have a higher version far
        // away. The earlier records count too: only if they have won do they tell where it was.
        let lacking = base.is_none().then(|| self.unread_part(id)).flatten();
        let is_fresh = record.is_fresh && earlier.records.iter().all(|it| it.is_fresh);
        if let Some(part) = lacking.filter(|_| !is_fresh || is_in_snapshot || original.is_some()) {
            return Ok(Judgement::NeedsPart(part));
        }
        // The record is at 70, and the snapshot has the change at 90. That entry is then the future of
        // the record, and not its past. With the change at 60, the record has lost.
        let is_ahead = is_in_snapshot && base.as_ref().is_none_or(|it| it.is_from(at));
        let future = base.as_ref().filter(|_| is_ahead);
        // The snapshot has no trace of a deletion at 80 that it has dropped, but the sink needs it.
        let is_dropped = |it: &JournalEntry| it.is_deletion && self.snapshot.drops(it.position);
        let may_win = |record: &JournalEntry| match future {
            _ if !is_ahead => !is_in_snapshot,
            _ if is_dropped(record) => true,
            // The snapshot has judged its records already, and lists the events that have won.
            Some(last) => last.may_follow(record),
            // It has forgotten the feature, which a late event at 85 must not bring back.
            None => self.snapshot.forgotten.is_empty(),
        };
        let mut before = if is_ahead {
            earlier.folded
        } else {
            earlier.folded.filter(|_| !is_in_snapshot).or(base.clone())
        };
        // A deletion at 80 counts for the record at 130, unless a snapshot up to 130 has dropped it.
        for next in earlier.records.iter().filter(|it| may_win(it)) {
            before.take_if(|it| it.is_forgotten(&mut self.forgotten, next.position));
            before = next.onto(before);
        }
        before.take_if(|it| it.is_forgotten(&mut self.forgotten, at));
        if self.forgotten.waiting.is_some() {
            return Ok(Judgement::NeedsSnapshots);
        }

        let ruling = match record.ruling(before.as_ref(), original.unwrap_or(at)) {
            // The record at 90 itself. It wins whatever the journal says, so that the sink ends right.
            _ if future.is_some_and(|it| it.position.offset == at.offset) => Ruling::Wins,
            // Version 4 at 70 has lost against version 9 at 20, which the log no longer has.
            Ruling::Wins if !may_win(record) => Ruling::Loses,
            // A complete history has counted the original. It looks new only if it is very old.
            Ruling::Wins if original.is_some() && self.is_complete => Ruling::Loses,
            ruling => ruling,
        };
        let was_near = match &before {
            Some(before) if before.is_near => Some(true),
            // The lost records 100..120 can have brought the feature near.
            _ if !self.is_complete && before == base => None,
            // So can the trimmed records before 70, unless the feature has had only one change.
            _ if is_ahead && future.is_none_or(|it| !it.history.earlier.is_empty()) => None,
            // Or it has had others, which the snapshot has forgotten with this deletion.
            _ if is_ahead && is_dropped(record) => None,
            _ => Some(false),
        };
        // A folded entry hides those before it, so it must not follow one of a later record.
        let can_fold = earlier.read >= FOLDED_FROM && !earlier.has_later;
        if can_fold && let Some(mut folded) = before {
            folded.folded_to = Some((at.partition, at.offset - 1));
            folded.is_fresh = lacking.is_some();
            self.journal.add(id, &folded)?;
        }
        if ruling == Ruling::Wins {
            self.journal.add(id, record)?;
        }
        Ok(Judgement::Ruled { ruling, was_near })
    }

    /// Returns the part of the index that a record of a feature waits for, unless it is fresh.
    pub(super) fn lacking_part(&mut self, id: &str) -> Option<usize> {
        let part = self.unread_part(id)?;
        // `judge` reports an error of the journal.
        (self.journal.links(id).ok()?.base == 0).then_some(part)
    }

    fn unread_part(&self, id: &str) -> Option<usize> {
        let part = self.snapshot.index_part_of(id);
        (part < self.snapshot.index.len() && !self.parts.contains(&part)).then_some(part)
    }

    /// Adds a part of the index. The journal has its features near the areas already.
    pub(super) fn add_index_part(&mut self, part: usize, rows: &[StateEntry]) -> Result<(), Fault> {
        for row in rows {
            let base = JournalEntry::of_state(row, false);
            self.journal.set_base(&row.feature_id, &base)?;
        }
        self.parts.insert(part);
        Ok(())
    }

    fn is_in_snapshot(&self, partition: i32, offset: i64) -> bool {
        offset < offset_of(&self.tail, partition)
    }

    /// Reads the entries before a position that lie on its side of the snapshot.
    /// With `has_base`, passes over the results that were folded without that.
    fn entries_before(
        &self,
        mut link: u64,
        at: LogPosition,
        has_base: bool,
    ) -> Result<EarlierEntries, Fault> {
        let side = self.is_in_snapshot(at.partition, at.offset);
        let mut found = EarlierEntries::default();
        while let Some((entry, next)) = self.journal.read(link)? {
            link = next;
            found.read += 1;
            let (partition, offset) = entry.folded_to.unwrap_or(entry.place());
            if partition == at.partition && offset >= at.offset {
                found.has_later = true;
            } else if self.is_in_snapshot(partition, offset) != side {
                found.has_later |= side;
            } else if entry.folded_to.is_none() {
                found.records.push(entry);
            } else if !(entry.is_fresh && has_base) {
                let is_new = |it: &JournalEntry| {
                    it.position.partition != partition || it.position.offset > offset
                };
                found.records.retain(is_new);
                found.folded = Some(entry);
                break;
            }
        }
        // Records that were read again have two entries.
        found.records.sort_by_key(JournalEntry::place);
        found.records.dedup_by_key(|it| it.place());
        found.records = in_order_of_time(found.records, |it| it.position);
        Ok(found)
    }
}

impl JournalEntry {
    pub(crate) fn of_state(entry: &StateEntry, is_near: bool) -> Self {
        Self {
            history: entry.history(),
            position: entry.position,
            is_deletion: entry.content.is_none(),
            is_near,
            is_fresh: false,
            folded_to: None,
        }
    }

    fn place(&self) -> (i32, i64) {
        (self.position.partition, self.position.offset)
    }

    /// Returns whether the change is at a position, or after it in its partition.
    fn is_from(&self, at: LogPosition) -> bool {
        self.position.partition == at.partition && self.position.offset >= at.offset
    }

    /// Returns whether the event of a record can be an earlier change in this history.
    fn may_follow(&self, record: &Self) -> bool {
        let earlier: &[EventHash] = self.history.earlier.as_chunks().0;
        earlier.len() >= EARLIER_EVENTS || earlier.contains(&record.history.last)
    }

    fn arrival(&self) -> Arrival {
        Arrival {
            event: self.history.last,
            version: self.history.versions.highest,
            is_overtaken: false,
        }
    }

    /// Returns whether this is a deletion that the state has dropped before a position.
    pub(crate) fn is_forgotten(&self, state: &mut ForgottenDeletions, at: LogPosition) -> bool {
        self.is_deletion && state.includes(self.position, at)
    }

    /// Applies the rule to this record, as if it were at a position.
    pub(crate) fn ruling(&self, before: Option<&Self>, at: LogPosition) -> Ruling {
        let Some(before) = before else {
            return Ruling::Wins;
        };
        // Partitions are read side by side, so only the times order the records of two.
        let last = before.position;
        let is_elsewhere = last.partition >= 0 && last.partition != at.partition;
        before.history.judge(Arrival {
            is_overtaken: at.is_before(&last) || (is_elsewhere && at.timestamp < last.timestamp),
            ..self.arrival()
        })
    }

    /// Returns the last change after this record.
    pub(crate) fn onto(&self, before: Option<Self>) -> Option<Self> {
        if self.ruling(before.as_ref(), self.position) != Ruling::Wins {
            return before;
        }
        let before = before.map(|it| it.history);
        Some(Self {
            history: FeatureHistory::after(before.as_ref(), self.arrival()),
            ..*self
        })
    }
}

#[cfg(test)]
mod tests;
