//! `push`, `pull` and `export` beside those of another program, such as the last release. Each goes first in turn.

use std::fs;

use crate::{
    figures::{add_rounds, ratios},
    rounds::Rounds,
    settings::{self, round_count, rows},
};

const FIRST: [&str; 2] = ["first `push`", "first `pull`"];
const UPDATE: [&str; 2] = ["`push` of an update", "`pull` of an update"];
const EXPORT: &str = "`export` after the update";

pub(crate) fn print() {
    let Some(program) = settings::baseline() else {
        return println!("baseline: skipped: GEOCLAIM_BENCH_BASELINE names no program");
    };
    let folder = tempfile::tempdir().unwrap();
    let mut ours = Rounds::new(folder.path());
    let mut theirs = Rounds::new(folder.path());
    theirs.program = program;
    ours.write_buildings(&[("first", 0), ("night", 1)]);
    for round in 0..round_count() {
        let mut benches = [&mut ours, &mut theirs];
        benches.rotate_left(round % 2);
        benches.into_iter().for_each(run);
    }
    for step in FIRST.into_iter().chain(UPDATE).chain([EXPORT]) {
        add_rounds(
            format!("{step}, × the time of the baseline"),
            ratios(&ours.sums(&[step]), &theirs.sums(&[step])),
        );
    }
}

fn run(bench: &mut Rounds<'_>) {
    println!("{}", bench.program.display());
    let results = bench.folder.join("out");
    fs::create_dir(&results).unwrap();
    bench.release(FIRST, "first.parquet", "table", ("added", rows()));
    bench.release(UPDATE, "night.parquet", "table", ("changed", rows() / 100));
    let export = "export out/table.parquet --store out/table --topic table";
    bench.counted(EXPORT, export, ("features", rows()));
    fs::remove_dir_all(results).unwrap();
}
