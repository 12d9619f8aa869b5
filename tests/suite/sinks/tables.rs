//! Contract tests of the GeoPackage, PostGIS and line sinks, and tests of the features that only
//! one of them has.

use std::{future::ready, sync::Arc, time::Duration};

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::sink::{
    Change, ChangeKind, Effect, OnLeft, Sink,
    gpkg::GeoPackageSink,
    lines::LineSink,
    postgis::{PostgisHook, PostgisSink, tokio_postgres::Transaction},
};
use geoclaim_tests::{
    components::{Postgres, require},
    contract::{self, change, of_kind, with_body},
};

/// New database in the PostgreSQL cluster that the tests share.
struct Database {
    cluster: &'static Postgres,
    name: String,
}

impl Database {
    fn fresh() -> Option<Self> {
        let cluster = require("postgres", Postgres::shared())?;
        Some(Self {
            cluster,
            name: cluster.create_database().unwrap(),
        })
    }

    async fn sink(&self, consumer: &str) -> PostgisSink {
        PostgisSink::open(&self.cluster.url(&self.name), consumer)
            .await
            .unwrap()
    }

    fn query(&self, sql: &str) -> String {
        self.cluster.query(&self.name, sql).unwrap()
    }
}

async fn apply(sink: &dyn Sink, changes: Vec<Change>) -> Vec<Effect> {
    sink.apply(Arc::new(changes)).await.unwrap()
}

/// Expected result of the contract tests: the features in order, and the number of events in the
/// ledger. Two events remove a feature that the sink does not hold, and get no row.
const LEFT_BEHIND: (&str, usize) = ("f|{\"x\": 6}\ng|{\"x\": 4}\nh|{\"x\": 7}", 9 + 10 + 5);

