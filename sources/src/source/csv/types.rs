//! Decides which columns have numbers or booleans. One value that is none makes its column text.

use std::collections::HashSet;

use super::{
    CsvLayout,
    declared::{DeclaredType, rfc3339_time},
    geometry::GeometrySource,
    numbers::{CoordinateMarks, MARKS, is_missing, number, only_mark},
};
use crate::source::DecimalMark;
use geoclaim_common::values::{Cell, CellType, JsonWriter, ValueTypes, without_last_zeros};

/// Most different numbers of a column that are compared with each other.
const MAX_SPELLINGS: usize = 10_000;

/// How the cells of a column are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CsvType {
    Empty,
    Boolean,
    Number(DecimalMark),
    Text,
    /// Text that would be numbers, if it were known how they are written. Has an example.
    Ambiguous(String),
    /// Text that would be numbers without this mark for a missing one.
    NumbersWithMarker(String),
    /// Dates or timestamps of GDAL.
    Time,
    /// `1` and `0`.
    Flag,
}

/// What the values of a column in one file are. Files that differ in that need text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ValueClass {
    Boolean,
    Number,
    Text,
}

impl ValueClass {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Boolean => "truth values",
            Self::Number => "numbers",
            Self::Text => "text",
        }
    }
}

/// The decimals of the numbers in a column.
#[derive(Clone, Debug, Default)]
pub(super) struct Decimals {
    /// First number with decimals that end in a needless zero, such as `1.10`.
    pub(super) padded: Option<String>,
    /// Least and most decimals of the numbers that have some.
    counts: Option<[usize; 2]>,
    /// The first different numbers with decimals, as they are written.
    spellings: HashSet<String>,
}

impl Decimals {
    fn add_count(&mut self, count: usize) {
        let [least, most] = self.counts.unwrap_or([count; 2]);
        self.counts = Some([least.min(count), most.max(count)]);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for count in other.counts.into_iter().flatten() {
            self.add_count(count);
        }
        self.padded = self.padded.take().or_else(|| other.padded.clone());
        self.spellings.extend(other.spellings.iter().cloned());
    }

    /// Returns whether different texts may be one number, as `7.1` and `7.10` are.
    pub(super) fn may_collide(&self) -> bool {
        let numbers: HashSet<_> = self
            .spellings
            .iter()
            .map(|text| without_last_zeros(text))
            .collect();
        numbers.len() < self.spellings.len() || numbers.len() >= MAX_SPELLINGS
    }

    pub(super) const fn are_present(&self) -> bool {
        self.counts.is_some()
    }

    /// Returns a number that is probably a code. Prices end in zeros too, but all have the same decimals.
    pub(super) fn code(&self) -> Option<&str> {
        match self.counts {
            Some([least, most]) if least < most => self.padded.as_deref(),
            _ => None,
        }
    }
}

impl CsvType {
    /// Returns how a column with a declared type is read, unless its values decide that.
    pub(super) const fn declared(kind: DeclaredType) -> Option<Self> {
        match kind {
            DeclaredType::Text => Some(Self::Text),
            DeclaredType::Time => Some(Self::Time),
            DeclaredType::Boolean => Some(Self::Flag),
            DeclaredType::Real => None,
        }
    }

    pub(super) const fn class(&self) -> Option<ValueClass> {
        match self {
            Self::Empty => None,
            Self::Boolean | Self::Flag => Some(ValueClass::Boolean),
            Self::Number(_) => Some(ValueClass::Number),
            Self::Text | Self::Ambiguous(_) | Self::NumbersWithMarker(_) | Self::Time => {
                Some(ValueClass::Text)
            }
        }
    }

    pub(super) fn cell<'a>(&self, text: &'a str) -> Cell<'a> {
        let trimmed = text.trim();
        // Only a column of text keeps a value that is all white space.
        if text.is_empty() || (trimmed.is_empty() && *self != Self::Text) {
            return Cell::Null;
        }

        let typed = match self {
            Self::Boolean => boolean(trimmed).map(Cell::Boolean),
            Self::Flag => flag(trimmed).map(Cell::Boolean),
            Self::Time => Some(Cell::Text(rfc3339_time(text))),
            Self::Number(mark) => {
                number(trimmed, *mark).map(|number| Cell::Json(number.json.into()))
            }
            _ => None,
        };
        typed.unwrap_or(Cell::Text(text.into()))
    }
}

