//! Measures the CPU time and the memory that a single record can cost a consumer.

use std::sync::Mutex;

use geoclaim_tests::{
    binary,
    hostile::{GEOMETRIES, HostileRecord, KINDS, hostile},
    random::Random,
};

use crate::{
    faults::hostile_records::{CodecWriter, valid},
    support::Components,
};

/// CPU time and memory that one record cost.
struct RecordCost {
    what: String,
    cpu_seconds: f64,
    peak_bytes: u64,
}

#[test]
fn the_most_that_one_record_costs_is_printed() {
    let Some(real) = Components::get() else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let copies = format!("file://{}", folder.path().display());
    let place = real.place("cost", 1);
    let consume = |topic: &str, name: &str, sink: &str| {
        let args = [
            "consume",
            "--aoi",
            "0,0,6,6",
            "--until-end",
            "--memory-budget",
            "64MiB",
            "--fresh-window",
            "1",
        ];
        let env: Vec<_> = place
            .env
            .iter()
            .cloned()
            .chain([("GEOCLAIM_TOPIC".into(), topic.to_owned())])
            .collect();
        binary::run(
            &[
                &args[..],
                &[
                    "--sink",
                    sink,
                    "--group",
                    &format!("{topic}-{name}"),
                    "--report",
                    "json",
                ],
            ]
            .concat(),
            &env,
            b"",
        )
    };
    let gpkg = format!("gpkg:{}", folder.path().join("f.gpkg").display());
    let sinks = [("copies", &copies), ("geopackage", &gpkg)];
    let cost = |number: usize, kind: &'static str, most: usize| {
        let topic = format!("{}-{number}", place.name);
        real.kafka.create_topic(&topic, 1, &[]).unwrap();
        let (record, bytes) = largest(
            kind,
            most,
            &CodecWriter::new(real.kafka.bootstrap(), &topic),
        )
        .expect("the broker must accept one of the sizes");
        // Smaller records are measured only with the sink of copies, because only that sink clips
        // geometries.
        let costs = sinks
            .iter()
            .take(if most == usize::MAX { 2 } else { 1 })
            .map(|(name, sink)| {
                let run = consume(&topic, name, sink);
                assert!(matches!(run.code(), 0 | 1), "{kind}: {}", run.stderr);
                assert!(
                    run.report()["consumed"].as_u64() >= Some(1),
                    "{kind}: {}",
                    run.stderr
                );
                let what = format!("{kind}, {bytes} bytes, {}, into {name}", record.codec);
                RecordCost {
                    what,
                    cpu_seconds: run.cpu_seconds,
                    peak_bytes: run.peak_bytes,
                }
            });
        costs.collect::<Vec<_>>()
    };
    // The cost of a small valid record is the start-up cost of the consumer. It is subtracted
    // below.
    let usual = cost(0, "valid", usize::MAX);
    let whole = KINDS.into_iter().map(|kind| (kind, usize::MAX));
    // Clipping time can grow faster than the geometry, and larger geometries are refused. A smaller
    // record can therefore cost more than the largest one.
    let smaller = GEOMETRIES
        .into_iter()
        .flat_map(|kind| [300_000, 100_000, 30_000, 10_000].map(|most| (kind, most)));
    let todo = Mutex::new((1..).zip(whole.chain(smaller)));
    let costs = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                loop {
                    let next = todo.lock().unwrap().next();
                    let Some((number, (kind, most))) = next else {
                        return;
                    };
                    let done = cost(number, kind, most);
                    costs.lock().unwrap().extend(done);
                }
            });
        }
    });
    let mut costs = costs.into_inner().unwrap();
    for RecordCost {
        cpu_seconds,
        peak_bytes,
        ..
    } in &mut costs
    {
        *cpu_seconds = (*cpu_seconds - usual[0].cpu_seconds).max(0.0);
        *peak_bytes = peak_bytes.saturating_sub(usual[0].peak_bytes);
    }
    println!("highest CPU time for one record, without the start-up of the consumer:");
    costs.sort_by(|a, b| b.cpu_seconds.total_cmp(&a.cpu_seconds));
    costs
        .iter()
        .take(3)
        .for_each(|cost| println!("{:>8.2} s    {}", cost.cpu_seconds, cost.what));
    println!("highest memory use, with a budget of 64 MiB:");
    costs.sort_by_key(|cost| std::cmp::Reverse(cost.peak_bytes));
    costs
        .iter()
        .take(3)
        .for_each(|cost| println!("{:>8} MiB  {}", cost.peak_bytes >> 20, cost.what));
}

/// Writes the largest record of a kind that the broker accepts, with at most `most` bytes before
/// compression.
fn largest(
    kind: &'static str,
    most: usize,
    writer: &CodecWriter,
) -> Option<(HostileRecord, usize)> {
    if kind == "valid" {
        return Some((valid(0), 0)).filter(|(record, _)| writer.write(0, record));
    }
    // Repetitive content shrinks to less than a hundredth, so far larger records fit into the limit
    // of the broker.
    let repeats = matches!(
        kind,
        "one byte repeated" | "envelope padded with spaces" | "nested arrays" | "nested objects"
    );
    let (codecs, most): (&[_], _) = if repeats {
        (&["gzip", "lz4", "zstd"], most)
    } else {
        (&["none"], most.min(1_000_000))
    };
    let sizes = [
        200_000_000,
        19_000_000,
        1_000_000,
        900_000,
        600_000,
        300_000,
        100_000,
        30_000,
        10_000,
    ];
    let tried = sizes
        .into_iter()
        .filter(|bytes| *bytes <= most)
        .flat_map(|bytes| codecs.iter().map(move |codec| (bytes, *codec)));
    tried.into_iter().find_map(|(bytes, codec)| {
        let record = HostileRecord {
            codec,
            ..hostile(kind, bytes, &mut Random::new(1))
        };
        writer.write(0, &record).then_some((record, bytes))
    })
}
