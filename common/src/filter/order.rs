//! The order of values, as PostgreSQL has it.

use std::cmp::Ordering;

use crate::values::{Cell, decimal, parse_time};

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
    pub(super) fn of(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let significant = all.trim_start_matches('0').len() as i64;
        let exponent =
            i64::from(exponent.parse::<i32>().ok()?) + significant - fraction.len() as i64;
        let (sign, exponent) = match significant {
            0 => (0, 0),
            _ => (if text.starts_with('-') { -1 } else { 1 }, exponent),
        };
        Some(Self {
            sign,
            exponent,
            digits: all.trim_matches('0').to_owned(),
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
        let of_size = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        let of_value = if self.sign < 0 {
            of_size.reverse()
        } else {
            of_size
        };
        self.sign.cmp(&other.sign).then(of_value)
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
    let of_nan = || one.is_nan().cmp(&other.is_nan());
    one.partial_cmp(&other).unwrap_or_else(of_nan)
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
        _ => Some(order_of_doubles(double(one)?, double(other)?)),
    }
}

/// Compares values of which one has no declared type.
pub(super) fn loose_order(one: &Cell<'_>, other: &Cell<'_>) -> Option<Ordering> {
    let (Cell::Text(first), Cell::Text(second)) = (one, other) else {
        return match (one, other) {
            (Cell::Text(text), _) => order(&meaning(text)?, other),
            (_, Cell::Text(text)) => order(one, &meaning(text)?),
            _ => order(one, other),
        };
    };
    // An instant can be written in several zones.
    let of_times = || order(&parse_time(second)?, &parse_time(first)?).map(Ordering::reverse);
    of_times().or_else(|| Some(first.cmp(second)))
}

/// Returns the time that a text spells, or the decimal that a publisher has made a text to keep its digits.
fn meaning(text: &str) -> Option<Cell<'_>> {
    let is_long = || {
        DecimalDigits::of(text).is_some_and(|it| it.digits.len() > 15) && decimal(text).is_string()
    };
    parse_time(text).or_else(|| is_long().then(|| Cell::Decimal(text.into())))
}

/// Returns a value of JSON. A number with decimals is a double, unless it has more digits than one.
pub(super) fn of_untyped(json: &str) -> Cell<'_> {
    let is_double = |text: &str| {
        text.contains(['.', 'e', 'E'])
            && DecimalDigits::of(text).is_some_and(|it| it.digits.len() <= DOUBLE_DIGITS)
    };
    match Cell::of_untyped(json) {
        Cell::Decimal(text) => match text.parse::<f64>() {
            Ok(number) if number.is_normal() && is_double(&text) => Cell::Real(number),
            _ => Cell::Decimal(text),
        },
        other => other,
    }
}
