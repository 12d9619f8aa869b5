//! The last snapshot of a topic, in relation to its log.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use geoclaim_common::{
    Clock as _, Fault, FaultKind, Timestamp,
    clock::SystemClock,
    lock::FileLock,
    store::{Lifecycle, Store},
};

use crate::{
    Connection, Notice,
    base::worker::{StateProgress, Worker},
    datasets::ReleaseAhead,
    parts::{Manifest, Snapshots, snapshots::SnapshotList},
    topics::{LogSpan, blocking},
};

/// Age at which a snapshot is replaced if the topic has new records.
const MAX_AGE: Duration = Duration::from_secs(7 * 86_400);

/// The same for a topic that deletes records by itself.
const MAX_AGE_WITH_RETENTION: Duration = Duration::from_secs(3_600);

/// Length of the tail below which a feed waits for `FEED_AGE`, however small the state is.
const FEED_RECORDS: u64 = 50_000;

/// Age from which a feed replaces a snapshot after fewer records.
const FEED_AGE: Duration = Duration::from_secs(600);

/// Age from which a snapshot without a tail can be written again. The next daily sweep finds it older than that.
#[cfg(feature = "kafka")]
const REPEAT_AGE: Duration = Duration::from_secs(12 * 3_600);

/// How long the tail gets before a snapshot is due.
#[derive(Clone, Copy, Debug)]
pub enum SnapshotRule {
    /// A quarter of the features, because the publisher of a table digests each record of the tail.
    Table,
    /// As many records as the state has, and either `FEED_RECORDS` or `FEED_AGE`.
    Feed,
    /// As many records as there are features. The pauses of the router keep snapshots rare.
    #[cfg(feature = "kafka")]
    Router,
    /// As for a table, but also without a tail. The same snapshot is then written again, so that the one before can go.
    #[cfg(feature = "kafka")]
    Repeat,
    /// A snapshot is due even if the last one is current and new.
    Always,
}

/// State of a topic at one moment.
#[derive(Clone, Debug)]
pub struct CurrentState {
    pub(super) connection: Connection,
    /// The files of its snapshots.
    pub snapshots: Snapshots,
    /// What their folder has.
    pub list: SnapshotList,
    /// Id and offsets of the log.
    pub span: LogSpan,
    /// The snapshot. For a plain topic, an empty one at the offsets 0.
    pub(crate) manifest: Manifest,
    /// Why no snapshot can be used, although the topic has some.
    pub damage: Option<Fault>,
    /// The release that a region has instead, because the log is not exactly at it.
    pub(crate) ahead: Option<std::sync::Arc<dyn ReleaseAhead>>,
    /// Whether the log has the last records of the snapshot; `None` until they are compared.
    matches_log: Option<bool>,
}

impl CurrentState {
    /// Returns whether the topic has never had a feature.
    pub fn is_empty(&self) -> bool {
        self.span.is_new() && self.manifest.features() == 0
    }

    /// Reads the last intact manifest and the offsets of the log.
    pub async fn find(connection: &Connection, store: &Store) -> Result<Self, Fault> {
        let local_id = if connection.place().is_local() {
            Some(span(connection).await?.id)
        } else {
            None
        };
        let snapshots = Snapshots::of(store, connection.topic_name(), local_id.as_deref());
        let (list, refusal) = match snapshots.list().await {
            // This kind means that the store refuses the listing.
            Err(fault) if fault.kind == FaultKind::Configuration => {
                (Default::default(), Some(fault))
            }
            list => (list?, None),
        };

        let state = Self::of(connection.clone(), snapshots, list, None).await?;
        match refusal {
            // Only a snapshot can have the records that are gone.
            Some(fault) if state.span.is_kept_forever && !state.is_complete() => return Err(fault),
            // The store may allow this client to use only bodies.
            Some(fault) => {
                let cause = fault.one_line();
                connection.notice_handler()(&Notice::UnreadableState { cause });
            }
            None => {}
        }
        Ok(state)
    }

    /// Returns the state now. Reads a manifest only if there is a new one.
    pub async fn again(&self) -> Result<Self, Fault> {
        let list = match self.snapshots.list().await {
            Err(fault) if fault.kind == FaultKind::Configuration && !self.is_kept() => {
                SnapshotList::default()
            }
            list => list?,
        };

        if self.is_kept() && list.numbers.last() == self.list.numbers.last() {
            let span = span(&self.connection).await?;
            return Ok(Self {
                list,
                span,
                ..self.clone()
            });
        }
        Self::of(self.connection.clone(), self.snapshots.clone(), list, None).await
    }

