//! Reads the status and the headers of a response.

use std::time::Duration;

use reqwest::{
    Response, StatusCode,
    header::{self, HeaderMap, HeaderName},
};

use crate::{Clock as _, Message, Timestamp, clock::SystemClock};

/// Returns whether a status names a temporary failure, so that a retry can succeed.
pub(crate) fn is_busy(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504 | 506..)
}

/// Returns why no password helps, if a server or a proxy offers only authentication schemes that
/// geoclaim lacks.
pub(crate) fn unknown_login(response: &Response) -> Option<Message> {
    let (challenge_header, challenger, advice) = match response.status() {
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

    let offered_schemes: Vec<&str> = response
        .headers()
        .get_all(challenge_header)
        .iter()
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','))
        .filter_map(|challenge| challenge.split_whitespace().next())
        .collect();
    let is_offered = |scheme: &str| {
        offered_schemes
            .iter()
            .any(|offered| offered.eq_ignore_ascii_case(scheme))
    };
    let unknown: Vec<&str> = ["Negotiate", "NTLM", "Kerberos", "Digest"]
        .into_iter()
        .filter(|scheme| is_offered(scheme))
        .collect();
    if unknown.is_empty() || is_offered("Basic") {
        return None;
    }

    Some(message!(
        "{challenger} wants a login by {}, and geoclaim has only Basic; hint: {advice}",
        unknown.join(" or ")
    ))
}

pub(crate) fn header_of(response: &Response, name: HeaderName) -> Option<&str> {
    response.headers().get(name)?.to_str().ok()
}

/// The content codings of HTTP that compress.
const ENCODINGS: [&str; 6] = ["br", "compress", "deflate", "gzip", "x-gzip", "zstd"];

/// Returns the compression of a response, or `identity`. Some servers also list a charset, or
/// `aws-chunked`, which they have already decoded.
pub(crate) fn encoding_of(response: &Response) -> String {
    let listed = header_of(response, header::CONTENT_ENCODING)
        .unwrap_or_default()
        .to_lowercase();
    let applied: Vec<&str> = listed
        .split(',')
        .map(str::trim)
        .filter(|encoding| ENCODINGS.contains(encoding))
        .collect();
    if applied.is_empty() {
        return "identity".to_owned();
    }
    applied.join(", ")
}

/// Returns the time in a header.
pub(crate) fn time_of(headers: &HeaderMap, name: HeaderName) -> Option<Timestamp> {
    let text = headers.get(name)?.to_str().ok()?;
    let time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text);
    Some(Timestamp::from_millis(time.ok()?.as_millisecond()))
}

/// Returns the pause that `Retry-After` asks for. A date is compared with the clock of the server.
pub(crate) fn wait_of(headers: &HeaderMap) -> Option<Duration> {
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

    fn wait_seconds(retry_after: &str) -> Option<u64> {
        let mut headers = HeaderMap::new();
        let date = "Sun, 06 Nov 1994 08:49:37 GMT";
        headers.insert(header::DATE, date.parse().unwrap());
        headers.insert(header::RETRY_AFTER, retry_after.parse().unwrap());
        wait_of(&headers).map(|wait| wait.as_secs())
    }

    #[test]
    fn a_wait_is_a_number_of_seconds_or_a_date_of_the_server() {
        assert_eq!(wait_seconds("7"), Some(7));
        assert_eq!(wait_seconds("Sun, 06 Nov 1994 08:50:07 GMT"), Some(30));
        assert_eq!(wait_seconds("Sun, 06 Nov 1994 08:00:00 GMT"), Some(0));
        assert_eq!(wait_seconds("soon"), None);
    }
}
