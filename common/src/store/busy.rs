//! Waits for a store that asks its clients to slow down.
//!
//! S3 answers with status 503 while it scales. Cloud Storage answers with 429 after more than one write
//! per second to a name.

use std::{error::Error, time::Duration};

use super::{
    cause::{ClientText, StoreCause, source_of},
    fault::explained,
};
use crate::{Fault, clock::Stopwatch, telemetry};

/// Time for which a request is repeated.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);

/// Sends a request, and repeats it for five minutes while the store is busy. Returns any other error
/// at once, such as that of a store that cannot be reached.
pub(crate) async fn outlast_busy<T, E: Error + 'static, F: Future<Output = Result<T, E>>>(
    mut request: impl FnMut() -> F,
) -> Result<T, E> {
    let waiting = Stopwatch::start();
    let mut failures = 0;
    loop {
        let fault = match request().await {
            Err(error)
                if waiting.elapsed() < RETRY_TIMEOUT
                    && StoreCause::of(&error) == StoreCause::Busy =>
            {
                source_of::<Fault>(&error).cloned().unwrap_or_else(|| {
                    Fault::unavailable(explained(
                        &ClientText::of(&error),
                        super::fault::STORE_AUTHORITIES,
                    ))
                })
            }
            result => return result,
        };
        failures += 1;
        telemetry::back_off("use the store", &fault, failures).await;
    }
}
