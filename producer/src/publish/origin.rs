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
    pub(super) sender_metadata: Option<&'a EventMetadata>,
    pub(super) properties: &'a EventProperties,
}

impl EventOrigin<'_> {
    /// Describes an event without an id or a time of its own.
    pub(super) fn at(now: Timestamp) -> Self {
        Self {
            now,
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

    /// Returns what the source says about the event of a body.
    pub(super) fn metadata(
        self,
        body: &[u8],
        members: &MemberRanges,
        settings: &PublishSettings,
    ) -> Result<EventMetadata, String> {
        let mut metadata = self.sender_metadata.cloned().unwrap_or_default();
        let properties = members.properties.as_ref();
        if metadata.version.is_none()
            && let Some(name) = &settings.version_property
        {
            let version = self
                .properties
                .version(name, body, properties, self.now)
                .map_err(|cause| {
                    format!("cannot use the property {name:?} as the version: {cause}")
                })?;
            metadata.version = Some(version);
        }
        self.properties.complete(metadata, body, properties)
    }
}
