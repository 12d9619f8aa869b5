//! Values of features as a diff reports them, and the column that names a feature.
#![cfg_attr(not(feature = "parquet"), allow(dead_code))]

use geoclaim_common::values::{
    Cell, CellType, Column, JsonWriter, Spelling, is_double, not_finite,
};
use geoclaim_table::{Rows, cell_bytes};
use serde::{Serialize, Serializer, ser::Error as _};
use serde_json::value::RawValue;

/// Columns that name a feature, the best first.
const NAME_COLUMNS: [&str; 10] = [
    "name", "title", "label", "nom", "nombre", "nome", "naam", "navn", "namn", "nazwa",
];

/// The value of a feature in one column.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FieldValue {
    /// No value. Empty text is a [`Self::Text`].
    Null,
    /// True or false.
    Boolean(bool),
    /// The exact digits of a number, or `NaN`, `Infinity` or `-Infinity`. In JSON, these three are
    /// strings, and so is a fraction that a double would round.
    Number(String),
    /// Text. Also a UUID, a date or a time in RFC 3339, and bytes in Base64.
    Text(String),
    /// A list, a struct or a map, as JSON.
    Json(String),
}

/// The old and the new value of a feature in one column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ValueChange {
    /// Name of the column.
    pub column: String,
    /// Null if the feature or the column is new.
    pub old: FieldValue,
    /// Null if the feature or the column is gone.
    pub new: FieldValue,
}

impl FieldValue {
    /// Returns the value as text, without quotes; `None` for null.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Null => None,
            Self::Boolean(true) => Some("true"),
            Self::Boolean(false) => Some("false"),
            Self::Number(text) | Self::Text(text) | Self::Json(text) => Some(text),
        }
    }

    /// Returns the value of a row in the column with an index.
    pub(crate) fn at(rows: &Rows, column: usize, row: usize) -> Self {
        Self::of(&spelled_cell(rows, column, row))
    }

    fn of(cell: &Cell<'_>) -> Self {
        match cell {
            Cell::Null => Self::Null,
            Cell::Boolean(truth) => Self::Boolean(*truth),
            Cell::Whole(number) => Self::Number(number.to_string()),
            Cell::Single(number) => Self::of_float(format!("{number:?}")),
            Cell::Real(number) => Self::of_float(format!("{number:?}")),
            Cell::Decimal(digits) => Self::Number(digits.to_string()),
            Cell::Text(text) => Self::Text(text.to_string()),
            _ => Self::from_json_text(cell),
        }
    }

    fn of_float(digits: String) -> Self {
        Self::Number(digits.replace("inf", "Infinity"))
    }

    fn from_json_text(cell: &Cell<'_>) -> Self {
        let mut writer = JsonWriter::default();
        let json = writer.text(cell);
        if writer.has_not_finite {
            // JSON would have null for a NaN inside of the value.
            return Self::Text(JsonWriter::new(Spelling::Digest).text(cell));
        }
        match Cell::of_untyped(&json) {
            Cell::Json(_) => Self::Json(json.clone()),
            scalar => Self::of(&scalar),
        }
    }
}

/// Returns a cell. A time that is kept as text has the spelling of its source.
fn spelled_cell(rows: &Rows, column: usize, row: usize) -> Cell<'_> {
    match rows.columns[column].kind {
        CellType::TimeText(_) => Cell::at(&rows.cells[column], &CellType::Text, row),
        _ => rows.cell(column, row),
    }
}

/// Some rows, and the indices of a column and a row. `None` stands for null.
pub(crate) type CellPlace<'a> = Option<(&'a Rows, usize, usize)>;

/// Compares the values of two releases, whose columns can have different types.
#[derive(Default)]
pub(crate) struct ValueComparer([Vec<u8>; 2]);

