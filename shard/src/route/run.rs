//! One run of a router: joins the group, and routes until it is stopped or [outdated](super::watch).

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim_common::{
    Fault, FaultKind,
    stream::{
        EnvelopeSource as _, IncomingRecord, IntoSource as _, PolledSource, PositionKeeper as _,
        SourceItem,
    },
    telemetry,
};

use super::router::RouterRun;
use crate::topics::blocking;

/// Time after which records that wait for a takeover are checked for a revocation.
const WAITING_INTERVAL: Duration = Duration::from_millis(200);

/// Time for which a run waits until it has left its group.
const LEAVING_TIME: Duration = Duration::from_secs(10);

/// Why a run has ended.
#[derive(PartialEq)]
enum RouteEnd {
    EndOfSource,
    Stopped,
    /// Its source, its topics or its areas have changed.
    Outdated,
}

impl RouterRun {
    /// Routes until `stop` completes, or to the end of the source. Returns whether it has reached that end.
    pub(crate) async fn run_until(
        self: &Arc<Self>,
        stop: impl Future<Output = ()>,
    ) -> Result<bool, Fault> {
        let input = self.router.input.clone();
        let mut source = input.into_source(Arc::clone(&self.assignment) as _)?;
        let end = tokio::select! {
            end = self.follow_and_check(&mut source).boxed() => end,
            () = stop => Ok(RouteEnd::Stopped),
            () = self.outdated().boxed() => Ok(RouteEnd::Outdated),
            never = self.keep_snapshots_regularly().boxed() => match never {},
            refusal = self.group_shared() => Err(refusal),
        };

        self.has_ended.store(true, Ordering::Release);
        source.stop();
        // A transaction can hang if one of its topics was deleted, so this aborts it.
        if end == Ok(RouteEnd::Outdated) {
            let router = Arc::clone(&self.router);
            blocking(move || {
                router.writer.abandon();
                Ok(())
            })
            .await?;
        }

        // The source waits for the tickets of the records that were not routed.
        while source.next().await.is_some() {}
        source.close(LEAVING_TIME).await;
        if end == Ok(RouteEnd::Stopped) {
            // A run for other areas can begin with a topic that was recreated just now.
            let router = Arc::clone(&self.router);
            blocking(move || {
                router.writer.close();
                Ok(())
            })
            .await?;
        }

        let is_at_end = end? == RouteEnd::EndOfSource;
        if is_at_end {
            self.router.check_group().await?;
        }
        Ok(is_at_end)
    }

    /// Follows the source. Neither its end nor an error counts if a regional topic has changed meanwhile.
    async fn follow_and_check(
        self: &Arc<Self>,
        source: &mut PolledSource,
    ) -> Result<RouteEnd, Fault> {
        let followed = tokio::select! {
            followed = self.follow(source) => followed,
            fault = self.take_over_with_retries() => Err(fault),
        };
        match self.has_changed_topic().await {
            Ok(true) => Ok(RouteEnd::Outdated),
            checked => followed.and(checked).map(|_| RouteEnd::EndOfSource),
        }
    }

    /// Routes records to the end of the source. Those of a partition wait until its takeover has
    /// ended.
    async fn follow(self: &Arc<Self>, source: &mut PolledSource) -> Result<(), Fault> {
        let pulse = &self.router.pulse;
        // The last run can have left its work unfinished.
        pulse.end_work(false);
        self.router.progress.note_attempt(&Ok(()));

        let mut waiting = Vec::new();
        loop {
            let records = tokio::select! {
                records = self.next_records(source) => records?,
                // Without new records, the waiting ones are still checked for a revocation.
                () = tokio::time::sleep(WAITING_INTERVAL), if !waiting.is_empty() => Some(Vec::new()),
            };
            let Some(records) = records else {
                return Ok(());
            };

            waiting.extend(records);
            pulse.begin_work(waiting.iter().filter_map(|record| record.timestamp).min());
            waiting = self.route(waiting).await?;
            // While some partitions wait, only their takeover is progress.
            if !self.assignment.is_busy() {
                pulse.end_work(true);
            }
        }
    }

    /// Waits for records or for a takeover. Returns `None` at the end of the source.
    ///
    /// Takes all records that have arrived, because a transaction costs a request for each region,
    /// whatever it holds. The source limits their number and their size.
    async fn next_records(
        &self,
        source: &mut PolledSource,
    ) -> Result<Option<Vec<IncomingRecord>>, Fault> {
        let mut item = tokio::select! {
            biased;
            item = source.next() => item,
            () = self.assignment.advanced.notified() => return Ok(Some(Vec::new())),
        };

        let mut records = Vec::new();
        while let Some(next) = item {
            match next {
                SourceItem::Record(record) => records.push(record),
                SourceItem::Failed(fault) => return Err(fault),
            }
            // Tokio would otherwise hide the waiting records after a few.
            item = tokio::task::unconstrained(source.next())
                .now_or_never()
                .flatten();
        }
        Ok((!records.is_empty()).then_some(records))
    }

    /// Takes each new partition over. Returns only with a fault that the job does not outlive.
    async fn take_over_with_retries(self: &Arc<Self>) -> Fault {
        let mut failures = 0;
        loop {
            while failures == 0 && !self.assignment.is_busy() {
                self.assignment.changed.notified().await;
            }
            self.assignment.advanced.notify_one();

            let result = Box::pin(self.take_over()).await;
            self.router.progress.note_attempt(&result);
            match result {
                Ok(()) => failures = 0,
                // A snapshot seems damaged if an erase deletes it meanwhile. The next attempt takes a newer one.
                Err(fault)
                    if self.router.outlives(&fault, failures)
                        || (fault.kind == FaultKind::Corrupt && failures == 0) =>
                {
                    failures += 1;
                    telemetry::back_off("read the state of the topic", &fault, failures).await;
                }
                Err(fault) => return fault,
            }
            self.assignment.advanced.notify_one();
        }
    }
}
