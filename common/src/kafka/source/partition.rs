//! One assigned partition: its watermark and its records in flight.

use std::sync::Arc;

use bytes::Bytes;
use rdkafka::{Message as _, message::BorrowedMessage};
use tokio::sync::mpsc;

use crate::{
    Digest, Fault, FaultKind, Timestamp,
    clock::Stopwatch,
    kafka::{native, reader::position_of},
    stream::{
        Assignment, IncomingRecord, LogPosition, RecordDefect, RecordView, Ticket, TicketResult,
        Watermark,
    },
};

/// Channel that returns ticket results to the source.
pub(super) type TicketSender = mpsc::UnboundedSender<(Arc<Assignment>, TicketResult)>;

/// One assigned partition.
#[derive(Default)]
pub(super) struct Partition {
    pub(super) assignment: Arc<Assignment>,
    pub(super) watermark: Watermark,
    /// Offset at which the assignment starts, if that is not the offset of the group.
    pub(super) start: Option<i64>,
    /// Offset of the latest polled record.
    pub(super) last: Option<i64>,
    /// Timestamp of the latest polled record.
    last_time: Option<Timestamp>,
    /// Offset to which the client must seek. Until then, the source ignores the partition's records.
    pub(super) rewind_to: Option<i64>,
    /// Next offset that was last stored or committed.
    pub(super) stored: Option<i64>,
    /// Number of records in flight.
    pub(super) in_flight: usize,
    pub(super) is_paused: bool,
    /// Offset and age of the client's end signal, if the source stops at the end of the topic and no
    /// record has followed.
    pub(super) signal: Option<(i64, Stopwatch)>,
    /// End of the partition at its leader when it was assigned, if the source stops at the end of the topic.
    pub(super) end: Option<i64>,
    /// Time since the revocation in which the member has found its session lost.
    pub(super) lost: Option<Stopwatch>,
}

impl Partition {
    /// Returns whether the client has delivered the latest polled record again.
    ///
    /// librdkafka advances its position just after it takes a record from its queue. If a rebalance
    /// pauses the partition in between, it fetches that record again. [`Self::reach`] would mistake
    /// this for a truncated topic, and repeat the work in flight.
    pub(super) fn is_repeated(&self, position: &LogPosition) -> bool {
        self.last == Some(position.offset) && self.last_time == position.timestamp
    }

    /// Returns whether this offset was already polled, so that delivering it means that the client
    /// has gone back.
    pub(super) fn has_passed(&self, offset: i64) -> bool {
        let next = self.last.map(|last| last + 1).or(self.start);
        self.rewind_to.is_none() && next.is_some_and(|next| offset < next)
    }

    /// Records the offset and the timestamp of the latest polled record. Returns `false` if the
    /// caller must ignore the record, because it comes again after a rewind.
    #[must_use]
    pub(super) fn reach(&mut self, offset: i64, time: Option<Timestamp>) -> bool {
        if self.has_passed(offset) {
            self.restart(offset);
        }
        if self.rewind_to.is_some() {
            return false;
        }
        self.last = Some(offset);
        self.last_time = time;
        self.signal = None;
        true
    }

    /// Discards all state and fences the work in flight, after the client has gone back to
    /// `offset`. This happens if the topic was truncated or recreated.
    ///
    /// Unfinished records before `offset` are still in the topic, so they need a rewind.
    fn restart(&mut self, offset: i64) {
        let rewind_to = self
            .watermark
            .resume_offset()
            .filter(|first| *first < offset);
        self.assignment.revoke();
        *self = Self {
            rewind_to,
            last: rewind_to.map(|first| first - 1),
            ..Self::default()
        };
    }

    /// Returns whether the client has signalled an end that is not before that of the leader.
    pub(super) fn is_at_end(&self) -> bool {
        match (&self.signal, self.end) {
            (Some((offset, _)), Some(end)) => *offset >= end,
            _ => false,
        }
    }