impl ValueComparer {
    /// Returns whether two cells have different values. A time equals the text that spells it, because type
    /// inference can make a column either.
    pub(crate) fn differ(&mut self, cells: [CellPlace<'_>; 2]) -> bool {
        self.differ_as(cells, Rows::cell) && self.differ_as(cells, spelled_cell)
    }

    fn differ_as(
        &mut self,
        cells: [CellPlace<'_>; 2],
        read: fn(&Rows, usize, usize) -> Cell<'_>,
    ) -> bool {
        for (position, bytes) in cells.into_iter().zip(&mut self.0) {
            let cell = position.map_or(Cell::Null, |(rows, column, row)| read(rows, column, row));
            bytes.clear();
            cell_bytes(&cell, bytes);
        }
        self.0[0] != self.0[1]
    }
}

/// Returns whether a reader of JSON gets these digits back from a number.
fn is_json_number(digits: &str) -> bool {
    let is_integer = !digits.contains(['.', 'e', 'E']);
    not_finite(digits).is_none()
        && (is_integer
            || is_double(digits)
            || digits
                .parse::<f64>()
                .is_ok_and(|number| format!("{number:?}") == digits))
}

impl Serialize for FieldValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = match self {
            Self::Null => return serializer.serialize_none(),
            Self::Boolean(truth) => return serializer.serialize_bool(*truth),
            Self::Number(digits) if is_json_number(digits) => digits,
            Self::Number(text) | Self::Text(text) => return serializer.serialize_str(text),
            Self::Json(json) => json,
        };
        let raw: &RawValue = serde_json::from_str(json).map_err(S::Error::custom)?;
        raw.serialize(serializer)
    }
}

/// Returns the index of the text column that names a feature for people, if there is one.
pub(crate) fn name_column(columns: &[Column]) -> Option<usize> {
    columns
        .iter()
        .enumerate()
        .filter(|(_, column)| column.kind == CellType::Text)
        .filter_map(|(index, column)| Some((name_priority(&column.name)?, index)))
        .min()
        .map(|(_, index)| index)
}

/// Returns how well a column names a feature: the lower, the better.
fn name_priority(column: &str) -> Option<usize> {
    let lower = column.to_lowercase();
    if let Some(priority) = NAME_COLUMNS.iter().position(|name| *name == lower) {
        return Some(priority);
    }

    // As in `name_en`, `name:de` and `NAME20`.
    if lower
        .strip_prefix("name")
        .is_some_and(|rest| !rest.starts_with(char::is_alphabetic))
    {
        return Some(NAME_COLUMNS.len());
    }
    // As in `fire_name` and `IncidentName`.
    lower.ends_with("name").then_some(NAME_COLUMNS.len() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_has_each_value_exactly() {
        for (cell, json) in [
            (Cell::Null, "null"),
            (Cell::Text("".into()), r#""""#),
            (Cell::Whole(u64::MAX.into()), "18446744073709551615"),
            (Cell::Single(0.1), "0.1"),
            (Cell::Real(1e300), "1e300"),
            (Cell::Real(f64::NAN), r#""NaN""#),
            (Cell::Real(f64::NEG_INFINITY), r#""-Infinity""#),
            (Cell::Decimal("1.50".into()), "1.50"),
            (
                Cell::Decimal("0.12345678901234567890123".into()),
                r#""0.12345678901234567890123""#,
            ),
            (Cell::Date(1), r#""1970-01-02""#),
            (Cell::Bytes(b"abc".into()), r#""YWJj""#),
            (Cell::Json("{ \"a\": [1] }".into()), r#"{"a":[1]}"#),
        ] {
            assert_eq!(serde_json::to_string(&FieldValue::of(&cell)).unwrap(), json);
        }
    }

    #[test]
    fn the_plainest_text_column_names_a_feature() {
        let chosen = |names: &[&str]| {
            let columns: Vec<_> = names
                .iter()
                .map(|name| Column::new(*name, CellType::Text))
                .collect();
            name_column(&columns)
        };
        assert_eq!(chosen(&["county_name", "name_en", "NAME"]), Some(2));
        assert_eq!(chosen(&["county_name", "name_en"]), Some(1));
        assert_eq!(chosen(&["code", "IncidentName", "CountyName"]), Some(1));
        assert_eq!(chosen(&["namespace", "code"]), None);
        assert_eq!(name_column(&[Column::new("name", CellType::Int64)]), None);
    }
}
