//! CloudEvents 1.0, as OGC API Publish-Subscribe and pygeoapi use them for features.
//!
//! The data is a GeoJSON feature, or a link to it. For a deletion, it is the id of the feature.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use geoclaim_common::{Message, Timestamp, stream::Header};
use serde_json::Value;

use super::{ForeignChange, ForeignEvent, Members, pointer::Pointer, scalar, unquoted};

/// Attributes of a CloudEvent that the conversion uses.
struct Attributes {
    source: String,
    id: Option<String>,
    kind: String,
    subject: Option<String>,
    time: Option<String>,
    dataref: Option<String>,
}

impl Attributes {
    /// Looks each attribute up by its name in the specification.
    fn read(attribute: impl Fn(&str) -> Option<String>) -> Self {
        Self {
            source: attribute("source").unwrap_or_default(),
            id: attribute("id"),
            kind: attribute("type").unwrap_or_default(),
            subject: attribute("subject"),
            time: attribute("time"),
            dataref: attribute("dataref"),
        }
    }
}

/// Converts an event whose attributes are members beside the data.
pub(super) fn structured(members: &Members<'_>) -> Result<ForeignEvent, Message> {
    let attributes = Attributes::read(|name| members.text(name));
    let data = match (members.raw("data"), members.text("data_base64")) {
        (Some(data), _) => Some(Bytes::copy_from_slice(data.as_bytes())),
        (None, Some(encoded)) => Some(
            BASE64_STANDARD
                .decode(encoded)
                .map_err(|error| message!("cannot decode data_base64: {error}"))?
                .into(),
        ),
        (None, None) => None,
    };
    convert(attributes, data)
}

/// Converts an event whose attributes are headers. Returns `None` for another record.
pub(super) fn binary(value: &Bytes, headers: &[Header]) -> Result<Option<ForeignEvent>, Message> {
    let header = |name: &str| {
        let (_, value) = headers
            .iter()
            .find(|(header, _)| header.strip_prefix("ce_") == Some(name))?;
        Some(String::from_utf8_lossy(value.as_deref()?).into_owned())
    };
    if header("specversion").is_none() {
        return Ok(None);
    }
    convert(Attributes::read(header), Some(value.clone())).map(Some)
}

fn is_version(part: &str) -> bool {
    part.strip_prefix('v')
        .is_some_and(|number| number.parse::<u32>().is_ok())
}

fn convert(attributes: Attributes, data: Option<Bytes>) -> Result<ForeignEvent, Message> {
    // A type can end with a version, such as `item.deleted.v1`.
    let action = attributes.kind.rsplit('.').find(|part| !is_version(part));
    let is_deletion = matches!(action, Some("delete" | "deleted" | "remove" | "removed"));
    let data = data
        .filter(|data| !data.is_empty())
        .map(|data| unquoted(&data));

    let change = if is_deletion {
        let id = data.as_deref().and_then(deleted_id).or(attributes.subject);
        // A property of the deleted feature can have its id, which the caller then prefers.
        if let Some(feature) = data
            && Members::of(&feature).is_some_and(|members| members.has("properties"))
        {
            ForeignChange::DeletedFeature(feature, id)
        } else {
            let id = id.ok_or("the event deletes a feature, but has no id in data or subject")?;
            ForeignChange::Deleted(id)
        }
    } else if let Some(url) = attributes.dataref {
        ForeignChange::Elsewhere(Pointer::to(url))
    } else {
        let data = data.ok_or("the event has neither data nor dataref")?;
        match link(&data) {
            Some(url) => ForeignChange::Elsewhere(Pointer::to(url)),
            None => ForeignChange::Feature(data.into()),
        }
    };

    Ok(ForeignEvent {
        change,
        // CloudEvents makes an id unique only within its source.
        id: attributes
            .id
            .map(|id| format!("{} {id}", attributes.source)),
        version: None,
        occurred_at: attributes
            .time
            .as_deref()
            .and_then(Timestamp::parse_rfc3339),
    })
}

/// Returns the id of a deleted feature: the data itself, or its member `id`.
fn deleted_id(data: &[u8]) -> Option<String> {
    match serde_json::from_slice(data) {
        Ok(Value::Object(object)) => object.get("id").and_then(scalar),
        Ok(value) => scalar(&value),
        Err(_) => String::from_utf8(data.to_vec()).ok(),
    }
}

/// Returns the address if the data is a link instead of a feature.
fn link(data: &[u8]) -> Option<String> {
    let members = Members::of(data)?;
    if members.has("geometry") || members.has("coordinates") {
        return None;
    }
    members.text("href")
}