#[tokio::test(flavor = "multi_thread")]
async fn a_geopackage_keeps_the_contract() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("f.gpkg");
    let open = || Arc::new(GeoPackageSink::open(&path, "c").unwrap()) as Arc<dyn Sink>;
    contract::sink(|| ready(open())).await;
    let connection = rusqlite::Connection::open(&path).unwrap();
    let text = |sql: &str| {
        connection
            .query_row(sql, [], |row| row.get::<_, String>(0))
            .unwrap()
    };
    let features = "SELECT group_concat(line, char(10)) FROM (SELECT feature_id || '|' || replace(properties, ':', ': ') AS line
      FROM features ORDER BY feature_id)";
    assert_eq!(text(features), LEFT_BEHIND.0);
    let events = text("SELECT count(*) || '' FROM geoclaim_ledger WHERE consumer = 'c'");
    assert_eq!(
        events,
        LEFT_BEHIND.1.to_string(),
        "the ledger has one row for each event, including stale events"
    );
    contract::one_of_many_again_and_again(&[open(), open(), open(), open()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lines_keep_the_contract_within_a_run() {
    contract::sink_within_a_run(&(Arc::new(LineSink::new(std::io::sink())) as Arc<dyn Sink>)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn postgis_keeps_the_contract() {
    let Some(database) = Database::fresh() else {
        return;
    };
    contract::sink(|| async { Arc::new(database.sink("c").await) as Arc<dyn Sink> }).await;
    assert_eq!(
        database.query("SELECT feature_id, properties FROM features ORDER BY feature_id"),
        LEFT_BEHIND.0
    );
    let events = database.query("SELECT count(*) FROM geoclaim_ledger WHERE consumer = 'c'");
    assert_eq!(
        events,
        LEFT_BEHIND.1.to_string(),
        "the ledger has one row for each event, including stale events"
    );
    let mut sinks: Vec<Arc<dyn Sink>> = Vec::new();
    for _ in 0..8 {
        sinks.push(Arc::new(database.sink("c").await));
    }
    contract::one_of_many_again_and_again(&sinks).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_sinks_create_the_tables_once_and_refuse_a_newer_schema() {
    let Some(database) = Database::fresh() else {
        return;
    };
    let url = database.cluster.url(&database.name);
    let opened = futures_util::future::join_all((0..8).map(|n| {
        let url = url.clone();
        tokio::spawn(async move { PostgisSink::open(&url, format!("c{n}")).await.map(drop) })
    }));
    opened
        .await
        .into_iter()
        .for_each(|opened| opened.unwrap().unwrap());
    assert_eq!(database.query("SELECT count(*) FROM geoclaim_schema"), "1");
    let kind = "SELECT type || ' ' || srid || ' ' || coord_dimension FROM geometry_columns
      WHERE f_table_name = 'features' AND f_geometry_column = 'geom'";
    assert_eq!(database.query(kind), "GEOMETRY 4326 2");
    assert_eq!(database.query("SELECT count(*) FROM pg_indexes WHERE tablename = 'features' AND indexdef LIKE '%gist%'"), "1");
    database.query("UPDATE geoclaim_schema SET version = 1000");
    let fault = PostgisSink::open(&url, "c").await.unwrap_err();
    assert!(
        fault.kind == FaultKind::Configuration && fault.to_string().contains("version 1000"),
        "{fault}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_share_a_database_and_none_undoes_what_another_holds() {
    let Some(database) = Database::fresh() else {
        return;
    };
    let north = database.sink("north").await;
    let south = database.sink("south").await.on_left(OnLeft::Mark);
    assert_eq!(
        apply(&north, vec![change("f", "e1", None, 1)]).await,
        [Effect::Applied]
    );
    assert_eq!(
        apply(&south, vec![change("f", "e1", None, 1)]).await,
        [Effect::Applied],
        "each consumer has its own ledger"
    );
    let leave = of_kind("f", "e2", None, ChangeKind::Leave);
    assert_eq!(apply(&north, vec![leave.clone()]).await, [Effect::Left]);
    assert_eq!(
        database.query("SELECT consumer, left_at IS NULL FROM features"),
        "south|t"
    );
    assert_eq!(apply(&south, vec![leave]).await, [Effect::Left]);
    assert_eq!(
        database.query("SELECT consumer, left_at IS NULL FROM features"),
        "south|f",
        "the feature is marked and not deleted"
    );
    assert_eq!(
        apply(&south, vec![of_kind("f", "e3", None, ChangeKind::Delete)]).await,
        [Effect::NotStored]
    );
    assert_eq!(
        database.query("SELECT count(*) FROM features"),
        "0",
        "a deleted feature is removed even if it was marked"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_postgis_cannot_hold_is_recorded_with_its_reason_and_the_others_stand() {
    let Some(database) = Database::fresh() else {
        return;
    };
    let sink = database.sink("c").await;
    // A constraint that the database owner added. Only the database can detect the violation.
    database
        .query("ALTER TABLE features ADD CONSTRAINT no_unwanted CHECK (feature_id <> 'unwanted')");
    let point = r#"{"type":"Point","coordinates":[1,2,3]}"#;
    let short_ring = r#"{"type":"Polygon","coordinates":[[[0,0],[1,0]]]}"#;
    let batch = vec![
        with_body("good", "g", None, r#"{"a":"\\u0000"}"#, point),
        with_body("ring", "r", None, "{}", short_ring),
        with_body("nul", "n", None, r#"{"a":"\u0000"}"#, point),
        with_body("unwanted", "x", None, "{}", point),
        with_body("also good", "o", None, "null", "null"),
    ];
    let effects = apply(&sink, batch.clone()).await;
    let rejected =
        |n: usize, why: &str| matches!(&effects[n], Effect::Rejected(told) if told.contains(why));
    assert!(rejected(3, "no_unwanted"), "{effects:?}");
    assert_eq!([0, 1, 2, 4].map(|n| &effects[n]), [&Effect::Applied; 4]);
    assert!(
        apply(&sink, batch)
            .await
            .iter()
            .all(|effect| *effect == Effect::Duplicate),
        "rejected events are recorded and not retried"
    );
    let z = "SELECT feature_id, ST_AsText(geom), ST_Z(geom_z) FROM features WHERE feature_id <> 'also good' ORDER BY feature_id";
    assert_eq!(
        database.query(z),
        "good|POINT(1 2)|3\nnul|POINT(1 2)|3\nring|POLYGON((0 0,1 0,0 0,0 0))|"
    );
    let nul = sink
        .apply(Arc::new(vec![with_body(
            "name\0", "e\0", None, "{}", point,
        )]))
        .await
        .unwrap_err();
    assert_eq!(
        nul.kind,
        FaultKind::Rejected,
        "one record must not stop the consumer: {nul}"
    );
    assert_eq!(
        database.query("SELECT string_agg(event_id, ',' ORDER BY event_id) FROM geoclaim_ledger WHERE outcome = 'rejected'"),
        "x"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feature_keeps_its_highest_version_when_a_state_without_one_follows() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("f.gpkg");
    let batch = || vec![change("v", "e1", Some(2), 1), change("v", "e2", None, 2)];
    assert_eq!(
        apply(&GeoPackageSink::open(&path, "c").unwrap(), batch()).await,
        vec![Effect::Applied, Effect::Applied]
    );
    let connection = rusqlite::Connection::open(&path).unwrap();
    let version: i64 = connection
        .query_row("SELECT version FROM features", [], |row| row.get(0))
        .unwrap();
    assert_eq!(version, 2);
    let Some(database) = Database::fresh() else {
        return;
    };
    assert_eq!(
        apply(&database.sink("c").await, batch()).await,
        vec![Effect::Applied, Effect::Applied]
    );
    assert_eq!(database.query("SELECT version FROM features"), "2");
}

/// Hook that records applied events in its own table and fails on the event `bad`.
#[derive(Debug)]
struct TallyHook;

#[async_trait::async_trait]
impl PostgisHook for TallyHook {
    async fn run(
        &self,
        transaction: &Transaction<'_>,
        batch: &[Change],
        effects: &[Effect],
    ) -> Result<(), Fault> {
        let refuse = |error| Fault::configuration(format!("{error}"));
        for (change, _) in batch
            .iter()
            .zip(effects)
            .filter(|(_, effect)| **effect == Effect::Applied)
        {
            transaction
                .execute("INSERT INTO tally VALUES ($1)", &[&change.event_id])
                .await
                .map_err(refuse)?;
        }
        if batch.iter().any(|change| change.event_id == "bad") {
            Err(Fault::unavailable("no"))
        } else {
            Ok(())
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_of_an_embedder_are_in_the_same_transaction() {
    let Some(database) = Database::fresh() else {
        return;
    };
    let sink = database
        .sink("c")
        .await
        .with_statements(Arc::new(TallyHook));
    database.query("CREATE TABLE tally (event text PRIMARY KEY)");
    let batch = || {
        vec![
            change("f", "e1", None, 1),
            change("f", "e1", None, 1),
            change("g", "e2", None, 1),
        ]
    };
    assert_eq!(
        apply(&sink, batch()).await,
        [Effect::Applied, Effect::Duplicate, Effect::Applied]
    );
    assert_eq!(
        apply(&sink, batch()).await,
        [Effect::Duplicate, Effect::Duplicate, Effect::Duplicate]
    );
    let refused = vec![change("h", "e3", None, 1), change("h", "bad", None, 1)];
    let fault = sink.apply(Arc::new(refused)).await.unwrap_err();
    assert_eq!(
        fault.to_string(),
        "no",
        "the fault must be that of the hook"
    );
    assert_eq!(
        database.query("SELECT string_agg(event, ',' ORDER BY event) FROM tally"),
        "e1,e2"
    );
    assert_eq!(
        database.query("SELECT count(*) FROM features WHERE feature_id = 'h'"),
        "0"
    );
    assert_eq!(database.query("SELECT count(*) FROM geoclaim_ledger"), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_applied_completely_after_the_database_ended_its_connection() {
    let Some(database) = Database::fresh() else {
        return;
    };
    let sink = database.sink("c").await;
    apply(&sink, vec![change("f", "e1", None, 1)]).await;
    let end = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
      WHERE datname = current_database() AND application_name = 'geoclaim'";
    assert_eq!(database.query(end), "1");
    let fault = loop {
        match sink.apply(Arc::new(vec![change("g", "e2", None, 2)])).await {
            Ok(effects) => break effects,
            Err(fault) => assert_eq!(fault.kind, FaultKind::Unavailable, "{fault}"),
        }
    };
    assert_eq!(fault, [Effect::Applied]);
    assert_eq!(database.query("SELECT count(*) FROM features"), "2");
}

/// Checks that `forget` deletes only old events of this consumer, at most three per call. A feature
/// keeps its version after its events are deleted.
async fn forgets(sink: &dyn Sink, other: &dyn Sink, age: impl Fn()) {
    apply(other, vec![change("o", "other", None, 1)]).await;
    apply(
        sink,
        (0..5)
            .map(|n| change(&format!("f{n}"), &format!("e{n}"), Some(1), 1))
            .collect(),
    )
    .await;
    age();
    apply(sink, vec![change("young", "young", None, 1)]).await;
    let week = Duration::from_secs(7 * 86_400);
    assert_eq!(
        [
            sink.forget(week, 3).await.unwrap(),
            sink.forget(week, 3).await.unwrap()
        ],
        [3, 2]
    );
    assert_eq!(sink.forget(week, 3).await.unwrap(), 0);
    assert_eq!(
        apply(sink, vec![change("young", "young", None, 1)]).await,
        [Effect::Duplicate]
    );
    assert_eq!(
        apply(sink, vec![change("f1", "e1", Some(1), 1)]).await,
        [Effect::Duplicate],
        "the last event of the feature is still known"
    );
    assert_eq!(
        apply(sink, vec![change("f1", "earlier", Some(1), 1)]).await,
        [Effect::Stale],
        "the version of the feature is still known"
    );
    assert_eq!(
        apply(other, vec![change("o", "other", None, 1)]).await,
        [Effect::Duplicate]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn old_events_of_the_ledger_are_forgotten_when_they_may_be() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("f.gpkg");
    let open = |consumer: &str| GeoPackageSink::open(&path, consumer).unwrap();
    let age = || {
        let connection = rusqlite::Connection::open(&path).unwrap();
        connection
            .execute(
                "UPDATE geoclaim_ledger SET recorded_at = '2001-01-01T00:00:00.000Z'",
                [],
            )
            .unwrap();
    };
    forgets(&open("c"), &open("other"), age).await;
    let Some(database) = Database::fresh() else {
        return;
    };
    let age = || drop(database.query("UPDATE geoclaim_ledger SET recorded_at = '2001-01-01'"));
    forgets(
        &database.sink("c").await,
        &database.sink("other").await,
        age,
    )
    .await;
}
