//! Applies changes to the sink in batches.
//!
//! If the sink rejects the content of a batch, the batch is split in halves until the rejected
//! record is alone. That record becomes a dead letter, and all other records are applied.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use ::metrics::histogram;
use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    fault::{FaultAction, RetryState, action_after},
    stream::PartitionProgress,
    task,
    telemetry::{self, metrics, trace},
};
use tokio::{sync::mpsc, time::MissedTickBehavior};
use tracing::{Instrument as _, Span};

use super::record::{EngineContext, InFlightRecord, PendingChange, RowPurpose};
use crate::{
    Bookmarks, ConsumeSettings,
    dead_letter::FinalFault,
    feature_index::FeatureIndex,
    report::Outcome,
    sink::{Change, ChangeKind, Effect, Sink},
};

/// Interval at which notes are written to the sink and new feature ids are read from it.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);

/// Size from which another thread ends the records of a batch, while the next batch begins. Only for a
/// copy: a sink that commits offsets needs these records to have ended before its next batch.
const LARGE_BATCH: usize = 5_000;

/// Maximum number of events that are deleted from the ledger in one transaction.
const PRUNE_BATCH: u32 = 1_000;

/// Pause after the last old event has been deleted from the ledger, or after an error.
const PRUNE_PAUSE: Duration = Duration::from_secs(60);

/// Retries of a batch on a full disk, for a job that has an end. By default, they take about ten seconds.
const FULL_DISK_RETRIES: u32 = 7;

/// Time between two polls of a request in doubt.
const DOUBT_INTERVAL: Duration = Duration::from_millis(50);

/// Applies changes until the channel closes, each batch in one transaction of the sink.
///
/// Offsets advance only after the transaction.
///
/// # Errors
/// Returns the fault that stops the consumer.
pub(super) async fn run(
    context: Arc<EngineContext>,
    mut ready: mpsc::Receiver<PendingChange>,
    settings: ConsumeSettings,
) -> Result<(), Fault> {
    let mut sync_timer = tokio::time::interval(SYNC_INTERVAL);
    sync_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut pruner = LedgerPruner::new(settings.ledger_retention);
    let mut last_batch = None;

    loop {
        tokio::select! {
            first = ready.recv() => match first {
                Some(first) => {
                    let linger = linger_after(last_batch, &settings);
                    let batch = gather(first, &mut ready, linger, &settings).await;
                    apply(&context, batch, &settings).await?;
                    last_batch = Some(Stopwatch::start());
                }
                None => break,
            },
            // Errors are only logged: notes are best effort, and the next tick reads the features.
            _ = sync_timer.tick() => {
                if let Err(fault) = sync_with_sink(&context).await {
                    telemetry::retried("synchronize with the sink", &fault, 1);
                }
                pruner.prune(&context.sink).await;
            }
        }
    }

    store_discarded(&context.sink, &context.features).await
}

/// Deletes old events from the ledger in small transactions, so that changes do not wait long.
struct LedgerPruner {
    retention: Option<Duration>,
    paused_since: Option<Stopwatch>,
}

impl LedgerPruner {
    fn new(retention: Option<Duration>) -> Self {
        Self {
            retention,
            paused_since: None,
        }
    }

    /// Deletes the next old events. Does nothing during the pause.
    async fn prune(&mut self, sink: &Arc<dyn Sink>) {
        let Some(retention) = self.retention else {
            return;
        };
        if self
            .paused_since
            .is_some_and(|pause| pause.elapsed() < PRUNE_PAUSE)
        {
            return;
        }

        match sink.forget(retention, PRUNE_BATCH).await {
            // After a full batch, more old events can remain, so no pause follows.
            Ok(count) if count >= u64::from(PRUNE_BATCH) => self.paused_since = None,
            Ok(_) => self.paused_since = Some(Stopwatch::start()),
            Err(fault) => {
                telemetry::retried("delete old events from the ledger", &fault, 1);
                self.paused_since = Some(Stopwatch::start());
            }
        }
    }
}

