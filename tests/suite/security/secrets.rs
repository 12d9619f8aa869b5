//! Tests that no output of the command line contains a secret, even if the user passed the secret
//! in the wrong place.

use geoclaim_tests::binary;

const SECRET: &str = "hunter2-do-not-tell";

#[test]
fn a_secret_that_is_given_wrongly_is_not_repeated() {
    let all = [
        "--brokers",
        "localhost:1",
        "--topic",
        "t",
        "--store",
        "memory://",
    ];
    let consume = [&["consume", "--aoi", "0,0,1,1"][..], &all].concat();
    let publish = [&["publish"][..], &all, &["none.geojson"]].concat();
    let property = |name: &str| format!("{name}{SECRET}");
    let [mistyped, oidc, bare] =
        ["sasl.pasword=", "sasl.oauthbearer.client.secret=", ""].map(property);
    let sinks = ["Postgres://geo:", "mysql://geo:", "postgres://geo:"]
        .map(|start| format!("{start}{SECRET}@127.0.0.1:1/db"));
    let store = format!("s3://key:{SECRET}@bucket/bodies");
    let mut lines: Vec<Vec<&str>> = Vec::new();
    for property in [&mistyped, &oidc, &bare] {
        lines.extend([
            [&consume[..], &["-X", property]].concat(),
            [&publish[..], &["-X", property]].concat(),
        ]);
    }
    lines.extend(
        sinks
            .iter()
            .map(|sink| [&consume[..], &["--sink", sink]].concat()),
    );
    lines.push(vec![
        "consume",
        "--aoi",
        "0,0,1,1",
        "--brokers",
        "localhost:1",
        "--topic",
        "t",
        "--store",
        &store,
    ]);
    for args in lines {
        refuses(&args, &[]);
    }
    for (name, value) in [
        ("GEOCLAIM_KAFKA_PROPERTIES", bare.clone()),
        ("GEOCLAIM_KAFKA_PROPERTIES", mistyped.clone()),
        ("AWS_ENDPOINT", format!("http://key:{SECRET}@127.0.0.1:1")),
    ] {
        let args = [
            "publish",
            "--brokers",
            "localhost:1",
            "--topic",
            "t",
            "--store",
            "s3://bucket",
            "none.geojson",
        ];
        refuses(&args, &[(name.to_owned(), value)]);
    }
    let help = binary::run(
        &["publish", "--help"],
        &[("GEOCLAIM_STORE".into(), store.clone())],
        b"",
    );
    assert!(
        help.code() == 0 && !help.stdout.contains(SECRET),
        "{}",
        help.stdout
    );
}

fn refuses(args: &[&str], env: &[(String, String)]) {
    let run = binary::run(args, env, b"");
    assert!(run.code() != 0 && !run.stderr.is_empty(), "{args:?}");
    assert!(
        !run.stderr.contains(SECRET) && !run.stdout.contains(SECRET),
        "{args:?} {env:?}: {}{}",
        run.stderr,
        run.stdout
    );
}
