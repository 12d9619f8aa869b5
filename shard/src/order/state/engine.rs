//! Events of the engine.

use std::collections::{BTreeSet, HashMap};

use geoclaim_common::{Fault, order::Ruling, stream::LogPosition};
use geoclaim_consumer::{
    Admission, Outcome, SubmittedRecord,
    sink::{CallEnd, Change, Effect},
};

use super::OrderState;
use crate::order::{
    deliveries::{AwaitedChange, LastCall},
    histories::Judgement,
    journal::JournalEntry,
    partition::MemberPartition,
    suffix::IdSuffix,
};

/// A batch on its way to the sink.
pub(crate) struct BegunBatch {
    /// The effect of each change that is withheld.
    pub(crate) withheld: Vec<Option<Effect>>,
    /// The other changes, as the sink gets them.
    pub(crate) passed: Vec<Change>,
    /// The partitions whose release must wait for these.
    pub(crate) partitions: BTreeSet<i32>,
}

impl OrderState {
    /// A record that was not skipped is next. `original` is the first position of a redriven one.
    pub(crate) fn judged(
        &mut self,
        record: &SubmittedRecord<'_>,
        original: Option<LogPosition>,
    ) -> Result<Admission, Fault> {
        let id = &*String::from_utf8_lossy(record.identity.feature_id);
        let position = record.position;
        // The record waits for the next run. The engine asks again.
        if self.holds_records() {
            return Ok(Admission::Undecided);
        }
        let is_unexpected = self.is_unexpected(id, position);

        // The record waits for the histories (invariant 1), and for the takeover (invariant 3).
        let partition = self.partitions.get_mut(&position.partition);
        let (Some(MemberPartition::Ready(owned)), Some(histories)) =
            (partition, self.lookups.histories())
        else {
            return Ok(Admission::Undecided);
        };
        if is_unexpected {
            self.unexpected = Some((id.to_owned(), position));
            self.lookups.wake();
            return Ok(Admission::Undecided);
        }

        let entry = JournalEntry::of_record(record, histories.snapshot.latest());
        // The sink has never had the feature. The record only counts for the day on which it enters.
        if owned.is_distant(id, record) && histories.journal.add_distant(id, &entry)? {
            return Ok(Admission::Ends(Outcome::Discarded));
        }
        let Judgement::Ruled { ruling, was_near } = self.lookups.judge(id, &entry, original)?
        else {
            return Ok(Admission::Undecided);
        };
        let gaps = &owned.checkpoint().gaps;
        match ruling {
            Ruling::Wins => {}
            // The sink can lack the last change, if that became a dead letter (invariant 5).
            Ruling::IsLast if gaps.failed.contains(id) => {}
            // So can a redriven one from the time when the group did not list its failures.
            Ruling::IsLast if original.is_some_and(|first| first.offset < gaps.tracked_from) => {}
            Ruling::IsLast | Ruling::Repeats => return Ok(Admission::Ends(Outcome::Duplicate)),
            Ruling::Loses => return Ok(Admission::Ends(Outcome::Stale)),
        }

        // If the history cannot tell, a needless removal is better than a feature that stays for good.
        let was_held =
            was_near.unwrap_or(owned.is_unknown_at(position.offset)) || owned.may_hold(id, record);
        // The feature was outside, and stays there. For one with a recent change, `batch_began` decides.
        if !record.is_near && !was_held && self.deliveries.get(id).is_none() {
            return Ok(Admission::Ends(Outcome::Discarded));
        }

        let awaited = AwaitedChange {
            partition: position.partition,
            offset: position.offset,
            event: entry.history.last,
            is_near: record.is_near,
            is_move: false,
            was_held,
        };
        self.deliveries.announce(id, awaited);
        owned.admitted(position.offset);
        Ok(Admission::Passes)
    }

    /// Decides which changes of a batch the sink gets.
    pub(crate) fn batch_began(&mut self, batch: &[Change]) -> BegunBatch {
        // The batch can fail, so its results count only within it for now.
        let mut planned = HashMap::new();
        let mut withheld = Vec::with_capacity(batch.len());
        let mut passed = Vec::new();
        let mut partitions = BTreeSet::new();
        for change in batch {
            let id = change.feature_id.as_str();
            let effect = match self.delivery(id) {
                Some(delivery) => {
                    let plan = planned.entry(id).or_insert(*delivery);
                    let effect = plan.withholds(change);
                    if matches!(effect, None | Some(Effect::NotStored)) {
                        plan.finish(change);
                        plan.is_held |= effect.is_none() && self.may_repeat(change);
                    }
                    effect
                }
                // Another member has taken the partition of the feature's latest record (invariant 4).
                None => (!self.owns(change)).then_some(Effect::Stale),
            };

            if effect.is_none() {
                partitions.insert(change.position.partition);
                if let Some(delivery) = self.deliveries.get_mut(id) {
                    delivery.call = LastCall::Running;
                    partitions.insert(delivery.awaited.partition);
                }
                passed.push(self.with_suffixes(change));
            }
            withheld.push(effect);
        }

        self.calling.began(&partitions);
        BegunBatch {
            withheld,
            passed,
            partitions,
        }
    }

