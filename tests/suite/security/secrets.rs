//! Tests that no output of the command line contains a secret, even if the user passed the secret
//! in the wrong place.
//!
//! Each case expects the error about its secret. Any other error would come before the program has
//! read the secret.

use geoclaim_tests::components::EmbeddedBroker;
use geoclaim_tests::{binary, sample::point};

const SECRET: &str = "hunter2-do-not-tell";

const PUBLISH: &[&str] = &["publish", "a.geojson"];
const CONSUME: &[&str] = &["consume", "--aoi=0,0,2,2", "--until-end"];

/// Runs a command beside the file `a.geojson`, with the most verbose log. Checks that the command
/// fails with an error that has all `words`, and that no output has the secret.
#[track_caller]
fn refuses(args: &[&[&str]], env: &[(&str, &str)], words: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.geojson"), point("a", 1.0, 1.0)).unwrap();
    // Creates the topic of `--local data`.
    let local = [PUBLISH, &["--local", "data"]].concat();
    let run = binary::run_in(&local, &[], b"", Some(folder.path()));
    assert_eq!(run.code(), 0, "{}", run.stderr);

    // Without an endpoint and a key, a client of S3 would ask other hosts.
    let always = [
        ("AWS_ENDPOINT", "http://127.0.0.1:1"),
        ("AWS_ACCESS_KEY_ID", "dummy"),
        ("AWS_SECRET_ACCESS_KEY", "dummy"),
        ("GEOCLAIM_LOG", "trace"),
    ];
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let env: Vec<_> = always.iter().chain(env).map(owned).collect();
    let args = args.concat();
    let run = binary::run_in(&args, &env, b"", Some(folder.path()));
    let output = format!("{}{}", run.stdout, run.stderr);
    let error = run.errors().into_iter().next();
    let is_expected = |error: String| words.iter().all(|word| error.contains(word));
    assert!(
        run.code() > 0 && error.is_some_and(is_expected),
        "{args:?} {env:?} must fail with {words:?}: {output}"
    );
    assert!(!output.contains(SECRET), "{args:?} {env:?}: {output}");
}

#[test]
fn a_secret_in_a_wrong_kafka_property_is_not_repeated() {
    // The program passes the properties to its client only when it has reached a broker.
    let broker = EmbeddedBroker::start().unwrap();
    broker.create_topic("t", 1).unwrap();
    let brokers = broker.settings().brokers;
    let place = ["--brokers", &brokers, "--topic", "t", "--store", "bodies"];
    let unknown = ["No such configuration property", "sasl.pasword"];
    let oauth = "sasl.oauthbearer.client.secret";
    let no_name = ["has no \"=\""];
    for (property, as_option, as_variable) in [
        (format!("sasl.pasword={SECRET}"), &unknown[..], &unknown[..]),
        (
            format!("{oauth}={SECRET}"),
            &[oauth, "from the command line"],
            &[oauth, "without a mechanism"],
        ),
        (SECRET.to_owned(), &no_name, &no_name),
    ] {
        for command in [PUBLISH, CONSUME] {
            refuses(&[command, &place, &["-X", &property]], &[], as_option);
            let env = [("GEOCLAIM_KAFKA_PROPERTIES", &*property)];
            refuses(&[command, &place], &env, as_variable);
        }
    }
}

#[test]
fn a_password_in_a_url_is_not_repeated() {
    let local = ["--local", "data"];
    let visible = ["a URL with a password", "from the command line"];
    for (scheme, cause) in [
        ("Postgres", "Connection refused"),
        ("postgres", "Connection refused"),
        ("mysql", "unknown kind of sink"),
    ] {
        let sink = format!("{scheme}://geo:{SECRET}@127.0.0.1:1/db");
        refuses(&[CONSUME, &local, &["--sink", &sink]], &[], &visible);
        refuses(&[CONSUME, &local], &[("GEOCLAIM_SINK", &sink)], &[cause]);
    }
    let store = format!("s3://key:{SECRET}@bucket/bodies");
    let endpoint = format!("http://key:{SECRET}@127.0.0.1:1");
    for command in [PUBLISH, CONSUME] {
        refuses(&[command, &local, &["--store", &store]], &[], &visible);
        let env = [("GEOCLAIM_STORE", &*store)];
        refuses(&[command, &local], &env, &["contains credentials"]);
        refuses(
            &[command, &local, &["--store", "s3://bucket"]],
            &[("AWS_ENDPOINT", &endpoint)],
            &["AWS_ENDPOINT", "contains a user or a password"],
        );
    }
}

#[test]
fn the_help_names_a_variable_without_its_value() {
    let store = format!("s3://key:{SECRET}@bucket/bodies");
    let env = [("GEOCLAIM_STORE".to_owned(), store)];
    let help = binary::run(&["publish", "--help"], &env, b"").stdout;
    assert!(
        help.contains("GEOCLAIM_STORE") && !help.contains(SECRET),
        "{help}"
    );
}
