//! Tests of bodies that are too large for memory. They go through spool files, are uploaded in
//! parts and fetched in ranges, and must arrive byte for byte.

use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Spool, limits, store,
    stream::{MemorySource, MemoryTopic},
};
use geoclaim_consumer::{
    Consumer,
    areas::LiveAreas,
    sink::{
        Sink,
        lines::LineSink,
        object::{ClipParameters, Existing, ObjectSink},
    },
};
use geoclaim_producer::{PublishSettings, read::EventUnit};
use geoclaim_tests::{
    binary,
    sample::{large, lines, point, write_giant},
};
use object_store::ObjectStore as _;

use crate::support::s3;
use crate::support::{Components, ConsumerFixture, THEN, memory, publish_to, run_named};

const WORLD: &str = r#"{"type":"Feature","id":"w","geometry":{"type":"Polygon","coordinates":[[[-180,-90],[180,-90],[180,90],[-180,90],[-180,-90]]]}}"#;
const SOME: &str = r#"{"type":"Feature","id":"s","geometry":{"type":"Polygon","coordinates":[[[1,1],[9,1],[9,9],[1,9],[1,1]]]}}"#;

/// Returns a spool that stores bodies from 100,000 bytes on disk.
fn spool(directory: &std::path::Path) -> Spool {
    Spool {
        directory: directory.into(),
        from_bytes: 100_000,
        ..Spool::default()
    }
}

/// In-memory output that the test can read.
#[derive(Clone, Default)]
struct SharedPipe(Arc<Mutex<Vec<u8>>>);

impl Write for SharedPipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn with(bench: &ConsumerFixture, sink: Arc<dyn Sink>, area: &str, store: store::Store) -> Consumer {
    bench.builder(sink, area, store).build().unwrap()
}

#[tokio::test]
async fn what_is_spooled_on_both_sides_comes_out_byte_for_byte() {
    let folder = tempfile::tempdir().unwrap();
    let store = store::open(folder.path().join("bodies").to_str().unwrap()).unwrap();
    let text = lines(&[large("a"), point("b", 1.0, 1.0), large("c")]);
    let records = MemoryTopic::default();
    let settings = PublishSettings {
        spool: spool(folder.path()),
        ..run_named("giants")
    };
    let report = publish_to(Arc::clone(&store), records.clone(), settings, text.clone()).await;
    assert_eq!((report.published, report.stored), (3, 2));

    let mut bench = ConsumerFixture::new();
    bench.settings.spool = spool(folder.path());
    let pipe = SharedPipe::default();
    let consumer = with(
        &bench,
        Arc::new(LineSink::new(pipe.clone())),
        WORLD,
        Arc::clone(&store),
    );
    let source = MemorySource::new(records.records(), THEN);
    assert_eq!(consumer.run(source).await.unwrap().applied, 3);
    assert_eq!(
        String::from_utf8(pipe.0.lock().unwrap().clone()).unwrap(),
        text
    );

    // A database sink parses the spooled bodies in memory.
    let (report, _) = bench.consume(records.records(), WORLD, store).await;
    assert_eq!((report.applied, report.fetched), (3, 2));
}

#[tokio::test]
async fn a_complete_copy_has_no_size_limit_and_a_clipped_one_is_refused_above_its_limit() {
    let folder = tempfile::tempdir().unwrap();
    let bodies = memory();
    let records = MemoryTopic::default();
    publish_to(
        Arc::clone(&bodies),
        records.clone(),
        run_named("giants"),
        large("a"),
    )
    .await;
    let copies = memory();
    let mut all_refused = 0;
    // The second consumer refuses to clip the body, because its limit is too low. The third
    // consumer has a higher limit and writes the copy.
    for (area, max_bytes, refused) in [(WORLD, 1_000, 0), (SOME, 1_000, 1), (SOME, 1 << 20, 0)] {
        let mut bench = ConsumerFixture::new();
        bench.settings.spool = spool(folder.path());
        let areas = Arc::new(LiveAreas::new(area.parse().unwrap()));
        let sink = ObjectSink::open(
            Arc::clone(&copies),
            "memory://",
            ClipParameters::default(),
            Existing::Skip,
        );
        let sink = sink.await.unwrap().clipping_up_to(max_bytes);
        let consumer = bench
            .builder(sink, area, Arc::clone(&bodies))
            .live_areas(areas)
            .build()
            .unwrap();
        let source = MemorySource::new(records.records(), THEN);
        let report = consumer.run(source).await.unwrap();
        assert_eq!(
            (report.applied + report.rejected, report.rejected),
            (1, refused),
            "{area} {max_bytes}"
        );
        all_refused += refused;
        let names: Vec<_> = copies.list(None).try_collect().await.unwrap();
        assert_eq!(
            names
                .iter()
                .filter(|meta| meta.location.as_ref().ends_with("refused.json"))
                .count() as u64,
            all_refused
        );
    }
}

