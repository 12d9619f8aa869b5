//! A folder of any static web server as a store that can be read.
//!
//! The HTTP store of `object_store` needs a length in each response, and a server that honours `Range`.
//! This one also takes whole, compressed and chunked responses.

use std::{fmt, io::Read as _, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload,
    ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    path::Path,
};
use reqwest::{Response, StatusCode, header};
use url::Url;

use super::{
    Store,
    asking::{Asking, dismissal_of},
    cause::{StoreCause, StoreFailure},
    traffic::{Traffic, unsupported},
};
use crate::{
    Fault, FaultKind, Message, ToMessage, limits,
    web::{
        client::web_client,
        failure::RequestFailure,
        netrc::login_for,
        response::{encoding_of, header_of, unknown_login},
    },
};

type Pieces = BoxStream<'static, Result<Bytes>>;

struct WebStore {
    folder: Url,
    /// Query of the URL, such as a shared access signature of Azure. No message has it.
    token: Option<String>,
    asking: Asking,
    client: reqwest::Client,
    login: Option<(String, String)>,
    traffic: Arc<Traffic>,
}

/// Opens a folder of a web server as a read-only store. The query of the URL is taken as a token,
/// and is sent with each request.
pub(super) fn open(url: &str, traffic: Arc<Traffic>) -> Result<Store, Fault> {
    let cannot =
        |why: &dyn ToMessage| Fault::configuration(message!("cannot open store URL: {why}"));
    let mut folder = Url::parse(url).map_err(|error| cannot(&error.to_string()))?;
    if !folder.username().is_empty() || folder.password().is_some() {
        return Err(cannot(&message!(
            "it contains credentials; hint: write the password into ~/.netrc"
        )));
    }

    let token = folder.query().map(str::to_owned);
    folder.set_query(None);
    Ok(super::resume::resuming(WebStore {
        login: login_for(&folder),
        client: web_client(folder.scheme() == "https")?,
        asking: Asking::default(),
        folder,
        token,
        traffic,
    }))
}

fn failed(kind: FaultKind, detail: impl ToMessage) -> Error {
    failed_with_cause(StoreCause::Other, Fault::new(kind, detail))
}

fn failed_with_cause(cause: StoreCause, fault: Fault) -> Error {
    Error::Generic {
        store: "web",
        source: StoreFailure { fault, cause }.into(),
    }
}

fn wrong_bytes(path: &Path) -> Error {
    let detail = message!(
        "cannot read {path}: the server gives other bytes than those requested; hint: check the file"
    );
    failed(FaultKind::Truncated, detail)
}

/// Converts the error of a request, or of its response.
fn broken(url: &Url, error: reqwest::Error, has_responded: bool) -> Error {
    let failure = RequestFailure::of(error, has_responded);
    let detail = message!("cannot read {url}: {}", failure.explanation);
    failed_with_cause(failure.cause, Fault::unavailable(detail))
}

