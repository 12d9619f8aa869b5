//! Refusals of S3 that the local stores cannot give, and the profiles of the AWS tools.

use std::{fs, path::Path, sync::Arc};

use geoclaim_common::{
    Envelope, FaultKind,
    envelope::Content,
    store::Store,
    stream::{MemorySource, OutgoingRecord},
};
use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{SeaweedFs, require, seaweedfs::SECRET_KEY},
    faulty::{Behaviour, FaultyStore},
    http_server,
    sample::{large, lines},
};

use crate::support::{ConsumerFixture, THEN, memory, published};

fn run(folder: &Path, line: &str, env: &[(&str, &str)], input: &str) -> FinishedRun {
    let home = [("HOME", folder.to_str().unwrap())];
    let env = env.iter().chain(&home);
    let env = Vec::from_iter(env.map(|(name, value)| (name.to_string(), value.to_string())));
    let args = Vec::from_iter(line.split(' '));
    binary::run_in(&args, &env, input.as_bytes(), Some(folder))
}

/// Runs a command against a server that answers with an error page, or for `None` as an empty bucket.
fn refused(
    folder: &Path,
    line: &str,
    error: impl Fn(&str) -> Option<(u16, &'static str, &'static str)> + Send + 'static,
) -> FinishedRun {
    let port = http_server::start(move |request, _| {
        let (status, code, message) = match error(request.url()) {
            None if request.url().contains("list-type") => {
                return (200, "<ListBucketResult/>".into());
            }
            error => error.unwrap_or((404, "NoSuchKey", "")),
        };
        let page = format!(
            r#"<?xml version="1.0"?><Error><Code>{code}</Code><Message>{message}</Message><Token-0>hunter2</Token-0></Error>"#
        );
        (status, page)
    });
    let endpoint = format!("http://127.0.0.1:{}", port.unwrap());
    let env = [
        ("AWS_ENDPOINT", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "a"),
        ("AWS_SECRET_ACCESS_KEY", "b"),
    ];
    let line = format!("{line} --local data --store s3://bucket");
    run(folder, &line, &env, &large("new"))
}

#[test]
fn a_missing_permission_for_the_key_stops_the_run_with_the_words_of_the_server() {
    const MESSAGE: &str = "arn:aws:iam::1:user/reader is not authorized to perform: kms:Decrypt";
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let input = lines(&["a", "b", "c"].map(large));
    assert_eq!(run(folder, "publish - --local data", &[], &input).code(), 0);
    let stored = folder.join("data/bodies");
    let error = move |url: &str| {
        let key = url.trim_start_matches("/bucket/");
        let is_stored = key.starts_with("geom/") && stored.join(key).exists();
        is_stored.then_some((403, "AccessDenied", MESSAGE))
    };
    let consumed = refused(folder, "consume -e --aoi=0,0,9,9", error);
    let has = |run: &FinishedRun| run.code() == 2 && run.stderr.contains(MESSAGE);
    assert!(has(&consumed), "{}", consumed.stderr);
    let again = "consume -e --aoi=0,0,9,9 --local data --report json";
    let report = run(folder, again, &[], "").report();
    assert_eq!([&report["applied"], &report["dead_lettered"]], [3, 0]);

    let error = |url: &str| {
        url.contains("self-test")
            .then_some((403, "AccessDenied", MESSAGE))
    };
    let published = refused(folder, "publish -", error);
    let is_misleading = published.stderr.contains("PutObject");
    assert!(has(&published) && !is_misleading, "{}", published.stderr);
}

#[test]
fn errors_of_the_server_keep_their_cause() {
    let folder = tempfile::tempdir().unwrap();
    for (error, status, words) in [
        (
            (400, "ExpiredToken", "It is old."),
            1,
            "(ExpiredToken: It is old.)\nhint: renew",
        ),
        ((301, "PermanentRedirect", ""), 2, "set AWS_REGION"),
        (
            (
                400,
                "AuthorizationHeaderMalformed",
                "expecting &apos;eu-west-1&apos;",
            ),
            2,
            "expecting 'eu-west-1')\nhint: set AWS_REGION",
        ),
    ] {
        let run = refused(folder.path(), "publish -", move |_| Some(error));
        let is_clear = run.stderr.contains(words) && !run.stderr.contains("hunter2");
        assert!(
            run.code() == status && is_clear,
            "{}: {}",
            run.code(),
            run.stderr
        );
    }
}

