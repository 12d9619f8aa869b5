//! The offsets of a job without a group.
//!
//! A committed offset would outlast the job: Kafka keeps the group for a week, with a growing lag, and
//! a local directory keeps it for good, with its unread records.

use geoclaim_common::stream::GroupPosition;
use parking_lot::Mutex;

use super::{Offsets, offset_of};
use crate::state::GroupPositions;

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
    pub(crate) fn apply_to(&self, positions: &mut GroupPositions) {
        for (id, position) in positions {
            let next = self.get(*id);
            *position = GroupPosition::of(next, &(position.start..position.end));
        }
    }
}
