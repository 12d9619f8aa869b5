//! The handler's side of the property test in `shard/src/tests.rs`, and the tests of its fence.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use geoclaim_common::{
    Fault, FaultKind, Spool,
    envelope::Identity,
    store::Store,
    stream::{Decision, Prefilter, RecordView},
};
use geoclaim_consumer::{
    Admission, Consumer, OrderingFilter as _, StateRow, SubmittedRecord,
    areas::AreaSet,
    sink::{Change, ChangeKind, Effect, Sink},
};
use parking_lot::Mutex;

use super::{
    baseline::Baseline, histories::Histories, journal::EventJournal, outline::SelectionOutline,
    resync::HandlerResync, sink::OrderedSink, takeover::to_resync, *,
};
use crate::{
    Connection, CopyGap, Notice, StateProgress,
    base::selection::Selection,
    copy::CopyContext,
    notice::NoticeList,
    parts::{FeatureRow, StateEntry},
    state::{CurrentState, ListedLog},
    stored_json::tests::LimitedClient,
};

/// A sink that keeps what it gets.
#[derive(Debug, Default)]
pub(crate) struct Inbox(pub(crate) Mutex<Vec<Change>>);

#[async_trait::async_trait]
impl Sink for Inbox {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.0.lock().extend(batch.iter().cloned());
        Ok(vec![Effect::Applied; batch.len()])
    }
}

struct NoPrefilter;

impl Prefilter for NoPrefilter {
    fn decide(&self, _: &RecordView<'_>) -> Decision {
        Decision::Process
    }
}

/// A member of a group. It calls a real [`OrderedRun`] as the source and the engine do.
pub(crate) struct HandlerMember {
    run: Arc<OrderedRun>,
    listener: Arc<dyn Prefilter>,
    outline: SelectionOutline,
}

impl HandlerMember {
    pub(crate) fn new(
        log: &ListedLog,
        store: Store,
        areas: &Arc<AreaSet>,
        sink: &Arc<Inbox>,
    ) -> Self {
        let context = CopyContext {
            connection: Connection::new(crate::topics::TopicPlace::Nowhere, "log", "memory://"),
            engine: Consumer::builder(store.clone(), Inbox::default()),
            store,
            sink: sink.clone(),
            selection: Selection {
                areas: Arc::clone(areas),
                clip_bytes: None,
                keeps_systems: false,
            },
            marks: false,
            has_end: false,
            counters: Arc::default(),
            progress: StateProgress::default(),
            notices: NoticeList::new(Arc::new(|_| {})),
        };
        let checkpoints = CheckpointStore::new(&context, &log.now, "group", true);
        let run = OrderedRun::new(context, Arc::new(checkpoints), GroupPast::default(), true);
        Self {
            listener: run.watching(Arc::new(NoPrefilter), None),
            outline: SelectionOutline::of(&run.context.selection),
            run,
        }
    }

    /// Takes all partitions over, in the steps of `takeover.rs`. Returns the offsets of its snapshot.
    pub(crate) async fn take_over(
        &self,
        log: &ListedLog,
        committed: &Offsets,
    ) -> Result<Offsets, Fault> {
        let run = &self.run;
        for (id, offset) in committed {
            self.listener.keeper().unwrap().start(*id, *offset);
        }
        let (_, taken) = run.state.lock().takeover_began();
        run.acquire(&taken, &BTreeMap::new(), &log.now).await?;
        let mut starts = Offsets::new();
        for (id, partition) in run.state.lock().partitions() {
            starts.insert(*id, partition.done());
        }
        let lacking = to_resync(&run.state.lock());
        let mut baseline = self.baseline(log, &starts).await?;
        baseline.list_snapshots(&log.now).await?;
        let covered = run
            .state
            .lock()
            .baseline_read(taken.clone(), &baseline, &log.now, &starts);
        run.save(&taken).await?;
        for (_, row) in log.read(covered).chain(log.read(baseline.state.tail())) {
            let entry = JournalEntry::of_state(&row.entry, self.outline.is_near(row));
            baseline
                .histories
                .journal
                .add(&row.entry.feature_id, &entry)?;
        }
        if !lacking.is_empty() {
            let resync = HandlerResync::open(run, log.now.clone(), lacking).await?;
            self.resync(resync, log, &baseline.state).await;
            for id in &taken {
                run.state.lock().resynced(*id);
            }
            run.save(&taken).await?;
        }
        let snapshot = baseline.histories.tail.clone();
        run.state.lock().takeover_ended(baseline);
        Ok(snapshot)
    }

