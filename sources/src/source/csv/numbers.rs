//! Reads numbers as people write them.

use geoclaim_common::{Message, Setting};

use crate::{read::FOR_THE_OWNER, source::DecimalMark};

pub(super) const MARKS: [DecimalMark; 2] = [DecimalMark::Point, DecimalMark::Comma];

/// What programs write for a missing value, in upper case.
const MISSING: [&str; 7] = ["NA", "N/A", "NAN", "NULL", "NONE", "-", "\\N"];

/// Signs that separate thousands, besides the point or comma that is no decimal mark.
const GROUP_SIGNS: [char; 6] = ['\'', '\u{2019}', ' ', '\u{a0}', '\u{202f}', '\u{2009}'];

/// A number in the text of a cell.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct WrittenNumber {
    /// The number in JSON, with all its digits.
    pub(super) json: String,
    /// Whether signs separate its thousands.
    pub(super) is_grouped: bool,
}

/// Parses a text as a number with some decimal mark. Returns `None` also for what is more likely a
/// code: `007`, `+41`, `12E3`, or an integer beyond 64 bits.
pub(super) fn number(text: &str, mark: DecimalMark) -> Option<WrittenNumber> {
    let (mark, other_mark) = match mark {
        DecimalMark::Point => ('.', ','),
        DecimalMark::Comma => (',', '.'),
    };
    let (sign, text) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(unsigned) => ("-", unsigned),
        None => ("", text),
    };
    let (mantissa, exponent) = split_off(text, &['e', 'E']);
    let (integer_part, decimals) = split_off(mantissa, &[mark]);
    let integer_part = if integer_part.is_empty() && decimals.is_some() {
        "0"
    } else {
        integer_part
    };

    let mut groups =
        integer_part.split(|letter| letter == other_mark || GROUP_SIGNS.contains(&letter));
    let first = groups.next().filter(|group| is_digits(group))?;
    let is_grouped = first.len() < integer_part.len();
    // A leading zero shows a code, and no group of thousands has more than three digits.
    if (first.starts_with('0') && integer_part != "0") || (is_grouped && first.len() > 3) {
        return None;
    }
    let mut json = [sign, first].concat();
    for group in groups {
        if group.len() != 3 || !is_digits(group) {
            return None;
        }
        json += group;
    }

    if let Some(decimals) = decimals {
        if !is_digits(decimals) {
            return None;
        }
        json = [&json, ".", decimals].concat();
    }
    if let Some(exponent) = exponent {
        let is_valid = match exponent.strip_prefix(['+', '-']) {
            Some(digits) => is_digits(digits),
            // Without a sign and without decimals, as in `12E3`, it is a code.
            None => decimals.is_some() && is_digits(exponent),
        };
        if !is_valid {
            return None;
        }
        json = [&json, "e", exponent].concat();
    }

    let fits = match decimals.or(exponent) {
        None => json.parse::<i64>().is_ok(),
        Some(_) => json.parse::<f64>().is_ok_and(f64::is_finite),
    };
    fits.then_some(WrittenNumber { json, is_grouped })
}

