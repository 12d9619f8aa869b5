//! Status of a running consumer: its regular lines, and its way to the end of the topic.

use std::{convert::Infallible, time::Duration};

use geoclaim::{ConsumeReport, ConsumeStatus};
use parking_lot::Mutex;

use crate::output;

/// Time between two requests for the backlog.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(2);

/// The events that a group had not read at the start of a run.
#[derive(Debug, Default)]
pub(crate) struct Backlog(Mutex<Option<[u64; 2]>>);

impl Backlog {
    /// Returns how many of them are done, and their number.
    pub(super) fn now(&self) -> Option<[u64; 2]> {
        *self.0.lock()
    }

    /// Keeps asking the topic. The counts of the job would lack the events that a load skips.
    pub(super) async fn follow(&self, status: &ConsumeStatus) -> Infallible {
        let mut total = 0;
        loop {
            if let Ok(unread) = status.unread().await {
                total = unread.max(total);
                *self.0.lock() = (total > 0).then_some([total - unread, total]);
            }
            tokio::time::sleep(BACKLOG_INTERVAL).await;
        }
    }
}

/// Prints a line after each `period`. The line has the number of events that the group has not read
/// yet.
pub(super) async fn print_regularly(
    period: Duration,
    outside: &str,
    status: &ConsumeStatus,
) -> Infallible {
    if period.is_zero() || output::quiet::is_on() {
        std::future::pending().await
    }

    let mut before = status.now().report;
    let mut ticks = tokio::time::interval(period);
    ticks.tick().await;
    loop {
        ticks.tick().await;
        let now = status.now().report;
        let unread = status.unread().await.ok();
        output::note(&line(&before, &now, period, unread, outside));
        before = now;
    }
}

fn line(
    before: &ConsumeReport,
    now: &ConsumeReport,
    period: Duration,
    unread: Option<u64>,
    outside: &str,
) -> String {
    let consumed = now.consumed - before.consumed;
    let waiting = match unread {
        Some(0) => "; no event waits".to_owned(),
        // Events that were finished before an earlier one are not committed yet.
        Some(count) => format!(
            "; at most {} to do",
            output::counted(count, "event", "events")
        ),
        None => "; the broker does not say how many events wait".to_owned(),
    };
    if consumed == 0 {
        return format!("no new event for {} s{waiting}", period.as_secs());
    }

    let rate = consumed as f64 / period.as_secs_f64();
    let others = [
        (now.duplicate - before.duplicate, "already processed"),
        (now.left - before.left, "removed"),
        (now.stale - before.stale, "not newer"),
        (now.rejected - before.rejected, "refused"),
        (now.dead_lettered - before.dead_lettered, "dead-lettered"),
    ];
    let others: String = others
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, name)| format!(", {count} {name}"))
        .collect();
    format!(
        "{} ({rate:.1}/s): {} applied, {} {outside}{others}; {} downloaded, {} not needed{waiting}",
        output::counted(consumed, "event", "events"),
        now.applied - before.applied,
        now.discarded - before.discarded,
        output::bytes(now.bytes_fetched - before.bytes_fetched),
        output::bytes(now.bytes_not_fetched - before.bytes_not_fetched)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_changes_since_the_last_one() {
        let before = ConsumeReport {
            consumed: 10,
            applied: 4,
            ..ConsumeReport::default()
        };
        let now = ConsumeReport {
            consumed: 130,
            applied: 14,
            discarded: 103,
            duplicate: 6,
            dead_lettered: 1,
            bytes_fetched: 2_000_000,
            ..ConsumeReport::default()
        };
        let minute = Duration::from_secs(60);
        assert_eq!(
            line(&before, &now, minute, Some(7), "outside your areas"),
            "120 events (2.0/s): 10 applied, 103 outside your areas, 6 already processed, 1 dead-lettered; 2.0 MB downloaded, 0 B not needed; at most 7 events to do"
        );
        assert_eq!(
            line(&now, &now, minute, Some(0), ""),
            "no new event for 60 s; no event waits"
        );
    }
}
