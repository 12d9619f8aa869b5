//! A dataset in a bucket, with a regional copy in PostGIS.

use std::fs;

use geoclaim_tests::components::{Postgres, SeaweedFs, require};

use crate::support::{
    release::{Release, WEST, area},
    site::Site,
};

#[test]
fn a_pulled_region_equals_each_pushed_release() {
    let Some(postgres) = require("postgres", Postgres::shared()) else {
        return;
    };
    let Some(store) = require("seaweedfs", SeaweedFs::shared()) else {
        return;
    };
    store.create_bucket("pulled-region").unwrap();
    let database = postgres.create_database().unwrap();
    let mut site = Site::local();
    site.env = store.env();
    let dataset = "s3://pulled-region/releases/roads/";
    let pull = format!(
        "pull {dataset} {} --aoi={}",
        postgres.url(&database),
        area(WEST)
    );
    let query = "SELECT format('%s=%s..%s #%s', id, ST_XMin(geom), ST_XMax(geom), edit)
        FROM roads ORDER BY id";

    let first = Release::of(40);
    let second = first.edited([0, 1]).moved([2, 3]).without([4]);
    for release in [first, second] {
        fs::write(site.path("roads.geojsonl"), release.text()).unwrap();
        site.run(0, &format!("push roads.geojsonl {dataset}"), "");
        site.run(0, &pull, "");
        let expected = release
            .west()
            .into_iter()
            .map(|(id, row)| format!("{id}={row}"));
        let rows = postgres.query(&database, query).unwrap();
        assert_eq!(Vec::from_iter(rows.lines()), Vec::from_iter(expected));
    }
}
