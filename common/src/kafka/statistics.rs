//! Exports the statistics of librdkafka as metrics.

use std::collections::HashMap;

use ::metrics::{Label, counter};
use parking_lot::Mutex;
use rdkafka::{Statistics, statistics::Broker};

use crate::telemetry::{JobGauges, metrics};

/// Interval at which a client reports its statistics (`statistics.interval.ms`).
pub(super) const INTERVAL_MS: &str = "5000";

/// The counters of a client, in the order of [`BrokerCounts`].
const COUNTERS: [&str; 4] = [
    metrics::KAFKA_REQUESTS,
    metrics::KAFKA_SENT_BYTES,
    metrics::KAFKA_RECEIVED_BYTES,
    metrics::KAFKA_REQUEST_ERRORS,
];

type BrokerCounts = [u64; 4];

/// Metrics of one client. The client owns them, so that its gauges become 0 when it ends.
#[derive(Default)]
pub(super) struct ClientMetrics {
    gauges: JobGauges,
    /// The counts of the last statistics, by broker. librdkafka's own sums fall when it drops a broker.
    counted: Mutex<HashMap<String, BrokerCounts>>,
}

impl ClientMetrics {
    /// Updates the metrics. The label `client` is the client's name, such as `geoclaim#consumer-1`.
    pub(super) fn export(&self, statistics: &Statistics) {
        let client = || statistics.name.clone();
        let set_gauge = |name: &'static str, value: f64| {
            let labels = vec![Label::new("client", client())];
            self.gauges.set((name, labels), value, f64::max);
        };

        let brokers = &statistics.brokers;
        for (name, added) in COUNTERS.into_iter().zip(self.added_counts(brokers)) {
            counter!(name, "client" => client()).increment(added);
        }
        set_gauge(metrics::KAFKA_QUEUED_RECORDS, statistics.msg_cnt as f64);

        // The list also has the bootstrap addresses, whose node id is -1.
        let connected = brokers
            .values()
            .filter(|broker| broker.nodeid >= 0 && broker.state == "UP");
        set_gauge(metrics::KAFKA_CONNECTED_BROKERS, connected.count() as f64);
        let longest_us = brokers
            .values()
            .filter_map(|broker| Some(broker.rtt.as_ref()?.p99))
            .max()
            .unwrap_or(0);
        set_gauge(metrics::KAFKA_ROUND_TRIP, longest_us as f64 / 1e6);
    }

    /// Returns what all brokers have counted since the last call.
    fn added_counts(&self, brokers: &HashMap<String, Broker>) -> BrokerCounts {
        let mut counted = self.counted.lock();
        let earlier = std::mem::take(&mut *counted);
        let mut added = BrokerCounts::default();

        for (name, broker) in brokers {
            // A broker of the cluster keeps its counts when its address, and so its name, changes.
            let key = if broker.source == "learned" {
                broker.nodeid.to_string()
            } else {
                name.clone()
            };
            let errors = broker.txerrs + broker.rxerrs + broker.req_timeouts;
            let counts = [broker.tx, broker.txbytes, broker.rxbytes, errors];
            let before = earlier.get(&key).copied().unwrap_or_default();
            for ((sum, count), before) in added.iter_mut().zip(counts).zip(before) {
                // A broker that was dropped and added again counts from 0.
                *sum += count.checked_sub(before).unwrap_or(count);
            }
            counted.insert(key, counts);
        }
        added
    }
}

/// Updates the lag of the assigned partitions of a topic. `done` has the next offset after the
/// finished records of each partition, or `None` if none has finished so far.
///
/// The lag in the statistics is unknown before the first commit, and ignores commits in
/// transactions. Returns the values, which count until they are dropped. So the lag of a lost
/// partition becomes 0 when the next values replace these.
pub(super) fn export_lag(
    statistics: &Statistics,
    topic: &str,
    done: &[(i32, Option<i64>)],
) -> JobGauges {
    let gauges = JobGauges::default();
    let Some(topic_statistics) = statistics.topics.get(topic) else {
        return gauges;
    };

    for (number, done) in done {
        let Some(partition) = topic_statistics.partitions.get(number) else {
            continue;
        };
        let next = done.unwrap_or(partition.committed_offset.max(partition.lo_offset));
        // Negative offsets are unknown.
        if partition.ls_offset < 0 || next < 0 {
            continue;
        }

        // `ls_offset` is the last stable offset, at which a reader of committed records stops.
        let lag = (partition.ls_offset - next).max(0);
        let labels = vec![
            Label::new("topic", topic.to_owned()),
            Label::new("partition", number.to_string()),
        ];
        gauges.set((metrics::LAG, labels), lag as f64, f64::max);
    }
    gauges
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a broker of the statistics that has got this number of requests.
    fn broker(name: &str, source: &str, requests: u64) -> (String, Broker) {
        let broker = Broker {
            source: source.to_owned(),
            tx: requests,
            ..Broker::default()
        };
        (name.to_owned(), broker)
    }

    #[test]
    fn requests_are_counted_once_while_brokers_come_go_and_move() {
        let metrics = ClientMetrics::default();
        let requests = |brokers: &[(String, Broker)]| {
            metrics.added_counts(&brokers.iter().cloned().collect())[0]
        };

        let both = [
            broker("a/bootstrap", "configured", 100),
            broker("a/0", "learned", 5),
        ];
        assert_eq!(requests(&both), 105);
        assert_eq!(
            requests(&[broker("a/0", "learned", 8)]),
            3,
            "the bootstrap address is dropped"
        );
        assert_eq!(
            requests(&[broker("b/0", "learned", 9)]),
            1,
            "the broker has moved"
        );
        assert_eq!(
            requests(&[broker("b/0", "learned", 2)]),
            2,
            "the broker is added anew"
        );
    }
}
