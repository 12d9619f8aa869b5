//! Positions that a consumer stores together with its effects, so that it loses both or neither.

use std::time::Duration;

/// Keeps how far a consumer has applied each partition, independently of the consumer group.
///
/// A source starts where the keeper says, and commits no offset that the keeper has not
/// stored. So the offsets of the group are ahead only if the keeper has lost its positions together
/// with the effects, and then the source reads these records again.
///
/// The polling thread calls all methods.
pub trait PositionKeeper: Send + Sync {
    /// Returns the offset at which an assigned partition starts. `committed` is the offset of the
    /// group, or 0 without one. The result can be lower or higher. The source passes a result above
    /// 0 to [`Self::advance`] even if no record follows.
    fn start(&self, partition: i32, committed: i64) -> i64;

    /// Does the same as [`Self::start`] for a source whose commits have a label as their metadata. The
    /// label is empty if the group has no offset, and `None` if the source has no labels.
    fn start_labelled(&self, partition: i32, committed: i64, _label: Option<&str>) -> i64 {
        self.start(partition, committed)
    }

    /// Ends the transactions that the last owners of new partitions have left open. The source can
    /// read the offsets of the group only after that.
    fn fence_owners(&self, _gained: &[i32]) {}

    /// Returns the label for the commit of an offset.
    fn label(&self, _partition: i32, _next: i64) -> Option<String> {
        None
    }

    /// Returns an offset that a source with labels should commit and confirm, even if the group has it.
    fn due_commit(&self, _partition: i32) -> Option<i64> {
        None
    }

    /// Confirms a due commit, or the last one of an assignment.
    fn committed(&self, _partition: i32, _next: i64) {}

    /// Reports that all records before `next` are done. Returns the offset that the source may
    /// commit; `None` if there is none yet.
    fn advance(&self, partition: i32, next: i64) -> Option<i64>;

    /// Reports that the topic has deleted records that the source has not read, or no longer has the
    /// position of the source. The call precedes [`Self::advance`] for all later positions. A start
    /// below the first offset of a partition counts too, also a start at 0.
    fn missed(&self) {}

    /// Returns whether the keeper still works on an assigned partition. Meanwhile, a source does not
    /// stop at the end of its topic.
    fn is_busy(&self) -> bool {
        false
    }

    /// Stores the reported positions. Blocks for a few seconds at most.
    fn flush(&self);

    /// Returns whether the records go to calls that the next owner of a partition cannot fence. A
    /// revocation then waits for the running calls, instead of all records in flight.
    fn makes_calls(&self) -> bool {
        false
    }

    /// Starts no further call for these partitions, and waits for the running ones for up to
    /// `longest`. After a stop of the job, it waits only until `drain_timeout` has passed since then,
    /// unless a request is in doubt.
    fn end_calls(&self, _partitions: &[i32], _longest: Duration, _drain_timeout: Duration) {}

    /// Ends the assignment of a partition.
    fn release(&self, partition: i32);

    /// Does the same as [`Self::release`] for a partition that another member can have had for some time
    /// already.
    fn release_lost(&self, partition: i32, _since: Duration) {
        self.release(partition);
    }

    /// Returns whether a member that has given partitions up must wait before it joins its group again.
    fn delays_joining(&self) -> bool {
        false
    }

    /// Reports the end of a rebalance, also of one that has not changed the assignment.
    fn joined(&self) {}
}
