//! The end of a job waits for its requests in doubt, because the next job knows nothing of them.

use std::time::Duration;

use geoclaim_consumer::sink::HandlerCalls;

const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until no request is in doubt.
pub(super) async fn wait_out(calls: &HandlerCalls) {
    while !calls.features_in_doubt().is_empty() {
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}
