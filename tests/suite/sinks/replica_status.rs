//! Status, fence and entries of the GeoPackage and PostGIS replicas.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Envelope, Fault, FaultKind, limits};
use geoclaim_consumer::sink::{
    Bookmark, BookmarkMove, Change, ChangeKind, CopyPhase, CopyStatus, Effect, MatchedEnvelope,
    OnLeft, Replica, Sink,
    postgis::{PostgisHook, PostgisSink, tokio_postgres::Transaction},
};
use geoclaim_tests::contract::{change, of_kind, with_body};
use tokio::sync::Barrier;

use super::databases::{SinkDatabase, for_both};
use crate::support::site::wait_until;

for_both!(
    a_status_is_replaced_only_if_it_is_the_expected_one,
    another_token_fences_all_writes,
    a_rejection_makes_only_a_current_copy_doubtful,
    entries_list_rows_and_last_changes_in_byte_order,
    other_writers_of_the_same_rows_are_noticed,
    the_last_event_stays_a_duplicate_after_the_ledger_forgets_it,
);

const DATASET: i64 = -7;

fn status(phase: CopyPhase, token: i64) -> CopyStatus {
    CopyStatus::new(phase, token, 3, "basis".into())
}

/// Stores a status, whatever the stored one is.
async fn set(replica: &dyn Replica, dataset: i64, new: CopyStatus) {
    let old = replica.status(dataset).await.unwrap();
    assert!(
        replica
            .replace_status(dataset, old, new, None)
            .await
            .unwrap()
    );
}

async fn apply(sink: &dyn Sink, changes: Vec<Change>) -> Vec<Effect> {
    sink.apply(Arc::new(changes)).await.unwrap()
}

async fn bookmark(sink: &dyn Sink, topic: &str) -> bool {
    let moves = vec![BookmarkMove::new(Bookmark::new(0, 0, 5, 1), 0)];
    sink.move_bookmarks(topic, moves).await.unwrap()
}

