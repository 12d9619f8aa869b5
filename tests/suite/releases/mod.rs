//! Runs the tests of `push` and `pull` in `tests/releases`, with the components that they are marked with.

mod map;

use std::process::Command;

use geoclaim_tests::{
    binary,
    components::{Kafka, Postgres, SeaweedFs, Unavailable, cache, datasets, require, workspace},
};

/// Selects the tests that need no server.
const UNMARKED: &str = "not postgis and not s3 and not kafka and not countries and not nginx";

/// Environment variables that name components.
type Variables = Vec<(String, String)>;

/// Runs the tests that an expression of marks selects.
fn passes(marks: &str, variables: Variables) {
    let (Some(python), Some(())) = (
        require("python", cache::python()),
        installed("gdal-bin", &["ogr2ogr"], "--version"),
    ) else {
        return;
    };
    let mut pytest = Command::new(python);
    binary::without_test_variables(&mut pytest);
    pytest
        .args(["-B", "-m", "pytest", "-q", "-p", "no:cacheprovider"])
        .args(["--tb=short", "-m", marks])
        .arg(workspace().join("tests/releases"))
        .env("TEST_PROGRAM", binary::path())
        .envs(variables);
    let output = pytest.output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success(), "{stdout}{stderr}");
}

/// Requires that one of the programs starts.
fn installed(package: &str, programs: &[&str], option: &str) -> Option<()> {
    let starts = |program: &&str| Command::new(program).arg(option).output().is_ok();
    let missing = || Unavailable(format!("{} not found", programs[0]));
    let found = programs.iter().any(starts).then_some(());
    require(package, found.ok_or_else(missing))
}

fn postgis() -> Option<Variables> {
    let postgres = require("postgres", Postgres::shared())?;
    Some(vec![("TEST_POSTGRES".into(), postgres.url("postgres"))])
}

fn postgis_and_bucket(bucket: &str) -> Option<Variables> {
    let mut variables = postgis()?;
    let store = require("seaweedfs", SeaweedFs::shared())?;
    store.create_bucket(bucket).unwrap();
    variables.extend(store.env());
    variables.push(("TEST_BUCKET".into(), bucket.into()));
    Some(variables)
}

#[test]
fn directories_and_web_servers_are_pulled_into_geopackages() {
    passes(UNMARKED, Vec::new());
}

#[test]
fn postgis_is_a_copy_like_a_geopackage() {
    if let Some(variables) = postgis() {
        passes("postgis", variables);
    }
}

fn nginx() -> Option<()> {
    installed("nginx", &["nginx", "/usr/sbin/nginx"], "-v")
}

#[test]
fn the_guide_to_offices_works_with_its_configuration_of_nginx() {
    if nginx().is_some() {
        passes("nginx", Vec::new());
    }
}

#[test]
fn twelve_offices_pull_their_districts_through_nginx() {
    if nginx().is_none() {
        return;
    }
    if let Some(variables) = postgis_and_bucket("releases-offices") {
        passes("s3", variables);
    }
}

#[test]
fn a_history_with_kafka_and_a_bucket_ends_with_equal_copies() {
    let Some(kafka) = require("kafka", Kafka::shared()) else {
        return;
    };
    if let Some(mut variables) = postgis_and_bucket("releases-history") {
        variables.push(("TEST_BROKERS".into(), kafka.bootstrap().into()));
        passes("kafka", variables);
    }
}

#[test]
fn iceland_is_pulled_with_small_parts_of_its_neighbours() {
    if let Some(countries) = require("countries-land-10m", datasets::countries()) {
        let path = countries.display().to_string();
        passes("countries", vec![("TEST_COUNTRIES".into(), path)]);
    }
}
