//! Dates and times as text. Unlike the calendar of `jiff`, that of a table has years beyond 9999, and infinity.

use std::io::Write as _;

use jiff::civil::{Date, DateTime, Time};

use super::cell::Cell;
use crate::values::PropertyValue;

pub(super) const SECOND: i64 = 1_000_000_000;
pub(super) const DAY: i64 = 86_400 * SECOND;

/// The calendar repeats after 400 years, which have this number of days.
const ERA_DAYS: i64 = 146_097;

pub(super) const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// How a time is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeStyle {
    /// As RFC 3339, with the decimals that it needs.
    Plain,
    /// With at least three decimals.
    GeoPackage,
    /// Without a year 0.
    Postgres,
}

/// Reads a date, a time of day, or both. `infinity` is a date.
pub fn parse_time(text: &str) -> Option<Cell<'static>> {
    match text {
        "infinity" => Some(Cell::Date(i32::MAX)),
        "-infinity" => Some(Cell::Date(-i32::MAX)),
        "24:00:00" => Some(Cell::Time(DAY)),
        _ => parse_usual(text).or_else(|| parse_far(text)),
    }
}

/// Returns a date or a time of GDAL or XML in the spelling that [`parse_time`] reads, if it is one.
pub fn respelled_time(text: &str) -> Option<String> {
    let mut respelled = text.trim().replace('/', "-").replacen(' ', "T", 1);
    match respelled.as_bytes().get(10..).unwrap_or_default() {
        // XML gives a date a zone, which does not change its day.
        b"Z" | [b'+' | b'-', _, _, b':', _, _] => respelled.truncate(10),
        [_, _, _, b':', _, b'0'..=b'9', rest @ ..] if !rest.starts_with(b":") => {
            respelled.insert_str(16, ":00");
        }
        _ => {}
    }
    parse_time(&respelled).is_some().then_some(respelled)
}

fn parse_usual(text: &str) -> Option<Cell<'static>> {
    Some(match PropertyValue::of_string(text) {
        PropertyValue::Date(date) => {
            let hours = date.duration_since(EPOCH.date()).as_hours();
            Cell::Date((hours / 24).try_into().ok()?)
        }
        PropertyValue::Time(time) => {
            let nanos = time.duration_since(Time::midnight()).as_nanos();
            Cell::Time(nanos.try_into().ok()?)
        }
        PropertyValue::Moment { time, zone } => Cell::Moment {
            nanos: time.duration_since(EPOCH).as_nanos(),
            is_utc: !zone.is_empty(),
        },
        _ => return None,
    })
}

/// Reads a time in a year with more than four digits, or with `BC`, as one in a nearer era.
fn parse_far(text: &str) -> Option<Cell<'static>> {
    let before_christ = text.strip_suffix(" BC");
    let (digits, rest) = before_christ.unwrap_or(text).split_once('-')?;
    if !(4..=9).contains(&digits.len()) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let written_year: i64 = digits.parse().ok()?;
    // There is no year 0 BC: 1 BC is the year 0, and 2 BC is the year -1.
    let year = if before_christ.is_some() {
        1 - written_year
    } else {
        written_year
    };
    // The calendar repeats every 400 years. So the date is parsed in the years 2000 to 2399, and
    // then moved by whole cycles.
    let days = (year - 2_000).div_euclid(400) * ERA_DAYS;
    match parse_usual(&format!("{}-{rest}", 2_000 + year.rem_euclid(400)))? {
        Cell::Date(near) => (i64::from(near) + days).try_into().ok().map(Cell::Date),
        Cell::Moment { nanos, is_utc } => Some(Cell::Moment {
            nanos: nanos + i128::from(days) * i128::from(DAY),
            is_utc,
        }),
        _ => None,
    }
}

/// Returns the midnight of a date in nanoseconds since 1970.
pub(super) fn midnight(days: i32) -> i128 {
    if days.unsigned_abs() == i32::MAX.unsigned_abs() {
        return i128::from(days.signum()) * i128::MAX;
    }
    i128::from(days) * i128::from(DAY)
}

