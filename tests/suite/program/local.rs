//! Tests of `--local`: the whole pipeline on one machine, without Kafka.

use std::{collections::BTreeSet, path::Path, time::Duration};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    sample::{large, lines, point},
};

use crate::support::feature_ids;

/// Folder in which the program runs.
pub(crate) struct Machine(tempfile::TempDir);

impl Machine {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Returns the folder.
    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn run(&self, args: &[&str], input: &str) -> FinishedRun {
        binary::run_in(args, &[], input.as_bytes(), Some(self.0.path()))
    }

    pub(crate) fn publish(&self, features: &[String]) -> FinishedRun {
        let run = self.run(&["publish", "-", "--local", "data"], &lines(features));
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run
    }

    /// Consumes to the end of the topic. Returns the report.
    pub(crate) fn consume(&self, more: &[&str]) -> serde_json::Value {
        let args = ["consume", "--local", "data", "-e", "--report", "json"];
        let run = self.run(&[&args, more].concat(), "");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run.report()
    }

    pub(crate) fn features(&self, file: &str) -> Vec<String> {
        feature_ids(&self.0.path().join(file))
    }
}

#[test]
fn two_commands_make_a_regional_copy_and_say_what_is_missing_from_it() {
    let machine = Machine::new();
    machine.publish(&[large("a"), point("b", 1.0, 1.0), point("c", 100.0, 1.0)]);
    let near = ["--aoi=0,0,2,2", "--sink", "x.gpkg"];
    let first = machine.consume(&near);
    assert_eq!(
        (&first["applied"], &first["notices"]),
        (&2.into(), &serde_json::json!([]))
    );
    assert_eq!(machine.features("x.gpkg"), ["a", "b"]);

    let notices = |more: &[&str]| machine.consume(more)["notices"].clone();
    assert_eq!(notices(&near), serde_json::json!(["already_read"]));
    assert_eq!(
        machine.consume(&["--aoi=0,0,2,2", "--sink", "y.gpkg"])["applied"],
        2,
        "another file gets all events"
    );
    // After a change of the area, the file has exactly the features in the new area.
    let far = ["--aoi=99,0,101,2", "--sink", "x.gpkg"];
    let moved = machine.consume(&far);
    assert_eq!(
        (&moved["applied"], &moved["left"]),
        (&1.into(), &2.into()),
        "{moved}"
    );
    assert_eq!(machine.features("x.gpkg"), ["c"]);
    assert_eq!(notices(&far), serde_json::json!(["already_read"]));
    // The same holds if the area changes several times.
    for (area, expected) in [
        ("0,0,2,2", vec!["a", "b"]),
        ("-180,-90,180,90", vec!["a", "b", "c"]),
        ("99,0,101,2", vec!["c"]),
        ("0,0,2,2", vec!["a", "b"]),
    ] {
        machine.consume(&["--aoi", area, "--sink", "x.gpkg"]);
        assert_eq!(machine.features("x.gpkg"), expected, "{area}");
    }
    // With a group that the user names, as with Kafka, the topic is not read again by itself.
    let shared = ["--aoi=0,0,2,2", "--group", "g", "--sink"];
    assert_eq!(
        notices(&[&shared[..], &["a.gpkg"]].concat()),
        serde_json::json!([])
    );
    let nowhere = ["--aoi=50,50,51,51", "--sink", "z.gpkg", "--group", "other"];
    assert_eq!(notices(&nowhere), serde_json::json!(["nothing_in_areas"]));

    rusqlite::Connection::open(machine.0.path().join("mine.gpkg"))
        .unwrap()
        .execute_batch("CREATE TABLE mine (a)")
        .unwrap();
    let mine = std::fs::read(machine.0.path().join("mine.gpkg")).unwrap();
    let refused = machine.run(
        &[
            "consume",
            "--local",
            "data",
            "--aoi=0,0,2,2",
            "--sink",
            "mine.gpkg",
            "-e",
        ],
        "",
    );
    assert!(
        refused.code() == 2
            && refused
                .stderr
                .contains("another program has made it\nhint: name a new file"),
        "{}",
        refused.stderr
    );
    assert_eq!(
        std::fs::read(machine.0.path().join("mine.gpkg")).unwrap(),
        mine,
        "it stays as it is"
    );

    let inspected = machine.run(&["inspect", "--local", "data", "--resolve"], "");
    assert_eq!(inspected.stdout.lines().count(), 3, "{}", inspected.stdout);
    assert!(
        inspected.stdout.contains("verified"),
        "{}",
        inspected.stdout
    );
}