/// Writes bookmarks and notes of discarded events to the sink, and reads what other processes added.
async fn sync_with_sink(context: &EngineContext) -> Result<(), Fault> {
    let EngineContext { sink, features, .. } = context;
    let bookmarks = context.bookmarks.as_deref();
    store_position(bookmarks, sink, features).await?;
    if let Some(bookmarks) = bookmarks.filter(|bookmarks| !bookmarks.is_replay) {
        bookmarks.refresh().await?;
    }
    features.learn(sink.features(features.cursor()).await?);
    Ok(())
}

/// Gives new assignments their bookmarks, before their first change.
async fn claim_bookmarks(context: &EngineContext) -> Result<(), Fault> {
    let bookmarks = context.bookmarks.as_deref();
    if bookmarks.is_some_and(|bookmarks| !bookmarks.are_claimed()) {
        store_position(bookmarks, &context.sink, &context.features).await?;
    }
    Ok(())
}

/// Writes the note of discarded events, and then the bookmarks that pass these events.
pub(super) async fn store_position(
    bookmarks: Option<&Bookmarks>,
    sink: &Arc<dyn Sink>,
    features: &FeatureIndex,
) -> Result<(), Fault> {
    match bookmarks {
        Some(bookmarks) => bookmarks.store(store_discarded(sink, features)).await,
        None => store_discarded(sink, features).await,
    }
}

/// Writes the note of events that were discarded since the last call.
async fn store_discarded(sink: &Arc<dyn Sink>, features: &FeatureIndex) -> Result<(), Fault> {
    match features.note() {
        Some(note) => sink.store_discarded(note, features.max_note_bytes()).await,
        None => Ok(()),
    }
}

/// Returns how long a batch waits for more changes, by the time since the end of the last one.
///
/// Waiting saves work only on a busy stream. That arrives in bursts, because the broker collects records
/// for 50 ms. So a pause of a single linger time does not mean that the stream is quiet.
fn linger_after(last_batch: Option<Stopwatch>, settings: &ConsumeSettings) -> Duration {
    let linger = settings.batch_linger;
    if last_batch.is_some_and(|ended| ended.elapsed() / 2 < linger) {
        linger
    } else {
        Duration::ZERO
    }
}

/// Collects a batch until the linger time ends, or the limit of events or bytes is reached.
async fn gather(
    first: PendingChange,
    ready: &mut mpsc::Receiver<PendingChange>,
    linger: Duration,
    settings: &ConsumeSettings,
) -> Vec<PendingChange> {
    let mut deadline = std::pin::pin!(tokio::time::sleep(linger));
    let mut bytes = first.change.body_bytes();
    let mut batch = vec![first];

    while batch.len() < settings.batch_events && bytes < settings.batch_bytes {
        tokio::select! {
            biased;
            next = ready.recv() => match next {
                Some(next) => {
                    bytes += next.change.body_bytes();
                    batch.push(next);
                }
                None => break,
            },
            () = &mut deadline => break,
        }
    }
    batch
}

/// Applies a batch, and sets aside the records whose content the sink rejects.
pub(super) async fn apply(
    context: &Arc<EngineContext>,
    batch: Vec<PendingChange>,
    settings: &ConsumeSettings,
) -> Result<(), Fault> {
    // A stack: the earliest part is on top, so that changes keep their order.
    let mut parts = vec![batch];
    while let Some(part) = parts.pop() {
        let PartResult::Rejected { fault, mut part } = apply_part(context, part, settings).await?
        else {
            continue;
        };

        // The sink rejects a part as a whole. Halving it finds the records that cause this.
        if part.len() > 1 {
            let second_half = part.split_off(part.len() / 2);
            parts.extend([second_half, part]);
        } else {
            // The rejected record is alone now.
            for PendingChange { in_flight, .. } in part {
                context
                    .set_aside(in_flight, &FinalFault::from(fault.clone()))
                    .await?;
            }
        }
    }
    Ok(())
}