/// Returns a change that both sinks reject.
fn too_large(feature: &str, event: &str) -> Change {
    let properties = format!(r#"{{"a":"{}"}}"#, "x".repeat(limits::PROPERTIES_BYTES));
    with_body(feature, event, None, &properties, "null")
}

async fn a_status_is_replaced_only_if_it_is_the_expected_one(database: SinkDatabase) {
    let (sink, other) = (database.sink("c").await, database.sink("other").await);
    for sink in [&*sink, &*other] {
        assert!(bookmark(sink, "t").await && bookmark(sink, "u").await);
        sink.store_discarded(vec![1], 100).await.unwrap();
    }
    let kept = async |sink: &dyn Sink| {
        let count = async |topic| sink.bookmarks(topic).await.unwrap().unwrap().len();
        [
            count("t").await,
            count("u").await,
            sink.load_discarded().await.unwrap().len(),
        ]
    };
    let replica = sink.replica().unwrap();
    let (first, second) = (status(CopyPhase::Current, 1), status(CopyPhase::Loading, 2));
    let replace = async |old: Option<&CopyStatus>, new: &CopyStatus, forgets: Option<&str>| {
        let replaced =
            replica.replace_status(DATASET, old.cloned(), new.clone(), forgets.map(Into::into));
        replaced.await.unwrap()
    };
    assert!(!replace(Some(&first), &second, None).await);
    assert!(replace(None, &first, None).await);
    let beaten = CopyStatus::new(CopyPhase::Current, 1, 4, "basis".into());
    for old in [None, Some(&beaten)] {
        assert!(!replace(old, &second, Some("t")).await);
    }
    assert_eq!(kept(&*sink).await, [1, 1, 1]);
    assert!(replace(Some(&first), &second, Some("t")).await);
    assert_eq!(
        [kept(&*sink).await, kept(&*other).await],
        [[0, 1, 0], [1, 1, 1]]
    );
    assert_eq!(replica.status(DATASET).await.unwrap(), Some(second));
    assert_eq!(replica.status(1).await.unwrap(), None);
    assert_eq!(
        other.replica().unwrap().status(DATASET).await.unwrap(),
        None
    );
}

async fn another_token_fences_all_writes(database: SinkDatabase) {
    let (sink, loader) = (database.sink("c").await, database.sink("c").await);
    let replica = sink.replica().unwrap();
    let is_fenced = async || {
        let batch = Arc::new(vec![change("late", "late", None, 1)]);
        for written in [
            sink.apply(batch.clone()).await,
            replica.overrule(batch).await,
        ] {
            assert_eq!(written.unwrap_err().kind, FaultKind::Fenced);
        }
        assert!(!bookmark(&*sink, "late").await);
    };
    replica.bind(DATASET, 1);
    is_fenced().await;
    set(replica, DATASET, status(CopyPhase::Current, 1)).await;
    assert_eq!(
        apply(&*sink, vec![change("f", "e", None, 1)]).await,
        [Effect::Applied]
    );
    assert!(bookmark(&*sink, "t").await);
    set(
        loader.replica().unwrap(),
        DATASET,
        status(CopyPhase::Loading, 2),
    )
    .await;
    is_fenced().await;
    for table in ["features", "geoclaim_features", "geoclaim_ledger"] {
        assert_eq!(
            database.query(&format!("SELECT feature_id FROM {table}")),
            "f"
        );
    }
    assert_eq!(database.query("SELECT topic FROM geoclaim_bookmarks"), "t");
    let unbound = apply(&*loader, vec![change("g", "e", None, 1)]).await;
    assert_eq!(unbound, [Effect::Applied]);
}

async fn a_rejection_makes_only_a_current_copy_doubtful(database: SinkDatabase) {
    use CopyPhase::{Current, Doubtful, Loading};
    let sink = database.sink("c").await;
    let replica = sink.replica().unwrap();
    replica.bind(DATASET, 1);
    let cases = [
        (Current, change("f", "fine", None, 1), Current),
        (Loading, too_large("f", "a"), Loading),
        (Current, too_large("f", "b"), Doubtful),
    ];
    for (before, change, after) in cases {
        set(replica, DATASET, status(before, 1)).await;
        apply(&*sink, vec![change]).await;
        assert_eq!(
            replica.status(DATASET).await.unwrap(),
            Some(status(after, 1))
        );
    }
}

async fn entries_list_rows_and_last_changes_in_byte_order(database: SinkDatabase) {
    let sink = database.open("c", OnLeft::Mark).await.unwrap();
    let replica = sink.replica().unwrap();
    let ids = ["B", "a", "by hand", "marked", "no row", "é"];
    apply(&*sink, ids.map(|id| change(id, "1", None, 1)).into()).await;
    set(replica, DATASET, status(CopyPhase::Current, 1)).await;
    replica.bind(DATASET, 1);
    let gone = |id, kind| of_kind(id, "2", None, kind);
    let changes = vec![
        gone("a", ChangeKind::Delete),
        gone("marked", ChangeKind::Leave),
        too_large("c", "2"),
    ];
    apply(&*sink, changes).await;
    database.query("DELETE FROM features WHERE feature_id = 'no row'");
    database.query("DELETE FROM geoclaim_features WHERE feature_id = 'by hand'");
    if database.is_postgis() {
        apply(
            &*database.sink("other").await,
            vec![change("other", "1", None, 1)],
        )
        .await;
    }
    let expected = [
        r#"B Some("1") true None true false"#,
        r#"a Some("2") false Some(-7) false false"#,
        r#"by hand None false None true false"#,
        r#"marked Some("2") false Some(-7) true true"#,
        r#"no row Some("1") true None false false"#,
        r#"é Some("1") true None true false"#,
    ];
    for most in [1, 2, 4, 100] {
        let mut after = None;
        for expected in expected.chunks(most as usize).chain([&[][..]]) {
            let page = replica.entries(after, most).await.unwrap();
            let lines = page.iter().map(|entry| {
                format!(
                    "{} {:?} {} {:?} {} {}",
                    entry.feature_id,
                    entry.event_id,
                    entry.is_held,
                    entry.dataset,
                    entry.has_row,
                    entry.is_marked
                )
            });
            assert_eq!(lines.collect::<Vec<_>>(), expected);
            after = page.last().map(|entry| entry.feature_id.clone());
        }
    }
}

async fn other_writers_of_the_same_rows_are_noticed(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let replica = sink.replica().unwrap();
    apply(&*sink, vec![change("f", "e", None, 1)]).await;
    set(replica, DATASET, status(CopyPhase::Current, 1)).await;
    assert!(!replica.is_shared(DATASET).await.unwrap());
    assert!(replica.is_shared(1).await.unwrap());
    let other = database.sink("other").await;
    let effects = apply(&*other, vec![change("f", "e", None, 1)]).await;
    assert_eq!(
        effects,
        [Effect::Applied],
        "the event is new to this consumer"
    );
    set(other.replica().unwrap(), 1, status(CopyPhase::Current, 1)).await;
    assert_eq!(replica.copies().await.unwrap().len(), 2);
    let is_shared = replica.is_shared(DATASET).await.unwrap();
    assert_eq!(is_shared, !database.is_postgis());
}

async fn the_last_event_stays_a_duplicate_after_the_ledger_forgets_it(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let near_areas = Some(Default::default());
    let changes = || {
        let changes = [change("f", "e", None, 1), change("g", "e", Some(1), 1)];
        Vec::from(changes.map(|change| Change {
            near_areas,
            ..change
        }))
    };
    apply(&*sink, changes()).await;
    database.query("UPDATE geoclaim_ledger SET recorded_at = '2001-01-01T00:00:00.000Z'");
    assert_eq!(sink.forget(Duration::from_secs(1), 10).await.unwrap(), 2);
    let state = changes().remove(0).state().unwrap().clone();
    let event = |event_id: &str| MatchedEnvelope {
        envelope: Envelope::deleted("f", event_id),
        crs: state.crs,
        areas: state.area_set.clone(),
        near_areas,
    };
    let events = Arc::new(vec![event("e"), event("new")]);
    assert_eq!(sink.has_applied(events).await.unwrap(), [true, false]);
    assert_eq!(
        apply(&*sink, changes()).await,
        [Effect::Duplicate, Effect::Duplicate]
    );
}

/// Keeps transactions open until the test has met them twice.
#[derive(Debug)]
struct Meeting(Barrier);

#[async_trait::async_trait]
impl PostgisHook for Meeting {
    async fn run(&self, _: &Transaction<'_>, _: &[Change], _: &[Effect]) -> Result<(), Fault> {
        self.0.wait().await;
        self.0.wait().await;
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_token_waits_for_two_members_that_both_doubt_the_copy() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let loader = database.sink("c").await;
    let current = status(CopyPhase::Current, 1);
    set(loader.replica().unwrap(), DATASET, current.clone()).await;
    let meeting = Arc::new(Meeting(Barrier::new(3)));
    let mut members = Vec::new();
    for id in ["f", "g"] {
        let sink = PostgisSink::open(&database.url(), "c").await.unwrap();
        let sink = sink.with_statements(meeting.clone());
        sink.bind(DATASET, 1);
        let point = r#"{"type":"Point","coordinates":[1,2]}"#;
        let too_large = format!(r#"{{"name":"{}"}}"#, "x".repeat(8 << 20));
        let batch = vec![with_body(id, "e", None, &too_large, point)];
        members.push(tokio::spawn(async move { apply(&sink, batch).await }));
    }
    meeting.0.wait().await;
    let replace = tokio::spawn(async move {
        let (replica, new) = (loader.replica().unwrap(), status(CopyPhase::Loading, 2));
        replica
            .replace_status(DATASET, Some(current), new, None)
            .await
    });
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    wait_until("the new token waits for a lock", || {
        assert!(
            !replace.is_finished(),
            "the status changed under two writers"
        );
        database.query(waiting) != "0"
    });
    meeting.0.wait().await;
    for member in members {
        assert!(matches!(member.await.unwrap()[..], [Effect::Rejected(_)]));
    }
    assert!(!replace.await.unwrap().unwrap());
    assert_eq!(
        database.query("SELECT phase FROM geoclaim_copies"),
        "doubtful"
    );
}