    async fn baseline(&self, log: &ListedLog, starts: &Offsets) -> Result<Baseline, Fault> {
        let mut state = log.now.nearest(starts).await?;
        for (id, range) in &mut state.span.offsets {
            range.end = starts[id].max(state.manifest.offset(*id));
        }
        let mut journal = EventJournal::new(&Spool::default())?;
        for entry in log.index_of(&state) {
            if self.outline.is_near(&log.row_of(entry)) {
                journal.set_base(&entry.feature_id, &JournalEntry::of_state(entry, true))?;
            }
        }
        Ok(Baseline {
            histories: Histories {
                journal,
                snapshot: state.manifest.clone(),
                forgotten: Default::default(),
                tail: state.manifest.offsets.clone(),
                parts: BTreeSet::new(),
                is_complete: true,
            },
            reached: starts.clone(),
            outline: self.outline.clone(),
            state,
        })
    }

    async fn resync(&self, mut resync: HandlerResync, log: &ListedLog, state: &CurrentState) {
        let mut rows = log.rows_for_resync(state);
        // The state can have forgotten a feature whose deletion has failed.
        for id in resync.retried.keys() {
            if rows.iter().all(|row| row.entry.feature_id != *id) {
                rows.push(StateEntry::deleted(id, format!("forgotten {id}")).into());
            }
        }

        let mut changes = Vec::new();
        for row in rows {
            let was_near = resync.earlier.values().any(|outline| outline.is_near(&row));
            let needed = if was_near || self.outline.is_near(&row) {
                resync.change_for(&row)
            } else {
                let of_failed = resync.removal_of_failed(&row.entry);
                resync.removal_for(&row.entry, true).or(of_failed)
            };
            if let Some(change) = needed {
                assert!(
                    self.run
                        .state
                        .lock()
                        .announced(&row.entry.feature_id, change)
                );
                changes.push(self.change_of(&row));
            }
        }
        self.apply(changes).await;
        for (_, row) in log.read(resync.uncommitted()) {
            resync.mark_if_ambiguous(row);
        }
    }

    pub(crate) fn gap(&self) -> Option<CopyGap> {
        self.run.gap()
    }

    pub(crate) fn offsets(&self) -> Offsets {
        self.run.reached()
    }

    /// Reads a partition up to an offset, as one batch.
    pub(crate) async fn read(&self, log: &ListedLog, id: i32, end: i64) {
        let changes = self.admit(log, id, end).await;
        self.apply(changes).await;
        assert_eq!(self.listener.keeper().unwrap().advance(id, end), Some(end));
    }

    /// Does the same, but each change becomes a dead letter.
    pub(crate) async fn read_and_fail(&self, log: &ListedLog, id: i32, end: i64) {
        for change in self.admit(log, id, end).await {
            self.run.note_failure(&change.feature_id).await;
        }
        assert_eq!(self.listener.keeper().unwrap().advance(id, end), Some(end));
    }

