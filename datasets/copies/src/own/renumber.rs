//! Keeps the user's values with their features if the key is a row number that an export can assign anew.
//!
//! The change is applied as for lasting ids. The [fingerprints] then show which values must move, or be set aside.

use std::collections::{BTreeMap, HashSet};

use geoclaim_common::Fault;

use super::{
    super::ownership::{FeatureScope, OwnOutcome},
    database::OwnDatabase,
    fingerprints::{self, ATTRIBUTES, CONTENT, FingerprintedRows, GEOMETRY, RowNumber},
    layer::OwnLayer,
    leave, likeness,
    numbered::{NumberedEntry, read_entries, save_entries},
};

/// Sets aside the user's values in rows that can be other features after a change. Returns, by entry
/// number, the id of the row that gets each entry.
pub(super) async fn follow_renumbering<D: OwnDatabase>(
    layer: &OwnLayer<'_, D>,
    scope: &FeatureScope,
    outcome: &mut OwnOutcome,
) -> Result<BTreeMap<i64, String>, Fault> {
    let (columns, old) = match outcome.old_fingerprints.take() {
        Some(before) => before,
        None if read_entries(layer, scope).await?.is_empty() => return Ok(BTreeMap::new()),
        None => (
            likeness::compared_columns(layer.layout),
            FingerprintedRows::new(),
        ),
    };
    let new = likeness::read_fingerprints(layer, &columns, scope).await?;
    let successors = fingerprints::find_successors(&old, &new);

    let is_displaced = |id: &RowNumber| new.contains_key(id) && successors.get(id) != Some(&id);
    let displaced: Vec<_> = old.keys().filter(|id| is_displaced(id)).cloned().collect();
    leave::set_aside_displaced(layer, scope, &displaced, &old, outcome).await?;

    let matched_ids: HashSet<_> = successors.values().copied().collect();
    let contents = fingerprints::ids_by_fingerprint(&new, CONTENT);
    let mut geometries = fingerprints::ids_by_fingerprint(&new, GEOMETRY);
    geometries.retain(|_, id| !matched_ids.contains(id));
    // A feature that an earlier pull has removed can have returned with any number.
    let returned = |entry: &NumberedEntry| {
        let fingerprints = entry.row.fingerprints;
        fingerprints[CONTENT]
            .and_then(|fingerprint| contents.get(&fingerprint))
            .or_else(|| geometries.get(&fingerprints[GEOMETRY]?))
            .copied()
            .or_else(|| {
                let (id, row) = new.get_key_value(&entry.id)?;
                (!old.contains_key(id)
                    && !matched_ids.contains(id)
                    && row.shares(&entry.row, ATTRIBUTES))
                .then_some(id)
            })
    };

    // A few attributes are too little to recognise a feature.
    let may_move = layer.layout.has_geometry || !scope.is_narrowed;
    let mut entries = read_entries(layer, scope).await?;
    let mut targets = BTreeMap::new();
    for entry in &mut entries {
        let has_just_left = outcome
            .first_entry
            .is_some_and(|first| entry.number >= first);
        let target = if has_just_left && old.contains_key(&entry.id) {
            successors.get(&entry.id).copied()
        } else {
            returned(entry)
        };

        if let Some(id) = target
            && (may_move || *id == entry.id)
        {
            // If the row rejects the value, the next pull finds the row by these fingerprints.
            entry.row = new[id];
            targets.insert(entry.number, id.id.clone());
            if old.contains_key(id) && !is_displaced(id) {
                outcome.staying.insert(id.id.clone());
            }
        }
    }
    save_entries(layer, &entries).await?;
    Ok(targets)
}
