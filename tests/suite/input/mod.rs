//! Tests of files as people bring them: each is read right, or refused with its name and a remedy.

mod formats;
mod limits;
mod near_json;
mod pages;
mod parquet;
mod postgis;
mod systems;
mod typed;
mod values;

use std::process::Command;

use geoclaim_tests::{
    binary::{self, FinishedRun},
    components::{cache, require, workspace},
};
use rusqlite::types::FromSql;
use serde_json::{Value, json};

use crate::support::site::Site;

/// Command that copies the whole world into `c.gpkg`.
const COPY: &str = "consume --aoi=-180,-90,180,90 --sink c.gpkg -e";

/// Returns a feature whose properties and geometry are JSON text.
fn feature(id: u32, properties: &str, geometry: &str) -> String {
    format!(r#"{{"type":"Feature","id":{id},"properties":{properties},"geometry":{geometry}}}"#)
}

fn point(id: u32, [x, y]: [f64; 2]) -> String {
    feature(
        id,
        "{}",
        &json!({"type": "Point", "coordinates": [x, y]}).to_string(),
    )
}

/// Returns points in Zurich.
fn points(ids: std::ops::Range<u32>) -> Vec<String> {
    ids.map(|id| point(id, [8.5, 47.4])).collect()
}

/// Returns a collection with further members before and after its features.
fn collection(before: &str, features: &[String], after: &str) -> String {
    let features = features.join(",");
    format!(r#"{{"type":"FeatureCollection",{before}"features":[{features}]{after}}}"#)
}

fn write(site: &Site, name: &str, content: impl AsRef<[u8]>) {
    let path = site.path(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, content).unwrap();
}

/// Runs the program with arguments that can have spaces, and further variables.
#[track_caller]
fn run(site: &Site, code: i32, args: &[&str], env: &[(&str, &str)]) -> FinishedRun {
    let mut all = site.env.clone();
    all.extend(
        env.iter()
            .map(|(name, value)| ((*name).into(), (*value).into())),
    );
    let run = binary::run_in(args, &all, b"", Some(&site.path("")));
    assert_eq!(run.code(), code, "{args:?}: {}{}", run.stdout, run.stderr);
    run
}

#[track_caller]
fn assert_says(run: &FinishedRun, words: &[&str]) {
    for words in words {
        assert!(
            run.stderr.contains(words),
            "no {words:?} in: {}",
            run.stderr
        );
    }
}

/// Returns an expression for each row of the copy, in the order of the ids.
fn column<T: FromSql>(site: &Site, expression: &str) -> Vec<T> {
    let database = site.database();
    let sql = format!("SELECT {expression} FROM features ORDER BY feature_id");
    let mut select = database.prepare(&sql).unwrap();
    let rows = select.query_map([], |row| row.get(0)).unwrap();
    rows.map(Result::unwrap).collect()
}

/// Brings the copy up to date, and returns its ids.
fn copied(site: &Site) -> Vec<String> {
    site.run(0, COPY, "");
    column(site, "feature_id")
}

/// Returns the published features by their ids.
fn published(site: &Site) -> Value {
    let run = site.run(
        0,
        "consume --aoi=-180,-90,180,90 --sink stdout: --from-start --to-crs source",
        "",
    );
    let by_id = run
        .lines()
        .into_iter()
        .map(|feature| (feature["id"].as_str().unwrap().to_owned(), feature));
    Value::Object(by_id.collect())
}

/// Runs a script of the tests in the folder of a site, with the program as its first argument.
/// Returns its output; `None` without Python.
fn script(site: &Site, name: &str, args: &[&str]) -> Option<String> {
    let mut python = Command::new(require("python", cache::python())?);
    binary::without_test_variables(&mut python);
    python
        .arg(workspace().join("tests/cases").join(name))
        .arg(binary::path());
    let output = python
        .args(args)
        .current_dir(site.path(""))
        .output()
        .unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(output.status.success(), "{stdout}{stderr}");
    Some(stdout)
}
