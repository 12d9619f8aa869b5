//! Reads the version and the time of an event as feeds write them.
//!
//! An error is the cause with its advice. The caller names the property or the argument.

use std::{ops::RangeInclusive, time::Duration};

use geoclaim_common::{Message, Timestamp};

/// The years 1 to 9999, which envelopes and all sinks can hold, in milliseconds since 1970.
pub(crate) const VALID_MILLIS: RangeInclusive<i64> = -62_135_596_800_000..=253_402_300_799_999;

/// Numbers that count as seconds since 1970: those with ten digits, from September 2001 on.
const SECONDS: RangeInclusive<i64> = 1_000_000_000..=9_999_999_999;

/// Numbers that count as milliseconds since 1970: from March 1973 on.
const MILLIS: RangeInclusive<i64> = 100_000_000_000..=*VALID_MILLIS.end();

/// How far a time that serves as a version can be ahead of the clock.
const MAX_AHEAD: Duration = Duration::from_secs(86_400);

/// What the text of a version or a time says.
enum WrittenValue<'a> {
    /// The integer part, and the decimals without their trailing zeros.
    Number(i64, &'a str),
    Time(Timestamp),
}

fn parse_value(text: &str) -> Option<WrittenValue<'_>> {
    let text = text.trim();
    let (integer, decimals) = text.split_once('.').unwrap_or((text, ""));
    if let Ok(integer) = integer.parse()
        && decimals.bytes().all(|byte| byte.is_ascii_digit())
    {
        return Some(WrittenValue::Number(
            integer,
            decimals.trim_end_matches('0'),
        ));
    }
    Timestamp::parse_rfc3339(text)
        .filter(|time| VALID_MILLIS.contains(&time.as_millis()))
        .map(WrittenValue::Time)
}

/// Reads a version: an integer, or a time in RFC 3339, which counts as its milliseconds.
///
/// # Errors
/// Returns an error for any other text, and for a time that is more than a day after `now`.
pub fn read_version(text: &str, now: Timestamp) -> Result<i64, Message> {
    match parse_value(text) {
        Some(WrittenValue::Number(version, "")) => Ok(version),
        Some(WrittenValue::Time(time)) => check_not_ahead(time, now).map(|()| time.as_millis()),
        _ => Err(parse_error(text, "integer of 64 bits")),
    }
}

/// Reads a version from a text that is also the time of the event. A number must then be a valid
/// time too.
///
/// # Errors
/// The errors of [`read_version`] and [`read_time`].
pub fn read_time_as_version(text: &str, now: Timestamp) -> Result<i64, Message> {
    check_not_ahead(read_time(text)?, now)?;
    read_version(text, now)
}

/// Reads a time: RFC 3339, or seconds or milliseconds since 1970.
///
/// # Errors
/// Returns an error for a time without an offset, and for a number whose unit is unclear.
pub fn read_time(text: &str) -> Result<Timestamp, Message> {
    match parse_value(text) {
        Some(WrittenValue::Time(time)) => Ok(time),
        Some(WrittenValue::Number(seconds, decimals)) if SECONDS.contains(&seconds) => {
            // Pads or cuts the decimals to three digits.
            let millis: i64 = format!("{decimals:0<3.3}").parse().unwrap_or_default();
            Ok(Timestamp::from_millis(seconds * 1_000 + millis))
        }
        // Such digits would otherwise pass as milliseconds.
        Some(WrittenValue::Number(number, _)) if is_compact_time(&number.to_string()) => {
            Err(message!(
                "{number} looks like a date and a time without an offset; hint: write it with its offset, as in 2026-08-08T10:00:00Z"
            ))
        }
        Some(WrittenValue::Number(millis, _)) if MILLIS.contains(&millis) => {
            Ok(Timestamp::from_millis(millis))
        }
        _ => Err(parse_error(
            text,
            "Unix time in seconds (10 digits) or milliseconds",
        )),
    }
}

/// Returns whether digits spell a time from 1900 to 2099, as `20260601120000` does.
fn is_compact_time(digits: &str) -> bool {
    let (date, clock) = digits.split_at_checked(8).unwrap_or_default();
    ("1900".."2100").contains(&date) && Timestamp::parse_date_or_time(date, clock).is_some()
}

/// Checks a time that serves as a version.
fn check_not_ahead(time: Timestamp, now: Timestamp) -> Result<(), Message> {
    if time.since(now) <= MAX_AHEAD {
        return Ok(());
    }
    Err(message!(
        "{} is more than a day ahead, and would hide all changes of the feature until then; hint: check the clocks of the source and the publisher",
        time.to_rfc3339()
    ))
}

fn parse_error(text: &str, number: &str) -> Message {
    let shown = format!("{text:.40}");
    message!(
        "{shown:?} is no RFC 3339 time and no {number}; hint: give such a number, or a time with an offset, such as 2026-08-08T10:00:00Z"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-08-08T10:00:00Z.
    const NOW: Timestamp = Timestamp::from_millis(1_786_183_200_000);

    #[test]
    fn a_time_is_the_same_in_each_spelling() {
        for (text, millis) in [
            ("1786183200", 0),
            (" 1786183200.0 ", 0),
            ("1786183200.5", 500),
            ("1786183200.012999", 12),
            ("1786183200012.0", 12),
            ("2026-08-08 12:00:00.012999+02", 12),
        ] {
            let expected = NOW.after(Duration::from_millis(millis));
            assert_eq!(read_time(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_time_without_a_clear_unit_or_offset_is_refused() {
        for text in [
            "1786183200000000",
            "17861832000",
            "20260808",
            "-1",
            "1.78618E+12",
            "2026-08-08T10:00:00",
            "",
        ] {
            let problem = read_time(text).unwrap_err();
            assert!(problem.to_string().contains("no Unix time"), "{problem}");
        }
    }

    #[test]
    fn a_version_keeps_each_digit_of_its_number() {
        for (text, version) in [
            ("2.0", 2),
            ("-20", -20),
            ("1786183200", 1_786_183_200),
            ("9223372036854775807.00", i64::MAX),
        ] {
            assert_eq!(read_version(text, NOW), Ok(version));
        }
        for text in ["1.5", "1.0.0", "1.0e3", "9223372036854775808", "2026-08-08"] {
            let problem = read_version(text, NOW).unwrap_err();
            assert!(problem.to_string().contains("no integer"), "{problem}");
        }
    }

    #[test]
    fn a_time_is_a_version_up_to_a_day_ahead() {
        assert_eq!(
            read_version("2026-08-09T10:00:00Z", NOW),
            Ok(1_786_269_600_000)
        );
        let problem = read_version("2026-08-09T10:00:00.001Z", NOW).unwrap_err();
        assert!(
            problem.to_string().contains("more than a day ahead"),
            "{problem}"
        );
    }
}
