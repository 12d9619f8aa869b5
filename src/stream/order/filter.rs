//! The ordering filter: decides which records the engine passes on, before their bodies are fetched.

use std::sync::atomic::Ordering;

use async_trait::async_trait;
use geoclaim_common::{
    Fault, Timestamp,
    fault::{RetrySettings, pause},
    order::{Arrival, FeatureHistory, Ruling, generated_at},
    stream::LogPosition,
    telemetry,
};
use geoclaim_consumer::{Admission, OrderingFilter, Outcome, SubmittedRecord, sink::Change};

use super::{
    deliveries::AwaitedChange,
    group_topic::GroupTopic,
    histories::Judgement,
    journal::JournalEntry,
    run::{OrderedRun, OwnedPartition},
};

/// Returns when the event id of a record was generated, unless it has a version. The record is
/// [fresh](JournalEntry::is_fresh) for a snapshot that is older.
fn fresh_since(record: &SubmittedRecord<'_>) -> Option<Timestamp> {
    let event_id = str::from_utf8(record.identity.event_id).ok()?;
    let generated = generated_at(event_id, record.position.timestamp?);
    generated.filter(|_| record.identity.version.is_none())
}

fn entry_of(record: &SubmittedRecord<'_>, snapshot_time: Timestamp) -> JournalEntry {
    let event_id = String::from_utf8_lossy(record.identity.event_id);
    JournalEntry {
        history: FeatureHistory::after(None, Arrival::new(&event_id, record.identity.version)),
        position: record.position,
        is_deletion: record.is_deletion,
        is_near: record.is_near,
        is_fresh: fresh_since(record) > Some(snapshot_time),
        folded_to: None,
    }
}

impl OwnedPartition {
    /// Returns whether the sink may have a feature, whatever its history says.
    fn may_hold(&self, id: &str, record: &SubmittedRecord<'_>) -> bool {
        record.is_listed
            || self.checkpoint.gaps.failed.contains(id)
            || self.checkpoint.is_ambiguous(id, record.position.offset)
    }

    /// Returns whether a record can concern the sink only if its feature has been near.
    fn is_distant(&self, id: &str, record: &SubmittedRecord<'_>) -> bool {
        !record.is_near
            && record.position.offset >= self.unknown_before
            && !self.may_hold(id, record)
    }
}

impl OrderedRun {
    /// Returns whether a record must wait until a takeover has counted the partitions.
    fn is_unexpected(&self, topic: &GroupTopic, id: &str, at: LogPosition) -> bool {
        topic.is_unexpected(id, at) && !self.checkpoints.has_warned.load(Ordering::Relaxed)
    }
}

#[async_trait]
impl OrderingFilter for OrderedRun {
    fn skips(&self, record: &SubmittedRecord<'_>) -> bool {
        let state = &mut *self.state.lock();
        let id = str::from_utf8(record.identity.feature_id);
        if record.is_near
            && let Ok(id) = id
        {
            self.read_ahead(state, id, fresh_since(record));
        }
        let Some(partition) = state.partitions.get_mut(&record.position.partition) else {
            return false;
        };
        partition.polled = record.position.offset + 1;
        let (Some(baseline), Ok(id)) = (&mut state.baseline, id) else {
            return false;
        };
        let snapshot_time = baseline.histories.snapshot.latest();
        // After an error, the record goes on to `judge`, which reports it.
        let journal = &mut baseline.histories.journal;
        if record.is_near && journal.mark_near(id).is_err() {
            partition.skips_from = partition.polled;
        }
        partition.is_ready()
            && partition.done >= partition.skips_from
            && partition.is_distant(id, record)
            && !self.is_unexpected(&state.topic, id, record.position)
            && journal
                .add_distant(id, &entry_of(record, snapshot_time))
                .unwrap_or(false)
    }