    /// Returns whether all records are done that the partition had when it was assigned. The client
    /// reports no end while a producer keeps writing.
    pub(super) fn is_finished(&self) -> bool {
        if self.is_at_end() && self.in_flight == 0 {
            return true;
        }
        // A start beyond the end does not count: the client goes back from there.
        self.last.is_some()
            && self
                .end
                .is_some_and(|end| self.watermark.next() >= Some(end))
    }

    /// Records that the client is at the end. `position` is that of the client, which has also passed
    /// the markers of transactions. They would otherwise count as unread.
    pub(super) fn pass_markers(&mut self, position: Option<i64>) {
        let read = self.last.map(|last| last + 1).max(self.watermark.next());
        if let Some(next) = position
            && self.rewind_to.is_none()
            && next > 0
            && Some(next) > read
        {
            self.watermark.skip(next - 1);
            self.last = Some(next - 1);
        }
    }

    /// Counts a record as in flight. Returns the assignment for its ticket.
    pub(super) fn begin(&mut self, offset: i64) -> Arc<Assignment> {
        self.watermark.begin(offset);
        self.in_flight += 1;
        Arc::clone(&self.assignment)
    }
}

/// Returns the key, the value and the position of a record in the receive buffer.
pub(super) fn view_of<'a>(polled: &'a BorrowedMessage<'_>) -> RecordView<'a> {
    RecordView {
        key: polled.key(),
        value: polled.payload(),
        position: position_of(polled),
    }
}

/// Copies a record out of the receive buffer and creates its ticket. Returns the record and its
/// size in bytes.
///
/// Does not copy a value of more than `max_bytes`. The record then carries a defect instead,
/// and becomes a dead letter.
pub(super) fn copy_record(
    polled: &BorrowedMessage<'_>,
    max_bytes: usize,
    assignment: Arc<Assignment>,
    settle: TicketSender,
) -> (IncomingRecord, usize) {
    let RecordView {
        key,
        value,
        position,
    } = view_of(polled);
    let (value, defect) = match value {
        Some(value) if value.len() > max_bytes => {
            (None, Some(too_large(value, position.offset, max_bytes)))
        }
        _ => (value.map(Bytes::copy_from_slice), None),
    };
    let headers = native::headers(polled);

    let header_bytes: usize = headers
        .iter()
        .map(|(name, value)| name.len() + value.as_ref().map_or(0, Bytes::len))
        .sum();
    let bytes = value.as_ref().map_or(0, Bytes::len) + key.map_or(0, <[u8]>::len) + header_bytes;

    let record = IncomingRecord {
        key: key.map(Bytes::copy_from_slice),
        value,
        headers,
        timestamp: position.timestamp,
        defect,
        ticket: Ticket::new(
            position.partition,
            position.offset,
            bytes,
            assignment,
            settle,
        ),
    };
    (record, bytes)
}

/// Returns the defect of a record whose value exceeds `max_bytes`.
fn too_large(value: &[u8], offset: i64, max_bytes: usize) -> RecordDefect {
    let detail = message!(
        "cannot read the value: its {} bytes exceed the limit of {max_bytes} (receive.message.max.bytes)",
        value.len()
    );
    RecordDefect {
        fault: Fault::new(FaultKind::TooLarge, detail),
        first_offset: offset,
        value: Some((value.len() as u64, Digest::of(value))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written_at(millis: i64) -> LogPosition {
        LogPosition {
            partition: 0,
            offset: 0,
            timestamp: Some(Timestamp::from_millis(millis)),
        }
    }

    #[test]
    fn a_record_of_a_recreated_topic_is_no_repetition() {
        let mut partition = Partition::default();
        assert!(partition.reach(0, written_at(1).timestamp));
        assert!(partition.is_repeated(&written_at(1)));
        assert!(!partition.is_repeated(&written_at(2)));
    }
}
