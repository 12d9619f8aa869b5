//! `Connection::from_env` of both crates. Each case runs this test program again, with its own variables.

use std::{
    env,
    ffi::OsStr,
    fs,
    os::unix::ffi::OsStrExt as _,
    path::Path,
    process::{Command, Output},
};

use geoclaim::{Connection, FaultKind, Source, topics::TopicPlace};
use geoclaim_tests::{binary, sample::point};

/// The test that also is the child process.
const TEST: &str = "library::environment::the_library_reads_the_variables_as_the_program_does";

/// Variable with the task of the child process.
const TASK: &str = "TEST_ENVIRONMENT_TASK";

const SECRET: &str = "hunter2";

/// Variables by the end of their names. Their values need not be UTF-8.
type Variables<'a> = &'a [(&'a str, &'a [u8])];

/// Runs a command in `folder`, with only these variables of geoclaim.
fn run(command: &mut Command, folder: &Path, variables: Variables<'_>) -> Output {
    for (name, _) in env::vars_os() {
        if name.as_bytes().starts_with(b"GEOCLAIM_") {
            command.env_remove(name);
        }
    }
    for (name, value) in variables {
        command.env(format!("GEOCLAIM_{name}"), OsStr::from_bytes(value));
    }
    let command = command.current_dir(folder).env("HOME", folder.join("home"));
    command.output().unwrap()
}

/// Returns the answer of a child process to the task `describe` or `publish`.
pub(crate) fn ask(task: &str, folder: &Path, variables: Variables<'_>) -> String {
    let mut child = Command::new(env::current_exe().unwrap());
    child.args([TEST, "--exact", "--nocapture"]).env(TASK, task);
    let output = run(&mut child, folder, variables);
    assert!(output.status.success(), "{output:?}");
    let stdout = String::from_utf8(output.stdout).unwrap();
    let (_, answer) = stdout.split_once("answer: ").unwrap();
    answer.lines().next().unwrap().to_owned()
}

fn describe(place: &TopicPlace, topic: &str, dead_letters: &str) -> String {
    if let TopicPlace::Kafka(kafka) = place {
        let properties = kafka.properties.iter().collect::<Vec<_>>();
        return format!("{} {properties:?} {topic} {dead_letters}", kafka.brokers);
    }
    let place = if place.is_local() { "local" } else { "nowhere" };
    format!("{place} {topic} {dead_letters}")
}

#[tokio::main]
async fn answer(task: &str) -> String {
    let shard = geoclaim_shard::Connection::from_env();
    let connection = match Connection::from_env() {
        Ok(connection) => connection,
        Err(fault) => {
            assert_eq!(fault.kind, FaultKind::Configuration);
            assert_eq!(shard.unwrap_err().to_string(), fault.to_string());
            return fault.to_string();
        }
    };
    let shard = shard.unwrap();
    let dead_letters = connection.dead_letter_topic_name();
    let description = describe(connection.place(), connection.topic_name(), &dead_letters);
    let dead_letters = shard.dead_letter_topic_name();
    assert_eq!(
        describe(shard.place(), shard.topic_name(), &dead_letters),
        description
    );
    if task == "describe" {
        return description;
    }

    let source = Source::bytes("points", point("ferry", 1.0, 1.0));
    match connection.publish([source]).create_topic(1).await {
        Ok(published) => format!("{} published", published.report.published),
        Err(fault) => fault.to_string(),
    }
}

#[test]
fn the_library_reads_the_variables_as_the_program_does() {
    if let Ok(task) = env::var(TASK) {
        return println!("answer: {}", answer(&task));
    }
    let cases: [Variables<'_>; 4] = [
        &[("LOCAL", b"data"), ("KAFKA_PROPERTIES", b"unused")],
        &[("LOCAL", b"~/data"), ("TOPIC", b"ships")],
        &[("LOCAL", b"data"), ("STORE", b"file://$HOME/bodies")],
        &[("LOCAL", b"d\xe4ta"), ("STORE", b"bodies")],
    ];
    for variables in cases {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(ask("publish", folder.path(), variables), "1 published");

        // The program finds the feature in the same topic, with the same store.
        fs::write(folder.path().join("a.geojson"), point("ferry", 1.0, 1.0)).unwrap();
        let mut program = Command::new(binary::path());
        let output = run(
            program.args(["publish", "a.geojson"]),
            folder.path(),
            variables,
        );
        let text = format!("{output:?}");
        assert!(text.contains("0 added, 0 changed, 1 unchanged"), "{text}");
        assert!(!folder.path().join("~").exists() && !folder.path().join("$HOME").exists());
    }
}

