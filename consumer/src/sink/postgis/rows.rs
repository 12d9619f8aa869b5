//! Converts a batch into one array per column, so that one statement writes many rows.

use std::{borrow::Cow, collections::BTreeMap, io};

use geoclaim_common::{Fault, Spool, Timestamp};
use tokio_postgres::types::ToSql;

use super::{columns, decide::BatchRows};
use crate::omissions::without_nul;
use crate::sink::{
    Change, FeatureState,
    attributes::AttributeColumns,
    order::LastChange,
    stored::earlier_of,
    wkb::{self, Wkb},
};

/// Maximum length of a geometry, in bytes. A value in PostgreSQL can have 1 GB, and the server
/// holds the received bytes and the geometry at the same time.
const MAX_GEOMETRY_BYTES: usize = 500_000_000;

/// Returns the name of an area in a form that PostgreSQL can store, with U+2400 in place of NUL.
/// Ids of features and events need no replacement: envelopes with NUL in an id are invalid.
pub(super) fn storable(text: &str) -> Cow<'_, str> {
    if text.contains('\0') {
        Cow::Owned(text.replace('\0', "\u{2400}"))
    } else {
        Cow::Borrowed(text)
    }
}

/// Returns the properties of a state without NUL, which `jsonb` does not accept. The columns of the
/// properties must come from the same text, because repairs compare them with it.
pub(super) fn storable_properties(state: &FeatureState) -> Option<Cow<'_, str>> {
    state.properties().map(without_nul)
}

/// Last changes of features, as columns.
#[derive(Default)]
pub(super) struct LastChanges<'a> {
    pub(super) features: Vec<&'a str>,
    events: Vec<&'a str>,
    versions: Vec<Option<i64>>,
    held: Vec<bool>,
    partitions: Vec<i32>,
    offsets: Vec<i64>,
    times: Vec<Option<i64>>,
    near_areas: Vec<Option<String>>,
    versioned: Vec<bool>,
    earlier: Vec<Option<&'a [u8]>>,
}

impl<'a> LastChanges<'a> {
    pub(super) fn of(last_changes: &'a BTreeMap<&'a str, (LastChange, &'a str)>) -> Self {
        let mut columns = Self::default();
        for (feature, (last, event)) in last_changes {
            columns.features.push(feature);
            columns.events.push(event);
            columns.versions.push(last.history.versions.highest);
            columns.held.push(last.is_held);
            columns.partitions.push(last.position.partition);
            columns.offsets.push(last.position.offset);
            columns
                .times
                .push(last.position.timestamp.map(Timestamp::as_millis));
            columns
                .near_areas
                .push(last.near_areas.map(|digest| digest.to_string()));
            columns.versioned.push(last.history.versions.is_of_last);
            columns.earlier.push(earlier_of(&last.history));
        }
        columns
    }

    /// Returns the parameters of the statement that stores last changes.
    pub(super) fn parameters<'p>(
        &'p self,
        consumer: &'p &str,
        dataset: &'p Option<i64>,
    ) -> [&'p (dyn ToSql + Sync); 12] {
        [
            consumer,
            &self.features,
            &self.events,
            &self.versions,
            &self.held,
            &self.partitions,
            &self.offsets,
            &self.times,
            &self.near_areas,
            &self.versioned,
            &self.earlier,
            dataset,
        ]
    }
}

/// Batch with its geometries, each encoded once.
pub(super) struct EncodedBatch<'a> {
    batch: &'a [Change],
    wkbs: Vec<Option<Wkb>>,
    /// Reason why the states cannot be stored, if an earlier attempt has found one.
    refused: Option<&'a str>,
}

/// Rows of features, as columns.
#[derive(Default)]
pub(super) struct FeatureColumns<'a> {
    pub(super) features: Vec<&'a str>,
    /// Geometries; `None` for features without one, and for those in `large`.
    pub(super) wkbs: Vec<Option<&'a [u8]>>,
    /// Large geometries with the ids of their features.
    pub(super) large: Vec<(&'a str, &'a [u8])>,
    pub(super) has_z: Vec<bool>,
    pub(super) properties: Vec<Option<Cow<'a, str>>>,
    pub(super) areas: Vec<String>,
    pub(super) events: Vec<&'a str>,
    pub(super) versions: Vec<Option<i64>>,
    pub(super) occurred: Vec<Option<i64>>,
    pub(super) digests: Vec<Option<String>>,
    pub(super) left: Vec<bool>,
    pub(super) clipped_to: Vec<Option<String>>,
    pub(super) attributes: Vec<String>,
    /// Features whose rows are deleted.
    pub(super) removed: Vec<&'a str>,
    /// Features whose rows only get `left_at`.
    pub(super) marked: Vec<&'a str>,
    /// Features whose rows only get new areas.
    pub(super) renewed: Vec<&'a str>,
    pub(super) renewed_areas: Vec<String>,
}

impl FeatureColumns<'_> {
    /// Returns the parameters of the statements that write and compare rows.
    pub(super) fn parameters<'p>(&'p self, consumer: &'p &str) -> [&'p (dyn ToSql + Sync); 13] {
        [
            consumer,
            &self.features,
            &self.wkbs,
            &self.has_z,
            &self.properties,
            &self.areas,
            &self.events,
            &self.versions,
            &self.occurred,
            &self.digests,
            &self.left,
            &self.clipped_to,
            &self.attributes,
        ]
    }
}