    async fn admit(&self, log: &ListedLog, id: i32, end: i64) -> Vec<Change> {
        let mut polled = Vec::new();
        for (_, row) in log.read([(id, self.offsets()[&id]..end)]) {
            let record = SubmittedRecord {
                identity: Identity {
                    feature_id: row.entry.feature_id.as_bytes(),
                    event_id: row.entry.event_id.as_bytes(),
                    version: row.entry.version,
                },
                position: row.entry.position,
                is_near: self.outline.is_near(row),
                is_deletion: row.entry.content.is_none(),
                is_listed: false,
            };
            if !self.run.skips(&record) {
                polled.push((record, row));
            }
        }
        let mut changes = Vec::new();
        for (record, row) in polled {
            loop {
                match self.run.judge(&record, None).unwrap() {
                    Admission::Undecided => {
                        self.serve(log).await;
                        continue;
                    }
                    Admission::Passes => changes.push(self.change_of(row)),
                    Admission::Ends(_) => {}
                }
                break;
            }
        }
        changes
    }

    /// Reads what an undecided record waits for.
    async fn serve(&self, log: &ListedLog) {
        let needs_snapshots = self.run.state.lock().lacks_histories();
        if needs_snapshots {
            let mut baseline = self.run.state.lock().takeover_began().0.unwrap();
            baseline.list_snapshots(&log.now).await.unwrap();
            self.run.state.lock().takeover_ended(baseline);
        } else {
            let (wanted, state) = self.run.state.lock().lookups().wanted().unwrap();
            assert_eq!(wanted, [0].into());
            let index: Vec<_> = log.index_of(&state).cloned().collect();
            self.run.state.lock().part_read(0, &index).unwrap();
        }
    }

    fn change_of(&self, row: &FeatureRow) -> Change {
        let position = row.entry.position;
        StateRow::examine(&row.envelope, position, &self.outline.areas).unwrap_or_else(|| Change {
            feature_id: row.entry.feature_id.clone(),
            event_id: row.entry.event_id.clone(),
            version: None,
            occurred_at: None,
            position,
            near_areas: None,
            kind: ChangeKind::Leave,
        })
    }

    async fn apply(&self, changes: Vec<Change>) {
        let sink = OrderedSink {
            run: Arc::clone(&self.run),
            sink: Arc::clone(&self.run.context.sink),
        };
        sink.apply(Arc::new(changes)).await.unwrap();
    }

    pub(crate) fn observe(&self, state: &CurrentState) {
        self.run.observe(state);
    }

    pub(crate) async fn release(&self) {
        self.run.close().await;
    }

    /// Lets the records before an offset become dead letters.
    async fn fail(&self, log: &ListedLog, end: i64) {
        for change in self.admit(log, 0, end).await {
            self.run.note_failure(&change.feature_id).await;
        }
    }
}

/// Returns a log with the features `f0` and `f1`.
fn two_features() -> ListedLog {
    let mut log = ListedLog::new(1);
    for feature in 0..2 {
        let event = crate::tests::Event {
            feature,
            longitude: Some(0),
            version: None,
        };
        log.append(
            0,
            event.record(feature),
            geoclaim_common::Timestamp::from_millis(0),
        );
    }
    log
}

fn member(log: &ListedLog, store: Store) -> HandlerMember {
    HandlerMember::new(log, store, &Arc::new(AreaSet::world()), &Arc::default())
}

#[tokio::test]
async fn no_delayed_write_of_a_former_owner_replaces_the_checkpoint_of_its_successor() {
    for delayed in ["failure", "release", "takeover"] {
        let log = two_features();
        let store = &log.now.snapshots.store;
        let client = Arc::new(LimitedClient::of(store));
        let former = member(&log, client.clone());
        let start = BTreeMap::from([(0, 0)]);
        former.take_over(&log, &start).await.unwrap();
        let write = async {
            match delayed {
                "failure" => former.fail(&log, 1).await,
                "release" => former.release().await,
                _ => assert_eq!(
                    former.take_over(&log, &start).await.unwrap_err().kind,
                    FaultKind::Fenced
                ),
            }
        };
        let successor = member(&log, store.clone());
        let overtake = async {
            successor.take_over(&log, &start).await.unwrap();
            successor.read(&log, 0, 1).await;
            successor.fail(&log, 2).await;
        };
        client.delay(write, overtake).await;

        let stored = successor.run.checkpoints.read(0).await.unwrap().unwrap();
        assert_eq!(
            stored.gaps.failed.iter().collect::<Vec<_>>(),
            ["f1"],
            "{delayed}"
        );
        assert_eq!(former.listener.keeper().unwrap().advance(0, 1), None);
        assert_eq!(successor.run.save(&[0]).await, Ok(()));
    }
}