#[test]
fn a_store_alone_is_a_dataset_and_no_file_of_settings_counts() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("geoclaim.env"), "GEOCLAIM_LOCAL=data").unwrap();
    fs::write(folder.path().join("geoclaim.toml"), "local = \"data\"").unwrap();
    assert!(ask("describe", folder.path(), &[]).contains("set GEOCLAIM_BROKERS"));
    let dataset: Variables<'_> = &[("STORE", b"store"), ("TOPIC", b"trees")];
    assert_eq!(
        ask("describe", folder.path(), dataset),
        "nowhere trees trees.dead-letters"
    );
}

#[test]
fn the_properties_of_the_variable_replace_those_of_the_file() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a=b"), "client.id=file\nlinger.ms=7").unwrap();
    let variables: Variables<'_> = &[
        ("BROKERS", b"127.0.0.1:1"),
        ("TOPIC", b"ships"),
        ("STORE", b"bodies"),
        ("DEAD_LETTER_TOPIC", b"wrecks"),
        ("KAFKA_CONFIG", b"a=b"),
        ("KAFKA_PROPERTIES", b"# ours\nclient.id = variable\n"),
    ];
    assert_eq!(
        ask("describe", folder.path(), variables),
        r#"127.0.0.1:1 [("client.id", "variable"), ("linger.ms", "7")] ships wrecks"#
    );
}

#[test]
fn a_connection_needs_no_topic_until_a_job_opens() {
    let folder = tempfile::tempdir().unwrap();
    let variables: Variables<'_> = &[("BROKERS", b"127.0.0.1:1"), ("STORE", b"bodies")];
    assert!(ask("describe", folder.path(), variables).starts_with("127.0.0.1:1"));
    assert!(ask("publish", folder.path(), variables).contains("set GEOCLAIM_TOPIC"));
}

#[test]
fn an_error_names_its_variable_and_no_secret() {
    let local: Variables<'_> = &[("LOCAL", b"data")];
    let kafka: Variables<'_> = &[
        ("BROKERS", b"127.0.0.1:1"),
        ("TOPIC", b"ships"),
        ("STORE", b"bodies"),
    ];
    let mut cases: Vec<(Variables<'_>, &str, &[u8], &str)> = vec![
        (local, "LOCAL", b"", "it is empty"),
        (local, "LOCAL", b"~nobody/data", "what ~nobody stands for"),
        (local, "BROKERS", b"", "it is empty"),
        (local, "BROKERS", b"127.0.0.1:1", "both set"),
        (local, "TOPIC", b"", "it is empty"),
        (local, "STORE", b"", "it is empty"),
        (local, "STORE", b"s3://a:hunter2@\xff", "not UTF-8"),
        (local, "DEAD_LETTER_TOPIC", b"", "it is empty"),
    ];
    let of_kafka: [(&str, &[u8], &str); 6] = [
        ("KAFKA_CONFIG", b"", "it is empty"),
        ("KAFKA_CONFIG", b"absent", "from absent"),
        ("KAFKA_CONFIG", b"sasl.password=hunter2", "does not exist"),
        ("KAFKA_PROPERTIES", b"\nhunter2", "line 2"),
        ("KAFKA_PROPERTIES", b"sasl.password=hunter2\xff", "UTF-8"),
        ("KAFKA_PROPERTIES", b"sasl.password=hunter2", "mechanism"),
    ];
    cases.extend(of_kafka.map(|(name, value, cause)| (kafka, name, value, cause)));
    cases.push((&kafka[..1], "TOPIC", b"ships", "set GEOCLAIM_STORE"));

    let folder = tempfile::tempdir().unwrap();
    for (others, name, value, cause) in cases {
        let variables = [others, &[(name, value)]].concat();
        let error = ask("describe", folder.path(), &variables);
        let is_named = error.contains(&format!("GEOCLAIM_{name}")) || cause.contains("GEOCLAIM_");
        assert!(is_named && error.contains(cause), "{name}: {error}");
        assert!(!error.contains(SECRET), "{error}");
    }
}