/// Result of a part of a batch.
enum PartResult {
    /// The sink has applied the part, or the part belongs to revoked partitions.
    Ended,
    /// The sink rejects the content of the part.
    Rejected {
        fault: Fault,
        part: Vec<PendingChange>,
    },
}

/// Applies all changes of a part or none.
///
/// # Errors
/// Returns the fault that stops the consumer.
async fn apply_part(
    context: &Arc<EngineContext>,
    mut part: Vec<PendingChange>,
    settings: &ConsumeSettings,
) -> Result<PartResult, Fault> {
    let mut failures = 0;
    loop {
        // Fencing: the new owner of a revoked partition applies these changes. Checked before every
        // attempt, because a rebalance can happen between retries.
        part.retain(|pending| !context.is_abandoned(pending));
        if part.is_empty() {
            return Ok(PartResult::Ended);
        }

        let (changes, records): (Vec<_>, Vec<_>) = part
            .into_iter()
            .map(|PendingChange { change, in_flight }| (change, in_flight))
            .unzip();
        let changes = Arc::new(changes);
        let spans: Vec<_> = records
            .iter()
            .map(|in_flight| trace::step(in_flight.ticket.span(), "apply"))
            .collect();

        // What a handler logs belongs to its event.
        let span = match context.calls {
            Some(_) => records[0].ticket.span().clone(),
            None => Span::none(),
        };
        let key = records[0].ticket.key;

        let started = Stopwatch::start();
        let result = write_to_sink(context, &changes, &records)
            .instrument(span)
            .await;
        histogram!(metrics::APPLY_DURATION).record(started.elapsed());
        drop(spans);

        let fault = match result {
            // The effects are durable: only now may the offsets advance.
            Ok(effects) => {
                context.counters.in_flight.end_retries(key);
                let is_large = changes.len() >= LARGE_BATCH && context.sink.replica().is_some();
                let context = Arc::clone(context);
                let end_all = move || {
                    for ((change, in_flight), effect) in changes.iter().zip(records).zip(effects) {
                        end(&context, change, in_flight, &effect);
                    }
                };
                if is_large {
                    // The source waits for the tickets, so the run does not end before this thread.
                    drop(task::spawn_blocking(end_all));
                } else {
                    end_all();
                }
                return Ok(PartResult::Ended);
            }
            Err(fault) => fault,
        };

        // Copies the changes only if the sink still has them.
        part = Arc::unwrap_or_clone(changes)
            .into_iter()
            .zip(records)
            .map(|(change, in_flight)| PendingChange { change, in_flight })
            .collect();
        // A row that has failed before gets only one attempt.
        if context.rows == Some(RowPurpose::Retry) {
            return Ok(PartResult::Rejected { fault, part });
        }

        failures += 1;
        // A job that has an end does not wait for disk space without a limit.
        if failures > FULL_DISK_RETRIES && !context.waits_for_disk_space && fault.is_full_disk() {
            return Err(fault);
        }
        let state = RetryState {
            failures,
            age: Duration::ZERO,
        };
        match action_after(fault.kind, state, &settings.retry) {
            FaultAction::Retry(wait) => {
                let feature_id = part[0].change.feature_id.clone();
                telemetry::retried_for("apply", Some(&feature_id), &fault, failures);
                context.counters.in_flight.retry(key, feature_id, fault);
                tokio::time::sleep(wait).await;
                // A repeat could begin a new doubt, which the end of the assignment would wait for.
                while context.ends_in_doubt(&part[0]) {
                    tokio::time::sleep(DOUBT_INTERVAL).await;
                }
            }
            FaultAction::DeadLetter | FaultAction::DivideBatch => {
                context.counters.in_flight.end_retries(key);
                return Ok(PartResult::Rejected { fault, part });
            }
            // A sink can be fenced while this consumer still owns the partition. Then no other
            // consumer would apply the changes, so this one stops.
            FaultAction::Drop | FaultAction::RetryNow | FaultAction::Stop => return Err(fault),
        }
    }
}