    /// Returns whether later snapshots have replaced all those of this state, which are gone.
    pub(crate) async fn is_deleted(&self) -> Result<bool, Fault> {
        let now = self.snapshots.list().await?;
        Ok(now.numbers.first() > self.list.numbers.last())
    }

    /// Keeps the snapshots and records of a local topic until the lock is dropped. Returns a newer
    /// state if they are gone already. With Kafka, the sweep keeps a replaced snapshot long enough, but an
    /// erase does not.
    pub async fn pin(self) -> Result<(Self, Option<FileLock>), Fault> {
        #[cfg(feature = "gpkg")]
        if let Some(directory) = self.connection.place().directory().cloned()
            && self.is_kept()
        {
            let topic = self.connection.topic_name().to_owned();
            let lock = blocking(move || {
                FileLock::wait_shared(directory.reading_file(&topic)?)
                    .map_err(|error| directory.fault("lock", &error))
            });
            let lock = Some(lock.await?);

            let mut now = self.again().await?;
            now.ahead = self.ahead.clone();
            let number = self.manifest.number;
            let is_gone =
                self.list.numbers.contains(&number) && !now.list.numbers.contains(&number);
            return Ok((if is_gone { now } else { self }, lock));
        }
        Ok((self, None))
    }

    /// Takes the last intact manifest of the list. With `failed`, takes an earlier one than that.
    async fn of(
        connection: Connection,
        snapshots: Snapshots,
        list: SnapshotList,
        failed: Option<(u64, Fault)>,
    ) -> Result<Self, Fault> {
        let (end, mut damage) = failed.unzip();
        let mut last_intact = None;
        for number in list.numbers.iter().rev() {
            if end.is_some_and(|end| *number >= end) {
                continue;
            }
            match snapshots.manifest(*number).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => damage = damage.or(Some(fault)),
                manifest => {
                    last_intact = Some(manifest?);
                    break;
                }
            }
        }

        // After the manifest, so that its offsets are not beyond the end.
        let span = span(&connection).await?;
        let mut state = Self {
            manifest: last_intact.unwrap_or_else(|| Self::origin(&span)),
            connection,
            snapshots,
            list,
            span,
            damage,
            ahead: None,
            matches_log: None,
        };

