//! The id, the version and the time that a source gives to its own events.

use std::ops::Range;

use geoclaim_common::{
    Envelope, Fault, Message, Timestamp, envelope::check_id, limits, stream::Header,
};
use geoclaim_geometry::geojson::scalar_text;

use crate::{
    event_time::{VALID_MILLIS, read_time, read_time_as_version, read_version},
    identity::{number_id, property},
};

/// The id, the version and the time of an event. Each is optional.
///
/// ```
/// use geoclaim_common::Timestamp;
/// use geoclaim_sources::EventMetadata;
///
/// let metadata = EventMetadata::new()
///     .id("survey-4711")
///     .version(6)
///     .occurred_at(Timestamp::from_millis(1_786_183_200_000));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct EventMetadata {
    #[doc(hidden)]
    pub id: Option<String>,
    #[doc(hidden)]
    pub version: Option<i64>,
    occurred_at: Option<Timestamp>,
    /// Valid id that the sender has given to the feature. The body must have no other one.
    #[doc(hidden)]
    pub feature_id: Option<String>,
    trace_headers: Vec<Header>,
}

/// Returns the trace context of the sender of an event.
pub fn trace_headers(metadata: &mut EventMetadata) -> &mut Vec<Header> {
    &mut metadata.trace_headers
}

impl EventMetadata {
    /// Returns metadata that sets nothing.
    pub const fn new() -> Self {
        Self {
            id: None,
            version: None,
            occurred_at: None,
            feature_id: None,
            trace_headers: Vec::new(),
        }
    }

    /// Sets the event id, of 1 to 256 bytes. An event that comes again with the same id for the same
    /// feature changes nothing. Default: a new id for each attempt.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Sets the version of the feature. It must grow with each change, also with a deletion. Default:
    /// none, so that the later record wins.
    pub fn version(mut self, version: i64) -> Self {
        self.version = Some(version);
        self
    }

    /// Sets the time of the change, in the years 1 to 9999. It does not order events, and does not make
    /// them expire. Default: the time of publishing.
    pub fn occurred_at(mut self, time: Timestamp) -> Self {
        self.occurred_at = Some(time);
        self
    }

    /// Checks that an envelope can hold the values.
    ///
    /// # Errors
    /// [`FaultKind::Malformed`](geoclaim_common::FaultKind::Malformed) for an invalid id or time.
    pub fn validate(&self) -> Result<(), Fault> {
        if let Some(id) = &self.id {
            check_id("cannot use the event id: it", id, limits::EVENT_ID_BYTES)?;
        }
        match self.occurred_at.map(Timestamp::as_millis) {
            Some(millis) if !VALID_MILLIS.contains(&millis) => Err(Fault::malformed(message!(
                "cannot use the event time: {millis} ms since 1970 is not in the years 1 to 9999; hint: check its unit"
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the envelope with the values that are set.
    #[doc(hidden)]
    pub fn apply_to(self, envelope: Envelope) -> Envelope {
        Envelope {
            event_id: self.id.unwrap_or(envelope.event_id),
            version: self.version.or(envelope.version),
            occurred_at: self.occurred_at.or(envelope.occurred_at),
            ..envelope
        }
    }
}

/// Names of the properties that have the id and the time of each event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventProperties {
    /// Property with the event id.
    pub id: Option<String>,
    /// Property with the event time.
    pub time: Option<String>,
}

impl EventProperties {
    /// Fills in the id and the time that `metadata` does not have, from the `properties` of a body.
    /// Fails if a named property is missing or invalid.
    pub fn complete(
        &self,
        mut metadata: EventMetadata,
        body: &[u8],
        properties: Option<&Range<usize>>,
    ) -> Result<EventMetadata, Message> {
        let cannot_use = |name: &str, what: &str, cause: Message| {
            message!("cannot use the property {name:?} as the event {what}: {cause}")
        };

        if metadata.id.is_none()
            && let Some(name) = &self.id
        {
            let id = value_of(name, body, properties)
                .and_then(parse_id)
                .map_err(|cause| cannot_use(name, "id", cause))?;
            metadata.id = Some(id);
        }
        if metadata.occurred_at.is_none()
            && let Some(name) = &self.time
        {
            let time = value_of(name, body, properties)
                .and_then(text_of)
                .and_then(|text| read_time(&text))
                .map_err(|cause| cannot_use(name, "time", cause))?;
            metadata.occurred_at = Some(time);
        }
        Ok(metadata)
    }

    /// Returns the version in the property `name` of a body.
    pub fn version(
        &self,
        name: &str,
        body: &[u8],
        properties: Option<&Range<usize>>,
        now: Timestamp,
    ) -> Result<i64, Message> {
        let text = value_of(name, body, properties).and_then(text_of)?;
        if self.time.as_deref() == Some(name) {
            return read_time_as_version(&text, now);
        }
        read_version(&text, now)
    }
}

fn value_of<'a>(
    name: &str,
    body: &'a [u8],
    properties: Option<&Range<usize>>,
) -> Result<&'a [u8], Message> {
    let range = properties.and_then(|properties| property(body, properties.clone(), name));
    match range.map(|range| &body[range]) {
        None => Err(message!(
            "the feature does not have it; hint: correct the name, or add the property"
        )),
        Some(b"null") => Err(message!("it is null; hint: give it a value")),
        Some(value) => Ok(value),
    }
}

fn text_of(json: &[u8]) -> Result<String, Message> {
    scalar_text(json).ok_or_else(|| message!("it is no string or number; hint: convert it to one"))
}

fn parse_id(json: &[u8]) -> Result<String, Message> {
    let mut id = text_of(json)?;
    if !json.starts_with(b"\"") {
        id = number_id(id);
    }
    check_id("it", &id, limits::EVENT_ID_BYTES).map_err(|fault| fault.message)?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_the_same_id_in_each_spelling() {
        for json in ["17", "17.0", r#""17""#] {
            assert_eq!(parse_id(json.as_bytes()).unwrap(), "17");
        }
        assert_eq!(parse_id(br#""17.0""#).unwrap(), "17.0");
    }

    #[test]
    fn the_first_and_the_last_valid_time_survive_an_envelope() {
        let at = |millis| EventMetadata::new().occurred_at(Timestamp::from_millis(millis));
        for (millis, beyond) in [(*VALID_MILLIS.start(), -1), (*VALID_MILLIS.end(), 1)] {
            at(millis).validate().unwrap();
            let envelope = at(millis).apply_to(Envelope::deleted("f", "e"));
            assert_eq!(Envelope::decode(&envelope.encode()).unwrap(), envelope);
            let fault = at(millis + beyond).validate().unwrap_err();
            assert!(fault.to_string().contains("years 1 to 9999"), "{fault}");
        }
    }
}
