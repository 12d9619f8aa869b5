//! Decides which columns have numbers or truth values. One value that is none makes its column text.

use super::{
    CsvLayout,
    geometry::GeometryPlace,
    numbers::{CoordinateMarks, MARKS, is_missing, number},
};
use crate::{source::DecimalMark, table::TableCell};

/// How the cells of a column are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CellType {
    Empty,
    Boolean,
    Number(DecimalMark),
    Text,
    /// Text that would be numbers, if it were known how they are written. Has an example.
    Ambiguous(String),
    /// Text that would be numbers without this mark for a missing one.
    Marked(String),
}

impl CellType {
    pub(super) fn cell<'a>(&self, text: &'a str) -> TableCell<'a> {
        let typed = match self {
            _ if text.trim().is_empty() && *self != Self::Text => Some(TableCell::Null),
            _ if text.is_empty() => Some(TableCell::Null),
            Self::Boolean => boolean(text.trim()).map(TableCell::Boolean),
            Self::Number(mark) => {
                number(text.trim(), *mark).map(|it| TableCell::Json(it.json.into()))
            }
            _ => None,
        };
        typed.unwrap_or(TableCell::Text(text.into()))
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

    /// Returns the type of each column. `declared` is the decimal mark that the user has named; only then
    /// are separators of thousands read.
    pub(super) fn types(&self, declared: Option<DecimalMark>) -> Vec<CellType> {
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
                _ if !it.has_values => CellType::Empty,
                _ if it.is_boolean => CellType::Boolean,
                (Some(mark), _) => CellType::Number(mark),
                _ if it.is_number == [false; 2] || declared.is_some() => CellType::Text,
                (None, None) => CellType::Number(DecimalMark::Point),
                (None, Some(example)) => CellType::Ambiguous(example.clone()),
            }
        };
        let with_marker = |it: &ColumnReadings| match (type_of(it), &it.marker) {
            (CellType::Number(_), Some(marker)) => CellType::Marked(marker.clone()),
            (_, Some(_)) => CellType::Text,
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
                if self.example.is_none() && (found.is_grouped || found.json.contains('.')) {
                    self.example = Some(text.to_owned());
                }
            }
        }
    }
}
