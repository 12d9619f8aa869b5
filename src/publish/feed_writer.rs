//! Properties of the Kafka client of an independent feed.

use std::time::Duration;

use geoclaim_common::kafka::KafkaSettings;

/// Time for which the client collects records. It is shorter than that of other writers, because each caller waits
/// for its acknowledgement.
const LINGER_MS: &str = "5";

/// Longest delivery. It is that of other writers, with which the publish deadline of the sweep is checked.
const LONGEST_DELIVERY_MS: u128 = 120_000;

/// Adds the properties that the user has not set.
pub(super) fn settings_of(mut kafka: KafkaSettings, event_timeout: Duration) -> KafkaSettings {
    let properties = &mut kafka.properties;
    if properties.get("linger.ms").is_none() {
        properties.set("linger.ms", LINGER_MS);
    }

    // A record that lands long after its event has failed can undo the changes that another feed has confirmed.
    if properties.get("message.timeout.ms").is_none() {
        let linger = properties.get("linger.ms").unwrap_or_default();
        let linger_ms: f64 = linger.trim().parse().unwrap_or_default();
        // The client refuses a timeout that is not above its linger time.
        let timeout_ms = event_timeout.as_millis().max((linger_ms + 1.0) as u128);
        let timeout_ms = timeout_ms.min(LONGEST_DELIVERY_MS).to_string();
        properties.set("message.timeout.ms", timeout_ms);
    }
    kafka
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_given_up_after_the_timeout_of_its_event_unless_the_user_has_set_another() {
        for (given, event_ms, expected) in [
            (None, 25_000, "25000"),
            (None, u64::MAX, "120000"),
            (None, 1, "6"),
            (Some(("linger.ms", "3000")), 2_000, "3001"),
            (Some(("queue.buffering.max.ms", "2.5")), 1, "3"),
            (Some(("message.timeout.ms", "9")), 2_000, "9"),
            (Some(("delivery.timeout.ms", "9")), 2_000, "9"),
        ] {
            let mut kafka = KafkaSettings::new("localhost:9092");
            if let Some((name, value)) = given {
                kafka.properties.set(name, value);
            }

            let kafka = settings_of(kafka, Duration::from_millis(event_ms));

            let timeout = kafka.properties.get("message.timeout.ms");
            assert_eq!(timeout, Some(expected), "{given:?}, {event_ms}");
        }
    }
}
