//! Tables, views and queries of PostGIS as input.

use geoclaim::{FileOptions, Source};
use geoclaim_producer::read::ReadOptions;
use geoclaim_tests::{
    components::Postgres,
    proxy::{Proxy, ProxyMode},
};

use super::*;

/// A site, and a database with a user who may only read it.
struct Origin {
    site: Site,
    postgres: &'static Postgres,
    database: String,
}

impl Origin {
    fn with(tables: &str) -> Option<Self> {
        let postgres = require("postgres", Postgres::shared())?;
        let (site, database) = (Site::local(), postgres.create_database().unwrap());
        let origin = Self {
            site,
            postgres,
            database,
        };
        let reader = &origin.database;
        origin.sql(&format!(
            "CREATE EXTENSION postgis; {tables}; CREATE ROLE {reader} LOGIN;
             GRANT SELECT ON ALL TABLES IN SCHEMA public TO {reader};
             ALTER ROLE {reader} SET TimeZone = 'Asia/Tokyo'; ALTER ROLE {reader} SET extra_float_digits = -3"
        ));
        Some(origin)
    }

    fn sql(&self, statements: &str) -> String {
        self.postgres.query(&self.database, statements).unwrap()
    }

    fn url(&self, port: u16) -> String {
        format!("postgres://{0}@127.0.0.1:{port}/{0}", self.database)
    }

    #[track_caller]
    fn publish(&self, code: i32, options: &[&str]) -> FinishedRun {
        let url = self.url(self.postgres.port());
        run(
            &self.site,
            code,
            &[&["publish", &url, "--delete-missing"], options].concat(),
            &[],
        )
    }

    /// Publishes a table or a query in place of whatever the topic has.
    #[track_caller]
    fn replace(&self, code: i32, options: &[&str]) -> FinishedRun {
        let mut options = options.to_vec();
        options.extend(["--writer=files", "--max-delete=100%"]);
        self.publish(code, &options)
    }
}

/// A table whose rows are many times larger than the buffers between the server and a publisher.
const LARGE: &str = "CREATE TABLE t AS SELECT n AS id, 1 AS night, repeat(md5(n::text), 400) AS filler,
  ST_Point(8, 47, 4326) AS geom FROM generate_series(1, 4000) n; ALTER TABLE t ADD PRIMARY KEY (id)";

#[test]
fn each_type_arrives_as_from_geoparquet() {
    let Some(origin) = Origin::with(
        r#"CREATE TYPE kind AS ENUM ('a', 'b'); CREATE DOMAIN amount AS numeric(30, 4);
        CREATE TABLE t (no int8 PRIMARY KEY, geom geometry(PointZ, 2056), small amount, long amount, nan float8,
          single float4, double float8, tags jsonb, loose json, grid numeric[], times timestamptz[], kind kind, key uuid,
          day date, naive timestamp, span interval, bytes bytea, open bool, net inet, "a ""b" text, other geometry);
        INSERT INTO t VALUES (9007199254740993, 'SRID=2056;POINT Z (2600000.1 1200000 500)', 12.5, 12345678901234567890.1234,
          'NaN', 0.1, 0.30000000000000004, '{"a": [1, null]}', E'{ "b":\n 1.50 }', '{{1.10, NULL}, {2, 3}}',
          '{2024-05-01 14:00:00.5+02}', 'b', '00010203-0405-0607-0809-0a0b0c0d0e0f', '2024-05-01', '2024-05-01 01:02:03.000004',
          '14 months 3 days 1.5 seconds', '\x0001', true, '10.0.0.1', NULL, NULL)"#,
    ) else {
        return;
    };
    assert_says(&origin.publish(0, &[]), &["NaN or Infinity", "Base64"]);
    let feature = published(&origin.site)["9007199254740993"].take();
    let expected = json!({
        "no": 9_007_199_254_740_993_i64, "small": 12.5, "long": "12345678901234567890.1234", "nan": null,
        "single": f64::from(0.1_f32), "double": 0.1 + 0.2, "tags": {"a": [1, null]}, "loose": {"b": 1.5},
        "grid": [[1.1, null], [2, 3]], "times": ["2024-05-01T12:00:00.5Z"], "kind": "b",
        "key": "00010203-0405-0607-0809-0a0b0c0d0e0f", "day": "2024-05-01", "naive": "2024-05-01T01:02:03.000004",
        "span": "P14M3DT1.5S", "bytes": "AAE=", "open": true, "net": "10.0.0.1", "a \"b": null, "other": null,
    });
    assert_eq!(feature["properties"], expected);
    copied(&origin.site);
    let place = origin.sql("SELECT ST_X(ST_Transform(geom, 4326)) FROM t");
    let west: Vec<f64> = column(&origin.site, "(SELECT minx FROM rtree_features_geom)");
    assert!(
        (west[0] - place.parse::<f64>().unwrap()).abs() < 1e-4,
        "{west:?} {place}"
    );

    let url = origin.url(origin.postgres.port());
    let schema = run(&origin.site, 0, &["schema", &url, "--report=json"], &[]).report();
    let types = schema["columns"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["type"].as_str().unwrap());
    assert_eq!(
        Vec::from_iter(types).join(" "),
        "int64 decimal decimal float64 float32 float64 json json json json text uuid date local_timestamp text binary boolean text text binary"
    );
    assert_eq!(
        ["id_column", "geometry_type", "crs"].map(|it| &schema[it]),
        ["no", "Point Z", "EPSG:2056"]
    );
}

