//! Datasets in a bucket whose answers take 50 ms, beside the same bucket without that delay.

use std::{fs, time::Duration};

use geoclaim_tests::{
    binary,
    components::SeaweedFs,
    proxy::{Proxy, ProxyMode},
    timing::timed,
};

use crate::{figures::add, rounds::Rounds, settings::round_count};

const BUCKET: &str = "distant";
const DELAY: Duration = Duration::from_millis(50);
const TABLES: usize = 20;
const UPDATES: usize = 31;

/// An input, with the names of its times: near and distant, of `push` and of `pull`.
struct DistantCase {
    input: &'static str,
    /// Number of the releases before the one that is measured.
    earlier: usize,
    pushes: [&'static str; 2],
    pulls: [&'static str; 2],
}

const CASES: [DistantCase; 3] = [
    DistantCase {
        input: "large.parquet",
        earlier: 0,
        pushes: ["near push", "`push` of 200,000 rows"],
        pulls: ["near pull", "`pull` of 200,000 rows"],
    },
    DistantCase {
        input: "small-1.parquet",
        earlier: UPDATES,
        pushes: ["near update", "`push` of the 31st update of 2,000 rows"],
        pulls: ["near new copy", "first `pull` after that update"],
    },
    DistantCase {
        input: "tables.gpkg",
        earlier: 0,
        pushes: ["near push of tables", "`push` of 20 small tables"],
        pulls: ["near pull of tables", "`pull` of 20 small tables"],
    },
];

pub(crate) fn print() {
    let seaweedfs = match SeaweedFs::shared() {
        Ok(seaweedfs) => seaweedfs,
        Err(why) => return println!("distant: skipped: {why}"),
    };
    seaweedfs.create_bucket(BUCKET).unwrap();
    let endpoint = seaweedfs.endpoint();
    let port = endpoint.rsplit_once(':').unwrap().1.parse().unwrap();
    let proxy = Proxy::before(port).unwrap();
    let mut env = seaweedfs.env();
    env.retain(|(name, _)| name != "AWS_ENDPOINT");
    let address = format!("http://127.0.0.1:{}", proxy.port());
    env.push(("AWS_ENDPOINT".to_owned(), address));

    let folder = tempfile::tempdir().unwrap();
    let mut bench = Rounds::new(folder.path());
    write_inputs(&bench);
    let seconds_of = |line: String, delay: Duration| {
        proxy.set(ProxyMode::Distant {
            delay,
            bytes_per_second: u32::MAX,
        });
        let args = Vec::from_iter(line.split(' '));
        let start = || binary::start(&args, &env, Some(folder.path()));
        let (run, seconds) = timed(|| start().wait_for(Duration::from_secs(600)));
        assert_eq!(run.code(), 0, "{line}: {}", run.stderr);
        seconds
    };
    for round in 0..round_count() {
        for (number, case) in CASES.iter().enumerate() {
            for (at, delay) in [Duration::ZERO, DELAY].into_iter().enumerate() {
                let place = format!("--store s3://{BUCKET}/{round}-{number}-{at} --topic table");
                for release in 0..case.earlier {
                    let push = format!("push small-{}.parquet {place}", release % 2);
                    seconds_of(push, Duration::ZERO);
                }
                let push = format!("push {} {place}", case.input);
                bench.keep(case.pushes[at], seconds_of(push, delay));
                let pull = format!("pull copy.gpkg {place}");
                bench.keep(case.pulls[at], seconds_of(pull, delay));
                fs::remove_file(folder.path().join("copy.gpkg")).unwrap();
            }
        }
    }
    for [near, distant] in CASES.iter().flat_map(|case| [case.pushes, case.pulls]) {
        let near_seconds = bench.median(&[near]);
        let distant_seconds = bench.median(&[distant]);
        add(
            format!("{distant}, × its time without the delay"),
            distant_seconds / near_seconds,
        );
        add(
            format!("{distant}, added time in round trips"),
            (distant_seconds - near_seconds) / DELAY.as_secs_f64(),
        );
    }
}

fn write_inputs(bench: &Rounds<'_>) {
    bench.python("inputs.py large.parquet 200000 0");
    bench.python("inputs.py small-0.parquet 2000 0");
    bench.python("inputs.py small-1.parquet 2000 1");
    for table in 0..TABLES {
        bench.python(&format!("inputs.py table.parquet {} 0", 600 + table));
        let name = format!("table_{table}");
        let args = ["-append", "-nln", &name, "tables.gpkg", "table.parquet"];
        bench.gdal("ogr2ogr", &args);
    }
}