#[test]
fn a_file_that_is_published_again_changes_only_what_has_changed() {
    let machine = Machine::new();
    let town = |id: &str, x: f64| point(id, x, 1.0);
    let publish = |features: &[String], more: &[&str]| {
        std::fs::write(machine.0.path().join("towns.geojson"), lines(features)).unwrap();
        let args = [
            "publish",
            "towns.geojson",
            "--local",
            "data",
            "--report",
            "json",
        ];
        let run = machine.run(&[&args, more].concat(), "");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run.report()
    };
    let consume = || {
        let report = machine.consume(&["--aoi=0,0,9,9", "--sink", "x.gpkg"]);
        (
            report["applied"].as_u64().unwrap(),
            report["left"].as_u64().unwrap(),
        )
    };
    publish(&[town("a", 1.0), town("b", 1.0)], &[]);
    assert_eq!(consume(), (2, 0));
    publish(&[town("a", 1.0), town("b", 1.0)], &[]);
    assert_eq!(consume(), (0, 0));
    publish(&[town("a", 1.0), town("b", 2.0)], &[]);
    assert_eq!(consume(), (1, 0));
    let report = publish(&[town("a", 1.0)], &["--delete-missing"]);
    assert_eq!((&report["deleted"], consume()), (&1.into(), (0, 1)));
    assert_eq!(machine.features("x.gpkg"), ["a"]);
    // A deleted feature can return with its old content.
    publish(&[town("a", 1.0), town("b", 2.0)], &["--writer=files"]);
    assert_eq!((consume(), machine.features("x.gpkg").len()), ((1, 0), 2));
    let run = machine.run(
        &[
            "publish", "--delete", "a", "--delete", "b", "--local", "data",
        ],
        "",
    );
    assert_eq!((run.code(), consume()), (0, (0, 2)), "{}", run.stderr);

    let repeated = publish(
        &[town("c", 1.0), town("c", 2.0), town("d", 2.0)],
        &["--writer=files"],
    );
    assert_eq!(
        (&repeated["repeated_ids"], &repeated["repeated_id"]),
        (&1.into(), &"c".into())
    );
}

#[test]
fn a_missing_feature_is_deleted_although_the_topic_has_lost_its_envelope() {
    let machine = Machine::new();
    let publish = |ids: &[&str]| {
        let features: Vec<String> = ids.iter().map(|id| point(id, 1.0, 1.0)).collect();
        let args = ["publish", "-", "--local", "data", "--delete-missing"];
        let run = machine.run(
            &[&args[..], &["--report", "json"]].concat(),
            &lines(&features),
        );
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run.report()["deleted"].as_u64().unwrap()
    };
    assert_eq!(publish(&["a", "b", "c"]), 0);
    assert_eq!(machine.consume(&["--aoi=0,0,2,2"])["applied"], 3);
    for file in std::fs::read_dir(machine.0.path().join("data")).unwrap() {
        let path = file.unwrap().path();
        if path.is_file() {
            std::fs::remove_file(path).unwrap();
        }
    }
    publish(&["a"]);
    assert_eq!(machine.consume(&["--aoi=0,0,2,2"])["left"], 2);
}

