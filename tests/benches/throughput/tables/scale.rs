//! Large datasets of buildings, in one run each: the peak of anonymous memory of each command, and
//! the growth of their times.

use std::fs;

use crate::{
    buildings::input::REGION,
    figures::add,
    rounds::{Rounds, size_of},
};

pub(crate) fn print() {
    let sizes = [("a million", 1_000_000), ("ten million", 10_000_000)];
    let [few, many] = sizes.map(|(name, count)| {
        let folder = tempfile::tempdir().unwrap();
        let mut bench = Rounds::new(folder.path());
        fs::create_dir(folder.path().join("out")).unwrap();
        bench.python(&format!("inputs.py in.parquet {count} 0"));
        let first = bench.release(["push", "pull"], "in.parquet", "table", ("added", count));
        let region = format!("pull out/region.gpkg {REGION} --store out/table --topic table");
        let downloaded = |bench: &mut Rounds<'_>| {
            let report = bench.time("region", &region).report();
            report["bytes_downloaded"].as_f64().unwrap() / 1e3
        };
        let of_new_region = downloaded(&mut bench);
        bench.keep_store();
        bench.python(&format!("inputs.py in.parquet {count} 1"));
        let names = ["night's push", "night's pull"];
        let night = bench.release(names, "in.parquet", "table", ("changed", count / 100));
        bench.push_changes(name, count);
        let of_night = downloaded(&mut bench);
        let verify = bench.counted("verify", "verify --sink out/table.gpkg", ("equal", count));
        let export = "export out/table.parquet --store out/table --topic table";
        let export = bench.counted("export", export, ("features", count));
        for (command, memory) in [
            ("push", first[0].max(night[0])),
            ("pull", first[1].max(night[1])),
            ("verify", verify),
            ("export", export),
        ] {
            add(
                format!("memory of `{command}` for {name} buildings, MiB"),
                memory,
            );
        }
        add(
            format!("download of a new region with 1 % of {name} buildings, kB"),
            of_new_region,
        );
        add(
            format!("download of that region after an update, for {name} buildings, kB"),
            of_night,
        );
        add(
            format!("size of the store for {name} buildings, MB"),
            size_of(&folder.path().join("out/table")) / 1e6,
        );
        [&["push", "pull"], &names].map(|steps| bench.median(steps) / count as f64)
    });
    for (at, task) in ["a first `push` and `pull`", "an update"]
        .into_iter()
        .enumerate()
    {
        add(
            format!("time for each feature in {task}, ten million × a million"),
            many[at] / few[at],
        );
    }
}

/// Measures only the first release, which needs the most memory. It takes 30 GB of disk.
pub(crate) fn print_largest() {
    let count = 30_000_000;
    let folder = tempfile::tempdir().unwrap();
    let mut bench = Rounds::new(folder.path());
    fs::create_dir(folder.path().join("out")).unwrap();
    bench.python(&format!("inputs.py in.parquet {count} 0"));
    let commands = ["push", "pull"];
    let peaks = bench.release(commands, "in.parquet", "table", ("added", count));
    for (command, memory) in commands.into_iter().zip(peaks) {
        let figure = format!("memory of a first `{command}` of 30 million buildings, MiB");
        add(figure, memory);
    }
}
