//! Change events that Debezium writes for a table of PostGIS.

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Child, Stdio},
};

use geoclaim_tests::{
    binary,
    components::{Postgres, cache, require, workspace},
    random::Random,
};

use crate::{publish::republish::Republish, support::feature_ids};

/// Number of changes of the table.
const CHANGES: usize = 1_000;

/// Returns random changes in SQL, and the number of records that Debezium writes for them.
fn changes(random: &mut Random) -> (Vec<String>, usize) {
    let mut rows = Vec::new();
    let mut next = 0;
    let mut records = 0;
    let changes = (0..CHANGES).map(|_| {
        // A few geometries are too large for an envelope.
        let segments = if random.one_in(50) { 6_000 } else { 2 };
        let polygon = format!(
            "ST_SetSRID(ST_Buffer(ST_MakePoint({}, {}), 1, {segments}), 4326)",
            random.below(300) as i64 - 150,
            random.below(160) as i64 - 80
        );
        let kind = if rows.is_empty() { 0 } else { random.below(8) };
        // A deletion is followed by a tombstone.
        records += if kind == 7 { 2 } else { 1 };
        match kind {
            0..=3 => {
                next += 1;
                rows.push(next);
                format!("INSERT INTO places VALUES ({next}, 'new', {next}.25, {polygon})")
            }
            4 => {
                let id = rows[random.below(rows.len() as u64) as usize];
                format!("UPDATE places SET geom = {polygon} WHERE id = {id}")
            }
            5 | 6 => {
                let id = rows[random.below(rows.len() as u64) as usize];
                format!("UPDATE places SET name = 'changed {id}', height = -{id} WHERE id = {id}")
            }
            _ => {
                let id = rows.swap_remove(random.below(rows.len() as u64) as usize);
                format!("DELETE FROM places WHERE id = {id}")
            }
        }
    });
    (changes.collect(), records)
}

