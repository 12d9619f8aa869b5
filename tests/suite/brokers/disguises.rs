//! Apache Kafka behind a proxy that imitates Redpanda or Amazon MSK.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use geoclaim_common::Digest;
use geoclaim_tests::{
    components::{Kafka, kafka::BROKERS_VARIABLE},
    kafka_proxy::{BrokerDisguise, KafkaProxy},
    sample::point,
};
use ring::hmac;

use super::{producer, set, site_with_topic, write};
use crate::support::{
    feature_ids,
    site::{CONSUME, Site, VERIFY},
};

/// Returns a site that reaches its topic through a proxy. Returns `None` with a broker of the user,
/// whose answers the proxy cannot change.
fn disguised(topic: &str, disguise: BrokerDisguise) -> Option<(Site, &'static Kafka, KafkaProxy)> {
    if std::env::var_os(BROKERS_VARIABLE).is_some() {
        return None;
    }
    let (mut site, kafka) = site_with_topic(topic, &[])?;
    let proxy = KafkaProxy::before(kafka.bootstrap(), disguise).unwrap();
    set(&mut site, "GEOCLAIM_BROKERS", &proxy.address());
    Some((site, kafka, proxy))
}

/// Runs commands that use each kind of client, and checks the copy.
fn run_commands(site: &Site, kafka: &Kafka) {
    let topic = site.data.topic_name();
    let [source, output] = ["source", "out"].map(|end| format!("{topic}.{end}"));
    for name in [&source, &output] {
        kafka.create_topic(name, 1, &[]).unwrap();
    }
    write(&producer(kafka, &[]), &source, [point("b", 1.0, 1.0)]);
    site.run(0, "snapshot", "");
    site.run(0, "publish - --run all", &point("a", 1.0, 1.0));
    let to_topic = format!("consume -e --aoi=0,0,2,2 --group {output} --sink kafka:{output}");
    for command in [
        &format!("publish --from {source} -e"),
        CONSUME,
        VERIFY,
        &to_topic,
        "snapshot",
        "inspect",
        "redrive",
        &format!("sweep --also-topic {output}"),
        &format!("audit --also-topic {output}"),
    ] {
        site.run(0, command, "");
    }
    assert_eq!(feature_ids(&site.path("c.gpkg")), ["a", "b"]);
}

#[test]
fn commands_pass_with_the_known_differences_of_redpanda() {
    let Some((site, kafka, proxy)) = disguised("like-redpanda", BrokerDisguise::Redpanda) else {
        return;
    };
    run_commands(&site, kafka);
    assert!(proxy.refusals() > 10);
    let audit = site.run(0, "audit --also-topic like-redpanda.out", "");
    assert!((audit.stdout + &audit.stderr).contains("Redpanda has no such setting"));
}

const SECRET: &str = "secret-of-the-tests";

/// Returns whether a token is a URL for MSK with a right signature, in version 4 of AWS.
fn is_signed(token: &str) -> bool {
    let url = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(token).unwrap()).unwrap();
    let query = url.strip_prefix("https://kafka.eu-north-1.amazonaws.com/?");
    let mut pairs: Vec<&str> = query.unwrap().split('&').collect();
    let value = |name| {
        pairs
            .iter()
            .find_map(|pair| pair.strip_prefix(name))
            .unwrap()
    };
    let (time, signature) = (value("X-Amz-Date="), value("X-Amz-Signature="));
    let scope = format!("{}/eu-north-1/kafka-cluster/aws4_request", &time[..8]);
    assert_eq!(
        value("X-Amz-Credential=").replace("%2F", "/"),
        format!("key/{scope}")
    );
    assert_eq!(value("X-Amz-Security-Token="), "a%2Fsession%2B");
    assert_eq!(value("Action="), "kafka-cluster%3AConnect");
    pairs.retain(|pair| !pair.starts_with("X-Amz-Signature=") && !pair.starts_with("User-Agent="));
    pairs.sort_unstable();
    let request = format!(
        "GET\n/\n{}\nhost:kafka.eu-north-1.amazonaws.com\n\nhost\n{}",
        pairs.join("&"),
        Digest::of(b"")
    );
    let text = format!(
        "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
        Digest::of(request.as_bytes())
    );
    let sign = |key: Vec<u8>, text: &str| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
    };
    let first = format!("AWS4{SECRET}").into_bytes();
    let expected = scope.split('/').chain([&*text]).fold(first, sign);
    let expected: String = expected.iter().map(|byte| format!("{byte:02x}")).collect();
    signature == expected
}

#[test]
fn commands_pass_with_tokens_that_are_signed_for_msk() {
    let Some((mut site, kafka, _)) = disguised("like-msk", BrokerDisguise::Msk(is_signed)) else {
        return;
    };
    let properties = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=AWS_MSK_IAM";
    for (name, value) in [
        ("GEOCLAIM_KAFKA_PROPERTIES", properties),
        ("AWS_REGION", "eu-north-1"),
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", "wrong"),
        ("AWS_SESSION_TOKEN", "a/session+"),
    ] {
        set(&mut site, name, value);
    }
    let refused = site.run(2, "inspect", "");
    assert!(
        refused.stderr.contains("Access denied"),
        "{}",
        refused.stderr
    );
    set(&mut site, "AWS_SECRET_ACCESS_KEY", SECRET);
    // The consumer creates its topic for dead letters.
    run_commands(&site, kafka);
}
