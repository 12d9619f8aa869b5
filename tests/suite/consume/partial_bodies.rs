//! Fetches only the part of a body that is near the areas, and compares the clipped copies with
//! those of the whole body.

use std::{collections::BTreeMap, fmt::Write as _, sync::Arc};

use futures_util::TryStreamExt as _;
use geoclaim_common::kafka::{KafkaSettings, KafkaWriter};
use geoclaim_common::{
    Body, Envelope, Spool,
    chunk_table::ChunkTable,
    envelope::Content,
    fetch::ChunkReader,
    store::Store,
    stream::{EnvelopeWriter as _, MemorySource, MemoryTopic, OutgoingRecord},
};
use geoclaim_consumer::{
    ConsumeReport,
    sink::object::{ClipParameters, Existing, ObjectSink},
};
use geoclaim_geometry::{
    extent::{MeasureOptions, measure},
    geojson::ScanOptions,
};
use geoclaim_producer::{IdRule, PublishSettings, Publisher, Source};
use geoclaim_tests::{
    binary,
    components::{datasets, require},
    proxy::Proxy,
    random::Random,
    sample::AREAS,
};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};

use crate::support::bodies_in;
use crate::support::{Components, ConsumerFixture, THEN, files_below, memory, run_named};

/// Publishes the countries, and returns the records of those with a chunk table.
async fn publish_countries(store: &Store) -> Option<Vec<OutgoingRecord>> {
    let countries = require("countries-land-10m", datasets::countries())?;
    let topic = MemoryTopic::default();
    let settings = PublishSettings {
        id_rule: IdRule::Property("A3".into()),
        zstd_level: Some(1),
        ..run_named("countries")
    };
    let publisher =
        Publisher::builder(Arc::clone(store), Arc::new(topic.clone())).settings(settings);
    let sources = [Source::file(countries)];
    let report = publisher.build().unwrap().run(sources).await.unwrap();
    assert_eq!(report.published, 250);
    let has_table = |record: &OutgoingRecord| {
        let envelope = Envelope::decode(record.value.as_deref().unwrap()).unwrap();
        let Content::Claim(claim) = envelope.content else {
            return false;
        };
        claim.encoded.is_some_and(|stored| stored.chunks.is_some())
    };
    let records = topic.records().into_iter().filter(has_table).collect();
    Some(records)
}

/// Clips the bodies to these areas. Fetches parts if `is_partial`, else whole bodies.
async fn clip(
    bodies: &Store,
    records: &[OutgoingRecord],
    areas: &str,
    is_partial: bool,
) -> (ConsumeReport, BTreeMap<Path, Vec<u8>>) {
    let mut fixture = ConsumerFixture::new();
    fixture.settings.partial_fetch_bytes = if is_partial { 0 } else { u64::MAX };
    let copies = memory();
    let parameters = ClipParameters::default();
    let sink = ObjectSink::open(Arc::clone(&copies), "memory://", parameters, Existing::Skip);
    let sink = sink.await.unwrap();
    let consumer = fixture.builder(sink, areas, Arc::clone(bodies));
    let source = MemorySource::new(records.to_vec(), THEN);
    let report = consumer.build().unwrap().run(source).await.unwrap();
    let paths: Vec<_> = copies
        .list(None)
        .map_ok(|meta| meta.location)
        .try_collect()
        .await
        .unwrap();
    let mut outputs = BTreeMap::new();
    for path in paths {
        let bytes = copies.get(&path).await.unwrap().bytes().await.unwrap();
        outputs.insert(path, bytes.to_vec());
    }
    (report, outputs)
}

