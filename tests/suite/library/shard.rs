//! A service can change between the crates `geoclaim` and `geoclaim-shard`.

use std::{fs, path::Path, sync::Arc};

use geoclaim::{Connection, Fault, FaultKind, Notice, geo_types::Point};
use geoclaim_shard as shard;
use parking_lot::Mutex;

use super::{copy, points, rows};

const WEST: &str = r#"{"type":"Feature","properties":{"name":"west"},"geometry":{"type":"Polygon","coordinates":[[[0,0],[10,0],[10,2],[0,2],[0,0]]]}}"#;

/// Runs the same source of a handler with either crate. Returns its calls as `ID@LONGITUDE`.
macro_rules! calls_with {
    ($library:ident, $connection:expr, $areas:expr) => {{
        let calls = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&calls);
        let job = $connection.consume_with(async move |event: $library::RegionEvent| {
            let longitude = event.feature.bounds.map_or(f64::NAN, |bounds| bounds[0]);
            noted
                .lock()
                .push(format!("{}@{longitude}", event.feature.id));
            Ok(())
        });
        let job = job.group("either-crate").areas_file($areas).unwrap();
        let consumed = job.until_end().await.unwrap();
        consumed.check().unwrap();
        assert!(
            !consumed.notices.iter().any(Notice::is_warning),
            "{consumed:?}"
        );
        calls.lock().clone()
    }};
}

