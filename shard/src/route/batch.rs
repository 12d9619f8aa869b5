//! Routes the records that have arrived, and commits them.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use geoclaim_common::{
    Envelope, Fault, Timestamp,
    envelope::Content,
    fault::{RetrySettings, pause},
    order::Ruling,
    stream::{IncomingRecord, LogPosition, OutgoingRecord, PartitionProgress, StoredRecord},
    telemetry,
};
use geoclaim_consumer::{Outcome, dead_letter::Origin};

use super::{
    features::{Destinations, FeatureRoutes, RouteDecision},
    router::{RegionalRecord, RouterRun, TRANSACTION_BYTES, derived_id, record_of},
};
use crate::{
    parts::RecordedChange,
    state::ForgottenDeletions,
    topics::{
        blocking,
        partitioning::{partition_of_key, unexpected_partition},
    },
};

/// Maximum number of dead letters before a commit. They are written one by one, and a restart repeats them.
const MAX_DEAD_LETTERS: usize = 1_000;

/// A record of the source, and what has become of it.
struct RoutedRecord {
    record: IncomingRecord,
    /// The offset that its transaction commits.
    next: i64,
    /// The error makes it a dead letter.
    outcome: Result<Outcome, Fault>,
    copies: Vec<RegionalRecord>,
}

impl RoutedRecord {
    fn is_revoked(&self) -> bool {
        self.record.ticket.assignment().is_revoked()
    }
}

impl RouterRun {
    /// Routes the records whose partitions have their routes, as far as one transaction holds them, and
    /// returns the others. Returns when all of the former are committed, or have another owner.
    pub(super) async fn route(
        self: &Arc<Self>,
        records: Vec<IncomingRecord>,
    ) -> Result<Vec<IncomingRecord>, Fault> {
        let _routing = self.routing.lock().await;
        let run = Arc::clone(self);
        let (routed, waiting) = blocking(move || run.judge_all(records)).await?;

        if !self.router.has_warned_of_partition.load(Ordering::Relaxed)
            && let Some(warning) = self.partition_warning(&routed)
            // Added partitions would explain such a record, so they get no warning.
            && self.has_more_partitions().await == Ok(false)
        {
            self.router
                .has_warned_of_partition
                .store(true, Ordering::Relaxed);
            self.router.source.warn(format!(
                "{warning}; do that too if the topic has ever been given more partitions"
            ));
        }

        for routed in &routed {
            if let Err(fault) = &routed.outcome {
                self.set_aside(&routed.record, fault).await?;
            }
        }
        self.commit(routed).await?;
        Ok(waiting)
    }

    /// Returns a warning if a record is not in the partition of its feature.
    fn partition_warning(&self, routed: &[RoutedRecord]) -> Option<String> {
        // Records from before partitions were added need no warning. A resync has sent their result,
        // so they count as duplicates.
        routed
            .iter()
            .filter(|routed| !matches!(routed.outcome, Ok(Outcome::Duplicate) | Err(_)))
            .find_map(|RoutedRecord { record, .. }| {
                let key = record.key.as_ref()?;
                let position = LogPosition {
                    partition: record.ticket.partition(),
                    offset: record.ticket.offset(),
                    timestamp: record.timestamp,
                };
                (position.partition != partition_of_key(key, self.first.span.offsets.len()))
                    .then(|| unexpected_partition(&String::from_utf8_lossy(key), position))
            })
    }

