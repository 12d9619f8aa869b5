//! Finds what speaks against a whole input, apart from the features that it lacks: lost geometries, and ids
//! that stand for different features.

use std::collections::HashSet;

use bytes::Bytes;
use geoclaim_common::{Envelope, Fault, Spool};
use geoclaim_shard::plumbing::{Encounter, KnownFeatures};

use super::GateState;

/// What a gate has found in a whole input so far.
pub(super) struct InputDoubts {
    /// Number of features that the state has with a geometry, and the input without one.
    pub(super) lost_geometries: u64,
    /// First id with two contents between which nothing decides.
    pub(super) ambiguous_id: Option<String>,
    /// Contents of the events that have a version or an id of their own, by that and their feature.
    distinct_events: KnownFeatures,
}

/// The lost geometries of a round of a follower. They count as deletions, so they wait like those.
#[derive(Debug, Default)]
pub(in crate::publish) struct GeometryLosses {
    /// Ids of the features whose loss is sent.
    pub(in crate::publish) released: HashSet<String>,
    /// Ids of the other ones that the gate has met.
    pub(in crate::publish) held: HashSet<String>,
}

impl InputDoubts {
    pub(super) fn new(spool: &Spool) -> Result<Self, Fault> {
        Ok(Self {
            lost_geometries: 0,
            ambiguous_id: None,
            distinct_events: KnownFeatures::empty(spool)?,
        })
    }
}

impl GateState {
    /// Returns whether an event takes its geometry from a feature of the state.
    pub(super) fn loses_geometry(
        &mut self,
        envelope: &Envelope,
        encounter: &Encounter,
    ) -> Result<bool, Fault> {
        if envelope.bbox.is_some() || encounter.is_repeated || encounter.content.is_none() {
            return Ok(false);
        }
        let entry = self.features()?.entry(encounter)?;
        Ok(entry.is_some_and(|entry| entry.loses_geometry_by(envelope)))
    }

    /// Notes an event whose content differs from an earlier one of its feature, unless its version or its own
    /// `event_id` says which of them counts.
    pub(super) async fn look_for_ambiguity(
        &mut self,
        envelope: &Envelope,
        stored_text: Option<&Bytes>,
        event_id: Option<&str>,
        encounter: Encounter,
        content: Option<i64>,
    ) -> Result<(), Fault> {
        let id = &envelope.feature_id;
        let version = envelope.version.map(|version| version.to_string());
        let earlier = match version.as_deref().or(event_id) {
            Some(mark) => self
                .doubts
                .distinct_events
                .meet(&format!("{id}\0{mark}"), content)?,
            None => encounter,
        };
        if !earlier.is_repeated || earlier.content == content || self.doubts.ambiguous_id.is_some()
        {
            return Ok(());
        }

        // An event with the values of the state is remembered with the content that the state has.
        let is_equal = match self.features()?.entry(&encounter)? {
            Some(entry) if entry.content == earlier.content => {
                self.is_equal(&entry, envelope, stored_text).await?
            }
            _ => false,
        };
        if !is_equal {
            self.doubts.ambiguous_id = Some(id.clone());
        }
        Ok(())
    }
}
