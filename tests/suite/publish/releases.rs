//! Tests of regional copies of a dataset. Each release of the dataset is a complete set of
//! GeoParquet files.

use std::fs;

use geoclaim_tests::{
    binary,
    components::{Postgres, require},
    python::python,
};
use serde_json::Value;

use crate::support::Components;

/// Consumer group and area of each region.
const REGIONS: [(&str, &str); 2] = [("europe", "-25,34,45,72"), ("americas", "-170,-56,-30,72")];

#[test]
fn each_region_gets_only_the_changes_of_a_new_release() {
    let (Some(real), Some(postgres)) = (Components::get(), require("postgres", Postgres::shared()))
    else {
        return;
    };
    let place = real.place("releases", 2);
    let folder = tempfile::tempdir().unwrap();
    let Some(changes) = python("releases.py", &[folder.path().to_str().unwrap()], b"") else {
        return;
    };
    println!("changes of the second release: {changes}");
    let changes: Value = serde_json::from_str(&changes).unwrap();
    let database = postgres.create_database().unwrap();
    let url = postgres.url(&database);
    // Three places in Europe: the second release changes one, removes one and adds one.
    let places = "SELECT string_agg(feature_id || ' ' || (properties ->> 'version'), ', ' ORDER BY feature_id) \
                  FROM features WHERE feature_id IN ('new-47', 'place-8641', 'place-9000')";
    for (release, expected, held) in [
        ("first", 20_040, "place-8641 1, place-9000 1"),
        ("second", 19_740, "new-47 1, place-8641 2"),
    ] {
        let mut size = 0;
        for file in ["places.parquet", "areas.parquet"] {
            let bytes = fs::read(folder.path().join(release).join(file)).unwrap();
            size += bytes.len();
            let key = format!("/{}/{release}/{file}", place.name);
            assert_eq!(real.store.put(&key, &[], &bytes).unwrap(), 200);
        }
        let files = format!("s3://{}/{release}/*.parquet", place.name);
        let args = [
            "publish",
            &files,
            "--run",
            "release",
            "--delete-missing",
            "--report",
            "json",
        ];
        let run = binary::run(&args, &place.env, b"");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        assert_eq!(run.report()["published"], expected);
        let deleted = run.report()["deleted"].clone();
        println!("{release} release: {size} bytes, {deleted} features deleted");
        for (region, area) in REGIONS {
            let aoi = format!("--aoi={area}");
            let args = [
                "consume", "-e", &aoi, "--group", region, "--sink", &url, "--report", "json",
            ];
            let run = binary::run(&args, &place.env, b"");
            assert_eq!(run.code(), 0, "{}", run.stderr);
            let report = run.report();
            println!(
                "  {region}: {} applied, {} bytes fetched",
                report["applied"], report["bytes_fetched"]
            );
            if release == "second" {
                let most = changes.as_object().unwrap().values();
                let most: u64 = most.filter_map(Value::as_u64).sum();
                let applied = report["applied"].as_u64().unwrap();
                assert!((1..=most).contains(&applied), "{report}");
            }
        }
        assert_eq!(postgres.query(&database, places).unwrap(), held);
    }
}

#[test]
fn a_box_limits_what_is_read_of_a_file() {
    let (Some(real), folder) = (Components::get(), tempfile::tempdir().unwrap()) else {
        return;
    };
    if python("releases.py", &[folder.path().to_str().unwrap()], b"").is_none() {
        return;
    }
    let place = real.place("parquet-box", 1);
    let file = folder.path().join("first/places.parquet");
    let run = |more: &[&str]| {
        let args = [
            &["publish", file.to_str().unwrap(), "--report", "json"][..],
            more,
        ]
        .concat();
        let run = binary::run(&args, &place.env, b"");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run.report()["published"].as_u64().unwrap()
    };
    assert_eq!(run(&[]), 20_000);
    let some = run(&["--bbox=5,45,11,48"]);
    assert!((1..100).contains(&some), "{some}");
    assert_eq!(run(&["--bbox=5,85,11,88"]), 0);
    let wrong = binary::run(&["publish", "-", "--bbox=5,45,11"], &place.env, b"");
    assert!(
        wrong.stderr.contains("expected four numbers"),
        "{}",
        wrong.stderr
    );
}
