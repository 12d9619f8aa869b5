//! Changes of columns while people use the sink: their views, triggers and queries survive, and the
//! columns end equal to the properties.

use std::sync::Arc;

use geoclaim_consumer::sink::{Change, Effect, Sink};
use geoclaim_tests::contract::with_body;

use super::databases::{SinkDatabase, for_both};
use crate::support::site::wait_until;

for_both!(
    views_survive_a_wider_type,
    dates_have_columns_of_their_type,
    a_name_with_a_backslash_can_become_text,
);

fn state(id: &str, properties: &str) -> Change {
    with_body(
        id,
        id,
        None,
        properties,
        r#"{"type":"Point","coordinates":[1,2]}"#,
    )
}

async fn apply(sink: &dyn Sink, id: &str, properties: &str) {
    let effects = sink.apply(Arc::new(vec![state(id, properties)])).await;
    assert_eq!(effects.unwrap(), [Effect::Applied]);
}

async fn views_survive_a_wider_type(database: SinkDatabase) {
    let sink = database.layer("Road s").await.unwrap();
    apply(&*sink, "a", r#"{"h":5,"last":true}"#).await;
    apply(&*sink, "b", r#"{"h":9007199254740993}"#).await;
    for statement in [
        r#"CREATE VIEW tall AS SELECT feature_id, h FROM "Road s" WHERE h > 5"#,
        r#"CREATE VIEW whole AS SELECT * FROM "Road s""#,
        "CREATE VIEW tallest AS SELECT feature_id FROM tall JOIN whole USING (feature_id, h)",
        r#"CREATE INDEX twice ON "Road s" ((h || ''), h)"#,
    ] {
        database.query(statement);
    }
    apply(&*sink, "c", r#"{"h":5.5}"#).await;
    assert_eq!(database.query("SELECT * FROM tallest ORDER BY 1"), "b\nc");
    assert_eq!(
        database.query("SELECT h FROM tall WHERE feature_id = 'c'"),
        "5.5"
    );
    database.query("DROP VIEW tallest");
    database.query("DROP VIEW tall");
    apply(&*sink, "d", r#"{"h":"high"}"#).await;
    let values = database.query("SELECT h FROM whole ORDER BY feature_id");
    assert_eq!(values, "5\n9007199254740993\n5.5\nhigh");
    if !database.is_postgis() {
        assert_eq!(database.query("PRAGMA integrity_check"), "ok");
    }
}

async fn dates_have_columns_of_their_type(database: SinkDatabase) {
    const FIRST: &str = r#"{"day":"2024-05-01","seen":"2024-05-01T12:00:00+02:00","wall":"2024-05-01 12:00:00.000250"}"#;
    let sink = database.sink("c").await;
    let replica = sink.replica().unwrap();
    replica
        .overrule(Arc::new(vec![state("a", FIRST)]))
        .await
        .unwrap();
    apply(&*sink, "b", FIRST).await;
    let (types, values, expected) = match database.is_postgis() {
        true => (
            "SELECT udt_name FROM information_schema.columns WHERE column_name IN ('day', 'seen', 'wall') ORDER BY column_name",
            "SELECT DISTINCT day, seen AT TIME ZONE 'UTC', wall FROM features",
            [
                "date\ntimestamptz\ntimestamp",
                "2024-05-01|2024-05-01 10:00:00|2024-05-01 12:00:00.00025",
            ],
        ),
        false => (
            "SELECT type FROM pragma_table_info('features') WHERE name IN ('day', 'seen', 'wall') ORDER BY name",
            "SELECT DISTINCT day, seen, wall FROM features",
            [
                "DATE\nDATETIME\nDATETIME",
                "2024-05-01|2024-05-01T10:00:00.000Z|2024-05-01T12:00:00.000",
            ],
        ),
    };
    assert_eq!([types, values].map(|sql| database.query(sql)), expected);
    let differences = || replica.differences(Arc::new(vec![state("a", FIRST)]));
    assert_eq!(differences().await.unwrap(), [None]);
    apply(&*sink, "c", r#"{"day":"2023-02-29","seen":"2024-05-01"}"#).await;
    assert_eq!(
        database.query("SELECT DISTINCT day, seen FROM features ORDER BY day"),
        "2023-02-29|2024-05-01\n2024-05-01|2024-05-01T12:00:00+02:00"
    );
    assert_eq!(differences().await.unwrap(), [None]);
}

async fn a_name_with_a_backslash_can_become_text(database: SinkDatabase) {
    let mut layer = "features";
    if let SinkDatabase::Postgis(_, name) = &database {
        database.query(&format!(
            "ALTER DATABASE {name} SET standard_conforming_strings = off"
        ));
        layer = r"a\";
    }
    let sink = database.layer(layer).await.unwrap();
    apply(&*sink, "a", r#"{"a\\":1,"b\"":1}"#).await;
    apply(&*sink, "b", r#"{"a\\":"x","b\"":"y"}"#).await;
    let values = format!(r#"SELECT "a\", b FROM "{layer}" ORDER BY feature_id"#);
    assert_eq!(database.query(&values), "1|1\nx|y");
}

#[tokio::test]
async fn triggers_of_a_geopackage_survive_and_see_only_events() {
    let database = SinkDatabase::gpkg();
    let sink = database.sink("c").await;
    apply(&*sink, "a", r#"{"h":5}"#).await;
    database.query("CREATE TABLE log (h)");
    for event in ["INSERT", "UPDATE"] {
        database.query(&format!(
            "CREATE TRIGGER on_{event} AFTER {event} ON features BEGIN INSERT INTO log VALUES (new.h); END"
        ));
    }
    let reader = rusqlite::Connection::open(database.url()).unwrap();
    let sum = || reader.query_row("SELECT total(h) FROM features", [], |row| row.get(0));
    reader.execute_batch("BEGIN").unwrap();
    assert_eq!(sum(), Ok(5.0));
    apply(&*sink, "b", r#"{"h":5.5}"#).await;
    assert_eq!(sum(), Ok(5.0));
    reader.execute_batch("COMMIT").unwrap();
    assert_eq!(sum(), Ok(10.5));
    assert_eq!(database.query("SELECT h FROM log"), "5.5");
}

#[tokio::test]
async fn views_in_postgis_keep_their_owners_privileges_and_triggers() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let sink = database.sink("c").await;
    apply(&*sink, "a", r#"{"h":5}"#).await;
    database.query(
        "CREATE ROLE analyst; CREATE ROLE guest; GRANT SELECT ON features TO analyst; CREATE SCHEMA \"My views\";
         CREATE VIEW \"My views\".v WITH (security_barrier) AS SELECT fid, h FROM features WITH CHECK OPTION;
         ALTER VIEW \"My views\".v OWNER TO analyst; GRANT SELECT (h) ON \"My views\".v TO guest WITH GRANT OPTION;
         COMMENT ON VIEW \"My views\".v IS 'it''s mine'; COMMENT ON COLUMN \"My views\".v.h IS 'height';
         CREATE MATERIALIZED VIEW m AS SELECT * FROM \"My views\".v; CREATE UNIQUE INDEX ON m (fid); GRANT SELECT ON m TO PUBLIC;
         CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN new; END';
         CREATE TRIGGER edit INSTEAD OF UPDATE ON \"My views\".v FOR EACH ROW EXECUTE FUNCTION nothing();
         CREATE TRIGGER off AFTER UPDATE OF h ON features FOR EACH ROW EXECUTE FUNCTION nothing();
         ALTER TABLE features DISABLE TRIGGER off; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO guest",
    );
    let described = || {
        database.query(
            "SELECT relname, relowner::regrole, coalesce(relacl, acldefault('r', relowner)), reloptions, relhasindex, obj_description(oid),
               (SELECT array_agg((attacl, col_description(attrelid, attnum))) FROM pg_attribute WHERE attrelid = pg_class.oid AND attname = 'h'),
               (SELECT array_agg((pg_get_triggerdef(oid), tgenabled)) FROM pg_trigger WHERE tgrelid = pg_class.oid)
             FROM pg_class WHERE relname IN ('v', 'm', 'features') ORDER BY 1",
        )
    };
    let before = described();
    apply(&*sink, "b", r#"{"h":5.5}"#).await;
    assert_eq!(database.query("SELECT sum(h) FROM \"My views\".v"), "10.5");
    assert_eq!(
        database.query("SELECT h, pg_typeof(h) FROM m"),
        "5|double precision"
    );
    assert_eq!(described(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn postgis_fills_the_columns_after_a_long_query() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let (reader, connection) = tokio_postgres::connect(&database.url(), tokio_postgres::NoTls)
        .await
        .unwrap();
    tokio::spawn(connection);
    let begin = || reader.batch_execute("BEGIN; SELECT FROM features");
    let sum = || database.query("SELECT sum(h) FROM features");
    let sink = database.sink("c").await;
    apply(&*sink, "a", r#"{"h":5}"#).await;
    begin().await.unwrap();
    apply(&*sink, "b", r#"{"h":5.5}"#).await;
    apply(&*sink, "c", r#"{"h":0.25,"new":true}"#).await;
    assert_eq!(sum(), "5");
    reader.batch_execute("COMMIT").await.unwrap();
    wait_until("the running sink has filled the column", || {
        sum() == "10.75"
    });
    assert_eq!(
        database.query("SELECT feature_id FROM features WHERE new"),
        "c"
    );

    begin().await.unwrap();
    apply(&*sink, "d", r#"{"last":1}"#).await;
    let (closed, ended) = tokio::join!(sink.close(), reader.batch_execute("COMMIT"));
    assert!(closed.is_ok() && ended.is_ok());
    assert_eq!(database.query("SELECT sum(last) FROM features"), "1");
    assert_eq!(database.query("SELECT unfilled FROM geoclaim_schema"), "0");
}

#[tokio::test]
async fn postgis_fills_a_column_when_a_view_no_longer_needs_its_old_type() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let sink = database.sink("c").await;
    apply(&*sink, "a", r#"{"h":5}"#).await;
    database.query("CREATE VIEW total AS SELECT sum(h) FROM features");
    apply(&*sink, "b", r#"{"h":"tall"}"#).await;
    sink.close().await.unwrap();
    assert_eq!(database.query("SELECT * FROM total"), "5");
    database.query("DROP VIEW total");
    database.sink("c").await;
    assert_eq!(
        database.query("SELECT h FROM features ORDER BY h"),
        "5\ntall"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_waits_for_a_wider_type_writes_for_that_type() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let (other, connection) = tokio_postgres::connect(&database.url(), tokio_postgres::NoTls)
        .await
        .unwrap();
    tokio::spawn(connection);
    let sink = Arc::new(database.sink("c").await);
    let seen = r#"{"seen":"2024-05-01T12:00:00+02:00"}"#;
    apply(&**sink, "a", seen).await;
    let widen = "BEGIN; ALTER TABLE features ALTER seen TYPE text USING properties ->> 'seen';
      UPDATE geoclaim_columns SET type = 'text'";
    other.batch_execute(widen).await.unwrap();
    let writer = Arc::clone(&sink);
    let batch = tokio::spawn(async move { apply(&**writer, "b", seen).await });
    let waiting =
        "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'features'::regclass
      AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    wait_until("the batch waits", || database.query(waiting) == "1");
    other.batch_execute("COMMIT").await.unwrap();
    batch.await.unwrap();
    let values = database.query("SELECT DISTINCT seen FROM features");
    assert_eq!(values, "2024-05-01T12:00:00+02:00");
}