fn collection(features: &[String]) -> String {
    let features = features.join(",");
    format!(r#"{{"type":"FeatureCollection","features":[{features}]}}"#)
}

fn boxed(id: usize, bbox: [f64; 4]) -> String {
    format!(r#"{{"type":"Feature","id":"{id}","bbox":{bbox:?},"properties":null,"geometry":null}}"#)
}

/// Returns a box with sides of 1 to 20 degrees. It can cross the antimeridian.
fn random_box(random: &mut Random, id: usize) -> String {
    let mut between = |low: f64, high: f64| low + (high - low) * random.unit();
    let [west, south] = [between(-180.0, 180.0), between(-80.0, 70.0)];
    let [width, height] = [between(1.0, 20.0), between(1.0, 20.0)];
    let east = if west + width > 180.0 {
        west + width - 360.0
    } else {
        west + width
    };
    boxed(id, [west, south, east, (south + height).min(90.0)])
}

/// Returns a star with 5 to 12 corners.
fn random_polygon(random: &mut Random, id: usize) -> String {
    let mut between = |low: f64, high: f64| low + (high - low) * random.unit();
    let [x, y, size] = [
        between(-160.0, 160.0),
        between(-60.0, 60.0),
        between(2.0, 15.0),
    ];
    let corners = between(5.0, 13.0).floor();
    let mut ring = String::new();
    let mut first = String::new();
    for corner in 0..corners as u32 {
        let angle = std::f64::consts::TAU * f64::from(corner) / corners;
        let reach = between(0.3, 1.0) * size;
        let at = format!("[{},{}]", x + reach * angle.cos(), y + reach * angle.sin());
        let _ = write!(ring, "{at},");
        first = if corner == 0 { at } else { first };
    }
    format!(
        r#"{{"type":"Feature","id":"{id}","properties":null,"geometry":{{"type":"Polygon","coordinates":[[{ring}{first}]]}}}}"#
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_are_clipped_to_the_same_bytes_as_whole_bodies() {
    let store = memory();
    let Some(records) = publish_countries(&store).await else {
        return;
    };
    let mut random = Random::new(27);
    let mut consumers: Vec<(&str, String)> = Vec::new();
    for (id, area) in AREAS.into_iter().enumerate() {
        consumers.push(("one real area", collection(&[boxed(id, area)])));
    }
    let all: Vec<String> = AREAS
        .into_iter()
        .enumerate()
        .map(|(id, area)| boxed(id, area))
        .collect();
    consumers.push(("eleven real areas", collection(&all)));
    // `.ci/release` asks for ten.
    let rounds = std::env::var("GEOCLAIM_CLIP_ROUNDS").map_or(2, |it| it.parse().unwrap());
    for _ in 0..4 * rounds {
        let boxes: Vec<_> = (0..5).map(|id| random_box(&mut random, id)).collect();
        consumers.push(("five random boxes", collection(&boxes)));
    }
    for _ in 0..rounds {
        let polygons: Vec<_> = (0..5).map(|id| random_polygon(&mut random, id)).collect();
        consumers.push(("five random polygons", collection(&polygons)));
    }
    let mut sums: BTreeMap<&str, [u64; 5]> = BTreeMap::new();
    for (kind, areas) in consumers {
        let ((whole, expected), (part, copies)) = tokio::join!(
            clip(&store, &records, &areas, false),
            clip(&store, &records, &areas, true)
        );
        assert_eq!(
            (whole.applied, whole.rejected),
            (part.applied, part.rejected),
            "{areas}"
        );
        assert_eq!((whole.partly_fetched, part.chunk_failures), (0, 0));
        assert_eq!(
            copies.keys().collect::<Vec<_>>(),
            expected.keys().collect::<Vec<_>>(),
            "{areas}"
        );
        for (path, copy) in &copies {
            assert!(copy == &expected[path], "{path} differs for {areas}");
        }
        let sum = sums.entry(kind).or_default();
        let numbers = [
            copies.len() as u64,
            whole.bytes_fetched,
            part.bytes_fetched,
            part.partly_fetched,
            whole.rejected,
        ];
        sum.iter_mut()
            .zip(numbers)
            .for_each(|(sum, number)| *sum += number);
    }
    for (kind, [copies, whole, part, partly, rejected]) in sums {
        let mb = |bytes: u64| bytes as f64 / 1e6;
        println!(
            "{kind}: {copies} equal copies ({rejected} refused), {:.1} MB fetched of whole bodies, {:.1} MB in {partly} parts",
            mb(whole),
            mb(part)
        );
        assert!(part * 2 < whole && partly > 0, "{kind}");
    }
}

/// Only the whole feature can be stored, because one of its polygons crosses itself too often to be
/// clipped.
#[test]
fn a_feature_whose_part_cannot_be_clipped_is_stored_whole() {
    let folder = tempfile::tempdir().unwrap();
    let corner = |at: usize| {
        let angle = std::f64::consts::TAU * (at * 500 % 1_001) as f64 / 1_001.0;
        format!("[{:.6},{:.6}]", 100.0 + angle.cos(), angle.sin())
    };
    let star: Vec<String> = (0..=1_001).map(corner).collect();
    let circle: serde_json::Value = serde_json::from_str(&circle()).unwrap();
    let feature = format!(
        r#"{{"type":"Feature","id":"a","properties":null,"geometry":{{"type":"MultiPolygon","coordinates":[[[{}]],{}]}}}}"#,
        star.join(","),
        circle["coordinates"]
    );
    let run = |args: &[&str]| {
        let env = [("GEOCLAIM_LOCAL".to_owned(), "data".to_owned())];
        let run = binary::run_in(args, &env, feature.as_bytes(), Some(folder.path()));
        assert_eq!(run.code(), 0, "{}", run.stderr);
        run
    };
    run(&["publish", "-", "--encode", "zstd"]);
    let consume = |aoi: &str, sink: &str| {
        let args = ["consume", "-e", "--clip", "--report", "json", aoi];
        let from = ["--partial-from", "1B", "--sink", sink];
        let report = run(&[&args[..], &from].concat()).report();
        ["applied", "rejected", "partly_fetched"].map(|name| report[name].as_u64().unwrap())
    };
    assert_eq!(consume("--aoi=99,-1,101,1", "star.gpkg"), [1, 0, 0]);
    assert_eq!(consume("--aoi=30,-10,50,10", "circle.gpkg"), [1, 0, 1]);
}

/// Publishes an envelope whose chunk table has the right digest, but boxes that are far from the
/// body.
#[tokio::test(flavor = "multi_thread")]
async fn an_audit_finds_a_chunk_table_that_does_not_describe_the_body() {
    let Some(real) = Components::get() else {
        return;
    };
    let place = real.place("wrong-boxes", 1);
    let text = circle();
    let (extent, _) = measure(text.as_bytes(), &MeasureOptions::default()).unwrap();
    let mut table = ChunkTable::of_body(text.as_bytes(), &extent, &ScanOptions::default()).unwrap();
    let send = async |table: &ChunkTable, event: &str| {
        let body = Body::new(text.clone().into());
        let body = body
            .compressed_in_chunks(table, 1, &Spool::default())
            .unwrap();
        let store = bodies_in(real.store, &place.name);
        store
            .put(&body.claim().key(), body.stored().clone().into())
            .await
            .unwrap();
        let envelope = Envelope {
            bbox: extent.bbox,
            content: Content::Claim(body.claim()),
            ..Envelope::deleted("circle", event)
        };
        let kafka = KafkaSettings::new(real.kafka.bootstrap());
        let topic = KafkaWriter::open(&kafka, &place.name, 1 << 20).unwrap();
        let record = OutgoingRecord {
            key: Some("circle".into()),
            value: Some(envelope.encode().into()),
            ..OutgoingRecord::default()
        };
        topic.send(record).await.acknowledged().await.unwrap();
    };
    let audit = || binary::run(&["audit", "--all"], &place.env, b"").stdout;
    send(&table, "right").await;
    let found = audit();
    assert!(found.contains("1 fetched and verified"), "{found}");
    for chunk in &mut table.chunks {
        chunk.bounds = [-180.0, -90.0, 180.0, 90.0];
    }
    send(&table, "wrong").await;
    let found = audit();
    assert!(
        found.contains("the chunk table does not describe the body"),
        "{found}"
    );
}

/// A reader in Python, which uses only the format, gets the same text as the consumer.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_in_python_gets_the_same_part() {
    let text = circle();
    let (extent, _) = measure(text.as_bytes(), &MeasureOptions::default()).unwrap();
    let table = ChunkTable::of_body(text.as_bytes(), &extent, &ScanOptions::default()).unwrap();
    let body = Body::new(text.into())
        .compressed_in_chunks(&table, 3, &Spool::default())
        .unwrap();
    let claim = body.claim();
    let store = memory();
    store
        .put(&claim.key(), body.stored().clone().into())
        .await
        .unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("body.json.zst");
    std::fs::write(&file, body.stored()).unwrap();
    let check = claim.encoded.unwrap().chunks.unwrap();
    for area in [
        [30.0, -10.0, 50.0, 10.0],
        [-1.0, -1.0, 1.0, 1.0],
        [-50.0, 20.0, 0.0, 21.0],
    ] {
        let reader = ChunkReader::open(&store, claim).await.unwrap();
        let part = reader.read(&[area], u64::MAX).await.unwrap().unwrap();
        let mut args = vec![
            file.to_str().unwrap().to_owned(),
            check.length.to_string(),
            check.digest.to_string(),
        ];
        args.extend(area.map(|side| side.to_string()));
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let Some(read) = geoclaim_tests::python::python("chunks.py", &args, b"") else {
            return;
        };
        assert!(read.as_bytes() == part.text, "{area:?}");
    }
}

/// Returns a polygon with 60,000 corners on a circle of 40 degrees.
pub fn circle() -> String {
    let corner = |at: u32| {
        let angle = std::f64::consts::TAU * f64::from(at % 60_000) / 60_000.0;
        format!("[{:.6},{:.6}]", 40.0 * angle.cos(), 40.0 * angle.sin())
    };
    let ring: Vec<String> = (0..=60_000).map(corner).collect();
    format!(
        r#"{{"type":"Polygon","coordinates":[[{}]]}}"#,
        ring.join(",")
    )
}

/// Way of fetching bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fetching {
    Whole,
    WholeCompressed,
    Parts,
}

/// Sums of eleven consumers.
#[derive(Clone, Copy, Debug, Default)]
struct Fetched {
    bodies: u64,
    partly: u64,
    bytes: u64,
    requests: u64,
}

/// Consumes a topic for each of the areas, into clipped copies. Returns what was fetched, and the
/// copies.
fn consume(
    env: &[(String, String)],
    topic: &str,
    fetching: Fetching,
) -> (Fetched, BTreeMap<String, Vec<u8>>) {
    let folder = tempfile::tempdir().unwrap();
    let endpoint = env.iter().find(|(name, _)| name == "AWS_ENDPOINT").unwrap();
    let port = endpoint.1.rsplit(':').next().unwrap().trim_end_matches('/');
    let run = |n: usize| {
        let proxy = Proxy::before(port.parse().unwrap()).unwrap();
        let mut env = env.to_vec();
        for (name, value) in &mut env {
            match name.as_str() {
                "AWS_ENDPOINT" => *value = format!("http://127.0.0.1:{}", proxy.port()),
                "GEOCLAIM_TOPIC" => topic.clone_into(value),
                _ => {}
            }
        }
        let area = AREAS[n].map(|side| side.to_string()).join(",");
        let group = format!("{topic}-{fetching:?}-{n}");
        let sink = format!("file://{}", folder.path().join(n.to_string()).display());
        let from = if fetching == Fetching::Parts {
            "256KiB"
        } else {
            "1TiB"
        };
        let args = [
            "consume",
            "-e",
            "--aoi",
            &area,
            "--group",
            &group,
            "--sink",
            &sink,
            "--partial-from",
            from,
            "--report",
            "json",
        ];
        let before = proxy.gets();
        let run = binary::run(&args, &env, b"");
        assert_eq!(run.code(), 0, "{}", run.stderr);
        let report = run.report();
        let number = |name: &str| report[name].as_u64().unwrap();
        assert_eq!(number("chunk_failures"), 0);
        Fetched {
            bodies: number("fetched"),
            partly: number("partly_fetched"),
            bytes: number("bytes_fetched"),
            requests: proxy.gets() - before,
        }
    };
    // Most of the time, a consumer waits for its group.
    let places: Vec<usize> = (0..AREAS.len()).collect();
    let reports: Vec<Fetched> = places
        .chunks(4)
        .flat_map(|places| {
            std::thread::scope(|scope| {
                let runs: Vec<_> = places.iter().map(|n| scope.spawn(|| run(*n))).collect();
                runs.into_iter()
                    .map(|run| run.join().unwrap())
                    .collect::<Vec<_>>()
            })
        })
        .collect();
    let sum = |of: fn(&Fetched) -> u64| reports.iter().map(of).sum();
    let fetched = Fetched {
        bodies: sum(|report| report.bodies),
        partly: sum(|report| report.partly),
        bytes: sum(|report| report.bytes),
        requests: sum(|report| report.requests),
    };
    let copies = files_below(folder.path()).into_iter().map(|file| {
        let name = file
            .strip_prefix(folder.path())
            .unwrap()
            .display()
            .to_string();
        (name, std::fs::read(&file).unwrap())
    });
    (fetched, copies.collect())
}

#[test]
fn eleven_regions_fetch_little_of_250_countries() {
    let Some(real) = Components::get() else {
        return;
    };
    let Some(countries) = require("countries-land-10m", datasets::countries()) else {
        return;
    };
    let place = real.place("parts", 2);
    let compressed = format!("{}-zstd", place.name);
    real.kafka.create_topic(&compressed, 2, &[]).unwrap();
    for (topic, encode) in [(&place.name, "identity"), (&compressed, "zstd")] {
        let args = [
            "publish",
            "--id-property",
            "A3",
            "--encode",
            encode,
            "--topic",
            topic,
            countries.to_str().unwrap(),
        ];
        let published = binary::run(&args, &place.env, b"");
        assert_eq!(published.code(), 0, "{}", published.stderr);
    }
    let (whole, expected) = consume(&place.env, &place.name, Fetching::Whole);
    let (zstd, same) = consume(&place.env, &compressed, Fetching::WholeCompressed);
    let (parts, copies) = consume(&place.env, &compressed, Fetching::Parts);
    assert!(expected.len() >= 35 && same == expected && copies == expected);
    for (name, fetched) in [("whole", whole), ("whole, zstd", zstd), ("parts", parts)] {
        let Fetched {
            bodies,
            partly,
            bytes,
            requests,
        } = fetched;
        println!(
            "{name}: {:.2} MB of {bodies} bodies, {partly} in part, {:.1} GET requests a body",
            bytes as f64 / 1e6,
            requests as f64 / bodies as f64
        );
    }
    assert_eq!((whole.partly, zstd.partly), (0, 0));
    assert!(
        parts.bytes <= 6_000_000 && parts.requests <= 4 * parts.bodies,
        "{parts:?}"
    );
}