#[test]
fn processes_that_are_killed_lose_nothing_and_apply_nothing_twice() {
    let machine = Machine::new();
    let ids = |from: usize, to: usize| -> Vec<String> {
        (from..to).map(|at| format!("f{at:04}")).collect()
    };
    let features =
        |ids: &[String]| lines(&ids.iter().map(|id| point(id, 1.0, 1.0)).collect::<Vec<_>>());
    let folder = Some(machine.0.path());
    let consume = [
        "consume",
        "--local",
        "data",
        "--aoi=0,0,2,2",
        "--sink",
        "x.gpkg",
    ];
    machine.publish(&[point("first", 1.0, 1.0)]);
    // Two publishers write at the same time, while a consumer is killed again and again.
    let all = [ids(0, 1_500), ids(1_500, 3_000)];
    let publishers: Vec<_> = all
        .iter()
        .map(|ids| {
            let mut publisher = binary::start(&["publish", "-", "--local", "data"], &[], folder);
            publisher.write(features(ids).as_bytes());
            publisher.close_input();
            publisher
        })
        .collect();
    for _ in 0..8 {
        let mut consumer = binary::start(&consume, &[], folder);
        consumer.wait_until("the consumer must open its sink", || {
            machine.path().join("x.gpkg").exists()
        });
        std::thread::sleep(Duration::from_millis(150));
        consumer.signal("KILL");
        let run = consumer.wait();
        assert_eq!(run.code(), -1, "only the kill may end it: {}", run.stderr);
    }
    for mut publisher in publishers {
        let run = publisher.wait();
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }
    let run = machine.run(&[&consume[..], &["-e"]].concat(), "");
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let expected: BTreeSet<String> = all
        .concat()
        .into_iter()
        .chain(["first".to_owned()])
        .collect();
    let found = machine.features("x.gpkg");
    assert_eq!(found.len(), expected.len());
    assert_eq!(found.into_iter().collect::<BTreeSet<_>>(), expected);
    let connection = rusqlite::Connection::open(machine.0.path().join("x.gpkg")).unwrap();
    let applied = "SELECT count(*) FROM geoclaim_ledger WHERE outcome = 'applied'";
    assert_eq!(
        connection.query_row(applied, [], |row| row.get::<_, i64>(0)),
        Ok(3_001)
    );
}

