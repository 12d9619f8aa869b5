//! Tests of the attribute columns: GDAL and PostgreSQL see the properties of features as typed
//! columns.

use std::{path::Path, process::Command};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{Postgres, Unavailable, require},
};

/// Folder with a local topic.
struct LocalRun(tempfile::TempDir);

impl LocalRun {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn run(&self, args: &[&str], input: &str) -> FinishedRun {
        let run = binary::run_in(args, &[], input.as_bytes(), Some(self.0.path()));
        assert_eq!(run.code(), 0, "{args:?}: {}", run.stderr);
        run
    }

    fn publish(&self, features: &[&str]) {
        let features: Vec<String> = features
            .iter()
            .enumerate()
            .map(|(at, properties)| {
                format!(
                    r#"{{"type":"Feature","id":"f{at}","properties":{properties},"geometry":{{"type":"Point","coordinates":[{at},1]}}}}"#
                )
            })
            .collect();
        self.run(&["publish", "-", "--local", "data"], &features.join("\n"));
    }

    fn consume(&self, sink: &str) {
        let args = [
            "consume",
            "--local",
            "data",
            "--aoi=-180,-90,180,90",
            "--sink",
            sink,
            "-e",
        ];
        self.run(&args, "");
    }

    fn gdal(&self, program: &str, args: &[&str]) -> String {
        let run = Command::new(program)
            .args(args)
            .current_dir(self.0.path())
            .output()
            .unwrap();
        let complaints = String::from_utf8_lossy(&run.stderr);
        assert!(
            run.status.success() && complaints.is_empty(),
            "{args:?}: {complaints}"
        );
        // Some versions of GDAL quote numbers in CSV.
        String::from_utf8_lossy(&run.stdout).replace('"', "")
    }
}

pub(super) fn has_gdal() -> bool {
    let found = Command::new("ogrinfo").arg("--version").output();
    let found = found
        .map(drop)
        .map_err(|error| Unavailable(error.to_string()));
    require("gdal-bin", found).is_some()
}

#[test]
fn gdal_filters_and_selects_by_columns_that_grow_with_the_data() {
    if !has_gdal() {
        return;
    }
    let local = LocalRun::new();
    local.publish(&[
        r#"{"name":"Basel","pop":170000,"open":true}"#,
        r#"{"name":"Bern","pop":130000}"#,
    ]);
    local.consume("x.gpkg");
    let columns = local.gdal("ogrinfo", &["-so", "x.gpkg", "features"]);
    for column in [
        "name: String",
        "pop: Integer64",
        "open: Integer(Boolean)",
        "Geometry: Point",
    ] {
        assert!(columns.contains(column), "{column}: {columns}");
    }
    let args = [
        "-f",
        "CSV",
        "/vsistdout/",
        "x.gpkg",
        "-where",
        "pop > 150000",
        "-select",
        "name,pop",
    ];
    assert_eq!(local.gdal("ogr2ogr", &args), "name,pop\nBasel,170000\n");

    // The sink also keeps an index current that GDAL has made.
    let disable = "SELECT DisableSpatialIndex('features', 'geom')";
    local.gdal("ogrinfo", &["x.gpkg", "-sql", disable]);
    local.gdal(
        "ogrinfo",
        &[
            "x.gpkg",
            "-sql",
            "SELECT CreateSpatialIndex('features', 'geom')",
        ],
    );
    let line = r#"{"name":7,"pop":1.5,"opened":"2026-01-01"}"#;
    local.publish(&[
        r#"{"name":"Basel","pop":170000}"#,
        r#"{"name":"Bern","pop":130000}"#,
        line,
    ]);
    local.consume("x.gpkg");
    let columns = local.gdal("ogrinfo", &["-so", "x.gpkg", "features"]);
    for column in [
        "name: String",
        "pop: Real",
        "opened: Date",
        "Feature Count: 3",
    ] {
        assert!(columns.contains(column), "{column}: {columns}");
    }
    let args = [
        "-f",
        "CSV",
        "/vsistdout/",
        "x.gpkg",
        "-select",
        "name,pop",
        "-sql",
        "SELECT name, pop, open FROM features ORDER BY feature_id",
    ];
    assert_eq!(local.gdal("ogr2ogr", &args[..4]).lines().count(), 4);
    let rows = local.gdal(
        "ogr2ogr",
        &["-f", "CSV", "/vsistdout/", "x.gpkg", "-sql", args[7]],
    );
    assert_eq!(rows, "name,pop,open\nBasel,170000,\nBern,130000,\n7,1.5,\n");
}