    /// The sink has answered. Returns the changes that it must get again, with their new ids.
    pub(crate) fn applied(&mut self, changes: &[Change], effects: &[Effect]) -> Vec<Change> {
        self.repeats.overwritten(changes, effects)
    }

    pub(crate) fn applied_again(&mut self, change: &Change) {
        self.repeats.mark_applied(change);
    }

    /// The sink has returned from the changes of a batch, or their task was cancelled. A service can
    /// work on them until `end`.
    pub(crate) fn calls_ended(
        &mut self,
        changes: &[Change],
        partitions: &BTreeSet<i32>,
        end: CallEnd,
    ) {
        self.calling.ended(partitions, end);
        for change in changes {
            if let Some(delivery) = self.deliveries.get_mut(&change.feature_id) {
                delivery.call = LastCall::Ended(end);
            }
        }
    }

    /// A sink without transactions can keep a part of a batch that has failed.
    pub(crate) fn batch_failed(&mut self, batch: &[Change]) {
        for change in batch {
            if change.state().is_some()
                && let Some(delivery) = self.deliveries.get_mut(&change.feature_id)
            {
                delivery.is_held = true;
            }
        }
    }

    /// Returns the effects of a whole batch: those that were withheld, and those of the sink.
    pub(crate) fn batch_ended(
        &mut self,
        batch: &[Change],
        withheld: Vec<Option<Effect>>,
        applied: Vec<Effect>,
    ) -> Vec<Effect> {
        let mut applied = applied.into_iter();
        let mut effects = Vec::with_capacity(batch.len());
        for (change, withheld) in batch.iter().zip(withheld) {
            // A removal that was withheld because the sink lacks the feature counts as delivered,
            // too.
            let is_new = matches!(withheld, None | Some(Effect::NotStored));
            if let Some(effect) = withheld.or_else(|| applied.next()) {
                if is_new {
                    self.delivered(change, &effect);
                }
                effects.push(effect);
            }
        }

        let journal = self
            .lookups
            .histories()
            .map(|histories| &mut histories.journal);
        self.deliveries.prune(journal, |change| {
            self.partitions
                .get(&change.partition)
                .is_none_or(|partition| change.offset < partition.done())
        });
        effects
    }

    /// A change has become a dead letter. Returns its partition, if that must store its checkpoint now.
    pub(crate) fn failed(&mut self, id: &str) -> Option<i32> {
        let delivery = self.deliveries.get(id)?;
        if !delivery.is_open() {
            return None;
        }
        let change = delivery.awaited;
        let must_save = self.owned_mut(change.partition)?.failed(id, change.offset);
        must_save.then_some(change.partition)
    }

    /// The sink has had a change, or has not needed it.
    fn delivered(&mut self, change: &Change, effect: &Effect) {
        let may_repeat = self.may_repeat(change);
        let Some(delivery) = self.deliveries.get_mut(&change.feature_id) else {
            return;
        };
        delivery.finish(change);
        delivery.is_held |= matches!(effect, Effect::Rejected(_));
        delivery.is_held |= may_repeat && *effect == Effect::Duplicate;

        let partition = delivery.awaited.partition;
        if !delivery.is_open()
            && let Some(owned) = self.owned_mut(partition)
        {
            owned.delivered(&change.feature_id);
        }
    }

    /// Returns whether this member still has the partition of a change that has passed.
    fn owns(&self, change: &Change) -> bool {
        self.delivery(&change.feature_id).is_some()
            || self.ready(change.position.partition).is_some()
    }

    /// Returns whether a change can be the repeat of a much older event. A sink that ignores such a removal still
    /// has the feature.
    fn may_repeat(&self, change: &Change) -> bool {
        self.owned(change.position.partition)
            .is_some_and(|owned| owned.is_unknown_at(change.position.offset))
    }

    /// Returns a change as the sink gets it. Its event id has a suffix if the sink can have had the
    /// event, and would ignore it as a duplicate: under an earlier selection, or before a late call.
    fn with_suffixes(&self, change: &Change) -> Change {
        let id = &change.feature_id;
        let mut change = change.clone();
        if let Some(delivery) = self.deliveries.get(id)
            && let Some(owned) = self.owned(delivery.awaited.partition)
        {
            let checkpoint = owned.checkpoint();
            if delivery.awaited.is_move || checkpoint.is_ambiguous(id, change.position.offset) {
                change.event_id += &IdSuffix::Move(checkpoint.selection.moves).to_string();
            }
            // A row from another partition has no offset in this one.
            let offset = change.position.offset.min(delivery.awaited.offset);
            if let Some(name) = checkpoint.gaps.late_name(id, offset) {
                change.event_id += &IdSuffix::Late(name).to_string();
            }
        }
        change
    }
}
