//! Posts to a web service, and turns its answer into a kind of fault. It repeats no request.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use reqwest::{
    StatusCode,
    header::{CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue},
};
use url::Url;

use super::{
    asking::{RequestFailure, is_this_machine, login_for, wait_of},
    cause::ClientText,
    http::any_web_client,
};
use crate::{Fault, FaultKind, clock::Stopwatch};

/// Longest `Retry-After` that is honoured.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// Longest wait for the end of a pause. An earlier call fails without a request, so that a long pause
/// appears in the log, and holds up neither a rebalance nor a shutdown.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// A URL that takes POST requests.
///
/// Errors name only its origin, and quote no answer. A path or a query can be a secret, and an answer
/// can repeat one.
pub struct WebReceiver {
    client: reqwest::Client,
    url: Url,
    login: Option<(String, String)>,
    headers: HeaderMap,
    timeout: Duration,
    clock: Stopwatch,
    /// End of the pause that the service has asked for, by that clock, and the fault of that answer.
    pause: Mutex<Option<(Duration, Fault)>>,
}

impl WebReceiver {
    /// Makes the client. Each header is a line `NAME: VALUE`, and replaces an earlier one of its name.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] for a wrong header, timeout or file of certificates.
    pub fn new(url: Url, headers: &[String], timeout: Duration) -> Result<Self, Fault> {
        if timeout.is_zero() {
            return Err(Fault::configuration(
                "cannot use a timeout of 0 for the sink: no request could succeed; hint: give a longer one",
            ));
        }

        let mut parsed = HeaderMap::new();
        for line in headers {
            let (name, value) = parse_header(line)?;
            parsed.insert(name, value);
        }

        // A proxy would see the secrets, and pass the request on to its own machine.
        let client = any_web_client(url.scheme() == "https", |builder| {
            if is_this_machine(&url) {
                builder.no_proxy()
            } else {
                builder
            }
        })?;
        Ok(Self {
            client,
            login: if url.authority().contains('@') {
                None
            } else {
                login_for(&url)
            },
            url,
            headers: parsed,
            timeout,
            clock: Stopwatch::start(),
            pause: Mutex::default(),
        })
    }

    /// Sends one request with these further headers, unless the service has asked for a pause.
    ///
    /// # Errors
    /// Returns an error unless the answer is 2xx. Its kind says whether to retry, to reject or to stop.
    pub async fn post(&self, headers: Vec<(&str, String)>, body: Bytes) -> Result<(), Fault> {
        self.await_pause().await?;

        let body_bytes = body.len();
        let mut request = self.client.post(self.url.clone()).timeout(self.timeout);
        if let Some((user, password)) = &self.login {
            request = request.basic_auth(user, Some(password));
        }
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let mut answer = request
            .headers(self.headers.clone())
            // Some servers demand the length of an empty body, too.
            .header(CONTENT_LENGTH, body_bytes)
            .body(body)
            .send()
            .await
            .map_err(|error| self.unanswered(error))?;

        // A connection is kept only if its answer was read to the end.
        while let Ok(Some(_)) = answer.chunk().await {}
        let status = answer.status();
        if status.is_success() {
            return Ok(());
        }

        let (kind, advice) = consequence_of(status, body_bytes);
        let fault = self.fault(kind, &format!("it answers {status}{advice}"));
        if kind == FaultKind::Unavailable
            && let Some(wait) = wait_of(answer.headers())
        {
            let end = self.clock.elapsed() + wait.min(LONGEST_PAUSE);
            let mut pause = self.pause.lock();
            if pause.as_ref().is_none_or(|(earlier, _)| *earlier < end) {
                let wish = format!("it has asked to wait {} s", wait.as_secs());
                *pause = Some((end, fault.clone().adding(&wish)));
            }
        }
        Err(fault)
    }

    /// Returns once no pause holds. Another answer can lengthen it meanwhile.
    async fn await_pause(&self) -> Result<(), Fault> {
        let latest = self.clock.elapsed() + LONGEST_WAIT;
        loop {
            let pause = self.pause.lock().clone();
            let now = self.clock.elapsed();
            match pause {
                Some((end, fault)) if end > latest => return Err(fault),
                Some((end, _)) if end > now => tokio::time::sleep(end - now).await,
                _ => return Ok(()),
            }
        }
    }

    fn unanswered(&self, error: reqwest::Error) -> Fault {
        if error.is_timeout() && !error.is_connect() {
            let cause = format!(
                "it has not answered within the timeout of {:?}",
                self.timeout
            );
            return self.fault(FaultKind::Unavailable, &cause);
        }
        if error.is_connect() && ClientText::of(&error).says(&["InvalidContentType"]) {
            let cause = "it answers without TLS; hint: check the port, or use http://";
            return self.fault(FaultKind::Configuration, cause);
        }

        let failure = RequestFailure::of(error, true);
        let kind = if failure.is_lasting {
            FaultKind::Configuration
        } else {
            FaultKind::Unavailable
        };
        self.fault(kind, &failure.explanation)
    }

    fn fault(&self, kind: FaultKind, cause: &str) -> Fault {
        let origin = self.url.origin().ascii_serialization();
        Fault::new(kind, format!("cannot post to {origin}: {cause}"))
    }
}

/// Returns the kind of fault for a status other than 2xx, and the end of its message.
fn consequence_of(status: StatusCode, body_bytes: usize) -> (FaultKind, String) {
    let stop = |hint| (FaultKind::Configuration, format!("; hint: {hint}"));
    match status.as_u16() {
        400 | 422 => (FaultKind::Rejected, String::new()),
        413 => (
            FaultKind::Rejected,
            format!(
                " to a body of {body_bytes} bytes; hint: the service or a proxy before it may limit the size, so raise that limit"
            ),
        ),
        408 | 429 | 500..=599 => (FaultKind::Unavailable, String::new()),
        300..=399 => stop("give the final URL as the sink, because no redirect is followed"),
        401 | 403 | 407 => stop("check the credentials, such as the header Authorization"),
        _ => stop(
            "check the URL of the sink, and that the service answers a POST with 2xx, also for the removal of a feature that it lacks",
        ),
    }
}

/// Parses `NAME: VALUE`. An error does not quote the line, which can be a secret.
fn parse_header(line: &str) -> Result<(HeaderName, HeaderValue), Fault> {
    let (name, value) = line.split_once(':').unwrap_or_default();
    let (Ok(name), Ok(mut value)) = (
        HeaderName::try_from(name.trim()),
        HeaderValue::try_from(value.trim()),
    ) else {
        return Err(Fault::configuration(
            "cannot use a header of the sink: it is invalid, and not shown because it can be a secret; hint: write each as NAME: VALUE, on one line",
        ));
    };

    let reserved = ["ce-", "content-", "transfer-encoding"];
    if reserved
        .iter()
        .any(|start| name.as_str().starts_with(start))
    {
        return Err(Fault::configuration(format!(
            "cannot use the header {name}: it describes the event or its body; hint: remove it"
        )));
    }
    value.set_sensitive(true);
    Ok((name, value))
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

    #[test]
    fn a_value_keeps_its_colons_and_is_hidden() {
        let (name, value) = parse_header(" X-Key : a:b \r").unwrap();
        assert_eq!(name, "x-key");
        assert_eq!(value, "a:b");
        assert!(value.is_sensitive());
    }
}