/// Makes one attempt to apply changes, and returns the effect of each.
async fn write_to_sink(
    context: &EngineContext,
    changes: &Arc<Vec<Change>>,
    records: &[InFlightRecord],
) -> Result<Vec<Effect>, Fault> {
    // The guard can stop the consumer before features that the sink may hold leave the areas.
    if let Some(guard) = &context.removal_guard
        && changes.iter().any(|change| {
            matches!(change.kind, ChangeKind::Leave)
                && context
                    .ordering
                    .as_ref()
                    .is_none_or(|ordering| ordering.may_hold(&change.feature_id))
        })
    {
        guard.check().await?;
    }
    if let Some(hook) = &context.batch_hook {
        hook.prepare(changes).await;
    }
    claim_bookmarks(context).await?;

    let effects = context
        .sink
        .apply_with_progress(Arc::clone(changes), progress(context, records))
        .await
        // The sink or the handler of a user can give only the text of its error.
        .map_err(Fault::with_quoted_cause)?;
    Effect::check_count(&effects, changes.len())?;
    Ok(effects)
}

/// Returns the next offset to read in each partition, for sinks that commit offsets with the batch.
///
/// Changes of a partition arrive in offset order: all earlier records have ended, or are in this
/// batch or an earlier one. Records that later ones have overtaken are the exception. The returned
/// offset never passes the first of them.
fn progress(context: &EngineContext, batch: &[InFlightRecord]) -> Vec<PartitionProgress> {
    if !context.reports_progress {
        return Vec::new();
    }

    let mut partitions = BTreeMap::new();
    for InFlightRecord { ticket, .. } in batch {
        let partition = ticket.partition();
        let next = ticket.offset() + 1;
        let progress = partitions
            .entry(partition)
            .or_insert_with(|| PartitionProgress {
                partition,
                next,
                assignment: Arc::clone(ticket.assignment()),
            });
        progress.next = progress.next.max(next);
    }

    // A delayed record in this batch is applied with it, so it does not limit the progress.
    let positions = LazyCell::new(|| {
        batch
            .iter()
            .map(|record| (record.ticket.partition(), record.ticket.offset()))
            .collect::<HashSet<_>>()
    });
    for progress in partitions.values_mut() {
        if let Some(first) = context.delayed.first(&progress.assignment, |offset| {
            positions.contains(&(progress.partition, offset))
        }) {
            progress.next = progress.next.min(first);
        }
    }
    partitions.into_values().collect()
}

/// Ends the record of a change, with a log event.
fn end(context: &EngineContext, change: &Change, in_flight: InFlightRecord, effect: &Effect) {
    // A sink reports the changes of a revoked partition as stale if it has withheld them. Their offsets
    // must not advance, because the next owner has to apply them.
    if *effect == Effect::Stale && in_flight.ticket.is_fenced() {
        return;
    }

    if let Effect::Rejected(reason) = effect {
        telemetry::rejected(&change.feature_id, &change.event_id, reason);
    }
    let outcome = effect.outcome();
    if outcome == Outcome::Applied {
        let delay = context.clock.now().since(in_flight.ticket.since());
        histogram!(metrics::EVENT_DELAY, telemetry::topic_labels(&[])).record(delay);
        if let ChangeKind::Upsert(state) = &change.kind {
            context.area_labels.count(&state.areas);
            if context.sink.replica().is_some() {
                context
                    .counters
                    .omissions
                    .count_stored(&change.feature_id, state);
            }
        }
    }

    telemetry::finished(outcome.name(), &change.feature_id, &change.event_id);
    context.end(in_flight.ticket, outcome);
}
