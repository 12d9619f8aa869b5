//! How the time grows with the size of a body, with the number of envelopes, and with the number of
//! areas.

use std::sync::{Arc, atomic::Ordering};

use geoclaim_common::{
    Fault, store,
    stream::{LogPosition, MemoryTopic, PolledSource, Prefilter, RecordView},
};
use geoclaim_consumer::{
    Consumer,
    areas::{AreaIndex, AreaSet, refine},
    sink::lines::LineSink,
};
use geoclaim_geometry::{Bbox, geojson::ScanOptions};
use geoclaim_instructions::{northern_areas, southern_envelope};
use geoclaim_producer::{PublishSettings, Publisher, Source};
use geoclaim_tests::{
    random::Random,
    sample,
    timing::{median, timed},
};
use tokio::runtime::Runtime;

use crate::figures::add;

const RUNS: usize = 5;

/// Number of different envelopes. They are repeated.
const DIFFERENT: usize = 100_000;

/// Records that the source shows to the prefilter at once, as with Kafka.
const BURST: usize = 1_000;

pub(crate) fn print() {
    let runtime = Runtime::new().unwrap();
    let bodies = [1, 10, 100, 1_000].map(|megabytes| {
        let seconds = publish(&runtime, megabytes * 1_000_000);
        (megabytes as f64 * 1e6, seconds)
    });
    let values = envelopes();
    let envelopes = [10_000, 100_000, 1_000_000, 10_000_000].map(|count| {
        let seconds = (0..RUNS).map(|_| discard(&runtime, &values, count));
        (count as f64, median(seconds.collect()))
    });
    let areas =
        [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000].map(|count| (count as f64, look_up(count)));

    let each = |series: &[(f64, f64)], at: usize| series[at].1 / series[at].0;
    add(
        "time for each byte of a body of 1 GB, × that of 10 MB",
        each(&bodies, 3) / each(&bodies, 1),
    );
    add(
        "time for each of 10 million envelopes, × that of 100,000",
        each(&envelopes, 3) / each(&envelopes, 1),
    );
    println!(
        "a million areas, × the time with 1,000: compare a box {:.2}, find the areas of a point {:.2}",
        areas[6].1 / areas[3].1,
        match_points(1_000_000) / match_points(1_000),
    );
}

/// Returns the median time to publish one body of this size to a local store.
fn publish(runtime: &Runtime, bytes: u64) -> f64 {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("body.geojson");
    sample::write_giant(&file, bytes).unwrap();
    let seconds = (0..RUNS).map(|run| {
        let bodies = folder.path().join(run.to_string());
        std::fs::create_dir(&bodies).unwrap();
        let settings = PublishSettings {
            body_bytes: 2 << 30,
            ..PublishSettings::default()
        };
        let store = store::open(bodies.to_str().unwrap()).unwrap();
        let publisher = Publisher::builder(store, Arc::new(MemoryTopic::default()));
        let publisher = publisher.settings(settings).build().unwrap();
        let (report, seconds) = timed(|| runtime.block_on(publisher.run([Source::file(&file)])));
        assert_eq!(report.unwrap().stored, 1);
        std::fs::remove_dir_all(bodies).unwrap();
        seconds
    });
    median(seconds.collect())
}

fn envelopes() -> Arc<Vec<Vec<u8>>> {
    Arc::new(
        (0..DIFFERENT)
            .map(|n| southern_envelope(n).encode())
            .collect(),
    )
}

/// Returns the time in which a consumer discards `count` envelopes.
fn discard(runtime: &Runtime, values: &Arc<Vec<Vec<u8>>>, count: usize) -> f64 {
    let consumer = Consumer::builder(
        store::open("memory://").unwrap(),
        LineSink::new(std::io::sink()),
    )
    .areas(AreaSet::new(northern_areas(10_000)))
    .build()
    .unwrap();
    let counters = consumer.counters();
    let values = Arc::clone(values);
    let source = move |prefilter: Arc<dyn Prefilter>| -> Result<PolledSource, Fault> {
        let (sender, events) = tokio::sync::mpsc::unbounded_channel();
        PolledSource::start(Arc::default(), events, move |_| {
            show(&values, count, &*prefilter);
            // The consumer ends when the source closes this channel.
            drop(sender);
        })
    };
    let (report, seconds) = timed(|| runtime.block_on(consumer.run(source)));
    assert_eq!(report.unwrap().discarded, count as u64);
    assert_eq!(counters.received.load(Ordering::Relaxed), count as u64);
    seconds
}

/// Shows envelopes to the prefilter.
fn show(values: &[Vec<u8>], count: usize, prefilter: &dyn Prefilter) {
    prefilter.assigned();
    for start in (0..count).step_by(BURST) {
        let mut decide = prefilter.burst();
        for offset in start..count.min(start + BURST) {
            std::hint::black_box(decide(&RecordView {
                key: None,
                value: Some(&values[offset % values.len()]),
                position: LogPosition {
                    partition: 0,
                    offset: offset as i64,
                    timestamp: None,
                },
            }));
        }
    }
}

/// Returns the median time to compare a small box with `count` areas. Most boxes are near some
/// areas.
fn look_up(count: usize) -> f64 {
    let index = AreaIndex::new(northern_areas(count));
    let boxes: Vec<Bbox> = positions()
        .map(|[x, y]| Bbox::new(x, y, x + 0.01, y + 0.01).unwrap())
        .collect();
    let look_up = || boxes.iter().filter(|bbox| index.meets(bbox)).count();
    let seconds = (0..RUNS).map(|_| timed(look_up).1 / boxes.len() as f64);
    median(seconds.collect())
}

/// Returns the median time to find out exactly which of `count` areas contain some points. A
/// consumer does this for each feature that it does not discard.
fn match_points(count: usize) -> f64 {
    let index = AreaIndex::new(northern_areas(count));
    let points: Vec<_> = positions()
        .map(|[x, y]| (sample::point("p", x, y), Bbox::new(x, y, x, y).unwrap()))
        .collect();
    let options = ScanOptions::default();
    let met = |(body, bbox): &(String, Bbox)| {
        refine(body.as_bytes(), bbox, &index, &options)
            .unwrap()
            .len()
    };
    let seconds = (0..RUNS).map(|_| timed(|| points.iter().map(met).sum::<usize>()).1);
    median(seconds.collect())
}

/// Returns random positions in the region of the areas.
fn positions() -> impl Iterator<Item = [f64; 2]> {
    let mut random = Random::new(28);
    (0..20_000).map(move |_| [random.unit() * 100.0 - 50.0, random.unit() * 50.0])
}
