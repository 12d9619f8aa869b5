//! Applies changes to the sink in batches.
//!
//! If the sink rejects the content of a batch, the batch is split in halves until the rejected
//! record is alone. That record becomes a dead letter, and all other records are applied.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, HashSet},
    sync::{Arc, atomic::Ordering},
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

use super::{
    calls::{BatchCalls, CALLS},
    record::{EngineContext, InFlightRecord, PendingChange},
};
use crate::{
    Bookmarks, ConsumeSettings,
    dead_letter::FinalFault,
    feature_index::FeatureIndex,
    report::Outcome,
    sink::{Change, ChangeKind, Effect, Sink},
};

/// Interval at which notes are written to the sink and new feature ids are read from it.
const EXCHANGE: Duration = Duration::from_millis(500);

/// Number of events from which the records of a batch are ended beside the next batch. Not for a sink
/// that commits offsets, whose next batch depends on them.
const LARGE_BATCH: usize = 5_000;

/// Maximum number of events that are deleted from the ledger in one transaction.
const FORGOTTEN_AT_ONCE: u32 = 1_000;

/// Pause after the last old event has been deleted from the ledger, or after an error.
const FORGETTING_REST: Duration = Duration::from_secs(60);

/// Retries of a batch on a full disk, for a job that has an end. By default, they take about ten seconds.
const FULL_DISK_RETRIES: u32 = 7;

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
    let sink = Arc::clone(&context.sink);
    let features = Arc::clone(&context.features);
    let mut exchange = tokio::time::interval(EXCHANGE);
    exchange.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut forgetting = LedgerPruner::new(settings.ledger_retention);
    loop {
        tokio::select! {
            first = ready.recv() => match first {
                Some(first) => apply(&context, gather(first, &mut ready, &settings).await, &settings).await?,
                None => break,
            },
            // Errors are only logged: notes are best effort, and the next tick reads the features.
            _ = exchange.tick() => {
                if let Err(fault) = exchange_with(&context).await {
                    telemetry::retried("synchronize with the sink", &fault, 1);
                }
                forgetting.go_on(&sink).await;
            }
        }
    }
    remember(&sink, &features).await
}

/// Deletes old events from the ledger in small transactions, so that changes do not wait long.
struct LedgerPruner {
    retention: Option<Duration>,
    rests_since: Option<Stopwatch>,
}

impl LedgerPruner {
    fn new(retention: Option<Duration>) -> Self {
        Self {
            retention,
            rests_since: None,
        }
    }

    /// Deletes the next old events. Does nothing during the pause.
    async fn go_on(&mut self, sink: &Arc<dyn Sink>) {
        let Some(retention) = self.retention else {
            return;
        };
        if self
            .rests_since
            .is_some_and(|rest| rest.elapsed() < FORGETTING_REST)
        {
            return;
        }
        match sink.forget(retention, FORGOTTEN_AT_ONCE).await {
            Ok(count) if count >= u64::from(FORGOTTEN_AT_ONCE) => self.rests_since = None,
            Ok(_) => self.rests_since = Some(Stopwatch::start()),
            Err(fault) => {
                telemetry::retried("delete old events from the ledger", &fault, 1);
                self.rests_since = Some(Stopwatch::start());
            }
        }
    }
}

