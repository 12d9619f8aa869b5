//! A Kafka topic with a state, as the sweep reads and trims it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use geoclaim_common::{
    Clock as _, Fault, Timestamp, clock::SystemClock, kafka, retention::LogRetention,
    store::StoreClock,
};
use geoclaim_producer::sweep::{BodyReference, ReferenceLog, TopicLog};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::kept::{KeepRule, KeptSnapshots, SnapshotClaim};
use crate::{Connection, base::worker::StateProgress, parts::Snapshots, topics::LogSpan};

/// Progress of the work on states.
#[derive(Debug, Default)]
pub(super) struct StateCounters {
    pub(super) progress: StateProgress,
    pub(super) snapshots_written: AtomicU64,
    pub(super) snapshots_deleted: AtomicU64,
    pub(super) records_deleted: AtomicU64,
    pub(super) releases_deleted: AtomicU64,
    pub(super) release_files_deleted: AtomicU64,
}

/// The kept snapshots of a topic, and its records.
#[derive(Debug)]
pub(super) struct StateLog {
    pub(super) log: TopicLog,
    /// Connection to the topic of `log`.
    pub(super) connection: Connection,
    pub(super) snapshots: Snapshots,
    pub(super) keep_events: Duration,
    pub(super) runtime: Handle,
    pub(super) counters: Arc<StateCounters>,
    pub(super) plan: Mutex<Option<TrimPlan>>,
}

/// What the last read has found to be obsolete.
#[derive(Debug)]
pub(super) struct TrimPlan {
    kept: KeptSnapshots,
    /// Time of the store at which `kept` was chosen.
    now: Timestamp,
    /// New first offset of each partition that has obsolete records.
    starts: BTreeMap<i32, i64>,
}

impl StateLog {
    fn span(&self) -> Result<LogSpan, Fault> {
        self.connection.place().span(&self.log.topic)
    }

    /// Returns the new first offsets.
    fn starts(&self, kept: &KeptSnapshots) -> Result<BTreeMap<i32, i64>, Fault> {
        let span = self.span()?;
        let is_later = |id: &i32, offset: &mut i64| span.offsets[id].start < *offset;
        let oldest = kept.trimmed_by(&span);
        let mut offsets = oldest.map(|of| of.offsets.clone()).unwrap_or_default();
        offsets.retain(is_later);
        let kept_ms = i64::try_from(self.keep_events.as_millis()).unwrap_or(i64::MAX);
        let time = Timestamp::from_millis(SystemClock.now().as_millis().saturating_sub(kept_ms));
        let mut starts = kafka::offsets_before(&self.log.kafka, &self.log.topic, &offsets, time)?;
        starts.retain(is_later);
        Ok(starts)
    }
}

impl ReferenceLog for StateLog {
    fn name(&self) -> &str {
        self.log.name()
    }

    fn listed_names(&self) -> Result<Vec<String>, Fault> {
        self.log.listed_names()
    }

    fn state(&self) -> Option<&str> {
        self.snapshots.folder.filename()
    }

    fn retention(&self) -> Result<LogRetention, Fault> {
        LogRetention::of_topic_with_state(&self.log.kafka, &self.log.topic, self.keep_events)
    }

    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (kept, now) = self.runtime.block_on(async {
            let now = StoreClock::new(self.snapshots.store.clone()).ask().await?;
            let kept = KeptSnapshots::find(&self.snapshots, KeepRule::Recent(now)).await?;
            let kept = kept.ok_or_else(|| {
                let folder = &self.snapshots.folder;
                Fault::unavailable(format!(
                    "cannot read the snapshots in {folder}: they were deleted during the sweep; hint: run it again"
                ))
            })?;
            let visit = |found: SnapshotClaim| {
                std::future::ready(visit(BodyReference {
                    value: Some(&found.envelope),
                    ..BodyReference::default()
                }))
            };
            kept.read(&self.counters.progress, visit).await?;
            Ok::<_, Fault>((kept, now))
        })?;
        let starts = self.starts(&kept)?;
        self.log.read_for_trim(&starts, visit)?;
        self.runtime.block_on(kept.check_log(&self.connection))?;
        *self.plan.lock() = Some(TrimPlan { kept, now, starts });
        Ok(())
    }

    fn trim(&self) -> Result<(), Fault> {
        let Some(TrimPlan { kept, now, starts }) = self.plan.lock().take() else {
            return Ok(());
        };
        self.runtime
            .block_on(kept.remove_others(&self.connection, now))?;
        let counters = &self.counters;
        let removed = kept.obsolete.len() as u64;
        counters.snapshots_deleted.fetch_add(removed, Relaxed);
        if starts.is_empty() {
            return Ok(());
        }
        // The request names the topic only by its name, and the read can be long ago.
        let span = self.runtime.block_on(kept.check_log(&self.connection))?;
        kafka::delete_records(&self.log.kafka, &self.log.topic, &starts)?;
        let count = |(id, start): (&i32, &i64)| (start - span.offsets[id].start).max(0);
        let trimmed: i64 = starts.iter().map(count).sum();
        counters
            .records_deleted
            .fetch_add(trimmed.unsigned_abs(), Relaxed);
        Ok(())
    }
}