fn boolean(text: &str) -> Option<bool> {
    let is_true = text.eq_ignore_ascii_case("true");
    (is_true || text.eq_ignore_ascii_case("false")).then_some(is_true)
}

fn flag(text: &str) -> Option<bool> {
    match text {
        "1" => Some(true),
        "0" => Some(false),
        _ => boolean(text),
    }
}

/// What the values of a column so far can be. The arrays have an element for each of [`MARKS`].
#[derive(Clone, Debug)]
struct ColumnEvidence {
    has_values: bool,
    is_boolean: bool,
    is_number: [bool; 2],
    is_grouped: [bool; 2],
    /// First value that is a number with decimals or with separators of thousands.
    example: Option<String>,
    /// First value that is no number.
    first_non_numbers: [Option<String>; 2],
    /// First value that stands for a missing one. It counts for nothing else.
    marker: Option<String>,
    decimals: [Decimals; 2],
    /// Only a push needs these.
    values: Option<ExactValueTypes>,
}

/// The exact types that the values of a column have in each way to read them.
#[derive(Clone, Debug)]
struct ExactValueTypes {
    numbers: [ValueTypes; 2],
    /// How `others` are read: as a `.csvt` file declares, or else as text.
    other_reading: CsvType,
    others: ValueTypes,
}

impl ExactValueTypes {
    fn add_other(&mut self, text: &str) {
        // Most columns show by their first value that they have no times.
        if self.other_reading == CsvType::Flag || self.others.best() != CellType::Text {
            let cell = self.other_reading.cell(text);
            self.others.add(&JsonWriter::default().text(&cell));
        }
    }
}

/// What the rows so far show.
pub(super) struct TypeSurvey {
    columns: Vec<ColumnEvidence>,
    geometry: GeometrySource,
    separator: u8,
    pub(super) coordinates: CoordinateMarks,
}

impl TypeSurvey {
    /// `csvt_types` has the type of each column in a `.csvt` file.
    pub(super) fn new(
        layout: &CsvLayout,
        csvt_types: &[Option<DeclaredType>],
        needs_exact_types: bool,
    ) -> Self {
        Self {
            columns: csvt_types
                .iter()
                .map(|csvt_type| ColumnEvidence::new(*csvt_type, needs_exact_types))
                .collect(),
            geometry: layout.geometry,
            separator: layout.separator,
            coordinates: CoordinateMarks::default(),
        }
    }

    pub(super) fn add(&mut self, cells: &[&str]) {
        for (index, (column, text)) in self.columns.iter_mut().zip(cells).enumerate() {
            if self.geometry.has(index) {
                if matches!(self.geometry, GeometrySource::Point(_)) {
                    self.coordinates.add(text.trim());
                }
                continue;
            }
            if let Some(values) = &mut column.values {
                values.add_other(text);
            }
            if !text.trim().is_empty() {
                column.add(text.trim());
            }
        }
    }

    pub(super) fn decimals(&self, column: usize, mark: DecimalMark) -> &Decimals {
        &self.columns[column].decimals[mark as usize]
    }

    /// Returns the mark for a missing value in a column that has nothing else.
    pub(super) fn only_marker(&self, column: usize) -> Option<&str> {
        let evidence = &self.columns[column];
        if evidence.has_values {
            None
        } else {
            evidence.marker.as_deref()
        }
    }

    /// Returns a value that is no number with a decimal mark, if all of its column are numbers with the other one.
    pub(super) fn with_other_mark(&self, column: usize, mark: DecimalMark) -> Option<&str> {
        let evidence = &self.columns[column];
        let misfit = evidence.first_non_numbers[mark as usize].as_deref()?;
        evidence.is_number.contains(&true).then_some(misfit)
    }

    /// Returns the exact types that the values of a column have if they are read as `reading`.
    pub(super) fn values(&self, column: usize, reading: &CsvType) -> ValueTypes {
        let mut types = ValueTypes::default();
        match (&self.columns[column].values, reading) {
            (None, _) | (_, CsvType::Empty) => {}
            // One sample is enough, because all booleans have the same type.
            (Some(_), CsvType::Boolean) => types.add("true"),
            (Some(values), CsvType::Number(mark)) => {
                types.clone_from(&values.numbers[*mark as usize])
            }
            (Some(values), _) => types.clone_from(&values.others),
        }
        types
    }

