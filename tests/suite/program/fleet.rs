//! `geoclaim load --regions`.

use crate::support::copy::SiteCopy;
use crate::support::site::Site;

const FLEET: &str =
    "load --regions 3 --duration 2s --rate 60 --features 60 --large 10 --max-size 400KiB";

#[test]
fn each_region_of_a_fleet_verifies_and_reports_its_bytes() {
    let Some(site) = Site::kafka("fleet") else {
        return;
    };
    let report = site
        .run(0, &format!("{FLEET} --topic fleet --report json"), "")
        .report();
    let regions = report["regions"].as_array().unwrap();
    assert_eq!(regions.len(), 3);
    assert_eq!(report["applied"], report["expected"]);
    let sum = |name: &str| {
        regions
            .iter()
            .map(|it| it[name].as_u64().unwrap())
            .sum::<u64>()
    };
    assert!(sum("features") > 10, "{report}");
    assert_eq!(sum("store_bytes"), report["bytes_fetched"]);
    for region in regions {
        assert_eq!(region["verified"], true);
        // Each one receives all envelopes.
        let least = 200 * report["acknowledged"].as_u64().unwrap();
        assert!(region["broker_bytes"].as_u64().unwrap() > least, "{report}");
    }
}

#[test]
fn behind_a_router_each_region_reads_less_than_the_router() {
    let Some(site) = Site::kafka("routed-fleet") else {
        return;
    };
    // Deletions overtake the uploads of earlier versions, which the router then drops.
    let options = "--router --check --moves 30 --deletions 40 --topic routed-fleet --report json";
    let report = site.run(0, &format!("{FLEET} {options}"), "").report();
    assert!(report["applied"].as_u64().unwrap() > 10, "{report}");
    for name in ["lost", "doubled", "wrong"] {
        assert_eq!(report[name], 0, "{report}");
    }
    let of_router = report["router"]["broker_bytes"].as_u64().unwrap();
    let regions = report["regions"].as_array().unwrap();
    assert_eq!(regions.len(), 3);
    let mut sum = of_router;
    for region in regions {
        assert_eq!(region["verified"], true);
        let bytes = region["broker_bytes"].as_u64().unwrap();
        assert!(bytes > 0 && bytes < of_router, "{report}");
        sum += bytes;
    }
    assert_eq!(report["broker_bytes"], sum);
}

#[test]
fn a_region_with_a_foreign_row_fails_the_test() {
    let site = Site::local();
    let point = r#"{"type":"Feature","id":"a","geometry":{"type":"Point","coordinates":[1,1]}}"#;
    site.run(0, "publish -", point);
    // The fleet's first region then finds the event applied, and the row wrong.
    site.run(0, "consume --aoi=0,0,5,9 --sink c-1.gpkg -e", "");
    let file = rusqlite::Connection::open(site.path("c-1.gpkg")).unwrap();
    file.execute("UPDATE features SET feature_id = 'b'", [])
        .unwrap();
    let fleet = "load --regions 2 --aoi=0,0,10,9 --duration 1s --rate 20 --large 0 --sink c.gpkg";
    let printed = site.run(1, fleet, "").stderr;
    let verdicts = printed.lines().filter(|line| line.starts_with("region"));
    let verdicts: Vec<_> = verdicts.map(|line| line.ends_with("verified")).collect();
    assert_eq!(verdicts, [false, true], "{printed}");
}

#[test]
fn the_check_of_a_fleet_names_the_events_that_a_region_writes_twice() {
    let site = Site::local();
    let point = r#"{"type":"Feature","id":"a","geometry":{"type":"Point","coordinates":[50,50]}}"#;
    site.run(0, "publish -", point);
    site.run(0, "consume --aoi=5,0,10,9 --sink c-2.gpkg -e", "");
    let file = rusqlite::Connection::open(site.path("c-2.gpkg")).unwrap();
    file.execute_batch(
        "CREATE TRIGGER twice AFTER INSERT ON features
         BEGIN UPDATE features SET event_id = event_id WHERE fid = NEW.fid; END",
    )
    .unwrap();
    let fleet = "load --regions 2 --aoi=0,0,10,9 --duration 1s --rate 40 --large 0 --sink c.gpkg";
    let report = site
        .run(1, &format!("{fleet} --check --report json"), "")
        .report();
    assert!(report["doubled"].as_u64().unwrap() > 0, "{report}");
    assert_eq!(report["wrong"], 0, "{report}");
    assert_eq!(report["lost"], 0, "{report}");
}

#[test]
fn the_regions_of_a_checked_fleet_can_share_a_database() {
    let Some(copy) = SiteCopy::postgis(Site::local()) else {
        return;
    };
    let options = format!("--check --moves 30 --report json --sink {}", copy.url());
    let report = copy.site.run(0, &format!("{FLEET} {options}"), "").report();
    assert!(report["applied"].as_u64().unwrap() > 10, "{report}");
    for name in ["lost", "doubled", "wrong"] {
        assert_eq!(report[name], 0, "{report}");
    }
    assert_eq!(
        copy.count("pg_trigger WHERE tgname LIKE 'geoclaim_writes%'"),
        0
    );
}

#[test]
fn the_check_of_a_fleet_lets_no_neighbour_stand_in_for_a_region() {
    let site = Site::local();
    let point = r#"{"type":"Feature","id":"a","geometry":{"type":"Point","coordinates":[50,50]}}"#;
    site.run(0, "publish -", point);
    // The regions are so flat that each feature also meets the one above or below.
    site.run(0, "consume --aoi=5,0,10,0.00001 --sink c-2.gpkg -e", "");
    let file = rusqlite::Connection::open(site.path("c-2.gpkg")).unwrap();
    file.execute_batch(
        "CREATE TRIGGER no_row AFTER INSERT ON features BEGIN DELETE FROM features; END;
         CREATE TRIGGER no_event AFTER INSERT ON geoclaim_ledger BEGIN DELETE FROM geoclaim_ledger; END",
    )
    .unwrap();
    let fleet =
        "load --regions 4 --aoi=0,0,10,0.00002 --duration 1s --rate 20 --large 0 --sink c.gpkg";
    let report = site
        .run(1, &format!("{fleet} --check --report json"), "")
        .report();
    for name in ["lost", "wrong"] {
        assert!(report[name].as_u64().unwrap() > 0, "{report}");
    }
}
