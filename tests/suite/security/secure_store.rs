//! Object stores with TLS, and accounts with few permissions.

use std::{path::Path, sync::OnceLock};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    certificates::Authority,
    components::{SeaweedFs, Unavailable, require},
    sample::{large, lines, point},
};

/// Accounts and what they may do in the bucket `bodies`.
const IDENTITIES: &str = r#"
{"name":"all","credentials":[{"accessKey":"all","secretKey":"secret"}],"actions":["Read:bodies","Write:bodies","List:bodies"]},
{"name":"reader","credentials":[{"accessKey":"reader","secretKey":"secret"}],"actions":["Read:bodies"]},
{"name":"writer","credentials":[{"accessKey":"writer","secretKey":"secret"}],"actions":["Write:bodies"]}"#;

fn store() -> Option<&'static SeaweedFs> {
    static SHARED: OnceLock<Result<SeaweedFs, Unavailable>> = OnceLock::new();
    let started = SHARED.get_or_init(|| {
        let store = SeaweedFs::start_with_identities(IDENTITIES)?;
        store.create_bucket("bodies").unwrap();
        Ok(store)
    });
    require("seaweedfs", started.as_ref().map_err(Clone::clone))
}

/// Runs the program with a local topic and the bucket.
fn run(store: &SeaweedFs, account: &str, folder: &Path, args: &[&str]) -> FinishedRun {
    let mut env = store.env();
    env.extend([
        ("AWS_ACCESS_KEY_ID".to_owned(), account.to_owned()),
        ("AWS_SECRET_ACCESS_KEY".to_owned(), "secret".to_owned()),
    ]);
    let input = lines(&[large("a"), point("b", 1.0, 1.0)]);
    let place = ["--local", "data", "--store", "s3://bodies/x"];
    let args = [args, &place].concat();
    binary::run_in(&args, &env, input.as_bytes(), Some(folder))
}

#[test]
fn a_consumer_needs_only_to_read() {
    let Some(store) = store() else { return };
    let folder = tempfile::tempdir().unwrap();
    let published = run(store, "all", folder.path(), &["publish", "-"]);
    assert_eq!(published.code(), 0, "{}", published.stderr);
    let args = ["consume", "-e", "--aoi=0,0,9,9", "--report", "json"];
    let consumed = run(store, "reader", folder.path(), &args);
    assert_eq!(consumed.code(), 0, "{}", consumed.stderr);
    assert_eq!(consumed.report()["applied"], 2);
}

#[test]
fn an_account_without_a_permission_is_told_which() {
    let Some(store) = store() else { return };
    let folder = tempfile::tempdir().unwrap();
    for (account, remedy) in [
        ("reader", "grant PutObject"),
        ("writer", "grant GetObject"),
        ("unknown", "check AWS_ACCESS_KEY_ID"),
    ] {
        let run = run(store, account, folder.path(), &["publish", "-"]);
        assert_eq!(run.code(), 2, "{account}: {}", run.stderr);
        let others = run.stderr.lines().filter(|it| !it.starts_with("hint: "));
        assert_eq!(others.count(), 1, "{}", run.stderr);
        assert!(run.stderr.contains(remedy), "{account}: {}", run.stderr);
    }
}

#[test]
fn a_store_with_a_private_authority_needs_its_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "authority").unwrap();
    let server = authority.issue("server").unwrap();
    let Some(store) = require("seaweedfs", SeaweedFs::start_with_tls(&server)) else {
        return;
    };
    store.create_bucket("bodies").unwrap();
    let publish = |authorities: &str| {
        let mut env = store.env();
        env.push(("AWS_CA_BUNDLE".into(), authorities.into()));
        env.push(("AWS_ENDPOINT".into(), store.tls_endpoint()));
        let args = [
            "publish",
            "-",
            "--local",
            "data",
            "--store",
            "s3://bodies/x",
        ];
        binary::run_in(&args, &env, large("a").as_bytes(), Some(folder.path()))
    };
    let refused = publish("");
    let has = |words| refused.stderr.contains(words);
    assert!(
        refused.code() > 0 && has("unknown authority") && has("AWS_CA_BUNDLE"),
        "{}",
        refused.stderr
    );
    let run = publish(authority.root().to_str().unwrap());
    assert_eq!(run.code(), 0, "{}", run.stderr);
}
