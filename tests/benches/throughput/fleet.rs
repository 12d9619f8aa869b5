//! Sixteen regional consumers on one topic: `geoclaim load --regions`, with Kafka, SeaweedFS and
//! GeoPackages. The first run finds the highest rate, and the others measure at half of it: in both orders, and
//! without large features.

use std::time::Duration;

use geoclaim_tests::{
    binary,
    components::{Kafka, SeaweedFs},
};
use serde_json::Value;

use crate::figures::add;

const REGIONS: usize = 16;

pub(crate) fn print() {
    let (kafka, store) = match (Kafka::shared(), SeaweedFs::shared()) {
        (Ok(kafka), Ok(store)) => (kafka, store),
        (Err(why), _) | (_, Err(why)) => return println!("fleet: skipped: {why}"),
    };
    let run = |name: &str, rate: &str| {
        store.create_bucket(name).unwrap();
        let line = format!(
            "load --regions {REGIONS} --rate {rate} --duration 30s --brokers {} --topic {name} --store s3://{name} --report json",
            kafka.bootstrap()
        );
        let mut load = binary::start(&Vec::from_iter(line.split(' ')), &store.env(), None);
        let run = load.wait_for(Duration::from_secs(1_800));
        // The status is 0 only if each copy verifies.
        assert_eq!(run.code(), 0, "{}{}", run.stdout, run.stderr);
        println!("{name}: {}", run.stdout.trim());
        run.report()
    };
    let number = |of: &Value, name: &str| of[name].as_f64().unwrap();
    let fastest = run("fleet-max", "max");
    let rates = ["publish_events_per_second", "consume_events_per_second"];
    let highest = rates
        .map(|name| number(&fastest, name))
        .into_iter()
        .fold(f64::MAX, f64::min);
    let rate = format!("{:.0}", highest / 2.0);
    let half = run("fleet-half", &rate);
    let by_feature = run("fleet-feature", &format!("{rate} --order feature"));
    let small = run("fleet-small", &format!("{rate} --large 0"));
    let regions = half["regions"].as_array().unwrap();
    assert_eq!(regions.len(), REGIONS);
    let for_each_event = |name: &str| {
        let sum: f64 = regions.iter().map(|region| number(region, name)).sum();
        sum / REGIONS as f64 / number(&half, "acknowledged")
    };
    let published = number(&half, "publish_megabytes_per_second") / number(&half, rates[0]);
    for (figure, value) in [
        ("highest rate, events per second", highest),
        (
            "delay from publish to sink at half of that rate, median, ms",
            number(&half, "p50_ms"),
        ),
        (
            "the same for 99 % of the events, ms",
            number(&half, "p99_ms"),
        ),
        (
            "the same for 99 % of the small events, ms",
            number(&half, "small_p99_ms"),
        ),
        (
            "the same with `--order feature`, ms",
            number(&by_feature, "small_p99_ms"),
        ),
        (
            "the same in a run without large features, ms",
            number(&small, "small_p99_ms"),
        ),
        (
            "small events with `--order feature`, × that run",
            number(&by_feature, "small_p99_ms") / number(&small, "small_p99_ms"),
        ),
        ("GeoJSON of an event, kB", published * 1e3),
        (
            "one consumer's bytes from the broker for each event, kB",
            for_each_event("broker_bytes") / 1e3,
        ),
        (
            "one consumer's bytes from the store for each event, kB",
            for_each_event("store_bytes") / 1e3,
        ),
        (
            "one consumer's processor time for each event, µs",
            for_each_event("cpu_seconds") * 1e6,
        ),
        (
            "memory of the largest consumer, MiB",
            number(&half, "consumer_peak_bytes") / f64::from(1 << 20),
        ),
    ] {
        add(format!("fleet: {figure}"), value);
    }
}
