//! How the time grows with the size of a body, with the number of envelopes, and with the number of
//! areas. With `--save`, draws `docs/growth.svg`.

use std::{
    fmt::Write as _,
    sync::{Arc, atomic::Ordering},
};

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
    components::workspace,
    random::Random,
    sample,
    timing::{median, timed},
};
use tokio::runtime::Runtime;

use crate::figures::{at_most, is_saved};

const RUNS: usize = 5;

/// Number of different envelopes. They are repeated.
const DIFFERENT: usize = 100_000;

/// Records that the source shows to the prefilter at once, as with Kafka.
const BURST: usize = 1_000;

/// Measured sizes, each with its time in seconds.
type Series = Vec<(f64, f64)>;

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
    at_most(
        "time for each byte of a body of 1 GB, × that of 10 MB",
        each(&bodies, 3) / each(&bodies, 1),
        1.2,
    );
    at_most(
        "time for each of 10 million envelopes, × that of 100,000",
        each(&envelopes, 3) / each(&envelopes, 1),
        1.2,
    );
    println!(
        "a million areas, × the time with 1,000: compare a box {:.2}, find the areas of a point {:.2}",
        areas[6].1 / areas[3].1,
        match_points(1_000_000) / match_points(1_000),
    );
    if is_saved() {
        let panels = [
            Panel::new("Publish one body", "bytes", bodies.to_vec()),
            Panel::new("Discard envelopes", "envelopes", envelopes.to_vec()),
            Panel::new("Compare a box with areas", "areas", areas.to_vec()),
        ];
        std::fs::write(workspace().join("docs/growth.svg"), drawn(&panels)).unwrap();
    }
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
        let publisher = Publisher::builder(store, MemoryTopic::default());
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
        PolledSource::start(events, move |_| {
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

/// Chart with logarithmic axes.
struct Panel {
    title: &'static str,
    unit: &'static str,
    series: Series,
}

impl Panel {
    fn new(title: &'static str, unit: &'static str, series: Series) -> Self {
        Self {
            title,
            unit,
            series,
        }
    }
}

/// Size of a panel, in pixels.
const WIDTH: f64 = 300.0;
const HEIGHT: f64 = 220.0;

const STYLE: &str =
    "text{font:12px system-ui,sans-serif;fill:#333}.title{font-weight:600}.grid{stroke:#ddd}
svg{background:#fff}polyline{fill:none;stroke:#2b6cb0;stroke-width:2}circle{fill:#2b6cb0}
@media(prefers-color-scheme:dark){svg{background:#1a202c}text{fill:#ddd}.grid{stroke:#444}}";

fn drawn(panels: &[Panel]) -> String {
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {} {}" role="img"><title>Time by size, on logarithmic axes</title><style>{STYLE}</style>"#,
        WIDTH * panels.len() as f64,
        HEIGHT + 80.0
    );
    for (number, panel) in panels.iter().enumerate() {
        draw(&mut svg, panel, WIDTH * number as f64 + 60.0);
    }
    svg + "</svg>\n"
}

fn draw(svg: &mut String, panel: &Panel, left: f64) {
    let logs = |pick: fn(&(f64, f64)) -> f64| panel.series.iter().map(move |at| pick(at).log10());
    let first = logs(|at| at.0).fold(f64::MAX, f64::min);
    let last = logs(|at| at.0).fold(0.0, f64::max);
    let least = logs(|at| at.1).fold(f64::MAX, f64::min).floor();
    let most = logs(|at| at.1).fold(f64::MIN, f64::max).ceil();
    let x = |value: f64| left + (WIDTH - 80.0) * (value - first) / (last - first);
    let y = |value: f64| 40.0 + HEIGHT * (most - value) / (most - least);
    let _ = write!(
        svg,
        r#"<text class="title" x="{left}" y="20">{}</text>"#,
        panel.title
    );
    for power in least as i32..=most as i32 {
        let _ = write!(
            svg,
            r#"<line class="grid" x1="{left}" x2="{}" y1="{y:.1}" y2="{y:.1}"/><text x="{}" y="{:.1}" text-anchor="end">{}</text>"#,
            left + WIDTH - 80.0,
            left - 6.0,
            y(f64::from(power)) + 4.0,
            seconds(power),
            y = y(f64::from(power)),
        );
    }
    let points = panel
        .series
        .iter()
        .map(|(size, time)| (x(size.log10()), y(time.log10())));
    let points: Vec<(f64, f64)> = points.collect();
    let line: Vec<String> = points
        .iter()
        .map(|(x, y)| format!("{x:.1},{y:.1}"))
        .collect();
    let _ = write!(svg, r#"<polyline points="{}"/>"#, line.join(" "));
    for (x, y) in points {
        let _ = write!(svg, r#"<circle cx="{x:.1}" cy="{y:.1}" r="3"/>"#);
    }
    for (value, anchor) in [(first, "start"), (last, "end")] {
        let _ = write!(
            svg,
            r#"<text x="{:.1}" y="{}" text-anchor="{anchor}">{} {}</text>"#,
            x(value),
            HEIGHT + 60.0,
            rounded(value),
            panel.unit
        );
    }
}

/// Returns a power of ten as a time.
fn seconds(power: i32) -> String {
    let (unit, factor) = match power {
        0.. => ("s", 0),
        -3..0 => ("ms", 3),
        -6..-3 => ("µs", 6),
        _ => ("ns", 9),
    };
    format!("{} {unit}", 10_i64.pow((power + factor).unsigned_abs()))
}

/// Returns the size whose logarithm is `value`, in words.
fn rounded(value: f64) -> String {
    match 10_f64.powf(value).round() {
        size if size >= 1e9 => format!("{} billion", size / 1e9),
        size if size >= 1e6 => format!("{} million", size / 1e6),
        size => size.to_string(),
    }
}
