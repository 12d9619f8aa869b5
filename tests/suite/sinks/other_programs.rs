//! What GIS programs, tile servers and connection poolers need of a sink.

use std::{fs, process::Command, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::sink::{
    Change, Effect, Sink as _,
    postgis::{PostgisHook, PostgisSink, tokio_postgres::Transaction},
};
use geoclaim_tests::contract::{change, with_body};

use super::{attributes::has_gdal, databases::SinkDatabase};

/// Returns a polygon or a multipolygon at the longitude `x`.
fn polygon(x: u8, is_multi: bool) -> Change {
    let rings = format!("[[[{x},1],[{x}.5,1],[{x},2],[{x},1]]]");
    let geometry = match is_multi {
        true => format!(r#"{{"type":"MultiPolygon","coordinates":[{rings}]}}"#),
        false => format!(r#"{{"type":"Polygon","coordinates":{rings}}}"#),
    };
    let properties = r#"{"day":"2024-05-01","seen":"2024-05-01T12:00:00Z"}"#;
    with_body(&format!("f{x}"), "e", None, properties, &geometry)
}

#[tokio::test]
async fn polygons_and_multipolygons_make_a_layer_of_one_type() {
    let changes = || vec![polygon(1, false), polygon(2, true), polygon(3, false)];
    let (applied, loaded) = (SinkDatabase::gpkg(), SinkDatabase::gpkg());
    let (sink, other) = (applied.sink("c").await, loaded.sink("c").await);
    sink.apply(Arc::new(changes())).await.unwrap();
    let load = other.replica().unwrap();
    load.overrule(Arc::new(changes())).await.unwrap();
    load.build_indexes().await.unwrap();
    for database in [&applied, &loaded].into_iter().filter(|_| has_gdal()) {
        let options = ["-ro", "-al", "-spat", "0", "0", "9", "9", &database.url()];
        let info = Command::new("ogrinfo").args(options).output().unwrap();
        let info = String::from_utf8([info.stderr, info.stdout].concat()).unwrap();
        for words in [
            "Geometry: Multi Polygon",
            "day (Date) = 2024/05/01",
            "seen (DateTime) = 2024/05/01 12:00:00+00",
            "MULTIPOLYGON (((1 1,1.5 1.0,1 2,1 1)))",
            "MULTIPOLYGON (((3 1,3.5 1.0,3 2,3 1)))",
        ] {
            assert!(
                info.contains(words) && !info.contains("Warning"),
                "{words}: {info}"
            );
        }
    }
    // In another order, the same features stay polygons. Both copies are right.
    let mixed = SinkDatabase::gpkg();
    let point = vec![change("point", "e", None, 1)];
    let batch = Arc::new([point.clone(), changes()].concat());
    let mixed_sink = mixed.sink("c").await;
    mixed_sink.apply(Arc::clone(&batch)).await.unwrap();
    sink.apply(Arc::new(point)).await.unwrap();
    for sink in [sink, mixed_sink] {
        let differences = sink.replica().unwrap().differences(Arc::clone(&batch));
        assert_eq!(differences.await.unwrap(), [None, None, None, None]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_geopackage_is_read_without_writing_to_its_folder() {
    let database = SinkDatabase::gpkg();
    let sink = database.sink("c").await;
    sink.apply(Arc::new(vec![polygon(1, false)])).await.unwrap();
    sink.close().await.unwrap();
    let reader = rusqlite::Connection::open(database.url()).unwrap();
    reader.execute_batch("BEGIN").unwrap();
    let count = reader.query_row("SELECT count(*) FROM features", [], |row| row.get(0));
    assert_eq!(count, Ok(1));
    // Root could write to a read-only folder, so the test looks for the files that a reader creates.
    let SinkDatabase::GeoPackage(folder) = &database else {
        unreachable!()
    };
    assert_eq!(fs::read_dir(folder).unwrap().count(), 1);

    // The next consumer waits longer for this reader than for a writer.
    let query = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_secs(7));
        drop(reader);
    });
    database.sink("c").await;
    query.join().unwrap();
    assert_eq!(database.query("PRAGMA journal_mode"), "wal");
}

/// pg_tileserv and pg_featureserv serve the geometry columns whose type has an SRID, one for each table.
#[tokio::test]
async fn tile_servers_find_one_geometry_column_also_in_a_table_of_the_release() {
    let (Some(new), Some(old)) = (SinkDatabase::postgis(), SinkDatabase::postgis()) else {
        return;
    };
    old.query(include_str!("../../compatibility/65f2631/postgis.sql"));
    // That release could leave a column empty.
    old.query("CREATE VIEW mine AS SELECT * FROM features; UPDATE features SET level = NULL");
    let served = "SELECT attrelid::regclass::text, attname FROM pg_attribute JOIN pg_class ON oid = attrelid
      WHERE relkind IN ('r', 'v') AND atttypid = 'geometry'::regtype AND postgis_typmod_srid(atttypmod) > 0 ORDER BY 1";
    new.sink("c").await;
    assert_eq!(new.query(served), "features|geom");
    old.sink("c").await;
    assert_eq!(old.query(served), "features|geom\nmine|geom");
    let is_filled = "SELECT bool_and(level::text IS NOT DISTINCT FROM properties ->> 'level'), count(level) > 0, max(ST_SRID(geom_z)) FROM mine";
    assert_eq!(old.query(is_filled), "t|t|4326");
}

#[tokio::test]
async fn an_upgrade_keeps_the_rows_of_a_materialized_view() {
    let Some(old) = SinkDatabase::postgis() else {
        return;
    };
    old.query(include_str!("../../compatibility/65f2631/postgis.sql"));
    old.query(
        "CREATE MATERIALIZED VIEW last_year AS SELECT * FROM features; UPDATE features SET version = 77",
    );
    old.sink("c").await;
    let changed =
        old.query("SELECT count(*) > 0, count(*) FILTER (WHERE version = 77) FROM last_year");
    assert_eq!(changed, "t|0");
}

/// Ends the session as a pooler does between two transactions.
#[derive(Debug)]
struct LostSession;

#[async_trait]
impl PostgisHook for LostSession {
    async fn run(
        &self,
        transaction: &Transaction<'_>,
        _: &[Change],
        _: &[Effect],
    ) -> Result<(), Fault> {
        transaction.batch_execute("DEALLOCATE ALL").await.unwrap();
        Ok(())
    }
}

#[tokio::test]
async fn each_write_of_a_lease_has_read_committed_and_a_durable_commit() {
    use geoclaim_common::Digest;
    use geoclaim_consumer::lease::{LeaseResult, Leases as _, PostgresLeases};

    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let defaults =
        "options=-cdefault_transaction_isolation%3Dserializable%20-csynchronous_commit%3Doff";
    let url = format!("{}?{defaults}", database.url());
    let leases = PostgresLeases::open(&url, "c", std::time::Duration::from_secs(600))
        .await
        .unwrap();
    database.query(
        "CREATE TABLE seen (isolation text, commit_mode text);
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           INSERT INTO seen VALUES (current_setting('transaction_isolation'), current_setting('synchronous_commit'));
           RETURN NULL; END $$;
         CREATE TRIGGER note AFTER INSERT OR UPDATE ON geoclaim_leases FOR EACH ROW EXECUTE FUNCTION note()",
    );

    let LeaseResult::Won(lease) = leases.claim(Digest::of(b"job")).await.unwrap() else {
        panic!("nobody else has claimed the job");
    };
    leases.renew(&lease).await.unwrap();
    leases.commit(lease).await.unwrap();

    let seen = database.query("SELECT isolation, commit_mode, count(*) FROM seen GROUP BY 1, 2");
    assert_eq!(seen, "read committed|on|3");
}

#[tokio::test]
async fn a_lost_session_names_the_mode_that_a_pooler_needs() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let sink = PostgisSink::open(&database.url(), "c").await.unwrap();
    let sink = sink.with_statements(Arc::new(LostSession));
    sink.apply(Arc::new(vec![polygon(1, false)])).await.unwrap();
    let fault = sink
        .apply(Arc::new(vec![polygon(2, false)]))
        .await
        .unwrap_err();
    let is_advised = fault.to_string().contains("pool_mode=session");
    assert!(
        fault.kind == FaultKind::Configuration && is_advised,
        "{fault}"
    );
}