    /// Returns the decimal mark of the file: that of its coordinates, or else a point if commas
    /// separate its columns, or else the only one with which its numbers can be read.
    pub(super) fn mark(&self) -> Option<DecimalMark> {
        // For each mark: whether some column has numbers only with that mark.
        let of_values = only_mark([[true, false], [false, true]].map(|only_one| {
            self.columns
                .iter()
                .any(|column| column.is_number == only_one)
        }));
        let of_separator = (self.separator == b',').then_some(DecimalMark::Point);
        self.coordinates.mark(None).or(of_separator).or(of_values)
    }

    /// Returns the type of each column. `declared` is the decimal mark that the user has named; only then
    /// are separators of thousands read. `of_table` is the one that the other files show.
    pub(super) fn types(
        &self,
        declared: Option<DecimalMark>,
        of_table: Option<DecimalMark>,
    ) -> Vec<CsvType> {
        let mark = declared.or(self.mark()).or(of_table);
        self.columns
            .iter()
            .map(|column| {
                match (
                    column.type_of_values(mark, declared.is_some()),
                    &column.marker,
                ) {
                    (CsvType::Number(_), Some(marker)) => {
                        CsvType::NumbersWithMarker(marker.clone())
                    }
                    (_, Some(_)) => CsvType::Text,
                    (kind, None) => kind,
                }
            })
            .collect()
    }
}

impl ColumnEvidence {
    /// Returns the state before the first value, in which the column can still have any type.
    fn new(csvt_type: Option<DeclaredType>, needs_exact_types: bool) -> Self {
        Self {
            has_values: false,
            is_boolean: true,
            is_number: [true; 2],
            is_grouped: [false; 2],
            example: None,
            first_non_numbers: Default::default(),
            marker: None,
            decimals: Default::default(),
            values: needs_exact_types.then(|| ExactValueTypes {
                numbers: Default::default(),
                other_reading: csvt_type
                    .and_then(CsvType::declared)
                    .unwrap_or(CsvType::Text),
                others: ValueTypes::default(),
            }),
        }
    }

    /// Returns the type of the values that are not missing. `mark` is the decimal mark, if one is
    /// known, and `is_declared` says whether the user has named it.
    fn type_of_values(&self, mark: Option<DecimalMark>, is_declared: bool) -> CsvType {
        if !self.has_values {
            return CsvType::Empty;
        }
        if self.is_boolean {
            return CsvType::Boolean;
        }
        // Thousands separators count only with a declared mark: `1,234` can be 1234 or 1.234.
        if let Some(mark) = mark
            && self.is_number[mark as usize]
            && (is_declared || !self.is_grouped[mark as usize])
        {
            return CsvType::Number(mark);
        }
        // A declared mark is binding, so values that do not fit it are text.
        if self.is_number == [false; 2] || is_declared {
            return CsvType::Text;
        }

        // The values can be numbers, but nothing proves what their points or commas mean.
        match &self.example {
            // Plain integers are the same with either mark.
            None => CsvType::Number(DecimalMark::Point),
            Some(example) => CsvType::Ambiguous(example.clone()),
        }
    }

    fn add(&mut self, text: &str) {
        // Error values of spreadsheets, such as `#N/A`, begin with `#`.
        if text.starts_with('#') || is_missing(text) {
            self.marker.get_or_insert_with(|| text.to_owned());
            return;
        }

        self.has_values = true;
        self.is_boolean = self.is_boolean && boolean(text).is_some();
        for mark in MARKS {
            if self.is_number[mark as usize] {
                self.add_number(text, mark);
            }
        }
    }

    /// Reads a value with a decimal mark that has fitted all values before it.
    fn add_number(&mut self, text: &str, mark: DecimalMark) {
        let index = mark as usize;
        let Some(number) = number(text, mark) else {
            self.is_number[index] = false;
            self.first_non_numbers[index] = Some(text.to_owned());
            return;
        };

        self.is_grouped[index] |= number.is_grouped;
        if let Some(values) = &mut self.values {
            values.numbers[index].add(&number.json);
        }
        if let Some((_, decimals)) = number.json.split_once('.')
            && !decimals.contains(['e', 'E'])
        {
            let seen = &mut self.decimals[index];
            seen.add_count(decimals.len());
            // A single zero, as in `1.0`, does not suggest a code. `1.10` does.
            if decimals.len() > 1 && decimals.ends_with('0') {
                seen.padded.get_or_insert_with(|| text.to_owned());
            }
            if seen.spellings.len() < MAX_SPELLINGS {
                seen.spellings.insert(number.json.clone());
            }
        }
        if self.example.is_none() && (number.is_grouped || number.json.contains('.')) {
            self.example = Some(text.to_owned());
        }
    }
}
