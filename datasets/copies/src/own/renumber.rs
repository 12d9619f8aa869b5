//! Keeps the user's values with their features if the key is a row number that an export can assign anew.
//!
//! The change is applied as for lasting ids. Only if the [fingerprints] then show a renumbering do any values move.

use std::collections::{BTreeMap, HashSet};

use geoclaim_common::Fault;

use super::{
    super::ownership::{FeatureScope, OwnOutcome},
    database::OwnDatabase,
    fingerprints::{self, FingerprintedRows},
    layer::OwnLayer,
    leave, likeness,
    numbered::{read_entries, save_entries},
};

/// Detects after a change whether the source has renumbered its rows, and sets aside the user's
/// values in rows that are other features now. Returns, by entry number, the id of the row that
/// gets each entry whose own id is out of date.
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
    let has_gaps = fingerprints::has_gaps(&new, scope.table_rows);
    let moves = fingerprints::detect_renumbering(&old, &new, has_gaps);
    if moves.is_none() {
        outcome.exchanged = fingerprints::count_exchanged(&old, &new) as u64;
    }

    let successor = |id: i64| match &moves {
        Some(moves) => moves.get(&id).copied(),
        None => new.contains_key(&id).then_some(id),
    };
    let is_displaced = |id: &i64| new.contains_key(id) && successor(*id) != Some(*id);
    let displaced: Vec<_> = old.keys().copied().filter(is_displaced).collect();
    leave::set_aside_displaced(layer, scope, &displaced, &old, outcome).await?;

    // Features that an earlier pull has removed can have returned with other numbers.
    let mut entries = read_entries(layer, scope).await?;
    entries.sort_unstable_by_key(|entry| entry.number);
    let mut absent: FingerprintedRows = entries
        .iter()
        .filter(|entry| !entry.is_stale && !old.contains_key(&entry.id))
        .map(|entry| (entry.id, entry.row))
        .collect();
    fingerprints::drop_shared(&mut absent);
    let matched_ids: HashSet<_> = old.keys().filter_map(|id| successor(*id)).collect();
    let arrived: FingerprintedRows = new
        .iter()
        .filter(|(id, _)| !matched_ids.contains(*id))
        .map(|(id, row)| (*id, *row))
        .collect();
    let returns = fingerprints::detect_renumbering(&absent, &arrived, has_gaps);
    let is_renumbered = moves.is_some() || returns.is_some();
    entries.retain(|entry| entry.is_stale || is_renumbered);
    if entries.is_empty() {
        return Ok(BTreeMap::new());
    }

    // The ids of the remaining entries are out of date, so look for the row that each one has now.
    let contents = fingerprints::ids_by_fingerprint(&new, fingerprints::CONTENT);
    let mut geometries = fingerprints::ids_by_fingerprint(&new, fingerprints::GEOMETRY);
    geometries.retain(|_, id| !matched_ids.contains(id));
    // A few attributes are too little to recognise a feature.
    let may_move = layer.layout.has_geometry || !scope.is_narrowed;
    let mut targets = BTreeMap::new();
    for entry in &mut entries {
        let fingerprints = entry.row.fingerprints;
        let by_fingerprint = fingerprints[fingerprints::CONTENT]
            .and_then(|fingerprint| contents.get(&fingerprint))
            .or_else(|| geometries.get(&fingerprints[fingerprints::GEOMETRY]?));
        let target = if entry.is_stale {
            by_fingerprint.copied()
        } else if old.contains_key(&entry.id) {
            successor(entry.id)
        } else {
            by_fingerprint
                .or_else(|| returns.as_ref()?.get(&entry.id))
                .copied()
        };

        entry.is_stale = true;
        if let Some(id) = target
            && (may_move || id == entry.id)
        {
            // If the row rejects the value, the next pull finds the row by these fingerprints.
            entry.row = new[&id];
            targets.insert(entry.number, id.to_string());
            if old.contains_key(&id) && !is_displaced(&id) {
                outcome.staying.insert(id.to_string());
            }
        }
    }

    if is_renumbered || !targets.is_empty() {
        save_entries(layer, &entries).await?;
    }
    Ok(targets)
}
