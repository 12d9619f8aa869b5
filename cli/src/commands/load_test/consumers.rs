//! Consumers of a load test: child processes that run `geoclaim consume`.

use std::{
    io::{Read as _, Seek as _, Write as _},
    net::TcpStream,
    process::{Child, Stdio},
    time::Duration,
};

#[cfg(feature = "kafka")]
use geoclaim::kafka::KafkaSettings;
use geoclaim::{Fault, topics::blocking};
#[cfg(feature = "kafka")]
use geoclaim_common::kafka::group_state;
use geoclaim_common::{
    clock::Stopwatch,
    platform::{self, terminate, usage},
    telemetry::metrics,
};
use serde::Serialize;
use serde_json::Value;

use super::{LoadTestArgs, copies::TestedCopy};
use crate::failure::Failure;

/// Maximum time until all consumers have joined their group.
pub(super) const LONGEST_START: Duration = Duration::from_secs(60);

/// Maximum time until a consumer ends after SIGTERM. It waits up to 15 seconds for the events in
/// flight.
const LONGEST_END: Duration = Duration::from_secs(40);

/// Time after which the metrics of a consumer have the latest statistics of its Kafka client.
const STATISTICS: Duration = Duration::from_millis(5_500);

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Downloads, CPU time and memory of the consumers.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct ConsumerUse {
    /// Bytes that the consumers fetched from the store.
    pub(super) bytes_fetched: u64,
    /// Bytes of stored bodies that they did not need.
    pub(super) bytes_not_fetched: u64,
    /// CPU time of all consumers, in seconds.
    pub(super) consumer_cpu_seconds: f64,
    /// Largest memory of a consumer, in bytes.
    pub(super) consumer_peak_bytes: u64,
}

impl ConsumerUse {
    pub(super) fn of(processes: &[ProcessUse]) -> Self {
        let mut total = Self::default();
        for process in processes {
            total.bytes_fetched += process.store_bytes;
            total.bytes_not_fetched += process.bytes_not_fetched;
            total.consumer_cpu_seconds += process.cpu_seconds;
            total.consumer_peak_bytes = total.consumer_peak_bytes.max(process.peak_bytes);
        }
        total
    }
}

/// Downloads, CPU time and memory of one consumer.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct ProcessUse {
    /// Bytes that its Kafka clients have received; `None` if they were not counted.
    pub(super) broker_bytes: Option<u64>,
    pub(super) store_bytes: u64,
    bytes_not_fetched: u64,
    pub(super) cpu_seconds: f64,
    peak_bytes: u64,
}

/// Running consumers. Dropping this value kills them.
#[derive(Default)]
pub(super) struct Consumers(Vec<ConsumerProcess>);

struct ConsumerProcess {
    child: Child,
    errors: std::fs::File,
}

impl Consumers {
    /// Starts the consumers of a copy.
    pub(super) fn start(&mut self, args: &LoadTestArgs, copy: &TestedCopy) -> Result<(), Failure> {
        for _ in 0..args.consumers {
            self.0.push(ConsumerProcess::start(args, copy)?);
        }
        Ok(())
    }

