//! Tests of the two envelope forms, `geoclaim` and `cloudevents`, and of their documentation.

use std::{ops::ControlFlow, process::Command};

use geoclaim_common::kafka::{KafkaSettings, read_topic};
use geoclaim_tests::{
    binary,
    components::{cache, require, workspace},
    python::python,
    sample::{large, lines, point},
};

use crate::support::{Components, TopicAndBucket, feature_ids, manual_page};

/// Consumes a topic. Returns the ids of the features.
fn consume(place: &TopicAndBucket, area: &str) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    let args = ["consume", "-e", "--sink", "x.gpkg", "--aoi", area];
    let run = binary::run_in(&args, &place.env, b"", Some(folder.path()));
    assert_eq!(run.code(), 0, "{}", run.stderr);
    feature_ids(&folder.path().join("x.gpkg"))
}

#[test]
fn consumers_read_both_forms_and_the_schema_describes_them() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("forms", 2);
    for (form, compression, ids) in [
        ("geoclaim", "identity", ["a", "b", "c"]),
        ("cloudevents", "identity", ["d", "e", "f"]),
        ("cloudevents", "zstd", ["g", "h", "i"]),
    ] {
        let [large_one, small, far] = ids;
        let features = lines(&[
            large(large_one),
            point(small, 1.0, 1.0),
            point(far, 90.0, 1.0),
        ]);
        let args = ["publish", "-", "--envelope", form, "--encode", compression];
        let args = [&args[..], &["--delete", "b"]].concat();
        let run = binary::run(&args, &place.env, features.as_bytes());
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }
    assert_eq!(consume(&place, "0,0,2,2"), ["a", "d", "e", "g", "h"]);

    let mut values = Vec::new();
    let settings = KafkaSettings::new(real.kafka.bootstrap());
    read_topic(&settings, &place.name, |record| {
        values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
        ControlFlow::Continue(())
    })
    .unwrap();
    assert!(values.iter().any(|value| value.contains("specversion")));
    let schema = workspace().join("docs/reference/envelope.schema.json");
    let schema = schema.to_str().unwrap();
    let Some(checked) = python("schema.py", &[schema], lines(&values).as_bytes()) else {
        return;
    };
    assert_eq!(checked.trim(), "12");
}

#[test]
fn the_program_in_the_documentation_publishes_a_feature() {
    let (Some(real), Some(python)) = (Components::get(), require("python", cache::python())) else {
        return;
    };
    let place = real.place("documented", 3);
    let page = manual_page("docs/reference/envelope.md");
    let (_, program) = page.split_once("```python\n").unwrap();
    let (program, _) = program.split_once("```").unwrap();
    let status = Command::new(python)
        .args(["-c", program])
        .envs(place.env.iter().cloned())
        .status()
        .unwrap();
    assert!(status.success());
    assert_eq!(consume(&place, "5,45,11,48"), ["zurich"]);
}
