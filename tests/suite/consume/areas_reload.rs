//! Replaces the areas file repeatedly while events arrive. No event may be lost, and none may be
//! matched against half a file.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    kafka::{KafkaTopic, KafkaWriter},
    stream::{EnvelopeWriter, OutgoingRecord},
};
use geoclaim_consumer::{
    areas::watch::{Reload, watch},
    areas::{AreaSet, LiveAreas, parse_areas},
};
use geoclaim_tests::components::EmbeddedBroker;

use crate::support::{ConsumerFixture, assert_adds_up, memory};

/// Number of times that the file is replaced.
const ROUNDS: usize = 63;

fn boxed(id: &str, [west, south, east, north]: [f64; 4]) -> String {
    format!(
        r#"{{"type":"Feature","id":"{id}","bbox":[{west},{south},{east},{north}],"properties":null,"geometry":null}}"#
    )
}

/// Returns the text of an areas file.
///
/// Every file has `always` in the middle. With `has_pair`, the first area `first` and the last area
/// `last` cover the same ground. Half of such a file has only one of them, which the test would
/// detect.
fn areas(has_pair: bool) -> String {
    let ground = [20.0, 20.0, 30.0, 30.0];
    let filler = |n: usize| {
        boxed(
            &format!("filler-{n}"),
            [
                -170.0 + (n % 100) as f64,
                -60.0,
                -169.5 + (n % 100) as f64,
                -59.0,
            ],
        )
    };
    let mut all: Vec<String> = (0..2_000).map(filler).collect();
    all.insert(1_000, boxed("always", [0.0, 0.0, 10.0, 10.0]));
    if has_pair {
        all.insert(0, boxed("first", ground));
        all.push(boxed("last", ground));
    }
    all.join("\n")
}

/// Replaces the file by a rename, in place, or in place with a pause in the middle. Every seventh
/// file is invalid.
async fn replace(file: &Path, round: usize) {
    let text = if round % 7 == 6 {
        "{\"type\":\"Feature\",".to_owned()
    } else {
        areas(round.is_multiple_of(2))
    };
    match round % 3 {
        0 => {
            let beside = file.with_extension("new");
            std::fs::write(&beside, text).unwrap();
            std::fs::rename(beside, file).unwrap();
        }
        1 => std::fs::write(file, text).unwrap(),
        _ => {
            // Cuts at the end of a line, so that the first half is a valid file.
            let half = text
                .find("filler-1500")
                .and_then(|at| text[..at].rfind('\n'))
                .unwrap_or(text.len() / 2);
            std::fs::write(file, &text[..half]).unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
            std::fs::write(file, text).unwrap();
        }
    }
}

/// Sends events in pairs, one inside `always` and one inside `first` and `last`, each with its own
/// feature, until `is_done`. Returns the number of pairs.
async fn load(sink: KafkaWriter, is_done: &AtomicBool) -> usize {
    let mut count = 0;
    while !is_done.load(Ordering::Relaxed) {
        for (ground, x) in [("always", 5.0), ("pair", 25.0)] {
            let value = format!(
                r#"{{"feature_id":"{ground}-{count}","event_id":"{ground}-{count}","bbox":[{x},{x},{x},{x}],"geometry":{{"type":"Point","coordinates":[{x},{x}]}}}}"#
            );
            let key = Some(format!("{ground}-{count}").into());
            let receipt = sink
                .send(OutgoingRecord {
                    key,
                    value: Some(value.into()),
                    ..OutgoingRecord::default()
                })
                .await;
            receipt.acknowledged().await.unwrap();
        }
        count += 1;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    count
}

async fn until(holds: impl Fn() -> bool) {
    for _ in 0..6_000 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("the condition does not hold after two minutes");
}

#[tokio::test(flavor = "multi_thread")]
async fn areas_are_exchanged_as_a_whole_under_load_and_no_event_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("areas.ndjson");
    std::fs::write(&file, areas(true)).unwrap();
    let live = Arc::new(LiveAreas::new(AreaSet::new(
        parse_areas(areas(true).as_bytes()).unwrap(),
    )));
    let loaded = AtomicUsize::new(0);
    let kept = Mutex::new(Vec::new());
    let tell = |reload| match reload {
        Reload::Loaded(_) => drop(loaded.fetch_add(1, Ordering::Relaxed)),
        Reload::Kept(why) => kept.lock().unwrap().push(why),
    };

    let broker = EmbeddedBroker::start().unwrap();
    broker.create_topic("t", 4).unwrap();
    let bench = ConsumerFixture::new();
    let consumer = bench
        .builder(bench.sink(), "[0,0,1,1]", memory())
        .live_areas(Arc::clone(&live))
        .build()
        .unwrap();
    let counters = consumer.counters();
    let source = KafkaTopic::new(broker.settings(), "t").group("g");
    let is_done = AtomicBool::new(false);
    let loading = async {
        let writer = KafkaWriter::open(&broker.settings(), "t", 1 << 20).unwrap();
        let count = load(writer, &is_done).await;
        for _ in 0..600 {
            if counters.report(0.0).consumed == 2 * count as u64 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        count
    };
    let (ended, end) = tokio::sync::oneshot::channel::<()>();
    let replacing = async {
        let reloads = || loaded.load(Ordering::Relaxed) + kept.lock().unwrap().len();
        let consumed = || counters.report(0.0).consumed;
        for round in 0..ROUNDS {
            // The first events also show that the watcher has seen the first file.
            let before = consumed();
            until(|| consumed() > before + 4).await;
            replace(&file, round).await;
            until(|| reloads() > round).await;
        }
        is_done.store(true, Ordering::Relaxed);
        std::future::pending::<()>().await;
    };
    let path = file.clone();
    let load = move || {
        let text = std::fs::read(&path).map_err(|error| error.to_string())?;
        let areas = parse_areas(&text).map_err(|error| error.to_string())?;
        Ok(AreaSet::new(areas))
    };
    let consuming = consumer.run_until(source, async { drop(end.await) });
    let finishing = async {
        let count = tokio::select! {
            count = loading => count,
            never = watch(&file, load, live, tell) => match never {},
            () = replacing => unreachable!(),
        };
        drop(ended);
        count
    };
    let (report, count) = tokio::join!(consuming, finishing);
    let report = report.unwrap();
    assert_adds_up(&report);
    println!(
        "{count} events at each place, {} files loaded, {} files refused: {report:?}",
        loaded.load(Ordering::Relaxed),
        kept.lock().unwrap().len()
    );
    assert_eq!(report.consumed, 2 * count as u64);
    assert_eq!(report.dead_lettered, 0);
    let mut by_areas: BTreeMap<String, usize> = BTreeMap::new();
    let connection = rusqlite::Connection::open(bench.gpkg()).unwrap();
    let mut rows = connection.prepare("SELECT areas FROM features").unwrap();
    rows.query_map([], |row| row.get(0))
        .unwrap()
        .for_each(|areas| *by_areas.entry(areas.unwrap()).or_default() += 1);
    assert_eq!(
        by_areas.get("[\"always\"]"),
        Some(&count),
        "every event inside `always` must be applied: {by_areas:?}"
    );
    let pairs = by_areas.get("[\"first\",\"last\"]").copied().unwrap_or(0);
    assert_eq!(
        by_areas.len(),
        2,
        "no event may match only one of `first` and `last`: {by_areas:?}"
    );
    assert!(
        pairs > 0 && pairs < count,
        "files with and without the pair must both have been active: {by_areas:?}"
    );
    let refused = kept.lock().unwrap().len();
    assert_eq!(refused, ROUNDS / 7, "invalid files must be reported");
}
