//! Finds what speaks against a whole input, apart from the features that it lacks: lost geometries, and ids
//! that stand for different features.

use geoclaim_common::{Fault, Spool};
use geoclaim_shard::plumbing::KnownFeatures;

use super::{FilterState, MetEvent};

/// What a filter has found in a whole input so far.
#[derive(Clone, Debug, Default)]
pub(in crate::publish) struct InputFindings {
    /// Number of features that the state has with a geometry, and the input without one.
    pub(in crate::publish) lost_geometries: u64,
    /// Number of features that the input has with a geometry, and the state without one or not at all.
    pub(in crate::publish) new_geometries: u64,
    /// Number of features that the state lacks.
    pub(in crate::publish) new_features: u64,
    /// First id with two contents between which nothing decides.
    pub(in crate::publish) ambiguous_id: Option<String>,
}

pub(super) struct InputDoubts {
    pub(super) findings: InputFindings,
    /// Contents of the events that have a version or an id of their own, by that and their feature.
    distinct_events: KnownFeatures,
}

impl InputDoubts {
    pub(super) fn new(spool: &Spool) -> Result<Self, Fault> {
        Ok(Self {
            findings: InputFindings::default(),
            distinct_events: KnownFeatures::empty(spool)?,
        })
    }
}

impl FilterState {
    /// Returns whether an event takes its geometry from a feature of the state.
    pub(super) fn loses_geometry(&mut self, event: &MetEvent<'_>) -> Result<bool, Fault> {
        let encounter = &event.encounter;
        if event.envelope.bbox.is_some() || encounter.is_repeated || encounter.content.is_none() {
            return Ok(false);
        }
        let entry = self.features()?.entry(encounter)?;
        Ok(entry.is_some_and(|entry| entry.loses_geometry_by(event.envelope)))
    }

    /// Counts what is lost or new. Notes an event whose content differs from an earlier one of its feature, unless its
    /// version says which of them counts, or its id if the source `names_events`.
    pub(super) async fn note_doubts(
        &mut self,
        event: &MetEvent<'_>,
        names_events: bool,
    ) -> Result<(), Fault> {
        self.doubts.findings.lost_geometries += u64::from(self.loses_geometry(event)?);

        let MetEvent {
            encounter, content, ..
        } = *event;
        let envelope = &*event.envelope;
        if !encounter.is_repeated {
            let findings = &mut self.doubts.findings;
            findings.new_features += u64::from(encounter.content.is_none());
            findings.new_geometries +=
                u64::from(envelope.bbox.is_some() && !encounter.has_geometry);
        }

        let id = &envelope.feature_id;
        let event_id = names_events.then_some(&*envelope.event_id);
        let version = envelope.version.map(|version| version.to_string());
        let earlier = match version.as_deref().or(event_id) {
            Some(mark) => self
                .doubts
                .distinct_events
                .meet(&format!("{id}\0{mark}"), content)?,
            None => encounter,
        };
        if !earlier.is_repeated
            || earlier.content == content
            || self.doubts.findings.ambiguous_id.is_some()
        {
            return Ok(());
        }

        // An event with the values of the state is remembered with the content that the state has.
        let is_equal = match self.features()?.entry(&encounter)? {
            Some(entry) if entry.content == earlier.content => self.is_equal(&entry, event).await?,
            _ => false,
        };
        if !is_equal {
            self.doubts.findings.ambiguous_id = Some(id.clone());
        }
        Ok(())
    }
}
