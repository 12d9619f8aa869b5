//! Processing of one partition in offset order: from a received record to a change for the sink.
//!
//! Bodies of a partition are fetched concurrently, and the results are handled in offset order.
//! Partitions do not wait for each other. Each record takes its slot and its memory in offset order
//! before its fetch begins, so the first unfinished record can always proceed. It keeps the slot
//! until it is handled, so a fetch that hangs cannot fill the memory of other partitions with later bodies.
//!
//! A record whose body is missing waits ([`super::delayed`]) while later records continue. This
//! requires a sink that ignores states older than the stored one ([`Sink::keeps_newest`]). With
//! other sinks, the whole partition waits.

use std::{future, sync::Arc};

use futures_util::{
    StreamExt,
    future::Either,
    stream::{self, FuturesOrdered, FuturesUnordered},
};
use geoclaim_common::Fault;
use tokio::sync::{mpsc, watch};

use super::{
    record::{EngineContext, InFlightRecord, PendingChange, Processing, RecordResult},
    slots::{MAX_WAITING, PartitionSlots},
};

/// Processes the records of one partition until the channel closes.
///
/// # Errors
/// Returns the fault that stops the consumer.
pub(super) async fn run(
    context: Arc<EngineContext>,
    records: mpsc::UnboundedReceiver<InFlightRecord>,
    ready: mpsc::Sender<PendingChange>,
    slots: PartitionSlots,
) -> Result<(), Fault> {
    let context = &context;
    let slots = &slots;
    let incoming = stream::unfold(records, |mut records| async move {
        records.recv().await.map(|record| (record, records))
    });

    let mut latest = None;
    let (is_full, fullness) = watch::channel(false);
    // `then` starts one record at a time, so that memory is reserved in offset order.
    let started_records = incoming.then(move |record: InFlightRecord| {
        latest = latest.max(record.timestamp);
        let mut fullness = fullness.clone();
        async move {
            // The sender lives as long as the stream.
            let _ = fullness.wait_for(|is_full| !is_full).await;
            let parsed = context.decode(record, latest).await;
            match context.process(parsed) {
                Processing::Done(result) => Either::Left(result),
                Processing::Slow(work) => Either::Right(context.start(work, slots).await),
            }
        }
    });
    let mut started_records = std::pin::pin!(started_records);

    let keeps_newest = context.sink.keeps_newest();
    // Records with slow work, and those behind them.
    let mut queued = FuturesOrdered::new();
    // Records whose bodies are missing.
    let mut waiting = FuturesUnordered::new();
    let mut has_more = true;

    loop {
        // Records in flight still pass, because the waiting ones may need their memory.
        is_full.send_if_modified(|is_full| {
            let was_full = std::mem::replace(is_full, waiting.len() >= MAX_WAITING);
            was_full != *is_full
        });

        let may_pass = keeps_newest || waiting.is_empty();
        let may_start = has_more && may_pass && queued.len() < MAX_WAITING;
        let (result, slot) = tokio::select! {
            biased;
            Some(result) = waiting.next() => (result, None),
            // Before the results, so that the next fetches run while the sink works.
            next = started_records.next(), if may_start => match next {
                Some(Either::Left(result)) if queued.is_empty() => (Ok(result), None),
                Some(Either::Left(result)) => {
                    queued.push_back(Either::Left(future::ready((Ok(result), None))));
                    continue;
                }
                Some(Either::Right(work)) => {
                    queued.push_back(Either::Right(work));
                    continue;
                }
                None => {
                    has_more = false;
                    continue;
                }
            },
            Some(next) = queued.next(), if may_pass => next,
            else => break,
        };

        match result? {
            RecordResult::Ended => {}
            // The next owner would apply the earlier record after this one.
            RecordResult::PendingChange(change)
                if !keeps_newest
                    && context.delayed.has_dropped_before(&change.in_flight.ticket) =>
            {
                context.delayed.add(&change.in_flight.ticket);
            }
            RecordResult::PendingChange(change) => {
                // The receiver is dropped only when the consumer stops. The offset does not
                // advance, so the record will be delivered again.
                if ready.send(*change).await.is_err() {
                    break;
                }
            }
            RecordResult::DelayedRecord(record) => {
                // Before any later record continues: a sink that commits offsets must not commit
                // past this one.
                context.delayed.add(&record.request.in_flight.ticket);
                // Only the first waiting record is logged, so that an outage does not flood the log.
                if waiting.is_empty() {
                    record.log_wait(context);
                }

                // A record that keeps its memory also keeps its slot. Otherwise the later records, which
                // wait for this one, could take all slots.
                let slot = record.reservation.as_ref().and(slot);
                waiting.push(async move {
                    let result = context.wait_for_body(*record, slots).await;
                    drop(slot);
                    result
                });
            }
        }
    }
    Ok(())
}
