//! Client of the HTTP sink. It posts to a web service, and turns the response into a kind of fault.
//! It retries no request.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use reqwest::{
    StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap},
};
use url::Url;

use super::{
    client::any_web_client,
    failure::RequestFailure,
    netrc::{is_this_machine, login_for},
    response::wait_of,
    user_headers::UserHeaders,
};
use crate::{
    Fault, FaultKind, Message, Setting, ToMessage, clock::Stopwatch, store::cause::ClientText,
};

/// Longest `Retry-After` that is honoured.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// Longest wait for the end of a pause. If more of the pause remains, a call fails without a
/// request. So a long pause appears in the log, and holds up neither a rebalance nor a shutdown.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// Servers and proxies answer 400 to these mistakes, before the service sees a request.
const SETTINGS_FOR_400: &str = "the service has accepted no request yet, so check that it allows the host name of the URL, that it wants no client certificate, and that the port is not one for https://";

/// A request that has not succeeded.
#[derive(Debug)]
pub struct PostFailure {
    /// The cause.
    pub fault: Fault,
    /// Whether the service can have got the request, and can work on it until the timeout is over.
    pub may_still_run: bool,
}

/// A URL that takes POST requests.
///
/// Errors name only its origin, and quote no response. A path or a query can be a secret, and a response
/// can repeat one.
pub struct WebReceiver {
    client: reqwest::Client,
    url: Url,
    login: Option<(String, String)>,
    headers: UserHeaders,
    timeout: Duration,
    outlasts_refusals: bool,
    /// Whether the service has answered 2xx.
    has_worked: AtomicBool,
    clock: Stopwatch,
    /// End of the pause that the service has asked for, by `clock`, and the fault of that response.
    pause: Mutex<Option<(Duration, Fault)>>,
}

impl WebReceiver {
    /// Makes the client.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] for a wrong timeout or file of certificates.
    pub fn new(url: Url, headers: UserHeaders, timeout: Duration) -> Result<Self, Fault> {
        if timeout.is_zero() {
            return Err(Fault::configuration(message!(
                "cannot use a timeout of 0 for the sink: no request could succeed; hint: give a longer one"
            )));
        }

        // A proxy would see the secrets, and pass the request on to its own machine.
        let client = any_web_client(url.scheme() == "https", |builder| {
            if is_this_machine(&url) {
                builder.no_proxy()
            } else {
                builder
            }
        })?;
        let has_login_in_url = url.authority().contains('@');
        let login = if has_login_in_url {
            None
        } else {
            login_for(&url)
        };

        Ok(Self {
            client,
            login,
            url,
            headers,
            timeout,
            outlasts_refusals: false,
            has_worked: AtomicBool::new(false),
            clock: Stopwatch::start(),
            pause: Mutex::default(),
        })
    }

    /// Treats a refusal as an outage, for a job without an end, if the settings are probably right:
    /// after the first 2xx, or if the file of headers has changed since the request.
    #[must_use]
    pub fn outlasting_refusals(mut self) -> Self {
        self.outlasts_refusals = true;
        self
    }

    /// Returns the time within which the service must finish or abandon a request.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Sends one request with these further headers. The caller [awaits a pause](Self::await_pause) first.
    ///
    /// # Errors
    /// Returns an error unless the response is 2xx. Its kind says whether to retry, to reject or to stop.
    pub async fn post(&self, headers: Vec<(&str, String)>, body: Bytes) -> Result<(), PostFailure> {
        let user_headers = self.headers.current();
        let Err(mut failure) = self.send(headers, user_headers.clone(), body).await else {
            self.has_worked.store(true, Ordering::Relaxed);
            return Ok(());
        };

        if failure.fault.kind == FaultKind::Configuration && self.outlasts_refusals {
            if let Err(fault) = self.headers.reload() {
                failure.fault = failure.fault.adding(fault.message.without_settings());
            }
            if self.has_worked() || self.headers.current() != user_headers {
                failure.fault.kind = FaultKind::Unavailable;
            }
        }
        Err(failure)
    }

    fn has_worked(&self) -> bool {
        self.has_worked.load(Ordering::Relaxed)
    }

    /// Posts one request. Any status other than 2xx is a failure, which says whether the service
    /// may still be working on the request.
    async fn send(
        &self,
        headers: Vec<(&str, String)>,
        mut user_headers: HeaderMap,
        body: Bytes,
    ) -> Result<(), PostFailure> {
        // Fastify refuses an empty body that claims to be JSON.
        if body.is_empty() {
            user_headers.remove(CONTENT_TYPE);
        }

        let body_bytes = body.len();
        let started = Stopwatch::start();
        let mut request = self.client.post(self.url.clone()).timeout(self.timeout);
        if let Some((user, password)) = &self.login {
            request = request.basic_auth(user, Some(password));
        }
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let mut response = request
            .headers(user_headers)
            // Some servers demand the length of an empty body, too.
            .header(CONTENT_LENGTH, body_bytes)
            .body(body)
            .send()
            .await
            .map_err(|error| self.unanswered(error, started))?;

        // A connection is kept only if its response was read to the end.
        while let Ok(Some(_)) = response.chunk().await {}
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }

