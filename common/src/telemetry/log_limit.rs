//! Limits the rate of a log line that can repeat often.

use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::Stopwatch;

/// Allows `LINES` lines in each period. The first line after the end of a period begins the next.
#[derive(Default)]
pub struct LogLimit<const LINES: u64 = 1>(Mutex<Option<LogPeriod>>);

struct LogPeriod {
    start: Stopwatch,
    length: Duration,
    lines: u64,
}

impl<const LINES: u64> LogLimit<LINES> {
    /// Creates a limit whose first period has not begun.
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Counts a line, and returns whether it may be logged. If it begins a period, that has this `length`.
    pub fn allows(&self, length: Duration) -> bool {
        let mut current = self.0.lock();
        current.take_if(|period| period.start.elapsed() >= period.length);
        let period = current.get_or_insert_with(|| LogPeriod {
            start: Stopwatch::start(),
            length,
            lines: 0,
        });
        period.lines += 1;
        period.lines <= LINES
    }

    /// Ends the period, and returns how many of its lines were not allowed.
    pub fn end_period(&self) -> u64 {
        let ended = self.0.lock().take();
        ended.map_or(0, |period| period.lines.saturating_sub(LINES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_period_allows_its_first_lines() {
        let limit = LogLimit::<2>::new();
        let allowed = [Duration::MAX; 3].map(|length| limit.allows(length));
        assert_eq!(allowed, [true, true, false]);
        assert_eq!(limit.end_period(), 1);

        let allowed = [Duration::ZERO; 3].map(|length| limit.allows(length));
        assert_eq!(allowed, [true; 3], "each of these periods ends at once");
    }
}
