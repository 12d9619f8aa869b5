//! Events that pygeoapi writes to Kafka when a feature changes.

use std::{fs, process::Command};

use geoclaim_tests::{
    binary,
    components::{Postgres, cache, require, workspace},
    sample::point,
};

use crate::publish::republish::Republish;

#[tokio::test]
async fn features_of_pygeoapi_arrive_in_postgis() {
    let (Some(mut topic), Some(postgres), Some(python)) = (
        Republish::new("pygeoapi", 1),
        require("postgres", Postgres::shared()),
        require("pygeoapi", cache::pygeoapi()),
    ) else {
        return;
    };
    topic.input = format!("collections-{}", topic.output.name);
    topic.real.kafka.create_topic(&topic.input, 1, &[]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let database = postgres.create_database().unwrap();
    let feature = folder.path().join("feature.geojson");
    fs::write(&feature, point("lake-7", 1.0, 1.0)).unwrap();
    let url = postgres.url(&database);
    for (methods, expected) in [(&["POST", "PUT"][..], "lake-7"), (&["DELETE"], "")] {
        let output = Command::new(&python)
            .arg(workspace().join("tests/interop/pygeoapi/pygeoapi_events.py"))
            .args([topic.real.kafka.bootstrap(), &topic.input])
            .args([&feature, &folder.path().join("data.json")])
            .args(methods)
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{errors}");
        let run = topic.run(&[]);
        assert_eq!(run.code(), 0, "{}", run.stderr);
        assert_eq!(run.report()["published"], methods.len());
        let args = ["consume", "-e", "--aoi=0,0,2,2", "--sink", &url];
        let run = binary::run(&args, &topic.output.env, b"");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        let ids = "SELECT string_agg(feature_id, ',') FROM features";
        assert_eq!(postgres.query(&database, ids).unwrap(), expected);
    }
}
