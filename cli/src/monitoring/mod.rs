//! HTTP endpoint of a running service: metrics for Prometheus, health and readiness.

mod server;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use clap::Args;
use geoclaim::{ConsumeStatus, PrometheusMetrics};
use geoclaim_common::Message;
use tokio::net::TcpListener;

use crate::{failure::Failure, output};

/// Time without a poll after which a consumer counts as stuck. Kafka removes it from its group
/// after the same time.
const LONGEST_POLL: Duration = Duration::from_secs(300);

const VARIABLE: &str = "GEOCLAIM_METRICS";

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct MonitoringArgs {
    /// Serve /metrics, /healthz and /readyz on this port of localhost. With an IP address, such as
    /// 0.0.0.0:9464, other machines can read them [default: off]
    #[arg(long, value_name = "[IP:]PORT", env = VARIABLE, value_parser = address, help_heading = "Logging")]
    metrics: Option<SocketAddr>,
}

/// Parses a port of the loopback address, or an address with a port.
pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    match text
        .strip_prefix("localhost:")
        .unwrap_or(text)
        .parse::<u16>()
    {
        Ok(port) => Ok((IpAddr::V4(Ipv4Addr::LOCALHOST), port).into()),
        Err(_) => text.parse().map_err(|_| {
            "expected a port such as 9464, or an address such as 0.0.0.0:9464".to_owned()
        }),
    }
}

/// State of the service that the probes report.
#[derive(Debug, Default)]
pub(crate) struct Health {
    started: OnceLock<Option<ConsumeStatus>>,
    is_closed: AtomicBool,
}

impl Health {
    /// Declares that the service has started. With Kafka, it is ready once its group has assigned
    /// its partitions.
    pub(crate) fn started(&self, status: ConsumeStatus) {
        let _ = self.started.set(Some(status));
    }

    /// Declares that a service without a consumer has done its work once, or can begin it.
    pub(crate) fn has_worked(&self) {
        let _ = self.started.set(None);
    }

    /// Declares that the service takes no more work.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Returns why the service must be restarted, if it must.
    fn check_alive(&self) -> Result<(), Message> {
        let Some(Some(status)) = self.started.get() else {
            return Ok(());
        };
        match status.since_last_poll() {
            // In a rebalance, the polls wait for the sink. A restart would not end its outage.
            Some(silent) if silent > LONGEST_POLL && status.stalled_for().is_none() => {
                Err(message!("no poll for {} s", silent.as_secs()))
            }
            _ => Ok(()),
        }
    }

    /// Returns why the service does not process events, if so.
    fn check_ready(&self) -> Result<(), Message> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err("stopping".into());
        }
        // The cause stays in the log, because this port has no authentication.
        if let Some(Some(status)) = self.started.get()
            && let Some((time, _, topic)) = status.stall()
        {
            let place = topic
                .map(|topic| format!(" in {topic}"))
                .unwrap_or_default();
            return Err(message!("no progress for {} s{place}", time.as_secs()));
        }

        match self.started.get() {
            None => Err("starting".into()),
            Some(Some(status)) if !status.has_joined() => {
                Err("waiting for the consumer group".into())
            }
            Some(_) => self.check_alive(),
        }
    }
}

impl MonitoringArgs {
    /// Takes a missing address from the variable, for a command whose option does not read it.
    pub(crate) fn or_variable(&self) -> Result<Self, Failure> {
        let (None, Ok(text)) = (self.metrics, std::env::var(VARIABLE)) else {
            return Ok(self.clone());
        };
        let metrics = address(&text)
            .map_err(|cause| Failure::misuse(message!("cannot use {VARIABLE}: {cause}")))?;
        Ok(Self {
            metrics: Some(metrics),
        })
    }

    /// Starts the endpoint, if one is wanted. Call it before the libraries record metrics.
    pub(crate) async fn start(&self) -> Result<Arc<Health>, Failure> {
        let health = Arc::new(Health::default());
        let Some(address) = self.metrics else {
            return Ok(health);
        };

        let listener = TcpListener::bind(address).await.map_err(|error| {
            Failure::misuse(message!(
                "cannot serve metrics at {address}: {error}; hint: choose another port for --metrics"
            ))
        })?;
        let bound = listener.local_addr().unwrap_or(address);
        let recorder = PrometheusMetrics::install()?;
        output::note(&format!("metrics are at http://{bound}/metrics"));
        tokio::spawn(server::serve(listener, recorder, Arc::clone(&health)));
        Ok(health)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_alone_is_on_the_loopback_address() {
        for text in ["9464", "localhost:9464"] {
            assert_eq!(address(text).unwrap().to_string(), "127.0.0.1:9464");
        }
        assert_eq!(address("0.0.0.0:9464").unwrap().to_string(), "0.0.0.0:9464");
        assert!(address("metrics").unwrap_err().contains("expected a port"));
    }
}
