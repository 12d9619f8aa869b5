//! Conditions on the properties of a feature, in the text form of CQL2.
//!
//! `tokens.rs` and `parse.rs` read the text, and `bind.rs` gives each operand the type of its column. `row.rs` finds
//! the values of a row, and `order.rs` compares them. A filter is evaluated here, and never passed to a database.

#![warn(clippy::too_many_lines, clippy::match_bool)]

mod bind;
mod order;
mod parse;
mod row;
mod tokens;

pub use row::FilteredRows;

use std::{cmp::Ordering, fmt, str::FromStr, sync::Arc};

use serde::{Deserialize, Serialize};

use self::{
    order::{is_unreadable, loose_order, order},
    row::FilterRow,
    tokens::Backslashes,
};
use crate::{
    Fault, ToMessage,
    values::{BinaryText, Cell, CellType, JsonWriter, members},
};

/// Condition on the properties of a feature, in the text form of CQL2.
///
/// It has comparisons, `IN`, `LIKE`, `ILIKE`, `BETWEEN`, `IS NULL`, `IS TRUE`, `CASEI`, `AND`, `OR` and `NOT`.
/// Values are numbers, `'texts'`, `TRUE`, `FALSE`, `DATE '2024-05-01'` and `TIMESTAMP '2024-05-01T12:00:00Z'`.
/// `owner.name` is a member of a nested value, and `"a name"` can have any characters.
///
/// As in SQL, a comparison with null or with an absent property is neither true nor false. In a dataset, values
/// are compared by the types of their columns, as PostgreSQL does. Texts are compared by their code points.
/// Beside a number or a date, a text must spell one.
///
/// ```
/// let filter: geoclaim_common::FeatureFilter = "status = 'active' AND NOT area < 10".parse()?;
/// assert!(filter.matches("7", r#"{"status":"active","area":12.5}"#)?);
/// assert!(!filter.matches("8", r#"{"status":"active","area":null}"#)?);
/// assert!(filter.matches("9", r#"{"status":"active","area":"n/a"}"#).is_err());
/// # Ok::<(), geoclaim_common::Fault>(())
/// ```
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FeatureFilter {
    text: Arc<str>,
    condition: Arc<Condition>,
}

#[derive(Clone, Debug)]
enum Condition {
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
    /// The condition is true, and not unknown.
    Holds(Box<Self>),
    Compare(OperandComparison),
    Like(Operand, Vec<Wildcard>),
    IsNull(Operand),
}

/// The first operand has one of these orders to one of the others.
#[derive(Clone, Debug)]
struct OperandComparison {
    first: Operand,
    orders: &'static [Ordering],
    others: Vec<Operand>,
    /// Whether all operands have declared types. Otherwise a text can stand for a time or a long number.
    is_typed: bool,
}

#[derive(Clone, Debug)]
struct Operand {
    /// Offset in the text, in bytes.
    at: usize,
    source: OperandSource,
    ignores_case: bool,
}

#[derive(Clone, Debug)]
enum OperandSource {
    Literal(Cell<'static>),
    /// A name that no schema has explained, with its dots, and its parts.
    Property(String, Vec<String>),
    Column(BoundColumn),
    /// The id of the feature, and whether it is a number.
    Id(bool),
    Geometry,
}

/// A column of a table, or a member of one.
#[derive(Clone, Debug)]
struct BoundColumn {
    index: usize,
    /// Names of the column and of the members.
    path: Vec<String>,
    kind: CellType,
    binary: BinaryText,
    /// Whether a comparison ignores the spaces at the end of its texts. A pattern does not, as in PostgreSQL.
    is_padded: bool,
}

/// Names that stand for the geometry, unless a column has them.
const GEOMETRY_NAMES: [&str; 2] = ["geom", "geometry"];

/// Part of a pattern of `LIKE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wildcard {
    Exactly(char),
    One,
    Many,
}

