//! Reads an event from the method, the path and the headers of a request.

use geoclaim_common::{Clock as _, Digest, clock::SystemClock, envelope::check_id, limits};
use geoclaim_geometry::geojson::BodyCrs;
use geoclaim_producer::{
    EventMetadata,
    event_time::{read_time, read_version},
    plumbing::trace_headers,
};
use hyper::{
    HeaderMap, Method, StatusCode,
    header::{CONTENT_ENCODING, CONTENT_TYPE},
    http::request::Parts,
};
use percent_encoding::percent_decode;

use super::{body::BodyEncoding, refusal::RequestRefusal};

/// What a request says besides its body.
#[derive(Debug)]
pub(super) struct RequestedEvent {
    pub(super) feature_id: String,
    pub(super) is_deletion: bool,
    pub(super) encoding: BodyEncoding,
    pub(super) metadata: EventMetadata,
}

impl RequestedEvent {
    /// `crs` is that of the listener's settings.
    pub(super) fn of(head: &Parts, crs: BodyCrs) -> Result<Self, RequestRefusal> {
        let (feature_id, is_deletion) = match head.uri.path().strip_prefix("/features") {
            Some("") if head.method == Method::POST => change_of_cloud_event(&head.headers)?,
            Some("") => return Err(RequestRefusal::wrong_method("POST")),
            Some(rest) if let Some(id) = rest.strip_prefix('/') => change_of_path(head, id)?,
            _ => {
                let detail = message!(
                    "cannot find the path; hint: use PUT or DELETE /features/ID, or POST /features"
                );
                return Err(RequestRefusal::new(StatusCode::NOT_FOUND, detail));
            }
        };
        check_id(
            "cannot use the id of the feature: it",
            &feature_id,
            limits::FEATURE_ID_BYTES,
        )
        .map_err(|fault| RequestRefusal::bad_request(fault.message))?;
        check_honoured(&head.headers, crs)?;
        let encoding = if is_deletion {
            BodyEncoding::Plain
        } else {
            encoding_of_json(&head.headers)?
        };

        Ok(Self {
            feature_id,
            is_deletion,
            encoding,
            metadata: metadata_of(&head.headers)?,
        })
    }
}

/// Returns the id of the feature, and whether it is deleted.
fn change_of_path(head: &Parts, id: &str) -> Result<(String, bool), RequestRefusal> {
    if head.method != Method::PUT && head.method != Method::DELETE {
        return Err(RequestRefusal::wrong_method("PUT, DELETE"));
    }
    // The query may be the rest of an id, and the path then names another feature.
    if head.uri.query().is_some() {
        return Err(RequestRefusal::bad_request(message!(
            "cannot use a URL with a query; hint: write a question mark in an id as %3F"
        )));
    }
    // Clients that join URLs add such slashes, and the request would name another feature.
    if id.starts_with('/') || id.ends_with('/') {
        return Err(RequestRefusal::bad_request(message!(
            "cannot use the path: the id in it begins or ends with a slash; hint: remove the slash, or write it as %2F if it belongs to the id"
        )));
    }
    Ok((
        decoded("the path", id.as_bytes())?,
        head.method == Method::DELETE,
    ))
}

/// Does the same for a CloudEvent in the binary mode.
fn change_of_cloud_event(headers: &HeaderMap) -> Result<(String, bool), RequestRefusal> {
    if media_type(headers).starts_with("application/cloudevents") {
        let detail = message!(
            "cannot read a CloudEvent in the structured mode; hint: send it in the binary mode"
        );
        return Err(RequestRefusal::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            detail,
        ));
    }

    let is_deletion = match attribute(headers, "ce-type")?.as_deref() {
        Some("geoclaim.feature.upsert") => false,
        // A feature that has left the sender's areas is gone for the receiver too.
        Some("geoclaim.feature.deleted" | "geoclaim.feature.left") => true,
        _ => {
            return Err(RequestRefusal::bad_request(message!(
                "cannot use the header ce-type: it is missing or unknown; hint: send geoclaim.feature.upsert or geoclaim.feature.deleted"
            )));
        }
    };
    let id = attribute(headers, "ce-subject")?.ok_or_else(|| {
        RequestRefusal::bad_request(message!(
            "cannot find the header ce-subject; hint: send the id of the feature in it"
        ))
    })?;
    Ok((id, is_deletion))
}