/// Returns the text before the first of some separators, and the text after it if there is one.
fn split_off<'t>(text: &'t str, separators: &[char]) -> (&'t str, Option<&'t str>) {
    match text.split_once(separators) {
        Some((before, after)) => (before, Some(after)),
        None => (text, None),
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn finite(text: &str) -> Option<f64> {
    text.parse::<f64>().ok().filter(|number| number.is_finite())
}

/// Returns whether a cell is empty, or has what programs write for a missing value.
pub(super) fn is_missing(text: &str) -> bool {
    let text = text.trim();
    // The errors of spreadsheets, such as `#N/A`.
    let is_error = text.starts_with('#') && !text.contains(char::is_lowercase);
    text.is_empty()
        || is_error
        || MISSING
            .iter()
            .any(|marker| text.eq_ignore_ascii_case(marker))
}

/// Reads a coordinate with each of the [`MARKS`]. Unlike a [`number`], it is never taken for a code.
pub(super) fn parse_with_each_mark(text: &str) -> [Option<f64>; 2] {
    let text = text.trim().trim_end_matches('°').replace('\u{2212}', "-");
    let with_point = finite(&text);
    // A number without a point or a comma is the same with both marks.
    if with_point.is_some() && !text.contains('.') {
        return [with_point; 2];
    }

    let with_comma = if text.contains('.') {
        None
    } else {
        finite(&text.replace(',', "."))
    };
    let grouped = |mark| finite(&number(&text, mark)?.json);
    [
        with_point.or_else(|| grouped(DecimalMark::Point)),
        with_comma.or_else(|| grouped(DecimalMark::Comma)),
    ]
}

pub(super) fn is_coordinate(text: &str) -> bool {
    parse_with_each_mark(text) != [None; 2]
}

/// Parses a coordinate. `mark` decides a text such as `465.123`, which is a different number with
/// each decimal mark.
pub(super) fn coordinate(text: &str, mark: Option<DecimalMark>) -> Result<f64, Message> {
    let shown = || format!("{text:.40}");
    match (parse_with_each_mark(text), mark) {
        ([None, None], _) => Err(message!(
            "the coordinate {:?} is no decimal number; hint: {FOR_THE_OWNER}",
            shown()
        )),
        ([Some(only), None] | [None, Some(only)], _) => Ok(only),
        ([Some(point), Some(comma)], _) if point == comma => Ok(point),
        ([Some(point), _], Some(DecimalMark::Point)) => Ok(point),
        ([_, Some(comma)], Some(DecimalMark::Comma)) => Ok(comma),
        (_, None) => {
            let problem = message!(
                "the coordinate {:?} can be read in two ways, and the others have both decimal marks; hint: name the right one",
                shown()
            );
            Err(Setting::DecimalMark.after(problem))
        }
    }
}

/// Returns the one of the [`MARKS`] whose flag is set, unless both or none are.
pub(super) fn only_mark(flags: [bool; 2]) -> Option<DecimalMark> {
    match flags {
        [true, false] => Some(DecimalMark::Point),
        [false, true] => Some(DecimalMark::Comma),
        _ => None,
    }
}

/// What the coordinates of a file show of its decimal mark. Both columns have the same.
#[derive(Debug, Default)]
pub(super) struct CoordinateMarks {
    /// For each of the [`MARKS`], whether a coordinate is a number only with it.
    is_needed: [bool; 2],
    /// For each, whether it is the only sign of a coordinate that is a number with either.
    is_present: [bool; 2],
}

impl CoordinateMarks {
    pub(super) fn add(&mut self, text: &str) {
        match parse_with_each_mark(text) {
            [Some(_), None] => self.is_needed[0] = true,
            [None, Some(_)] => self.is_needed[1] = true,
            [point, comma] if point != comma => {
                self.is_present[usize::from(text.contains(','))] = true
            }
            _ => {}
        }
    }

    /// Returns the mark; `None` if the coordinates have none, or both. Those that need a mark overrule the
    /// `declared` one, which can be meant for the other columns.
    pub(super) fn mark(&self, declared: Option<DecimalMark>) -> Option<DecimalMark> {
        if self.is_needed == [false; 2] {
            declared.or(only_mark(self.is_present))
        } else {
            only_mark(self.is_needed).or(declared)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits_and_codes_are_none() {
        for (text, with_point, with_comma) in [
            ("0", Some("0"), Some("0")),
            ("\u{2212}12", Some("-12"), Some("-12")),
            ("1.50", Some("1.50"), None),
            (",5", None, Some("0.5")),
            ("1,234", Some("1234"), Some("1.234")),
            ("1.234.567,8", None, Some("1234567.8")),
            ("2'600'000.5", Some("2600000.5"), None),
            ("1,5E+03", None, Some("1.5e+03")),
            ("1e-7", Some("1e-7"), Some("1e-7")),
        ] {
            let json = |mark| number(text, mark).map(|number| number.json);
            assert_eq!(json(DecimalMark::Point).as_deref(), with_point, "{text}");
            assert_eq!(json(DecimalMark::Comma).as_deref(), with_comma, "{text}");
        }

        for code in [
            "01067",
            "+41",
            "12E3",
            "1.",
            "-",
            "",
            "1.2.3",
            "12345678901234567890",
            "1.0e999",
            "NaN",
        ] {
            assert_eq!(number(code, DecimalMark::Point), None, "{code}");
        }
    }
}
