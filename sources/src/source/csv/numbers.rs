//! Reads numbers as people write them.

use geoclaim_common::Setting;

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

/// Reads a text as a number with some decimal mark. A code is none: `007`, `+41`, `12E3`, or more digits
/// than 64 bits have.
pub(super) fn number(text: &str, mark: DecimalMark) -> Option<WrittenNumber> {
    let (mark, other) = match mark {
        DecimalMark::Point => ('.', ','),
        DecimalMark::Comma => (',', '.'),
    };
    let unsigned = text.strip_prefix(['-', '\u{2212}']);
    let (sign, text) = unsigned.map_or(("", text), |rest| ("-", rest));
    let (mantissa, exponent) = text
        .split_once(['e', 'E'])
        .map_or((text, None), |(a, b)| (a, Some(b)));
    let (whole, decimals) = mantissa
        .split_once(mark)
        .map_or((mantissa, None), |(a, b)| (a, Some(b)));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let whole = if whole.is_empty() && decimals.is_some() {
        "0"
    } else {
        whole
    };
    let mut groups = whole.split(|it| it == other || GROUP_SIGNS.contains(&it));
    let first = groups.next().filter(|it| is_digits(it))?;
    let is_grouped = first.len() < whole.len();
    if (first.starts_with('0') && whole != "0") || (is_grouped && first.len() > 3) {
        return None;
    }
    let mut json = [sign, first].concat();
    for group in groups {
        json += Some(group).filter(|it| it.len() == 3 && is_digits(it))?;
    }
    if let Some(decimals) = decimals {
        json = [&json, ".", Some(decimals).filter(|it| is_digits(it))?].concat();
    }
    if let Some(exponent) = exponent {
        let digits = exponent.strip_prefix(['+', '-']);
        digits
            .or(decimals.and(Some(exponent)))
            .filter(|it| is_digits(it))?;
        json = [&json, "e", exponent].concat();
    }
    let fits = match decimals.or(exponent) {
        None => json.parse::<i64>().is_ok(),
        Some(_) => json.parse::<f64>().is_ok_and(f64::is_finite),
    };
    fits.then_some(WrittenNumber { json, is_grouped })
}

/// Returns whether a cell is empty, or has what programs write for a missing value.
pub(super) fn is_missing(text: &str) -> bool {
    let text = text.trim();
    // The errors of spreadsheets, such as `#N/A`.
    let is_error = text.starts_with('#') && !text.contains(char::is_lowercase);
    text.is_empty() || is_error || MISSING.iter().any(|it| text.eq_ignore_ascii_case(it))
}

/// Reads a coordinate, which has no code, with each of the [`MARKS`].
pub(super) fn readings(text: &str) -> [Option<f64>; 2] {
    let text = text.trim().trim_end_matches('°').replace('\u{2212}', "-");
    let plain = |text: &str| text.parse::<f64>().ok().filter(|it| it.is_finite());
    let grouped = |mark| plain(&number(&text, mark)?.json);
    let with_point = plain(&text);
    if with_point.is_some() && !text.contains('.') {
        return [with_point; 2];
    }
    let with_comma = (!text.contains('.'))
        .then(|| plain(&text.replace(',', ".")))
        .flatten();
    [
        with_point.or_else(|| grouped(DecimalMark::Point)),
        with_comma.or_else(|| grouped(DecimalMark::Comma)),
    ]
}

pub(super) fn is_coordinate(text: &str) -> bool {
    readings(text) != [None; 2]
}

/// Reads a coordinate. `mark` decides a text such as `465.123`, which is a number with either mark.
pub(super) fn coordinate(text: &str, mark: Option<DecimalMark>) -> Result<f64, String> {
    let shown = || String::from_iter(text.chars().take(40));
    match (readings(text), mark) {
        ([None, None], _) => Err(format!("the coordinate {:?} is no decimal number; hint: {FOR_THE_OWNER}", shown())),
        ([Some(only), None] | [None, Some(only)], _) => Ok(only),
        ([Some(point), Some(comma)], _) if point == comma => Ok(point),
        ([Some(number), _], Some(DecimalMark::Point)) | ([_, Some(number)], Some(DecimalMark::Comma)) => Ok(number),
        (_, None) => Err(Setting::DecimalMark.after(format!(
            "the coordinate {:?} can be read in two ways, and the others have both decimal marks; hint: name the right one",
            shown()
        ))),
    }
}

/// What the coordinates of a file show of its decimal mark. Both columns have the same.
#[derive(Debug, Default)]
pub(super) struct CoordinateMarks {
    /// For each of the [`MARKS`], whether a coordinate is a number only with it.
    is_needed: [bool; 2],
    /// For each, whether it is the only sign of a coordinate that is a number with either.
    is_written: [bool; 2],
}

impl CoordinateMarks {
    pub(super) fn add(&mut self, text: &str) {
        match readings(text) {
            [Some(_), None] => self.is_needed[0] = true,
            [None, Some(_)] => self.is_needed[1] = true,
            [point, comma] if point != comma => {
                self.is_written[usize::from(text.contains(','))] = true
            }
            _ => {}
        }
    }

    /// Returns the mark; `None` if the coordinates have none, or both. Those that need a mark overrule the
    /// `declared` one, which can be meant for the other columns.
    pub(super) fn mark(&self, declared: Option<DecimalMark>) -> Option<DecimalMark> {
        let only = |shown: [bool; 2]| (shown[0] != shown[1]).then(|| MARKS[usize::from(shown[1])]);
        let written = only(self.is_written).filter(|_| self.is_needed == [false; 2]);
        only(self.is_needed).or(declared).or(written)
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
            let json = |mark| number(text, mark).map(|it| it.json);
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
