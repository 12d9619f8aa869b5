//! The bulk path of a load: it leaves the rows of the usual path, and builds the spatial index at its end.

use std::{process::Command, sync::Arc};

use geoclaim::sink::SinkUrl;
use geoclaim_common::Timestamp;
use geoclaim_consumer::{
    ledger::LedgerKey,
    sink::{Change, ChangeKind, CopyPhase, CopyStatus, Effect, Sink},
};
use geoclaim_tests::{
    components::{Unavailable, require, workspace},
    contract::{change, of_kind, with_body},
    random::Random,
};

use super::databases::{SinkDatabase, for_both};

for_both!(
    a_load_leaves_the_rows_that_events_leave,
    a_large_batch_leaves_what_small_ones_leave,
    a_loaded_event_stays_recorded_after_the_next_one,
    the_index_is_built_after_a_load_also_after_a_killed_one,
);

async fn overrule(sink: &dyn Sink, batch: &[Change]) -> Vec<Effect> {
    let replica = sink.replica().unwrap();
    replica.overrule(Arc::new(batch.into())).await.unwrap()
}

async fn apply(sink: &dyn Sink, batch: &[Change]) -> Vec<Effect> {
    sink.apply(Arc::new(batch.into())).await.unwrap()
}

/// Gives the sink a copy in this phase, and binds it.
async fn enter(sink: &dyn Sink, phase: CopyPhase) {
    let replica = sink.replica().unwrap();
    let (old, new) = (
        replica.status(1).await,
        CopyStatus::new(phase, 7, 0, String::new()),
    );
    assert!(
        replica
            .replace_status(1, old.unwrap(), new, None)
            .await
            .unwrap()
    );
    replica.bind(1, 7);
}

