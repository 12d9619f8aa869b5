//! A verification only reads, and also finds a wrong spatial index and columns of a bad night.

use std::{fs, process::Command};

use geoclaim_tests::{binary::FinishedRun, components::workspace};
use serde_json::{Value, json};

use super::databases::{SinkDatabase, for_both};
use crate::support::{files_below, site::Site};

for_both!(
    verify_changes_nothing_and_names_the_layers,
    verify_changes_no_copy_of_an_earlier_release,
    a_wrong_spatial_index_is_found_and_rebuilt,
    widened_columns_are_found_and_get_their_types_back,
    a_renamed_property_gets_its_name_back,
);

/// A local topic and its copy.
struct NightlyCopy {
    site: Site,
    database: SinkDatabase,
    options: &'static str,
}

impl NightlyCopy {
    fn of(database: SinkDatabase, options: &'static str) -> Self {
        let site = Site::local();
        Self {
            site,
            database,
            options,
        }
    }

    #[track_caller]
    fn run(&self, code: i32, command: &str) -> FinishedRun {
        let (sink, options) = (self.database.url(), self.options);
        let line = format!("{command} --aoi=0,0,10,2 --sink {sink} {options}");
        self.site.run(code, &line, "")
    }

    /// Publishes a point for each of these properties, and consumes them.
    fn night(&self, properties: &[&str]) {
        let point = |(at, properties)| {
            let geometry = format!(r#"{{"type":"Point","coordinates":[{at}.1,1]}}"#);
            format!(
                r#"{{"type":"Feature","id":"f{at}","properties":{properties},"geometry":{geometry}}}"#
            ) + "\n"
        };
        let text: String = properties.iter().enumerate().map(point).collect();
        self.site.run(0, "publish - --delete-missing", &text);
        self.run(0, "consume -e");
    }

    /// Returns everything that the database has.
    fn content(&self) -> Vec<Vec<u8>> {
        if let SinkDatabase::GeoPackage(folder) = &self.database {
            let files = files_below(folder.path()).into_iter();
            return files.map(|file| fs::read(file).unwrap()).collect();
        }
        let dump = Command::new("pg_dump")
            .arg(self.database.url())
            .output()
            .unwrap();
        assert!(dump.status.success(), "{dump:?}");
        // Lines that begin with a backslash have a random key.
        let lines = dump.stdout.split(|byte| *byte == b'\n');
        lines
            .filter(|line| !line.starts_with(b"\\"))
            .map(Vec::from)
            .collect()
    }

    /// Returns the names and types of the columns, and the values of `columns`.
    fn answers(&self, columns: &str) -> [String; 2] {
        let types = match self.database.is_postgis() {
            true => {
                "SELECT column_name, data_type FROM information_schema.columns WHERE table_name = 'features' ORDER BY 1"
            }
            false => "SELECT name, type FROM pragma_table_info('features') ORDER BY 1",
        };
        let values = format!("SELECT {columns} FROM features ORDER BY feature_id");
        [types, &values].map(|query| self.database.query(query))
    }

    /// Returns a new copy of one night, which a verification finds equal.
    fn fresh(&self, properties: &[&str]) -> Self {
        let fresh = Self::of(self.database.another(), "");
        fresh.night(properties);
        fresh.run(0, "verify");
        fresh
    }
}

async fn verify_changes_nothing_and_names_the_layers(database: SinkDatabase) {
    let mut copy = NightlyCopy::of(database, "--layer parcels");
    copy.night(&[r#"{"a":1}"#, r#"{"a":2}"#]);
    let before = copy.content();
    copy.run(0, "verify");
    for (options, command) in [
        ("", "verify"),
        ("--layer parcles", "verify"),
        ("--layer typo.parcels", "verify"),
        ("--layer parcles", "verify --repair"),
    ] {
        copy.options = options;
        let said = copy.run(2, command).stderr;
        assert!(said.contains("no such layer; it has: parcels"), "{said}");
    }
    assert!(copy.content() == before);

    // A consumer would restore each of these at its start.
    copy.options = "--layer parcels";
    copy.database.query("DROP TABLE geoclaim_parcels_bookmarks");
    copy.database.query("ALTER TABLE parcels DROP COLUMN a");
    if !copy.database.is_postgis() {
        // The backup of an idle file has this mode.
        copy.database.query("PRAGMA journal_mode = wal");
    }
    let before = copy.content();
    assert_eq!(copy.run(1, "verify --report json").report()["different"], 2);
    assert!(copy.content() == before);
}

async fn verify_changes_no_copy_of_an_earlier_release(database: SinkDatabase) {
    let mut copy = NightlyCopy::of(database, "--consumer region");
    let line = r#"{"type":"Feature","id":"far","geometry":{"type":"Point","coordinates":[50,50]}}"#;
    copy.site.run(0, "publish - --delete-missing", line);
    for (release, code, words) in [("65f2631", 1, "extra: "), ("af6bead", 2, "upgrade it with")] {
        let fixture = workspace().join("tests/compatibility").join(release);
        if copy.database.is_postgis() {
            copy.database = copy.database.another();
            copy.database
                .query(&fs::read_to_string(fixture.join("postgis.sql")).unwrap());
        } else {
            fs::copy(fixture.join("features.gpkg"), copy.database.url()).unwrap();
        }
        let before = copy.content();
        let run = copy.run(code, "verify");
        let said = if code == 1 { run.stdout } else { run.stderr };
        assert!(said.contains(words), "{release}: {said}");
        assert!(copy.content() == before, "{release}");
        // The copy was filled with these areas.
        let sink = copy.database.url();
        let repair = format!("verify --repair --aoi=8,47,9,48 --sink {sink} --consumer region");
        copy.site.run(0, &repair, "");
    }
}

#[test]
fn a_role_that_may_only_select_verifies_a_table_in_any_schema() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let copy = NightlyCopy::of(database, "--layer gis.parcels");
    copy.night(&[r#"{"a":1}"#, r#"{"a":2}"#]);
    let SinkDatabase::Postgis(_, name) = &copy.database else {
        unreachable!()
    };
    copy.database.query(&format!(
        "CREATE ROLE {name} LOGIN; GRANT USAGE ON SCHEMA gis TO {name}; GRANT SELECT ON ALL TABLES IN SCHEMA gis TO {name};
         ALTER ROLE {name} SET default_transaction_read_only = on"
    ));
    let url = copy
        .database
        .url()
        .replace("postgres@", &format!("{name}@"));
    let verify = format!("verify --aoi=0,0,10,2 --sink {url} --layer gis.parcels --report json");
    assert_eq!(copy.site.run(0, &verify, "").report()["equal"], 2);

    copy.database
        .query("ALTER TABLE gis.geoclaim_parcels_features DROP COLUMN earlier");
    let said = copy.site.run(2, &verify, "").stderr;
    assert!(
        said.contains("upgrade it with one run of consume"),
        "{said}"
    );
    copy.database.query(&format!("ALTER ROLE {name} RESET ALL"));
    assert_eq!(copy.site.run(0, &verify, "").report()["equal"], 2);
}

async fn a_wrong_spatial_index_is_found_and_rebuilt(database: SinkDatabase) {
    let copy = NightlyCopy::of(database, "");
    copy.night(&["{}"; 3]);
    let (damages, query, answer): (&[_], _, _) = match copy.database.is_postgis() {
        true => (
            &[
                ("DROP INDEX features_geom", "missing"),
                (
                    "UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'features_geom'::regclass",
                    "invalid",
                ),
                (
                    "DROP INDEX features_geom; CREATE INDEX features_geom ON features USING gist (geom) WHERE fid = 1",
                    "missing",
                ),
            ],
            "SELECT pg_get_indexdef(indexrelid), indisvalid FROM pg_index WHERE indexrelid = 'features_geom'::regclass",
            "CREATE INDEX features_geom ON public.features USING gist (geom)|t",
        ),
        false => (
            &[
                ("DELETE FROM rtree_features_geom WHERE id = 2", "1 missing"),
                (
                    "INSERT INTO rtree_features_geom VALUES (9, 1, 2, 1, 2)",
                    "1 extra",
                ),
                (
                    "UPDATE rtree_features_geom SET maxx = 7 WHERE id = 1",
                    "1 different",
                ),
                (
                    "DROP TRIGGER rtree_features_geom_update1",
                    "update1 is missing",
                ),
                ("DROP TABLE rtree_features_geom", "missing"),
                ("DELETE FROM rtree_features_geom_rowid", "damaged"),
                ("DELETE FROM rtree_features_geom_node", "damaged"),
            ],
            "SELECT feature_id, (SELECT count(*) FROM sqlite_schema WHERE type = 'trigger')
             FROM features JOIN rtree_features_geom ON id = fid WHERE maxx > 1 AND minx < 2",
            "f1|6",
        ),
    };
    for (damage, words) in damages {
        copy.database.query(damage);
        let said = copy.run(1, "verify").stdout;
        let line = said
            .lines()
            .find(|line| line.contains("the spatial index is wrong"));
        assert!(
            line.is_some_and(|line| line.contains(words)),
            "{damage}: {said}"
        );
        let repaired = copy.run(0, "verify --repair --report json").report();
        assert_eq!(repaired["index_flaw"], Value::Null);
        assert_eq!(copy.database.query(query), answer, "{damage}");
    }
}

async fn widened_columns_are_found_and_get_their_types_back(database: SinkDatabase) {
    let copy = NightlyCopy::of(database, "");
    let good = [
        r#"{"h":9,"n":9007199254740993,"day":"2024-05-01","open":true,"share":1,"big":1e3,"code":"1"}"#,
        r#"{"h":12,"n":2,"day":null,"open":false,"share":0.5,"big":2E3,"code":"2"}"#,
    ];
    copy.night(&good);
    copy.database
        .query("CREATE VIEW mine AS SELECT * FROM features");
    copy.database
        .query("CREATE INDEX by_height ON features (h)");
    copy.night(&[
        good[0],
        r#"{"h":"n/a","n":2.5,"day":"soon","open":1,"share":"?","big":"?"}"#,
    ]);
    copy.run(0, "verify");
    copy.night(&good);

    let said = copy.run(1, "verify").stdout;
    let line = "the column h has the type text, but its values need only integer";
    assert!(said.contains(line), "{said}");
    let report = copy.run(1, "verify --report json").report();
    let flaws = report["column_flaws"].as_array().unwrap().iter();
    let flaws = Vec::from_iter(flaws.map(|flaw| [&flaw["column"], &flaw["right_type"]]));
    let expected = json!([
        ["big", "real"],
        ["day", "date"],
        ["h", "integer"],
        ["n", "integer"],
        ["open", "boolean"],
        ["share", "real"]
    ]);
    assert_eq!((json!(flaws), &report["different"]), (expected, &json!(0)));

    if copy.database.is_postgis() {
        copy.database.query(
            "GRANT SELECT ON mine TO PUBLIC; CREATE VIEW shouted AS SELECT upper(h) FROM features",
        );
        let said = copy.run(1, "verify --repair").stdout;
        assert!(
            said.contains("VIEW shouted is in the way") && !said.contains("column n "),
            "{said}"
        );
        copy.database.query("DROP VIEW shouted");
    }
    copy.run(0, "verify --repair");
    let columns = "h, h > 10, n, day, open, share, big, code";
    assert_eq!(copy.answers(columns), copy.fresh(&good).answers(columns));
    assert_eq!(
        copy.database
            .query("SELECT feature_id FROM mine WHERE h > 10"),
        "f1"
    );
    if copy.database.is_postgis() {
        let is_granted = "SELECT has_table_privilege('public', 'mine', 'SELECT')";
        assert_eq!(copy.database.query(is_granted), "t");
    } else {
        assert_eq!(copy.database.query("PRAGMA integrity_check"), "ok");
    }
    copy.database.query("DROP INDEX by_height");

    // A column without values needs no type.
    copy.night(&[r#"{"h":7}"#]);
    copy.run(0, "verify");
    assert_eq!(copy.database.query("SELECT h + 1 FROM mine"), "8");
}

async fn a_renamed_property_gets_its_name_back(database: SinkDatabase) {
    let copy = NightlyCopy::of(database, "");
    copy.night(&[r#"{"NAME":"a"}"#, r#"{"name":"b"}"#]);
    copy.run(0, "verify");
    let renamed = [r#"{"name":"a"}"#, r#"{"name":"b"}"#];
    copy.night(&renamed);
    let said = copy.run(1, "verify").stdout;
    assert!(
        said.contains("the column name_2 has the values that belong in the column name"),
        "{said}"
    );
    copy.run(0, "verify --repair");
    assert_eq!(copy.answers("name"), copy.fresh(&renamed).answers("name"));
}

#[test]
fn a_column_that_the_rows_of_another_consumer_need_stays_wide() {
    let Some(database) = SinkDatabase::postgis() else {
        return;
    };
    let mut copy = NightlyCopy::of(database, "--consumer a");
    copy.night(&[r#"{"h":"n/a","big":1e3}"#]);
    (copy.site, copy.options) = (Site::local(), "--consumer b");
    copy.night(&[r#"{"h":1,"big":1}"#]);
    let (sink, options) = (copy.database.url(), copy.options);
    let verify = format!("verify --repair --aoi=0,0,10,2 --sink {sink} {options} --report json");
    assert_eq!(
        copy.site.start(&verify).wait().report()["column_flaws"],
        json!([])
    );
    let values = "SELECT h, pg_typeof(big) FROM features ORDER BY consumer";
    assert_eq!(
        copy.database.query(values),
        "n/a|double precision\n1|double precision"
    );
}