    fn judge(
        &self,
        record: &SubmittedRecord<'_>,
        original: Option<LogPosition>,
    ) -> Result<Admission, Fault> {
        let id = &*String::from_utf8_lossy(record.identity.feature_id);
        let at = record.position;
        let state = &mut *self.state.lock();
        let partition = state.partitions.get_mut(&at.partition);
        // The record waits for the end of a takeover, or for the next run. The engine asks again.
        let partition = partition.filter(|it| it.is_ready() && state.halt.is_none());
        let Some((partition, baseline)) = partition.zip(state.baseline.as_mut()) else {
            return Ok(Admission::Undecided);
        };
        if self.is_unexpected(&state.topic, id, at) {
            state.unexpected = Some((id.to_owned(), at));
            self.work.notify_one();
            return Ok(Admission::Undecided);
        }
        let histories = &mut baseline.histories;
        let entry = entry_of(record, histories.snapshot.latest());
        // The sink has never had the feature. The record only counts for the day on which it enters.
        if partition.is_distant(id, record) && histories.journal.add_distant(id, &entry)? {
            return Ok(Admission::Ends(Outcome::Discarded));
        }
        let (ruling, was_near) = match histories.judge(id, &entry, original)? {
            Judgement::Ruled { ruling, was_near } => (ruling, was_near),
            Judgement::NeedsSnapshots => {
                self.work.notify_one();
                return Ok(Admission::Undecided);
            }
            Judgement::NeedsPart(part) => {
                if state.wanted_parts.insert(part) {
                    self.work.notify_one();
                }
                return Ok(Admission::Undecided);
            }
        };
        let gaps = &partition.checkpoint.gaps;
        match ruling {
            Ruling::Wins => {}
            // The sink can lack the last change, if that became a dead letter.
            Ruling::IsLast if gaps.failed.contains(id) => {}
            // So can a redriven one from the time when the group did not list its failures.
            Ruling::IsLast if original.is_some_and(|it| it.offset < gaps.tracked_from) => {}
            Ruling::IsLast | Ruling::Repeats => return Ok(Admission::Ends(Outcome::Duplicate)),
            Ruling::Loses => return Ok(Admission::Ends(Outcome::Stale)),
        }
        // If the history cannot tell, a needless removal is better than a feature that stays for good.
        let was_held = was_near.unwrap_or(at.offset < partition.unknown_before)
            || partition.may_hold(id, record);
        // The feature was outside, and stays there. For one with a recent change, `sink.rs` decides.
        if !record.is_near && !was_held && state.deliveries.get(id).is_none() {
            return Ok(Admission::Ends(Outcome::Discarded));
        }
        let awaited = AwaitedChange {
            partition: at.partition,
            offset: at.offset,
            event: entry.history.last,
            is_near: record.is_near,
            is_move: false,
            was_held,
        };
        state.deliveries.announce(id, awaited);
        partition.delivered_to = partition.delivered_to.max(at.offset + 1);
        Ok(Admission::Passes)
    }

    fn may_hold(&self, feature_id: &str) -> bool {
        let mut state = self.state.lock();
        state.deliveries.get(feature_id).is_none_or(|it| it.is_held)
    }

    fn owns(&self, change: &Change) -> bool {
        let mut state = self.state.lock();
        state.deliveries.get(&change.feature_id).is_some()
            || state.ready(change.position.partition).is_some()
    }

    async fn note_failure(&self, feature_id: &str) {
        let add = || {
            let mut state = self.state.lock();
            let delivery = state.deliveries.get(feature_id)?;
            let change = delivery.is_open().then_some(delivery.awaited)?;
            let partition = state.partitions.get_mut(&change.partition)?;
            let must_save = partition.checkpoint.gaps.fail(feature_id, change.offset);
            must_save.then_some(change.partition)
        };
        let Some(partition) = add() else { return };
        let mut failures = 0;
        while let Err(fault) = self.save(&[partition]).await
            && !self.is_fenced()
        {
            failures += 1;
            // The text is a released label of a metric.
            telemetry::retried("note a dead letter", &fault, failures);
            tokio::time::sleep(pause(failures, &RetrySettings::default())).await;
        }
    }
}
