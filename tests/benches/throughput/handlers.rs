//! Memory and start-up time of a consumer that applies the ordering rule for its sink.

use std::{
    fs::File,
    io::{BufWriter, Write as _},
    ops::Range,
    path::Path,
    time::Instant,
};

use geoclaim_tests::binary::{self, FinishedRun};

use crate::figures::add;

/// Number of points in each degree of longitude.
const COLUMN: usize = 100_000;

pub(crate) fn print() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    publish(folder, 0..COLUMN);
    let small = measure(folder, 1, "100,000 of 100,000");
    publish(folder, COLUMN..10 * COLUMN);
    for (degrees, held) in [(1, "100,000 of a million"), (10, "a million of a million")] {
        let seconds = measure(folder, degrees, held);
        add(
            format!("start with {held}, × that with 100,000 of 100,000"),
            seconds / small,
        );
    }
}

fn run(folder: &Path, line: &str) -> FinishedRun {
    let args = Vec::from_iter(line.split(' ').chain(["--local", "data"]));
    let run = binary::run_in(&args, &[], b"", Some(folder));
    assert_eq!(run.code(), 0, "{}", run.stderr);
    run
}

fn publish(folder: &Path, numbers: Range<usize>) {
    let mut file = BufWriter::new(File::create(folder.join("points.ndjson")).unwrap());
    for number in numbers {
        let x = (number as f64 + 0.5) / COLUMN as f64;
        let y = (number % 317) as f64 / 317.0;
        let point = format!(r#"{{"type":"Point","coordinates":[{x:.6},{y:.6}]}}"#);
        writeln!(
            file,
            r#"{{"type":"Feature","id":{number},"geometry":{point}}}"#
        )
        .unwrap();
    }
    file.flush().unwrap();
    run(folder, "publish points.ndjson");
    run(folder, "snapshot");
}

/// Fills a group, and starts it three more times. Returns the median time of these runs, in seconds.
fn measure(folder: &Path, degrees: usize, held: &str) -> f64 {
    let group = held.replace([' ', ','], "");
    let consume = format!("consume -e --sink stdout: --aoi=0,-1,{degrees},2 --group {group}");
    let mebibytes = |run: &FinishedRun| run.peak_bytes as f64 / f64::from(1 << 20);
    let first = run(folder, &consume);
    assert_eq!(first.stdout.lines().count(), degrees * COLUMN);
    let mut starts = [(); 3].map(|()| {
        let began = Instant::now();
        let memory = mebibytes(&run(folder, &consume));
        (began.elapsed(), memory)
    });
    starts.sort_by_key(|(time, _)| *time);
    let (time, memory) = starts[1];
    println!(
        "{held}: starts in {time:.2?} with {memory:.0} MiB; the first run has {:.0} MiB",
        mebibytes(&first)
    );
    add(
        format!("memory of the first run with {held}, MiB"),
        mebibytes(&first),
    );
    add(format!("memory of a start with {held}, MiB"), memory);
    time.as_secs_f64()
}