/// Ignores `ce-sequence`. Our sink repeats it when a border moves, so that change would lose as a version.
fn metadata_of(headers: &HeaderMap) -> Result<EventMetadata, RequestRefusal> {
    let invalid =
        |name, cause| RequestRefusal::bad_request(format!("cannot use the header {name}: {cause}"));
    let mut metadata = EventMetadata::new();
    if let Some(mut id) = attribute(headers, "ce-id")? {
        // The id of a CloudEvent has no limit, and our sink adds suffixes to one that can have the full length.
        if id.len() > limits::EVENT_ID_BYTES {
            id = Digest::of(id.as_bytes()).to_string();
        }
        metadata = metadata.id(id);
    }
    if let Some(text) = attribute(headers, "ce-version")? {
        let version = read_version(&text, SystemClock.now());
        metadata = metadata.version(version.map_err(|cause| invalid("ce-version", cause))?);
    }
    if let Some(text) = attribute(headers, "ce-time")? {
        metadata =
            metadata.occurred_at(read_time(&text).map_err(|cause| invalid("ce-time", cause))?);
    }
    for (name, value) in headers {
        if let "traceparent" | "tracestate" = name.as_str() {
            let value = value.as_bytes().to_vec().into();
            trace_headers(&mut metadata).push((name.to_string(), Some(value)));
        }
    }

    metadata
        .validate()
        .map_err(|fault| RequestRefusal::bad_request(fault.message))?;
    Ok(metadata)
}

/// Returns the value of a header of CloudEvents.
fn attribute(headers: &HeaderMap, name: &str) -> Result<Option<String>, RequestRefusal> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (Some(value), None) => decoded(name, value.as_bytes()).map(Some),
        (None, _) => Ok(None),
        _ => Err(RequestRefusal::bad_request(message!(
            "cannot use the header {name}: the request has several; hint: send it once"
        ))),
    }
}

fn decoded(what: &str, encoded: &[u8]) -> Result<String, RequestRefusal> {
    let text = percent_decode(encoded).decode_utf8().map_err(|_| {
        RequestRefusal::bad_request(message!(
            "cannot decode {what}: it is not UTF-8; hint: percent-encode its bytes in UTF-8"
        ))
    })?;
    Ok(text.into_owned())
}

/// Refuses a request with a header that the listener cannot honour.
fn check_honoured(headers: &HeaderMap, crs: BodyCrs) -> Result<(), RequestRefusal> {
    let is_projected = matches!(crs, BodyCrs::Epsg(_));
    for (name, value) in headers {
        let name = match name.as_str() {
            "if-match" => "If-Match",
            "if-none-match" => "If-None-Match",
            "if-unmodified-since" => "If-Unmodified-Since",
            "content-range" => "Content-Range",
            // In this header, even EPSG:4326 means another order of the axes than GeoJSON has.
            "content-crs" if is_projected || !value.to_str().is_ok_and(is_crs84) => {
                return Err(RequestRefusal::bad_request(message!(
                    "cannot honour the header Content-Crs: only CRS84 is accepted, at a listener without --crs; hint: leave it out, send longitude or easting first, and name another CRS in the member crs or with --crs"
                )));
            }
            _ => continue,
        };
        return Err(RequestRefusal::bad_request(message!(
            "cannot honour the header {name}: the listener replaces or deletes a whole feature, whatever it was before; hint: leave it out, and order changes with ce-version"
        )));
    }
    Ok(())
}

/// Returns whether a value is one name of CRS84: a URL, a URN or a short form, with or without brackets.
fn is_crs84(value: &str) -> bool {
    let name = value.trim_end_matches(['>', ']']);
    let code = name.rsplit(['/', ':']).next().unwrap_or_default();
    code.eq_ignore_ascii_case("CRS84") && !value.contains(',')
}

