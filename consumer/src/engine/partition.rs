//! Processing of one partition: from a received record to a change for the sink.
//!
//! Bodies of a partition are fetched concurrently, and the results are handled in offset order.
//! Partitions do not wait for each other. Each record reserves memory in offset order before its
//! fetch begins, so the first unfinished record can always proceed.
//!
//! A record whose body is missing waits ([`super::delayed`]) while later records continue. This
//! requires a sink that ignores states older than the stored one ([`Sink::keeps_newest`]). With
//! other sinks, the whole partition waits.

use std::sync::Arc;

use futures_util::{StreamExt, stream, stream::FuturesUnordered};
use geoclaim_common::{Fault, telemetry};
use tokio::sync::{mpsc, watch};

use super::record::{EngineContext, InFlightRecord, PendingChange, RecordResult};
use crate::sink::Sink;

/// Maximum number of records of a partition that wait for their bodies while later records
/// continue.
///
/// Must be below the number of unfinished records at which the source pauses the partition. Records
/// in flight can exceed it.
const MAX_WAITING: usize = 1_500;

/// Processes the records of one partition until the channel closes.
///
/// # Errors
/// Returns the fault that stops the consumer.
pub(super) async fn run(
    context: Arc<EngineContext>,
    records: mpsc::UnboundedReceiver<InFlightRecord>,
    ready: mpsc::Sender<PendingChange>,
    concurrency: usize,
) -> Result<(), Fault> {
    let incoming = stream::unfold(records, |mut records| async move {
        records.recv().await.map(|record| (record, records))
    });
    let parser = Arc::clone(&context);
    let mut latest = None;
    let (is_full, room) = watch::channel(false);
    // `then` decodes one record at a time, so that memory is reserved in offset order.
    let parsed = incoming.then(move |record: InFlightRecord| {
        let context = Arc::clone(&parser);
        latest = latest.max(record.timestamp);
        let mut room = room.clone();
        async move {
            // The sender lives as long as the stream.
            let _ = room.wait_for(|is_full| !is_full).await;
            context.decode(record, latest).await
        }
    });
    let processor = Arc::clone(&context);
    let processing = parsed.map(move |parsed| processor.process(parsed));
    // `buffered` fetches concurrently, but returns the results in offset order.
    let mut processed = std::pin::pin!(processing.buffered(concurrency));
    let keeps_newest = context.sink.keeps_newest();
    let mut waiting = FuturesUnordered::new();
    let mut has_more = true;
    while has_more || !waiting.is_empty() {
        // Records in flight still pass, because the waiting ones may need their memory.
        is_full.send_if_modified(|is_full| {
            let was_full = std::mem::replace(is_full, waiting.len() >= MAX_WAITING);
            was_full != *is_full
        });
        let processed = tokio::select! {
            biased;
            Some(ended) = waiting.next() => ended?,
            next = processed.next(), if has_more && (keeps_newest || waiting.is_empty()) => match next {
                Some(next) => next?,
                None => {
                    has_more = false;
                    continue;
                }
            },
        };
        match processed {
            RecordResult::Ended => {}
            // The next owner would apply the earlier record after this one.
            RecordResult::PendingChange(change)
                if !keeps_newest
                    && context
                        .overtaken
                        .has_dropped_before(&change.in_flight.ticket) =>
            {
                context.overtaken.add(&change.in_flight.ticket);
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
                context.overtaken.add(&record.request.in_flight.ticket);
                // One line for an outage: others can start to wait while this one does.
                if waiting.is_empty() {
                    let feature_id = &record.request.wanted.envelope.feature_id;
                    let longest = context.retry.fresh_window;
                    telemetry::body_awaited(feature_id, &record.failed.fault, longest);
                }
                let context = Arc::clone(&context);
                waiting.push(async move { context.wait_for_body(*record).await });
            }
        }
    }
    Ok(())
}
