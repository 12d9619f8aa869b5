//! Result of a redrive.

use geoclaim_common::Fault;
use serde::Serialize;

/// Result of a redrive. The counts after `fit` add up to `letters`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[must_use = "a failure may have ended the redrive early"]
pub struct RedriveReport {
    /// Records in the dead-letter topic, without receipts.
    pub letters: u64,
    /// Dead letters that passed all checks.
    pub fit: u64,
    /// Dead letters whose record was sent and acknowledged.
    pub sent: u64,
    /// Dead letters that a dry run would have sent.
    pub would_send: u64,
    /// Dead letters that the filter does not select.
    pub not_chosen: u64,
    /// Dead letters with a later one for the same event.
    pub superseded: u64,
    /// Dead letters that no consumer needs, because another change of their feature has won.
    pub outdated: u64,
    /// Dead letters that have a receipt of an earlier redrive.
    pub sent_before: u64,
    /// Records that are not dead letters, or whose envelope cannot be decoded.
    pub unreadable: u64,
    /// Dead letters without the value of their record.
    pub partial: u64,
    /// Dead letters whose body is missing.
    pub body_missing: u64,
    /// Dead letters whose body does not match its claim check.
    pub body_wrong: u64,
    /// Dead letters whose record is older than the ledger retention.
    pub too_old: u64,
    /// Dead letters that have reached the maximum number of redrives.
    pub too_often: u64,
    /// Dead letters from another topic.
    pub of_another_topic: u64,
    /// The error that has ended the redrive early. The counts show what it did before.
    #[serde(skip)]
    pub failure: Option<Fault>,
}

impl RedriveReport {
    /// Returns the number of selected dead letters that failed a check and were not redriven.
    pub fn kept(&self) -> u64 {
        self.unreadable
            + self.partial
            + self.body_missing
            + self.body_wrong
            + self.too_old
            + self.too_often
            + self.of_another_topic
    }
}
