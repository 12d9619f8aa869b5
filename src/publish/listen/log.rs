//! The log of refused requests. However many there are, it has a bounded rate of lines.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use geoclaim_common::{columns::PRIVATE_IDS, telemetry::metrics::PUBLISHED};

use super::{refusal::RequestRefusal, request::RequestedEvent};

const TARGET: &str = "geoclaim::stream::publish::listen";

/// Time between two summaries.
const PERIOD: Duration = Duration::from_secs(4);

/// Number of failed requests of a period that get a warning of their own. The same holds for rejected ones.
const WARNINGS: u64 = 10;

/// Numbers of the refusals in this period. They are apart, so that a wrong caller cannot hide an outage.
#[derive(Default)]
pub(super) struct RefusalLog {
    failed: AtomicU64,
    rejected: AtomicU64,
}

impl RefusalLog {
    /// Logs an event that has not reached the feed, and counts it in the metric.
    pub(super) fn report(&self, refusal: &RequestRefusal, event: Option<&RequestedEvent>) {
        let (outcome, _) = self.count_of(refusal.status.is_server_error());
        metrics::counter!(PUBLISHED, "outcome" => outcome).increment(1);
        self.log(refusal, event);
    }

    pub(super) fn log(&self, refusal: &RequestRefusal, event: Option<&RequestedEvent>) {
        let (_, count) = self.count_of(refusal.status.is_server_error());
        let status = refusal.status.as_u16();
        let detail = &refusal.detail;
        let event = event.filter(|_| !detail.contains(PRIVATE_IDS));
        let feature_id = event.map(|event| &event.feature_id);
        let event_id = event.and_then(|event| event.metadata.id.as_ref());
        if count.fetch_add(1, Ordering::Relaxed) < WARNINGS {
            tracing::warn!(target: TARGET, status, feature_id, event_id, "{detail}");
        } else {
            tracing::info!(target: TARGET, status, feature_id, event_id, "{detail}");
        }
    }

    /// Never returns.
    pub(super) async fn summarise_regularly(&self) {
        loop {
            tokio::time::sleep(PERIOD).await;
            self.summarise();
        }
    }

    /// Ends a period, and logs how many of its refusals have got no warning.
    pub(super) fn summarise(&self) {
        for (outcome, count) in [self.count_of(true), self.count_of(false)] {
            let requests = count.swap(0, Ordering::Relaxed).saturating_sub(WARNINGS);
            if requests > 0 {
                tracing::warn!(target: TARGET, outcome, requests, "further requests were refused; -v logs each");
            }
        }
    }

    fn count_of(&self, has_failed: bool) -> (&'static str, &AtomicU64) {
        if has_failed {
            ("failed", &self.failed)
        } else {
            ("rejected", &self.rejected)
        }
    }
}
