//! Finds the id, the version and the time of an event: from its sender, or else from its properties.

use geoclaim_common::Timestamp;
use geoclaim_geometry::geojson::{MemberRanges, member, scalar_text};
use geoclaim_sources::{EventMetadata, EventProperties};

use super::PublishSettings;

/// What a publisher knows about an event besides its body.
#[derive(Clone, Copy)]
pub(super) struct EventOrigin<'a> {
    /// Time of an event that has none of its own.
    pub(super) now: Timestamp,
    pub(super) given: Option<&'a EventMetadata>,
    pub(super) properties: &'a EventProperties,
}

impl EventOrigin<'_> {
    /// Describes an event without an id or a time of its own.
    pub(super) fn at(now: Timestamp) -> Self {
        Self {
            now,
            given: None,
            properties: &EventProperties {
                id: None,
                time: None,
            },
        }
    }

    /// Returns whether the source gives the event its id.
    pub(super) fn is_named(self) -> bool {
        self.properties.id.is_some() || self.given.is_some_and(|it| it.id.is_some())
    }

    /// Returns what the source says about the event of a body.
    pub(super) fn metadata(
        self,
        body: &[u8],
        members: &MemberRanges,
        settings: &PublishSettings,
    ) -> Result<EventMetadata, String> {
        let mut given = self.given.cloned().unwrap_or_default();
        if given.version.is_none() {
            given.version = version(body, members, settings)?;
        }
        self.properties
            .complete(given, body, members.properties.as_ref())
    }
}

fn version(
    body: &[u8],
    members: &MemberRanges,
    settings: &PublishSettings,
) -> Result<Option<i64>, String> {
    let Some(name) = &settings.version_property else {
        return Ok(None);
    };
    let properties = members.properties.clone();
    let value = properties.and_then(|properties| member(body, properties, name));
    let Some(value) = value else {
        return Err(format!(
            "cannot use the property {name:?} as the version: the feature does not have it"
        ));
    };
    let version = scalar_text(&body[value]).and_then(|text| text.parse().ok());
    version.map(Some).ok_or_else(|| {
        format!("cannot use the property {name:?} as the version: it is not an integer")
    })
}
