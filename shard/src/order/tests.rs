//! Tests of the fence, which need one exact order of events. `shard/src/tests` has whole jobs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault, FaultKind, Timestamp,
    envelope::Identity,
    store::Store,
    stream::{Decision, Prefilter, RecordView},
};
use geoclaim_consumer::{
    Admission, Consumer, OrderingFilter as _, StateRow, SubmittedRecord,
    areas::AreaSet,
    sink::{Change, Effect, Sink},
};
use object_store::memory::InMemory;
use parking_lot::Mutex;

use super::{sink::OrderedSink, *};
use crate::{
    CopyGap, Notice, StateProgress,
    base::selection::Selection,
    copy::CopyContext,
    notice::NoticeList,
    parts::{BodyDigests, FeatureRow},
    state::CurrentState,
    stored_json::tests::LimitedClient,
    tests::{Client, Event, SharedWorld, World},
};

/// A sink that keeps what it gets.
#[derive(Debug, Default)]
struct Inbox(Mutex<Vec<Change>>);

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

/// A topic whose only partition has the features `f0` and `f1`.
struct TwoFeatures {
    world: SharedWorld,
    store: Store,
    now: CurrentState,
    rows: Vec<FeatureRow>,
}

async fn two_features() -> TwoFeatures {
    let world = World::new(0, 1);
    let store: Store = Arc::new(InMemory::new());
    let connection = Client::new(&world).connection(store.clone());
    connection.snapshot().await.unwrap();

    let mut rows = Vec::new();
    for feature in 0..2 {
        let event = Event {
            feature,
            longitude: Some(0),
            version: None,
        };
        let record = world
            .lock()
            .append(event.record(feature), Timestamp::from_millis(0));
        rows.extend(FeatureRow::of_record(
            "log",
            record,
            BodyDigests::Skipped,
            |_| true,
        ));
    }
    TwoFeatures {
        now: CurrentState::find(&connection, &store).await.unwrap(),
        world,
        store,
        rows,
    }
}

/// A member of a group. The test calls its real [`OrderedRun`] as the source and the engine do.
struct HandlerMember {
    run: Arc<OrderedRun>,
    listener: Arc<dyn Prefilter>,
    inbox: Arc<Inbox>,
}

fn member(log: &TwoFeatures, store: Store) -> HandlerMember {
    let inbox = Arc::new(Inbox::default());
    let context = CopyContext {
        connection: Client::new(&log.world).connection(store.clone()),
        engine: Consumer::builder(store.clone(), Inbox::default()),
        store,
        sink: inbox.clone(),
        calls: None,
        selection: Selection {
            areas: Arc::new(AreaSet::world()),
            clip_bytes: None,
            keeps_systems: false,
        },
        marks: false,
        // The takeover then passes on the failed features itself.
        has_end: true,
        counters: Arc::default(),
        progress: StateProgress::default(),
        notices: NoticeList::new(Arc::new(|_| {})),
    };
    let checkpoints = CheckpointStore::new(&context, &log.now, "group", true);
    let run = OrderedRun::new(context, Arc::new(checkpoints), GroupPast::default(), true);
    HandlerMember {
        listener: run.watching(Arc::new(NoPrefilter), None),
        run,
        inbox,
    }
}

impl HandlerMember {
    /// Takes the partition over at the offset of the group.
    async fn take_over(&self, committed: i64) -> Result<(), Fault> {
        self.listener.keeper().unwrap().start(0, committed);
        self.run.take_over(&mut BTreeMap::new()).await
    }

    fn gap(&self) -> Option<CopyGap> {
        self.run.gap()
    }

    /// Passes on the records before an offset, as one batch.
    async fn read(&self, log: &TwoFeatures, end: i64) {
        let changes = self.admit(log, end);
        OrderedSink::of(&self.run)
            .apply(Arc::new(changes))
            .await
            .unwrap();
        assert_eq!(self.listener.keeper().unwrap().advance(0, end), Some(end));
    }

    /// Lets the records before an offset become dead letters.
    async fn fail(&self, log: &TwoFeatures, end: i64) {
        for change in self.admit(log, end) {
            self.run.note_failure(&change.feature_id).await;
        }
    }

    fn admit(&self, log: &TwoFeatures, end: i64) -> Vec<Change> {
        let mut changes = Vec::new();
        for row in &log.rows[self.run.reached()[&0] as usize..end as usize] {
            let record = SubmittedRecord {
                identity: Identity {
                    feature_id: row.entry.feature_id.as_bytes(),
                    event_id: row.entry.event_id.as_bytes(),
                    version: None,
                },
                position: row.entry.position,
                is_near: true,
                is_deletion: false,
                is_listed: false,
            };
            assert_eq!(self.run.judge(&record, None), Ok(Admission::Passes));
            let areas = &self.run.context.selection.areas;
            changes.extend(StateRow::examine(&row.envelope, record.position, areas));
        }
        changes
    }

    async fn release(&self) {
        self.run.close().await;
    }
}

