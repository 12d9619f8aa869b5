//! The commands of `docker-compose.yml`, with Apache Kafka in the place of Redpanda, and without Docker.

mod deployment;

use std::process::Command;

use geoclaim_tests::{binary::RunningProcess, components::kafka::BROKERS_VARIABLE};

use crate::support::feature_ids;
use deployment::ComposeDeployment;

/// Replaces the pause between two sweeps: a line of input ends the day.
const SLEEP: &str = "sleep() { echo asleep; read -r line; }";

/// A short load test in both regions, with bodies in the store.
const LOAD: &str =
    "load --check --aoi=-170,-56,45,72 --duration 1s --rate 40 --large 10 --max-size 400KiB";

/// Names the topics of the follower.
const TABLES: &str = "--also-topic town.{table}";

#[track_caller]
fn assert_passes(mut process: RunningProcess) {
    let run = process.wait();
    assert_eq!(run.code(), 0, "{}{}", run.stdout, run.stderr);
}

#[track_caller]
fn assert_has_swept(sweep: &RunningProcess, days: usize) {
    // A warning about a retried request can have the word, too.
    let has_failed = || sweep.stderr().lines().any(|line| line.starts_with("error"));
    sweep.wait_until("the sweep ends", || {
        sweep.stdout().lines().count() == days || has_failed()
    });
    assert!(!has_failed(), "{}", sweep.stderr());
}

#[test]
fn the_services_fill_their_copies_and_sweep_after_a_load_test() {
    // A broker of the user can be that of Compose, which has these topics already.
    if std::env::var_os(BROKERS_VARIABLE).is_some() {
        return;
    }
    let Some(compose) = ComposeDeployment::new() else {
        return;
    };
    compose.initialise();
    assert_passes(compose.start("snapshot"));
    let mut sweep = compose.start_script("sweep", SLEEP);
    let consumers = ["consumer-europe", "consumer-americas"].map(|it| (it, compose.start(it)));
    assert_passes(compose.start("producer"));
    assert_has_swept(&sweep, 1);
    send_to_the_listener(&compose);
    pull_the_dataset(&compose);
    let router = route_the_sample(&compose);

    compose.run_on_host(0, &format!("{LOAD} --topic geoclaim-features"));
    let audit = compose.run_on_host(0, "audit").stdout;
    assert!(!audit.contains("geoclaim-features.dead-letters"), "{audit}");
    // Without a topic, the load test has its own, in the same store.
    let load = compose.start("load").wait();
    let report = format!("{}{}", load.stdout, load.stderr);
    assert_eq!(load.code(), 0, "{report}");
    assert_eq!(report.matches(", verified").count(), 4, "{report}");
    follow_the_tables(&compose);
    compose.assert_all_started();
    sweep.write(b"\n");
    assert_has_swept(&sweep, 2);
    compose.run_on_host(0, &format!("audit --all {TABLES}"));
    router.signal("TERM");
    assert_passes(router);

    for (service, consumer) in consumers {
        consumer.wait_until("its copy equals the state", || {
            compose
                .start_with_options_of(service, "verify")
                .wait()
                .code()
                == 0
        });
        consumer.signal("TERM");
        assert_passes(consumer);
    }
    let europe = compose.query("SELECT feature_id FROM features");
    let europe = Vec::from_iter(europe.lines().map(String::from));
    assert!(europe.contains(&"ferry".into()), "{europe:?}");
    let americas = feature_ids(&compose.volume("out").join("americas.gpkg"));
    for (ids, inside, outside) in [(europe, "LIE", "ABW"), (americas, "ABW", "LIE")] {
        assert!(
            ids.contains(&inside.into()) && !ids.contains(&outside.into()),
            "{ids:?}"
        );
        assert!(ids.iter().any(|id| id.starts_with("load")), "{ids:?}");
    }

    // The default topic of the dead letters needs no option. An audit names any other topic, and a sweep reads it.
    compose.run_on_host(0, "consume -e --aoi=0,0,1,1 --sink stdout: --group compose --dead-letter-topic geoclaim-features.dead-letters");
    compose.run_on_host(0, "publish --delete a --topic compose-other --create-topic");
    let audit = compose.run_on_host(1, &format!("audit {TABLES}")).stdout;
    assert!(
        audit.contains("further topics use the store: compose-other"),
        "{audit}"
    );
    compose.run_on_host(0, &format!("sweep {TABLES}"));
    compose.run_on_host(0, &format!("sweep --also-topic compose-other {TABLES}"));
}

fn send_to_the_listener(compose: &ComposeDeployment) {
    let listener = compose.start("listener");
    let send = |command: &str| {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", command]).env("no_proxy", "127.0.0.1");
        shell.output().unwrap()
    };
    let request = compose.request_of_guide();
    let with_other_token = request.replace("Bearer ", "Bearer other-");
    listener.wait_until("it refuses another token", || {
        String::from_utf8_lossy(&send(&with_other_token).stderr).contains("error: 401")
    });
    listener.wait_until("it takes the feature", || send(&request).status.success());
    listener.signal("TERM");
    assert_passes(listener);
}

/// Runs the profile `router`, and returns the router, which is still running.
fn route_the_sample(compose: &ComposeDeployment) -> RunningProcess {
    assert!(!compose.is_healthy("router"));
    let router = compose.start("router");
    router.wait_until("the router is healthy", || compose.is_healthy("router"));
    let consumer = compose.start("consumer-chile");
    consumer.wait_until("the copy has its feature", || {
        let run = compose
            .start_with_options_of("consumer-chile", "verify")
            .wait();
        format!("{}{}", run.stdout, run.stderr).contains("the copy is equal: 1 feature")
    });
    consumer.signal("TERM");
    assert_passes(consumer);
    let copy = compose.volume("out").join("chile.gpkg");
    assert_eq!(feature_ids(&copy), ["CHL"]);
    router
}

/// Runs the profile `tables`.
fn follow_the_tables(compose: &ComposeDeployment) {
    compose.create_tables();
    let follower = compose.start("follower");
    // The consumer would find a later topic only within a minute.
    follower.wait_until("it has published both tables", || {
        let run = compose
            .start_with_variables_of("follower", &["status"])
            .wait();
        run.stdout.matches("a stream with 2 features").count() == 2
    });

    let consumer = compose.start("consumer-west");
    consumer.wait_until("each layer has its feature", || {
        let run = compose
            .start_with_options_of("consumer-west", "verify")
            .wait();
        run.stdout.matches("is equal: 1 feature").count() == 2
    });
    for process in [consumer, follower] {
        process.signal("TERM");
        assert_passes(process);
    }
}

fn pull_the_dataset(compose: &ComposeDeployment) {
    assert_passes(compose.start("push"));
    let _web = compose.start_web();
    let pull = compose.start("pull-alps");
    let copy = compose.volume("alps").join("alps.gpkg");
    let names = || {
        let flags = rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY;
        let query =
            "SELECT group_concat(name) FROM countries WHERE name IN ('Liechtenstein', 'Aruba')";
        rusqlite::Connection::open_with_flags(&copy, flags)?
            .query_row(query, [], |row| row.get::<_, String>(0))
    };
    pull.wait_until("the copy has its rows", || names().is_ok());
    assert_eq!(names().unwrap(), "Liechtenstein");
}