/// The topic has the feature `a` at longitude 1.
async fn check_alternation(
    whole: &Connection,
    light: &shard::Connection,
    folder: &Path,
    first_turn: i32,
) {
    let areas = folder.join("areas.geojson");
    fs::write(&areas, WEST).unwrap();

    let mut expected = vec!["a@1".to_owned()];
    for turn in first_turn..first_turn + 4 {
        let calls = if turn % 2 == 0 {
            calls_with!(geoclaim, whole, &areas)
        } else {
            calls_with!(shard, light, &areas)
        };
        assert_eq!(calls, expected, "turn {turn}");

        // A resync would leave out the first of the two changes, or repeat `a`.
        expected.clear();
        for longitude in [turn + 5, turn + 1] {
            whole.publish(points(&[("ship", longitude)])).await.unwrap();
            expected.push(format!("ship@{longitude}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_geoclaim_goes_on_with_either_crate_without_a_resync() {
    let Some((whole, folder)) = super::kafka::published("either-crate").await else {
        return;
    };
    let store = format!("file://{}/store", folder.path().display());
    let light = shard::Connection::new(whole.place().clone(), whole.topic_name(), store);
    check_alternation(&whole, &light, folder.path(), 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_a_shard_goes_on_with_either_crate_without_a_resync() {
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("feed");
    let whole = Connection::local(&directory);
    whole.publish(points(&[("a", 1), ("b", 20)])).await.unwrap();
    check_alternation(
        &whole,
        &shard::Connection::local(directory),
        folder.path(),
        1,
    )
    .await;
}

#[track_caller]
fn assert_names_the_other_crate<T>(result: Result<T, Fault>) {
    let fault = result.map(drop).unwrap_err();
    assert_eq!(fault.kind, FaultKind::Configuration, "{fault}");
    assert!(
        fault.to_string().contains("use the crate `geoclaim`"),
        "{fault}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_geoclaim_consumes_a_topic_that_push_feeds() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("copy.gpkg");
    let whole = Connection::local(folder.path().join("feed"));
    let light = shard::Connection::local(folder.path().join("feed"));
    whole.push(points(&[("a", 1), ("b", 20)])).await.unwrap();

    let job = || light.consume(file.to_str().unwrap());
    assert_names_the_other_crate(job().open().await);
    assert_names_the_other_crate(light.consume_lines(std::io::sink()).open().await);
    assert_names_the_other_crate(light.snapshot().await);
    assert!(!file.exists());

    copy(&whole, &file, 10).await.check().unwrap();
    assert_names_the_other_crate(job().verify().repair().await);
    assert_eq!(rows(&file), ["a@1"]);
}

/// Other digests would make a group that changes the crate move its border.
#[test]
fn both_crates_read_the_same_areas_from_geojson_and_wkt() {
    let folder = tempfile::tempdir().unwrap();
    let east = WEST.replace("west", "east").replace("[0,", "[20,");
    let unnamed = WEST.replace(r#""name":"west""#, "");
    let collection = |members: &str, features: &str| {
        format!(r#"{{"type":"FeatureCollection",{members}"features":[{features}]}}"#)
    };
    let swiss = collection(
        r#""crs":{"type":"name","properties":{"name":"urn:ogc:def:crs:EPSG::2056"}},"#,
        r#"{"type":"Feature","id":7,"properties":{"radius_m":500},"geometry":{"type":"Point","coordinates":[2600000,1200000]}}"#,
    );

    for (name, text, count) in [
        ("one.geojson", WEST.to_owned(), 1),
        ("windows.json", format!("\u{feff}\r\n{WEST}\r\n"), 1),
        (
            "two.geojson",
            collection("", &format!("{unnamed},{east}")),
            2,
        ),
        ("lines.geojsonl", format!("{WEST}\n{east}\n"), 2),
        (
            "sequence.geojsons",
            format!("\u{1e}{WEST}\n\u{1e}{east}\n"),
            2,
        ),
        ("swiss.geojson", swiss, 1),
        (
            "plain.wkt",
            "POLYGON ((0 0, 10 0, 10 2, 0 0))\n".to_owned(),
            1,
        ),
        (
            "extended",
            "SRID=4326;POLYGON((0 0,10 0,10 2,0 0))".to_owned(),
            1,
        ),
    ] {
        let file = folder.path().join(name);
        fs::write(&file, text).unwrap();
        assert_eq!(shard::read_areas(&file).expect(name).len(), count, "{name}");
        assert_eq!(
            shard::read_area_set(&file, None).unwrap().digests(),
            geoclaim::read_area_set(&file, None).unwrap().digests(),
            "{name}"
        );
    }
}

#[test]
fn only_geoclaim_reads_areas_in_other_formats() {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        (
            "table.csv",
            "name,wkt\nwest,\"POLYGON((0 0,10 0,10 2,0 0))\"\n",
        ),
        ("points.csv", "lon,lat,radius_m\n8.5,47.4,500\n"),
    ] {
        let file = folder.path().join(name);
        fs::write(&file, text).unwrap();
        assert_eq!(geoclaim::read_areas(&file).unwrap().len(), 1, "{name}");
        let job = Connection::local("unused").consume("stdout:");
        assert!(job.areas_file(&file).is_ok(), "{name}");

        assert_names_the_other_crate(shard::read_areas(&file));
        let job = shard::Connection::local("unused").consume("stdout:");
        assert_names_the_other_crate(job.areas_file(&file));
    }

    let esri = folder.path().join("esri.json");
    fs::write(
        &esri,
        r#"{"features":[{"geometry":{"rings":[[[0,0],[0,2],[9,2],[0,0]]]}}]}"#,
    )
    .unwrap();
    assert_names_the_other_crate(shard::read_areas(esri));
    assert_names_the_other_crate(shard::read_areas(
        folder.path().join("areas.gpkg|districts"),
    ));

    let missing = shard::read_areas(folder.path().join("mistyped.geojson")).unwrap_err();
    assert!(missing.to_string().contains("os error 2"), "{missing}");
    assert!(!missing.to_string().contains("other formats"), "{missing}");
}

#[test]
fn the_events_for_a_unit_test_are_the_same_in_both_crates() -> Result<(), Fault> {
    let west: geojson::Feature = WEST.replacen('{', r#"{"id":"west","#, 1).parse().unwrap();
    let whole = geoclaim::RegionEvent::upsert(geoclaim::NewFeature::try_from(&west)?)?;
    let mut light = shard::RegionEvent::upsert(shard::NewFeature::try_from(west)?)?;
    assert_eq!(whole.feature.bounds, Some([0.0, 0.0, 10.0, 2.0]));

    light.event_id.clone_from(&whole.event_id);
    assert_eq!(whole, light);

    let tram = shard::NewFeature::new("tram", &Point::new(8.5, 47.4), ())?;
    assert_eq!(shard::RegionEvent::upsert(tram)?.feature.id, "tram");
    Ok(())
}
