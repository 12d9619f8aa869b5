//! Download of an object from a URL. Records of other systems can refer to their data by a URL.

use bytes::Bytes;
use object_store::path::Path;
#[cfg(feature = "cloud")]
use reqwest::{Response, header::HeaderValue};

#[cfg(feature = "cloud")]
use super::pace::{DownloadPace, SILENCE};
use super::{open_existing, read};
use crate::{Fault, FaultKind};

/// Downloads an object from `s3://`, `gs://`, `az://`, `file://`, `https://` or `http://`.
///
/// The caller must first check that the URL points to an allowed location. HTTP redirects are not
/// followed.
///
/// # Errors
/// [`FaultKind::Missing`] if there is no object. [`FaultKind::TooLarge`] if it has more than
/// `max_bytes`. Returns the other errors of the store.
pub async fn download(url: &str, max_bytes: u64) -> Result<Bytes, Fault> {
    // The query can have a signature, so no message contains it.
    let shown_url = url.split('?').next().unwrap_or_default();
    let Some((scheme, rest)) = url.split_once("://") else {
        return Err(Fault::configuration(message!(
            "cannot download {shown_url}: it is no URL"
        )));
    };

    if matches!(scheme, "http" | "https") {
        #[cfg(feature = "cloud")]
        return {
            let pace = DownloadPace::default();
            let download = over_http(url, shown_url, max_bytes, &pace);
            pace.watch(shown_url, SILENCE, download).await
        };
        #[cfg(not(feature = "cloud"))]
        return Err(Fault::configuration(message!(
            "cannot download over HTTP: the client is not compiled in; hint: enable the feature aws, gcp or azure"
        )));
    }

    // The path of a local file starts after an empty host.
    let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
    let base = match scheme {
        "file" => "file:///".to_owned(),
        _ => format!("{scheme}://{bucket}"),
    };

    let path = Path::from_url_path(key).map_err(|error| {
        Fault::malformed(message!(
            "cannot download {shown_url}: invalid path: {error}"
        ))
    })?;
    read(&open_existing(&base)?, &path, max_bytes)
        .await?
        .ok_or_else(|| missing(shown_url))
}

fn missing(shown_url: &str) -> Fault {
    let detail = message!("cannot download {shown_url}: it does not exist");
    Fault::new(FaultKind::Missing, detail)
}

#[cfg(feature = "cloud")]
async fn over_http(
    url: &str,
    shown_url: &str,
    max_bytes: u64,
    pace: &DownloadPace,
) -> Result<Bytes, Fault> {
    let broken = |error: reqwest::Error| unavailable(shown_url, error.without_url());
    let client = crate::web::client::client(false)?;
    let accepted = "application/geo+json, application/json";
    let request = || client.get(url).header("accept", accepted);
    let mut response = request().send().await.map_err(broken)?;
    check_status(response.status().as_u16(), shown_url)?;

    let version = version_of(&response).cloned();
    let mut bytes = Vec::new();
    let mut resumed_at = 0;
    loop {
        let piece = match (response.chunk().await, &version) {
            (Ok(Some(piece)), _) => piece,
            (Ok(None), _) => return Ok(bytes.into()),
            // The download is resumed as long as each attempt gets further.
            (Err(error), Some(version)) if bytes.len() > resumed_at => {
                resumed_at = bytes.len();
                let resumed = request()
                    .header("range", format!("bytes={resumed_at}-"))
                    .header("if-range", version)
                    .send()
                    .await;
                response = match resumed {
                    Ok(rest) if continues(&rest, version, resumed_at) => rest,
                    _ => return Err(broken(error)),
                };
                continue;
            }
            (Err(error), _) => return Err(broken(error)),
        };

        pace.add(&piece);
        bytes.extend_from_slice(&piece);
        if bytes.len() as u64 > max_bytes {
            let detail =
                message!("cannot download {shown_url}: it has more than {max_bytes} bytes");
            return Err(Fault::new(FaultKind::TooLarge, detail));
        }
    }
}

#[cfg(feature = "cloud")]
fn unavailable(shown_url: &str, cause: impl std::fmt::Display) -> Fault {
    Fault::unavailable(message!("cannot download {shown_url}: {cause}"))
}

/// Fails unless the status is 200. The kind of the fault says whether a retry can help.
#[cfg(feature = "cloud")]
fn check_status(status: u16, shown_url: &str) -> Result<(), Fault> {
    match status {
        200 => Ok(()),
        404 | 410 => Err(missing(shown_url)),
        401 | 403 => Err(Fault::configuration(message!(
            "cannot download {shown_url}: the server denies access (status {status})"
        ))),
        300..=499 if !matches!(status, 408 | 425 | 429) => Err(Fault::malformed(message!(
            "cannot download {shown_url}: the server answers with status {status}"
        ))),
        _ => Err(unavailable(
            shown_url,
            format_args!("the server answers with status {status}"),
        )),
    }
}

#[cfg(feature = "cloud")]
fn version_of(response: &Response) -> Option<&HeaderValue> {
    let headers = response.headers();
    headers.get("etag").or(headers.get("last-modified"))
}

/// Returns whether a response has the rest of this version of the object, from `offset` on.
#[cfg(feature = "cloud")]
fn continues(response: &Response, version: &HeaderValue, offset: usize) -> bool {
    let expected_start = format!("bytes {offset}-");
    let range = response.headers().get("content-range");
    response.status() == 206
        && version_of(response).is_none_or(|current| current == version)
        && range.is_some_and(|range| range.as_bytes().starts_with(expected_start.as_bytes()))
}

#[cfg(all(test, feature = "cloud"))]
mod tests {
    use super::*;

    #[test]
    fn the_status_decides_whether_a_download_is_retried() {
        assert!(check_status(200, "https://a.test/x").is_ok());
        for (status, kind) in [
            (410, FaultKind::Missing),
            (403, FaultKind::Configuration),
            (302, FaultKind::Malformed),
            (400, FaultKind::Malformed),
            (425, FaultKind::Unavailable),
            (429, FaultKind::Unavailable),
            (503, FaultKind::Unavailable),
        ] {
            let fault = check_status(status, "https://a.test/x").unwrap_err();
            assert_eq!(fault.kind, kind, "{status}");
        }
    }
}
