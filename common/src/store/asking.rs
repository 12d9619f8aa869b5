//! Repeats a request while the web server of a store is busy, and reads the headers of answers.
//! `patience.rs` has the waits for an input.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use reqwest::{
    RequestBuilder, Response, StatusCode,
    header::{self, HeaderMap, HeaderName},
};
use url::Url;

use super::{
    cause::{ClientText, StoreCause},
    fault::{NO_COMMON_TLS, NO_PROXY_LOGIN, explained},
    read::PATIENCE,
};
use crate::{
    Clock as _, Timestamp,
    clock::{Stopwatch, SystemClock},
    fault::{RetrySettings, pause},
};

/// Number of times that a request is repeated while the server has never answered.
const RETRIES: u32 = 3;

/// Maximum time for one request if the server asks for the pauses.
const LONGEST_WAIT: Duration = Duration::from_secs(300);

/// The requests to one server.
#[derive(Debug, Default)]
pub(super) struct Asking {
    has_answered: AtomicBool,
}

impl Asking {
    pub(super) fn has_answered(&self) -> bool {
        self.has_answered.load(Relaxed)
    }

    /// Sends a request until the server gives an answer that is no passing failure.
    pub(super) async fn send(
        &self,
        request: impl Fn() -> RequestBuilder,
    ) -> reqwest::Result<Response> {
        let settings = RetrySettings::default();
        let started = Stopwatch::start();
        let mut failures = 0;
        loop {
            let answer = request().send().await;
            if answer.is_ok() {
                self.has_answered.store(true, Relaxed);
            }
            let wanted = answer.as_ref().ok().and_then(|it| wait_of(it.headers()));
            let is_final = match (&answer, wanted) {
                (Ok(answer), _) if !is_busy(answer.status()) => true,
                // The address is probably wrong.
                (Err(_), _) if failures == RETRIES && !self.has_answered() => true,
                (_, Some(wait)) if !wait.is_zero() => {
                    started.elapsed().saturating_add(wait) > LONGEST_WAIT
                }
                _ => started.elapsed() > PATIENCE,
            };
            if is_final {
                return answer;
            }
            drop(answer);
            failures += 1;
            let wait = wanted.unwrap_or_else(|| pause(failures.min(6), &settings));
            tokio::time::sleep(wait.max(settings.first_pause / 2)).await;
        }
    }
}

pub(super) fn is_busy(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 506..)
}

/// Returns why geoclaim gives up, if the last answer of a busy server still asks for a pause.
pub(super) fn dismissal_of(answer: &Response) -> Option<String> {
    let wait = wait_of(answer.headers()).filter(|it| is_busy(answer.status()) && !it.is_zero())?;
    Some(format!(
        "the server answers {}, and asks to wait {} s more; hint: try again then",
        answer.status().as_u16(),
        wait.as_secs()
    ))
}

pub(super) fn is_this_machine(url: &Url) -> bool {
    matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
}

/// Returns the user and the password for an address, if nobody can read them on their way.
pub(super) fn login_for(url: &Url) -> Option<(String, String)> {
    let host = url.host_str().unwrap_or_default();
    let is_private = url.scheme() == "https" || is_this_machine(url);
    super::netrc::login(host).filter(|_| is_private)
}

/// Returns why no password helps, if a server or a proxy takes only kinds of login that geoclaim lacks.
pub(super) fn unknown_login(answer: &Response) -> Option<String> {
    let (name, who, advice) = match answer.status() {
        StatusCode::UNAUTHORIZED => (
            header::WWW_AUTHENTICATE,
            "it",
            "download the data with a browser or with curl --anyauth, or ask for a token",
        ),
        StatusCode::PROXY_AUTHENTICATION_REQUIRED => (
            header::PROXY_AUTHENTICATE,
            "the proxy",
            "run a local proxy that logs in for you, such as Px or Cntlm, and name that in HTTP_PROXY and HTTPS_PROXY",
        ),
        _ => return None,
    };
    let lines = answer.headers().get_all(name).iter();
    let offers = lines
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','));
    let schemes = Vec::from_iter(offers.filter_map(|offer| offer.split_whitespace().next()));
    let is_offered = |name: &&str| {
        schemes
            .iter()
            .any(|scheme| scheme.eq_ignore_ascii_case(name))
    };
    let unknown = ["Negotiate", "NTLM", "Kerberos", "Digest"].into_iter();
    let unknown = Vec::from_iter(unknown.filter(is_offered));
    if unknown.is_empty() || is_offered(&"Basic") {
        return None;
    }
    Some(format!(
        "{who} wants a login by {}, and geoclaim has only Basic; hint: {advice}",
        unknown.join(" or ")
    ))
}