/// The value of a condition; `None` if it is unknown. It is an error if it depends on a value that
/// cannot be compared.
type Truth = Result<Option<bool>, Fault>;

impl FeatureFilter {
    /// Returns whether the condition is true for a feature. `properties` is the text of a JSON object.
    ///
    /// # Errors
    /// Returns an error if the answer depends on a value that is compared with a number or a date, and is none.
    pub fn matches(&self, id: &str, properties: &str) -> Result<bool, Fault> {
        self.matches_feature(id, properties, true)
    }

    /// Returns whether the condition is true for a feature that can lack a geometry.
    pub fn matches_feature(
        &self,
        id: &str,
        properties: &str,
        has_geometry: bool,
    ) -> Result<bool, Fault> {
        let row = FilterRow::Feature {
            id,
            properties: members(properties).unwrap_or_default(),
            has_geometry,
        };
        Ok(self.condition.truth(&row)? == Some(true))
    }

    /// Returns whether the condition is true for a row. The filter must be that [for its table](Self::for_table).
    #[doc(hidden)]
    pub fn matches_row(&self, rows: &dyn FilteredRows, row: usize) -> Result<bool, Fault> {
        Ok(self.condition.truth(&FilterRow::Table(rows, row))? == Some(true))
    }

    /// Returns the text of the filter.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl Condition {
    fn truth(&self, row: &FilterRow<'_>) -> Truth {
        Ok(match self {
            Self::Not(inner) => inner.truth(row)?.map(|truth| !truth),
            Self::All(parts) => joined(false, parts.iter().map(|part| part.truth(row)))?,
            Self::Any(parts) => joined(true, parts.iter().map(|part| part.truth(row)))?,
            Self::Holds(inner) => Some(inner.truth(row)? == Some(true)),
            Self::Compare(comparison) => comparison.truth(row)?,
            Self::Like(operand, pattern) => match row.value(operand) {
                Cell::Text(text) => Some(is_like(&text, pattern)),
                _ => None,
            },
            Self::IsNull(operand) => Some(row.lacks(operand)),
        })
    }
}

impl Operand {
    /// Returns a value without the spaces that fill it up to the width of this column.
    fn unpadded<'a>(&self, value: Cell<'a>) -> Cell<'a> {
        match (&self.source, value) {
            (OperandSource::Column(column), Cell::Text(text)) if column.is_padded => {
                Cell::Text(text.trim_end_matches(' ').to_owned().into())
            }
            (_, value) => value,
        }
    }

    /// Fails if the `value` that a row has for this operand cannot be compared with `other`.
    fn check_readable(
        &self,
        value: &Cell<'_>,
        other: &Cell<'_>,
        row: &FilterRow<'_>,
    ) -> Result<(), Fault> {
        if matches!(self.source, OperandSource::Literal(_)) || !is_unreadable(value, other) {
            return Ok(());
        }
        let [value, other] = [value, other].map(|cell| JsonWriter::default().text(cell));
        Err(Fault::malformed(message!(
            "cannot filter the feature {:?}: {} has the value {value:.60}, which cannot be compared with {other:.60}; hint: ask the owner of the data for numbers such as 1234.5 and dates such as 2024-05-01, or exclude the value in the filter, with <>",
            row.id(),
            self.name()
        )))
    }
}

impl OperandComparison {
    fn truth(&self, row: &FilterRow<'_>) -> Truth {
        let first = self.first.unpadded(row.value(&self.first));
        let truths = self.others.iter().map(|other| match &other.source {
            OperandSource::Literal(value) => self.compare(&first, other, value, row),
            _ => self.compare(&first, other, &other.unpadded(row.value(other)), row),
        });
        joined(true, truths)
    }