        // With Kafka, the check costs a further client, so it waits until the snapshot is read.
        if state.connection.place().is_local() {
            state = state.compare_with_log().await?;
        }
        // An earlier snapshot and the log still give the whole state, so the damage is only a
        // notice.
        if state.is_complete()
            && let Some(fault) = state.damage.take()
        {
            let cause = fault.one_line();
            state.connection.notice_handler()(&Notice::DamagedSnapshot { cause });
        }
        Ok(state)
    }

    /// Compares the last records of the snapshot with the log, unless that is done.
    pub async fn compare_with_log(mut self) -> Result<Self, Fault> {
        if self.matches_log.is_none() {
            self.matches_log = Some(self.manifest.is_of(&self.connection, &self.span).await?);
        }
        Ok(self)
    }

    /// Takes the result of that comparison from a state with the same snapshot and offsets.
    #[cfg(feature = "kafka")]
    pub(crate) fn with_comparison_of(mut self, earlier: Option<&Self>) -> Self {
        self.matches_log = earlier
            .filter(|state| state.span == self.span && state.manifest == self.manifest)
            .and_then(|state| state.matches_log);
        self
    }

    /// Returns the snapshot of a topic without records.
    fn origin(span: &LogSpan) -> Manifest {
        Manifest {
            topic_id: span.id.clone(),
            offsets: span.offsets.keys().map(|id| (*id, 0)).collect(),
            complete: true,
            written_ms: SystemClock.now().as_millis(),
            ..Manifest::default()
        }
    }

    /// Returns the state of the log alone, for a job that does without the snapshots.
    pub fn without_snapshot(self) -> Self {
        Self {
            manifest: Self::origin(&self.span),
            damage: None,
            matches_log: None,
            ..self
        }
    }

    /// Returns the state of this snapshot and these offsets of the log, if it is complete.
    async fn continuing(&self, manifest: Manifest, span: &LogSpan) -> Result<Option<Self>, Fault> {
        let mut state = self.clone().without_snapshot();
        // The comparison fetches a whole batch of each partition.
        if manifest == self.manifest {
            state.matches_log = self.matches_log;
        }
        state.manifest = manifest;
        state.span = span.clone();
        if state.is_complete() {
            state = state.compare_with_log().await?;
        }
        Ok(state.is_complete().then_some(state))
    }

    /// Returns the state before these offsets; `None` if snapshots and log no longer have it.
    pub(crate) async fn before(&self, next: &BTreeMap<i32, i64>) -> Result<Option<Self>, Fault> {
        self.search_before(next, &mut Vec::new()).await
    }

    /// Does the same, and adds manifests that do not fit to `passed`. The oldest one comes last.
    async fn search_before(
        &self,
        next: &BTreeMap<i32, i64>,
        passed: &mut Vec<Manifest>,
    ) -> Result<Option<Self>, Fault> {
        // After a recreation or a truncation, the log would look whole from an earlier point.
        if !self.is_complete() {
            return Ok(None);
        }

        let mut earlier = self.clone().without_snapshot();
        for (id, range) in &mut earlier.span.offsets {
            range.end = next.get(id).map_or(0, |next| range.end.min(*next));
        }
        for number in self.without_later(next, passed).await?.iter().rev() {
            let Some(manifest) = self.snapshots.intact_manifest(*number).await? else {
                continue;
            };
            if let Some(state) = self.continuing(manifest.clone(), &earlier.span).await? {
                return Ok(Some(state));
            }
            passed.push(manifest);
        }

        // After a repair, the log alone lacks the features from before it.
        let is_whole = earlier.is_complete() && self.manifest.epoch == 0;
        // Nor does it tell when deletions were forgotten, once a sweep has deleted those snapshots.
        let oldest = passed.last().unwrap_or(&self.manifest);
        Ok((is_whole && oldest.forgotten.is_empty()).then_some(earlier))
    }

    /// Returns whether a snapshot of this log and epoch has a record at one of these offsets, or
    /// after it. All later snapshots then have that too.
    fn is_later(&self, manifest: &Manifest, next: &BTreeMap<i32, i64>) -> bool {
        manifest.epoch == self.manifest.epoch
            && manifest.fits(&self.span)
            && manifest
                .offsets
                .iter()
                .any(|(id, end)| next.get(id).unwrap_or(&0) < end)
    }

    /// Returns the listed numbers before a snapshot that [is later](Self::is_later), and adds that
    /// one to `passed`. A feed can write thousands a day, so this is a binary search.
    async fn without_later(
        &self,
        next: &BTreeMap<i32, i64>,
        passed: &mut Vec<Manifest>,
    ) -> Result<&[u64], Fault> {
        let numbers = &self.list.numbers;
        let mut undecided = 0..numbers.len();
        while !undecided.is_empty() && self.is_later(&self.manifest, next) {
            let middle = undecided.start.midpoint(undecided.end);
            let candidate = if numbers[middle] == self.manifest.number {
                Some(self.manifest.clone())
            } else {
                self.snapshots.intact_manifest(numbers[middle]).await?
            };
            match candidate {
                Some(manifest) if self.is_later(&manifest, next) => {
                    passed.push(manifest);
                    undecided.end = middle;
                }
                _ => undecided.start = middle + 1,
            }
        }
        Ok(&numbers[..undecided.end])
    }

    /// Returns the state before these offsets, or else that with the oldest snapshot that the log
    /// continues. A reader that restarts on its way then never goes back to an older snapshot, which
    /// could judge the records that it has passed differently.
    pub(crate) async fn nearest(&self, next: &BTreeMap<i32, i64>) -> Result<Self, Fault> {
        let mut passed = Vec::new();
        if let Some(state) = self.search_before(next, &mut passed).await? {
            return Ok(state);
        }

        let oldest = passed
            .iter()
            .rfind(|candidate| self.is_later(candidate, next));
        let later = oldest.unwrap_or(&self.manifest).number..self.manifest.number;
        for number in &self.list.numbers {
            if later.contains(number)
                && let Some(manifest) = self.snapshots.intact_manifest(*number).await?
                && manifest.epoch == self.manifest.epoch
                && let Some(state) = self.continuing(manifest, &self.span).await?
            {
                return Ok(state);
            }
        }
        Ok(self.clone())
    }

    /// Lets a topic keep a state if nothing was ever written to it.
    pub async fn begin(mut self) -> Result<Self, Fault> {
        let is_new = self.span.is_new();
        if is_new && self.span.is_kept_forever && !self.span.is_compacted && !self.is_kept() {
            // If this fails, another publisher has begun the same state.
            self.snapshots.commit(&self.manifest).await?;
            self.list.numbers.push(self.manifest.number);
        }
        Ok(self)
    }

    /// Runs `work` on another thread. If it finds a damaged part, runs it again with the snapshot
    /// before, provided that the log still continues that one.
    pub async fn read<T: Send + 'static>(
        mut self,
        progress: &StateProgress,
        work: impl Fn(Self, &Worker) -> Result<T, Fault> + Clone + Send + 'static,
    ) -> Result<T, Fault> {
        loop {
            if let Some(damage) = self.damage {
                return Err(damage);
            }
            self = self.compare_with_log().await?;
            let state = self.clone();
            let work = work.clone();
            let fault = match Worker::run(progress, move |worker| work(state, worker)).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => fault,
                result => return result,
            };

            let list = self.snapshots.list().await?;
            // A replaced snapshot may have been deleted meanwhile.
            let is_replaced = list.numbers.last() > self.list.numbers.last();
            let ahead = self.ahead;
            let failed = if is_replaced {
                None
            } else if ahead.is_some() {
                // The damaged part can be one of the release, which no earlier snapshot replaces.
                return Err(fault);
            } else {
                Some((self.manifest.number, fault))
            };
            self = Self::of(self.connection, self.snapshots, list, failed).await?;
            self.ahead = ahead;
        }
    }

    /// Returns whether the topic keeps a state. Otherwise it is *plain*.
    pub fn is_kept(&self) -> bool {
        // Only a local topic with a state is ever trimmed, so its snapshots are lost if it has none.
        !(self.list.numbers.is_empty() && self.list.folders.is_empty())
            || (self.span.is_trimmed() && self.connection.place().is_local())
    }

    /// Returns whether the store lacks the snapshots of the topic: it has none, although the topic has
    /// deleted records, which only a sweep after a snapshot does to it.
    pub fn is_lost(&self) -> bool {
        !self.is_kept() && self.span.is_kept_forever && self.span.is_trimmed()
    }

    /// Returns whether the offsets of the snapshot are those of the log. They are not after the
    /// topic was recreated, restored or truncated.
    pub(crate) fn is_of_log(&self) -> bool {
        self.matches_log != Some(false) && self.manifest.fits(&self.span)
    }

    /// Returns whether snapshot and tail have all records that were ever published.
    pub fn is_complete(&self) -> bool {
        self.manifest.complete
            && self.is_of_log()
            && self
                .span
                .offsets
                .iter()
                .all(|(id, range)| range.start <= self.manifest.offset(*id))
    }

    /// Returns whether the log has as many partitions as at the snapshot.
    pub(crate) fn has_same_partitions(&self) -> bool {
        self.span.offsets.keys().eq(self.manifest.offsets.keys())
    }

    /// Returns whether the records of the log, from their first on, make a new copy equal to the state.
    pub(crate) fn is_log_enough(&self) -> bool {
        let is_listed = self.list.numbers.contains(&self.manifest.number);
        let is_intact = !self.is_kept() || (is_listed && self.manifest.complete);
        is_intact && self.manifest.epoch == 0 && self.is_of_log() && self.has_same_partitions()
    }

    /// Returns whether the state is complete, and can have features whose records the log lacks.
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.is_complete() && (self.span.is_trimmed() || self.manifest.epoch > 0)
    }

    /// Returns the offsets of the records after the snapshot.
    pub(crate) fn tail(&self) -> BTreeMap<i32, Range<i64>> {
        let is_of_log = self.is_of_log();
        self.span
            .offsets
            .iter()
            .map(|(id, range)| {
                let start = if is_of_log {
                    self.manifest.offset(*id)
                } else {
                    0
                };
                (*id, start.max(range.start)..range.end)
            })
            .collect()
    }

    /// Returns the number of records after the snapshot.
    pub(crate) fn tail_records(&self) -> u64 {
        self.tail()
            .into_values()
            .map(|range| range.end.abs_diff(range.start))
            .sum()
    }

    /// Returns whether the snapshot is the one with the highest number, and has all of the log.
    pub(super) fn is_current(&self) -> bool {
        self.list.numbers.last() == Some(&self.manifest.number)
            && self.is_of_log()
            && self.manifest.topic_id == self.span.id
            && self.has_same_partitions()
            && self.tail_records() == 0
    }

    /// Returns whether a new snapshot is worth its cost, or needed before records expire.
    pub fn is_due(&self, rule: SnapshotRule) -> bool {
        let age = SystemClock
            .now()
            .since(Timestamp::from_millis(self.manifest.written_ms));
        let max_age = if self.span.is_kept_forever {
            MAX_AGE
        } else {
            MAX_AGE_WITH_RETENTION
        };
        let features = self.manifest.features();
        let due_records = match rule {
            #[cfg(feature = "kafka")]
            SnapshotRule::Repeat if self.is_current() => {
                return age > REPEAT_AGE && self.is_complete();
            }
            #[cfg(feature = "kafka")]
            SnapshotRule::Repeat => return self.is_due(SnapshotRule::Table),
            SnapshotRule::Always => return self.is_kept(),
            SnapshotRule::Table => features / 4 + 1,
            SnapshotRule::Feed if age < FEED_AGE => {
                // A snapshot also rewrites the deleted features, of which a feed can have far more.
                let ids = self.manifest.index.iter().map(|part| part.rows);
                FEED_RECORDS.max(ids.sum())
            }
            SnapshotRule::Feed => features.max(1),
            #[cfg(feature = "kafka")]
            SnapshotRule::Router => features.max(1),
        };

        let is_worth = self.tail_records() >= due_records
            || age > max_age
            || self.manifest.topic_id != self.span.id
            || self.list.numbers.last() != Some(&self.manifest.number);
        self.is_kept() && !self.is_current() && is_worth
    }

    /// Returns a text that changes whenever events alone can have left a copy wrong.
    pub(crate) fn basis(&self) -> String {
        let partitions = self.span.offsets.len();
        format!("{} {}/{partitions}", self.span.id, self.manifest.epoch)
    }

    /// Returns the epoch before partitions were added, if nothing else has changed it since.
    pub(crate) fn epoch_before_partitions(&self) -> Option<u64> {
        let of_tail = (!self.has_same_partitions()).then_some(self.manifest.epoch);
        self.manifest.epoch_before_partitions.or(of_tail)
    }

    /// Returns a number that changes when an incomplete state is repaired, but not with added partitions.
    pub(crate) fn repair_epoch(&self) -> u64 {
        self.epoch_before_partitions()
            .unwrap_or(self.manifest.epoch)
    }

    /// Returns a [basis](Self::basis) that added partitions change only once, and not again with the
    /// next snapshot. It is for a job that resyncs after all writers have noticed them.
    #[cfg(feature = "kafka")]
    pub(crate) fn resync_basis(&self) -> String {
        let epoch = self.repair_epoch();
        format!("{} {epoch}/{}", self.span.id, self.span.offsets.len())
    }

    /// Returns whether a stored basis of either kind is that of this state.
    #[cfg(feature = "kafka")]
    pub(crate) fn has_resync_basis(&self, basis: &str) -> bool {
        self.has_basis(basis) || self.resync_basis() == basis
    }

    /// Returns a text that changes with the basis, and with each snapshot.
    pub(crate) fn identity(&self) -> String {
        format!("{} {}", self.basis(), self.manifest.identity())
    }

    /// Returns whether a stored [basis](Self::basis) is that of this state.
    pub(crate) fn has_basis(&self, basis: &str) -> bool {
        basis.split_once(' ').is_some_and(|(id, rest)| {
            self.span.has_id(id) && format!("{} {rest}", self.span.id) == self.basis()
        })
    }

    /// Returns whether the state has forgotten a deletion in one of these ranges of offsets.
    pub(crate) fn has_forgotten(&self, ranges: &BTreeMap<i32, Range<i64>>) -> bool {
        self.manifest
            .forgotten
            .iter()
            .any(|(id, end)| ranges.get(id).is_some_and(|range| range.start < *end))
    }

    /// Returns whether the state has forgotten a deletion at one of these offsets, or after it.
    pub(crate) fn has_forgotten_since(&self, offsets: &BTreeMap<i32, i64>) -> bool {
        self.manifest
            .forgotten
            .iter()
            .any(|(id, end)| offsets.get(id).copied().unwrap_or(0) < *end)
    }

    /// Returns whether a rule of the bucket deletes bodies, which a state needs for good.
    pub async fn has_lifecycle(connection: &Connection) -> bool {
        // Opening the store reports a wrong URL.
        let lifecycle = connection.lifecycle().await;
        matches!(lifecycle, Ok(Lifecycle::After(_) | Lifecycle::Wrong(_)))
    }
}

/// Reads the id and the offsets of the topic of a connection.
pub async fn span(connection: &Connection) -> Result<LogSpan, Fault> {
    let connection = connection.clone();
    blocking(move || connection.place().span(connection.topic_name())).await
}

#[cfg(all(test, feature = "kafka"))]
pub(super) mod tests;
