//! Finds the id, the version and the time of an event: from its sender, or else from its properties.

use geoclaim_common::Timestamp;
use geoclaim_geometry::geojson::MemberRanges;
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
        let properties = members.properties.as_ref();
        if given.version.is_none()
            && let Some(name) = &settings.version_property
        {
            let cannot =
                |cause| format!("cannot use the property {name:?} as the version: {cause}");
            let version = self.properties.version(name, body, properties, self.now);
            given.version = Some(version.map_err(cannot)?);
        }
        self.properties.complete(given, body, properties)
    }
}
