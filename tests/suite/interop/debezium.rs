//! Change events that Debezium writes for a table of PostGIS.

use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use geoclaim_tests::{
    binary,
    components::{Postgres, cache, require, workspace},
    random::Random,
};

use crate::publish::republish::Republish;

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
        let mut capture = Command::new(&java)
            .arg("-cp")
            .arg(jars.join("*"))
            .arg(workspace().join("tests/interop/debezium/Capture.java"))
            .args([
                "127.0.0.1",
                &source.port().to_string(),
                "postgres",
                "postgres",
            ])
            .args(["public.places", topic.real.kafka.bootstrap(), &topic.input])
            .args([schemas, &records.to_string()])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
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