/// Failure of a request, or of its answer.
pub(super) struct RequestFailure {
    pub(super) cause: StoreCause,
    /// Whether the certificate or the ciphers of the server are refused, or the login at a proxy.
    pub(super) is_lasting: bool,
    /// The cause for people, and what to do.
    pub(super) explanation: String,
}

impl RequestFailure {
    pub(super) fn of(error: reqwest::Error, has_answered: bool) -> Self {
        let has_begun = !error.is_connect() && !error.is_timeout();
        let text = ClientText::of(&error.without_url());
        let mut cause = StoreCause::Other;
        let explanation = if !has_begun {
            explained(&text).replace("AWS_CA_BUNDLE", "SSL_CERT_FILE")
        } else if has_answered {
            cause = StoreCause::BrokenAnswer;
            "the answer has broken off; hint: check the network, the server and any proxy before it"
                .to_owned()
        } else {
            let words = &text.whole;
            format!("{words}; hint: check the port, and whether the address begins with https://")
        };
        Self {
            cause,
            is_lasting: text.says(&["certificate", NO_PROXY_LOGIN]) || text.says(&NO_COMMON_TLS),
            explanation,
        }
    }
}

pub(super) fn header_of(answer: &Response, name: HeaderName) -> Option<&str> {
    answer.headers().get(name)?.to_str().ok()
}

/// The compressions of HTTP.
const ENCODINGS: [&str; 6] = ["br", "compress", "deflate", "gzip", "x-gzip", "zstd"];

/// Returns the encoding of an answer. Some servers also name a charset, or `aws-chunked`, which they have undone.
pub(super) fn encoding_of(answer: &Response) -> String {
    let all = header_of(answer, header::CONTENT_ENCODING)
        .unwrap_or_default()
        .to_lowercase();
    let applied = all.split(',').map(str::trim);
    let applied = Vec::from_iter(applied.filter(|it| ENCODINGS.contains(it)));
    if applied.is_empty() {
        return "identity".to_owned();
    }
    applied.join(", ")
}

/// Returns the time in a header.
pub(super) fn time_of(headers: &HeaderMap, name: HeaderName) -> Option<Timestamp> {
    let text = headers.get(name)?.to_str().ok()?;
    let time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text);
    Some(Timestamp::from_millis(time.ok()?.as_millisecond()))
}

/// Returns the pause that `Retry-After` asks for. A date counts by the clock of the server.
pub(super) fn wait_of(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let now = time_of(headers, header::DATE).unwrap_or_else(|| SystemClock.now());
    Some(time_of(headers, header::RETRY_AFTER)?.since(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_a_number_of_seconds_or_a_date_of_the_server() {
        let seconds = |text: &str| {
            let mut headers = HeaderMap::new();
            let date = "Sun, 06 Nov 1994 08:49:37 GMT";
            headers.insert(header::DATE, date.parse().unwrap());
            headers.insert(header::RETRY_AFTER, text.parse().unwrap());
            wait_of(&headers).map(|it| it.as_secs())
        };
        assert_eq!(seconds("7"), Some(7));
        assert_eq!(seconds("Sun, 06 Nov 1994 08:50:07 GMT"), Some(30));
        assert_eq!(seconds("Sun, 06 Nov 1994 08:00:00 GMT"), Some(0));
        assert_eq!(seconds("soon"), None);
    }
}
