//! The offsets of a job without a group.
//!
//! A committed offset would outlast the job: Kafka keeps the group for a week, with a growing lag, and
//! a local directory keeps it for good, with its unread records.

use std::collections::BTreeMap;

use geoclaim_common::stream::GroupPosition;
use parking_lot::Mutex;

use super::{Offsets, offset_of};

/// What the job would have committed. Its next run continues there, as after a moved border.
#[derive(Debug, Default)]
pub(crate) struct UncommittedOffsets(Mutex<Offsets>);

impl UncommittedOffsets {
    pub(super) fn get(&self, partition: i32) -> i64 {
        offset_of(&self.0.lock(), partition)
    }

    pub(crate) fn set(&self, offsets: impl IntoIterator<Item = (i32, i64)>) {
        self.0.lock().extend(offsets);
    }

    /// Moves the positions of a group to these offsets.
    pub(crate) fn apply_to(&self, positions: &mut BTreeMap<i32, GroupPosition>) {
        for (id, at) in positions {
            let next = self.get(*id);
            at.next = next.clamp(at.start, at.end);
            at.missed = (at.start - next).max(0);
        }
    }
}