#[tokio::test]
async fn a_stalled_takeover_does_not_erase_a_failure_that_the_owner_has_added_since_its_read() {
    let log = two_features();
    let store = &log.now.snapshots.store;
    let start = BTreeMap::from([(0, 0)]);
    let owner = member(&log, store.clone());
    owner.take_over(&log, &start).await.unwrap();
    let client = Arc::new(LimitedClient::of(store));
    let stalled = member(&log, client.clone());
    let taken = client
        .delay(stalled.take_over(&log, &start), owner.fail(&log, 1))
        .await;

    let stored = owner.run.checkpoints.read(0).await.unwrap().unwrap();
    assert_eq!(stored.gaps.failed.iter().collect::<Vec<_>>(), ["f0"]);
    assert_eq!(taken.unwrap_err().kind, FaultKind::Fenced);
}

#[tokio::test]
async fn an_offset_beyond_the_end_shows_lost_records_without_a_checkpoint() {
    for (beyond, gap) in [(0, None), (1, Some(CopyGap::LostRecords))] {
        let log = two_features();
        let end = log.now.span.offsets[&0].end;
        // The second member finds an offset within the log, so only the checkpoint can tell it.
        for next in [end + beyond, end] {
            let owner = member(&log, log.now.snapshots.store.clone());
            let start = BTreeMap::from([(0, next)]);
            owner.take_over(&log, &start).await.unwrap();
            assert_eq!(owner.run.gap(), gap, "at {next}");
            owner.release().await;
        }
    }
}

#[tokio::test]
async fn a_reader_of_a_plain_topic_replaces_an_offset_beyond_the_end() {
    let log = two_features();
    let store = LimitedClient::read_only(&log.now.snapshots.store);
    let mut reader = member(&log, Arc::new(store));
    let context = reader.run.context.clone();
    let checkpoints = reader.run.checkpoints.clone();
    reader.run = OrderedRun::new(context, checkpoints, GroupPast::default(), false);
    reader.listener = reader.run.watching(Arc::new(NoPrefilter), None);
    let start = BTreeMap::from([(0, 90)]);
    reader.take_over(&log, &start).await.unwrap();
    assert_eq!(reader.listener.keeper().unwrap().advance(0, 1), Some(1));
}

#[tokio::test]
async fn a_member_that_may_only_read_is_not_fenced_and_remembers_its_failures() {
    let log = two_features();
    let store = &log.now.snapshots.store;
    let read_only = Arc::new(LimitedClient::read_only(store));
    let inbox = Arc::default();
    let reader = HandlerMember::new(&log, read_only, &Arc::new(AreaSet::world()), &inbox);
    for next in [0, 1] {
        let start = BTreeMap::from([(0, next)]);
        member(&log, store.clone())
            .take_over(&log, &start)
            .await
            .unwrap();
        reader.take_over(&log, &start).await.unwrap();
        reader.fail(&log, next + 1).await;
        reader.release().await;
    }
    // The second takeover has remembered the first failure, and has repaired it.
    let delivered: Vec<_> = inbox
        .0
        .lock()
        .drain(..)
        .map(|change| change.feature_id)
        .collect();
    assert_eq!(delivered, ["f0"]);
    let checkpoint = reader.run.checkpoints.read(0).await.unwrap().unwrap();
    assert_eq!(checkpoint.gaps.failed.iter().collect::<Vec<_>>(), ["f1"]);
    assert_eq!(reader.run.halt(), None);
    assert!(matches!(
        reader.run.context.notices.all()[..],
        [Notice::UnnotedGroup { .. }]
    ));
}