impl Cell<'_> {
    /// Returns a date or a timestamp in nanoseconds since 1970.
    pub fn instant(&self) -> Option<i128> {
        match self {
            Self::Date(days) => Some(midnight(*days)),
            Self::Moment { nanos, .. } => Some(*nanos),
            _ => None,
        }
    }

    /// Appends a date or a time as text, and nothing for any other value.
    pub fn write_time(&self, style: TimeStyle, to: &mut Vec<u8>) {
        if let Self::Time(nanos) = self {
            return write_clock(*nanos, false, to);
        }
        let nanos = match self.instant() {
            Some(i128::MAX) => return to.extend(b"infinity"),
            Some(nanos) if nanos == -i128::MAX => return to.extend(b"-infinity"),
            Some(nanos) => nanos,
            None => return,
        };

        let days = match self {
            Self::Date(days) => i64::from(*days),
            _ => nanos.div_euclid(DAY.into()) as i64,
        };
        let (year, date) = civil(days);
        // PostgreSQL has no year 0, and calls it 1 BC.
        let is_before_christ = year < 0 || (year == 0 && style == TimeStyle::Postgres);
        write_digits(if is_before_christ { 1 - year } else { year }, 4, to);
        for part in [date.month(), date.day()] {
            to.push(b'-');
            write_digits(part.into(), 2, to);
        }

        if let Self::Moment { is_utc, .. } = self {
            to.push(b'T');
            let nanos_of_day = (nanos - i128::from(days) * i128::from(DAY)) as i64;
            write_clock(nanos_of_day, style == TimeStyle::GeoPackage, to);
            if *is_utc {
                to.push(b'Z');
            }
        }
        if is_before_christ {
            to.extend(b" BC");
        }
    }
}

/// Returns the year of a day since 1970, and a date with its month and day.
fn civil(days: i64) -> (i64, Date) {
    let near = jiff::SignedDuration::from_hours(24 * days.rem_euclid(ERA_DAYS));
    let date = EPOCH.date().saturating_add(near);
    let year = i64::from(date.year()) + 400 * days.div_euclid(ERA_DAYS);
    (year, date)
}

/// Appends a time of day with the decimals that it needs. With `has_millis`, it has at least three.
fn write_clock(nanos: i64, has_millis: bool, to: &mut Vec<u8>) {
    let seconds = nanos.div_euclid(SECOND);
    let fraction = nanos.rem_euclid(SECOND);
    write_digits(seconds / 3_600, 2, to);
    for part in [seconds / 60 % 60, seconds % 60] {
        to.push(b':');
        write_digits(part, 2, to);
    }

    if has_millis && fraction % 1_000_000 == 0 {
        to.push(b'.');
        write_digits(fraction / 1_000_000, 3, to);
    } else if fraction > 0 {
        to.push(b'.');
        write_digits(fraction, 9, to);
        while to.last() == Some(&b'0') {
            to.pop();
        }
    }
}

fn write_digits(number: i64, width: u32, to: &mut Vec<u8>) {
    if !(0..10_i64.pow(width)).contains(&number) {
        // Writing to memory cannot fail.
        let _ = write!(to, "{number}");
        return;
    }

    let start = to.len();
    to.resize(start + width as usize, b'0');
    let mut rest = number;
    for digit in to[start..].iter_mut().rev() {
        *digit += (rest % 10) as u8;
        rest /= 10;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_other_writers_get_the_usual_spelling() {
        for (text, usual) in [
            ("1990-03-04Z", Some("1990-03-04")),
            ("1990-03-04-05:00", Some("1990-03-04")),
            (" 1990/03/04 ", Some("1990-03-04")),
            ("1990/03/04 12:30", Some("1990-03-04T12:30:00")),
            ("1990/03/04 12:30:05+02", Some("1990-03-04T12:30:05+02")),
            ("03/04/1990", None),
            ("1990-03-04/05", None),
            ("1990-03-04 12:3ö", None),
        ] {
            assert_eq!(respelled_time(text).as_deref(), usual, "{text}");
        }
    }

    #[test]
    fn far_times_keep_their_text() {
        for text in [
            "0044-03-15 BC",
            "0000-02-29",
            "1969-12-31T23:59:59.999999999Z",
            "4713-01-01T00:00:01.5 BC",
            "294246-12-31T23:59:59.999999Z",
            "5874897-12-31",
            "-infinity",
            "24:00:00",
        ] {
            let mut written = Vec::new();
            let time = parse_time(text).unwrap();
            time.write_time(TimeStyle::Plain, &mut written);
            assert_eq!(str::from_utf8(&written), Ok(text));
        }
    }

    #[test]
    fn days_are_those_of_postgresql() {
        assert_eq!(parse_time("0044-03-15 BC"), Some(Cell::Date(-735_160)));
        assert_eq!(parse_time("10000-01-01"), Some(Cell::Date(2_932_897)));
    }

    #[test]
    fn times_count_from_1970_in_utc() {
        let instant = |text| parse_time(text).unwrap().instant();
        assert_eq!(instant("1970-01-01T02:00:00.5+02:00"), Some(500_000_000));
        assert_eq!(instant("1969-12-31T23:59:59.999999999"), Some(-1));
        assert_eq!(parse_time("1969-12-31"), Some(Cell::Date(-1)));
    }
}
