//! Finds out whether an event has the values that the state has of its feature, in other bytes, and
//! which stored body it replaces.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use geoclaim_common::{
    ClaimCheck, Envelope, Fault, FaultKind,
    envelope::Content,
    fetch::{BodyDestination, fetch},
};

use super::StateReader;
use crate::{
    base::worker::Worker,
    parts::{
        FeatureRow, StateEntry,
        digests::{has_outline, of_body, values_of},
        sorted::{RowSorter, SortedRows},
    },
};

impl StateEntry {
    /// Returns whether the index alone shows that an event has the values of this entry. Returns `None` if
    /// [`PublishedValues::are_equal`] must tell.
    pub fn has_values_of(&self, envelope: &Envelope) -> Option<bool> {
        match (self.values?, &envelope.content) {
            (digest, Content::Inline(inline)) if digest & 1 == 0 => {
                Some(digest == of_body(envelope, &inline.bytes))
            }
            _ => None,
        }
    }
}

/// What a publisher has read of a snapshot beyond its index.
#[derive(Debug, Default)]
pub(super) struct PublishedValues {
    /// Result of [`StateReader::entries_with_values`], once it was needed.
    with_values: Option<SortedRows>,
    /// Indices of the parts that were searched for claim checks.
    searched_parts: BTreeSet<usize>,
    /// Envelopes with a claim check in these parts, or that were sent since, by their feature ids.
    claims: HashMap<String, Bytes>,
}

impl PublishedValues {
    /// Keeps the envelope of a stored body that the publisher itself has sent.
    pub(super) fn add_sent(&mut self, envelope: &Envelope) {
        if matches!(envelope.content, Content::Claim(_)) {
            self.claims
                .insert(envelope.feature_id.clone(), envelope.encode().into());
        }
    }

    /// Returns whether an event with this body has the values of an entry.
    pub(super) fn are_equal(
        &mut self,
        reader: &StateReader,
        before: &StateEntry,
        (envelope, body): (&Envelope, &[u8]),
        worker: &Worker,
    ) -> Result<bool, Fault> {
        let published = match self.values_of(reader, before, worker)? {
            // An even digest covers all values of an inline body. An odd one covers only the
            // outline of a stored body, so that body must be downloaded if the outline matches.
            Some(digest) if digest & 1 == 0 => return Ok(digest == of_body(envelope, body)),
            Some(digest) if has_outline(digest, envelope, body) => {
                self.claim_of(reader, before, |part| contains(part, envelope), worker)?
            }
            _ => None,
        };
        let Some(
            published @ Envelope {
                content: Content::Claim(claim),
                ..
            },
        ) = &published
        else {
            return Ok(false);
        };

        // The same body in another encoding, or with another cover, is what the publisher asks for.
        if matches!(envelope.content, Content::Claim(new) if new.digest == claim.digest) {
            return Ok(false);
        }
        let destination = BodyDestination::File(worker.spool());
        match worker.wait(fetch(&reader.state.snapshots.store, *claim, destination)) {
            Ok(Some(old)) => Ok(of_body(published, old.bytes()) == of_body(envelope, body)),
            Err(fault) if fault.kind == FaultKind::Unavailable => Err(fault),
            // The event replaces a body that is lost, damaged, or not readable for this publisher.
            _ => Ok(false),
        }
    }

    /// Returns the digest of the values of an entry. Looks it up if the entry lacks it.
    fn values_of(
        &mut self,
        reader: &StateReader,
        entry: &StateEntry,
        worker: &Worker,
    ) -> Result<Option<i64>, Fault> {
        if entry.values.is_some() {
            return Ok(entry.values);
        }

        let rows = match self.with_values.take() {
            Some(rows) => rows,
            None => reader.entries_with_values(worker)?,
        };
        let id = &entry.feature_id;
        let mut cursor = self.with_values.insert(rows).from(id)?;
        Ok(cursor
            .take_entries(id)?
            .pop()
            .and_then(|entry| entry.values))
    }

