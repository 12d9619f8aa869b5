//! Clocks and timestamps. Only this module reads the system clock.
//!
//! Code that needs the time takes a [`Clock`], so that a test can control it. Time is used only for
//! ages (is an envelope fresh?), never to order two versions of a feature.

use std::time::Duration;

use jiff::{SignedDuration, civil::DateTime, fmt::temporal::Pieces};
use tokio::time::Instant;

/// Unix epoch in UTC, the zero of [`Timestamp`].
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Last time that RFC 3339 can express: 9999-12-31T23:59:59.999Z.
const LATEST_MS: i64 = 253_402_300_799_999;

/// Number by which tests divide long pauses and long lists. Never divide a lease by it.
pub static TEST_SPEED: std::sync::LazyLock<u32> = std::sync::LazyLock::new(|| {
    let text = std::env::var("GEOCLAIM_TEST_SPEED").unwrap_or_default();
    text.parse().unwrap_or(1).max(1)
});

/// Units of [`short_duration`] and of the durations in options, in seconds.
pub const UNITS: [(char, u64); 4] = [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];

/// Returns a duration as a number with one unit, such as `90m`, `24h` or `7d`. Rounds up to full
/// seconds.
pub fn short_duration(duration: Duration) -> String {
    let seconds = duration.as_secs() + u64::from(duration.subsec_nanos() > 0);
    let (unit, size) = UNITS
        .into_iter()
        .find(|&(unit, size)| {
            let is_one_day = unit == 'd' && seconds == size;
            seconds.is_multiple_of(size) && seconds > 0 && !is_one_day
        })
        .unwrap_or(('s', 1));
    format!("{}{unit}", seconds / size)
}

/// Wall-clock time in milliseconds since 1970-01-01T00:00:00Z, the resolution of Kafka timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(i64);

impl Timestamp {
    /// Creates a timestamp from milliseconds since the epoch.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Returns the milliseconds since the epoch.
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    /// Returns the time from `earlier` to `self`. Returns zero if `earlier` is after `self`. This
    /// can happen if the timestamps come from two machines whose clocks differ.
    pub fn since(self, earlier: Self) -> Duration {
        let millis = self.0.saturating_sub(earlier.0).max(0);
        Duration::from_millis(millis.unsigned_abs())
    }

    /// Returns the timestamp that is later by `by`.
    #[must_use]
    pub fn after(self, by: Duration) -> Self {
        let millis = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        Self(self.0.saturating_add(millis))
    }

    /// Parses an RFC 3339 string with an offset. Returns `None` if the string is invalid.
    pub fn parse_rfc3339(text: &str) -> Option<Self> {
        if let Ok(moment) = text.parse::<jiff::Timestamp>() {
            return Some(Self(moment.as_millisecond()));
        }

        // `jiff::Timestamp` ends about a day before the end of the year 9999. Data often uses
        // 9999-12-31T23:59:59Z for "never", so such times are computed from their parts.
        let pieces = Pieces::parse(text).ok()?;
        let time = pieces.time()?;
        let offset = pieces.to_numeric_offset()?;
        let since_epoch = pieces
            .date()
            .to_datetime(time)
            .duration_since(EPOCH)
            .as_millis();
        let millis = i64::try_from(since_epoch).ok()?;
        let in_utc = millis - i64::from(offset.seconds()) * 1_000;
        // An offset can move a time into the year 10000, for which RFC 3339 has no text.
        Some(Self(in_utc.min(LATEST_MS)))
    }

    /// Parses the time of an option. A date, also one without hyphens, gets `time_of_day` in UTC.
    pub fn parse_date_or_time(text: &str, time_of_day: &str) -> Option<Self> {
        Self::parse_rfc3339(text).or_else(|| Self::parse_rfc3339(&format!("{text}T{time_of_day}Z")))
    }

    /// Returns the timestamp like [`Timestamp::to_rfc3339`], always with three decimals. The
    /// standard of GeoPackage requires them.
    pub fn to_rfc3339_with_millis(self) -> String {
        let text = self.to_rfc3339();
        if text.len() == "1970-01-01T00:00:00.001Z".len() && text.as_bytes()[19] == b'.' {
            return text;
        }
        let Some((seconds, decimals)) = text.trim_end_matches('Z').split_once('.') else {
            return format!("{}.000Z", text.trim_end_matches('Z'));
        };
        format!("{seconds}.{decimals:0<3}Z")
    }

    /// Returns the timestamp as an RFC 3339 string in UTC.
    pub fn to_rfc3339(self) -> String {
        if let Ok(moment) = jiff::Timestamp::from_millisecond(self.0) {
            return moment.to_string();
        }
        match EPOCH.checked_add(SignedDuration::from_millis(self.0)) {
            Ok(moment) => format!("{moment}Z"),
            Err(_) => format!("@{}ms", self.0),
        }
    }
}

/// Source of wall-clock time.
pub trait Clock: Send + Sync + std::fmt::Debug {
    /// Returns the current time.
    fn now(&self) -> Timestamp;
}

/// Clock of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        Timestamp(jiff::Timestamp::now().as_millisecond())
    }
}

/// Stopwatch on the monotonic clock, for reports and deadlines. In a test that pauses the time of
/// Tokio, it follows that time, as the timers do.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Creates a running stopwatch.
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Creates a stopwatch that has already run for this time.
    pub fn started_before(elapsed: Duration) -> Self {
        let now = Instant::now();
        Self(now.checked_sub(elapsed).unwrap_or(now))
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}

/// Start of a deadline within this process.
///
/// The monotonic clock stops while the machine is suspended, and the wall clock can be changed.
/// Therefore [`Moment::elapsed`] measures with both clocks and returns the longer time.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    watch: Stopwatch,
    time: Timestamp,
}

impl Moment {
    /// Returns the current moment.
    pub fn now() -> Self {
        Self {
            watch: Stopwatch::start(),
            time: SystemClock.now(),
        }
    }

    /// Returns the time since this moment.
    pub fn elapsed(&self) -> Duration {
        self.watch.elapsed().max(SystemClock.now().since(self.time))
    }
}

/// Returns a new unique name for a run.
pub fn new_run() -> String {
    uuid::Uuid::now_v7().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_the_largest_unit_that_divides_it() {
        let short = |seconds| short_duration(Duration::from_secs(seconds));
        assert_eq!(
            [0, 45, 5_400, 86_400, 129_600, 604_800].map(short),
            ["0s", "45s", "90m", "24h", "36h", "7d"]
        );
        assert_eq!(short_duration(Duration::from_millis(59_001)), "1m");
    }

    #[test]
    fn a_moment_from_the_future_has_no_age() {
        let now = Timestamp::from_millis(1_000);
        assert_eq!(now.since(Timestamp::from_millis(5_000)), Duration::ZERO);
        assert_eq!(
            now.since(Timestamp::from_millis(400)),
            Duration::from_millis(600)
        );
    }

    #[test]
    fn rfc_3339_is_read_with_its_offset_and_written_in_utc() {
        let moment = Timestamp::parse_rfc3339("2026-08-08T12:00:00+02:00").unwrap();
        assert_eq!(moment.to_rfc3339(), "2026-08-08T10:00:00Z");
        assert_eq!(Timestamp::parse_rfc3339("2026-08-08"), None);
        let never = "9999-12-31T23:59:59Z";
        assert_eq!(Timestamp::parse_rfc3339(never).unwrap().to_rfc3339(), never);
    }
}