        let (kind, advice) = consequence_of(status, body_bytes);
        let mut fault = self.fault(kind, message!("it answers {status}{advice}"));
        if status == StatusCode::BAD_REQUEST && !self.has_worked() {
            fault = fault.advising(SETTINGS_FOR_400).about(Setting::Sink);
        }
        if kind == FaultKind::Unavailable
            && let Some(wait) = wait_of(response.headers())
        {
            self.extend_pause(wait, &fault);
        }

        // With these, a proxy says that it has lost track of the request.
        let may_still_run = matches!(status.as_u16(), 502 | 504);
        Err(PostFailure {
            fault,
            may_still_run,
        })
    }

    /// Notes a `Retry-After`, unless a known pause ends later.
    fn extend_pause(&self, wait: Duration, fault: &Fault) {
        let end = self.clock.elapsed() + wait.min(LONGEST_PAUSE);
        let mut pause = self.pause.lock();
        if pause.as_ref().is_none_or(|(known_end, _)| *known_end < end) {
            let reason = format!("it has asked to wait {} s", wait.as_secs());
            *pause = Some((end, fault.clone().adding(&reason)));
        }
    }

    /// Waits for the end of the pause that the service has asked for. Another response can lengthen it
    /// meanwhile.
    ///
    /// # Errors
    /// Returns the fault of that response if the pause lasts for more than a few seconds.
    pub async fn await_pause(&self) -> Result<(), Fault> {
        let deadline = self.clock.elapsed() + LONGEST_WAIT;
        loop {
            let pause = self.pause.lock().clone();
            let now = self.clock.elapsed();
            match pause {
                Some((end, fault)) if end > deadline => return Err(fault),
                Some((end, _)) if end > now => tokio::time::sleep(end - now).await,
                _ => return Ok(()),
            }
        }
    }

    /// The system also reports a broken connection as a timeout, so only the time tells the two apart.
    fn unanswered(&self, error: reqwest::Error, started: Stopwatch) -> PostFailure {
        let was_connected = !error.is_connect();
        if was_connected && started.elapsed() >= self.timeout {
            let cause = format!(
                "it has not answered within the timeout of {:?}",
                self.timeout
            );
            return PostFailure {
                fault: self.fault(FaultKind::Unavailable, &cause),
                may_still_run: false,
            };
        }
        PostFailure {
            fault: self.explain(error),
            may_still_run: was_connected,
        }
    }

    /// Converts an error of the HTTP client to a fault, with advice for the usual problems of TLS.
    fn explain(&self, error: reqwest::Error) -> Fault {
        let text = ClientText::of(&error);
        if error.is_connect() && text.says(&["InvalidContentType"]) {
            let cause = message!("it answers without TLS; hint: check the port, or use http://");
            return self.fault(FaultKind::Configuration, cause);
        }

        // With TLS 1.3, the server refuses a client only after the connection is made, and its alert can get lost.
        let may_be_handshake = !error.is_connect() || text.says(&["alert", "handshake", "reset"]);
        let failure = RequestFailure::of(error, true);
        let kind = if failure.is_lasting {
            FaultKind::Configuration
        } else {
            FaultKind::Unavailable
        };
        let fault = self.fault(kind, &failure.explanation);
        if may_be_handshake && self.url.scheme() == "https" && !self.has_worked() {
            return fault.advising(
                "if the server wants a client certificate, post to a local proxy that has one",
            );
        }
        fault
    }

    fn fault(&self, kind: FaultKind, cause: impl ToMessage) -> Fault {
        let origin = self.url.origin().ascii_serialization();
        Fault::new(kind, message!("cannot post to {origin}: {cause}"))
    }
}

/// Returns the kind of fault for a status other than 2xx, and the end of its message.
fn consequence_of(status: StatusCode, body_bytes: usize) -> (FaultKind, Message) {
    let stop = |hint: &str| (FaultKind::Configuration, message!("; hint: {hint}"));
    match status.as_u16() {
        400 | 422 => (FaultKind::Rejected, Message::default()),
        413 => (
            FaultKind::Rejected,
            message!(
                " to a body of {body_bytes} bytes; hint: the service or a proxy before it may limit the size, so raise that limit"
            ),
        ),
        408 | 429 | 500..=599 => (FaultKind::Unavailable, Message::default()),
        300..=399 => stop("give the final URL as the sink, because no redirect is followed"),
        401 | 403 | 407 => stop("check the credentials, such as the header Authorization"),
        415 => stop(
            "let the service accept application/geo+json, or give the sink the header Content-Type: application/json",
        ),
        _ => stop(
            "check the URL of the sink, and that the service answers a POST with 2xx, also for the removal of a feature that it lacks",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_three_statuses_cost_a_change() {
        let statuses_of = |kind| {
            (300..1_000)
                .filter(|code| consequence_of(StatusCode::from_u16(*code).unwrap(), 0).0 == kind)
                .collect::<Vec<u16>>()
        };
        assert_eq!(statuses_of(FaultKind::Rejected), [400, 413, 422]);

        let retried: Vec<u16> = [408, 429].into_iter().chain(500..600).collect();
        assert_eq!(statuses_of(FaultKind::Unavailable), retried);
    }
}
