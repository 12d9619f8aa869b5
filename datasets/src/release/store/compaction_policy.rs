//! Decides by their bytes and requests how many change sets a table has before it gets a new base.

use geoclaim_common::{Fault, FaultKind};

use super::files::ReleaseFiles;
use crate::release::ReleasedTable;

/// Fewest and most change sets that a manifest may list for a table.
const FEWEST_SETS: usize = 8;
const MOST_SETS: usize = 32;

/// What a change set costs in each later release, in bytes: its entries in both files of the
/// manifest, and two requests of each push and each new copy.
const SET_BYTES: u64 = 1 << 10;

/// Size of the change sets that is no reason for a base, in bytes. Even a part with one row has
/// some kilobytes.
const FREE_BYTES: u64 = 256 << 10;

/// Bounds of the change sets of a table in the next release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompactionPolicy {
    /// Most change sets in the manifest, and so after a base.
    pub(crate) sets: usize,
    pub(super) needs_base: bool,
}

impl CompactionPolicy {
    pub(crate) const NEW_BASE: Self = Self {
        sets: MOST_SETS,
        needs_base: true,
    };

    /// Returns whether the table after `parent` can keep its base, if it has so many changes and features.
    pub(crate) fn keeps_base(self, parent: &ReleasedTable, changes: u64, features: u64) -> bool {
        let sets = parent.since_base();
        !self.needs_base
            && sets.len() < self.sets
            && 4 * (changes + sets.iter().map(|set| set.rows).sum::<u64>()) <= features
    }

    /// Returns the limit for a base and the change sets after it, from the sizes of their parts.
    fn of(base_bytes: u64, changes_bytes: u64) -> Self {
        // A chain of n sets has cost n² / 2 times `SET_BYTES`. It ends when that is the price of a base.
        let sets = (base_bytes / (SET_BYTES / 2)).isqrt() as usize;
        Self {
            sets: sets.clamp(FEWEST_SETS, MOST_SETS),
            needs_base: changes_bytes > FREE_BYTES.max(base_bytes / 2),
        }
    }
}

impl ReleaseFiles {
    /// Returns the limit for the table that follows this one.
    pub(crate) async fn chain_limit(
        &self,
        table: &ReleasedTable,
    ) -> Result<CompactionPolicy, Fault> {
        if table.is_format_1 {
            return Ok(CompactionPolicy::NEW_BASE);
        }
        let lists = match self.lists_of(table).await {
            // A release must not build on a list that is damaged.
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                return Ok(CompactionPolicy::NEW_BASE);
            }
            lists => lists?,
        };

        let mut sizes = lists.iter().map(|parts| {
            let sizes = parts.iter().map(|part| part.bytes);
            sizes.fold(0, u64::saturating_add)
        });
        let base_bytes = sizes.next().unwrap_or(0);
        Ok(CompactionPolicy::of(
            base_bytes,
            sizes.fold(0, u64::saturating_add),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cheaper_base_is_renewed_sooner() {
        let sets = [0, 20 << 10, 200 << 10, 1 << 20, u64::MAX]
            .map(|base| CompactionPolicy::of(base, 0).sets);
        assert_eq!(sets, [8, 8, 20, 32, 32]);
    }

    #[test]
    fn heavy_change_sets_need_a_base() {
        assert!(!CompactionPolicy::of(4 << 10, 30 << 10).needs_base);
        assert!(!CompactionPolicy::of(10 << 20, 4 << 20).needs_base);
        assert!(CompactionPolicy::of(10 << 20, 6 << 20).needs_base);
    }
}
