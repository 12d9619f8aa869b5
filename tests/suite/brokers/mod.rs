//! Brokers as they really behave: permissions, refusals, passing faults, and the end of a topic.

mod cluster;
mod disguises;
mod ends;
mod fences;
mod followers;
mod permissions;
mod refusals;

use geoclaim_tests::components::{Kafka, require};
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer as _},
    util::Timeout,
};

use crate::support::site::Site;

/// Returns a site whose topic exists, with one partition and these settings.
fn site_with_topic(topic: &str, settings: &[(&str, &str)]) -> Option<(Site, &'static Kafka)> {
    let kafka = require("kafka", Kafka::shared())?;
    kafka.create_topic(topic, 1, settings).unwrap();
    let site = Site::kafka(topic)?;
    std::fs::create_dir(site.path("bodies")).unwrap();
    Some((site, kafka))
}

/// Sets a variable of the program.
fn set(site: &mut Site, name: &str, value: &str) {
    site.env.push((name.to_owned(), value.to_owned()));
}

fn producer(kafka: &Kafka, properties: &[(&str, &str)]) -> BaseProducer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka.bootstrap());
    for (name, value) in properties {
        config.set(*name, *value);
    }
    config.create().unwrap()
}

/// Writes one record for each value, and waits for the broker.
fn write(producer: &BaseProducer, topic: &str, values: impl IntoIterator<Item = String>) {
    for value in values {
        let record = BaseRecord::<(), _>::to(topic).payload(&value);
        producer.send(record).unwrap();
    }
    producer.flush(Timeout::Never).unwrap();
}
