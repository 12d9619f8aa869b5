//! Request with a long body, which ends with a timeout only if it makes no progress.

use std::{io, pin::pin, time::Duration};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::BodyExt as _;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse};
use reqwest::header::CONTENT_LENGTH;
use tokio::{sync::watch, time::timeout};

use super::{cause::source_of, pace::SILENCE};

/// Length of the pieces in which a body is sent, in bytes.
pub(super) const PIECE_BYTES: usize = 64 << 10;

/// Bytes that count as sent can still wait in buffers of the system or of a proxy. So the timeout
/// grows by the time that up to this many bytes need at [`DRAINED_BYTES_PER_SECOND`].
const BUFFERED_BYTES: u64 = 2 << 20;
const DRAINED_BYTES_PER_SECOND: u64 = 32 << 10;

/// Maximum length of the response, in bytes.
const RESPONSE_BYTES: usize = 16 << 20;

/// Sends a request with a client that has no read timeout.
pub(super) async fn send(
    client: &reqwest::Client,
    request: HttpRequest,
) -> Result<HttpResponse, HttpError> {
    let (mut head, body) = request.into_parts();
    head.headers
        .insert(CONTENT_LENGTH, body.content_length().into());

    let (progress, mut sent_bytes) = watch::channel(0_u64);
    // The first sender keeps the channel open after the body has been sent.
    let body_progress = progress.clone();
    // The body is sent in small pieces, so that each piece shows progress.
    let pieces = body
        .into_data_stream()
        .map_ok(|mut bytes| {
            stream::iter(std::iter::from_fn(move || {
                let length = bytes.len().min(PIECE_BYTES);
                (length > 0).then(|| Ok::<_, HttpError>(bytes.split_to(length)))
            }))
        })
        .try_flatten()
        .inspect_ok(move |piece| {
            body_progress.send_modify(|sent_bytes| *sent_bytes += piece.len() as u64);
        });
    let request = client
        .request(head.method, head.uri.to_string())
        .headers(head.headers)
        .body(reqwest::Body::wrap_stream(pieces));

    let mut sending = pin!(request.send());
    let response = loop {
        // Bytes that count as sent can still wait in buffers, so the timeout allows for them.
        let buffered_bytes = BUFFERED_BYTES.min(*sent_bytes.borrow_and_update());
        let allowed = SILENCE + Duration::from_secs(buffered_bytes / DRAINED_BYTES_PER_SECOND);
        tokio::select! {
            response = &mut sending => break response.map_err(failed)?,
            changed = timeout(allowed, sent_bytes.changed()) => {
                drop(changed.map_err(|_| timed_out())?);
            }
        }
    };
    timeout(SILENCE, read_response(response))
        .await
        .map_err(|_| timed_out())?
}

/// Reads a response into memory. A body that exceeds [`RESPONSE_BYTES`] is cut off.
async fn read_response(mut response: reqwest::Response) -> Result<HttpResponse, HttpError> {
    let headers = std::mem::take(response.headers_mut());
    let status = response.status();

    let mut body = Vec::new();
    let mut pieces = response.bytes_stream();
    while let Some(piece) = pieces.next().await
        && body.len() < RESPONSE_BYTES
    {
        body.extend_from_slice(&piece.map_err(failed)?);
    }

    let mut buffered = HttpResponse::new(body.into());
    *buffered.status_mut() = status;
    *buffered.headers_mut() = headers;
    Ok(buffered)
}

fn timed_out() -> HttpError {
    HttpError::new(
        HttpErrorKind::Timeout,
        io::Error::other("operation timed out"),
    )
}

/// Returns the error with the kind that tells `object_store` whether it may repeat the request.
fn failed(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() {
        HttpErrorKind::Unknown
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else if source_of::<io::Error>(&error).is_some() {
        HttpErrorKind::Interrupted
    } else {
        HttpErrorKind::Request
    };
    HttpError::new(kind, error.without_url())
}
