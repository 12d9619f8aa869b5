//! Several layers in one GeoPackage or PostGIS database.

use std::{process::Command, sync::Arc, time::Duration};

use geoclaim::sink::SinkUrl;
use geoclaim_common::FaultKind;
use geoclaim_consumer::{
    ledger::LedgerKey,
    sink::{
        Bookmark, BookmarkMove, Change, CopyPhase, CopyStatus, Effect, Sink, postgis::PostgisSink,
    },
};
use geoclaim_tests::{
    binary,
    contract::{self, change, with_body},
};

use super::{
    attributes::has_gdal,
    databases::{SinkDatabase, for_both},
};

for_both!(
    a_named_layer_keeps_the_contract,
    layers_of_any_name_share_nothing,
    unusable_names_are_refused,
    a_table_of_the_user_is_not_touched,
    a_dropped_layer_is_filled_again,
    a_dropped_column_is_restored,
    the_program_keeps_two_datasets_apart,
);

const POINT: &str = r#"{"type":"Point","coordinates":[1,2]}"#;

async fn apply(sink: &dyn Sink, change: Change) -> Effect {
    sink.apply(Arc::new(vec![change])).await.unwrap().remove(0)
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Checks that a sink has no bookkeeping, and gives it some of each kind.
async fn start_bookkeeping(sink: &dyn Sink) {
    let replica = sink.replica().unwrap();
    assert_eq!(replica.entries(None, 9).await.unwrap(), []);
    assert_eq!(sink.bookmarks("t").await.unwrap().unwrap(), []);
    assert_eq!(sink.load_discarded().await.unwrap().len(), 0);
    let bookkeeping = replica.bookkeeping().unwrap();
    assert_eq!(bookkeeping.areas().await.unwrap(), None);
    let status = CopyStatus::new(CopyPhase::Current, 1, 0, String::new());
    assert!(
        replica
            .replace_status(1, None, status, Some("t".into()))
            .await
            .unwrap()
    );
    replica.bind(1, 1);
    let moves = vec![BookmarkMove::new(Bookmark::new(0, 0, 5, 1), 0)];
    assert!(sink.move_bookmarks("t", moves).await.unwrap());
    sink.store_discarded(vec![1], 9).await.unwrap();
    bookkeeping.store_areas(vec![1]).await.unwrap();
    assert!(!replica.is_shared(1).await.unwrap());
}

async fn a_named_layer_keeps_the_contract(database: SinkDatabase) {
    contract::sink(|| async { database.layer("Roads").await.unwrap() }).await;
    assert_eq!(database.query(r#"SELECT count(*) FROM "Roads""#), "3");
    let tables = match database.is_postgis() {
        true => "SELECT DISTINCT f_table_name FROM geometry_columns",
        false => "SELECT table_name FROM gpkg_contents",
    };
    assert_eq!(database.query(tables), "Roads");
}

async fn layers_of_any_name_share_nothing(database: SinkDatabase) {
    let [long, similar] = ["a", "b"].map(|end| format!("{}{end}", "道".repeat(20)));
    let layers = [
        "features",
        "ages",
        "{geoclaim_ledger} {features}",
        r#"My "roads"; it's \ --"#,
        "a geom GEOMETRY, b",
        &long,
        &similar,
    ];
    for (number, layer) in layers.into_iter().enumerate() {
        let sink = database.layer(layer).await.unwrap();
        start_bookkeeping(&*sink).await;
        // The properties have the names of tables, and the second one widens a column.
        let properties = format!(
            r#"{{"features":{number},"geoclaim_ledger":1,"p{number}":1,"q{{features}}":1}}"#
        );
        let first = with_body("f", "e", Some(1), &properties, POINT);
        let second = with_body("g", "e", Some(1), r#"{"features":"text"}"#, POINT);
        assert_eq!(apply(&*sink, first.clone()).await, Effect::Applied);
        let replica = sink.replica().unwrap();
        let batch = Arc::new(vec![first, second]);
        assert_eq!(
            replica.overrule(batch.clone()).await.unwrap(),
            [Effect::Duplicate, Effect::Applied]
        );
        assert_eq!(replica.differences(batch).await.unwrap(), [None, None]);
        assert_eq!(sink.forget(Duration::from_secs(3_600), 1).await.unwrap(), 0);
        sink.close().await.unwrap();
    }
    let url = SinkUrl::from(database.url());
    for (number, layer) in layers.into_iter().enumerate() {
        let values = format!(
            "SELECT features, p{number} FROM {} ORDER BY fid",
            quoted(layer)
        );
        assert_eq!(database.query(&values), format!("{number}|1\ntext|"));
        let features = url.features(layer, "c").await.unwrap();
        assert_eq!(features.after(None, 9).await.unwrap().len(), 2);
        let ledger = url.ledger(layer).await.unwrap();
        assert_eq!(
            ledger
                .find(&LedgerKey::Event("e".into()))
                .await
                .unwrap()
                .len(),
            2
        );
    }
    let columns = database.query("SELECT property FROM geoclaim_columns ORDER BY 1");
    assert_eq!(columns, "features\ngeoclaim_ledger\np0\nq{features}");
}

async fn unusable_names_are_refused(database: SinkDatabase) {
    let long = "x".repeat(64);
    let mut names = vec![
        ("", "empty"),
        (" ", "empty"),
        (&long, "maximum is 63"),
        ("a\0", "control"),
        ("Geoclaim_ledger", "reserved"),
    ];
    names.extend(match database.is_postgis() {
        true => [
            ("a.b.c", "dot"),
            (".a", "empty"),
            ("pg_temp.a", "reserved"),
            ("a$$", "$$"),
        ],
        false => ["gpkg_a", "GPKG_contents", "rtree_a", "sqlite_a"].map(|name| (name, "reserved")),
    });
    for (name, cause) in names {
        let fault = database.layer(name).await.unwrap_err();
        assert!(
            fault.kind == FaultKind::Configuration && fault.to_string().contains(cause),
            "{name}: {fault}"
        );
    }
    assert!(!std::path::Path::new(&database.url()).exists());
}

async fn a_table_of_the_user_is_not_touched(database: SinkDatabase) {
    database.layer("replaced").await.unwrap();
    database.query("DROP TABLE replaced");
    for layer in ["features", "mine", "replaced"] {
        database.query(&format!("CREATE TABLE {layer} AS SELECT 7 AS own"));
        let fault = database.layer(layer).await.unwrap_err();
        assert!(
            fault.to_string().contains("geoclaim has not created it"),
            "{fault}"
        );
        assert_eq!(database.query(&format!("SELECT * FROM {layer}")), "7");
    }
}

async fn a_dropped_layer_is_filled_again(database: SinkDatabase) {
    let kept = database.layer("kept").await.unwrap();
    apply(&*kept, change("f", "e", Some(1), 1)).await;
    let mut losses = vec![("features", "DROP TABLE"), ("roads", "DROP TABLE")];
    losses.extend(database.is_postgis().then_some(("parcels", "TRUNCATE")));
    for (layer, loss) in losses {
        for is_lost in [false, true] {
            if is_lost {
                database.query(&format!("{loss} {layer}"));
            }
            let sink = database.layer(layer).await.unwrap();
            start_bookkeeping(&*sink).await;
            assert_eq!(
                apply(&*sink, change("f", "e", Some(1), 4)).await,
                Effect::Applied
            );
            assert_eq!(database.query(&format!("SELECT x FROM {layer}")), "4");
        }
    }
    assert_eq!(
        database.query("SELECT count(*) FROM geoclaim_kept_ledger"),
        "1"
    );
}

async fn a_dropped_column_is_restored(database: SinkDatabase) {
    let state = |id| with_body(id, "e", None, r#"{"h":5,"number":1}"#, POINT);
    let sink = database.layer("roads").await.unwrap();
    apply(&*sink, state("f")).await;
    database.query("ALTER TABLE roads DROP COLUMN h");
    let differences = sink
        .replica()
        .unwrap()
        .differences(Arc::new(vec![state("f")]));
    assert!(differences.await.unwrap()[0].is_some());
    apply(&*database.layer("roads").await.unwrap(), state("g")).await;
    assert_eq!(database.query("SELECT h FROM roads"), "5\n5");
    database.query("ALTER TABLE roads DROP COLUMN h");
    apply(&*sink, state("while running")).await;
    assert_eq!(
        database.query("SELECT h FROM roads WHERE feature_id = 'while running'"),
        "5"
    );
}

/// Runs the program in a folder.
fn run(folder: &tempfile::TempDir, line: &str) -> binary::FinishedRun {
    let words: Vec<&str> = line.split_whitespace().collect();
    let mut running = binary::start(&words, &[], Some(folder.path()));
    running.close_input();
    running.wait()
}

async fn the_program_keeps_two_datasets_apart(database: SinkDatabase) {
    let (folder, sink) = (tempfile::tempdir().unwrap(), database.url());
    let succeed = |line: &str| {
        let done = run(&folder, line);
        assert_eq!(done.code(), 0, "{line}: {}", done.stderr);
        done.stdout + &done.stderr
    };
    let consume = "consume --local data -e --aoi=0,0,5,5";
    for name in ["roads", "parcels"] {
        let feature = format!(
            r#"{{"type":"Feature","id":"1","properties":{{"kind":"{name}"}},"geometry":{POINT}}}"#
        );
        std::fs::write(folder.path().join("in.geojson"), feature).unwrap();
        succeed(&format!("publish in.geojson --local data --topic {name}"));
        let printed = succeed(&format!(
            "{consume} --topic {name} --sink {sink} --layer {name}"
        ));
        assert!(
            printed.trim_end().ends_with(&format!(" {name}")),
            "{printed}"
        );
    }
    assert_eq!(
        database.query("SELECT roads.kind, parcels.kind FROM roads, parcels"),
        "roads|parcels"
    );
    let printed = succeed(&format!(
        "inspect --local data --topic roads --feature 1 --sink {sink} --layer roads"
    ));
    assert!(printed.contains(": applied at"), "{printed}");
    let roads = format!("{consume} --topic roads --layer roads");
    let printed = succeed(&format!(
        "verify --local data --aoi=0,0,5,5 --topic roads --layer roads --sink {sink}"
    ));
    assert!(printed.contains("is equal: 1 feature"), "{printed}");
    let refused = run(&folder, &format!("{roads} --sink stdout:"));
    assert!(
        refused.code() == 2 && refused.stderr.contains("(--layer)"),
        "{}",
        refused.stderr
    );
}

#[tokio::test]
async fn names_that_differ_in_case_are_one_layer_of_a_geopackage() {
    let database = SinkDatabase::gpkg();
    for names in [["Äcker A", "äcker a"], ["FEATURES", "features"]] {
        for (name, effect) in names.into_iter().zip([Effect::Applied, Effect::Duplicate]) {
            let sink = database.layer(name).await.unwrap();
            assert_eq!(apply(&*sink, change("f", "e", None, 1)).await, effect);
        }
    }
    assert_eq!(
        database.query("SELECT table_name FROM gpkg_contents ORDER BY 1"),
        "features\nÄcker A"
    );
}

#[tokio::test]
async fn gdal_lists_the_layers_and_can_drop_one() {
    if !has_gdal() {
        return;
    }
    let database = SinkDatabase::gpkg();
    let ogrinfo = |words: &[&str]| {
        let output = Command::new("ogrinfo")
            .arg(database.url())
            .args(words)
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && errors.is_empty(), "{errors}");
        String::from_utf8(output.stdout).unwrap()
    };
    let fill = async |layer| {
        let sink = database.layer(layer).await.unwrap();
        assert_eq!(
            apply(&*sink, change("f", "e", None, 1)).await,
            Effect::Applied
        );
        sink.close().await.unwrap();
    };
    fill("Main roads").await;
    fill("道").await;
    assert_eq!(ogrinfo(&["-q"]), "1: Main roads (Point)\n2: 道 (Point)\n");
    database.query(r#"DROP TABLE "Main roads""#);
    fill("Main roads").await;
    ogrinfo(&["-sql", "DELLAYER:道"]);
    fill("道").await;
    let found = ogrinfo(&["-al", "-spat", "0", "0", "2", "2"]);
    assert_eq!(found.matches("POINT (1 1)").count(), 2, "{found}");
    assert_eq!(
        database.query(
            r#"SELECT id FROM "rtree_Main roads_geom" UNION ALL SELECT id FROM rtree_道_geom"#
        ),
        "1\n1"
    );
}

#[tokio::test]
async fn schemas_are_created_and_share_postgis_in_public() {
    let Some(database) = SinkDatabase::postgres_without_postgis() else {
        return;
    };
    database.query("CREATE SCHEMA first");
    let url = database.url();
    let separator = if url.contains('?') { '&' } else { '?' };
    let url = format!("{url}{separator}options=-csearch_path%3Dfirst");
    let sink = PostgisSink::open(&url, "c").await.unwrap();
    assert_eq!(
        apply(&sink, change("f", "e", None, 0)).await,
        Effect::Applied
    );
    let layers = ["My region.features", "other.roads", "roads"];
    for (x, layer) in (1..).zip(layers) {
        let sink = database.layer(layer).await.unwrap();
        start_bookkeeping(&*sink).await;
        assert_eq!(
            apply(&*sink, change("f", "e", None, x)).await,
            Effect::Applied
        );
        assert_eq!(sink.forget(Duration::from_secs(3_600), 1).await.unwrap(), 0);
    }
    let all = r#"SELECT a.x, b.x, c.x, d.x FROM first.features a, "My region".features b, other.roads c, roads d"#;
    assert_eq!(database.query(all), "0|1|2|3");
    let schema = "SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'postgis'";
    assert_eq!(database.query(schema), "public");
    database.query("ALTER TABLE roads DROP COLUMN geom_z");
    let fault = database.layer("roads").await.unwrap_err();
    assert!(
        fault.to_string().contains("drop the table roads"),
        "{fault}"
    );
}
