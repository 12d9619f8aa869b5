//! A table of buildings from a file to a copy, beside the fastest peer. `tables` has the main tasks with GeoParquet, and
//! `all-tables` adds other formats, shapes and commands.
//!
//! Each round runs all steps of all programs.

pub(crate) mod baseline;
mod changes;
pub(crate) mod distant;
pub(crate) mod scale;
pub(crate) mod stream;
mod updates;

use std::{fs, process::Command};

use geoclaim_tests::components::{Postgres, cache, datasets, workspace};

use crate::{
    buildings::input::{self, REGION},
    figures::note,
    rounds::{Rounds, size_of},
    settings::{round_count, rows},
};

const WIDE_FEATURES: u64 = 250_000;
const NUMBERS_FEATURES: u64 = 30_000;
const LARGE_FEATURES: u64 = 1_000;

/// A task with the steps of geoclaim, and the name and the step of its peer.
type TableTask = (
    &'static str,
    &'static [&'static str],
    &'static str,
    &'static str,
);

const MAIN_TASKS: [TableTask; 7] = [
    ("`push` of GeoParquet", &["push"], "ogr2ogr", "load"),
    (
        "first `pull` into a GeoPackage",
        &["pull"],
        "ogr2ogr",
        "load",
    ),
    (
        "an update of 1 % of the rows, `push` and `pull`",
        &["night's push", "night's pull"],
        "ogr2ogr",
        "load",
    ),
    ("that `push` alone", &["night's push"], "DuckDB", "join"),
    (
        "a release in which everything has changed, `push` and `pull`",
        &["push of all", "pull of all"],
        "ogr2ogr",
        "load",
    ),
    (
        "a new region with 1 % of the table",
        &["region"],
        "ogr2ogr",
        "load of a region",
    ),
    (
        "`export` as GeoParquet",
        &["export"],
        "ogr2ogr",
        "conversion",
    ),
];

const FURTHER_TASKS: [TableTask; 8] = [
    (
        "`push` of a GeoPackage",
        &["push of a GeoPackage"],
        "ogr2ogr",
        "load of a GeoPackage",
    ),
    (
        "first `pull` into PostGIS",
        &["pull into PostGIS"],
        "ogr2ogr",
        "load into PostGIS",
    ),
    (
        "GeoJSON lines, `push` and `pull`",
        &["push of lines", "pull of lines"],
        "ogr2ogr",
        "load of lines",
    ),
    (
        "wide, nested columns, `push` and `pull`",
        &["wide push", "wide pull"],
        "ogr2ogr",
        "wide load",
    ),
    (
        "an update of that table, `push` and `pull`",
        &["wide night's push", "wide night's pull"],
        "ogr2ogr",
        "wide load",
    ),
    (
        "300 columns of numbers, `push` and `pull`",
        &["push of numbers", "pull of numbers"],
        "ogr2ogr",
        "load of numbers",
    ),
    (
        "polygons of 5 to 200 kB, `push` and `pull`",
        &["push of polygons", "pull of polygons"],
        "ogr2ogr",
        "load of polygons",
    ),
    (
        "250 countries, `push` and `pull`",
        &["push of countries", "pull of countries"],
        "ogr2ogr",
        "load of countries",
    ),
];

/// Names of the files of buildings, each with the percentage of its rows that differ from the first.
const VERSIONS: [(&str, u32); 3] = [("first", 0), ("night", 1), ("all", 100)];

pub(crate) fn print() {
    let folder = tempfile::tempdir().unwrap();
    let mut bench = Rounds::new(folder.path());
    bench.write_buildings(&VERSIONS);
    for _ in 0..round_count() {
        let results = folder.path().join("out");
        fs::create_dir(&results).unwrap();
        bench.of_geoparquet();
        bench.later_releases();
        fs::remove_dir_all(results).unwrap();
    }
    bench.report_tasks(&MAIN_TASKS);
}