#[test]
fn a_thousand_property_names_lose_nothing() {
    let local = LocalRun::new();
    let features: Vec<String> = (0..1_000)
        .map(|at| format!(r#"{{"key {at}":{at},"Key {at}":"x"}}"#))
        .collect();
    let features: Vec<&str> = features.iter().map(String::as_str).collect();
    local.publish(&features);
    local.consume("x.gpkg");
    let connection = rusqlite::Connection::open(local.0.path().join("x.gpkg")).unwrap();
    let number = |sql: &str| {
        connection
            .query_row(sql, [], |row| row.get::<_, i64>(0))
            .unwrap()
    };
    assert_eq!(number("SELECT count(*) FROM features"), 1_000);
    assert_eq!(
        number("SELECT count(*) FROM geoclaim_columns"),
        1_500,
        "the limit"
    );

    // Features arrive in any order, and the first ones get the columns.
    let first = number("SELECT CAST(substr(feature_id, 2) AS INTEGER) FROM features ORDER BY fid");
    assert_eq!(
        number(&format!(
            "SELECT \"key {first}_2\" FROM features WHERE feature_id = 'f{first}'"
        )),
        first
    );
    assert_eq!(
        number(
            "SELECT count(*) FROM features
             WHERE 'f' || json_extract(properties, '$.key ' || substr(feature_id, 2)) = feature_id"
        ),
        1_000
    );
}

#[test]
fn a_file_can_be_copied_while_its_consumer_is_idle() {
    if !has_gdal() {
        return;
    }
    let local = LocalRun::new();
    local.publish(&["{}", "{}"]);
    let args = [
        "consume",
        "--local",
        "data",
        "--aoi=-180,-90,180,90",
        "--sink",
        "x.gpkg",
    ];
    let mut consumer = binary::start(&args, &[], Some(local.0.path()));
    let copy = local.0.path().join("copy.gpkg");
    let is_whole = || {
        let _ = std::fs::copy(local.0.path().join("x.gpkg"), &copy);
        let info = Command::new("ogrinfo")
            .args(["-so", "-al"])
            .arg(&copy)
            .output()
            .unwrap();
        String::from_utf8_lossy(&info.stdout).contains("Feature Count: 2")
    };
    consumer.wait_until("the copy has both features", is_whole);
    consumer.signal("TERM");
    assert_eq!(consumer.wait().code(), 0);
}

#[test]
fn postgis_has_typed_columns_that_grow_with_the_data() {
    let Some(cluster) = require("postgres", Postgres::shared()) else {
        return;
    };
    let database = cluster.create_database().unwrap();
    let url = cluster.url(&database);
    let query = |sql: &str| cluster.query(&database, sql).unwrap().trim().to_owned();
    let local = LocalRun::new();
    local.publish(&[
        r#"{"name":"Basel","pop":170000,"it's":true}"#,
        r#"{"name":"Bern","pop":130000}"#,
    ]);
    local.consume(&url);
    assert_eq!(
        query("SELECT name FROM features WHERE pop > 150000 AND \"it's\""),
        "Basel"
    );
    local.publish(&[r#"{"name":"Basel","pop":170000.5,"version":"new"}"#]);
    local.consume(&url);
    assert_eq!(
        query("SELECT pop FROM features WHERE version_2 = 'new' AND \"it's\" IS NULL"),
        "170000.5"
    );
    let types =
        "SELECT string_agg(data_type, ',' ORDER BY column_name) FROM information_schema.columns
      WHERE table_name = 'features' AND column_name IN ('name', 'pop', 'it''s', 'version_2')";
    assert_eq!(query(types), "boolean,text,double precision,text");
}

/// Checks that a GeoPackage without attribute columns, as earlier versions wrote it, gets them.
#[test]
fn a_file_without_columns_gets_them_when_it_is_opened() {
    let local = LocalRun::new();
    local.publish(&[r#"{"name":"Basel"}"#, r#"{"name":"Bern","pop":130000}"#]);
    local.consume("x.gpkg");
    let path: &Path = &local.0.path().join("x.gpkg");
    let open = || rusqlite::Connection::open(path).unwrap();
    let old = "ALTER TABLE features DROP COLUMN name; ALTER TABLE features DROP COLUMN pop; DROP TABLE geoclaim_columns";
    open().execute_batch(old).unwrap();
    local.consume("x.gpkg");
    let pop = "SELECT pop FROM features WHERE name = 'Bern'";
    assert_eq!(
        open().query_row(pop, [], |row| row.get::<_, i64>(0)),
        Ok(130_000)
    );
}

/// Checks that the column, the list of columns and the bounds fit the stored geometries, as the
/// standard requires.
#[test]
fn the_geopackage_describes_its_layer() {
    let local = LocalRun::new();
    let publish = |id: &str, kind: &str, coordinates: &str| {
        let feature = format!(
            r#"{{"type":"Feature","id":"{id}","properties":{{"{kind}":1}},"geometry":{{"type":"{kind}","coordinates":{coordinates}}}}}"#
        );
        local.run(&["publish", "-", "--local", "data"], &feature);
    };
    let layer = || {
        let connection = rusqlite::Connection::open(local.0.path().join("x.gpkg")).unwrap();
        let layer = "SELECT integrity_check, c.type, geometry_type_name, concat_ws(' ', min_x, min_y, max_x, max_y)
          FROM pragma_integrity_check, pragma_table_info('features') AS c, gpkg_geometry_columns, gpkg_contents
          WHERE c.name = 'geom'";
        let texts = |row: &rusqlite::Row<'_>| {
            (0..4)
                .map(|at| row.get(at))
                .collect::<Result<Vec<String>, _>>()
        };
        connection.query_row(layer, [], texts).unwrap()
    };
    publish("east", "Point", "[50,5]");
    local.consume("x.gpkg");
    assert_eq!(layer(), ["ok", "POINT", "POINT", "50.0 5.0 50.0 5.0"]);
    publish("west", "LineString", "[[-50,5],[-40,6]]");
    local.consume("x.gpkg");
    let both = ["ok", "GEOMETRY", "GEOMETRY", "-50.0 5.0 50.0 6.0"];
    assert_eq!(layer(), both);
    let other_area = [
        "consume",
        "--local",
        "data",
        "--aoi=40,0,60,10",
        "--sink",
        "x.gpkg",
        "-e",
    ];
    local.run(&other_area, "");
    assert_eq!(layer()[3], "50.0 5.0 50.0 5.0", "only the point is left");
}

/// Checks that an index or a view of the user, or a column of the same name, does not stop the
/// consumer.
#[test]
fn what_users_add_to_the_tables_stops_no_consumer() {
    let local = LocalRun::new();
    local.publish(&[r#"{"pop":1}"#]);
    local.consume("x.gpkg");
    let open = || rusqlite::Connection::open(local.0.path().join("x.gpkg")).unwrap();
    let added = "CREATE INDEX mine ON features (pop); ALTER TABLE features ADD COLUMN colour TEXT";
    open().execute_batch(added).unwrap();
    local.publish(&[r#"{"pop":"many","colour":"red","pop_old":3}"#]);
    local.consume("x.gpkg");
    let row =
        "SELECT properties, colour_2, pop_old FROM features INDEXED BY mine WHERE pop = 'many'";
    let row = open().query_row(row, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?)));
    let expected: (String, String, i64) = (
        r#"{"pop":"many","colour":"red","pop_old":3}"#.to_owned(),
        "red".to_owned(),
        3,
    );
    assert_eq!(row, Ok(expected));

    let renamed = "ALTER TABLE features RENAME COLUMN pop TO people";
    open().execute_batch(renamed).unwrap();
    local.publish(&[r#"{"pop":"many"}"#]);
    local.consume("x.gpkg");
    let again = "SELECT pop FROM features WHERE people = 'many'";
    let again = open().query_row(again, [], |row| row.get::<_, String>(0));
    assert_eq!(again.as_deref(), Ok("many"));

    let Some(cluster) = require("postgres", Postgres::shared()) else {
        return;
    };
    let database = cluster.create_database().unwrap();
    let query = |sql: &str| cluster.query(&database, sql).unwrap().trim().to_owned();
    let url = cluster.url(&database);
    let local = LocalRun::new();
    local.publish(&[r#"{"pop":1,"xmin":5}"#]);
    local.consume(&url);
    query("CREATE VIEW mine AS SELECT pop FROM features");
    local.publish(&[r#"{"pop":"many","xmin":6,"new":true}"#]);
    local.consume(&url);
    assert_eq!(
        query("SELECT xmin_2 FROM features WHERE new AND (SELECT pop FROM mine) = 'many'"),
        "6"
    );
}