#[test]
fn an_endpoint_without_tls_needs_any_true_value() {
    let folder = tempfile::tempdir().unwrap();
    let janitor = |allowed| {
        // A loopback address for which geoclaim makes no exception.
        let env = [
            ("AWS_ENDPOINT", "http://127.0.0.2:1"),
            ("AWS_ACCESS_KEY_ID", "a"),
            ("AWS_SECRET_ACCESS_KEY", "b"),
            ("AWS_ALLOW_HTTP", allowed),
        ];
        run(folder.path(), "janitor --store s3://bucket", &env, "").stderr
    };
    let (denied, allowed) = (janitor("0"), janitor("1"));
    assert!(denied.contains("set AWS_ALLOW_HTTP=true"), "{denied}");
    assert!(allowed.contains("cannot be reached"), "{allowed}");
}

#[test]
fn profiles_give_the_keys_the_region_and_the_endpoint() {
    let all = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":["*"]}]}"#;
    let started = SeaweedFs::start_with_accounts(false, &[("alice", all.to_owned())]);
    let Some(store) = require("seaweedfs", started) else {
        return;
    };
    store.create_bucket("profiles").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::create_dir(folder.join(".aws")).unwrap();
    let write = |name: &str, text: String| fs::write(folder.join(name), text).unwrap();
    let place = format!("region = eu-north-1\nendpoint_url = {}", store.endpoint());
    write(
        ".aws/config",
        format!(
            "[default]\n{place}\n[profile wrong]\n{place}\n[profile tool]\n{place}\ncredential_process = cat keys.json\n\
             [profile broken]\n{place}\ncredential_process = cat nothing.json\n"
        ),
    );
    let keys = |secret| format!("aws_access_key_id = alice\naws_secret_access_key = {secret}");
    let (right, wrong) = (keys(SECRET_KEY), keys("wrong"));
    write(
        ".aws/credentials",
        format!("[default]\n{right}\n[wrong]\n{wrong}\n"),
    );
    write(
        "keys.json",
        format!(r#"{{"Version":1,"AccessKeyId":"alice","SecretAccessKey":"{SECRET_KEY}"}}"#),
    );
    let named = |name| ("AWS_PROFILE", name);
    let own_keys = [
        named("wrong"),
        ("AWS_ACCESS_KEY_ID", "alice"),
        ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
    ];
    // If the profile were ignored, the requests would not leave this machine.
    let nowhere = [
        ("HTTPS_PROXY", "http://127.0.0.1:1"),
        ("https_proxy", "http://127.0.0.1:1"),
    ];
    for (env, status, words) in [
        (&[][..], 0, ""),
        (&[named("tool")], 0, ""),
        (&own_keys, 0, ""),
        (&[named("wrong")], 2, "SignatureDoesNotMatch"),
        (&[named("broken")], 2, "credential process failed"),
        (&[named("unknown")], 2, "correct AWS_PROFILE"),
    ] {
        let line = "publish - --local data --store s3://profiles";
        let run = run(folder, line, &[env, &nowhere].concat(), &large("a"));
        assert!(
            run.code() == status && run.stderr.contains(words),
            "{env:?}: {}",
            run.stderr
        );
    }
    let key = format!("geom/00/{}.json", "0".repeat(64));
    let url = run(
        folder,
        &format!("url --unchecked --store s3://profiles {key}"),
        &nowhere,
        "",
    );
    assert!(
        url.stdout.contains("eu-north-1"),
        "{}{}",
        url.stdout,
        url.stderr
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_refuses_only_existing_bodies_stops_the_consumer() {
    let store = memory();
    let records = published(&store, lines(&["a", "b", "c"].map(large))).await;
    let key = |record: &OutgoingRecord| match Envelope::decode(record.value.as_ref().unwrap())
        .unwrap()
        .content
    {
        Content::Claim(claim) => claim.key().to_string(),
        _ => panic!("an inline body"),
    };
    let refusing = |count: usize| {
        let keys = Vec::from_iter(records[..count].iter().map(key));
        let script = move |_, key: &str, _| match keys.iter().any(|refused| refused == key) {
            true => Behaviour::Forbidden,
            false => Behaviour::Pass,
        };
        Arc::new(FaultyStore::new(Arc::clone(&store), script)) as Store
    };
    let bench = ConsumerFixture::new();
    let consumer = bench.consumer("[0,0,40,40]", refusing(3));
    let stopped = consumer.run(MemorySource::new(records.clone(), THEN)).await;
    assert_eq!(stopped.unwrap_err().kind, FaultKind::Configuration);
    assert!(bench.letters.records().is_empty());
    let (report, _) = bench
        .consume(records.clone(), "[0,0,40,40]", refusing(1))
        .await;
    assert_eq!((report.applied, report.dead_lettered), (2, 1), "{report:?}");
}