#[test]
fn a_table_a_view_or_a_query_is_chosen_and_its_key_is_the_id() {
    let Some(origin) = Origin::with(
        r#"CREATE TABLE "Lots ""x" (town text, no int, id int, geom geometry, PRIMARY KEY (town, no));
        INSERT INTO "Lots ""x" VALUES ('a/b', 1, 7, 'POINT (8 47)'), ('c', 1, 8, 'POINT (9 47)');
        CREATE VIEW east AS SELECT id, geom FROM "Lots ""x" WHERE id = 8"#,
    ) else {
        return;
    };
    assert_says(
        &origin.publish(2, &[]),
        &[r#"["public.Lots \"x", "public.east"]"#, "--input-layer"],
    );
    for (options, ids) in [
        (
            ["--input-layer", "public.Lots \"x"],
            &["a%2Fb/1", "c/1"][..],
        ),
        (["--input-layer", "EAST"], &["8"]),
        (
            [
                "--sql",
                "SELECT id + 1 AS id, geom FROM east -- the last one\n;",
            ],
            &["9"],
        ),
    ] {
        origin.replace(0, &options);
        assert_eq!(copied(&origin.site), ids);
    }
    for (options, words) in [
        (["--input-layer", "east; DROP VIEW east"], "it has no table"),
        (
            ["--sql", "SELECT id FROM east"],
            "no column with geometries",
        ),
        (
            ["--sql", "SELECT id, id, geom FROM east"],
            "rename one with AS",
        ),
        (
            ["--sql", "SELECT geom FROM east; SELECT 1"],
            "check the query",
        ),
    ] {
        assert_says(&origin.replace(2, &options), &[words]);
    }
    origin.sql(&format!("REVOKE SELECT ON east FROM {}", origin.database));
    assert_says(
        &origin.replace(2, &["--input-layer", "east"]),
        &["permission denied"],
    );
    assert_eq!(copied(&origin.site), ["9"]);
}

#[test]
fn curves_geographies_and_refused_systems_arrive_where_postgis_has_them() {
    let Some(origin) = Origin::with(
        "CREATE TABLE curves AS SELECT 1 AS id, 'CIRCULARSTRING (0 0, 1 1, 2 0)'::geometry AS g;
         CREATE TABLE ways AS SELECT 1 AS id, 'LINESTRING (0 60, 40 60)'::geography AS g;
         CREATE TABLE old AS SELECT 1 AS id, ST_Point(8, 47, 4230)::geometry(Point, 4230) AS g",
    ) else {
        return;
    };
    for (table, right, words) in [
        ("curves", "ST_CurveToLine(g)", "curved edges"),
        ("ways", "ST_Segmentize(g, 1000)::geometry", "curved edges"),
        ("old", "ST_Transform(g, 4326)", "PostGIS transforms"),
    ] {
        assert_says(&origin.replace(0, &["--input-layer", table]), &[words]);
        let found = published(&origin.site)["1"]["geometry"].to_string();
        let distance = format!(
            "ST_HausdorffDistance(ST_SetSRID({right}, 4326), ST_GeomFromGeoJSON('{found}'))"
        );
        assert_eq!(
            origin.sql(&format!("SELECT {distance} < 1e-4 FROM {table}")),
            "t",
            "{found}"
        );
    }
}

#[test]
fn a_table_that_is_written_to_meanwhile_arrives_as_it_was_at_one_moment() {
    let Some(origin) = Origin::with(LARGE) else {
        return;
    };
    let sources = Source::files(origin.url(origin.postgres.port()), &FileOptions::default());
    let mut bodies = sources
        .unwrap()
        .remove(0)
        .bodies(ReadOptions::default(), &Default::default());
    let first = bodies.next();
    let running = "SELECT count(*) FROM pg_stat_activity WHERE usename = current_database() AND state = 'active'";
    assert_eq!(origin.sql(running), "1", "the server has not sent all rows");
    origin.sql("UPDATE t SET night = 2; DELETE FROM t WHERE id > 3000; INSERT INTO t VALUES (5000, 2, '', NULL)");
    let rows = first.into_iter().chain(bodies).map(|body| {
        let feature: Value = serde_json::from_slice(&body.unwrap().raw.bytes).unwrap();
        (
            feature["id"].as_i64().unwrap(),
            feature["properties"]["night"].as_i64().unwrap(),
        )
    });
    assert!(rows.eq((1..=4_000).map(|id| (id, 1))));
}

#[test]
fn a_broken_connection_deletes_nothing() {
    let Some(origin) = Origin::with(LARGE) else {
        return;
    };
    origin.publish(0, &["--drop-columns", "filler"]);
    let proxy = Proxy::before(origin.postgres.port()).unwrap();
    proxy.set(ProxyMode::CutAfter(5 << 20));
    let line = format!(
        "publish {} --delete-missing --all-columns",
        origin.url(proxy.port())
    );
    let broken = origin.site.run(1, &line, "");
    assert_says(&broken, &["PostgreSQL", "cannot publish the input"]);
    assert_eq!(copied(&origin.site).len(), 4_000);
}

#[test]
fn a_string_of_gdal_works_and_no_password_is_printed() {
    let Some(origin) = Origin::with("CREATE TABLE t AS SELECT 1 AS id, ST_Point(8, 47) AS g")
    else {
        return;
    };
    let (port, name) = (origin.postgres.port(), &origin.database);
    let plain = format!("PG:host=127.0.0.1 port={port} user={name} dbname='{name}'");
    run(&origin.site, 0, &["publish", &plain], &[]);
    assert_eq!(copied(&origin.site), ["1"]);
    for input in [
        format!("{plain} password=sesame"),
        format!("{plain} password='sesame"),
        format!("{plain} colour=red password=sesame"),
        format!("postgres://{name}:sesame@127.0.0.1:{port}/{name}"),
        format!("postgres://127.0.0.1:{port}/none?password=sesame"),
    ] {
        for args in [
            &["publish", &input][..],
            &["publish", "--sql", "wrong", "--", &input],
        ] {
            let refused = run(&origin.site, 2, args, &[]);
            assert!(!refused.stderr.contains("sesame"), "{}", refused.stderr);
        }
    }
}
