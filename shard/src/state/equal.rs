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
            (known, Content::Inline(inline)) if known & 1 == 0 => {
                Some(known == of_body(envelope, &inline.bytes))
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
    searched: BTreeSet<usize>,
    /// Envelopes with a claim check in these parts, by their feature ids.
    claims: HashMap<String, Bytes>,
}

impl PublishedValues {
    /// Returns whether an event with this body has the values of an entry.
    pub(super) fn are_equal(
        &mut self,
        reader: &StateReader,
        before: &StateEntry,
        (envelope, body): (&Envelope, &[u8]),
        worker: &Worker,
    ) -> Result<bool, Fault> {
        let known = match self.values_of(reader, before, worker)? {
            Some(known) if known & 1 == 0 => return Ok(known == of_body(envelope, body)),
            Some(known) if has_outline(known, envelope, body) => {
                self.claim_of(reader, before, |part| contains(part, envelope), worker)?
            }
            _ => None,
        };
        let Some(
            known @ Envelope {
                content: Content::Claim(claim),
                ..
            },
        ) = &known
        else {
            return Ok(false);
        };
        // The same body in another encoding, or with another cover, is what the publisher asks for.
        if matches!(envelope.content, Content::Claim(new) if new.digest == claim.digest) {
            return Ok(false);
        }
        let keeping = BodyDestination::File(worker.spool());
        match worker.wait(fetch(&reader.state.snapshots.store, *claim, keeping)) {
            Ok(Some(old)) => Ok(of_body(known, old.bytes()) == of_body(envelope, body)),
            Err(fault) if fault.kind == FaultKind::Unavailable => Err(fault),
            // The event replaces a body that is lost, damaged, or not readable for this publisher.
            _ => Ok(false),
        }
    }

    fn values_of(
        &mut self,
        reader: &StateReader,
        entry: &StateEntry,
        worker: &Worker,
    ) -> Result<Option<i64>, Fault> {
        if entry.values.is_some() {
            return Ok(entry.values);
        }
        let all = match self.with_values.take() {
            Some(all) => all,
            None => reader.entries_with_values(worker)?,
        };
        let (all, id) = (self.with_values.insert(all), &entry.feature_id);
        Ok(all
            .from(id)?
            .take_entries(id)?
            .pop()
            .and_then(|it| it.values))
    }

    /// Returns the stored body of an entry that an event replaces.
    pub(super) fn stored_body(
        &mut self,
        reader: &StateReader,
        entry: &StateEntry,
        event: &Envelope,
        worker: &Worker,
    ) -> Result<Option<ClaimCheck>, Fault> {
        let is_inline = entry.values.is_some_and(|it| it & 1 == 0);
        if is_inline {
            return Ok(None);
        }
        // Most edits stay within the box of their part, and few move a feature away from it.
        let places: [&dyn Fn(PartBox) -> bool; 3] = [
            &|part| contains(part, event),
            &|part| intersects(part, event),
            &|_| true,
        ];
        for may_have in places {
            let found = self.claim_of(reader, entry, may_have, worker)?;
            if let Some(Content::Claim(claim)) = found.map(|it| it.content) {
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
        let (id, state) = (&entry.feature_id, &reader.state);
        let is_wanted =
            |row: &FeatureRow| row.has_envelope() && row.entry.event_id == entry.event_id;
        if let Some(row) = reader.tail.from(id)?.find(id, is_wanted)? {
            return Ok(Envelope::decode(&row.envelope).ok());
        }
        for (at, part) in state.manifest.parts.iter().enumerate() {
            if self.claims.contains_key(id) || !may_have(part.bbox) || !self.searched.insert(at) {
                continue;
            }
            for rows in state
                .snapshots
                .rows::<FeatureRow>(vec![part.clone()], worker)
            {
                let claims = rows?.into_iter().filter(FeatureRow::has_claim);
                // A copy, because the envelope of a row keeps its whole part in memory.
                self.claims.extend(
                    claims.map(|row| (row.entry.feature_id, Bytes::copy_from_slice(&row.envelope))),
                );
            }
        }
        let found = self.claims.get(id).and_then(|it| Envelope::decode(it).ok());
        Ok(found.filter(|it| it.event_id == entry.event_id))
    }
}

/// Box around the features of a part; `None` if they have no place.
type PartBox = Option<[f64; 4]>;

/// Returns whether a part can have a feature with the box of an event.
fn contains(part: PartBox, event: &Envelope) -> bool {
    let edges = event.bbox.map(|bbox| bbox.to_array());
    match part.zip(edges) {
        Some((part, it)) if it[0] <= it[2] => {
            part[0] <= it[0] && part[1] <= it[1] && part[2] >= it[2] && part[3] >= it[3]
        }
        _ => part.is_some() == edges.is_some(),
    }
}

fn intersects(part: PartBox, event: &Envelope) -> bool {
    let both = part.zip(event.bbox.map(|bbox| bbox.to_array()));
    both.is_some_and(|(part, it)| {
        part[0] <= it[2] && part[1] <= it[3] && part[2] >= it[0] && part[3] >= it[1]
    })
}

impl StateReader {
    /// Reads all envelopes of a snapshot whose index has no values. Returns their entries with values.
    pub(super) fn entries_with_values(&self, worker: &Worker) -> Result<SortedRows, Fault> {
        let (state, mut sorter) = (&self.state, RowSorter::new(worker));
        let lacking = state.manifest.parts.iter();
        let lacking = lacking.filter(|_| !state.manifest.has_values).cloned();
        for rows in state.snapshots.rows(lacking.collect(), worker) {
            let rows: Vec<FeatureRow> = rows?;
            for mut row in rows {
                let envelope = Envelope::decode(&row.envelope);
                row.entry.values = envelope.ok().as_ref().and_then(values_of);
                sorter.push(&row.entry.into())?;
            }
        }
        sorter.finish()
    }
}
