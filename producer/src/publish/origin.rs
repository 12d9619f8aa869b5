//! Finds the feature, the id, the version and the time of an event: from its sender, or else from its body.

use geoclaim_common::{Message, Timestamp};
use geoclaim_geometry::geojson::{GeoJsonType, MemberRanges};
use geoclaim_sources::{EventMetadata, EventProperties, identity::IdRule, read::RawBody};

use super::PublishSettings;

/// What a publisher knows about an event besides its body.
#[derive(Clone, Copy)]
pub(super) struct EventOrigin<'a> {
    /// Time of an event that has none of its own.
    pub(super) now: Timestamp,
    /// Index of the event in its source. `None` if it is that of the body's location.
    pub(super) index: Option<u64>,
    pub(super) sender_metadata: Option<&'a EventMetadata>,
    pub(super) properties: &'a EventProperties,
}

impl EventOrigin<'_> {
    /// Describes an event without an id or a time of its own.
    pub(super) fn at(now: Timestamp) -> Self {
        Self {
            now,
            index: None,
            sender_metadata: None,
            properties: &EventProperties {
                id: None,
                time: None,
            },
        }
    }

    /// Returns whether the source gives the event its id.
    pub(super) fn has_own_id(self) -> bool {
        self.properties.id.is_some()
            || self
                .sender_metadata
                .is_some_and(|metadata| metadata.id.is_some())
    }

    /// Returns the id of the feature of a body.
    pub(super) fn feature_id(
        self,
        raw: &RawBody,
        members: &MemberRanges,
        rule: &IdRule,
    ) -> Result<String, Message> {
        let Some(given) = self
            .sender_metadata
            .and_then(|metadata| metadata.feature_id.as_ref())
        else {
            let index = self.index.unwrap_or(raw.place.index);
            return rule.feature_id(&raw.bytes, members, index);
        };
        if members.kind == GeoJsonType::FeatureCollection {
            return Err(message!(
                "the body is a collection; hint: send each feature alone"
            ));
        }

        match IdRule::Member.text(&raw.bytes, members) {
            Some(own) if own != *given && !own.is_empty() => Err(message!(
                "the body has another id than {given:?}; hint: give both the same id, or leave it out of the body"
            )),
            _ => Ok(given.clone()),
        }
    }

    /// Returns what the source says about the event of a body.
    pub(super) fn metadata(
        self,
        body: &[u8],
        members: &MemberRanges,
        settings: &PublishSettings,
    ) -> Result<EventMetadata, Message> {
        let mut metadata = self.sender_metadata.cloned().unwrap_or_default();
        let properties = members.properties.as_ref();
        if metadata.version.is_none()
            && let Some(name) = &settings.version_property
        {
            let version = self
                .properties
                .version(name, body, properties, self.now)
                .map_err(|cause| {
                    message!("cannot use the property {name:?} as the version: {cause}")
                })?;
            metadata.version = Some(version);
        }
        self.properties.complete(metadata, body, properties)
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_geometry::extent::{MeasureOptions, measure};
    use geoclaim_sources::read::SourceLocation;

    use super::*;

    fn id_of(given: &str, body: &str) -> Result<String, String> {
        let mut metadata = EventMetadata::new();
        metadata.feature_id = Some(given.to_owned());
        let origin = EventOrigin {
            sender_metadata: Some(&metadata),
            ..EventOrigin::at(Timestamp::from_millis(0))
        };
        let raw = RawBody {
            bytes: body.to_owned().into(),
            place: SourceLocation::default(),
        };
        let (_, members) = measure(&raw.bytes, &MeasureOptions::default()).unwrap();
        origin
            .feature_id(&raw, &members, &IdRule::Member)
            .map_err(|why| why.to_string())
    }

    #[test]
    fn a_body_has_the_id_of_its_sender_or_none() {
        for (given, own, is_accepted) in [
            ("a", "null", true),
            ("a", r#""""#, true),
            ("a", r#""\u0061""#, true),
            ("a", r#""A""#, false),
            ("7", "7.0", true),
            ("007", "7", false),
            ("007", r#""7""#, false),
            ("9007199254740993", "9007199254740992", false),
        ] {
            let body = format!(r#"{{"type":"Feature","id":{own},"geometry":null}}"#);
            let expected = is_accepted.then_some(given);
            assert_eq!(id_of(given, &body).ok().as_deref(), expected, "{own}");
        }

        let collection = r#"{"type":"FeatureCollection","features":[]}"#;
        assert!(id_of("a", collection).unwrap_err().contains("collection"));
    }
}