#[tokio::test]
async fn a_missing_spool_directory_loses_no_event() {
    let folder = tempfile::tempdir().unwrap();
    let nowhere = folder.path().join("spool");
    let settings = PublishSettings {
        spool: spool(&nowhere),
        event_unit: EventUnit::Body,
        ..run_named("giants")
    };
    let records = MemoryTopic::default();
    let report = publish_to(memory(), records.clone(), settings, large("a")).await;
    assert_eq!(
        (report.published, report.failed, records.records().len()),
        (0, 1, 0)
    );

    let bodies = memory();
    publish_to(
        Arc::clone(&bodies),
        records.clone(),
        run_named("giants"),
        large("a"),
    )
    .await;
    let mut bench = ConsumerFixture::new();
    bench.settings.spool = spool(&nowhere);
    let consumer = bench.consumer(WORLD, bodies);
    let counters = consumer.counters();
    let source = MemorySource::new(records.records(), THEN);
    let mut running = std::pin::pin!(consumer.run(source));
    assert!(
        tokio::time::timeout(Duration::from_millis(500), &mut running)
            .await
            .is_err(),
        "the consumer must wait until the spool directory is usable"
    );
    let report = counters.report(0.0);
    assert_eq!((report.applied, report.dead_lettered), (0, 0), "{report:?}");
    std::fs::create_dir(&nowhere).unwrap();
    let report = running.await.unwrap();
    assert_eq!((report.applied, report.dead_lettered), (1, 0), "{report:?}");
}

#[tokio::test]
async fn a_body_above_the_limit_or_above_what_its_sink_can_hold_is_set_aside_unfetched() {
    let bodies = memory();
    let records = MemoryTopic::default();
    publish_to(
        Arc::clone(&bodies),
        records.clone(),
        run_named("giants"),
        large("a"),
    )
    .await;
    let mut bench = ConsumerFixture::new();
    bench.settings.budget_bytes = 200_000;
    let (report, _) = bench.consume(records.records(), WORLD, bodies).await;
    assert_eq!((report.dead_lettered, report.fetched), (1, 0));
    assert!(
        bench.reasons()[0].1.contains("too_large"),
        "{:?}",
        bench.reasons()
    );
}

#[test]
fn a_giant_goes_to_a_bucket_in_parts_and_comes_back_in_ranges() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("giants", 1);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("giant.geojson");
    let vertices = write_giant(&file, limits::PUT_IN_PARTS_BYTES + 1).unwrap();
    let publish = [
        "publish",
        "--report",
        "json",
        "--spool",
        folder.path().to_str().unwrap(),
        file.to_str().unwrap(),
    ];
    let run = binary::run(&publish, &place.env, b"");
    assert_eq!(
        (run.code(), run.report()["bodies_written"].as_u64()),
        (0, Some(1)),
        "{}",
        run.stderr
    );
    let again = binary::run(&publish, &place.env, b"");
    assert_eq!(
        (again.code(), again.report()["bodies_written"].as_u64()),
        (0, Some(0)),
        "{}",
        again.stderr
    );
    let envelope = &binary::run(&["inspect", "--json", "-n", "1"], &place.env, b"").lines()[0];
    assert_eq!(envelope["vertex_count"], vertices);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let stored: Vec<_> = runtime
        .block_on(s3(&real, &place.name).list(None).try_collect())
        .unwrap();
    // Ignores the small objects that publishers write about themselves.
    let sizes: Vec<u64> = stored
        .iter()
        .map(|meta| meta.size)
        .filter(|size| *size > 1 << 20)
        .collect();
    assert_eq!(sizes, [file.metadata().unwrap().len()]);

    let args = [
        "consume",
        "--aoi=-180,-90,180,90",
        "-e",
        "--sink",
        "stdout:",
    ];
    let run = binary::run(&args, &place.env, b"");
    assert_eq!(run.code(), 0, "{}", run.stderr);
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(
        run.stdout == format!("{text}\n{text}\n"),
        "both events must arrive byte for byte"
    );
    let checked = binary::run(
        &["inspect", "--resolve", "--report", "json"],
        &place.env,
        b"",
    );
    assert_eq!(checked.report()["verified"], 2, "{}", checked.stderr);
}
