//! Records of other systems, converted to changes of features.
//!
//! | Form | Recognised by |
//! | --- | --- |
//! | CloudEvents 1.0, as in OGC API Publish-Subscribe | `specversion`, or headers `ce_…` |
//! | Debezium change events | `op` with `before` or `after`, also inside of `payload` |
//! | WIS2 notification messages of the WMO | `conformsTo` with `wis2-notification-message` |
//! | Claim checks of other libraries | see [`mod@pointer`] |
//! | GeoJSON, such as STAC items | everything else |

mod cloud_event;
mod connect;
mod debezium;
mod key;
pub mod pointer;
mod toast;
mod wis2;

use std::borrow::Cow;

use bytes::Bytes;
use geoclaim_common::{Message, Timestamp, stream::Header};
use geoclaim_geometry::geojson::Epsg;
use geoclaim_sources::{identity::number_id, read::InputNotes};
use serde_json::{Map, Value, value::RawValue};

use pointer::{Flagged, Pointer};
#[cfg(feature = "kafka")]
pub(crate) use {
    debezium::RowOutline,
    key::{columns_of_id, id_in_key},
    toast::lacking_column,
};

/// Record of another system.
#[derive(Clone, Copy, Debug)]
pub struct ForeignRecord<'a> {
    /// Key of the record.
    pub key: Option<&'a [u8]>,
    /// Value of the record; `None` for a tombstone.
    pub value: Option<&'a Bytes>,
    /// Headers of the record.
    pub headers: &'a [Header],
}

/// Event of another system.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ForeignEvent {
    /// What happened.
    pub change: ForeignChange,
    /// Id of the event in its system, which stays the same when the event is sent again.
    pub id: Option<String>,
    /// Number that grows with each change of a feature.
    pub version: Option<i64>,
    /// Time of the change.
    pub occurred_at: Option<Timestamp>,
}

/// Change of a feature.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum ForeignChange {
    /// The feature is new or has changed.
    Feature(ForeignFeature),
    /// The GeoJSON of the feature is stored elsewhere, and must be fetched.
    Elsewhere(Pointer),
    /// The feature with this id was deleted.
    Deleted(String),
    /// This feature was deleted. Its last GeoJSON can contain its id. If not, the second value is
    /// the id.
    DeletedFeature(Bytes, Option<String>),
    /// The record changes no feature, such as the tombstone after a deletion.
    #[default]
    Nothing,
}

/// GeoJSON of a feature.
#[derive(Clone, Debug, PartialEq)]
pub struct ForeignFeature {
    /// The GeoJSON.
    pub body: Bytes,
    /// Id of the feature, if it is not in the GeoJSON.
    pub id: Option<String>,
    /// Reference system of the coordinates, if it is not WGS 84.
    pub crs: Option<Epsg>,
}

impl From<Bytes> for ForeignFeature {
    fn from(body: Bytes) -> Self {
        Self {
            body,
            id: None,
            crs: None,
        }
    }
}

impl From<ForeignChange> for ForeignEvent {
    fn from(change: ForeignChange) -> Self {
        Self {
            change,
            ..Self::default()
        }
    }
}

