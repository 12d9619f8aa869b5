//! Numbers as text.

use std::borrow::Cow;

/// Number of significant digits that each double keeps.
pub(super) const SAFE_DIGITS: usize = 15;

/// Number of significant digits that tell all doubles apart.
const PRINTED_DIGITS: usize = 17;

/// Returns an integer, however it is written.
pub fn whole(text: &str) -> Option<i128> {
    if let Ok(integer) = text.parse() {
        return Some(integer);
    }
    let real: f64 = text.parse().ok()?;
    let is_exact = real.fract() == 0.0 && real.abs() <= 2_f64.powi(53);
    is_exact.then_some(real as i128)
}

/// Returns the double of a number whose digits it keeps in any case.
pub fn short(text: &str) -> Option<f64> {
    let mantissa = text.bytes().take_while(|byte| !b"eE".contains(byte));
    if mantissa.filter(u8::is_ascii_digit).count() > SAFE_DIGITS {
        return None;
    }
    let real: f64 = text.parse().ok()?;
    // With an exponent, zero can be the result of an underflow.
    let is_exact_zero = real == 0.0 && !text.contains(['e', 'E']);
    (real.is_normal() || is_exact_zero).then_some(real)
}

/// Returns the shortest form of a number, unless that has other digits.
pub(super) fn shortest(text: &str) -> Cow<'_, str> {
    match (short(text), whole(text)) {
        (Some(_), Some(whole)) => whole.to_string().into(),
        (Some(real), None) => format!("{real:?}").into(),
        (None, _) => text.into(),
    }
}

/// Returns whether a double prints as these digits, apart from zeros at their end.
pub fn is_double(text: &str) -> bool {
    let digits = without_last_zeros(text);
    short(digits).is_some()
        || digits
            .parse()
            .is_ok_and(|real: f64| real.to_string() == digits)
}

/// Returns the digits of a number without zeros at either end, and the place of its point.
pub(super) fn significant(number: &str) -> Option<(String, i64)> {
    let number = number.trim_start_matches('-');
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, decimals) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all_digits = [whole, decimals].concat();
    let digits = all_digits.trim_start_matches('0');
    let point = i64::from(exponent.parse::<i32>().ok()?) + digits.len() as i64;
    Some(match digits.trim_end_matches('0') {
        "" => (String::new(), 0),
        digits => (digits.to_owned(), point - decimals.len() as i64),
    })
}

/// Returns whether a text is a spelling of `number`, which is its nearest double.
pub(super) fn spells_double(text: &str, number: f64) -> bool {
    let Some(exact) = significant(text) else {
        return false;
    };
    let has_same_digits = |other: String| significant(&other).as_ref() == Some(&exact);
    if text.contains(['.', 'e', 'E']) {
        // The text can be the shortest form of the double, or the double rounded to as many
        // digits as the text has. No double has over 767 digits, so 800 only limits the work.
        let (digits, _) = &exact;
        let decimals = digits.len().saturating_sub(1).min(800);
        has_same_digits(format!("{number:e}")) || has_same_digits(format!("{number:.decimals$e}"))
    } else {
        // An integer is never taken as rounded: 4611686018427388000 differs from its double,
        // 4611686018427387904.
        has_same_digits(format!("{number:.0}"))
    }
}

/// Returns whether a JSON number has more digits than a double needs, and is no spelling of one.
/// Shorter numbers count as doubles, because programs differ in the last digit that they print.
pub fn is_long_decimal(json: &str) -> bool {
    let digits = json
        .bytes()
        .take_while(|byte| !b"eE".contains(byte))
        .filter(u8::is_ascii_digit)
        .skip_while(|digit| *digit == b'0');
    digits.skip(PRINTED_DIGITS).any(|digit| digit != b'0')
        && json.parse().is_ok_and(|real| !spells_double(json, real))
}

/// Returns a decimal number without the zeros at the end of its fraction.
pub fn without_last_zeros(text: &str) -> &str {
    if !text.contains('.') || text.contains(['e', 'E']) {
        return text;
    }
    text.trim_end_matches('0').trim_end_matches('.')
}

/// Returns the value of `NaN`, `Infinity` or `-Infinity`, as PostgreSQL writes them.
pub fn not_finite(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Returns the digits of a double, or the word for one that is not finite.
pub(super) fn digits_of(real: f64) -> String {
    match real {
        f64::INFINITY => "Infinity".to_owned(),
        f64::NEG_INFINITY => "-Infinity".to_owned(),
        _ => real.to_string(),
    }
}

/// Returns the digits of a number in units of its last decimal; `None` unless the type has all its digits.
pub fn scaled(text: &str, precision: u8, scale: u8) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
    let (whole, decimals) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all_digits = [whole, decimals].concat();
    if all_digits.is_empty() || !all_digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let digits = all_digits.trim_matches('0');
    if digits.is_empty() {
        return Some("0".to_owned());
    }

    let last_zeros = all_digits.len() - all_digits.trim_end_matches('0').len();
    let zeros = i64::from(exponent.parse::<i32>().ok()?) + i64::from(scale) + last_zeros as i64
        - decimals.len() as i64;
    // A negative count means that the number has more decimals than the scale allows.
    let zeros = usize::try_from(zeros).ok()?;
    if digits.len() + zeros > precision.into() {
        return None;
    }

    let sign = &mantissa[..mantissa.len() - unsigned.len()];
    Some(format!("{sign}{digits}{}", "0".repeat(zeros)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decimal_type_takes_only_what_it_holds() {
        let scaled_of = |text| scaled(text, 5, 2).map(|digits| digits.parse::<i128>().unwrap());
        assert_eq!(scaled_of("-123.4"), Some(-12_340));
        assert_eq!(scaled_of("1.500000"), Some(150));
        assert_eq!(scaled_of("12e-2"), Some(12));
        assert_eq!(scaled_of("-0.00"), Some(0));
        for text in ["1234", "0.001", "NaN", "1e9999", ""] {
            assert_eq!(scaled_of(text), None, "{text}");
        }
    }

    #[test]
    fn no_spelling_of_a_double_is_a_long_decimal() {
        for text in [
            "0.10000000000000001",
            "0.10000000000000000555",
            "1.50000000000000000000",
        ] {
            assert!(!is_long_decimal(text), "{text}");
        }
        for text in ["1234567890123456.78", "-1.00000000000000001e-3"] {
            assert!(is_long_decimal(text), "{text}");
        }
    }

    #[test]
    fn only_zeros_after_the_point_are_removed() {
        let numbers = ["100", "100.00", "0.000", "-1.250", "1.5e10"];
        let expected = ["100", "100", "0", "-1.25", "1.5e10"];
        assert_eq!(numbers.map(without_last_zeros), expected);
    }
}
