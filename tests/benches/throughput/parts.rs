//! Benchmark of partial fetches: time to fetch only the part of a country near an area, and clip
//! it. The reference is the time to fetch and clip the whole compressed body.
//!
//! A proxy before SeaweedFS delays each response by 30 ms and limits each connection to 50 MB/s, as
//! a store in another region does.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{
    Timestamp,
    store::Store,
    stream::{MemorySource, MemoryTopic, OutgoingRecord},
};
use geoclaim_consumer::{
    ConsumeSettings, Consumer,
    areas::AreaSet,
    sink::object::{ClipParameters, Existing, ObjectSink},
};
use geoclaim_producer::{IdRule, PublishSettings, Publisher, Source};
use geoclaim_tests::{
    components::{SeaweedFs, datasets},
    proxy::{Proxy, ProxyMode},
    timing::{median, timed},
};
use object_store::memory::InMemory;
use tokio::runtime::Runtime;

use crate::figures::add;

const RUNS: usize = 5;
const BUCKET: &str = "parts";

const DELAY: Duration = Duration::from_millis(30);
const BYTES_PER_SECOND: u32 = 50_000_000;

/// Pairs of a country code and an area (west, south, east, north) that the country meets.
const PAIRS: [(&str, &str); 10] = [
    ("RUS", "128,30,146,46"),
    ("USA", "170,50,-165,56"),
    ("USA", "-102,37,-94.6,40"),
    ("CHN", "128,30,146,46"),
    ("BRA", "-46,-16,-34,-2"),
    ("IND", "79,5,82,10"),
    ("FRA", "-11,49,2,61"),
    ("FRA", "5.9,47.3,15,55"),
    ("DEU", "5.9,47.3,15,55"),
    ("GBR", "-11,49,2,61"),
];

pub(crate) fn print() {
    let (seaweedfs, countries) = match (SeaweedFs::shared(), datasets::countries()) {
        (Ok(seaweedfs), Ok(countries)) => (seaweedfs, countries),
        (Err(reason), _) | (_, Err(reason)) => return println!("unavailable: {reason}"),
    };
    let runtime = Runtime::new().unwrap();
    seaweedfs.create_bucket(BUCKET).unwrap();
    let records = runtime.block_on(publish(Arc::new(seaweedfs.store(BUCKET)), &countries));
    let port = seaweedfs
        .endpoint()
        .rsplit(':')
        .next()
        .unwrap()
        .parse()
        .unwrap();
    let proxy = Proxy::before(port).unwrap();
    proxy.set(ProxyMode::Distant {
        delay: DELAY,
        bytes_per_second: BYTES_PER_SECOND,
    });
    let endpoint = format!("http://127.0.0.1:{}", proxy.port());
    let store: Store = Arc::new(SeaweedFs::store_at(&endpoint, BUCKET));
    println!(
        "fetch and clip, 30 ms a request and 50 MB/s a connection, medians of {RUNS} alternating runs"
    );
    println!("{:<24} {:>10} {:>10} {:>8}", "", "whole", "part", "times");
    for (country, area) in PAIRS {
        let record = records
            .iter()
            .find(|record| record.key.as_deref() == Some(country.as_bytes()));
        let record = record.unwrap();
        let run = |from| runtime.block_on(clip(&store, record, area, from));
        // Opens the connections.
        run(0);
        let mut whole = Vec::new();
        let mut part = Vec::new();
        for _ in 0..RUNS {
            whole.push(timed(|| run(u64::MAX)).1);
            part.push(timed(|| run(0)).1);
        }
        let whole = median(whole);
        let part = median(part);
        if country == "RUS" {
            add(
                "part of Russia from a distant store, × the time of the whole feature",
                part / whole,
            );
        }
        println!(
            "{:<24} {:>7.0} ms {:>7.0} ms {:>8.1}",
            format!("{country} {area}"),
            whole * 1e3,
            part * 1e3,
            whole / part
        );
    }
}

async fn publish(store: Store, countries: &std::path::Path) -> Vec<OutgoingRecord> {
    let topic = MemoryTopic::default();
    let settings = PublishSettings {
        id_rule: IdRule::Property("A3".into()),
        zstd_level: Some(3),
        ..PublishSettings::default()
    };
    let publisher = Publisher::builder(store, Arc::new(topic.clone())).settings(settings);
    publisher
        .build()
        .unwrap()
        .run([Source::file(countries)])
        .await
        .unwrap();
    topic.records()
}

/// Clips one country to one area. Fetches a part of bodies whose stored length is at least `from`.
async fn clip(store: &Store, record: &OutgoingRecord, area: &str, from: u64) {
    let settings = ConsumeSettings {
        partial_fetch_bytes: from,
        batch_linger: Duration::ZERO,
        ..ConsumeSettings::default()
    };
    let copies: Store = Arc::new(InMemory::new());
    let sink = ObjectSink::open(
        copies,
        "s3://bodies",
        ClipParameters::default(),
        Existing::Skip,
    );
    let consumer = Consumer::builder(Arc::clone(store), sink.await.unwrap())
        .settings(settings)
        .areas(area.parse::<AreaSet>().unwrap())
        .build()
        .unwrap();
    let source = MemorySource::new(vec![record.clone()], Timestamp::from_millis(0));
    assert_eq!(consumer.run(source).await.unwrap().applied, 1);
}
