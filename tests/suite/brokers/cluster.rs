//! A router on three brokers that limit the size of topics and the rate of new connections.

use std::{collections::BTreeMap, fs, thread, time::Duration};

use futures_executor::block_on;
use geoclaim_tests::components::{Kafka, require};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    admin::{AdminClient, AdminOptions, ResourceSpecifier},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer as _},
};
use serde_json::{Value, json};

use super::set;
use crate::support::site::Site;

const REGIONS: usize = 20;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A new topic has one replica by default, and needs only that one.
const BROKER: [(&str, &str); 6] = [
    ("log.retention.bytes", "1073741824"),
    ("listener.name.plaintext.max.connection.creation.rate", "4"),
    ("broker.session.timeout.ms", "9000"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
];

const SOURCE: [(&str, &str); 3] = [
    ("min.insync.replicas", "2"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

fn area(region: usize) -> Value {
    let west = 4 * region;
    let ring = [
        [west, 0],
        [west + 2, 0],
        [west + 2, 2],
        [west, 2],
        [west, 0],
    ];
    let geometry = json!({"type": "Polygon", "coordinates": [ring]});
    json!({"type": "Feature", "id": format!("r{region}"), "properties": {}, "geometry": geometry})
}

/// Publishes a new version of one feature in each region.
fn publish(site: &Site, round: u64) {
    let line = |region: usize| {
        let geometry = json!({"type": "Point", "coordinates": [4 * region + 1, 1]});
        let feature = json!({"type": "Feature", "id": region, "properties": {"round": round}, "geometry": geometry});
        format!("{feature}\n")
    };
    site.run(0, "publish -", &String::from_iter((0..REGIONS).map(line)));
}

/// Waits until a condition holds, and fails with the text that it returns until then.
fn wait(mut obstacle: impl FnMut() -> Option<String>) {
    for _ in 0..600 {
        if obstacle().is_none() {
            return;
        }
        thread::sleep(Duration::from_millis(500));
    }
    assert_eq!(obstacle(), None);
}

/// Returns the number of regional topics, once all replicas are in sync.
fn synced_regions(client: &BaseConsumer) -> Option<usize> {
    let metadata = client.fetch_metadata(None, TIMEOUT).ok()?;
    let mut partitions = metadata.topics().iter().flat_map(|it| it.partitions());
    let is_synced = metadata.brokers().len() == 3 && partitions.all(|it| it.isr().len() == 3);
    let regional = metadata
        .topics()
        .iter()
        .filter(|it| it.name().starts_with("in."));
    is_synced.then_some(regional.count())
}

#[test]
fn a_router_starts_at_once_and_outlives_a_rolling_restart() {
    let Some(mut cluster) = require("kafka", Kafka::start_cluster_with(&[&BROKER[..]; 3])) else {
        return;
    };
    let brokers = Vec::from_iter(cluster.iter().map(Kafka::bootstrap)).join(",");
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &brokers);
    let reader: BaseConsumer = config.set("group.id", "test").create().unwrap();
    wait(|| {
        synced_regions(&reader)
            .is_none()
            .then(|| "a broker is missing".to_owned())
    });
    cluster[0]
        .create_replicated_topic("world", 1, 3, &SOURCE)
        .unwrap();

    let mut site = Site::local();
    site.env.clear();
    set(&mut site, "GEOCLAIM_BROKERS", &brokers);
    set(&mut site, "GEOCLAIM_TOPIC", "world");
    set(&mut site, "GEOCLAIM_STORE", "bodies");
    let areas = Vec::from_iter((0..REGIONS).map(area));
    let areas = json!({"type": "FeatureCollection", "features": areas});
    fs::write(site.path("areas.geojson"), areas.to_string()).unwrap();
    publish(&site, 0);
    site.run(0, "snapshot", "");

    let mut router = site.start("consume --aoi areas.geojson --sink kafka:in.{area}");
    let wait_for_replicas =
        || wait(|| (synced_regions(&reader) != Some(REGIONS)).then(|| router.stderr()));
    wait_for_replicas();
    let topics = Vec::from_iter((0..REGIONS).map(|region| format!("in.r{region}")));
    let mut all = TopicPartitionList::new();
    for topic in &topics {
        all.add_partition_offset(topic, 0, Offset::Beginning)
            .unwrap();
    }
    reader.assign(&all).unwrap();
    let mut rounds = BTreeMap::<String, Vec<u64>>::new();
    let mut wait_for_round = |last: u64| {
        let expected = Vec::from_iter(0..=last);
        wait(|| {
            while let Some(polled) = reader.poll(Duration::from_millis(10)) {
                // The reader also reports each lost connection.
                let Ok(record) = polled else { continue };
                let envelope: Value = serde_json::from_slice(record.payload().unwrap()).unwrap();
                let round = envelope["geojson"]["properties"]["round"].as_u64().unwrap();
                rounds
                    .entry(record.topic().to_owned())
                    .or_default()
                    .push(round);
            }
            let is_routed = topics.iter().all(|it| rounds.get(it) == Some(&expected));
            (!is_routed).then(|| format!("{rounds:?}\n{}", router.stderr()))
        });
        println!("each region has round {last} once");
    };
    wait_for_round(0);
    for (broker, round) in cluster.iter_mut().zip(1..) {
        broker.stop_hard();
        wait(|| {
            let metadata = reader.fetch_metadata(None, TIMEOUT);
            let has_left = metadata.is_ok_and(|it| it.brokers().len() == 2);
            (!has_left).then(|| "the broker is still listed".to_owned())
        });
        publish(&site, round);
        wait_for_round(round);
        broker.restart().unwrap();
        wait_for_replicas();
    }
    router.signal("TERM");
    let ended = router.wait();
    assert_eq!(ended.code(), 0, "{}", ended.stderr);
    println!("{}{}", ended.stderr, site.run(0, "audit", "").stdout);

    config.remove("group.id");
    let admin: AdminClient<DefaultClientContext> = config.create().unwrap();
    for topic in ["in.r0", "world.dead-letters"] {
        let resource = ResourceSpecifier::Topic(topic);
        let described = block_on(admin.describe_configs([&resource], &AdminOptions::new()));
        let settings = described.unwrap().remove(0).unwrap();
        for (name, value) in [("min.insync.replicas", "2"), ("retention.bytes", "-1")] {
            assert_eq!(settings.get(name).unwrap().value.as_deref(), Some(value));
        }
    }
}
