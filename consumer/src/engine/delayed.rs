//! Offsets of records that wait for their bodies while later records of the partition continue.
//!
//! A sink that commits offsets in its own transaction must not commit past these records.

use std::sync::Arc;

use geoclaim_common::stream::Assignment;
use parking_lot::{Mutex, MutexGuard};

use super::ticket::RecordTicket;

/// Unfinished records that later ones have overtaken, by assignment and offset.
#[derive(Debug, Default)]
pub(super) struct DelayedOffsets(Mutex<Vec<(Arc<Assignment>, i64)>>);

impl DelayedOffsets {
    /// Adds a record. A record that is dropped unfinished stays until its partition is revoked.
    pub(super) fn add(&self, ticket: &RecordTicket) {
        let mut records = self.records();
        records.retain(|(assignment, _)| !assignment.is_revoked());
        records.push((Arc::clone(ticket.assignment()), ticket.offset()));
    }

    /// Removes a record that has ended.
    pub(super) fn remove(&self, assignment: &Arc<Assignment>, offset: i64) {
        self.records()
            .retain(|(of, at)| *at != offset || !Arc::ptr_eq(of, assignment));
    }

    /// Returns the lowest unfinished offset of an assignment. Ignores offsets for which `ends`
    /// returns true.
    pub(super) fn first(
        &self,
        assignment: &Arc<Assignment>,
        ends: impl Fn(i64) -> bool,
    ) -> Option<i64> {
        let records = self.records();
        let of = records
            .iter()
            .filter(|(of, offset)| Arc::ptr_eq(of, assignment) && !ends(*offset));
        of.map(|(_, offset)| *offset).min()
    }

    /// Returns whether an earlier record may be left to the next owner of the partition.
    pub(super) fn has_dropped_before(&self, ticket: &RecordTicket) -> bool {
        let assignment = ticket.assignment();
        let is_later = |offset| offset >= ticket.offset();
        assignment.is_ending() && self.first(assignment, is_later).is_some()
    }

    fn records(&self) -> MutexGuard<'_, Vec<(Arc<Assignment>, i64)>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use geoclaim_common::stream::Ticket;

    use geoclaim_common::Timestamp;

    use super::*;

    #[test]
    fn progress_stops_before_the_first_record_that_was_overtaken_and_has_not_ended() {
        let (sender, _receiver) = tokio::sync::mpsc::unbounded_channel();
        let a = Arc::new(Assignment::default());
        let b = Arc::new(Assignment::default());
        let ticket = |of: &Arc<Assignment>, offset| {
            RecordTicket::new(
                Ticket::new(0, offset, 0, Arc::clone(of), sender.clone()),
                Timestamp::from_millis(0),
                &Arc::default(),
                tracing::Span::none(),
            )
        };
        let overtaken = DelayedOffsets::default();
        [ticket(&a, 7), ticket(&a, 5), ticket(&b, 3)]
            .iter()
            .for_each(|ticket| overtaken.add(ticket));
        assert_eq!(overtaken.first(&a, |_| false), Some(5));
        assert_eq!(overtaken.first(&a, |offset| offset == 5), Some(7));
        overtaken.remove(&a, 5);
        overtaken.remove(&a, 3);
        assert_eq!(
            (
                overtaken.first(&a, |_| false),
                overtaken.first(&b, |_| false)
            ),
            (Some(7), Some(3))
        );
        b.revoke();
        overtaken.add(&ticket(&a, 9));
        assert_eq!(
            overtaken.first(&b, |_| false),
            None,
            "the records of a revoked partition are removed"
        );
    }
}
