//! A router between a topic and two regions. Its other tests are in `tests/cases/streams`.

use std::fs;

use geoclaim_tests::sample::feature;

use crate::support::{
    Components,
    release::{INLINE_BYTES, Release, Strip, WEST, area, gpkg_rows},
    site::Site,
};

const REGIONS: [(&str, Strip); 2] = [("west", WEST), ("east", (20, 30))];

fn polygon((name, (west, east)): (&str, Strip)) -> String {
    let ring = format!("[[{west},0],[{east},0],[{east},2],[{west},2],[{west},0]]");
    feature(
        name,
        &format!(r#"{{"type":"Polygon","coordinates":[{ring}]}}"#),
    )
}

#[test]
fn each_region_behind_a_router_follows_edits_moves_and_deletions() {
    let Some(real) = Components::get() else {
        return;
    };
    let site = Site::with_bucket(&real, "routed");
    let features = REGIONS.map(polygon).join(",");
    let areas = format!(r#"{{"type":"FeatureCollection","features":[{features}]}}"#);
    fs::write(site.path("areas.geojson"), areas).unwrap();
    let publish =
        format!("publish - --create-topic --delete-missing --inline-limit {INLINE_BYTES}");
    let route = "consume -e --aoi areas.geojson --sink kafka:routed.{area} --create-topic";

    let first = Release::of(40).with(0..3, |line| line.is_padded = true);
    let second = first.edited([0, 1]).moved([2, 3]).without([4, 5]);
    for release in [first, second] {
        site.run(0, &publish, &release.text());
        site.run(0, route, "");
        for (name, strip) in REGIONS {
            let names = format!("--topic routed.{name} --group routed.{name} --sink {name}.gpkg");
            site.run(0, &format!("consume -e --aoi={} {names}", area(strip)), "");
            let rows = gpkg_rows(&site.path(&format!("{name}.gpkg")));
            assert_eq!(rows, release.rows(strip, false), "{name}");
        }
    }
}