    /// Returns what becomes of the records that can be routed, and the records that must wait. Blocks.
    fn judge_all(
        &self,
        records: Vec<IncomingRecord>,
    ) -> Result<(Vec<RoutedRecord>, Vec<IncomingRecord>), Fault> {
        // The source reports a partition before its first record, and a gap before the record after it.
        let mut partitions = self.assignment.all();
        let mut routed_records = Vec::new();
        let mut waiting = Vec::new();
        let mut bytes = 0;
        let mut dead_letters = 0;
        let mut records = records.into_iter();
        for record in records.by_ref() {
            let offset = record.ticket.offset();
            let assignment = record.ticket.assignment();
            let partition = match partitions.get(&record.ticket.partition()) {
                Some(partition) if !assignment.is_revoked() => partition,
                _ => continue,
            };
            let Some(routes) = partition.routes.clone() else {
                if assignment.is_ending() {
                    // The source waits for this record. No later one may be routed without it.
                    assignment.revoke();
                } else {
                    waiting.push(record);
                }
                continue;
            };

            let mut routed = RoutedRecord {
                next: partition.next.max(offset + 1),
                outcome: Ok(Outcome::Duplicate),
                copies: Vec::new(),
                record,
            };
            // A resync has already sent the result of all earlier records.
            if offset >= partition.next {
                let change = self.decode(&routed.record);
                // After the first change outside the partition of its key, all records wait until a
                // takeover has read one table for all partitions.
                if let Some(Ok(change)) = &change
                    && self.note_partition(&change.envelope.feature_id, change.position.partition)
                {
                    self.assignment.drop_routes();
                    partitions = self.assignment.all();
                    waiting.push(routed.record);
                    continue;
                }
                match change {
                    Some(Ok(change)) => self.route_one(&mut routes.lock(), change, &mut routed)?,
                    Some(Err(fault)) => routed.outcome = Err(fault),
                    // A redriven record stays a duplicate, because its original has counted.
                    None => {}
                }
            }

            for (_, copy) in &routed.copies {
                bytes += copy.bytes();
            }
            dead_letters += usize::from(routed.outcome.is_err());
            routed_records.push(routed);
            // A record can have a copy for each region, so the limits of the source do not bound these.
            if bytes >= TRANSACTION_BYTES || dead_letters == MAX_DEAD_LETTERS {
                // The remaining records must not wait for new ones.
                self.assignment.advanced.notify_one();
                break;
            }
        }
        waiting.extend(records);
        Ok((routed_records, waiting))
    }

    /// Applies the ordering rule to a change of the source. Blocks.
    pub(super) fn judge(
        &self,
        features: &mut FeatureRoutes,
        change: &RecordedChange,
    ) -> Result<RouteDecision, Fault> {
        let areas = self.regions.touched_by(&change.envelope);
        features.judge(&change.envelope, change.position, &areas, |forgotten| {
            self.refresh(forgotten)
        })
    }

    /// Lists the snapshots of the source again. Blocks.
    pub(super) fn refresh(&self, forgotten: &mut ForgottenDeletions) -> Result<(), Fault> {
        let state = self.router.source_state(Some(&self.first));
        let read = async { forgotten.refresh(&state.await?).await };
        tokio::runtime::Handle::current().block_on(read)
    }

    /// Returns the change of a record, unless it has none.
    fn decode(&self, record: &IncomingRecord) -> Option<Result<RecordedChange, Fault>> {
        let topic = self.router.source.connection.topic_name();
        let decoded = RecordedChange::of(topic, &to_stored(record))?;
        match &record.defect {
            Some(defect) => Some(Err(defect.fault.clone())),
            None => Some(decoded),
        }
    }

    /// Judges a change, and stores its outcome and its regional copies in `routed`.
    fn route_one(
        &self,
        features: &mut FeatureRoutes,
        change: RecordedChange,
        routed: &mut RoutedRecord,
    ) -> Result<(), Fault> {
        routed.outcome = Ok(match self.judge(features, &change)? {
            RouteDecision::Skip(Ruling::Loses) => Outcome::Stale,
            RouteDecision::Skip(_) => Outcome::Duplicate,
            RouteDecision::Send(destinations) => {
                routed.copies =
                    copies_of(&to_stored(&routed.record), change.envelope, &destinations);
                if !destinations.areas.is_empty() {
                    Outcome::Applied
                } else if destinations.left.is_empty() {
                    Outcome::Discarded
                } else {
                    Outcome::Left
                }
            }
        });
        Ok(())
    }

    /// Writes a record to the topic for dead letters, with retries in an outage.
    async fn set_aside(&self, record: &IncomingRecord, fault: &Fault) -> Result<(), Fault> {
        let offset = record.ticket.offset();
        let defect = record.defect.as_ref();
        let origin = Origin {
            topic: self.router.source.connection.topic_name().into(),
            partition: record.ticket.partition(),
            offset,
            first_offset: defect.map_or(offset, |defect| defect.first_offset),
            timestamp_ms: record.timestamp.map(Timestamp::as_millis),
        };
        telemetry::dead_lettered(None, fault, &origin.topic, origin.partition, offset);

        let letter = OutgoingRecord {
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
        };
        let missing_value = defect.and_then(|defect| defect.value);
        let letters = &self.router.dead_letters;
        let failure = fault.clone().into();

        let mut failures = 0;
        loop {
            match letters
                .set_aside(letter.clone(), missing_value, &origin, &failure)
                .await
            {
                Err(fault) if self.router.outlives(&fault, failures) => {
                    failures += 1;
                    telemetry::back_off("write a dead letter", &fault, failures).await;
                }
                written => return written,
            }
        }
    }

