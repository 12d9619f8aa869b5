//! One run of a router: joins the group, and routes until it is stopped or its source has changed.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt as _;
use geoclaim_common::{
    Fault,
    fault::{RetrySettings, pause},
    stream::{
        EnvelopeSource as _, IncomingRecord, IntoSource as _, PolledSource, PositionKeeper as _,
        SourceItem,
    },
    telemetry,
};

use super::{features::FeatureRoutes, router::RouterRun};

/// Maximum number of records that are routed together. The source limits their size.
const BATCH_RECORDS: usize = 10_000;

/// Time between two looks at the source.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// Time between two looks at what the store says about the regional topics.
const RECORDS_INTERVAL: Duration = Duration::from_secs(60);

/// Time for which a run waits until it has left its group.
const LEAVING_TIME: Duration = Duration::from_secs(10);

impl RouterRun {
    /// Routes until `stop` completes, or to the end of the source. Returns whether it has reached that end.
    pub(crate) async fn run_until(
        self: &Arc<Self>,
        stop: impl Future<Output = ()>,
    ) -> Result<bool, Fault> {
        let input = self.router.input.clone();
        let mut source = input.into_source(Arc::clone(&self.share) as _)?;
        let ended = tokio::select! {
            followed = self.follow(&mut source).boxed() => followed.map(|()| true),
            () = stop => Ok(false),
            () = self.source_changed() => Ok(false),
            () = self.topic_recreated() => Ok(false),
            refusal = self.group_shared() => Err(refusal),
        };
        self.has_ended.store(true, Ordering::Release);
        source.stop();
        // The source waits for the tickets of the records that were not routed.
        while source.next().await.is_some() {}
        source.close(LEAVING_TIME).await;
        let is_at_end = ended?;
        if is_at_end {
            self.router.check_group().await?;
        }
        Ok(is_at_end)
    }

    async fn follow(self: &Arc<Self>, source: &mut PolledSource) -> Result<(), Fault> {
        let mut features = None;
        while let Some(records) = self.next_records(source).await? {
            // The source reports a partition before its first record, and a gap before the record after it.
            while self.share.is_busy() || (features.is_none() && !records.is_empty()) {
                drop(features.take());
                features = self.take_over_patiently().await?;
            }
            if let Some(known) = features.take() {
                features = Some(self.route(known, records).await?);
            }
        }
        Ok(())
    }

    /// Waits for records or for a new partition. Returns `None` at the end of the source.
    async fn next_records(
        &self,
        source: &mut PolledSource,
    ) -> Result<Option<Vec<IncomingRecord>>, Fault> {
        let mut item = tokio::select! {
            item = source.next() => item,
            () = self.share.changed.notified() => return Ok(Some(Vec::new())),
        };
        let mut records = Vec::new();
        while let Some(next) = item {
            match next {
                SourceItem::Record(record) => records.push(record),
                SourceItem::Failed(fault) => return Err(fault),
            }
            if records.len() == BATCH_RECORDS {
                break;
            }
            // Tokio would otherwise hide the waiting records after a few.
            item = tokio::task::unconstrained(source.next())
                .now_or_never()
                .flatten();
        }
        Ok(Some(records).filter(|it| !it.is_empty()))
    }

    async fn take_over_patiently(self: &Arc<Self>) -> Result<Option<FeatureRoutes>, Fault> {
        let mut failures = 0;
        loop {
            match Box::pin(self.take_over()).await {
                Err(fault) if self.router.outlives(&fault, failures) => {
                    failures += 1;
                    telemetry::retried("read the state of the topic", &fault, failures);
                    tokio::time::sleep(pause(failures, &RetrySettings::default())).await;
                }
                taken => return taken,
            }
        }
    }

    /// Completes when another member has recreated a regional topic. Warns meanwhile if one has other areas.
    async fn topic_recreated(&self) {
        let source = &self.router.source;
        let own = &self.regions.topics;
        loop {
            tokio::time::sleep(RECORDS_INTERVAL).await;
            let Ok(stored) = source.active_records().await else {
                continue;
            };
            let mut is_same = stored.len() == own.len();
            for topic in own {
                let record = stored.get(&topic.name);
                if record.is_some_and(|it| it.topic_id != topic.record.topic_id) {
                    return;
                }
                is_same &= record.is_some_and(|it| it.has_same_route(&topic.record));
            }
            if !is_same {
                source.warn(format!("another router has started with other areas, or in another group than {}, so the regional topics can lack features; give all routers the same areas and group, and restart this one", source.group));
            }
        }
    }

    /// Completes when the records alone no longer lead to the state, as after a recreation or with more partitions.
    async fn source_changed(&self) {
        let mut state = self.first.clone();
        while state.has_basis(&self.first.basis()) {
            tokio::time::sleep(LOOK_INTERVAL).await;
            match state.again().await {
                Ok(now) => state = now,
                Err(fault) => telemetry::minor_failure("look at the topic", &fault),
            }
        }
    }
}