impl<'b> EncodedBatch<'b> {
    /// Encodes the geometries.
    ///
    /// # Errors
    /// [`geoclaim_common::FaultKind::Unavailable`] if the temporary file of a large geometry cannot
    /// be written.
    pub(super) fn prepare(
        batch: &'b [Change],
        spool: &Spool,
        refused: Option<&'b str>,
    ) -> Result<Self, Fault> {
        let wkbs = batch
            .iter()
            .map(|change| match change.state() {
                Some(state) => wkb::encode(state, spool, |_| []),
                None => Ok(None),
            })
            .collect::<io::Result<_>>()
            .map_err(|error| Fault::unavailable(error.to_string()))?;
        Ok(Self {
            batch,
            wkbs,
            refused,
        })
    }

    /// Returns the reason why PostgreSQL or PostGIS would refuse the state at an index, as far as
    /// it can be known in advance.
    pub(super) fn flaw(&self, index: usize) -> Option<String> {
        if let Some(reason) = self.refused {
            return Some(reason.to_owned());
        }

        let wkb = self.wkbs[index].as_ref();
        if wkb.is_some_and(|wkb| wkb.bytes.len() > MAX_GEOMETRY_BYTES) {
            return Some(format!(
                "cannot store the geometry: it needs more than {MAX_GEOMETRY_BYTES} bytes, the limit for PostgreSQL"
            ));
        }

        self.batch[index].state()?.properties_flaw()
    }

    /// Returns whether the change at an index has a state without a flaw.
    pub(super) fn is_storable(&self, index: usize) -> bool {
        self.batch[index].state().is_some() && self.flaw(index).is_none()
    }

    pub(super) fn wkb(&self, index: usize) -> Option<&[u8]> {
        self.wkbs[index].as_ref().map(|wkb| &*wkb.bytes)
    }

    pub(super) fn properties(&self, index: usize) -> Option<Cow<'_, str>> {
        storable_properties(self.batch[index].state()?)
    }

    /// Returns the rows of the states at these indexes.
    pub(super) fn states(
        &self,
        indexes: &[usize],
        attributes: &AttributeColumns,
    ) -> FeatureColumns<'_> {
        let mut columns = FeatureColumns::default();
        for &index in indexes {
            let change = &self.batch[index];
            if let Some(state) = change.state() {
                columns.versions.push(change.version);
                self.add(&mut columns, index, state, false, attributes);
            }
        }
        columns
    }

    /// Returns the rows that a decision writes, deletes and updates.
    pub(super) fn columns<'a>(
        &'a self,
        decision: &BatchRows<'a>,
        attributes: &AttributeColumns,
    ) -> FeatureColumns<'a> {
        let mut columns = FeatureColumns::default();
        for (feature, row) in &decision.rows {
            if row.is_removed {
                columns.removed.push(feature);
            }
            if let Some((index, state)) = row.state {
                columns.versions.push(row.version);
                self.add(&mut columns, index, state, row.has_left, attributes);
            } else if row.has_left {
                columns.marked.push(feature);
            }
            if let Some(state) = row.areas {
                columns.renewed.push(feature);
                columns.renewed_areas.push(areas_of(state));
            }
        }
        columns
    }

    /// Appends the row of a state, apart from its version.
    fn add<'a>(
        &'a self,
        columns: &mut FeatureColumns<'a>,
        index: usize,
        state: &'a FeatureState,
        has_left: bool,
        attributes: &AttributeColumns,
    ) {
        let change = &self.batch[index];
        columns.features.push(&change.feature_id);

        match self.wkb(index) {
            // A large geometry is uploaded separately. The statement finds it there if its WKB is
            // null.
            Some(wkb) if wkb.len() as u64 >= wkb::LARGE_BYTES => {
                columns.large.push((&change.feature_id, wkb));
                columns.wkbs.push(None);
            }
            wkb => columns.wkbs.push(wkb),
        }

        columns.has_z.push(state.extent.has_z);
        columns.areas.push(areas_of(state));
        columns.events.push(&change.event_id);
        columns
            .occurred
            .push(change.occurred_at.map(Timestamp::as_millis));
        columns
            .digests
            .push(state.body.claim().map(|claim| claim.digest.to_string()));
        columns.left.push(has_left);
        columns
            .clipped_to
            .push(state.clipped_to.map(|digest| digest.to_string()));

        let properties = storable_properties(state);
        columns
            .attributes
            .push(columns::values(attributes, properties.as_deref()));
        columns.properties.push(properties);
    }
}

/// Returns the ids of the areas as a JSON array, because `unnest` flattens an array of arrays.
fn areas_of(state: &FeatureState) -> String {
    let areas: Vec<_> = state.areas.iter().map(|id| storable(id)).collect();
    serde_json::to_string(&areas).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escaped_nul_is_left_out_and_an_escaped_backslash_before_its_letters_is_none() {
        assert_eq!(
            without_nul(r#"{"a\u0000":"\u0000b\u0000\u0000"}"#),
            r#"{"a":"b"}"#
        );
        assert_eq!(without_nul(r#"{"a":"\\\u0000"}"#), r#"{"a":"\\"}"#);
        assert_eq!(without_nul(r#"{"a":"\\u0000"}"#), r#"{"a":"\\u0000"}"#);
        assert_eq!(storable("a\0b"), "a\u{2400}b");
    }
}
