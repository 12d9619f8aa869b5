//! A wrong setting ends a command with status 2, and a passing fault never does.

use std::{net::TcpListener, thread, time::Duration};

use geoclaim::kafka::KafkaSettings;
use geoclaim_common::kafka::facts_of_existing;
use geoclaim_tests::{
    components::{Kafka, kafka::BROKERS_VARIABLE, ports, require},
    identity::TokenServer,
    sample::point,
};

use super::{set, site_with_topic};
use crate::support::site::{CONSUME, Site};

#[test]
fn a_setting_that_the_broker_refuses_is_named() {
    let Some((site, _)) = site_with_topic("refusals-session", &[]) else {
        return;
    };
    let short = "-X session.timeout.ms=500 -X heartbeat.interval.ms=100";
    let mut running = site.start(&format!("{CONSUME} {short}"));
    let run = running.wait_for(Duration::from_secs(120));
    assert_eq!(run.code(), 2, "{}", run.stderr);
    assert!(
        run.stderr.contains("set session.timeout.ms"),
        "{}",
        run.stderr
    );
}

#[test]
fn a_gateway_without_its_broker_is_no_wrong_setting() {
    let Some(mut site) = Site::kafka("refusals-gateway") else {
        return;
    };
    let gateway = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = gateway.local_addr().unwrap().to_string();
    thread::spawn(move || gateway.incoming().for_each(drop));
    set(&mut site, "GEOCLAIM_BROKERS", &address);
    let run = site.run(1, "inspect", "");
    assert!(
        run.stderr.contains("cannot connect to Kafka"),
        "{}",
        run.stderr
    );
}

#[test]
fn a_token_server_that_is_down_is_no_wrong_setting_but_a_wrong_secret_is() {
    let Some(mut site) = Site::kafka("refusals-tokens") else {
        return;
    };
    let running = TokenServer::start("alice", "right").unwrap().url("/token");
    let down = format!("http://127.0.0.1:{}/token", ports::free(1).unwrap()[0]);
    for (url, code, cause) in [
        (running, 2, "invalid_client"),
        (down, 1, "check that it runs"),
    ] {
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.method=oidc
             sasl.oauthbearer.client.id=alice\nsasl.oauthbearer.client.secret=wrong
             sasl.oauthbearer.token.endpoint.url={url}"
        );
        set(&mut site, "GEOCLAIM_KAFKA_PROPERTIES", &properties);
        let run = site.run(code, "inspect", "");
        assert!(run.stderr.contains(cause), "{}", run.stderr);
    }
}

#[test]
fn a_topic_with_the_highest_limit_for_records_is_usable() {
    const OF_REDPANDA: usize = 100 << 20;
    let limit = match std::env::var_os(BROKERS_VARIABLE) {
        Some(_) => OF_REDPANDA,
        None => i32::MAX as usize,
    };
    let settings = [("max.message.bytes", &*limit.to_string())];
    let Some((site, kafka)) = site_with_topic("refusals-limit", &settings) else {
        return;
    };
    site.run(0, "publish -", &point("a", 1.0, 1.0));
    let consume = "consume -e --aoi=0,0,2,2 --sink kafka:refusals-limit.out --create-topic";
    let run = site.run(0, &format!("{consume} --report json"), "");
    assert_eq!(run.report()["applied"], 1);
    let limit_of = |topic| {
        let facts = facts_of_existing(&KafkaSettings::new(kafka.bootstrap()), topic);
        facts.unwrap().max_message_bytes.unwrap()
    };
    assert_eq!(limit_of("refusals-limit.out"), limit);
    assert!(limit_of("refusals-limit.dead-letters") < OF_REDPANDA);
}

#[test]
fn new_topics_of_a_consumer_have_the_replicas_of_its_input() {
    let Some(cluster) = require("kafka", Kafka::start_cluster()) else {
        return;
    };
    let mut site = Site::kafka("replicas").unwrap();
    set(&mut site, "GEOCLAIM_BROKERS", cluster[0].bootstrap());
    std::fs::create_dir(site.path("bodies")).unwrap();
    // The default of the cluster is 3.
    let create = || cluster[0].create_replicated_topic("replicas", 1, 2, &[]);
    crate::support::site::wait_until("two brokers have joined", || create().is_ok());
    let consume = "consume -e --aoi=0,0,2,2 --sink kafka:out --create-topic";
    let run = site.run(0, consume, "");
    assert!(run.stderr.contains("few replicas"), "{}", run.stderr);
    for topic in ["replicas.dead-letters", "out"] {
        let facts = facts_of_existing(&KafkaSettings::new(cluster[0].bootstrap()), topic);
        assert_eq!(facts.unwrap().replicas, 2, "{topic}");
    }
}
