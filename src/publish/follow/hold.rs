//! The deletions that a follower holds back, after more rows have gone than its limit allows.
//!
//! A table that is reloaded in several transactions lacks ever fewer rows. So being within the limit again is
//! not enough: the rows must also have stopped returning. Time alone releases nothing, because the loader may
//! have crashed.

use std::{collections::HashMap, time::Duration};

use geoclaim_common::{Fault, Setting, clock::Stopwatch};
use geoclaim_shard::plumbing::{DeleteLimit, HeldDeletions, is_within_limit, number_of};

/// Time in which no row must have returned.
const CALM: Duration = Duration::from_secs(60);

/// Number of ids that the file of the writer names.
const NAMED: usize = 10;

/// Features whose rows or geometries are gone.
#[derive(Debug)]
pub(super) struct DeletionHold {
    /// For each id, the index of the first of the `digests` that has it.
    waiting: HashMap<String, usize>,
    /// Digest of the waiting ids after each change. A confirmation names one of them.
    digests: Vec<i64>,
    /// Number of features before the hold. Rows that come meanwhile must not raise the limit.
    existing: u64,
    since_return: Stopwatch,
    summary: Option<HeldDeletions>,
}

impl DeletionHold {
    pub(super) fn new(existing: u64) -> Self {
        Self {
            waiting: HashMap::new(),
            digests: Vec::new(),
            existing,
            since_return: Stopwatch::start(),
            summary: None,
        }
    }

    /// Takes the ids that are gone now.
    pub(super) fn update(&mut self, gone: Vec<String>) {
        let mut before = std::mem::take(&mut self.waiting);
        let next = self.digests.len();
        for id in gone {
            let since = before.remove(&id).unwrap_or(next);
            self.waiting.insert(id, since);
        }

        let has_returned = !before.is_empty();
        if has_returned {
            self.since_return = Stopwatch::start();
        }
        if has_returned || self.waiting.values().any(|since| *since == next) {
            self.summarize();
        }
    }

    /// Returns the ids that may be deleted now. `confirmed` is the digest that a person has confirmed.
    pub(super) fn due(&self, limit: DeleteLimit, confirmed: Option<&str>) -> Vec<String> {
        let last_due = if self.is_within(limit) && self.since_return.elapsed() >= CALM {
            Some(usize::MAX)
        } else {
            let confirmed = confirmed.and_then(|digest| digest.parse().ok());
            self.digests
                .iter()
                .rposition(|digest| Some(*digest) == confirmed)
        };
        let due = self
            .waiting
            .iter()
            .filter(|(_, since)| Some(**since) <= last_due);
        due.map(|(id, _)| id.clone()).collect()
    }

    /// Removes the ids whose deletions are sent.
    pub(super) fn forget(&mut self, ids: &[String]) {
        if ids.is_empty() {
            return;
        }
        for id in ids {
            self.waiting.remove(id);
        }
        self.existing = self.existing.saturating_sub(ids.len() as u64);
        self.summarize();
    }

    /// Returns what waits; `None` if nothing does.
    pub(super) fn summary(&self) -> Option<&HeldDeletions> {
        self.summary.as_ref()
    }

    /// Returns why the deletions wait.
    pub(super) fn refusal(&self, limit: DeleteLimit, topic: &str) -> Fault {
        let count = self.waiting.len();
        let (cause, remedy) = if self.is_within(limit) {
            (
                "the table may still be filling".to_owned(),
                "wait until no row has returned for a minute",
            )
        } else {
            (
                format!("the limit is {limit}"),
                "bring the rows back, or raise the limit",
            )
        };
        // The name of the option follows the last hint, and must not look like a part of the command.
        let detail = message!(
            "cannot delete missing features: the table lacks {count} of {}, and {cause}; hint: if you have deleted them on purpose, \
             run geoclaim writer --topic {topic} --confirm-deletions with the connection options of this job; hint: otherwise {remedy}",
            self.existing
        );
        Fault::malformed(detail).about(Setting::MaxDelete)
    }

    fn is_within(&self, limit: DeleteLimit) -> bool {
        is_within_limit(limit, self.waiting.len() as u64, self.existing)
    }

    fn summarize(&mut self) {
        let numbers = self.waiting.keys().map(|id| number_of(id.as_bytes()));
        let digest = numbers.fold(0, i64::wrapping_add);
        self.digests.push(digest);

        let mut ids: Vec<_> = self.waiting.keys().take(NAMED).cloned().collect();
        ids.sort_unstable();
        self.summary = (!ids.is_empty()).then(|| HeldDeletions {
            count: self.waiting.len() as u64,
            existing: self.existing,
            ids,
            digest: digest.to_string(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(numbers: std::ops::Range<u32>) -> Vec<String> {
        numbers.map(|number| format!("{number:03}")).collect()
    }

    fn due(hold: &DeletionHold, confirmed: Option<&str>) -> Vec<String> {
        let mut due = hold.due(DeleteLimit::default(), confirmed);
        due.sort();
        due
    }

    #[tokio::test(start_paused = true)]
    async fn time_alone_releases_nothing() {
        let mut hold = DeletionHold::new(400);
        hold.update(ids(0..300));

        tokio::time::sleep(100 * CALM).await;
        hold.update(ids(0..300));

        assert_eq!(due(&hold, None), ids(0..0));
    }

    #[tokio::test(start_paused = true)]
    async fn deletions_within_the_limit_wait_a_minute_after_the_last_return() {
        let mut hold = DeletionHold::new(400);
        hold.update(ids(0..300));
        tokio::time::sleep(2 * CALM).await;

        hold.update(ids(0..20));
        tokio::time::sleep(CALM / 2).await;
        assert_eq!(due(&hold, None), ids(0..0));

        tokio::time::sleep(CALM / 2).await;
        assert_eq!(due(&hold, None), ids(0..20));
    }

    #[test]
    fn a_confirmation_covers_only_what_has_waited_since_before_it() {
        let mut hold = DeletionHold::new(400);
        hold.update(ids(0..100));
        let confirmed = hold.summary().unwrap().digest.clone();

        hold.update(ids(1..100));
        hold.update(ids(0..300));

        assert_eq!(due(&hold, Some(&confirmed)), ids(1..100));
        assert_eq!(due(&hold, Some("7")), ids(0..0));
    }
}
