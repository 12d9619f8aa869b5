//! The words of an error in a name, or in the answer of a server, decide nothing.

use geoclaim_tests::sample::point;

use crate::program::local::Machine;

#[test]
fn a_file_that_is_named_like_a_full_disk_is_only_missing() {
    let machine = Machine::new();
    for name in [
        "the disk is full.geojson",
        "No space left on device (os error 28)",
        "a: No space left on device.geojson",
        "plots [53100].geojson",
    ] {
        let run = machine.run(&["publish", name, "--local", "data"], "");
        let has_hint = run.stderr.contains("\nhint: check the path");
        assert!(has_hint, "{}", run.stderr);
        assert_eq!(run.code(), 2, "{}", run.stderr);
    }
}

#[test]
fn a_folder_that_is_named_like_a_refusal_is_a_store() {
    let machine = Machine::new();
    for folder in ["NoSuchBucket", "ContainerNotFound", "bucket does not exist"] {
        let run = machine.run(&["publish", "-", "--local", folder], &point("a", 1.0, 1.0));
        assert_eq!(run.code(), 0, "{}", run.stderr);
    }
}

/// Publishes to a bucket whose server answers each request with this error.
fn publish_against(status: u16, code: &str, message: &str) -> geoclaim_tests::binary::FinishedRun {
    let page = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    let port = geoclaim_tests::http_server::start(move |_, _| (status, page.clone()));
    let endpoint = format!("http://127.0.0.1:{}", port.unwrap());
    let env = [
        ("AWS_ENDPOINT", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "b"),
    ];
    let env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let args = ["publish", "-", "--local", "data", "--store", "s3://bucket"];
    let (machine, input) = (Machine::new(), geoclaim_tests::sample::large("a"));
    geoclaim_tests::binary::run_in(&args, &env, input.as_bytes(), Some(machine.path()))
}

#[test]
fn the_message_of_a_server_names_no_setting() {
    let message = "no (setting `max_delete`)";
    let run = publish_against(403, "Odd", message);
    assert!(run.stderr.contains(message), "{}", run.stderr);
    assert!(!run.stderr.contains("--max-delete"), "{}", run.stderr);
}

#[test]
fn the_message_of_a_server_does_not_make_a_refusal_an_outage() {
    let message = "no access to ExpiredToken/503 Service Unavailable";
    let run = publish_against(403, "Odd", message);
    assert!(run.stderr.contains(message), "{}", run.stderr);
    assert_eq!(run.code(), 2, "{}", run.stderr);
}