    async fn commit(self: &Arc<Self>, records: Vec<RoutedRecord>) -> Result<(), Fault> {
        let run = Arc::clone(self);
        // The tickets end on that thread, so a job that stops meanwhile does not take their offsets back.
        blocking(move || run.commit_with_retries(records)).await
    }

    /// Repeats a transaction until it is committed, or the run has ended. Leaves out the partitions
    /// that this member loses. Blocks.
    fn commit_with_retries(&self, mut records: Vec<RoutedRecord>) -> Result<(), Fault> {
        let mut failures = 0;
        loop {
            records.retain(|routed| !routed.is_revoked());
            let progress = progress_of(&records);
            // The tickets end unfinished, so the next run reads these records again.
            let is_given_up = failures > 0 && self.has_ended.load(Ordering::Acquire);
            if progress.is_empty() || is_given_up {
                return Ok(());
            }

            let copies = records.iter().flat_map(|routed| &routed.copies);
            // A commit can succeed although it reports an error, so a retry asks the broker first.
            let committed = if failures == 0 {
                Ok(false)
            } else {
                self.is_committed(&progress)
            };
            let written = match committed {
                Ok(false) => self.write(copies, &progress),
                result => result.map(drop),
            };
            let Err(fault) = written else {
                self.assignment.advance_to(&progress);
                break;
            };

            failures += 1;
            if !self.router.outlives(&fault, failures) {
                return Err(fault);
            }
            telemetry::retried("commit a transaction", &fault, failures);
            std::thread::sleep(pause(failures, &RetrySettings::default()));
        }

        let counters = &self.router.counters;
        for routed in records {
            counters.received.fetch_add(1, Ordering::Relaxed);
            counters.count(routed.outcome.unwrap_or(Outcome::DeadLettered));
            routed.record.ticket.finish();
        }
        Ok(())
    }

    /// Returns whether a transaction that has failed was committed after all. Blocks.
    fn is_committed(&self, progress: &[PartitionProgress]) -> Result<bool, Fault> {
        // A new producer ends the transaction of the last one.
        self.router.writer.ensure_connected()?;
        let committed = self.router.commits.offsets()?;
        Ok(progress.iter().all(|wanted| {
            committed
                .get(&wanted.partition)
                .is_some_and(|offset| offset.next >= wanted.next)
        }))
    }
}

fn to_stored(record: &IncomingRecord) -> StoredRecord {
    StoredRecord {
        partition: record.ticket.partition(),
        offset: record.ticket.offset(),
        timestamp: record.timestamp,
        key: record.key.clone(),
        value: record.value.clone(),
        headers: record.headers.clone(),
    }
}

fn progress_of(records: &[RoutedRecord]) -> Vec<PartitionProgress> {
    let last_records: BTreeMap<_, _> = records
        .iter()
        .map(|routed| (routed.record.ticket.partition(), routed))
        .collect();
    last_records
        .into_iter()
        .map(|(partition, last)| PartitionProgress {
            partition,
            next: last.next,
            assignment: Arc::clone(last.record.ticket.assignment()),
        })
        .collect()
}

/// Returns what the regional topics get for a change that wins.
pub(super) fn copies_of(
    record: &StoredRecord,
    mut envelope: Envelope,
    destinations: &Destinations,
) -> Vec<RegionalRecord> {
    if destinations.needs_no_version {
        envelope.version = None;
    }
    if destinations.needs_new_id {
        let suffix = format!("route-{}-{}", record.partition, record.offset);
        envelope.event_id = derived_id(&envelope.event_id, &suffix);
    }

    let id = &envelope.feature_id;
    let copy = || {
        if destinations.needs_no_version || destinations.needs_new_id {
            return record_of(&envelope);
        }
        OutgoingRecord {
            key: Some(id.clone().into()),
            // The event id of a tombstone comes from its position, which is another in the regional topic.
            value: record
                .value
                .clone()
                .or_else(|| Some(envelope.encode().into())),
            headers: record.headers.clone(),
        }
    };

    let mut copies = Vec::new();
    for &region in &destinations.left {
        let removal = match envelope.content {
            Content::Deleted => copy(),
            _ => record_of(&Envelope {
                version: envelope.version,
                occurred_at: envelope.occurred_at,
                ..Envelope::deleted(id, &envelope.event_id)
            }),
        };
        copies.push((region, removal));
    }
    for &region in &destinations.reopened {
        let deletion = Envelope::deleted(id, derived_id(&envelope.event_id, "reopen"));
        copies.push((region, record_of(&deletion)));
    }
    for &region in &destinations.areas {
        copies.push((region, copy()));
    }
    copies
}