/// Starts `Capture.java`. `args` are the tables, then its arguments from SCHEMAS on.
fn capture(java: &Path, jars: &Path, source: &Postgres, topic: &Republish, args: &[&str]) -> Child {
    super::java_command(java, jars)
        .arg(workspace().join("tests/interop/debezium/Capture.java"))
        .args([
            "127.0.0.1",
            &source.port().to_string(),
            "postgres",
            "postgres",
        ])
        .args([args[0], topic.real.kafka.bootstrap(), &topic.input])
        .args(&args[1..])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

#[test]
fn a_table_of_postgis_arrives_with_all_changes() {
    let (Some(jars), Some(source), Some(sink), Some(java)) = (
        require("debezium", cache::interop_jars("debezium")),
        require("postgres", Postgres::start_with_logical_log()),
        require("postgres", Postgres::shared()),
        require("java", cache::java_with_compiler()),
    ) else {
        return;
    };
    for schemas in ["false", "true"] {
        let Some(topic) = Republish::new(&format!("debezium-{schemas}"), 3) else {
            return;
        };
        let table = "CREATE EXTENSION IF NOT EXISTS postgis; DROP TABLE IF EXISTS places;
            CREATE TABLE places (id bigint PRIMARY KEY, name text, height numeric, geom geometry(Geometry, 4326));
            ALTER TABLE places REPLICA IDENTITY FULL";
        source.query("postgres", table).unwrap();
        let (changes, records) = changes(&mut Random::new(7));
        let args = ["public.places", schemas, &records.to_string()];
        let mut capture = capture(&java, &jars, &source, &topic, &args);
        let mut line = String::new();
        BufReader::new(capture.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        assert_eq!(line, "ready\n");
        for transaction in changes.chunks(25) {
            source.query("postgres", &transaction.join(";")).unwrap();
        }
        assert!(capture.wait().unwrap().success());

        let run = topic.run(&[]);
        assert_eq!(run.code(), 0, "{}", run.stderr);
        let database = sink.create_database().unwrap();
        let url = sink.url(&database);
        let args = ["consume", "-e", "--aoi=-180,-90,180,90", "--sink", &url];
        let run = binary::run(&args, &topic.output.env, b"");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        let columns = "name, height::float8, ST_AsText(geom, 9)";
        let expected = format!("SELECT id, {columns} FROM places ORDER BY id");
        let found = format!("SELECT feature_id::bigint AS id, {columns} FROM features ORDER BY id");
        let expected = source.query("postgres", &expected).unwrap();
        println!("{} rows after {CHANGES} changes", expected.lines().count());
        assert!(expected.lines().count() > 100);
        assert_eq!(sink.query(&database, &found).unwrap(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_tables_keep_their_rows_types_and_an_update_that_overlaps_a_snapshot() {
    let (Some(jars), Some(source), Some(java), Some(topic)) = (
        require("debezium", cache::interop_jars("debezium")),
        require("postgres", Postgres::start_with_logical_log()),
        require("java", cache::java_with_compiler()),
        Republish::new("debezium-tables", 1),
    ) else {
        return;
    };
    let tables = "CREATE EXTENSION postgis;
        CREATE TABLE places (id int PRIMARY KEY, name text, price numeric(10,2), sum numeric(30,2), prices numeric(5,1)[],
            day date, at timestamp, never timestamp, clock time, geom geometry);
        CREATE TABLE roads (id int PRIMARY KEY, name text, geom geometry);
        ALTER TABLE places REPLICA IDENTITY FULL;
        INSERT INTO places VALUES (1, 'old', 1234.5, -1234567890123456789012.25, '{1.5,NULL}',
            '2024-05-01', '2024-05-01 01:02:03.5', 'infinity', '23:59:58', 'SRID=4326;POINT(1 1)');
        INSERT INTO roads VALUES (1, 'road', 'SRID=4326;POINT(1 1)')";
    source.query("postgres", tables).unwrap();
    let signals = tempfile::NamedTempFile::new().unwrap();
    let file = format!("signal.file={}", signals.path().display());
    // Three rows of snapshots, the end of the second snapshot, the update and the truncation.
    let args = [
        "public.places,public.roads",
        "true",
        "6",
        "skipped.operations=none",
    ];
    let signalling = [
        "signal.enabled.channels=file",
        "signal.poll.interval.ms=200",
        &file,
    ];
    let mut capture = capture(
        &java,
        &jars,
        &source,
        &topic,
        &[&args[..], &signalling].concat(),
    );
    let mut lines = BufReader::new(capture.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "ready");

    let url = source.url("postgres");
    let (writer, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls)
        .await
        .unwrap();
    tokio::spawn(connection);
    let update = "BEGIN; UPDATE places SET name = 'new'";
    writer.batch_execute(update).await.unwrap();
    // The snapshot then has a higher position than the update.
    source
        .query("postgres", "CREATE TABLE other (id int)")
        .unwrap();
    let signal = r#"{"id":"1","type":"execute-snapshot","data":{"type":"blocking","data-collections":["public.places"]}}"#;
    std::fs::write(&signals, format!("{signal}\n")).unwrap();
    assert_eq!(lines.next().unwrap().unwrap(), "ready");
    writer
        .batch_execute("COMMIT; TRUNCATE roads")
        .await
        .unwrap();
    assert!(capture.wait().unwrap().success());

    let run = topic.run(&["--id-prefix", "{table}/"]);
    assert_eq!(run.code(), 1, "{}", run.stderr);
    assert!(
        run.stderr.contains("the table was truncated"),
        "{}",
        run.stderr
    );
    let folder = tempfile::tempdir().unwrap();
    let args = ["consume", "-e", "--aoi=0,0,2,2", "--sink", "x.gpkg"];
    let run = binary::run_in(&args, &topic.output.env, b"", Some(folder.path()));
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let copy = folder.path().join("x.gpkg");
    assert_eq!(feature_ids(&copy), ["places/1", "roads/1"]);
    let query = "SELECT properties FROM features WHERE feature_id = 'places/1'";
    let copy = rusqlite::Connection::open(copy).unwrap();
    assert_eq!(
        copy.query_row(query, [], |row| row.get::<_, String>(0))
            .unwrap(),
        r#"{"at":"2024-05-01T01:02:03.5","clock":"23:59:58","day":"2024-05-01","id":1,"name":"new","never":"infinity","price":1234.5,"prices":[1.5,null],"sum":-1234567890123456789012.25}"#
    );
}

/// Name, type and an aggregate over `n` for columns that PostgreSQL stores apart from their row.
const LARGE_COLUMNS: [[&str; 3]; 10] = [
    [
        "border",
        "geometry",
        "ST_MakeLine(ST_Point(n / 1000.0, 1, 4326))",
    ],
    ["note", "text", "string_agg(md5(n::text), '')"],
    ["photo", "bytea", "string_agg(md5(n::text), '')::bytea"],
    ["tags", "hstore", "hstore(array_agg(n::text))"],
    ["names", "text[]", "array_agg(n::text)"],
    ["photos", "bytea[]", "array_agg(n::text::bytea)"],
    ["owners", "uuid[]", "array_agg(md5(n::text)::uuid)"],
    ["counts", "int[]", "array_agg(n)"],
    ["heights", "float8[]", "array_agg(n)"],
    ["prices", "numeric(9,2)[]", "array_agg(n)"],
];

#[test]
fn an_update_without_its_unchanged_large_column_is_refused() {
    let (Some(jars), Some(source), Some(java), Some(topic)) = (
        require("debezium", cache::interop_jars("debezium")),
        require("postgres", Postgres::start_with_logical_log()),
        require("java", cache::java_with_compiler()),
        Republish::new("debezium-toast", 1),
    ) else {
        return;
    };
    let mut tables = "CREATE EXTENSION postgis; CREATE EXTENSION hstore;".to_owned();
    let mut updates = String::new();
    for [name, kind, value] in LARGE_COLUMNS {
        tables += &format!(
            "CREATE TABLE t_{name} (id int PRIMARY KEY, use text, {name} {kind}, label geometry);
            ALTER TABLE t_{name} ALTER {name} SET STORAGE EXTERNAL;
            INSERT INTO t_{name} SELECT 1, 'farm', {value}, ST_Point(1, 1, 4326) FROM generate_series(1, 1000) n;"
        );
        // The second update follows the advice of the error.
        updates += &format!(
            "UPDATE t_{name} SET use = 'wood'; ALTER TABLE t_{name} REPLICA IDENTITY FULL; UPDATE t_{name} SET use = use;"
        );
    }
    source.query("postgres", &tables).unwrap();
    let records = (3 * LARGE_COLUMNS.len()).to_string();
    let mut capture = capture(
        &java,
        &jars,
        &source,
        &topic,
        &["public.t_.*", "true", &records],
    );
    let mut lines = BufReader::new(capture.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "ready");
    source.query("postgres", &updates).unwrap();
    assert!(capture.wait().unwrap().success());

    let run = topic.run(&["--id-prefix", "{table}/"]);
    for [name, ..] in LARGE_COLUMNS {
        assert!(
            run.stderr.contains(&format!("large column {name};")),
            "{name}: {}",
            run.stderr
        );
    }
    assert_eq!(run.code(), 1);
    assert_eq!(run.report()["published"], 2 * LARGE_COLUMNS.len());
}
