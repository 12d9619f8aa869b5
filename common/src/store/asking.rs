//! Repeats a request while the web server of a store is busy.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use reqwest::{RequestBuilder, Response};

use super::read::RETRY_TIMEOUT;
use crate::{
    Message,
    clock::Stopwatch,
    fault::{RetrySettings, pause},
    web::response::{is_busy, wait_of},
};

/// Number of retries while the server has never responded.
const RETRIES: u32 = 3;

/// Maximum total time for one request if the server sends `Retry-After`.
const LONGEST_WAIT: Duration = Duration::from_secs(300);

/// Sends the requests to one server, and retries them.
#[derive(Debug, Default)]
pub(super) struct Asking {
    has_responded: AtomicBool,
}

impl Asking {
    pub(super) fn has_responded(&self) -> bool {
        self.has_responded.load(Relaxed)
    }

    /// Sends a request until the response is no temporary failure, or the time for retries is over.
    pub(super) async fn send(
        &self,
        request: impl Fn() -> RequestBuilder,
    ) -> reqwest::Result<Response> {
        let settings = RetrySettings::default();
        let started = Stopwatch::start();
        let mut failures = 0;
        loop {
            let response = request().send().await;
            if response.is_ok() {
                self.has_responded.store(true, Relaxed);
            }

            let retry_after = response
                .as_ref()
                .ok()
                .and_then(|response| wait_of(response.headers()));
            let is_final = match (&response, retry_after) {
                (Ok(response), _) if !is_busy(response.status()) => true,
                // The URL is probably wrong.
                (Err(_), _) if failures == RETRIES && !self.has_responded() => true,
                (_, Some(wait)) if !wait.is_zero() => {
                    started.elapsed().saturating_add(wait) > LONGEST_WAIT
                }
                _ => started.elapsed() > RETRY_TIMEOUT,
            };
            if is_final {
                return response;
            }

            drop(response);
            failures += 1;
            let wait = retry_after.unwrap_or_else(|| pause(failures.min(6), &settings));
            tokio::time::sleep(wait.max(settings.first_pause / 2)).await;
        }
    }
}

/// Returns why geoclaim gives up, if the last response of a busy server still asks for a pause.
pub(super) fn dismissal_of(response: &Response) -> Option<Message> {
    let wait = wait_of(response.headers())?;
    if !is_busy(response.status()) || wait.is_zero() {
        return None;
    }
    Some(message!(
        "the server answers {}, and asks to wait {} s more; hint: try again then",
        response.status().as_u16(),
        wait.as_secs()
    ))
}
