//! Counts the CPU instructions of scanning a body and of discarding an envelope with valgrind, and
//! compares them with `tests/instructions/counts.json`. Unlike times, the counts do not depend on the load
//! of the machine.
//!
//! A count may exceed its record by at most 5 %. A commit that needs more must update the record
//! and explain the reason.
//!
//! `tests/checks/instruction-counts` runs it, with the optimised program of `tests/instructions`:
//!
//! ```text
//! count-instructions PROGRAM
//! ```

use std::{
    path::Path,
    process::{Command, Stdio},
};

use geoclaim_tests::{
    components::{datasets, require, workspace},
    sample::{beyond_180, fifteen_digits, largest, squares},
};
use serde_json::Value;

/// Maximum instructions per vertex, for any body with positions in degrees within ±180.
const MAX_PER_VERTEX: u64 = 240;

/// Returns the number of instructions of one run.
fn count(work: &[&str], folder: &Path) -> u64 {
    let out = folder.join("callgrind.out");
    let status = Command::new("valgrind")
        .args([
            "--tool=callgrind",
            "--quiet",
            &format!("--callgrind-out-file={}", out.display()),
        ])
        .arg(std::env::args_os().nth(1).expect("a program"))
        .args(work)
        .stdout(Stdio::null())
        .status()
        .expect("valgrind must start");
    assert!(status.success(), "{work:?}");
    let told = std::fs::read_to_string(out).unwrap();
    let total = told.lines().find_map(|line| {
        line.strip_prefix("totals: ")
            .or_else(|| line.strip_prefix("summary: "))
    });
    total
        .and_then(|total| total.split_whitespace().next()?.parse().ok())
        .unwrap_or_else(|| panic!("{work:?}: valgrind printed no total"))
}

/// Returns the number of instructions of two units of work: the difference between three units and
/// one. This excludes start-up and shutdown.
fn of_two(work: &[&str], folder: &Path) -> u64 {
    let times = |n| [work, &[n]].concat();
    count(&times("3"), folder) - count(&times("1"), folder)
}

fn hold_to_record(name: &str, counted: u64) {
    let record: Value = serde_json::from_str(
        &std::fs::read_to_string(workspace().join("tests/instructions/counts.json")).unwrap(),
    )
    .unwrap();
    let recorded = record[name].as_u64().unwrap_or_else(|| {
        panic!("tests/instructions/counts.json has no record of {name}; counted {counted}")
    });
    println!("{name}: {counted} instructions, {recorded} recorded");
    // A count near zero means that the work was left out.
    assert!(
        counted * 10 >= recorded && counted * 100 <= recorded * 105,
        "{name}: {counted} instructions, {recorded} recorded"
    );
}

/// Returns a feature with a geometry that begins with its `type`. In both, `type` then comes last.
fn with_sorted_keys(geometry: &str) -> String {
    let (kind, coordinates) = geometry[1..geometry.len() - 1].split_once(',').unwrap();
    format!(r#"{{"geometry":{{{coordinates},{kind}}},"type":"Feature"}}"#)
}

fn main() {
    let folder = tempfile::tempdir().unwrap();
    let mut bodies = vec![
        ("squares", squares(120).into(), 72_000),
        (
            "sorted_keys",
            with_sorted_keys(&squares(120)).into(),
            72_000,
        ),
        ("fifteen_digits", fifteen_digits(100_000).into(), 100_000),
        ("beyond_180", beyond_180(50_000).into(), 50_000),
    ];
    if let Some(countries) = require("countries-land-10m", datasets::countries()) {
        bodies.push(("canada", largest(&countries), 1_387_507));
    }
    for (name, body, vertices) in bodies {
        let file = folder.path().join("body.json");
        std::fs::write(&file, body).unwrap();
        let a_vertex = of_two(&["scan", file.to_str().unwrap()], folder.path()) / 2 / vertices;
        hold_to_record(&format!("scan of {name}, a vertex"), a_vertex);
        let is_bounded = name != "beyond_180";
        assert!(
            !is_bounded || a_vertex <= MAX_PER_VERTEX,
            "{name}: {a_vertex}"
        );
    }
    hold_to_record(
        "discard, an envelope",
        of_two(&["discard"], folder.path()) / 20_000,
    );
}
