//! Waits for a store that asks its clients to slow down.
//!
//! S3 answers with status 503 while it scales. Cloud Storage answers with 429 after more than one write
//! per second to a name.

use std::{error::Error, time::Duration};

use super::fault::explained;
use crate::{
    Fault,
    clock::Stopwatch,
    fault::{RetrySettings, pause, with_sources},
    telemetry,
};

/// Time for which a request is repeated.
const PATIENCE: Duration = Duration::from_secs(300);

/// Answers of a busy store, as its client writes them into an error.
const BUSY: [&str; 2] = ["503 Service Unavailable", "429 Too Many Requests"];

/// Sends a request, and repeats it for five minutes while the store is busy. Returns any other error
/// at once, such as that of a store that cannot be reached.
#[doc(hidden)]
pub async fn outlast_busy<T, E: Error, F: Future<Output = Result<T, E>>>(
    mut request: impl FnMut() -> F,
) -> Result<T, E> {
    let (waiting, mut failures) = (Stopwatch::start(), 0);
    loop {
        let text = match request().await {
            Err(error) if waiting.elapsed() < PATIENCE => match with_sources(&error) {
                text if BUSY.iter().any(|status| text.contains(status)) => text,
                _ => return Err(error),
            },
            answer => return answer,
        };
        failures += 1;
        let fault = Fault::unavailable(explained(&text));
        telemetry::retried("use the store", &fault, failures);
        tokio::time::sleep(pause(failures, &RetrySettings::default())).await;
    }
}
