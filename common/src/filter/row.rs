//! Finds the values of operands in a feature, or in a row of a table.

use std::borrow::Cow;

use super::{BoundColumn, GEOMETRY_NAMES, Operand, OperandSource, folded, order::of_untyped};
use crate::values::{Cell, MemberList, members};

/// What a filter reads of the rows of a table.
pub trait FilteredRows {
    /// Returns the id of a row.
    fn id(&self, row: usize) -> &str;

    /// Returns the value of a row in a column.
    fn cell(&self, column: usize, row: usize) -> Cell<'_>;

    /// Returns whether a row has a geometry.
    fn has_geometry(&self, row: usize) -> bool;
}

pub(super) enum FilterRow<'a> {
    Feature {
        id: &'a str,
        properties: MemberList<'a>,
        has_geometry: bool,
    },
    Table(&'a dyn FilteredRows, usize),
}

/// Of two members with one name, the last counts.
fn find<'a>(members: &MemberList<'a>, name: &str) -> Option<&'a str> {
    let (_, value) = members
        .iter()
        .rfind(|(member_name, _)| member_name == name)?;
    Some(value.get())
}

fn in_json<'a>(json: &'a str, path: &[String]) -> Option<&'a str> {
    path.iter()
        .try_fold(json, |json, name| find(&members(json)?, name))
}

fn in_cell<'a>(value: Cell<'a>, path: &[String]) -> Option<Cell<'a>> {
    match (value, path) {
        (value, []) => Some(value),
        (Cell::Json(Cow::Borrowed(json)), _) => in_json(json, path).map(of_untyped),
        #[cfg(feature = "arrow")]
        (value @ Cell::Nested(..), [name, rest @ ..]) => in_cell(in_nested(&value, name)?, rest),
        _ => None,
    }
}

/// Returns the value of a key of a map, or of a member of a struct.
#[cfg(feature = "arrow")]
fn in_nested<'a>(value: &Cell<'a>, name: &str) -> Option<Cell<'a>> {
    let Some(mut entries) = value.entries() else {
        return value.member(name);
    };
    let (_, value) = entries.rfind(|(key, _)| match key {
        Cell::Text(key) => key == name,
        key => {
            let json = crate::values::JsonWriter::default().text(key);
            json.trim_matches('"') == name
        }
    })?;
    Some(value)
}

impl<'a> FilterRow<'a> {
    /// Returns the value to compare.
    pub(super) fn value(&self, operand: &Operand) -> Cell<'a> {
        match self.stored(&operand.source).unwrap_or(Cell::Null) {
            Cell::Json(Cow::Borrowed(json)) => fold_case(of_untyped(json.trim_ascii()), operand),
            value => fold_case(value, operand),
        }
    }

    /// Returns whether a value is null or absent.
    pub(super) fn lacks(&self, operand: &Operand) -> bool {
        match (&operand.source, self.stored(&operand.source)) {
            (OperandSource::Property(name, _), None) if GEOMETRY_NAMES.contains(&&**name) => {
                !self.has_geometry()
            }
            (_, value) => value.is_none_or(|value| value.is_null()),
        }
    }

    pub(super) fn id(&self) -> &'a str {
        match self {
            Self::Feature { id, .. } => id,
            Self::Table(rows, row) => rows.id(*row),
        }
    }

    fn has_geometry(&self) -> bool {
        match self {
            Self::Feature { has_geometry, .. } => *has_geometry,
            Self::Table(rows, row) => rows.has_geometry(*row),
        }
    }

    /// Returns the value that an operand has in this row, or `None` if it is absent.
    fn stored(&self, source: &OperandSource) -> Option<Cell<'a>> {
        let id = self.id();
        match (source, self) {
            (OperandSource::Literal(value), _) => Some(value.clone()),
            (OperandSource::Id(true), _) => Some(Cell::Decimal(id.into())),
            (OperandSource::Id(false), _) => Some(Cell::Text(id.into())),
            // A geometry can only be tested with `IS NULL`, so any value can stand for it.
            (OperandSource::Geometry, _) => self.has_geometry().then_some(Cell::Boolean(true)),
            (OperandSource::Column(column), Self::Table(rows, row)) => {
                in_cell(rows.cell(column.index, *row), &column.path[1..])
            }
            (OperandSource::Column(column), Self::Feature { properties, .. }) => {
                let BoundColumn {
                    path, kind, binary, ..
                } = column;
                let json = in_json(find(properties, &path[0])?, &path[1..])?;
                Some(Cell::of_json(json, kind, *binary).unwrap_or_else(|| of_untyped(json)))
            }
            (OperandSource::Property(name, parts), Self::Feature { properties, .. }) => {
                // A property with dots in its name comes before a path into nested objects.
                find(properties, name)
                    .or_else(|| in_json(find(properties, parts.first()?)?, &parts[1..]))
                    .map(of_untyped)
            }
            (OperandSource::Property(..), Self::Table(..)) => None,
        }
    }
}

fn fold_case<'a>(value: Cell<'a>, operand: &Operand) -> Cell<'a> {
    match value {
        Cell::Text(text) if operand.ignores_case => Cell::Text(text.chars().map(folded).collect()),
        other => other,
    }
}
