//! One batch of records: reads it, and writes its envelopes in transactions.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ::metrics::counter;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use geoclaim_common::{
    Body, Fault, Message, Setting,
    clock::Stopwatch,
    stream::{
        EnvelopeSource, IncomingRecord, OutgoingRecord, PartitionProgress, PolledSource,
        SourceItem, Ticket,
    },
    task::blocking,
    telemetry::metrics,
};
use tokio::sync::oneshot;

use super::{TopicRun, earlier::EarlierRecords};
use crate::{
    publish::{Problem, ProblemKind, prepare::record_of, report::add},
    put::PutReceipt,
};

/// Maximum number of records in a batch.
const RECORDS: usize = 1_000;

/// Maximum total size of the records in a batch.
const BYTES: usize = 16 << 20;

/// Maximum time to wait for more records after the first one.
const LINGER: Duration = Duration::from_millis(50);

/// Reads the next batch. Returns `None` at the end of the source.
///
/// Do not cancel this after the first record: the records taken so far would be skipped.
pub(super) async fn read(
    first: Option<SourceItem>,
    source: &mut PolledSource,
) -> Result<Option<Vec<IncomingRecord>>, Fault> {
    let mut records = Vec::new();
    let mut bytes = 0;
    let mut next = first;
    let reading = Stopwatch::start();
    loop {
        match next {
            Some(SourceItem::Record(record)) => {
                bytes += record.value.as_ref().map_or(0, Bytes::len);
                records.push(record);
            }
            Some(SourceItem::Failed(fault)) => return Err(fault),
            None => return Ok((!records.is_empty()).then_some(records)),
        }

        if records.len() >= RECORDS || bytes >= BYTES {
            return Ok(Some(records));
        }
        let time_left = LINGER.saturating_sub(reading.elapsed());
        match tokio::time::timeout(time_left, source.next()).await {
            Ok(item) => next = item,
            Err(_) => return Ok(Some(records)),
        }
    }
}

/// Envelopes that are written in one transaction.
#[derive(Default)]
struct PendingTransaction {
    outgoing: Vec<OutgoingRecord>,
    stored: Vec<(Body, PutReceipt)>,
    problems: Vec<Problem>,
    tickets: Vec<Ticket>,
}

impl TopicRun {
    /// Publishes the events of a batch, and commits its offsets.
    ///
    /// Needs one transaction, or several if the batch has many large bodies.
    pub(super) async fn publish(
        &self,
        records: Vec<IncomingRecord>,
        earlier: &mut EarlierRecords,
    ) -> Result<(), Fault> {
        let settings = &self.publisher.settings;
        let mut interpreted = Vec::with_capacity(records.len());
        for record in records {
            let meaning = earlier
                .interpret(&record, &self.input, &self.publisher)
                .await?;
            interpreted.push((record, meaning));
        }

        // The records begin their patches in order: each when the one before has dropped its sender.
        let mut last_done = oneshot::channel::<()>().1;
        let mut conversions = stream::iter(interpreted)
            .map(move |(record, meaning)| {
                let (done, next) = oneshot::channel();
                let previous_done = std::mem::replace(&mut last_done, next);
                async move {
                    let converted = self.events(record, meaning).await;
                    let _ = previous_done.await;
                    let patched = self.with_patches(converted);
                    drop(done);
                    patched.await
                }
            })
            .buffered(settings.concurrency);

        let mut pending = PendingTransaction::default();
        while let Some(result) = conversions.next().await {
            let (ticket, mut events) = match result {
                Ok(events) => events,
                Err(fault) => {
                    // The next attempt begins with the record that failed.
                    self.commit(pending).await?;
                    return Err(fault);
                }
            };
            // The new owner of a revoked partition publishes its records.
            if ticket.assignment().is_revoked() {
                continue;
            }

            if let Some(patcher) = &self.publisher.patcher {
                for envelope in &mut events.envelopes {
                    patcher.finish(envelope);
                }
            }
            for envelope in &events.envelopes {
                self.publisher.note_long_edges(envelope);
                pending.outgoing.push(record_of(envelope, settings.form));
            }
            // Only the first problem of the run that another reading can solve gets the hint.
            if !events.is_beyond_repair
                && let Some(first) = events.problems.first_mut()
            {
                self.reread_hint
                    .call_once(|| first.problem = with_reread_hint(&first.problem));
            }
            pending.stored.extend(events.stored);
            pending.problems.extend(events.problems);
            pending.tickets.push(ticket);

            let bytes = pending.stored.iter().map(|(body, _)| body.claim().length);
            if bytes.sum::<u64>() >= settings.in_flight_bytes {
                self.commit(std::mem::take(&mut pending)).await?;
            }
        }
        self.commit(pending).await
    }