pub(crate) fn print_all() {
    let (postgres, countries) = match (Postgres::start(), datasets::countries()) {
        (Ok(postgres), Ok(countries)) => (postgres, countries),
        (Err(why), _) | (_, Err(why)) => return println!("all-tables: skipped: {why}"),
    };
    let folder = tempfile::tempdir().unwrap();
    let mut bench = Rounds::new(folder.path());
    bench.write_buildings(&VERSIONS);
    for (file, count, changed) in [
        ("wide", WIDE_FEATURES, "0 wide"),
        ("wide-night", WIDE_FEATURES, "1 wide"),
        ("numbers", NUMBERS_FEATURES, "0 numbers"),
        ("large", LARGE_FEATURES, "0 large"),
    ] {
        bench.python(&format!("inputs.py {file}.parquet {count} {changed}"));
    }
    input::write(&folder.path().join("first.geojsonl"), rows(), 0);
    bench.python("updates.py all.parquet");
    for _ in 0..round_count() {
        let results = folder.path().join("out");
        fs::create_dir(&results).unwrap();
        bench.of_geoparquet();
        bench.of_geopackage();
        bench.with_postgis(&postgres);
        bench.later_releases();
        bench.diff_and_move();
        bench.along_a_border();
        bench.of_other_inputs(countries.to_str().unwrap());
        fs::remove_dir_all(results).unwrap();
    }
    bench.report_tables();
    bench.report_updates();
}