/// Returns the encoding of the body. Refuses one that the listener cannot read.
fn encoding_of_json(headers: &HeaderMap) -> Result<BodyEncoding, RequestRefusal> {
    let media_type = media_type(headers);
    // Unless it is told otherwise, curl names the type of a form.
    let is_json = media_type.ends_with("+json")
        || ["", "application/json", "application/x-www-form-urlencoded"].contains(&&*media_type);
    let encodings = headers.get_all(CONTENT_ENCODING).iter();
    let encodings: Vec<_> = encodings.map(|value| value.as_bytes()).collect();
    match &*encodings.join(&b',').to_ascii_lowercase() {
        b"" | b"identity" if is_json => Ok(BodyEncoding::Plain),
        b"gzip" | b"x-gzip" if is_json => Ok(BodyEncoding::Gzip),
        _ if is_json => Err(RequestRefusal::wrong_encoding()),
        _ => Err(RequestRefusal::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            message!(
                "cannot read the body: it has another type than JSON; hint: send GeoJSON with Content-Type: application/geo+json"
            ),
        )),
    }
}

/// Returns the type of the body in lower case, without parameters. It is empty if the request names none.
fn media_type(headers: &HeaderMap) -> String {
    let value = headers.get(CONTENT_TYPE).map(|value| value.as_bytes());
    let text = String::from_utf8_lossy(value.unwrap_or_default());
    let media_type = text.split(';').next().unwrap_or_default();
    media_type.trim().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(line: &str, headers: &[(&str, &str)]) -> Result<RequestedEvent, u16> {
        let (method, path) = line.split_once(' ').unwrap();
        let mut request = hyper::Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        RequestedEvent::of(&head, BodyCrs::Wgs84).map_err(|refusal| refusal.status.as_u16())
    }

    #[test]
    fn an_id_is_decoded_once() {
        for (encoded, id) in [
            ("way/1", "way/1"),
            ("a%2Fb", "a/b"),
            ("a%252Fb", "a%2Fb"),
            ("a+b%20c", "a+b c"),
            ("100%", "100%"),
            ("Z%C3%BCrich", "Zürich"),
        ] {
            let put = event(&format!("PUT /features/{encoded}"), &[]).unwrap();
            let headers = [
                ("ce-type", "geoclaim.feature.left"),
                ("ce-subject", encoded),
            ];
            let left = event("POST /features", &headers).unwrap();
            assert_eq!((&*put.feature_id, put.is_deletion), (id, false));
            assert_eq!((&*left.feature_id, left.is_deletion), (id, true));
        }
    }

    #[test]
    fn a_request_that_names_no_clear_event_is_refused() {
        let upsert = ("ce-type", "geoclaim.feature.upsert");
        for (line, headers, status) in [
            ("PUT /featuresa", &[][..], 404),
            ("GET /features/a", &[], 405),
            ("DELETE /features", &[], 405),
            ("DELETE /features/", &[], 400),
            ("DELETE /features/a?b", &[], 400),
            ("DELETE /features/a/", &[], 400),
            ("PUT /features//a", &[], 400),
            ("DELETE /features/%FF", &[], 400),
            ("DELETE /features/a%00", &[], 400),
            ("POST /features", &[upsert], 400),
            ("POST /features", &[("ce-subject", "a")], 400),
            (
                "POST /features",
                &[upsert, ("ce-subject", "a"), ("ce-subject", "b")],
                400,
            ),
            (
                "POST /features",
                &[("content-type", "application/cloudevents+json")],
                415,
            ),
            ("PUT /features/a", &[("content-type", "text/csv")], 415),
            ("PUT /features/a", &[("content-encoding", "br")], 415),
            ("PUT /features/a", &[("ce-id", "")], 400),
            ("PUT /features/a", &[("ce-version", "1.5")], 400),
            (
                "PUT /features/a",
                &[("ce-time", "2026-08-08T10:00:00")],
                400,
            ),
        ] {
            assert_eq!(
                event(line, headers).unwrap_err(),
                status,
                "{line} {headers:?}"
            );
        }
    }

    #[test]
    fn a_long_event_id_stays_apart_from_others_and_a_sequence_is_no_version() {
        let metadata = |suffix: &str| {
            let id = "e".repeat(limits::EVENT_ID_BYTES) + suffix;
            let headers = [("ce-id", &*id), ("ce-sequence", "7")];
            event("DELETE /features/a", &headers).unwrap().metadata
        };
        assert_eq!(metadata(""), EventMetadata::new().id("e".repeat(256)));
        assert_eq!(metadata("@move-1"), metadata("@move-1"));
        assert_ne!(metadata("@move-1"), metadata("@move-2"));
    }
}