    /// Compares the value of the first operand with the value `second` of the operand `other`.
    fn compare(
        &self,
        first: &Cell<'_>,
        other: &Operand,
        second: &Cell<'_>,
        row: &FilterRow<'_>,
    ) -> Truth {
        self.first.check_readable(first, second, row)?;
        other.check_readable(second, first, row)?;

        let compare = if self.is_typed { order } else { loose_order };
        if let Some(ordering) = compare(first, second) {
            return Ok(Some(self.orders.contains(&ordering)));
        }
        // A number and a word have no order, but they differ. So `<> 'n/a'` keeps the numbers.
        let [is_less, is_greater] =
            [Ordering::Less, Ordering::Greater].map(|order| self.orders.contains(&order));
        let is_word = matches!(second, Cell::Text(_)) && !first.is_null();
        Ok((is_word && is_less == is_greater).then_some(is_less))
    }
}

/// Joins truths with `OR` if `decisive` is true, and otherwise with `AND`. An error counts only if
/// no other truth decides.
fn joined(decisive: bool, truths: impl Iterator<Item = Truth>) -> Truth {
    let mut result = Ok(Some(!decisive));
    for truth in truths {
        match truth {
            Ok(Some(truth)) if truth == decisive => return Ok(Some(decisive)),
            Ok(Some(_)) => {}
            undecided => result = result.and(undecided),
        }
    }
    result
}

/// Returns the letter that stands for both cases of one.
fn folded(letter: char) -> char {
    let mut capitals = letter.to_uppercase();
    // Some letters, such as ß, have several capitals.
    let capital = match (capitals.next(), capitals.next()) {
        (Some(capital), None) => capital,
        _ => letter,
    };
    capital.to_lowercase().next().unwrap_or(letter)
}

/// Returns whether a text matches a pattern of `LIKE`.
///
/// Needs at most the product of both lengths in steps: only the last `%` is tried again.
fn is_like(mut text: &str, mut pattern: &[Wildcard]) -> bool {
    // The text from the end of what the last `%` matches so far, and the pattern after that `%`.
    let mut retry: Option<(std::str::Chars<'_>, &[Wildcard])> = None;

    loop {
        let mut rest = text.chars();
        match (pattern.first(), rest.next()) {
            (None, None) => return true,
            (Some(Wildcard::Many), _) => {
                pattern = &pattern[1..];
                retry = Some((text.chars(), pattern));
            }
            (Some(wildcard), Some(letter))
                if [Wildcard::One, Wildcard::Exactly(letter)].contains(wildcard) =>
            {
                text = rest.as_str();
                pattern = &pattern[1..];
            }
            // After a mismatch, the last `%` takes one more character.
            _ => {
                let Some((skipped, after)) = &mut retry else {
                    return false;
                };
                if skipped.next().is_none() {
                    return false;
                }
                text = skipped.as_str();
                pattern = after;
            }
        }
    }
}

/// Returns the error for a place in the text of a filter.
fn fault_at(text: &str, at: usize, problem: impl ToMessage) -> Fault {
    let excerpt: String = text[at..].chars().take(24).collect();
    let place = if excerpt.is_empty() {
        "at its end".to_owned()
    } else {
        format!(
            "at character {} ({excerpt:?})",
            text[..at].chars().count() + 1
        )
    };
    Fault::configuration(message!("cannot use the filter {place}: {problem}"))
}

impl FromStr for FeatureFilter {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        // A text can end with a backslash, as in 'C:\'.
        let condition = parse::condition(text, Backslashes::Escape)
            .or_else(|fault| parse::condition(text, Backslashes::Plain).map_err(|_| fault))?;
        Ok(Self {
            condition: Arc::new(condition),
            text: text.into(),
        })
    }
}

impl TryFrom<String> for FeatureFilter {
    type Error = Fault;

    fn try_from(text: String) -> Result<Self, Fault> {
        text.parse()
    }
}

impl From<FeatureFilter> for String {
    fn from(filter: FeatureFilter) -> Self {
        filter.as_str().to_owned()
    }
}

/// Compares the texts.
impl PartialEq for FeatureFilter {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for FeatureFilter {}

impl fmt::Display for FeatureFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for FeatureFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FeatureFilter({:?})", self.text)
    }
}
