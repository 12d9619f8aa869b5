//! What GeoPackage and PostGIS remember of a feature, and when they forget it.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Envelope, FaultKind, Timestamp,
    order::{Arrival, FeatureHistory, REMOVALS_KEPT},
};
use geoclaim_consumer::sink::{
    Bookkeeping, Change, ChangeKind, Effect, MatchedEnvelope, OnLeft, Sink,
};
use geoclaim_tests::contract::{change, of_kind};

use super::databases::{SinkDatabase, for_both};

for_both!(
    an_earlier_event_is_a_duplicate_without_the_ledger,
    a_loaded_feature_gets_its_history,
    removals_are_forgotten_after_their_time,
    removals_are_forgotten_in_all_pages,
);

async fn apply(sink: &dyn Sink, changes: impl Into<Vec<Change>>) -> Vec<Effect> {
    sink.apply(Arc::new(changes.into())).await.unwrap()
}

fn bookkeeping(sink: &dyn Sink) -> &dyn Bookkeeping {
    sink.replica().unwrap().bookkeeping().unwrap()
}

fn history(events: &[(&str, Option<i64>)]) -> FeatureHistory {
    let next = |before: Option<FeatureHistory>, (event, version): &(&str, _)| {
        let winner = Arrival::new(event, *version);
        Some(FeatureHistory::after(before.as_ref(), winner))
    };
    events.iter().fold(None, next).unwrap()
}

const ROWS: &str = "SELECT feature_id, x FROM features ORDER BY 1";

async fn an_earlier_event_is_a_duplicate_without_the_ledger(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let event = |x: i32| change("f", &x.to_string(), None, x);
    apply(&*sink, [event(1), event(2)]).await;
    apply(&*sink, [event(3)]).await;
    database.query("DELETE FROM geoclaim_ledger");
    let state = event(1).state().unwrap().clone();
    let matched = |event_id| MatchedEnvelope {
        envelope: Envelope::deleted("f", event_id),
        crs: state.crs,
        areas: state.area_set.clone(),
        near_areas: None,
    };
    let applied = sink.has_applied(Arc::new(vec![matched("1"), matched("4")]));
    assert_eq!(applied.await.unwrap(), [true, false]);
    let effects = apply(&*sink, [event(1), event(2)]).await;
    assert_eq!(effects, [Effect::Duplicate, Effect::Duplicate]);
    assert_eq!(database.query(ROWS), "f|3");
}

async fn a_loaded_feature_gets_its_history(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let replica = sink.replica().unwrap();
    let loaded = ["f", "g"].map(|id| change(id, "b", None, 2));
    replica.overrule(Arc::new(loaded.into())).await.unwrap();
    let known = history(&[("a", Some(5)), ("b", None)]);
    let histories = vec![
        ("f".into(), known.clone()),
        ("g".into(), history(&[("a", Some(5)), ("c", None)])),
        ("unknown".into(), known.clone()),
    ];
    let remember = || bookkeeping(&*sink).remember(histories.clone());
    remember().await.unwrap();
    database.query("UPDATE features SET event_id = 'by hand' WHERE feature_id = 'g'");
    let entries = replica.entries(None, 10).await.unwrap().into_iter();
    let entries = Vec::from_iter(entries.map(|it| (it.row_event_id.unwrap(), it.history.unwrap())));
    let plain = history(&[("b", None)]);
    assert_eq!(entries, [("b".into(), known), ("by hand".into(), plain)]);
    let late = [change("f", "a", None, 1), change("f", "c", Some(4), 3)];
    assert_eq!(
        apply(&*sink, late).await,
        [Effect::Duplicate, Effect::Stale]
    );
    assert_eq!(database.query(ROWS), "f|2\ng|2");
    replica.bind(1, 1);
    assert_eq!(remember().await.unwrap_err().kind, FaultKind::Fenced);
}

async fn removals_are_forgotten_after_their_time(database: SinkDatabase) {
    let sink = database.open("c", OnLeft::Mark).await.unwrap();
    let at = |millis, mut change: Change| {
        change.position.timestamp = Some(Timestamp::from_millis(millis));
        change
    };
    let ids = ["held", "marked", "old", "recent"];
    apply(&*sink, ids.map(|id| at(0, change(id, "1", Some(3), 1)))).await;
    let removals = [
        at(1, of_kind("marked", "2", None, ChangeKind::Leave)),
        at(1, of_kind("old", "2", None, ChangeKind::Delete)),
        at(2, of_kind("recent", "2", None, ChangeKind::Delete)),
    ];
    apply(&*sink, removals).await;
    let now = (REMOVALS_KEPT + Duration::from_millis(2)).as_millis();
    let now = Timestamp::from_millis(now.try_into().unwrap());
    bookkeeping(&*sink).forget_removed(now).await.unwrap();
    apply(&*sink, ids.map(|id| at(3, change(id, "3", Some(1), 9)))).await;
    assert_eq!(database.query(ROWS), "held|1\nmarked|1\nold|9");
}

async fn removals_are_forgotten_in_all_pages(database: SinkDatabase) {
    let sink = database.sink("c").await;
    let ids = Vec::from_iter((0..4_500).map(|number| format!("f{number:04}")));
    let upserts = ids.iter().map(|id| change(id, "1", None, 1));
    apply(&*sink, Vec::from_iter(upserts)).await;
    let deleted = ids.iter().filter(|id| !id.ends_with('7'));
    let deletions = deleted.map(|id| of_kind(id, "2", None, ChangeKind::Delete));
    apply(&*sink, Vec::from_iter(deletions)).await;
    database.query("UPDATE geoclaim_features SET record_time = 0");
    let count = || database.query("SELECT count(*) FROM geoclaim_features");
    assert_eq!(count(), "4500");
    let now = Timestamp::from_millis(0).after(2 * REMOVALS_KEPT);
    bookkeeping(&*sink).forget_removed(now).await.unwrap();
    assert_eq!(count(), "450");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_restored_alone_has_another_identity() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let sink = database.layer("maps.roads").await.unwrap();
    let identity = async || bookkeeping(&*sink).table_identity().await.unwrap();
    let mut last = identity().await;
    apply(&*sink, [change("f", "e", None, 1)]).await;
    assert_eq!(identity().await, last);
    for restore in [
        "TRUNCATE maps.roads",
        "DROP TABLE maps.roads; CREATE TABLE maps.roads ()",
    ] {
        database.query(restore);
        let before = std::mem::replace(&mut last, identity().await);
        assert_ne!(before, last, "{restore}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn features_from_the_dump_of_another_cluster_are_listed_once() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let sink = database.sink("c").await;
    apply(&*sink, [change("restored", "e", None, 1)]).await;
    // A dump has the transaction numbers of its cluster.
    database.query("UPDATE geoclaim_features SET entered = '4000000000'");
    let sink = database.sink("c").await;
    let first = sink.features(0).await.unwrap();
    assert_eq!(first.len(), 1);
    apply(&*sink, [change("new", "e", None, 1)]).await;
    let has = sink.features(first.cursor).await.unwrap().into_test();
    assert_eq!([has("restored"), has("new")], [false, true]);
}
