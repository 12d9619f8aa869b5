//! Input and output of a sink: feature changes and their effects.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, Timestamp, limits, stream::LogPosition};
use geoclaim_geometry::{
    extent::Extent,
    geojson::{BodyCrs, MemberRanges},
};

use crate::{
    areas::{AreaSet, AreaSetDigest},
    resolve::BodyBytes,
};

/// Envelope that may meet an area, before its body is fetched.
#[derive(Clone, Debug)]
pub struct MatchedEnvelope {
    /// The envelope.
    pub envelope: Envelope,
    /// Coordinate reference system of the body.
    pub crs: BodyCrs,
    /// All areas of the consumer, when it compared the envelope with them.
    pub areas: Arc<AreaSet>,
    /// Digest of the areas that the envelope's cover meets; `None` if it is unknown.
    pub near_areas: Option<AreaSetDigest>,
}

impl MatchedEnvelope {
    /// Returns the change of this event. A feature that the filter of the areas excludes leaves them.
    /// Fails if the filter cannot compare one of its values.
    pub(crate) fn into_change(
        self,
        position: LogPosition,
        mut kind: ChangeKind,
    ) -> Result<Change, Fault> {
        if let ChangeKind::Upsert(state) = &kind
            && !self
                .areas
                .admits(&self.envelope.feature_id, || state.properties())?
        {
            kind = ChangeKind::Leave;
        }
        Ok(Change {
            near_areas: self.near_areas,
            ..Change::new(self.envelope, position, kind)
        })
    }
}

/// One change of a feature.
#[derive(Clone, Debug)]
pub struct Change {
    /// Id of the changed feature.
    pub feature_id: String,
    /// Id of the event that made the change.
    pub event_id: String,
    /// Version of the feature, if the producer sets one. The higher version is the newer state.
    pub version: Option<i64>,
    /// Time of the change, if the producer sets one.
    pub occurred_at: Option<Timestamp>,
    /// Position of the record in the topic. Orders two states unless both have a version.
    pub position: LogPosition,
    /// Value of [`MatchedEnvelope::near_areas`]. A sink that stores it can answer
    /// [`Sink::has_applied`](super::Sink::has_applied).
    pub near_areas: Option<AreaSetDigest>,
    /// Action that the sink takes.
    pub kind: ChangeKind,
}

/// Action that a change requires from a sink.
#[derive(Clone, Debug)]
pub enum ChangeKind {
    /// Store this state: the feature meets at least one area.
    Upsert(Box<FeatureState>),
    /// Remove or mark the feature, if the sink has it: it meets no area.
    Leave,
    /// Remove the feature, if the sink has it: it was deleted.
    Delete,
}

/// State of a feature that meets at least one area.
#[derive(Clone, Debug)]
pub struct FeatureState {
    /// Ids of the areas that the feature meets.
    pub areas: Vec<Arc<str>>,
    /// Digest of the ids and polygons of these areas.
    pub areas_digest: AreaSetDigest,
    /// All areas of the consumer, when it compared the feature with them.
    pub area_set: Arc<AreaSet>,
    /// Value of `areas_digest` for which the geometry was clipped; `None` for a whole feature.
    pub clipped_to: Option<AreaSetDigest>,
    /// Whether [`wkb`](Self::wkb) moves longitudes beyond ±180, and cuts the geometry there. A job that clips
    /// sets this for the features that stay whole, so that they fit those that it has clipped.
    pub is_cut: bool,
    /// Coordinate reference system of the body. `extent` is always in WGS 84.
    pub crs: BodyCrs,
    /// The verified body.
    pub body: BodyBytes,
    /// Bbox, vertex count and other properties of the geometry, computed from the body.
    pub extent: Extent,
    /// Byte ranges of the members of the body's outermost JSON object.
    pub members: MemberRanges,
}

impl FeatureState {
    /// Returns the ids of the areas as a JSON array.
    pub(super) fn areas_json(&self) -> String {
        serde_json::to_string(&self.areas).unwrap_or_default()
    }

    /// Returns the body's properties, as JSON text.
    pub fn properties(&self) -> Option<&str> {
        let range = self.members.properties.clone()?;
        std::str::from_utf8(&self.body.bytes()[range]).ok()
    }

    /// Returns why a database cannot store the properties, if they are too large.
    pub(super) fn properties_flaw(&self) -> Option<String> {
        let length = self.members.properties.as_ref()?.len();
        (length > limits::PROPERTIES_BYTES).then(|| {
            format!(
                "cannot store the properties: they have {length} bytes, and the maximum is {}",
                limits::PROPERTIES_BYTES
            )
        })
    }
}

impl Change {
    /// Creates the change of an envelope.
    pub(crate) fn new(envelope: Envelope, position: LogPosition, kind: ChangeKind) -> Self {
        Self {
            feature_id: envelope.feature_id,
            event_id: envelope.event_id,
            version: envelope.version,
            occurred_at: envelope.occurred_at,
            position,
            near_areas: None,
            kind,
        }
    }

    /// Returns the state to store; `None` if the feature leaves or is deleted.
    pub fn state(&self) -> Option<&FeatureState> {
        match &self.kind {
            ChangeKind::Upsert(state) => Some(state),
            ChangeKind::Leave | ChangeKind::Delete => None,
        }
    }

    /// Returns the length of the body in bytes; 0 if the change has no body.
    pub fn body_bytes(&self) -> u64 {
        self.state()
            .map_or(0, |state| state.body.bytes().len() as u64)
    }
}

/// Result of applying one change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The sink has stored the state.
    Applied,
    /// The event was applied before.
    Duplicate,
    /// The change was ignored: the sink knows a newer state of the feature.
    Stale,
    /// The sink cannot store the change, for this reason. The change is not retried.
    Rejected(String),
    /// The feature was in the sink, and is now removed or marked as left.
    Left,
    /// The feature left or was deleted, but was not in the sink. Sinks with a ledger remember this,
    /// so that they ignore older versions that arrive late.
    NotStored,
}

impl Effect {
    /// Checks that a sink has returned one effect for each change of a batch.
    pub fn check_count(effects: &[Self], changes: usize) -> Result<(), Fault> {
        if effects.len() == changes {
            return Ok(());
        }
        Err(Fault::configuration(message!(
            "cannot finish a batch: the sink has returned {} effects for {changes} changes; hint: return one effect for each change, in their order",
            effects.len()
        )))
    }

    /// Returns the outcome to write into the ledger; `None` for a duplicate, which the ledger
    /// already has, and for the removal of a feature that the sink does not hold.
    pub(super) fn recorded_as(&self) -> Option<&'static str> {
        match self {
            Self::Applied => Some("applied"),
            Self::Stale => Some("stale"),
            Self::Rejected(_) => Some("rejected"),
            Self::Left => Some("left"),
            Self::NotStored | Self::Duplicate => None,
        }
    }
}

/// How a sink treats a feature that no longer meets any area. Deleted features are always removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum OnLeft {
    /// Remove the feature.
    #[default]
    Remove,
    /// Keep the last state, and store the time at which the feature left.
    Mark,
}
