//! Which deletions the state has forgotten. Its snapshots decide that, not the time alone.

use std::collections::BTreeMap;

use geoclaim_common::{Timestamp, order::is_forgotten};

use crate::parts::{StateEntry, entry::fold};

/// Returns the entry of a feature in a snapshot that is written `now`, from its entry in the
/// snapshot `before` and its records since. Drops an old deletion, and adds it to `forgotten`.
pub(super) fn next_entry(
    before: Option<StateEntry>,
    records: Vec<StateEntry>,
    now: Timestamp,
    forgotten: &mut BTreeMap<i32, i64>,
) -> Option<StateEntry> {
    if let Some(after) = fold(before.as_ref(), records) {
        return Some(after);
    }
    let last = before?;
    let at = last.position;
    if last.content.is_some() || !is_forgotten(at.timestamp, now) {
        return Some(last);
    }
    if at.partition >= 0 {
        let end = forgotten.entry(at.partition).or_default();
        *end = (at.offset + 1).max(*end);
    }
    None
}