impl WebStore {
    fn url_of(&self, path: &Path) -> Url {
        let mut url = self.folder.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path.parts());
        }
        url
    }

    /// Sends a request for an object, and retries it while the server is busy.
    async fn send(&self, path: &Path, options: &GetOptions) -> reqwest::Result<Response> {
        let mut url = self.url_of(path);
        url.set_query(self.token.as_deref());

        let request = || {
            let mut request = self
                .client
                .get(url.clone())
                .header(header::ACCEPT_ENCODING, "identity");
            if let Some((user, password)) = &self.login {
                request = request.basic_auth(user, Some(password));
            }
            if let Some(range) = &options.range {
                request = request.header(header::RANGE, range.to_string());
            }
            // A name of 64 characters or more has a digest, so its file never changes. Any other
            // file must not come from a cache.
            if path.filename().is_some_and(|name| name.len() < 64) {
                request = request.header(header::CACHE_CONTROL, "no-cache");
            }
            self.traffic.add_request();
            request
        };
        self.asking.send(request).await
    }

    /// Returns a response with the status 200 or 206.
    async fn ask(&self, path: &Path, options: &GetOptions) -> Result<Response> {
        let url = self.url_of(path);
        let response = self
            .send(path, options)
            .await
            .map_err(|error| broken(&url, error, self.asking.has_responded()))?;

        if let Some(cause) = dismissal_of(&response) {
            // Not `StoreCause::Busy`, for which the request would be repeated too early.
            let detail = message!("cannot read {url}: {cause}");
            return Err(failed(FaultKind::Unavailable, detail));
        }

        let status = response.status();
        if let Some(cause) = unknown_login(&response) {
            let detail = message!("cannot read {url}: the server answers {status}: {cause}");
            return Err(failed(FaultKind::Configuration, detail));
        }

        let (kind, advice) = match status.as_u16() {
            200 | 206 => return Ok(response),
            status => self.explain_status(status),
        };
        let target = header_of(&response, header::LOCATION)
            .and_then(|location| location.split('?').next())
            .map(|location| format!(" to {location:.200}"))
            .unwrap_or_default();
        let detail = message!("cannot read {url}: the server answers {status}{target}{advice}");
        let cause = StoreCause::of_status(status.as_u16());
        Err(failed_with_cause(cause, Fault::new(kind, detail)))
    }

    /// Returns the kind of fault for a status without the data, and the end of its message.
    fn explain_status(&self, status: u16) -> (FaultKind, Message) {
        match status {
            404 | 410 => (FaultKind::Missing, message!("; hint: check the URL")),
            416 => (
                FaultKind::Truncated,
                message!("; the file is too short; hint: restore it"),
            ),
            400 if self.folder.scheme() == "http" => (
                FaultKind::Unavailable,
                message!("; hint: check the server, and whether its address begins with https://"),
            ),
            401 | 403 if self.token.is_some() => (
                FaultKind::Configuration,
                message!(
                    "; hint: check that the token in the address has not expired, and that it covers the whole folder"
                ),
            ),
            407 => (
                FaultKind::Configuration,
                message!(
                    "; the proxy refuses the user or the password; hint: correct them in HTTP_PROXY, as in http://USER:PASSWORD@HOST:PORT"
                ),
            ),
            401 if self.login.is_some() => (
                FaultKind::Configuration,
                message!(
                    "; it refuses the user or the password; hint: correct them in ~/.netrc, or in the file that NETRC names"
                ),
            ),
            401 => (
                FaultKind::Configuration,
                message!(
                    "; hint: use HTTPS, and write the user and the password for this host into ~/.netrc"
                ),
            ),
            403 => (
                FaultKind::Configuration,
                message!("; hint: check that the file exists, and that you may read it"),
            ),
            300..=399 => (
                FaultKind::Configuration,
                message!(
                    "; redirects are not followed; hint: if it leads to no login page, use the new address"
                ),
            ),
            _ => (FaultKind::Unavailable, message!("; hint: check the server")),
        }
    }
}

/// Reads `bytes FIRST-LAST/SIZE`.
fn content_range(text: &str) -> Option<(Range<u64>, u64)> {
    let (range, size) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let first: u64 = first.parse().ok()?;
    let end = last.parse::<u64>().ok()?.checked_add(1)?;
    let size = size.parse().ok()?;
    (first < end).then_some((first..end, size))
}

/// Reads a response whose length is unknown, and decompresses it.
async fn read_unframed(mut pieces: Pieces, encoding: &str, path: &Path) -> Result<Bytes> {
    let cannot = |kind, why: &dyn fmt::Display| {
        failed(
            kind,
            message!("cannot read {path}: {why}; hint: check the server"),
        )
    };
    let too_long = || {
        cannot(
            FaultKind::TooLarge,
            &"the answer has no length, and is too long",
        )
    };

    let mut bytes = Vec::new();
    while let Some(piece) = pieces.try_next().await? {
        bytes.extend_from_slice(&piece);
        if bytes.len() as u64 > limits::BODY_BYTES {
            return Err(too_long());
        }
    }

    match encoding {
        "identity" => return Ok(bytes.into()),
        "gzip" | "x-gzip" => {}
        // A server can mistake the extension of a compressed body for its encoding.
        "zstd" if path.extension() == Some("zst") => return Ok(bytes.into()),
        other => {
            return Err(cannot(
                FaultKind::Malformed,
                &format_args!("its encoding {other:.20} is unknown"),
            ));
        }
    }

    let mut plain = Vec::new();
    let mut decoder = flate2::read::MultiGzDecoder::new(&*bytes).take(limits::BODY_BYTES + 1);
    match decoder.read_to_end(&mut plain) {
        Ok(length) if length as u64 > limits::BODY_BYTES => Err(too_long()),
        Ok(_) => Ok(plain.into()),
        Err(error) => Err(cannot(FaultKind::Corrupt, &error)),
    }
}

