//! The order of values, as PostgreSQL has it.

use std::cmp::Ordering;

use crate::values::{Cell, parse_time};

/// Most significant digits with which programs print a double.
const DOUBLE_DIGITS: usize = 17;

/// Number of any length: `0.DIGITS` times a power of ten.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DecimalDigits {
    sign: i8,
    exponent: i64,
    /// Without zeros at either end.
    digits: String,
}

impl DecimalDigits {
    /// Parses a decimal number without rounding it. Returns `None` if the text is no number.
    pub(super) fn of(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all_digits = [whole, fraction].concat();
        if all_digits.is_empty() || !all_digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let exponent = i64::from(exponent.parse::<i32>().ok()?);

        let significant = all_digits.trim_start_matches('0');
        if significant.is_empty() {
            return Some(Self {
                sign: 0,
                exponent: 0,
                digits: String::new(),
            });
        }
        Some(Self {
            sign: if text.starts_with('-') { -1 } else { 1 },
            exponent: exponent + significant.len() as i64 - fraction.len() as i64,
            digits: significant.trim_end_matches('0').to_owned(),
        })
    }

    fn of_cell(value: &Cell<'_>) -> Option<Self> {
        match value {
            Cell::Whole(number) => Self::of(&number.to_string()),
            Cell::Decimal(digits) => Self::of(digits),
            _ => None,
        }
    }

    fn order(&self, other: &Self) -> Ordering {
        let by_magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        let by_value = if self.sign < 0 {
            by_magnitude.reverse()
        } else {
            by_magnitude
        };
        self.sign.cmp(&other.sign).then(by_value)
    }
}

fn double(value: &Cell<'_>) -> Option<f64> {
    match value {
        Cell::Whole(number) => Some(*number as f64),
        Cell::Single(number) => Some((*number).into()),
        Cell::Real(number) => Some(*number),
        Cell::Decimal(digits) => digits.parse().ok(),
        _ => None,
    }
}

/// NaN is equal to itself, and greater than all numbers.
fn order_of_doubles(one: f64, other: f64) -> Ordering {
    one.partial_cmp(&other)
        .unwrap_or_else(|| one.is_nan().cmp(&other.is_nan()))
}

/// Returns `None` for a null, and for values of different types.
pub(super) fn order(one: &Cell<'_>, other: &Cell<'_>) -> Option<Ordering> {
    match (one, other) {
        (Cell::Boolean(one), Cell::Boolean(other)) => Some(one.cmp(other)),
        (Cell::Whole(one), Cell::Whole(other)) => Some(one.cmp(other)),
        (Cell::Text(one), Cell::Text(other)) => Some(one.cmp(other)),
        (Cell::Bytes(one), Cell::Bytes(other)) => Some(one.cmp(other)),
        (Cell::Time(one), Cell::Time(other)) => Some(one.cmp(other)),
        (Cell::Date(_) | Cell::Moment { .. }, _) => Some(one.instant()?.cmp(&other.instant()?)),
        (Cell::Whole(_) | Cell::Decimal(_), Cell::Whole(_) | Cell::Decimal(_)) => {
            order_of_decimals(one, other)
        }
        _ => Some(order_of_doubles(double(one)?, double(other)?)),
    }
}

/// Compares integers and decimals with all their digits.
fn order_of_decimals(one: &Cell<'_>, other: &Cell<'_>) -> Option<Ordering> {
    // Beside NaN and infinity, each finite number is like zero.
    Some(
        match (DecimalDigits::of_cell(one), DecimalDigits::of_cell(other)) {
            (Some(one), Some(other)) => one.order(&other),
            (Some(_), None) => order_of_doubles(0.0, double(other)?),
            (None, Some(_)) => order_of_doubles(double(one)?, 0.0),
            (None, None) => order_of_doubles(double(one)?, double(other)?),
        },
    )
}

/// Compares values of which one has no declared type.
pub(super) fn loose_order(one: &Cell<'_>, other: &Cell<'_>) -> Option<Ordering> {
    match (one, other) {
        (Cell::Text(one), Cell::Text(other)) => {
            Some(order_of_times(one, other).unwrap_or_else(|| one.cmp(other)))
        }
        (Cell::Text(text), _) => order(&meaning(text)?, other),
        (_, Cell::Text(text)) => order(one, &meaning(text)?),
        _ => order(one, other),
    }
}

/// Compares two texts as times, if both are. An instant can be written in several zones.
fn order_of_times(one: &str, other: &str) -> Option<Ordering> {
    // `other` is usually the literal. If that is no time, the value of each row is not parsed.
    let other = parse_time(other)?;
    order(&other, &parse_time(one)?).map(Ordering::reverse)
}

/// Returns the time or the number that a text spells. `1.234` spells none, because its point can
/// separate thousands.
fn meaning(text: &str) -> Option<Cell<'_>> {
    let text = text.trim();
    if let Some(time) = parse_time(text) {
        return Some(time);
    }
    DecimalDigits::of(text)?;
    let (whole, decimals) = text
        .trim_start_matches('-')
        .split_once('.')
        .unwrap_or_default();
    let is_ambiguous = decimals.len() == 3
        && matches!(whole.as_bytes(), [b'1'..=b'9', rest @ ..] if rest.len() < 3);
    (!is_ambiguous).then(|| Cell::Decimal(text.into()))
}

/// Returns whether a value is a date or a timestamp, or a text that begins like one of ISO 8601.
fn is_date(value: &Cell<'_>) -> bool {
    let Cell::Text(text) = value else {
        return value.instant().is_some();
    };
    let is_instant = |text| parse_time(text).is_some_and(|time| time.instant().is_some());
    is_instant(text) || text.get(..10).is_some_and(is_instant)
}

/// Returns whether `other` is a date or a number, and the `value` of a row cannot be read as one. A
/// blank text counts as missing.
pub(super) fn is_unreadable(value: &Cell<'_>, other: &Cell<'_>) -> bool {
    match (value, other) {
        (Cell::Null, _) => false,
        (Cell::Text(text), _) if text.trim().is_empty() => false,
        (Cell::Text(_), _) if other.instant().is_some() || double(other).is_some() => {
            loose_order(value, other).is_none()
        }
        // A code such as `2024-05-01-A` only begins like a date.
        (_, Cell::Text(text))
            if text
                .as_bytes()
                .get(10)
                .is_some_and(|next| !b"T ".contains(next)) =>
        {
            false
        }
        _ => is_date(other) && !is_date(value),
    }
}

/// Returns a value of JSON. A number with decimals is a double, unless it has more digits than one.
pub(super) fn of_untyped(json: &str) -> Cell<'_> {
    match Cell::of_untyped(json) {
        Cell::Decimal(text) => match text.parse::<f64>() {
            Ok(number) if number.is_normal() && is_written_as_double(&text) => Cell::Real(number),
            _ => Cell::Decimal(text),
        },
        other => other,
    }
}

fn is_written_as_double(text: &str) -> bool {
    text.contains(['.', 'e', 'E'])
        && DecimalDigits::of(text).is_some_and(|number| number.digits.len() <= DOUBLE_DIGITS)
}
