//! Each command with no more rights in the store and the database than `docs/reference/connections.md` lists.

use geoclaim_tests::{
    binary,
    components::{Kafka, Postgres, SeaweedFs, require},
    sample::{large, lines, point, write_giant},
};
use serde_json::json;

/// Accounts with their actions. An action can be for one folder of the bucket only.
const ACCOUNTS: [(&str, &str); 10] = [
    (
        "publisher",
        "PutObject GetObject ListBucket DeleteObject:bodies/damaged/ DeleteObject:bodies/clock/ DeleteObject:bodies/self-test/",
    ),
    ("snapshot", "PutObject GetObject ListBucket"),
    (
        "consumer",
        "GetObject ListBucket PutObject:bodies/damaged/ PutObject:bodies/topics/ PutObject:copies/",
    ),
    (
        "sweep",
        "GetObject PutObject DeleteObject ListBucket GetLifecycleConfiguration",
    ),
    (
        "janitor",
        "ListBucket DeleteObject ListBucketMultipartUploads AbortMultipartUpload",
    ),
    (
        "forwarder",
        "GetObject ListBucket PutObject:bodies/damaged/ PutObject:bodies/topics/ PutObject:bodies/state/",
    ),
    ("redrive", "GetObject ListBucket"),
    ("inspector", "GetObject"),
    ("verdict", "GetObject ListBucket"),
    (
        "lister",
        "ListBucket GetObject:bodies/state/ GetObject:bodies/topics/ PutObject:bodies/topics/",
    ),
];

fn policy(actions: &str) -> String {
    let statement = |action: &str| {
        let (action, folder) = action.split_once(':').unwrap_or((action, ""));
        let resource = match action.contains("Bucket") || action.contains("Lifecycle") {
            true => "arn:aws:s3:::rights".to_owned(),
            false => format!("arn:aws:s3:::rights/{folder}*"),
        };
        json!({"Effect": "Allow", "Action": [format!("s3:{action}")], "Resource": [resource]})
    };
    let statements = Vec::from_iter(actions.split(' ').map(statement));
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

fn the_documented_rights_are_enough(name: &str, is_minio: bool) {
    let accounts = ACCOUNTS.map(|(name, actions)| (name, policy(actions)));
    let (Some(kafka), Some(postgres), Some(store)) = (
        require("kafka", Kafka::shared()),
        require("postgres", Postgres::shared()),
        require(name, SeaweedFs::start_with_accounts(is_minio, &accounts)),
    ) else {
        return;
    };
    store.create_bucket("rights").unwrap();
    let database = postgres.create_database().unwrap();
    let (writer, reader) = (format!("{name}_writer"), format!("{name}_reader"));
    let query = |sql: &str| postgres.query(&database, sql).unwrap();
    query(&format!(
        "CREATE EXTENSION postgis; CREATE USER {writer}; CREATE USER {reader}; REVOKE TEMPORARY ON DATABASE {database} FROM PUBLIC;
         GRANT TEMPORARY ON DATABASE {database} TO {writer}; GRANT CREATE ON SCHEMA public TO {writer}"
    ));
    let sink = |user: &str| {
        postgres
            .url(&database)
            .replace("postgres@", &format!("{user}@"))
    };
    let folder = tempfile::tempdir().unwrap();
    let topic = format!("rights-{name}");
    let run_to = |status: i32, account: &str, line: &str, input: &str| {
        let mut env = store.env();
        let own = [
            ("AWS_ACCESS_KEY_ID", account),
            ("GEOCLAIM_BROKERS", kafka.bootstrap()),
            ("GEOCLAIM_TOPIC", &topic),
            ("GEOCLAIM_GROUP", &topic),
            ("GEOCLAIM_STORE", "s3://rights/bodies"),
        ];
        env.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let args = Vec::from_iter(line.split(' '));
        let run = binary::run_in(&args, &env, input.as_bytes(), Some(folder.path()));
        let said = run.stdout.clone() + &run.stderr;
        let is_denied = said.contains("denied") || said.contains("Denied");
        assert_eq!(
            (run.code(), is_denied),
            (status, status == 2),
            "{line}: {said}"
        );
    };
    let run = |account: &str, line: &str| run_to(0, account, line, "");

    let first = lines(&[large("a"), large("b"), point("c", 1.0, 1.0)]);
    run_to(
        0,
        "publisher",
        "publish - --create-topic --partitions 1 --delete-missing",
        &first,
    );
    let copy = format!("--aoi=0,0,9,9 --sink {}", sink(&writer));
    run_to(2, "lister", &format!("consume -e {copy}"), "");
    run("consumer", &format!("consume -e {copy}"));
    assert_eq!(query("SELECT count(*) FROM features"), "3");
    // Its geometry goes through a temporary table.
    write_giant(&folder.path().join("giant.geojson"), 19 << 20).unwrap();
    run(
        "publisher",
        "publish giant.geojson --delete b --writer files",
    );
    run("snapshot", "snapshot");
    run("consumer", &format!("consume -e {copy}"));
    assert_eq!(
        query("SELECT string_agg(feature_id, ' ' ORDER BY feature_id) FROM features"),
        "a c giant"
    );
    run("consumer", &format!("verify {copy}"));
    let other = format!("consume -e --aoi=0,0,0.2,0.2 --group {topic}");
    run(
        "consumer",
        &format!("{other}-copies --sink s3://rights/copies"),
    );
    run(
        "forwarder",
        &format!("{other}-topic --sink kafka:{topic}-out --create-topic"),
    );
    query(&format!(
        "GRANT SELECT ON ALL TABLES IN SCHEMA public TO {reader}"
    ));
    run("inspector", "inspect --resolve");
    run(
        "verdict",
        &format!("inspect --feature a --sink {}", sink(&reader)),
    );
    kafka.create_topic(&format!("{topic}-in"), 1, &[]).unwrap();
    run(
        "publisher",
        &format!("publish --from {topic}-in -e --writer files"),
    );
    run("redrive", "redrive --send");
    run("sweep", &format!("sweep --delete --also-topic {topic}-out"));
    run("sweep", &format!("audit --all --also-topic {topic}-out"));
    run("janitor", "janitor --delete");
    run_to(2, "inspector", "publish -", &first);
    run_to(
        2,
        "consumer",
        &format!("consume -e --aoi=0,0,9,9 --sink {}", sink(&reader)),
        "",
    );
}

#[test]
fn the_documented_rights_are_enough_on_seaweedfs() {
    the_documented_rights_are_enough("seaweedfs", false);
}

#[test]
fn the_documented_rights_are_enough_on_minio() {
    the_documented_rights_are_enough("minio", true);
}
