//! Delivery reports of the records of a transaction.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use rdkafka::{
    ClientContext, Message, Statistics,
    producer::{DeliveryResult, ProducerContext},
};

use crate::kafka::{
    iam::signs_tokens,
    polled_producer::PolledProducer,
    reach::{BrokerReach, notes_errors},
};

/// Partition and offset of a delivered record. `None` if the broker did not report them, for
/// example after a retry.
pub type DeliveredPosition = Option<(i32, i64)>;

/// Client that writes transactions.
pub(super) type TransactionalProducer = PolledProducer<DeliveryReports>;

/// Number and total size of records.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecordAmount {
    pub(super) records: usize,
    /// Total length of the keys and values.
    pub(super) bytes: usize,
}

/// Producer context that stores the position of each record. The opaque value of a record is its
/// number in the transaction.
#[derive(Debug)]
pub(super) struct DeliveryReports {
    pub(super) reach: BrokerReach,
    reported: Mutex<Reported>,
    /// Notified when the reports reach `Reported::awaited`.
    is_complete: Condvar,
}

#[derive(Debug, Default)]
struct Reported {
    positions: Vec<DeliveredPosition>,
    /// All reported records, also those that failed.
    amount: RecordAmount,
    awaited: RecordAmount,
}

impl Reported {
    fn is_incomplete(&self) -> bool {
        self.amount.records < self.awaited.records || self.amount.bytes < self.awaited.bytes
    }
}

impl DeliveryReports {
    pub(super) fn new(reach: BrokerReach) -> Self {
        Self {
            reach,
            reported: Mutex::default(),
            is_complete: Condvar::new(),
        }
    }

    /// Removes and returns the positions of the `count` records of a transaction.
    pub(super) fn take(&self, count: usize) -> Vec<DeliveredPosition> {
        let mut positions = std::mem::take(&mut *self.reported.lock()).positions;
        positions.resize(count, None);
        positions
    }

    /// Waits until this amount is reported, or the timeout has passed.
    pub(super) fn wait_for(&self, awaited: RecordAmount, timeout: Duration) {
        let mut reported = self.reported.lock();
        reported.awaited = awaited;
        self.is_complete.wait_while_for(
            &mut reported,
            |reported| reported.is_incomplete(),
            timeout,
        );
    }
}

impl AsRef<BrokerReach> for DeliveryReports {
    fn as_ref(&self) -> &BrokerReach {
        &self.reach
    }
}

impl ClientContext for DeliveryReports {
    signs_tokens!();
    notes_errors!();

    fn stats(&self, statistics: Statistics) {
        self.reach.note_statistics(&statistics);
    }
}

impl ProducerContext for DeliveryReports {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, record: usize) {
        let message = result.as_ref().unwrap_or_else(|(_, message)| message);
        let mut reported = self.reported.lock();
        let was_incomplete = reported.is_incomplete();
        reported.amount.records += 1;
        reported.amount.bytes += message.key_len() + message.payload_len();
        if was_incomplete && !reported.is_incomplete() {
            self.is_complete.notify_one();
        }

        if result.is_err() || message.offset() < 0 {
            return;
        }
        let positions = &mut reported.positions;
        if positions.len() <= record {
            positions.resize(record + 1, None);
        }
        positions[record] = Some((message.partition(), message.offset()));
    }
}
