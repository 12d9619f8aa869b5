//! A million buildings from GeoJSON lines through `publish` and `consume`, beside `ogr2ogr`.
//!
//! Each round runs all steps of both programs. The figures compare the medians of the rounds.

pub(crate) mod input;

use std::fs;

use geoclaim_tests::{
    binary::FinishedRun,
    components::{Kafka, Postgres, datasets},
};

use crate::{
    figures::add,
    rounds::{Rounds, size_of},
};
use input::{REGION, WORLD};

const FEATURES: u64 = 1_000_000;
const ROUNDS: usize = 3;

/// Number of times that each round opens a map window.
const WINDOWS: usize = 9;

pub(crate) fn print() {
    let (kafka, postgres, countries) =
        match (Kafka::shared(), Postgres::shared(), datasets::countries()) {
            (Ok(kafka), Ok(postgres), Ok(countries)) => (kafka, postgres, countries),
            (Err(why), ..) | (_, Err(why), _) | (.., Err(why)) => {
                return println!("buildings: skipped: {why}");
            }
        };
    let folder = tempfile::tempdir().unwrap();
    let mut bench = Rounds::new(folder.path());
    for (file, count, nights) in [
        ("first", FEATURES, 0),
        ("night", FEATURES, 1),
        ("few", FEATURES / 10, 0),
    ] {
        input::write(
            &bench.folder.join(format!("{file}.geojsonl")),
            count,
            nights,
        );
    }
    bench.gdal("ogr2ogr", &["first.parquet", "first.geojsonl"]);
    for round in 0..ROUNDS {
        let results = bench.folder.join("out");
        fs::create_dir(&results).unwrap();
        bench.locally();
        bench.countries(countries.to_str().unwrap());
        bench.on_servers(kafka, postgres, round);
        fs::remove_dir_all(results).unwrap();
    }
    bench.report();
}