    /// Waits until a group has its members.
    #[cfg(feature = "kafka")]
    pub(super) async fn join(
        &mut self,
        kafka: &KafkaSettings,
        group: &str,
        members: u16,
        longest: Duration,
    ) -> Result<(), Fault> {
        let waiting = Stopwatch::start();
        while !self.0.is_empty() && waiting.elapsed() < longest {
            self.check()?;
            let kafka = kafka.clone();
            let group = group.to_owned();
            // The broker may not know yet which of its nodes coordinates the group.
            let state = blocking(move || group_state(&kafka, &group))
                .await
                .ok()
                .flatten();
            if state.is_some_and(|state| !state.is_rebalancing && state.members >= members.into()) {
                break;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns an error if a consumer has ended.
    fn check(&mut self) -> Result<(), Fault> {
        match self.0.iter_mut().find_map(ConsumerProcess::end) {
            Some(why) => Err(Fault::unavailable(message!(
                "cannot continue the test: a consumer has ended: {why}"
            ))),
            None => Ok(()),
        }
    }

    /// Waits until a consumer ends unexpectedly, and returns the error.
    pub(super) async fn failed(&mut self) -> Fault {
        loop {
            if let Err(fault) = self.check() {
                return fault;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Stops the consumers and reads their reports. With `counts_broker`, reads their metrics first.
    pub(super) async fn stop(mut self, counts_broker: bool) -> Vec<ProcessUse> {
        if counts_broker {
            tokio::time::sleep(STATISTICS).await;
        }

        let mut usages = Vec::new();
        for consumer in &mut self.0 {
            let id = consumer.child.id();
            usages.push(ProcessUse {
                broker_bytes: if counts_broker {
                    consumer.broker_bytes()
                } else {
                    None
                },
                cpu_seconds: usage::cpu_seconds(id).unwrap_or(0.0),
                peak_bytes: usage::peak_bytes(id).unwrap_or(0),
                ..ProcessUse::default()
            });
            terminate(id);
        }

        let waiting = Stopwatch::start();
        while waiting.elapsed() < LONGEST_END {
            if self.0.iter_mut().all(ConsumerProcess::has_ended) {
                break;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }

        for (consumer, used) in self.0.iter_mut().zip(&mut usages) {
            // Does nothing if it has ended. Otherwise, reading its report would wait for it.
            let _ = consumer.child.kill();
            let report = consumer.report().unwrap_or_default();
            used.store_bytes = report["bytes_fetched"].as_u64().unwrap_or(0);
            used.bytes_not_fetched = report["bytes_not_fetched"].as_u64().unwrap_or(0);
        }
        usages
    }
}

impl ConsumerProcess {
    fn start(args: &LoadTestArgs, copy: &TestedCopy) -> Result<Self, Failure> {
        let cannot_start = |error: std::io::Error| {
            Failure::wrong(message!("cannot start a consumer for the test: {error}"))
        };
        let errors = tempfile::tempfile().map_err(cannot_start)?;

        let mut command = crate::invocation::command().map_err(cannot_start)?;
        command
            .args(["consume", "--report", "json", "--status", "0"])
            // With a name of its own, it may add its rows beside those of an earlier test.
            .arg(format!("--group={}", copy.group))
            .arg(format!("--consumer={}", copy.group))
            .arg(format!("--aoi={}", copy.aoi))
            .args(args.regions.is_some().then_some("--metrics=127.0.0.1:0"))
            .env("GEOCLAIM_SINK", &copy.sink)
            .env_remove("GEOCLAIM_METRICS")
            // All settings come from the options of the test.
            .envs([
                ("GEOCLAIM_CONFIG", platform::NULL_DEVICE),
                ("GEOCLAIM_ENV_FILE", platform::NULL_DEVICE),
            ])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors.try_clone().map_err(cannot_start)?);

        for (name, value) in args.connection.environment() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        if let Some(topic) = &copy.topic {
            command.env("GEOCLAIM_TOPIC", topic);
        }
        if let Some(topic) = args.dead_letters.given() {
            command.env("GEOCLAIM_DEAD_LETTER_TOPIC", topic);
        }

        // Ctrl-C in the terminal stops the test, which then stops its consumers.
        platform::supervise(&mut command);
        let child = command.spawn().map_err(cannot_start)?;
        Ok(Self { child, errors })
    }

    /// Reads from the metrics how many bytes the Kafka clients have received.
    fn broker_bytes(&self) -> Option<u64> {
        let mut log = vec![0; self.errors.metadata().ok()?.len().min(4_096) as usize];
        platform::read_at(&self.errors, &mut log, 0).ok()?;
        let log = String::from_utf8_lossy(&log);
        let (_, url) = log.split_once("metrics are at http://")?;

        let mut server = TcpStream::connect(url.split_once('/')?.0).ok()?;
        server.set_read_timeout(Some(LONGEST_END)).ok()?;
        let request = b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n";
        server.write_all(request).ok()?;
        let page = std::io::read_to_string(server).ok()?;

        page.lines()
            .filter(|line| line.starts_with(metrics::KAFKA_RECEIVED_BYTES))
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
            .reduce(|sum, count| sum + count)
    }

    fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns the last line of the log if the consumer has ended.
    fn end(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok()??;
        let mut log = String::new();
        let _ = self.errors.rewind();
        let _ = self.errors.read_to_string(&mut log);
        let last = log.lines().rfind(|line| !line.is_empty());
        Some(last.map_or_else(|| status.to_string(), str::to_owned))
    }

    /// Returns the report of a consumer that has ended.
    fn report(&mut self) -> Option<Value> {
        let mut text = String::new();
        self.child.stdout.take()?.read_to_string(&mut text).ok()?;
        serde_json::from_str(text.lines().last()?).ok()
    }
}

impl Drop for ConsumerProcess {
    fn drop(&mut self) {
        // Does nothing if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
