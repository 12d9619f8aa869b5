//! Options with durations and times.

use std::time::Duration;

use clap::Args;
use geoclaim::{Timestamp, retention::ProtocolTiming};
use geoclaim_common::{
    Clock as _,
    clock::{SystemClock, UNITS, short_duration},
};

/// Parses a duration: a number with s, m, h or d.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    duration_in(text, None)
}

/// Parses a duration like [`duration`]. A number without a unit is in seconds.
pub(crate) fn duration_in_seconds(text: &str) -> Result<Duration, String> {
    duration_in(text, Some('s'))
}

/// Parses a duration like [`duration_in_seconds`], or a number with ms.
pub(crate) fn duration_or_milliseconds(text: &str) -> Result<Duration, String> {
    match text.strip_suffix("ms").map(str::parse) {
        Some(Ok(milliseconds)) => Ok(Duration::from_millis(milliseconds)),
        _ => duration_in_seconds(text).map_err(|_| {
            "expected an integer with ms, s, m, h or d, such as 50ms or 5s".to_owned()
        }),
    }
}

/// Parses a duration like [`duration`]. A number without a unit is in days.
pub(crate) fn duration_in_days(text: &str) -> Result<Duration, String> {
    duration_in(text, Some('d'))
}

/// Parses a duration. `default_unit` is the unit of a plain number, if that is allowed.
fn duration_in(text: &str, default_unit: Option<char>) -> Result<Duration, String> {
    parse_seconds(text, default_unit)
        .map(Duration::from_secs)
        .ok_or_else(|| "expected a number with s, m, h or d, such as 90m, 2h or 7d".to_owned())
}

fn parse_seconds(text: &str, default_unit: Option<char>) -> Option<u64> {
    let last = text.chars().last()?;
    let unit = if last.is_ascii_digit() {
        default_unit?
    } else {
        last
    };
    let (_, unit_seconds) = UNITS.iter().find(|(known, _)| *known == unit)?;
    let count: u64 = text.strip_suffix(unit).unwrap_or(text).parse().ok()?;
    count.checked_mul(*unit_seconds)
}

/// Returns a default of [`ProtocolTiming`] in the format that [`duration`] parses.
fn usual(time: fn(&ProtocolTiming) -> Duration) -> String {
    short_duration(time(&ProtocolTiming::default()))
}

/// Parses a time in RFC 3339, a date for its start in UTC, or an age that [`duration`] accepts.
pub(crate) fn parse_time(text: &str) -> Result<Timestamp, String> {
    Timestamp::parse_date_or_time(text, "00:00:00")
        .or_else(|| duration(text).ok().map(ago))
        .ok_or_else(|| {
            "expected a time such as 2026-08-08T12:00:00Z, a date, or an age such as 90m, 2h or 7d"
                .to_owned()
        })
}

/// Returns the time that lies `age` before now.
fn ago(age: Duration) -> Timestamp {
    let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    Timestamp::from_millis(SystemClock.now().as_millis().saturating_sub(age))
}

#[derive(Clone, Copy, Debug, Args)]
#[group(skip)]
pub(crate) struct PublishDeadlineArgs {
    /// Maximum time between a publisher's check that a body is stored and the broker's
    /// acknowledgement of its envelope. After that, the publisher checks the body again
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = usual(|timing| timing.publish_deadline), env = "GEOCLAIM_PUBLISH_DEADLINE")]
    pub(crate) publish_deadline: Duration,
}

/// Timing of the sweep. Publishers read it from the store.
#[derive(Clone, Copy, Debug, Args)]
#[command(next_help_heading = "Timing")]
pub(crate) struct TimingArgs {
    #[command(flatten)]
    publish: PublishDeadlineArgs,
    /// Allowance for clock differences, and for brokers that delete records late
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = usual(|timing| timing.margin))]
    margin: Duration,
    /// Minimum time between the sweep that plans a deletion and the one that carries it out
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = usual(|timing| timing.grace_period))]
    grace: Duration,
    /// Minimum age of a body that another publisher wrote, before a publisher relies on it
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = usual(|timing| timing.settle_time), hide = true)]
    settle: Duration,
    /// Maximum time between the last check of a body and its deletion
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = usual(|timing| timing.delete_deadline), hide = true)]
    delete_deadline: Duration,
}

impl TimingArgs {
    pub(crate) fn timing(&self) -> ProtocolTiming {
        ProtocolTiming {
            publish_deadline: self.publish.publish_deadline,
            margin: self.margin,
            settle_time: self.settle,
            delete_deadline: self.delete_deadline,
            grace_period: self.grace,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_without_a_unit_needs_a_default_unit() {
        assert!(duration("90").is_err());
        assert_eq!(duration_in_seconds("90"), Ok(Duration::from_secs(90)));
        assert_eq!(duration_in_days("2"), duration("48h"));
        assert_eq!(duration_in_days("48h"), duration("2d"));
        for wrong in ["", "m", "-1s", "1.5h", "3w", "1ö", "99999999999999999999d"] {
            assert!(duration_in_days(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn defaults_are_written_as_they_are_parsed() {
        assert_eq!(usual(|_| Duration::from_secs(5_400)), "90m");
        assert_eq!(usual(|timing| timing.grace_period), "1h");
        assert_eq!(
            duration(&usual(|timing| timing.margin)),
            Ok(ProtocolTiming::default().margin)
        );
    }
}