impl Rounds<'_> {
    fn locally(&mut self) {
        let ogr = self.gdal("ogr2ogr", &["out/ogr.gpkg", "first.geojsonl"]).1;
        self.keep("ogr2ogr", ogr);
        let publish = |file, to| format!("publish --delete-missing {file} --local out/{to}");
        let consume =
            |area, from, to| format!("consume -e {area} --local out/{from} --sink out/{to}.gpkg");
        let first = self.run("publish", &publish("first.geojsonl", "data"), FEATURES);
        self.run("consume", &consume(WORLD, "data", "all"), FEATURES);
        for (name, path) in [
            ("directory", "out/data"),
            ("file", "out/all.gpkg"),
            ("ogr2ogr's file", "out/ogr.gpkg"),
            ("input", "first.geojsonl"),
        ] {
            self.keep(name, size_of(&self.folder.join(path)));
        }
        for _ in 0..WINDOWS {
            let [ours, theirs] = [
                ("window", "out/all.gpkg"),
                ("ogr2ogr's window", "out/ogr.gpkg"),
            ]
            .map(|(name, file)| {
                let (text, seconds) = self.gdal(
                    "ogrinfo",
                    &[
                        "-ro", "-al", "-q", "-spat", "5", "45", "5.05", "45.05", file,
                    ],
                );
                self.keep(name, seconds);
                text.matches("POLYGON").count()
            });
            assert!(ours == theirs && ours > 0);
        }
        let night = self.run(
            "night's publish",
            &publish("night.geojsonl", "data"),
            FEATURES / 100,
        );
        self.run(
            "night's consume",
            &consume(WORLD, "data", "all"),
            FEATURES / 100,
        );
        self.keep("memory", first.peak_bytes.max(night.peak_bytes) as f64);
        self.time("region", &consume(REGION, "data", "region"));
        self.run(
            "publish of GeoParquet",
            &(publish("first.parquet", "parquet") + " --id-property id"),
            FEATURES,
        );
        self.run(
            "publish of few",
            &publish("few.geojsonl", "few"),
            FEATURES / 10,
        );
        self.run(
            "consume of few",
            &consume(WORLD, "few", "few"),
            FEATURES / 10,
        );
    }

    fn countries(&mut self, file: &str) {
        let args = [
            "--config",
            "OGR_GEOJSON_MAX_OBJ_SIZE",
            "0",
            "out/ogr-countries.gpkg",
            file,
        ];
        let ogr = self.gdal("ogr2ogr", &args).1;
        self.keep("ogr2ogr's countries", ogr);
        let publish =
            format!("publish --delete-missing --id-property A3 {file} --local out/countries");
        self.run("publish of countries", &publish, 250);
        let consume = format!("consume -e {WORLD} --local out/countries --sink out/countries.gpkg");
        self.run("consume of countries", &consume, 250);
    }

    fn on_servers(&mut self, kafka: &Kafka, postgres: &Postgres, round: usize) {
        let place = |topic: &str| {
            format!(
                "--brokers {} --topic {topic} --store out/{topic}",
                kafka.bootstrap()
            )
        };
        for (name, bytes, codec) in [
            ("publish to Kafka", "topic", "none"),
            ("publish with zstd", "topic with zstd", "zstd"),
        ] {
            let topic = format!("{codec}-{round}");
            let publish = format!(
                "publish --delete-missing --create-topic first.geojsonl -X compression.type={codec}"
            );
            self.run(name, &format!("{publish} {}", place(&topic)), FEATURES);
            let partitions =
                (0..6).map(|at| fs::read_dir(kafka.data().join(format!("{topic}-{at}"))).unwrap());
            let files = partitions.flatten().map(|file| file.unwrap().path());
            let logs = files.filter(|file| file.extension().is_some_and(|it| it == "log"));
            self.keep(bytes, logs.map(|file| size_of(&file)).sum());
        }
        let [ours, theirs] = [(); 2].map(|()| postgres.create_database().unwrap());
        // Neither program pays for the extension, or for the pages of the other.
        let prepare = |database| {
            postgres
                .query(
                    database,
                    "CREATE EXTENSION IF NOT EXISTS postgis; CHECKPOINT",
                )
                .unwrap()
        };
        prepare(&ours);
        let consume = format!(
            "consume -e {WORLD} --group g{round} --sink {}",
            postgres.url(&ours)
        );
        self.run(
            "consume into PostGIS",
            &format!("{consume} {}", place(&format!("none-{round}"))),
            FEATURES,
        );
        prepare(&theirs);
        let url = format!(
            "PG:{}",
            postgres
                .url(&theirs)
                .replace("postgres://", "postgresql://")
        );
        let ogr = self
            .gdal("ogr2ogr", &["-f", "PostgreSQL", &url, "first.geojsonl"])
            .1;
        self.keep("ogr2ogr into PostGIS", ogr);
        for database in [ours, theirs] {
            postgres
                .query("postgres", &format!("DROP DATABASE {database} (FORCE)"))
                .unwrap();
        }
    }

    fn report(&self) {
        let of = |names: &[&str]| self.median(names);
        let (ogr, copy) = (of(&["ogr2ogr"]), of(&["publish", "consume"]));
        let night = of(&["night's publish", "night's consume"]);
        let countries = of(&["publish of countries", "consume of countries"]);
        let tasks = [
            (
                "a million buildings: `publish --local` and `consume` into a GeoPackage",
                copy,
                ogr,
            ),
            (
                "an update of 1 % of them: `publish` and `consume`",
                night,
                ogr,
            ),
            (
                "a new region with 1 % of the buildings",
                of(&["region"]),
                ogr,
            ),
            ("`publish` to Kafka", of(&["publish to Kafka"]), ogr),
            (
                "`consume` from Kafka into PostGIS",
                of(&["consume into PostGIS"]),
                of(&["ogr2ogr into PostGIS"]),
            ),
            (
                "250 countries: `publish --local` and `consume` into a GeoPackage",
                countries,
                of(&["ogr2ogr's countries"]),
            ),
        ];
        for (task, ours, theirs) in tasks {
            add(format!("{task}, × the time of `ogr2ogr`"), ours / theirs);
        }
        for (figure, ours, base) in [
            (
                "a small map window, × its time in the file of `ogr2ogr`",
                "window",
                "ogr2ogr's window",
            ),
            (
                "size of the GeoPackage, × that of `ogr2ogr`",
                "file",
                "ogr2ogr's file",
            ),
            (
                "size of the local directory, × the input",
                "directory",
                "input",
            ),
            (
                "`publish` from GeoParquet, × its time from GeoJSON",
                "publish of GeoParquet",
                "publish",
            ),
            (
                "`publish` to Kafka with zstd, × its time without",
                "publish with zstd",
                "publish to Kafka",
            ),
            (
                "size of the Kafka topic with zstd, × its size without",
                "topic with zstd",
                "topic",
            ),
        ] {
            add(figure, of(&[ours]) / of(&[base]));
        }
        add(
            "size of the Kafka topic, bytes for each building",
            of(&["topic"]) / FEATURES as f64,
        );
        let growth = of(&["consume"]) / of(&["consume of few"]) / 10.0;
        add(
            "time for each feature in `consume`, a million × 100,000",
            growth,
        );
        add(
            "memory to publish a million buildings locally, MiB",
            of(&["memory"]) / f64::from(1 << 20),
        );
    }

    /// Runs geoclaim, keeps its time, and checks the number of published or applied events.
    fn run(&mut self, name: &'static str, line: &str, events: u64) -> FinishedRun {
        let run = self.time(name, line);
        let member = if line.starts_with("publish") {
            "published"
        } else {
            "applied"
        };
        assert_eq!(run.report()[member], events, "{line}");
        run
    }
}