/// Writes bookmarks and notes of discarded events to the sink, and reads what other processes added.
async fn exchange_with(context: &EngineContext) -> Result<(), Fault> {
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
async fn claim(context: &EngineContext) -> Result<(), Fault> {
    let bookmarks = context.bookmarks.as_deref();
    if bookmarks.is_some_and(|bookmarks| !bookmarks.are_claimed()) {
        store_position(bookmarks, &context.sink, &context.features).await
    } else {
        Ok(())
    }
}

/// Writes the note of discarded events, and then the bookmarks that pass these events.
pub(super) async fn store_position(
    bookmarks: Option<&Bookmarks>,
    sink: &Arc<dyn Sink>,
    features: &FeatureIndex,
) -> Result<(), Fault> {
    match bookmarks {
        Some(bookmarks) => bookmarks.store(remember(sink, features)).await,
        None => remember(sink, features).await,
    }
}

/// Writes the note of events that were discarded since the last call.
async fn remember(sink: &Arc<dyn Sink>, features: &FeatureIndex) -> Result<(), Fault> {
    match features.note() {
        Some(note) => sink.store_discarded(note, features.max_note_bytes()).await,
        None => Ok(()),
    }
}

/// Collects a batch until the linger time ends, or the limit of events or bytes is reached.
async fn gather(
    first: PendingChange,
    ready: &mut mpsc::Receiver<PendingChange>,
    settings: &ConsumeSettings,
) -> Vec<PendingChange> {
    let deadline = tokio::time::sleep(settings.batch_linger);
    let mut deadline = std::pin::pin!(deadline);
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
async fn apply(
    context: &Arc<EngineContext>,
    batch: Vec<PendingChange>,
    settings: &ConsumeSettings,
) -> Result<(), Fault> {
    let calls = BatchCalls::of(context, &batch);
    // A stack: the earliest part is on top, so that changes keep their order.
    let mut parts = vec![batch];
    while let Some(part) = parts.pop() {
        let (fault, mut first) = match apply_part(context, part, &calls, settings).await? {
            PartResult::Ended => continue,
            PartResult::Rejected { fault, part } => (fault, part),
        };
        let second = first.split_off(first.len() / 2);
        match (first.is_empty(), second) {
            // The part had a single record: the sink rejects this one.
            (true, refused) => {
                for PendingChange { in_flight, .. } in refused {
                    context
                        .set_aside(in_flight, &FinalFault::from(fault.clone()))
                        .await?;
                }
            }
            (false, second) => parts.extend([second, first]),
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
    calls: &Arc<BatchCalls>,
    settings: &ConsumeSettings,
) -> Result<PartResult, Fault> {
    let mut failures = 0;
    loop {
        // Fencing: the new owner of a revoked partition applies these changes. Checked before every
        // attempt, because a rebalance can happen between retries.
        for fenced in part.extract_if(.., |ready| ready.in_flight.ticket.is_fenced()) {
            // The source still commits such a record, so that the new owner does not repeat its call.
            if calls.has_succeeded(&fenced.change) {
                let effect = fenced
                    .change
                    .state()
                    .map_or(Effect::Left, |_| Effect::Applied);
                end(context, &fenced.change, fenced.in_flight, &effect);
            }
        }
        if part.is_empty() {
            return Ok(PartResult::Ended);
        }
        let (changes, sources): (Vec<_>, Vec<_>) = part
            .into_iter()
            .map(|PendingChange { change, in_flight }| (change, in_flight))
            .unzip();
        let changes = Arc::new(changes);
        let spans: Vec<_> = sources
            .iter()
            .map(|in_flight| trace::step(in_flight.ticket.span(), "apply"))
            .collect();
        let started = Stopwatch::start();
        let applied = async {
            let leaves = |change: &Change| {
                let ordering = context.ordering.as_ref();
                matches!(change.kind, ChangeKind::Leave)
                    && ordering.is_none_or(|it| it.may_hold(&change.feature_id))
            };
            if let Some(guard) = &context.removal_guard
                && changes.iter().any(leaves)
            {
                guard.check().await?;
            }
            claim(context).await?;
            let progress = progress(context, &sources);
            let effects = context
                .sink
                .apply_with_progress(Arc::clone(&changes), progress)
                .await?;
            Effect::check_count(&effects, changes.len()).map(|()| effects)
        };
        let applied = CALLS.scope(Arc::clone(calls), applied).await;
        histogram!(metrics::APPLY_DURATION).record(started.elapsed());
        drop(spans);
        let fault = match applied {
            // The effects are durable: only now may the offsets advance.
            Ok(effects) => {
                *context.counters.retried.lock() = None;
                let is_large = changes.len() >= LARGE_BATCH && context.sink.replica().is_some();
                let context = Arc::clone(context);
                let end_all = move || {
                    for ((change, in_flight), effect) in changes.iter().zip(sources).zip(effects) {
                        end(&context, change, in_flight, &effect);
                    }
                };
                match is_large {
                    // The source waits for the tickets, so the run does not end before this thread.
                    true => drop(task::spawn_blocking(end_all)),
                    false => end_all(),
                }
                return Ok(PartResult::Ended);
            }
            Err(fault) => fault,
        };
        // Copies the changes only if the sink still has them.
        let changes = Arc::unwrap_or_clone(changes).into_iter();
        part = changes
            .zip(sources)
            .map(|(change, in_flight)| PendingChange { change, in_flight })
            .collect();
        // The next attempt leaves out the revoked partition, and meets any other failure again.
        if calls.is_cut_short.swap(false, Ordering::Relaxed) {
            continue;
        }
        failures += 1;
        if failures > FULL_DISK_RETRIES && !context.waits_for_room && fault.is_full_disk() {
            return Err(fault);
        }
        let state = RetryState {
            failures,
            age: Duration::ZERO,
        };
        match action_after(fault.kind, state, &settings.retry) {
            FaultAction::Retry(wait) => {
                let feature_id = failed_feature(&part, calls, &fault);
                telemetry::retried_for("apply", Some(&feature_id), &fault, failures);
                *context.counters.retried.lock() = Some((feature_id, fault));
                tokio::time::sleep(wait).await;
            }
            FaultAction::DeadLetter | FaultAction::DivideBatch => {
                *context.counters.retried.lock() = None;
                return Ok(PartResult::Rejected { fault, part });
            }
            // A sink can be fenced while this consumer still owns the partition. Then no other
            // consumer would apply the changes, so this one stops.
            FaultAction::Drop | FaultAction::RetryNow | FaultAction::Stop => return Err(fault),
        }
    }
}

/// Returns the feature whose call has failed, or else the first one of a part that is not empty.
fn failed_feature(part: &[PendingChange], calls: &BatchCalls, fault: &Fault) -> String {
    let mut ids = part.iter().map(|it| &it.change.feature_id);
    let failed = ids.find(|id| calls.has_failed(id, fault));
    failed.unwrap_or(&part[0].change.feature_id).clone()
}

/// Returns the next offset to read in each partition, for sinks that commit offsets with the batch.
///
/// Changes of a partition arrive in offset order: all earlier records have ended, or are in this
/// batch or an earlier one. Records that later ones have overtaken are the exception. The returned
/// offset never passes the first of them.
fn progress(context: &EngineContext, batch: &[InFlightRecord]) -> Vec<PartitionProgress> {
    let mut partitions: BTreeMap<i32, PartitionProgress> = BTreeMap::new();
    let batch = if context.reports_progress { batch } else { &[] };
    for ticket in batch.iter().map(|in_flight| &in_flight.ticket) {
        let partition = ticket.partition();
        let next = ticket.offset() + 1;
        let new = || PartitionProgress {
            partition,
            next,
            assignment: Arc::clone(ticket.assignment()),
        };
        let progress = partitions.entry(partition).or_insert_with(new);
        progress.next = progress.next.max(next);
    }
    // A delayed record in this batch is applied with it, so it does not limit the progress.
    let place = |record: &InFlightRecord| (record.ticket.partition(), record.ticket.offset());
    let places = LazyCell::new(|| batch.iter().map(place).collect::<HashSet<_>>());
    for progress in partitions.values_mut() {
        let is_in_batch = |offset| places.contains(&(progress.partition, offset));
        if let Some(first) = context.overtaken.first(&progress.assignment, is_in_batch) {
            progress.next = progress.next.min(first);
        }
    }
    partitions.into_values().collect()
}

/// Ends the record of a change, with a log event.
fn end(context: &EngineContext, change: &Change, in_flight: InFlightRecord, effect: &Effect) {
    // An ordered sink withholds the changes of a revoked partition so. The next owner needs them.
    if *effect == Effect::Stale && in_flight.ticket.is_fenced() {
        return;
    }
    if let Effect::Rejected(why) = effect {
        telemetry::rejected(&change.feature_id, &change.event_id, why);
    }
    let outcome = effect.outcome();
    if outcome == Outcome::Applied {
        let delay = context.clock.now().since(in_flight.ticket.since());
        histogram!(metrics::EVENT_DELAY).record(delay);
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
