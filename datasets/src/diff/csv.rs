//! Writes the rows of a diff as CSV that is safe to open in a spreadsheet.

use std::{
    borrow::Cow,
    io::{self, BufWriter, Write},
};

use geoclaim_common::{Fault, values::Column};

use super::{
    TableDiff,
    listing::{DiffReader, LABEL_COUNT},
};
use crate::{FieldValue, read::export::unwritten, release::free_name};

/// Characters with which a formula begins, also in their wide forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

impl TableDiff {
    /// Writes the [features](Self::table) as CSV in UTF-8, without their geometries and the
    /// [withheld columns](Self::withheld_columns). The column `feature_id` follows the three labels.
    ///
    /// Null is an empty field, and empty text is `""`. A field that a spreadsheet would take for a
    /// formula gets `'` in front.
    ///
    /// # Errors
    /// Returns the errors of [`Self::check_shown`], and of `out`.
    pub fn write_csv(&self, out: impl Write) -> Result<(), Fault> {
        self.check_shown()?;
        let diff = self.of_first_table();
        let reader = DiffReader::of(diff);
        let columns: &[Column] = diff.table.columns();
        let shown = reader.shown(columns);
        let mut out = BufWriter::with_capacity(256 << 10, out);

        let name = |column: &Column| FieldValue::Text(column.name.clone());
        let header = columns
            .iter()
            .take(LABEL_COUNT)
            .map(name)
            .chain([FieldValue::Text(free_name("feature_id", columns))])
            .chain(shown.iter().map(|index| name(&columns[*index])));
        write_record(header, &mut out).map_err(unwritten)?;

        for rows in diff.table.batches() {
            let rows = rows?;
            for row in 0..rows.len() {
                let record = reader
                    .labels(&rows, row)
                    .into_iter()
                    .chain([FieldValue::Text(rows.id(row).to_owned())])
                    .chain(shown.iter().map(|index| FieldValue::at(&rows, *index, row)));
                write_record(record, &mut out).map_err(unwritten)?;
            }
        }
        out.flush().map_err(unwritten)
    }
}

fn write_record(values: impl Iterator<Item = FieldValue>, out: &mut impl Write) -> io::Result<()> {
    for (index, value) in values.enumerate() {
        let comma = if index > 0 { "," } else { "" };
        write!(
            out,
            "{comma}{}",
            value.text().map(field).unwrap_or_default()
        )?;
    }
    out.write_all(b"\n")
}

/// Returns the field of a value that is not null. The crate `csv` cannot quote only empty text.
fn field(text: &str) -> Cow<'_, str> {
    let guard = if is_like_formula(text) { "'" } else { "" };
    let needs_quotes = text.is_empty() || text.contains([',', ';', '"', '\t', '\r', '\n']);
    if guard.is_empty() && !needs_quotes {
        return text.into();
    }
    format!("\"{guard}{}\"", text.replace('"', "\"\"")).into()
}

/// Returns whether a text needs an apostrophe. One that has it gets another, so that a program can
/// always remove the first.
fn is_like_formula(text: &str) -> bool {
    text.trim_start_matches(|letter: char| {
        letter == '\'' || letter.is_whitespace() || letter.is_control()
    })
    .starts_with(FORMULA_STARTS)
        && !is_negative_number(text)
}

fn is_negative_number(text: &str) -> bool {
    text.strip_prefix('-').is_some_and(|digits| {
        digits.starts_with(|letter: char| letter.is_ascii_digit()) && digits.parse::<f64>().is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_stay_text_and_negative_numbers_stay_numbers() {
        for formula in [
            "=1", "+1", "-1+1", "-inf", "@A", "\t=1", " =1", "'=1", "＝1",
        ] {
            assert_eq!(field(formula), format!("\"'{formula}\""));
        }
        for plain in ["-1", "-1.5e-7", "a=1", "'t Zand"] {
            assert_eq!(field(plain), plain);
        }
        assert_eq!(field(""), r#""""#);
        assert_eq!(field("a \"b\""), r#""a ""b""""#);
    }
}
