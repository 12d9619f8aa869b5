//! Compares an event that its source has named with the state.
//!
//! The id decides, and not the values. A new id is sent even with unchanged values: otherwise the state
//! would not know it, and a later retry would replace a newer change.
//!
//! A whole dataset can bring a deleted row back under an id that copies know. Such an event is sent as
//! `ID@back-D`, where `D` stands for the deletion. The next run derives the same id, so it stays a retry.

use geoclaim_common::{
    Digest, Fault,
    limits::EVENT_ID_BYTES,
    order::{Arrival, Ruling, event_hash},
};
use geoclaim_shard::plumbing::StateEntry;

use super::{FilterState, MetEvent, StateFilter};

/// Text between the id of a returning event and the digest of the deletion.
const BACK: &str = "@back-";

impl StateFilter {
    /// Counts a named event, and returns whether it must be sent.
    pub(super) async fn needs_named(
        &self,
        inner: &mut FilterState,
        event: &mut MetEvent<'_>,
    ) -> Result<bool, Fault> {
        let encounter = event.encounter;
        if self.kind.is_whole()
            && let Some(entry) = inner.features()?.entry(&encounter)?
            && let Some(event_id) = returning_id(&event.envelope.event_id, &entry)
        {
            event.envelope.event_id = event_id;
        }

        let envelope = &*event.envelope;
        let id = &envelope.feature_id;
        if encounter.is_repeated {
            // The job's own earlier event has outdated the entry, so the consumers must decide.
            if self.kind.is_whole() {
                inner.repeated_features.insert(id.clone());
            }
            return Ok(true);
        }

        let arrival = Arrival::new(&envelope.event_id, envelope.version);
        let entry = inner.features()?.entry(&encounter)?;
        let ruling = match &entry {
            Some(entry) if !encounter.is_stale => entry.history().judge(arrival),
            _ => Ruling::Wins,
        };
        let (Some(entry), Ruling::Loses | Ruling::IsLast | Ruling::Repeats) = (entry, ruling)
        else {
            self.note_change(event);
            return Ok(true);
        };

        inner.keep_as_it_was(event)?;
        let is_same = encounter.content == event.content
            || (encounter.content.is_some() && inner.is_equal(&entry, event).await?);
        if ruling == Ruling::Loses && !is_same {
            self.note_hidden(inner, envelope, &entry);
            return Ok(false);
        }

        self.counts.lock().unchanged += 1;
        // The retry of an earlier event is usual, unless the input claims to be the current dataset.
        if !is_same && (ruling == Ruling::IsLast || self.kind.is_whole()) {
            inner.reused_ids.get_or_insert_with(|| (0, id.clone())).0 += 1;
        }
        Ok(!inner.knows_whole_state || (is_same && self.resends))
    }
}

/// Returns the id for a known event of a feature that is deleted, or has had no new event since its return.
fn returning_id(event_id: &str, entry: &StateEntry) -> Option<String> {
    let digest = |id: &str| Digest::of(id.as_bytes()).to_string();
    let earlier = entry.history().earlier;
    let index_of = |id: &str| {
        let hash = event_hash(id);
        earlier
            .chunks(hash.len())
            .position(|earlier_hash| earlier_hash == hash)
    };

    let index = index_of(event_id)?;
    let deletion = if entry.content.is_none() {
        digest(&entry.event_id)
    } else {
        let (returned_id, deletion) = entry.event_id.rsplit_once(BACK)?;
        // An event before the one that has returned stays a duplicate.
        if Some(index) < index_of(returned_id) {
            return None;
        }
        deletion.to_owned()
    };

    let suffix = format!("{BACK}{deletion:.12}");
    if event_id.len() + suffix.len() > EVENT_ID_BYTES {
        return Some(digest(event_id) + &suffix);
    }
    Some(format!("{event_id}{suffix}"))
}