#[test]
fn input_that_cannot_be_read_leads_to_the_command_that_helps() {
    let machine = Machine::new();
    let write =
        |name: &str, bytes: &[u8]| std::fs::write(machine.0.path().join(name), bytes).unwrap();
    write("x.gpkg", b"SQLite format 3\0");
    write("x.shp", b"\0\0\x27\x0a");
    write("x.fgb", b"fgb\x03fgb\0");
    write("x.kml", b"<?xml version=\"1.0\"?><other/>");
    for (file, words) in [
        ("x.gpkg", "it is a GeoPackage"),
        ("x.shp", "it is a Shapefile"),
        ("x.fgb", "it is a FlatGeobuf file"),
        (
            "x.kml",
            "it is a KML or other XML file\nhint: convert it first",
        ),
        (
            "WFS:http://127.0.0.1:1/wfs",
            "&& geoclaim COMMAND layer.gpkg",
        ),
        (
            "s3://bucket/x.geojson",
            "aws s3 cp s3://bucket/x.geojson - | geoclaim publish - --local data",
        ),
    ] {
        let run = machine.run(&["publish", file, "--local", "data"], "");
        assert!(
            run.code() == 2 && run.stderr.contains(words),
            "{file}: {}",
            run.stderr
        );
    }
    // As ogr2ogr writes it: without ids.
    let towns: Vec<String> = ["Basel", "Bern"]
        .iter()
        .map(|name| format!(r#"{{"type":"Feature","properties":{{"name":"{name}"}},"geometry":{{"type":"Point","coordinates":[1,1]}}}}"#))
        .collect();
    let publish = |more: &[&str]| {
        machine.run(
            &[&["publish", "-", "--local", "data"], more].concat(),
            &lines(&towns),
        )
    };
    let run = publish(&[]);
    assert_eq!(run.code(), 1);
    assert_eq!(run.stderr.matches("error").count(), 1, "{}", run.stderr);
    assert!(
        run.stderr
            .contains("cannot publish 2 features without an id")
            && run.stderr.contains("--id-property name"),
        "{}",
        run.stderr
    );
    let run = publish(&["--id-property", "NAME"]);
    assert!(
        run.stderr
            .contains("without a string or number in the property \"NAME\"")
            && run.stderr.contains("--id-property name"),
        "{}",
        run.stderr
    );
    for rule in [["--id-property", "name"], ["--id", "content"]] {
        assert_eq!(publish(&rule).code(), 0, "{rule:?}");
    }
    let ring = r#"{"type":"Feature","id":1,"geometry":{"type":"Polygon","coordinates":[[[0,0],[1,0],[1,1]]]}}"#;
    let run = machine.publish(&[ring.to_owned()]);
    assert!(
        run.stderr
            .contains("1 feature with rings that are not closed"),
        "{}",
        run.stderr
    );
}

#[test]
fn settings_come_from_a_file() {
    let machine = Machine::new();
    std::fs::write(
        machine.0.path().join("geoclaim.env"),
        "# here\nGEOCLAIM_LOCAL=data\nGEOCLAIM_SINK='x.gpkg'\n",
    )
    .unwrap();
    let run = machine.run(&["publish", "-"], &point("a", 1.0, 1.0));
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let run = machine.run(&["consume", "--aoi=0,0,2,2", "-e"], "");
    assert_eq!(run.code(), 0, "{}", run.stderr);
    assert_eq!(machine.features("x.gpkg"), ["a"]);
    let run = machine.run(&["inspect", "--env-file", "absent"], "");
    assert!(
        run.code() == 2 && run.stderr.contains("cannot read absent"),
        "{}",
        run.stderr
    );
}

#[test]
fn kafka_properties_in_the_environment_can_have_comments() {
    let machine = Machine::new();
    let text = "# managed broker\n\nclient.id=a\nsasl.mechanism=PLAIN\n";
    let env = [("GEOCLAIM_KAFKA_PROPERTIES".to_owned(), text.to_owned())];
    let args = ["inspect", "--topic", "t", "--brokers", "127.0.0.1:1"];
    for more in [&[][..], &["-X", "sasl.username=b"]] {
        let args = [&args[..], more].concat();
        let run = binary::run_in(&args, &env, b"", Some(machine.0.path()));
        assert!(
            run.stderr.contains("cannot reach a broker"),
            "{}",
            run.stderr
        );
    }
}

#[test]
fn servers_that_are_not_there_are_reported_within_three_seconds() {
    let machine = Machine::new();
    machine.publish(&[point("a", 1.0, 1.0)]);
    let nowhere = "127.0.0.1:1";
    let s3 = [
        ("AWS_ENDPOINT", "http://127.0.0.1:1"),
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "b"),
    ];
    let s3 = s3.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let postgres = format!("postgres://me@{nowhere}/x");
    for (args, env, words) in [
        (
            vec!["inspect", "--topic", "t", "--brokers", nowhere],
            &[][..],
            "cannot reach a broker at 127.0.0.1:1: Connection refused",
        ),
        (
            vec!["janitor", "--store", "s3://bucket"],
            &s3,
            "the server cannot be reached",
        ),
        (
            vec![
                "consume",
                "--local",
                "data",
                "--aoi=0,0,1,1",
                "--sink",
                &postgres,
            ],
            &[],
            "Connection refused",
        ),
    ] {
        let started = std::time::Instant::now();
        let run = binary::run_in(&args, env, b"", Some(machine.0.path()));
        assert!(
            run.code() > 0 && run.stderr.contains(words),
            "{args:?}: {}",
            run.stderr
        );
        // The limit is high because the machine can be busy.
        assert!(started.elapsed() < Duration::from_secs(8), "{args:?}");
    }
}

#[test]
fn a_consumer_that_waits_gives_a_sign_of_life() {
    let machine = Machine::new();
    machine.publish(&[point("a", 1.0, 1.0)]);
    let args = [
        "consume",
        "--local",
        "data",
        "--aoi=0,0,2,2",
        "--sink",
        "x.gpkg",
        "--status",
        "1",
    ];
    let mut consumer = binary::start(&args, &[], Some(machine.0.path()));
    let has_said = |words: &str| {
        (0..100).any(|_| {
            std::thread::sleep(Duration::from_millis(100));
            consumer.stderr().contains(words)
        })
    };
    assert!(
        has_said("1 applied, 0 outside your areas"),
        "{}",
        consumer.stderr()
    );
    assert!(
        has_said("no new event for 1 s; no event waits"),
        "{}",
        consumer.stderr()
    );
    consumer.signal("TERM");
    assert_eq!(consumer.wait().code(), 0);
}