    /// Writes envelopes and the offsets of their records in one transaction.
    async fn commit(&self, mut pending: PendingTransaction) -> Result<(), Fault> {
        let delivery = self.publisher.settings.delivery();
        // A sweep must not delete a body before its record is delivered, so an old put is repeated.
        for (body, receipt) in &mut pending.stored {
            if !receipt.lasts(delivery) {
                *receipt = self.publisher.put(&self.putter, body).await?;
            }
        }

        let count = pending.outgoing.len();
        if let Err(fault) = self
            .write(pending.outgoing, progress(&pending.tickets))
            .await
        {
            // The broker may have committed the transaction. The source must not commit older
            // offsets.
            for ticket in &pending.tickets {
                ticket.assignment().revoke();
            }
            return Err(fault);
        }

        for (body, receipt) in &pending.stored {
            // A sweep may have deleted the body before it could see the record.
            if !receipt.lasts(Duration::ZERO) {
                self.publisher.put(&self.putter, body).await?;
            }
        }
        pending.tickets.into_iter().for_each(Ticket::finish);
        self.count(count, pending.stored.len(), pending.problems);
        Ok(())
    }

    async fn write(
        &self,
        records: Vec<OutgoingRecord>,
        progress: Vec<PartitionProgress>,
    ) -> Result<(), Fault> {
        if progress.is_empty() {
            return Ok(());
        }
        let output = Arc::clone(&self.output);
        blocking(move || output.write(&records, &progress).map(drop)).await
    }

    fn count(&self, published: usize, stored: usize, problems: Vec<Problem>) {
        let counters = &self.publisher.counters;
        add(&counters.published, published as u64);
        add(&counters.stored, stored as u64);
        add(&counters.inline, (published - stored) as u64);
        for (outcome, count) in [
            ("stored", stored),
            ("inline", published - stored),
            ("rejected", problems.len()),
        ] {
            counter!(metrics::PUBLISHED, "outcome" => outcome).increment(count as u64);
        }
        counter!(metrics::SKIPPED).increment(problems.len() as u64);

        for problem in problems {
            add(&counters.rejected, 1);

            if problem.kind == ProblemKind::NoId {
                add(&counters.without_id, 1);
            }
            (self.publisher.on_problem)(&problem);
        }
    }
}

/// Adds a hint on how to read a skipped record again. Its offset is committed, so it is not enough
/// to repeat the command with other options.
fn with_reread_hint(problem: &Message) -> Message {
    Setting::SourceGroup.after(message!(
        "{problem}; hint: this group does not read skipped records again, so repeat with a new group, or with a new target if later changes of their features are published"
    ))
}

/// Returns how far a batch has read each partition.
fn progress(tickets: &[Ticket]) -> Vec<PartitionProgress> {
    let mut partitions = BTreeMap::new();
    for ticket in tickets {
        let progress = PartitionProgress {
            partition: ticket.partition(),
            next: ticket.offset() + 1,
            assignment: Arc::clone(ticket.assignment()),
        };
        partitions.insert(ticket.partition(), progress);
    }
    partitions.into_values().collect()
}
