//! The end of a job waits for its requests in doubt, because the next job knows nothing of them.

use std::time::Duration;

use geoclaim_common::clock::Stopwatch;
use geoclaim_consumer::sink::HandlerCalls;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time after which the log says what the job waits for.
const SILENT_TIME: Duration = Duration::from_secs(3);

/// Waits until no request is in doubt.
pub(super) async fn wait_out(calls: &HandlerCalls) {
    let mut waiting = Some(Stopwatch::start());
    while !calls.features_in_doubt().is_empty() {
        if waiting
            .take_if(|waiting| waiting.elapsed() > SILENT_TIME)
            .is_some()
        {
            tracing::warn!(
                "waiting for requests that may still run; after a kill, one of them could undo a later change"
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