/// A sink whose calls wait for a permit.
#[derive(Debug)]
struct SlowSink(tokio::sync::Semaphore);

#[async_trait::async_trait]
impl Sink for SlowSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.0.acquire().await.unwrap().forget();
        Ok(vec![Effect::Applied; batch.len()])
    }
}

#[tokio::test]
async fn a_call_that_outlasts_its_release_is_a_gap_only_if_another_member_has_begun() {
    for has_successor in [false, true] {
        let log = two_features();
        let store = &log.now.snapshots.store;
        let start = BTreeMap::from([(0, 0)]);
        let slow = member(&log, store.clone());
        slow.take_over(&log, &start).await.unwrap();
        let mut changes = slow.admit(&log, 0, 2).await;
        let later = Arc::new(changes.split_off(1));
        let gate = Arc::new(SlowSink(tokio::sync::Semaphore::new(0)));
        let sink = OrderedSink {
            run: Arc::clone(&slow.run),
            sink: gate.clone(),
        };

        let lose = async {
            slow.run.state.lock().revoked(0);
            assert!(slow.run.state.lock().has_revoked_call());
            slow.run.state.lock().released(0, Duration::ZERO);
            if has_successor {
                member(&log, store.clone())
                    .take_over(&log, &start)
                    .await
                    .unwrap();
            }
            gate.0.add_permits(2);
        };
        let (effects, ()) = tokio::join!(biased; sink.apply(Arc::new(changes)), lose);
        assert_eq!(effects.unwrap(), [Effect::Applied]);
        assert_eq!(sink.apply(later).await.unwrap(), [Effect::Stale]);

        let checked = slow.run.check_calls().await;
        assert_eq!(slow.gap(), has_successor.then_some(CopyGap::LateCalls));
        assert_eq!(
            checked.is_err_and(|fault| fault.detail.contains(r#"["f0"]"#)),
            has_successor
        );
        assert_eq!(slow.run.check_calls().await, Ok(()));
    }
}

#[tokio::test]
async fn calls_before_a_revocation_are_late_only_after_a_lost_session() {
    for (lost_since, gap) in [(0, None), (3_600, Some(CopyGap::LateCalls))] {
        let log = two_features();
        let store = &log.now.snapshots.store;
        let start = BTreeMap::from([(0, 0)]);
        let former = member(&log, store.clone());
        former.take_over(&log, &start).await.unwrap();
        former.read(&log, 0, 2).await;
        member(&log, store.clone())
            .take_over(&log, &start)
            .await
            .unwrap();
        former.run.release(0, Duration::from_secs(lost_since)).await;
        assert_eq!(former.gap(), gap);
    }
}

#[tokio::test]
async fn a_revoked_partition_commits_what_has_ended_unless_its_takeover_has_not() {
    let log = two_features();
    let owner = member(&log, log.now.snapshots.store.clone());
    let keeper = owner.listener.keeper().unwrap();
    owner
        .take_over(&log, &BTreeMap::from([(0, 0)]))
        .await
        .unwrap();
    keeper.end_calls(&[0], Duration::ZERO, Duration::ZERO);
    assert_eq!(keeper.advance(0, 1), Some(1));
    owner.release().await;

    keeper.start(0, 1);
    let (_, taken) = owner.run.state.lock().takeover_began();
    owner
        .run
        .acquire(&taken, &BTreeMap::new(), &log.now)
        .await
        .unwrap();
    keeper.end_calls(&[0], Duration::ZERO, Duration::ZERO);
    assert_eq!(keeper.advance(0, 2), None);
}
