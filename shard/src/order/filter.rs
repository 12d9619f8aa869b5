//! The ordering filter: decides which records the engine passes on, before their bodies are fetched.

use std::sync::atomic::Ordering;

use async_trait::async_trait;
use geoclaim_common::{Fault, stream::LogPosition, telemetry};
use geoclaim_consumer::{Admission, OrderingFilter, SubmittedRecord};

use super::{run::OrderedRun, state::Halt};

#[async_trait]
impl OrderingFilter for OrderedRun {
    fn skips(&self, record: &SubmittedRecord<'_>) -> bool {
        self.state.lock().polled(record)
    }

    fn judge(
        &self,
        record: &SubmittedRecord<'_>,
        original: Option<LogPosition>,
    ) -> Result<Admission, Fault> {
        self.state.lock().judged(record, original)
    }

    fn may_hold(&self, feature_id: &str) -> bool {
        self.state.lock().may_hold(feature_id)
    }

    async fn note_failure(&self, feature_id: &str) {
        let unsaved = self.state.lock().failed(feature_id);
        // On a plain topic, the list shows no gap.
        if self.has_state && self.state.lock().has_admitted(feature_id) {
            let listed_letters = &self.checkpoints.listed_letters;
            listed_letters.fetch_add(1, Ordering::Relaxed);
        }

        let Some(partition) = unsaved else {
            return;
        };
        let mut failures = 0;
        while let Err(fault) = self.save(&[partition]).await
            && self.halt() != Some(Halt::Fenced)
        {
            failures += 1;
            // The text is a released label of a metric.
            telemetry::back_off("note a dead letter", &fault, failures).await;
        }
    }
}
