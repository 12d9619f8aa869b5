//! Decides whether a member continues an assigned partition from its offset, or first resyncs from
//! the state. Handlers and the router both ask here. Makes no request, and reads no clock.
//!
//! To add a cause for a resync:
//!
//! 1. Add a field to [`AssignmentFacts`], a case to [`plan`], and a row to `CAUSES` in the test.
//! 2. Set the field for handlers in `plan_takeover` (`order/acquire.rs`), and for the router in
//!    `route/takeover.rs`. Both use the default of a field that they omit, so the compiler does not
//!    remind you.
//! 3. Put the work into the handler's checkpoint. The plan starts a resync, but `order/resync.rs`
//!    chooses the features by `failed`, `earlier` and `missed_from`. For `ResyncFrom`,
//!    `plan_takeover` already sets `missed_from`. If the sink can have features of an unknown
//!    selection, also call `move_from`, as for `lacks_lists`.
//! 4. If the cause has its own field in the checkpoint, clear that in `plan_takeover` or in
//!    `resynced` (`order/partition.rs`).

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// A position in a partition. Checkpoints store it as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "i64", into = "i64")]
pub(super) enum LogPoint {
    /// Before every offset that a group can have had.
    Origin,
    At(i64),
}

impl From<i64> for LogPoint {
    fn from(stored: i64) -> Self {
        match stored {
            ..0 => Self::Origin,
            offset => Self::At(offset),
        }
    }
}

impl From<LogPoint> for i64 {
    fn from(point: LogPoint) -> Self {
        match point {
            LogPoint::Origin => -1,
            LogPoint::At(offset) => offset,
        }
    }
}

/// All that the plan for a partition depends on. The *output* is the sink of a handler, or the
/// regional topics of a router. The default has no cause for a resync.
#[derive(Clone, Debug, Default)]
pub(super) struct AssignmentFacts {
    /// Offset of the group.
    pub(super) committed: i64,
    /// Offsets of the records that the member can read.
    pub(super) log: Range<i64>,
    /// Whether another consumer, a reset or an expiry has set the offset.
    pub(super) is_offset_foreign: bool,
    /// Whether the output was written for another number of partitions, and all writers have had
    /// the time to notice the present one.
    pub(super) has_other_partitions: bool,
    /// Whether the state was repaired since the output has followed it.
    pub(super) has_other_state: bool,
    /// Whether the checkpoint cannot say what the output has.
    pub(super) is_output_unknown: bool,
    /// Whether the output is empty, and the snapshot can have features that no record has.
    pub(super) needs_snapshot: bool,
    /// From where on the output is already known to lack changes.
    pub(super) missed_from: Option<LogPoint>,
    /// Whether some of the output was written for other areas, another filter or other clipping.
    pub(super) has_other_selection: bool,
    /// Whether the last change of a feature became a dead letter.
    pub(super) has_failures: bool,
    /// Whether the member can retry these features beside its records.
    pub(super) can_retry: bool,
}

/// What the output gets from the state before any record. Each case includes those above it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum TakeoverPlan {
    /// Nothing: the records from the offset on are enough.
    #[default]
    Continue,
    /// The failed features.
    ResyncFailures,
    /// What differs between the earlier selections and the present one.
    ResyncSelection,
    /// Each feature whose last change is at this point or later. A router compares all features.
    ResyncFrom(LogPoint),
}

/// Chooses the smallest resync that covers all causes.
pub(super) fn plan(facts: &AssignmentFacts) -> TakeoverPlan {
    // An offset beyond the end is one of another log, as after a restore.
    let is_foreign = facts.is_offset_foreign || facts.committed > facts.log.end;
    let has_other_basis = facts.has_other_partitions || facts.has_other_state;
    if is_foreign || has_other_basis || facts.is_output_unknown {
        return TakeoverPlan::ResyncFrom(LogPoint::Origin);
    }

    // The group is at 40, and the log begins at 70: only the state has the results of 40..70.
    let lacks_records = facts.committed < facts.log.start || facts.needs_snapshot;
    let unread = lacks_records.then_some(LogPoint::At(facts.committed));
    match unread.into_iter().chain(facts.missed_from).min() {
        Some(from) => TakeoverPlan::ResyncFrom(from),
        None if facts.has_other_selection => TakeoverPlan::ResyncSelection,
        None if facts.has_failures && !facts.can_retry => TakeoverPlan::ResyncFailures,
        None => TakeoverPlan::Continue,
    }
}

#[cfg(test)]
mod tests {
    use super::{LogPoint::*, TakeoverPlan::*, *};

    type Cause = fn(&mut AssignmentFacts);

    /// Each cause with its plan, from the smallest to the largest.
    const CAUSES: [(Cause, TakeoverPlan); 13] = [
        (|facts| facts.log.start = 40, Continue),
        (|facts| facts.log.end = 40, Continue),
        (|facts| facts.has_failures = true, ResyncFailures),
        (|facts| facts.has_other_selection = true, ResyncSelection),
        (|facts| facts.missed_from = Some(At(45)), ResyncFrom(At(45))),
        (|facts| facts.log.start = 41, ResyncFrom(At(40))),
        (|facts| facts.needs_snapshot = true, ResyncFrom(At(40))),
        (|facts| facts.missed_from = Some(At(20)), ResyncFrom(At(20))),
        (|facts| facts.log.end = 39, ResyncFrom(Origin)),
        (|facts| facts.is_offset_foreign = true, ResyncFrom(Origin)),
        (
            |facts| facts.has_other_partitions = true,
            ResyncFrom(Origin),
        ),
        (|facts| facts.has_other_state = true, ResyncFrom(Origin)),
        (|facts| facts.is_output_unknown = true, ResyncFrom(Origin)),
    ];

    #[test]
    fn each_cause_has_its_plan_and_of_two_the_larger_one_counts() {
        for (number, (cause, expected)) in CAUSES.iter().enumerate() {
            for (smaller, _) in &CAUSES[..=number] {
                let mut facts = AssignmentFacts {
                    committed: 40,
                    log: 10..90,
                    ..AssignmentFacts::default()
                };
                smaller(&mut facts);
                cause(&mut facts);
                assert_eq!(plan(&facts), *expected, "{facts:?}");
            }
        }
    }

    #[test]
    fn a_retry_replaces_only_the_resync_of_failures() {
        for (cause, expected) in CAUSES {
            let mut facts = AssignmentFacts {
                committed: 40,
                log: 10..90,
                has_failures: true,
                can_retry: true,
                ..AssignmentFacts::default()
            };
            cause(&mut facts);
            if expected == ResyncFailures {
                assert_eq!(plan(&facts), Continue);
            } else {
                assert_eq!(plan(&facts), expected, "{facts:?}");
            }
        }
    }
}