/// Recognises the format of a record, and converts it to an event. The geometry of a Debezium row
/// is in one or two `columns`, or else in its first geometry column.
///
/// A tombstone whose key is a JSON object gives [`ForeignChange::Nothing`], because Debezium sends one
/// after each deletion. A publisher of a topic knows the earlier records, and obeys the other such tombstones.
///
/// # Errors
/// Returns a description of the problem if the record has a known form and wrong content. Other
/// records are passed on as GeoJSON, which the publisher checks.
pub fn convert(
    record: &ForeignRecord<'_>,
    columns: &[String],
    notes: &InputNotes,
) -> Result<ForeignEvent, Message> {
    let empty = Bytes::new();
    // This comes before the tombstone, because a binary CloudEvent can have only headers.
    if let Some(event) = cloud_event::binary(record.value.unwrap_or(&empty), record.headers)? {
        return Ok(event);
    }
    let Some(value) = record.value else {
        return Ok(tombstone(record.key).into());
    };

    let value = match pointer::flagged(value, record.headers)? {
        Some(Flagged::Elsewhere(pointer)) => return Ok(ForeignChange::Elsewhere(pointer).into()),
        Some(Flagged::Inline(inline)) => inline,
        None => value.clone(),
    };
    if let Some(pointer) = Pointer::of(&value)? {
        return Ok(ForeignChange::Elsewhere(pointer).into());
    }

    let value = &unquoted(&value);
    let Some(members) = Members::of(value) else {
        return Ok(ForeignChange::Feature(value.clone().into()).into());
    };
    // Each structured CloudEvent has this member.
    if members.has("specversion") {
        cloud_event::structured(&members)
    } else if let Some(event) = debezium::convert(&members, record, columns, notes)? {
        Ok(event)
    } else if let Some(event) = wis2::convert(value, &members)? {
        Ok(event)
    } else {
        let body = match members.payload() {
            // Kafka Connect wraps a value in `payload`. An object with `type` is GeoJSON itself.
            Some(payload) if !members.has("type") => unquoted(&value.slice_ref(payload.as_bytes())),
            _ => value.clone(),
        };
        Ok(ForeignChange::Feature(body.into()).into())
    }
}

/// Returns the outline of a change event of Debezium; `None` for another record.
#[cfg(feature = "kafka")]
pub(crate) fn outline_of(record: &ForeignRecord<'_>) -> Option<RowOutline> {
    let value = match pointer::flagged(record.value?, record.headers).ok()? {
        Some(Flagged::Inline(inline)) => unquoted(&inline),
        _ => unquoted(record.value?),
    };
    debezium::outline(&Members::of(&value)?)
}

/// Returns whether a record has no value, and no event in its headers.
#[cfg(feature = "kafka")]
pub(crate) fn is_tombstone(record: &ForeignRecord<'_>) -> bool {
    record.value.is_none() && cloud_event::binary(&Bytes::new(), record.headers) == Ok(None)
}

/// Converts a tombstone without knowing the records before it.
fn tombstone(key: Option<&[u8]>) -> ForeignChange {
    let key = key.filter(|key| Members::of(key).is_none());
    key::id_in_key(key, None).map_or(ForeignChange::Nothing, ForeignChange::Deleted)
}

/// Returns the object in a JSON string. Some publishers encode their JSON twice.
fn unquoted(value: &Bytes) -> Bytes {
    if value.trim_ascii_start().first() == Some(&b'"')
        && let Ok(text) = serde_json::from_slice::<String>(value)
        && text.trim_start().starts_with('{')
    {
        return text.into();
    }
    value.clone()
}

/// Members of a JSON object, with their values as written.
struct Members<'a>(std::collections::BTreeMap<Cow<'a, str>, &'a RawValue>);

impl<'a> Members<'a> {
    /// Returns `None` if the text is no JSON object.
    fn of(text: &'a [u8]) -> Option<Self> {
        serde_json::from_slice(text).ok().map(Self)
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns a member as it is written; `None` if it is missing or null.
    fn raw(&self, name: &str) -> Option<&'a str> {
        self.0
            .get(name)
            .map(|raw| raw.get())
            .filter(|text| *text != "null")
    }

    /// Returns the value that Kafka Connect has written beside its schema.
    fn payload(&self) -> Option<&'a str> {
        if self.has("schema") {
            self.raw("payload")
        } else {
            None
        }
    }

    /// Returns a member that is a string or a number, as text.
    fn text(&self, name: &str) -> Option<String> {
        scalar(&serde_json::from_str(self.raw(name)?).ok()?)
    }

    /// Returns the members of a member that is an object.
    fn object(&self, name: &str) -> Option<Map<String, Value>> {
        serde_json::from_str(self.raw(name)?).ok()
    }
}

/// Returns a string or a number as the id of a feature.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number_id(number.to_string())),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