#[tokio::test]
async fn no_delayed_write_of_a_former_owner_replaces_the_checkpoint_of_its_successor() {
    for delayed in ["failure", "release", "takeover"] {
        let log = two_features().await;
        let store = &log.store;
        let client = Arc::new(LimitedClient::of(store));
        let former = member(&log, client.clone());
        former.take_over(0).await.unwrap();
        let write = async {
            match delayed {
                "failure" => former.fail(&log, 1).await,
                "release" => former.release().await,
                _ => assert_eq!(
                    former.take_over(0).await.unwrap_err().kind,
                    FaultKind::Fenced
                ),
            }
        };
        let successor = member(&log, store.clone());
        let overtake = async {
            successor.take_over(0).await.unwrap();
            successor.read(&log, 1).await;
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
    let log = two_features().await;
    let store = &log.store;
    let owner = member(&log, store.clone());
    owner.take_over(0).await.unwrap();
    let client = Arc::new(LimitedClient::of(store));
    let stalled = member(&log, client.clone());
    let taken = client
        .delay(stalled.take_over(0), owner.fail(&log, 1))
        .await;

    let stored = owner.run.checkpoints.read(0).await.unwrap().unwrap();
    assert_eq!(stored.gaps.failed.iter().collect::<Vec<_>>(), ["f0"]);
    assert_eq!(taken.unwrap_err().kind, FaultKind::Fenced);
}

#[tokio::test]
async fn an_offset_beyond_the_end_shows_lost_records_without_a_checkpoint() {
    for (beyond, gap) in [(0, None), (1, Some(CopyGap::LostRecords))] {
        let log = two_features().await;
        let end = log.now.span.offsets[&0].end;
        // The second member finds an offset within the log, so only the checkpoint can tell it.
        for next in [end + beyond, end] {
            let owner = member(&log, log.store.clone());
            owner.take_over(next).await.unwrap();
            assert_eq!(owner.run.gap(), gap, "at {next}");
            owner.release().await;
        }
    }
}

#[tokio::test]
async fn a_reader_of_a_plain_topic_replaces_an_offset_beyond_the_end() {
    let log = two_features().await;
    let store = LimitedClient::read_only(&log.store);
    let mut reader = member(&log, Arc::new(store));
    let context = reader.run.context.clone();
    let checkpoints = reader.run.checkpoints.clone();
    reader.run = OrderedRun::new(context, checkpoints, GroupPast::default(), false);
    reader.listener = reader.run.watching(Arc::new(NoPrefilter), None);
    reader.take_over(90).await.unwrap();
    assert_eq!(reader.listener.keeper().unwrap().advance(0, 1), Some(1));
}

#[tokio::test]
async fn a_member_that_may_only_read_is_not_fenced_and_remembers_its_failures() {
    let log = two_features().await;
    let store = &log.store;
    let read_only = Arc::new(LimitedClient::read_only(store));
    let reader = member(&log, read_only);
    for next in [0, 1] {
        member(&log, store.clone()).take_over(next).await.unwrap();
        reader.take_over(next).await.unwrap();
        reader.fail(&log, next + 1).await;
        reader.release().await;
    }
    // The second takeover has remembered the first failure, and has repaired it.
    let delivered: Vec<_> = reader
        .inbox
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
        let log = two_features().await;
        let store = &log.store;
        let slow = member(&log, store.clone());
        slow.take_over(0).await.unwrap();
        let mut changes = slow.admit(&log, 2);
        let later = Arc::new(changes.split_off(1));
        let slow_sink = Arc::new(SlowSink(tokio::sync::Semaphore::new(0)));
        let sink = OrderedSink {
            sink: slow_sink.clone(),
            ..OrderedSink::of(&slow.run)
        };

        let lose = async {
            slow.run.state.lock().revoked(0);
            assert!(slow.run.state.lock().has_revoked_call());
            slow.run.state.lock().released(0, Duration::ZERO);
            if has_successor {
                member(&log, store.clone()).take_over(0).await.unwrap();
            }
            slow_sink.0.add_permits(2);
        };
        let (effects, ()) = tokio::join!(biased; sink.apply(Arc::new(changes)), lose);
        assert_eq!(effects.unwrap(), [Effect::Applied]);
        assert_eq!(sink.apply(later).await.unwrap(), [Effect::Stale]);

        let checked = slow.run.check_calls().await;
        assert_eq!(slow.gap(), has_successor.then_some(CopyGap::LateCalls));
        assert_eq!(
            checked.is_err_and(|fault| fault.to_string().contains(r#"["f0"]"#)),
            has_successor
        );
        assert_eq!(slow.run.check_calls().await, Ok(()));
    }
}

#[tokio::test]
async fn calls_before_a_revocation_are_late_only_after_a_lost_session() {
    for (lost_since, gap) in [(0, None), (3_600, Some(CopyGap::LateCalls))] {
        let log = two_features().await;
        let store = &log.store;
        let former = member(&log, store.clone());
        former.take_over(0).await.unwrap();
        former.read(&log, 2).await;
        member(&log, store.clone()).take_over(0).await.unwrap();
        former.run.release(0, Duration::from_secs(lost_since)).await;
        assert_eq!(former.gap(), gap);
        let stored = former.run.checkpoints.read(0).await.unwrap().unwrap();
        assert_eq!(stored.gaps.failed.len(), if gap.is_some() { 2 } else { 0 });

        former.listener.keeper().unwrap().joined();
        assert_eq!(former.gap(), None);
    }
}

#[tokio::test]
async fn a_revoked_partition_commits_what_has_ended_unless_its_takeover_has_not() {
    let log = two_features().await;
    let owner = member(&log, log.store.clone());
    let keeper = owner.listener.keeper().unwrap();
    owner.take_over(0).await.unwrap();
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

#[tokio::test]
async fn a_member_whose_late_calls_the_store_refuses_stays_incomplete() {
    let log = two_features().await;
    let former = member(&log, Arc::new(LimitedClient::read_only(&log.store)));
    former.take_over(0).await.unwrap();
    former.read(&log, 2).await;
    member(&log, log.store.clone()).take_over(0).await.unwrap();

    former.run.release(0, Duration::from_secs(3_600)).await;
    let keeper = former.listener.keeper().unwrap();
    assert!(!keeper.delays_joining());
    keeper.joined();
    assert_eq!(former.gap(), Some(CopyGap::LateCalls));
}
