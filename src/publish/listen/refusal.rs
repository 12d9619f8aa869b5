//! The answers other than 204, as problem details (RFC 9457).

use std::time::Duration;

use bytes::Bytes;
use geoclaim_common::ToMessage;
use http_body_util::Full;
use hyper::{
    Response, StatusCode,
    header::{
        ACCEPT_ENCODING, ALLOW, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER,
        WWW_AUTHENTICATE,
    },
};

/// Reason why a request has not been confirmed.
#[derive(Debug)]
pub(super) struct RequestRefusal {
    pub(super) status: StatusCode,
    pub(super) detail: String,
    /// Whether the id of the event repeats a withheld value, so that no log may have it.
    pub(super) has_private_id: bool,
    /// Header with the methods or the compressions that are accepted, if the request has another one.
    allowed: Option<(HeaderName, &'static str)>,
}

impl RequestRefusal {
    pub(super) fn new(status: StatusCode, detail: impl ToMessage) -> Self {
        Self {
            status,
            detail: detail.to_message().sentence(),
            has_private_id: false,
            allowed: None,
        }
    }

    pub(super) fn bad_request(detail: impl ToMessage) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }

    pub(super) fn unavailable(detail: impl ToMessage) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }

    pub(super) fn too_slow(timeout: Duration) -> Self {
        let detail = message!(
            "cannot receive the body: it has not arrived within {timeout:?}; hint: repeat the request, or raise the timeout of the listener"
        );
        Self::new(StatusCode::REQUEST_TIMEOUT, detail)
    }

    pub(super) fn wrong_method(allowed: &'static str) -> Self {
        let detail = message!("cannot use the method for this path; hint: use one of {allowed}");
        Self {
            allowed: Some((ALLOW, allowed)),
            ..Self::new(StatusCode::METHOD_NOT_ALLOWED, detail)
        }
    }

    pub(super) fn wrong_encoding() -> Self {
        let detail = message!(
            "cannot read the body: it has another compression than gzip; hint: send it with gzip, or uncompressed"
        );
        Self {
            allowed: Some((ACCEPT_ENCODING, "gzip")),
            ..Self::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail)
        }
    }

    pub(super) fn response(&self) -> Response<Full<Bytes>> {
        let problem = serde_json::json!({
            "title": self.status.canonical_reason(),
            "status": self.status.as_u16(),
            "detail": self.detail,
        });
        let mut response = Response::new(format!("{problem}\n").into());
        *response.status_mut() = self.status;

        let mut add = |name, value| {
            let value = HeaderValue::from_static(value);
            response.headers_mut().insert(name, value);
        };
        add(CONTENT_TYPE, "application/problem+json");
        match (self.status, self.allowed.clone()) {
            // Our sink pauses all its calls for this time, and most of them may not need what is away.
            (StatusCode::SERVICE_UNAVAILABLE, _) => add(RETRY_AFTER, "1"),
            (StatusCode::UNAUTHORIZED, _) => add(WWW_AUTHENTICATE, "Bearer"),
            (_, Some((name, value))) => add(name, value),
            _ => {}
        }
        response
    }
}
