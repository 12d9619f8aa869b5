//! The recorder of the program, for each service that wants the same metrics.

use std::{fmt::Display, thread, time::Duration};

use geoclaim_common::{
    Clock as _, Fault, clock::SystemClock, platform::usage, telemetry::metrics::describe,
};
use metrics::{counter, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

/// Upper bounds of the buckets of geoclaim's histograms, in seconds.
const BUCKETS: &[f64] = &[
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0,
    300.0, 1800.0,
];

/// Interval at which new samples move into their histograms. Without that, they would fill the
/// memory while nobody requests the metrics.
const UPKEEP: Duration = Duration::from_secs(5);

/// The metrics of this process for Prometheus, with all series that geoclaim's dashboard and
/// alerts use.
///
/// They include what the application records with the crate `metrics`. The histograms of the
/// application are summaries, because the buckets of geoclaim suit only durations.
///
/// ```
/// # use geoclaim_shard::PrometheusMetrics;
/// let metrics = PrometheusMetrics::install()?;
/// // Open the jobs. Then answer each request for `/metrics` with this text:
/// let text = metrics.render();
/// # Ok::<(), geoclaim_shard::Fault>(())
/// ```
#[derive(Clone, Debug)]
pub struct PrometheusMetrics(PrometheusHandle);

impl PrometheusMetrics {
    /// Installs the recorder of the process, and starts a thread for its upkeep. Call it before
    /// you open a job, whose counters would otherwise stay unrecorded.
    ///
    /// # Errors
    /// Fails if the process has a recorder already, or cannot start a thread.
    pub fn install() -> Result<Self, Fault> {
        let handle = PrometheusBuilder::new()
            .set_buckets_for_metric(Matcher::Prefix("geoclaim_".to_owned()), BUCKETS)
            .and_then(PrometheusBuilder::install_recorder)
            .map_err(not_installed)?;
        describe();
        // The alerts need it to see what a counter has counted before the first scrape.
        gauge!("process_start_time_seconds").set(SystemClock.now().as_millis() as f64 / 1e3);

        let recorded = handle.clone();
        thread::Builder::new()
            .name("metrics-upkeep".to_owned())
            .spawn(move || {
                loop {
                    thread::sleep(UPKEEP);
                    recorded.run_upkeep();
                }
            })
            .map_err(not_installed)?;
        Ok(Self(handle))
    }

    /// Returns all metrics in the text format of Prometheus. On Linux, they include the memory and
    /// the CPU time of the process, with the names that all Prometheus clients use.
    pub fn render(&self) -> String {
        let own = std::process::id();
        if let Some(bytes) = usage::resident_bytes(own) {
            gauge!("process_resident_memory_bytes").set(bytes as f64);
        }
        if let Some(seconds) = usage::cpu_seconds(own) {
            counter!("process_cpu_seconds_total").absolute(seconds as u64);
        }
        self.0.render()
    }
}

fn not_installed(error: impl Display) -> Fault {
    Fault::configuration(message!("cannot install the recorder of metrics: {error}"))
}