/// Returns a range of an object from pieces that begin at `offset`, and ends the transfer after it.
fn slice_range(pieces: Pieces, offset: u64, range: Range<u64>) -> Pieces {
    let next = move |(mut pieces, offset): (Pieces, u64)| async move {
        if offset >= range.end {
            return Ok(None);
        }
        Ok(pieces.try_next().await?.map(|piece| {
            let end = offset + piece.len() as u64;
            let start_in_piece = (range.start.clamp(offset, end) - offset) as usize;
            let end_in_piece = (range.end.clamp(offset, end) - offset) as usize;
            (piece.slice(start_in_piece..end_in_piece), (pieces, end))
        }))
    };
    stream::try_unfold((pieces, offset), next).boxed()
}

#[async_trait]
impl ObjectStore for WebStore {
    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let response = self.ask(path, &options).await?;
        let e_tag = header_of(&response, header::ETAG).map(str::to_owned);
        let encoding = encoding_of(&response);
        let part = header_of(&response, header::CONTENT_RANGE).and_then(content_range);
        let is_part = response.status() == StatusCode::PARTIAL_CONTENT;
        let length = response.content_length();

        let traffic = Arc::clone(&self.traffic);
        let url = self.url_of(path);
        let mut pieces = response
            .bytes_stream()
            .map_err(move |error| broken(&url, error, true))
            .inspect_ok(move |piece| traffic.add_bytes(piece.len() as u64))
            .boxed();

        let is_plain = encoding == "identity";
        // `sent` is the range that the response has, and `size` the length of the whole file.
        let (sent, size) = if is_part {
            match part {
                Some(part) if is_plain => part,
                _ => return Err(wrong_bytes(path)),
            }
        } else if is_plain && let Some(length) = length {
            (0..length, length)
        } else {
            let whole = read_unframed(pieces, &encoding, path).await?;
            let length = whole.len() as u64;
            pieces = stream::iter([Ok(whole)]).boxed();
            (0..length, length)
        };

        // A server that ignores `Range` sends more than was requested.
        let range = match options.range {
            Some(requested) => requested.as_range(size).map_err(|_| wrong_bytes(path))?,
            None => 0..size,
        };
        if range.start < sent.start || range.end > sent.end {
            return Err(wrong_bytes(path));
        }
        if range != sent {
            pieces = slice_range(pieces, sent.start, range.clone());
        }

        Ok(GetResult {
            payload: GetResultPayload::Stream(pieces),
            meta: ObjectMeta {
                location: path.clone(),
                last_modified: Default::default(),
                size,
                e_tag,
                version: None,
            },
            range,
            attributes: Default::default(),
            extensions: Default::default(),
        })
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> Result<PutResult> {
        Err(unsupported())
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        Err(unsupported())
    }

    fn delete_stream(
        &self,
        _: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        stream::iter([Err(unsupported())]).boxed()
    }

    fn list(&self, _: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        stream::iter([Err(unsupported())]).boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        Err(unsupported())
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(unsupported())
    }
}

impl fmt::Display for WebStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.folder.fmt(f)
    }
}

// Without the password.
impl fmt::Debug for WebStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WebStore({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_content_range_has_at_least_one_byte_and_a_size() {
        assert_eq!(content_range("bytes 2-2/9"), Some((2..3, 9)));
        assert_eq!(content_range("bytes 3-2/9"), None);
        assert_eq!(content_range("bytes 0-2/*"), None);
        assert_eq!(content_range("bytes 0-18446744073709551615/9"), None);
    }
}
