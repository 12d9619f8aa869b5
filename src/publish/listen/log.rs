//! The log of refused requests. However many there are, it has a bounded rate of lines.

use std::time::Duration;

use geoclaim_common::telemetry::{LogLimit, metrics::PUBLISHED};

use super::{refusal::RequestRefusal, request::RequestedEvent};

/// Time between two summaries.
const PERIOD: Duration = Duration::from_secs(4);

/// Number of failed requests of a period that get a warning of their own. The same holds for rejected ones.
const WARNINGS: u64 = 10;

/// Limits of the two kinds of refusals. They are apart, so that a wrong caller cannot hide an outage.
#[derive(Default)]
pub(super) struct RefusalLog {
    failed: LogLimit<WARNINGS>,
    rejected: LogLimit<WARNINGS>,
}

impl RefusalLog {
    /// Logs an event that has not reached the feed, and counts it in the metric.
    pub(super) fn report(&self, refusal: &RequestRefusal, event: Option<&RequestedEvent>) {
        let (outcome, _) = self.limit_of(refusal.status.is_server_error());
        metrics::counter!(PUBLISHED, "outcome" => outcome).increment(1);
        self.log(refusal, event);
    }

    pub(super) fn log(&self, refusal: &RequestRefusal, event: Option<&RequestedEvent>) {
        let (_, limit) = self.limit_of(refusal.status.is_server_error());
        let status = refusal.status.as_u16();
        let detail = &refusal.detail;
        let event = if refusal.has_private_id { None } else { event };
        let feature_id = event.map(|event| &event.feature_id);
        let event_id = event.and_then(|event| event.metadata.id.as_ref());
        // Only a summary ends the period.
        if limit.allows(Duration::MAX) {
            tracing::warn!(status, feature_id, event_id, "{detail}");
        } else {
            tracing::info!(status, feature_id, event_id, "{detail}");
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
        for (outcome, limit) in [self.limit_of(true), self.limit_of(false)] {
            let requests = limit.end_period();
            if requests > 0 {
                tracing::warn!(
                    outcome,
                    requests,
                    "further requests were refused; -v logs each"
                );
            }
        }
    }

    fn limit_of(&self, has_failed: bool) -> (&'static str, &LogLimit<WARNINGS>) {
        if has_failed {
            ("failed", &self.failed)
        } else {
            ("rejected", &self.rejected)
        }
    }
}