fn square(id: &str, event: &str, [x, y]: [f64; 2]) -> Change {
    let (east, north) = (x + 0.01, y + 0.01);
    let ring = format!("[[{x},{y}],[{east},{y}],[{east},{north}],[{x},{y}]]");
    let polygon = format!(r#"{{"type":"Polygon","coordinates":[{ring}]}}"#);
    with_body(id, event, None, "{}", &polygon)
}

/// Returns features whose columns and types change in the middle of a statement.
fn odd_features() -> Vec<Change> {
    let properties = [
        r#"{"id":1,"n":1,"t":"tab\there, \\N, \"quoted\", line\nbreak\r","é ü":true}"#,
        r#"{"n":2.5,"t":"\\.","list":[1, {"a": null}],"\u0061":-0.0}"#,
        r#"{"n":9007199254740993,"t":"","late":1e3}"#,
        r#"{"t":7,"é ü":"maybe"}"#,
        "null",
    ];
    let geometries = [
        r#"{"type":"Point","coordinates":[1,2]}"#,
        r#"{"type":"LineString","coordinates":[[1,2,3],[4,5,6]]}"#,
        r#"{"type":"GeometryCollection","geometries":[{"type":"Point","coordinates":[3,4]}]}"#,
        // The sinks repeat a position of so short a ring.
        r#"{"type":"Polygon","coordinates":[[[0,0],[1,0]]]}"#,
    ];
    let feature = |n: usize| {
        let (id, event) = (format!("f\\\t{n:03}"), format!("e{n}"));
        let version = n.is_multiple_of(3).then_some(n as i64);
        let mut change = with_body(&id, &event, version, properties[n / 60], geometries[n / 75]);
        change.occurred_at = (n % 2 == 1).then(|| Timestamp::from_millis(1_798_223_452_910));
        if let ChangeKind::Upsert(state) = &mut change.kind {
            state.areas = ["a,b", "\"c\\", "NULL"].map(Into::into).into();
        }
        match n % 97 {
            96 => Change {
                kind: ChangeKind::Leave,
                ..change
            },
            _ => change,
        }
    };
    (0..300).map(feature).collect()
}

async fn a_load_leaves_the_rows_that_events_leave(database: SinkDatabase) {
    let [loaded, followed] = [
        database.layer("loaded").await,
        database.layer("followed").await,
    ];
    let (loaded, followed, mut batch) = (loaded.unwrap(), followed.unwrap(), odd_features());
    // Partitions take turns, so the ids do not always rise.
    batch.swap(10, 290);
    for part in batch.chunks(170) {
        assert_eq!(
            overrule(&*loaded, part).await,
            apply(&*followed, part).await
        );
    }
    let bulk = match database.is_postgis() {
        // The usual path updates each last change after it has inserted it.
        true => {
            "SELECT max(ctid) < (SELECT max(ctid) FROM geoclaim_followed_features) FROM geoclaim_loaded_features"
        }
        false => "SELECT iif(count(loaded_at) > 290, 't', 'f') FROM geoclaim_loaded_features",
    };
    assert_eq!(database.query(bulk), "t");
    let last = "feature_id, event_id, version, held, partition, record_offset, record_time, near_areas, versioned";
    let mut queries = vec![
        r#"SELECT feature_id, geom, properties, areas, event_id, version, occurred_at, body_sha256, left_at, clipped_to,
           n, t, "é ü", list, a, late FROM LAYER ORDER BY 1"#.to_owned(),
        format!("SELECT {last} FROM geoclaim_LAYER_features WHERE event_id IS NOT NULL ORDER BY 1"),
        "SELECT * FROM geoclaim_LAYER_columns ORDER BY 1".to_owned(),
    ];
    queries.extend(match database.is_postgis() {
        true => [
            "SELECT geom_z FROM LAYER ORDER BY feature_id",
            "SELECT event_id, feature_id, outcome FROM geoclaim_LAYER_ledger ORDER BY 1",
        ],
        false => [
            "SELECT geometry_type_name, z FROM gpkg_geometry_columns WHERE table_name = 'LAYER'",
            "SELECT min_x, min_y, max_x, max_y FROM gpkg_contents WHERE table_name = 'LAYER'",
        ],
    }.map(str::to_owned));
    for query in queries {
        let [loaded, followed] =
            ["loaded", "followed"].map(|it| database.query(&query.replace("LAYER", it)));
        assert!(!loaded.is_empty());
        assert_eq!(loaded, followed, "{query}");
    }
    let again = overrule(&*loaded, &batch).await;
    assert!(!again.contains(&Effect::Applied));
}

async fn a_large_batch_leaves_what_small_ones_leave(database: SinkDatabase) {
    let mut batch = odd_features();
    batch.insert(40, change("twice", "1", Some(2), 1));
    batch.insert(80, change("twice", "2", Some(1), 2));
    batch.push(batch[7].clone());

    let mut results = Vec::new();
    for (layer, size) in [("large", batch.len()), ("small", 50)] {
        let sink = database.layer(layer).await.unwrap();
        let mut effects = Vec::new();
        for part in batch.chunks(size).chain(batch.chunks(size)) {
            effects.extend(apply(&*sink, part).await);
        }
        let rows = [
            "SELECT feature_id, geom, properties, areas, event_id, version, occurred_at FROM LAYER ORDER BY 1",
            "SELECT event_id, feature_id, outcome, consumer FROM geoclaim_LAYER_ledger ORDER BY 1",
            "SELECT feature_id, event_id, version, versioned, held, record_offset, loaded_at, earlier
             FROM geoclaim_LAYER_features WHERE event_id IS NOT NULL ORDER BY 1",
        ]
        .map(|query| database.query(&query.replace("LAYER", layer)));
        assert!(rows.iter().all(|rows| rows.lines().count() > 200));
        results.push((effects, rows));
    }
    assert_eq!(results[0], results[1]);
}

async fn a_loaded_event_stays_recorded_after_the_next_one(database: SinkDatabase) {
    let sink = database.sink("c").await;
    enter(&*sink, CopyPhase::Current).await;
    let ledger = SinkUrl::from(&database.url())
        .ledger("features")
        .await
        .unwrap();
    let recorded = async || {
        let entries = ledger.find(&LedgerKey::Feature("f".into())).await.unwrap();
        let mut events = Vec::from_iter(entries.into_iter().map(|it| it.event_id + &it.outcome));
        events.sort();
        events
    };
    let first = [change("f", "1", None, 1)];
    for effect in [Effect::Applied, Effect::Duplicate] {
        let is_first = effect == Effect::Applied;
        assert_eq!(overrule(&*sink, &first).await, [effect]);
        assert_eq!(recorded().await, ["1applied"]);
        if is_first {
            assert_eq!(database.query("SELECT count(*) FROM geoclaim_ledger"), "0");
        }
    }
    let mut later = [change("f", "2", None, 2), change("f", "1", None, 1)];
    (later[0].position.offset, later[1].position.offset) = (1 << 40, 1 << 41);
    assert_eq!(
        apply(&*sink, &later).await,
        [Effect::Applied, Effect::Duplicate]
    );
    assert_eq!(recorded().await, ["1applied", "2applied"]);

    overrule(&*sink, &[change("g", "3", None, 1)]).await;
    let mut next = change("g", "4", None, 2);
    next.position.offset = 1 << 42;
    assert_eq!(apply(&*sink, &[next]).await, [Effect::Applied]);
    let events = "SELECT event_id FROM geoclaim_ledger WHERE feature_id = 'g' ORDER BY 1";
    assert_eq!(database.query(events), "3\n4");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_writes_the_ledger_of_a_postgis_layer_that_an_earlier_release_has_made() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    database.sink("c").await.close().await.unwrap();
    // Earlier releases refuse a version above 9.
    let version = "SELECT version FROM geoclaim_schema";
    assert_eq!(database.query(version), "10");
    database.query("DROP TABLE geoclaim_bookmarks");
    database.sink("c").await.close().await.unwrap();
    assert_eq!(database.query(version), "10");
    database.query("ALTER TABLE geoclaim_features DROP COLUMN loaded_at");
    database.query("UPDATE geoclaim_schema SET version = 9");
    database.query("DROP TABLE geoclaim_notes");
    let sink = database.sink("c").await;
    assert_eq!(database.query(version), "9");
    enter(&*sink, CopyPhase::Loading).await;
    overrule(&*sink, &[change("f", "1", None, 1)]).await;
    assert_eq!(database.query("SELECT event_id FROM geoclaim_ledger"), "1");
    let ledger = SinkUrl::from(&database.url())
        .ledger("features")
        .await
        .unwrap();
    let found = ledger.find(&LedgerKey::Event("1".into())).await.unwrap();
    assert_eq!(found.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_gives_postgis_each_type_exactly_and_respects_a_type_of_the_user() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let sink = database.sink("c").await;
    enter(&*sink, CopyPhase::Loading).await;
    let feature = |id: &str, properties: &str| {
        let point = r#"{"type":"Point","coordinates":[1,2,3]}"#;
        with_body(id, id, None, properties, point)
    };
    let first = [
        r#"{"b":false,"i":-9223372036854775808,"r":1e-300,"d":"0001-01-01","z":"1999-12-31T23:59:59+15:30","l":"1582-10-10 01:02:03"}"#,
        r#"{"b":true,"i":7,"r":3,"d":"9999-12-31","z":"2026-06-01T00:00:00.000Z","l":"2000-01-01T00:00:00"}"#,
    ];
    overrule(&*sink, &[feature("a", first[0]), feature("b", first[1])]).await;
    // The usual path would have written the ledger.
    assert_eq!(database.query("SELECT count(*) FROM geoclaim_ledger"), "0");
    let exact = "SELECT count(*) FROM features WHERE ST_AsEWKT(geom_z) = 'SRID=4326;POINT(1 2 3)'
      AND (b, i, r, d, z, l) = ((properties ->> 'b')::bool, (properties ->> 'i')::int8, (properties ->> 'r')::float8,
        (properties ->> 'd')::date, (properties ->> 'z')::timestamptz, (properties ->> 'l')::timestamp)";
    assert_eq!(database.query(exact), "2");

    // Money has eight bytes too, but counts cents.
    database.query("ALTER TABLE features ALTER i TYPE money USING NULL");
    overrule(&*sink, &[feature("c", r#"{"i":5}"#)]).await;
    assert_eq!(
        database.query("SELECT sum(i::numeric) FROM features"),
        "5.00"
    );
}

fn has_index(database: &SinkDatabase) -> bool {
    let find = match database.is_postgis() {
        true => {
            "SELECT count(*) FROM pg_indexes WHERE tablename = 'features' AND indexdef LIKE '%gist (geom)'"
        }
        false => "SELECT count(*) FROM gpkg_extensions WHERE extension_name = 'gpkg_rtree_index'",
    };
    let has_index = database.query(find) == "1";
    if database.is_postgis() {
        let entered = "SELECT to_regclass('geoclaim_features_entered') IS NOT NULL";
        assert_eq!(database.query(entered) == "t", has_index);
    }
    has_index
}

async fn the_index_is_built_after_a_load_also_after_a_killed_one(database: SinkDatabase) {
    let sink = database.sink("c").await;
    assert!(has_index(&database));
    enter(&*sink, CopyPhase::Loading).await;
    overrule(&*sink, &[square("a", "1", [1.0, 1.0])]).await;
    // Opening the sink does not slow down a load.
    database.sink("c").await;
    assert!(!has_index(&database));
    enter(&*sink, CopyPhase::Doubtful).await;
    database.sink("c").await;
    assert!(has_index(&database));
    // Readers of a layer with features keep their index.
    overrule(&*sink, &[square("b", "2", [1.0, 1.0])]).await;
    assert!(has_index(&database));
    let removals = ["a", "b"].map(|id| of_kind(id, "3", None, ChangeKind::Delete));
    overrule(&*sink, &removals).await;
    overrule(&*sink, &[square("c", "4", [1.0, 1.0])]).await;
    assert!(!has_index(&database));
    sink.replica().unwrap().build_indexes().await.unwrap();
    assert!(has_index(&database));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_of_a_geopackage_finds_what_a_scan_finds() {
    // A node has 51 cells: these counts fill one, two and three levels.
    for count in [1, 51, 52, 51 * 51 + 1] {
        let (database, mut random) = (SinkDatabase::gpkg(), Random::new(count));
        let sink = database.layer("my \"roads\"").await.unwrap();
        let mut place = || [random.unit() * 10.0 - 5.0, random.unit() * 10.0 - 5.0];
        let mut places = Vec::from_iter((0..count).map(|_| place()));
        let changes = |places: &[[f64; 2]], event| {
            let square = |(n, place): (usize, &[f64; 2])| square(&n.to_string(), event, *place);
            Vec::from_iter(places.iter().enumerate().map(square))
        };
        overrule(&*sink, &changes(&places, "1")).await;
        sink.replica().unwrap().build_indexes().await.unwrap();
        for has_moved in [false, true] {
            if has_moved {
                places.iter_mut().take(40).for_each(|it| *it = place());
                overrule(&*sink, &changes(&places[..places.len().min(60)], "2")).await;
            }
            let check = "SELECT rtreecheck('rtree_my \"roads\"_geom')";
            assert_eq!(database.query(check), "ok");
            let window =
                r#"SELECT count(*) FROM "rtree_my ""roads""_geom" WHERE maxx >= 0 AND miny <= 1"#;
            let inside = places.iter().filter(|[x, y]| x + 0.01 >= 0.0 && *y <= 1.0);
            assert_eq!(database.query(window), inside.count().to_string());
        }
        sink.close().await.unwrap();
        let west = places.iter().map(|[x, _]| *x).fold(f64::MAX, f64::min);
        assert_eq!(
            database.query("SELECT min_x FROM gpkg_contents"),
            west.to_string()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gdal_uses_and_maintains_the_index_that_an_earlier_file_gets() {
    let database = SinkDatabase::gpkg();
    let earlier = workspace().join("tests/compatibility/65f2631/features.gpkg");
    std::fs::copy(earlier, database.url()).unwrap();
    assert!(!has_index(&database));
    database.sink("c").await.close().await.unwrap();
    let placed = "SELECT (SELECT count(*) FROM rtree_features_geom), count(geom) FROM features";
    let counts = database.query(placed);
    assert!(
        counts
            .split_once('|')
            .is_some_and(|(a, b)| a == b && a != "0"),
        "{counts}"
    );
    let gdal = |sql: &str| {
        let run = Command::new("ogrinfo")
            .args([&database.url(), "-sql", sql])
            .output();
        run.ok()
            .map(|run| String::from_utf8_lossy(&[run.stdout, run.stderr].concat()).into_owned())
    };
    let answer = gdal("SELECT HasSpatialIndex('features', 'geom')");
    let Some(answer) = require(
        "gdal",
        answer.ok_or_else(|| Unavailable("ogrinfo not found".into())),
    ) else {
        return;
    };
    assert!(
        answer.contains("(Integer) = 1") && !answer.contains("Warning"),
        "{answer}"
    );
    gdal("UPDATE features SET geom = NULL");
    assert_eq!(database.query(placed), "0|0");
}