    /// Returns the stored body of an entry that an event replaces.
    pub(super) fn stored_body(
        &mut self,
        reader: &StateReader,
        entry: &StateEntry,
        event: &Envelope,
        worker: &Worker,
    ) -> Result<Option<ClaimCheck>, Fault> {
        // An even digest marks an inline body.
        if entry.values.is_some_and(|digest| digest & 1 == 0) {
            return Ok(None);
        }

        // Most edits stay within the box of their part, and few move a feature away from it.
        let searches: [&dyn Fn(PartBox) -> bool; 3] = [
            &|part| contains(part, event),
            &|part| intersects(part, event),
            &|_| true,
        ];
        for may_have in searches {
            if let Some(envelope) = self.claim_of(reader, entry, may_have, worker)?
                && let Content::Claim(claim) = envelope.content
            {
                return Ok(Some(claim));
            }
        }
        Ok(None)
    }

    /// Returns the envelope of an entry with a stored body, if the tail has it, or a part that `may_have` it.
    fn claim_of(
        &mut self,
        reader: &StateReader,
        entry: &StateEntry,
        may_have: impl Fn(PartBox) -> bool,
        worker: &Worker,
    ) -> Result<Option<Envelope>, Fault> {
        let id = &entry.feature_id;
        let state = &reader.state;
        if let Some(row) = reader.tail.from(id)?.find(id, |row| {
            row.has_envelope() && row.entry.event_id == entry.event_id
        })? {
            return Ok(Envelope::decode(&row.envelope).ok());
        }

        for (index, part) in state.manifest.parts.iter().enumerate() {
            if self.claims.contains_key(id)
                || !may_have(part.bbox)
                || !self.searched_parts.insert(index)
            {
                continue;
            }
            for rows in state
                .snapshots
                .rows::<FeatureRow>(vec![part.clone()], worker)
            {
                for row in rows?.into_iter().filter(FeatureRow::has_claim) {
                    // A copy, because the envelope of a row keeps its whole part in memory.
                    self.claims
                        .entry(row.entry.feature_id)
                        .or_insert_with(|| Bytes::copy_from_slice(&row.envelope));
                }
            }
        }

        Ok(self
            .claims
            .get(id)
            .and_then(|bytes| Envelope::decode(bytes).ok())
            .filter(|envelope| envelope.event_id == entry.event_id))
    }
}

/// Box around the features of a part; `None` if they have no geometry.
type PartBox = Option<[f64; 4]>;

/// Returns whether a part can have a feature with the box of an event.
fn contains(part: PartBox, event: &Envelope) -> bool {
    let edges = event.bbox.map(|bbox| bbox.to_array());
    match part.zip(edges) {
        Some((part, [west, south, east, north])) if west <= east => {
            part[0] <= west && part[1] <= south && part[2] >= east && part[3] >= north
        }
        _ => part.is_some() == edges.is_some(),
    }
}

fn intersects(part: PartBox, event: &Envelope) -> bool {
    part.zip(event.bbox.map(|bbox| bbox.to_array()))
        .is_some_and(|(part, [west, south, east, north])| {
            part[0] <= east && part[1] <= north && part[2] >= west && part[3] >= south
        })
}

impl StateReader {
    /// Reads all envelopes of a snapshot whose index has no values. Returns their entries with values.
    pub(super) fn entries_with_values(&self, worker: &Worker) -> Result<SortedRows, Fault> {
        let state = &self.state;
        let mut sorter = RowSorter::new(worker);
        if state.manifest.has_values {
            return sorter.finish();
        }

        for rows in state
            .snapshots
            .rows::<FeatureRow>(state.manifest.parts.clone(), worker)
        {
            for mut row in rows? {
                let envelope = Envelope::decode(&row.envelope);
                row.entry.values = envelope.ok().as_ref().and_then(values_of);
                sorter.push(&row.entry.into())?;
            }
        }
        sorter.finish()
    }
}
