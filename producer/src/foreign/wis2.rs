//! Notification messages of the WIS2 of the World Meteorological Organization.
//!
//! A message is a GeoJSON feature that announces a dataset. If the message contains the dataset as
//! GeoJSON, the dataset is published. Otherwise, the message itself is published. Data inside
//! of the message is verified with the digest in `integrity`, if there is one.

use std::io::Read as _;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use geoclaim_common::{Message, Timestamp};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256, Sha384, Sha512};

use super::{ForeignChange, ForeignEvent, ForeignFeature, Members, scalar};

/// Maximum size of unpacked content. WIS2 allows 4,096 bytes.
const CONTENT_BYTES: u64 = 1 << 20;

/// Converts a message. Returns `None` for another record.
pub(super) fn convert(
    value: &Bytes,
    members: &Members<'_>,
) -> Result<Option<ForeignEvent>, Message> {
    let is_message = members
        .raw("conformsTo")
        .is_some_and(|uris| uris.contains("wis2-notification-message"));
    if !is_message {
        return Ok(None);
    }
    let Some(properties) = members.object("properties") else {
        return Ok(None);
    };

    let text = |name: &str| properties.get(name).and_then(scalar);
    let links: Vec<Map<String, Value>> = members
        .raw("links")
        .and_then(|links| serde_json::from_str(links).ok())
        .unwrap_or_default();
    let is_deletion = links
        .iter()
        .any(|link| link.get("rel").and_then(Value::as_str) == Some("deletion"));
    let data_id = text("data_id").ok_or("the message has no data_id")?;

    let change = if is_deletion {
        ForeignChange::Deleted(data_id)
    } else {
        // Unless the content is GeoJSON, the message itself is the feature.
        let body = content(&properties)?
            .filter(|content| {
                Members::of(content)
                    .is_some_and(|members| members.has("geometry") || members.has("features"))
            })
            .unwrap_or_else(|| value.clone());
        ForeignChange::Feature(ForeignFeature {
            id: Some(data_id),
            ..body.into()
        })
    };

    Ok(Some(ForeignEvent {
        change,
        id: members.text("id"),
        version: None,
        occurred_at: text("pubtime")
            .as_deref()
            .and_then(Timestamp::parse_rfc3339),
    }))
}

/// Returns the verified data inside of a message, if it has any.
fn content(properties: &Map<String, Value>) -> Result<Option<Bytes>, Message> {
    let Some(content) = properties.get("content").and_then(Value::as_object) else {
        return Ok(None);
    };
    let text = |name: &str| content.get(name).and_then(Value::as_str);
    let value = text("value").ok_or("the content has no value")?;

    let decode = || {
        BASE64_STANDARD
            .decode(value)
            .map_err(|error| message!("cannot decode the content: {error}"))
    };
    let bytes = match text("encoding") {
        None | Some("utf-8") => value.as_bytes().to_vec(),
        Some("base64") => decode()?,
        Some("gzip") => {
            let mut unpacked = Vec::new();
            let packed = decode()?;
            flate2::read::MultiGzDecoder::new(&*packed)
                .take(CONTENT_BYTES + 1)
                .read_to_end(&mut unpacked)
                .map_err(|error| message!("cannot unpack the content: {error}"))?;
            if unpacked.len() as u64 > CONTENT_BYTES {
                return Err(message!(
                    "cannot unpack the content: it has more than {CONTENT_BYTES} bytes"
                ));
            }
            unpacked
        }
        Some(other) => return Err(message!("unknown encoding {other:?} of the content")),
    };

    if let Some(integrity) = properties.get("integrity") {
        verify(&bytes, integrity)?;
    }
    Ok(Some(bytes.into()))
}

/// Compares data with its digest. Other methods than SHA-2 are not checked.
fn verify(bytes: &[u8], integrity: &Value) -> Result<(), Message> {
    let digest = match integrity["method"].as_str().unwrap_or_default() {
        "sha256" => BASE64_STANDARD.encode(Sha256::digest(bytes)),
        "sha384" => BASE64_STANDARD.encode(Sha384::digest(bytes)),
        "sha512" => BASE64_STANDARD.encode(Sha512::digest(bytes)),
        _ => return Ok(()),
    };
    if integrity["value"] != digest {
        return Err("the content does not match its digest in integrity".into());
    }
    Ok(())
}