impl Rounds<'_> {
    /// Runs a script of this folder, and returns its output.
    fn python(&self, line: &str) -> String {
        let (script, args) = line.split_once(' ').unwrap();
        let output = Command::new(cache::python().unwrap())
            .arg(
                workspace()
                    .join("tests/benches/throughput/tables")
                    .join(script),
            )
            .args(args.split(' '))
            .current_dir(self.folder)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn write_buildings(&self, versions: &[(&str, u32)]) {
        let count = rows();
        note(&format!("`GEOCLAIM_BENCH_ROWS={count}`"));
        for (file, changed) in versions {
            self.python(&format!("inputs.py {file}.parquet {count} {changed}"));
        }
    }

    fn ogr2ogr(&mut self, name: &'static str, line: &str) {
        let seconds = self.gdal("ogr2ogr", &Vec::from_iter(line.split(' '))).1;
        self.keep(name, seconds);
    }

    /// Runs geoclaim, keeps its time, and checks a count of its report. Returns its memory in MiB.
    fn counted(&mut self, name: &'static str, line: &str, (member, count): (&str, u64)) -> f64 {
        let run = self.time(name, line);
        assert_eq!(run.report()[member], count, "{line}");
        run.peak_bytes as f64 / f64::from(1 << 20)
    }

    /// Pushes a file to the dataset with this name, and pulls it into a GeoPackage of that name.
    fn release(
        &mut self,
        names: [&'static str; 2],
        file: &str,
        dataset: &str,
        count: (&str, u64),
    ) -> [f64; 2] {
        let place = format!("--store out/{dataset} --topic {dataset}");
        [
            self.counted(names[0], &format!("push {file} {place}"), count),
            self.counted(names[1], &format!("pull out/{dataset}.gpkg {place}"), count),
        ]
    }

    fn of_geoparquet(&mut self) {
        let all = ("added", rows());
        self.ogr2ogr("load", "out/ogr.gpkg first.parquet");
        self.release(["push", "pull"], "first.parquet", "table", all);
        self.keep("store", size_of(&self.folder.join("out/table")));
        self.keep("input", size_of(&self.folder.join("first.parquet")));
        self.keep("size", size_of(&self.folder.join("out/table.gpkg")));
        self.keep(
            "size of ogr2ogr",
            size_of(&self.folder.join("out/ogr.gpkg")),
        );
        self.ogr2ogr("conversion", "out/ogr.parquet out/ogr.gpkg");
        let export = "export out/table.parquet --store out/table --topic table";
        self.counted("export", export, ("features", rows()));
        let edges = REGION.trim_start_matches("--aoi=").replace(',', " ");
        self.ogr2ogr(
            "load of a region",
            &format!("-spat {edges} out/ogr-region.gpkg first.parquet"),
        );
        self.time(
            "region",
            &format!("pull out/region.gpkg {REGION} --store out/table --topic table"),
        );
    }

    fn of_geopackage(&mut self) {
        self.counted("verify", "verify --sink out/table.gpkg", ("equal", rows()));
        self.ogr2ogr("load of a GeoPackage", "out/again.gpkg out/ogr.gpkg");
        let push = "push out/ogr.gpkg --store out/other --topic other";
        self.counted("push of a GeoPackage", push, ("added", rows()));
    }

    fn later_releases(&mut self) {
        let night = ("changed", rows() / 100);
        self.release(
            ["night's push", "night's pull"],
            "night.parquet",
            "table",
            night,
        );
        let printed = self.python("join.py first.parquet night.parquet out/changes.parquet");
        let (count, seconds) = printed.trim().split_once(' ').unwrap();
        assert_eq!(count.parse(), Ok(night.1));
        self.keep("join", seconds.parse().unwrap());
        let others = ("changed", rows() - night.1);
        self.release(
            ["push of all", "pull of all"],
            "all.parquet",
            "table",
            others,
        );
    }

    fn of_other_inputs(&mut self, countries: &str) {
        self.ogr2ogr("load of lines", "out/ogr-lines.gpkg first.geojsonl");
        self.release(
            ["push of lines", "pull of lines"],
            "first.geojsonl",
            "lines",
            ("added", rows()),
        );
        self.ogr2ogr("wide load", "out/ogr-wide.gpkg wide.parquet");
        self.release(
            ["wide push", "wide pull"],
            "wide.parquet",
            "wide",
            ("added", WIDE_FEATURES),
        );
        let names = ["wide night's push", "wide night's pull"];
        self.release(
            names,
            "wide-night.parquet",
            "wide",
            ("changed", WIDE_FEATURES / 100),
        );
        self.ogr2ogr("load of numbers", "out/ogr-numbers.gpkg numbers.parquet");
        self.release(
            ["push of numbers", "pull of numbers"],
            "numbers.parquet",
            "numbers",
            ("added", NUMBERS_FEATURES),
        );
        self.ogr2ogr("load of polygons", "out/ogr-large.gpkg large.parquet");
        self.release(
            ["push of polygons", "pull of polygons"],
            "large.parquet",
            "large",
            ("added", LARGE_FEATURES),
        );
        let load =
            format!("--config OGR_GEOJSON_MAX_OBJ_SIZE 0 out/ogr-countries.gpkg {countries}");
        self.ogr2ogr("load of countries", &load);
        let (names, file) = (
            ["push of countries", "pull of countries"],
            format!("{countries} --id-property A3"),
        );
        self.release(names, &file, "countries", ("added", 250));
    }

    /// Gives `load` the URL of a new database, and returns the size of that afterwards.
    fn in_new_database(&mut self, postgres: &Postgres, load: impl FnOnce(&mut Self, &str)) -> f64 {
        // No program pays for the extension, or for the pages of another.
        let database = postgres.create_database().unwrap();
        let prepare = "CREATE EXTENSION IF NOT EXISTS postgis; CHECKPOINT";
        postgres.query(&database, prepare).unwrap();
        load(self, &postgres.url(&database));
        let size = postgres.query(&database, "SELECT pg_database_size(current_database())");
        let remove = format!("DROP DATABASE {database} (FORCE)");
        postgres.query("postgres", &remove).unwrap();
        size.unwrap().trim().parse().unwrap()
    }

    /// Runs the peer, and returns the size of its database.
    fn load_into_postgis(&mut self, postgres: &Postgres) -> f64 {
        self.in_new_database(postgres, |bench, url| {
            let url = url.replace("postgres://", "postgresql://");
            let line = format!("-f PostgreSQL PG:{url} first.parquet");
            bench.ogr2ogr("load into PostGIS", &line);
        })
    }

    fn with_postgis(&mut self, postgres: &Postgres) {
        let theirs = self.load_into_postgis(postgres);
        let ours = self.in_new_database(postgres, |bench, url| {
            let pull = format!("pull {url} --store out/table --topic table");
            bench.counted("pull into PostGIS", &pull, ("added", rows()));
        });
        self.keep("database", ours);
        self.keep("database of ogr2ogr", theirs);
    }

    fn report_tasks(&self, tasks: &[TableTask]) {
        for &(task, steps, peer, step) in tasks {
            self.compare(&format!("{task}, × the time of {peer}"), steps, &[step]);
        }
    }

    fn report_tables(&self) {
        self.report_tasks(&MAIN_TASKS);
        self.report_tasks(&FURTHER_TASKS);
        for (figure, ours, base) in [
            ("`verify`, × the time of a first `pull`", "verify", "pull"),
            (
                "size of the GeoPackage, × that of ogr2ogr",
                "size",
                "size of ogr2ogr",
            ),
            (
                "size of the database, × that of ogr2ogr",
                "database",
                "database of ogr2ogr",
            ),
            (
                "size of the store, × that of the GeoParquet input",
                "store",
                "input",
            ),
        ] {
            self.compare(figure, &[ours], &[base]);
        }
        self.compare(
            "a release in which everything has changed, × the time of a first one",
            &["push of all", "pull of all"],
            &["push", "pull"],
        );
    }
}
