//! A Kafka topic with a state, as the sweep reads and trims it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use geoclaim_common::{
    Clock as _, Fault, FaultKind, Timestamp,
    clock::SystemClock,
    kafka::{self, CommitReader, CommittedOffset},
    retention::LogRetention,
    store::StoreClock,
};
use geoclaim_producer::sweep::{BodyReference, ReferenceLog, TopicLog};
use geoclaim_shard::{
    Connection,
    plumbing::{LogSpan, Manifest, RouteRecord, Snapshots},
};
use parking_lot::Mutex;
use tokio::{runtime::Handle, sync::OnceCell};

use super::kept::{KeepRule, KeptSnapshots};
use crate::StateProgress;

/// What the work on all states shares: its progress, and the list of the routers.
#[derive(Debug, Default)]
pub(super) struct StateCounters {
    pub(super) progress: StateProgress,
    pub(super) snapshots_written: AtomicU64,
    pub(super) snapshots_deleted: AtomicU64,
    pub(super) records_deleted: AtomicU64,
    /// The source and the group of each router. The list costs a request for each topic.
    routers: OnceCell<BTreeSet<(String, String)>>,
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

    /// Returns the offsets of each group of routers that reads the topic. Blocks.
    fn router_offsets(&self) -> Result<Vec<BTreeMap<i32, CommittedOffset>>, Fault> {
        let routers = self.counters.routers.get_or_try_init(|| async {
            let records = RouteRecord::all(&self.snapshots.store).await?;
            let active = records
                .into_iter()
                .filter(|(_, record)| !record.is_retired)
                .map(|(_, record)| (record.source, record.group));
            Ok::<_, Fault>(active.collect())
        });
        let routers = self.runtime.block_on(routers)?;

        let mut router_offsets = Vec::new();
        for (topic, group) in routers
            .iter()
            .filter(|(source, _)| *source == self.log.topic)
        {
            match CommitReader::new(&self.log.kafka, topic, group)?.offsets() {
                // A sweep need not have the permission.
                Err(fault) if fault.kind == FaultKind::Configuration => tracing::warn!(
                    group,
                    error = %fault.one_line(),
                    "the sweep keeps no snapshot for a router whose offsets it cannot read"
                ),
                offsets => router_offsets.push(offsets?),
            }
        }
        Ok(router_offsets)
    }

    /// Chooses the snapshots that stay. To pass on each event, a router needs one before its
    /// offsets. That stays until it has been replaced for `keep_events`. If events stay for ever, all snapshots do.
    async fn keep_rule(
        &self,
        mut routers: Vec<BTreeMap<i32, CommittedOffset>>,
        now: Timestamp,
    ) -> Result<KeepRule, Fault> {
        if self.keep_events == Duration::MAX {
            return Ok(KeepRule::ALL);
        }
        let mut rule = KeepRule::Recent(now);
        if routers.is_empty() {
            return Ok(rule);
        }

        for number in self.snapshots.list().await?.numbers.into_iter().rev() {
            let Some(manifest) = self.snapshots.intact_manifest(number).await? else {
                continue;
            };
            let behind_before = routers.len();
            // The snapshots go from new to old. A router leaves the list at the first one whose
            // records it has all read, and that snapshot must stay.
            routers.retain(|offsets| is_behind(offsets, &manifest));
            if routers.len() < behind_before {
                rule = KeepRule::RecentAndFrom(now, number);
            }

            // A router that is still behind has unread records that are older than this snapshot.
            let age = now.since(Timestamp::from_millis(manifest.written_ms));
            if routers.is_empty() || age >= self.keep_events {
                break;
            }
        }
        Ok(rule)
    }

    /// Returns the new first offset of each partition that can be trimmed: of the records that the oldest
    /// kept snapshot has, and that are older than `keep_events`.
    fn new_start_offsets(&self, kept: &KeptSnapshots) -> Result<BTreeMap<i32, i64>, Fault> {
        let span = self.span()?;
        let is_later = |id: &i32, offset: &mut i64| span.offsets[id].start < *offset;
        let oldest = kept.trimmed_by(&span);
        let mut offsets = oldest
            .map(|manifest| manifest.offsets.clone())
            .unwrap_or_default();
        offsets.retain(is_later);

        let kept_ms = i64::try_from(self.keep_events.as_millis()).unwrap_or(i64::MAX);
        let time = Timestamp::from_millis(SystemClock.now().as_millis().saturating_sub(kept_ms));
        let mut starts = kafka::offsets_before(&self.log.kafka, &self.log.topic, &offsets, time)?;
        starts.retain(is_later);
        Ok(starts)
    }
}

/// Returns whether a snapshot has records that a group has not read.
fn is_behind(offsets: &BTreeMap<i32, CommittedOffset>, manifest: &Manifest) -> bool {
    manifest
        .offsets
        .iter()
        .any(|(id, end)| offsets.get(id).map_or(0, |offset| offset.next) < *end)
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

    /// Passes each reference in the kept snapshots and in the log to `visit`. Keeps the plan for `trim`.
    fn read(
        &self,
        visit: &mut dyn FnMut(BodyReference<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let routers = self.router_offsets()?;
        let (kept, now) = self.runtime.block_on(async {
            let now = StoreClock::new(self.snapshots.store.clone()).ask().await?;
            let rule = self.keep_rule(routers, now).await?;
            let Some(kept) = KeptSnapshots::find(&self.snapshots, rule).await? else {
                let folder = &self.snapshots.folder;
                return Err(Fault::unavailable(message!(
                    "cannot read the snapshots in {folder}: they were deleted during the sweep; hint: run it again"
                )));
            };

            kept.read(&self.counters.progress, |feature| {
                std::future::ready(visit(BodyReference {
                    value: Some(&feature.envelope),
                    ..BodyReference::default()
                }))
            })
            .await?;
            Ok((kept, now))
        })?;

        let starts = self.new_start_offsets(&kept)?;
        self.log.read_for_trim(&starts, visit)?;
        self.runtime.block_on(kept.check_log(&self.connection))?;
        *self.plan.lock() = Some(TrimPlan { kept, now, starts });
        Ok(())
    }

    /// Deletes the snapshots and the records that `read` has found obsolete.
    fn trim(&self) -> Result<(), Fault> {
        let Some(TrimPlan { kept, now, starts }) = self.plan.lock().take() else {
            return Ok(());
        };
        self.runtime
            .block_on(kept.remove_obsolete(&self.connection, now))?;
        let counters = &self.counters;
        let removed = kept.obsolete.len() as u64;
        counters.snapshots_deleted.fetch_add(removed, Relaxed);
        if starts.is_empty() {
            return Ok(());
        }

        // The request names the topic only by its name, and the read can be long ago.
        let span = self.runtime.block_on(kept.check_log(&self.connection))?;
        kafka::delete_records(&self.log.kafka, &self.log.topic, &starts)?;
        let trimmed: i64 = starts
            .iter()
            .map(|(id, start)| (start - span.offsets[id].start).max(0))
            .sum();
        counters
            .records_deleted
            .fetch_add(trimmed.unsigned_abs(), Relaxed);
        Ok(())
    }
}
