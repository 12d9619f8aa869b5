//! Decides which columns have numbers or truth values. One value that is none makes its column text.

use super::{
    CsvLayout,
    declared::usual_time,
    geometry::GeometryPlace,
    numbers::{CoordinateMarks, MARKS, is_missing, number},
};
use crate::source::DecimalMark;
use geoclaim_common::values::Cell;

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
    Marked(String),
    /// Dates or timestamps of GDAL.
    Time,
    /// `1` and `0`.
    Flag,
}

impl CsvType {
    pub(super) fn cell<'a>(&self, text: &'a str) -> Cell<'a> {
        let typed = match self {
            _ if text.trim().is_empty() && *self != Self::Text => Some(Cell::Null),
            _ if text.is_empty() => Some(Cell::Null),
            Self::Boolean => boolean(text.trim()).map(Cell::Boolean),
            Self::Flag => boolean(text.trim())
                .or(match text.trim() {
                    "1" => Some(true),
                    "0" => Some(false),
                    _ => None,
                })
                .map(Cell::Boolean),
            Self::Time => Some(Cell::Text(usual_time(text))),
            Self::Number(mark) => number(text.trim(), *mark).map(|it| Cell::Json(it.json.into())),
            _ => None,
        };
        typed.unwrap_or(Cell::Text(text.into()))
    }
}

fn boolean(text: &str) -> Option<bool> {
    let is_true = text.eq_ignore_ascii_case("true");
    (is_true || text.eq_ignore_ascii_case("false")).then_some(is_true)
}

/// What the values of a column so far can be. The arrays have an element for each of [`MARKS`].
#[derive(Clone, Debug)]
struct ColumnReadings {
    has_values: bool,
    is_boolean: bool,
    is_number: [bool; 2],
    is_grouped: [bool; 2],
    /// First value that is a number, but not a plain whole one.
    example: Option<String>,
    /// First value that stands for a missing one. It counts for nothing else.
    marker: Option<String>,
    /// First number with decimals that end in a needless zero, such as `1.10`.
    padded: Option<String>,
    /// Least and most decimals of the numbers that have some.
    decimals: (usize, usize),
}

/// What the rows so far show.
pub(super) struct TypeSurvey {
    columns: Vec<ColumnReadings>,
    place: GeometryPlace,
    separator: u8,
    pub(super) coordinates: CoordinateMarks,
}

impl TypeSurvey {
    pub(super) fn new(layout: &CsvLayout) -> Self {
        let anything = ColumnReadings {
            has_values: false,
            is_boolean: true,
            is_number: [true; 2],
            is_grouped: [false; 2],
            example: None,
            marker: None,
            padded: None,
            decimals: (usize::MAX, 0),
        };
        Self {
            columns: vec![anything; layout.names.len()],
            place: layout.place,
            separator: layout.separator,
            coordinates: CoordinateMarks::default(),
        }
    }

    pub(super) fn add(&mut self, cells: &[&str]) {
        for (at, (column, text)) in self.columns.iter_mut().zip(cells).enumerate() {
            let text = text.trim();
            if self.place.has(at) {
                if matches!(self.place, GeometryPlace::Point(_)) {
                    self.coordinates.add(text);
                }
            } else if !text.is_empty() {
                column.add(text);
            }
        }
    }

    /// Returns a number of a column that is probably a code. Prices end in zeros too, but all have the same decimals.
    pub(super) fn code_in(&self, column: usize) -> Option<&str> {
        let ColumnReadings {
            padded, decimals, ..
        } = &self.columns[column];
        padded.as_deref().filter(|_| decimals.0 < decimals.1)
    }

    /// Returns the type of each column. `declared` is the decimal mark that the user has named; only then
    /// are separators of thousands read.
    pub(super) fn types(&self, declared: Option<DecimalMark>) -> Vec<CsvType> {
        let shows = |at: usize| {
            let is_only = |it: &ColumnReadings| it.is_number[at] && !it.is_number[1 - at];
            self.columns.iter().any(is_only)
        };
        let of_values = (shows(0) != shows(1)).then(|| MARKS[usize::from(shows(1))]);
        let usual = (self.separator == b',').then_some(DecimalMark::Point);
        let mark = declared
            .or(self.coordinates.mark(None))
            .or(usual)
            .or(of_values);
        let type_of = |it: &ColumnReadings| {
            let fits = |mark: &DecimalMark| {
                it.is_number[*mark as usize]
                    && (declared.is_some() || !it.is_grouped[*mark as usize])
            };
            match (mark.filter(fits), &it.example) {
                _ if !it.has_values => CsvType::Empty,
                _ if it.is_boolean => CsvType::Boolean,
                (Some(mark), _) => CsvType::Number(mark),
                _ if it.is_number == [false; 2] || declared.is_some() => CsvType::Text,
                (None, None) => CsvType::Number(DecimalMark::Point),
                (None, Some(example)) => CsvType::Ambiguous(example.clone()),
            }
        };
        let with_marker = |it: &ColumnReadings| match (type_of(it), &it.marker) {
            (CsvType::Number(_), Some(marker)) => CsvType::Marked(marker.clone()),
            (_, Some(_)) => CsvType::Text,
            (kind, None) => kind,
        };
        self.columns.iter().map(with_marker).collect()
    }
}

impl ColumnReadings {
    fn add(&mut self, text: &str) {
        if text.starts_with('#') || is_missing(text) {
            self.marker.get_or_insert_with(|| text.to_owned());
            return;
        }
        self.has_values = true;
        self.is_boolean = self.is_boolean && boolean(text).is_some();
        for (at, mark) in MARKS.into_iter().enumerate() {
            let found = self.is_number[at].then(|| number(text, mark)).flatten();
            self.is_number[at] = found.is_some();
            if let Some(found) = found {
                self.is_grouped[at] |= found.is_grouped;
                if let Some((_, decimals)) = found
                    .json
                    .split_once('.')
                    .filter(|it| !it.1.contains(['e', 'E']))
                {
                    self.decimals = (
                        self.decimals.0.min(decimals.len()),
                        self.decimals.1.max(decimals.len()),
                    );
                    if self.padded.is_none() && decimals.len() > 1 && decimals.ends_with('0') {
                        self.padded = Some(text.to_owned());
                    }
                }
                if self.example.is_none() && (found.is_grouped || found.json.contains('.')) {
                    self.example = Some(text.to_owned());
                }
            }
        }
    }
}
