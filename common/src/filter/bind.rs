//! Binds a filter to the columns of a dataset: each name gets its column, and each value the type of that.

use std::sync::Arc;

use super::{
    BoundColumn, Condition, FeatureFilter, GEOMETRY_NAMES, Operand, OperandComparison,
    OperandSource, fault_at,
};
use crate::{
    Fault, Message,
    schema::{ColumnType, SchemaColumn, no_such_column},
    values::{BinaryText, Cell, CellType, Column, parse_time},
};

/// Values that can be compared with each other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Family {
    Any,
    Boolean,
    Number,
    Text,
    Instant,
    TimeOfDay,
    Bytes,
    Geometry,
}

struct Binder<'a> {
    text: &'a str,
    columns: &'a [SchemaColumn],
    ids: &'a [SchemaColumn],
    binary: BinaryText,
}

impl FeatureFilter {
    /// Returns the filter for a table. `ids` are names that stand for the id of a feature, unless a column has them.
    /// `binary` says how its GeoJSON has bytes.
    ///
    /// # Errors
    /// Returns an error that names the place of an unknown column, or of a value of the wrong type.
    #[doc(hidden)]
    pub fn for_table(
        &self,
        columns: &[SchemaColumn],
        ids: &[SchemaColumn],
        binary: BinaryText,
    ) -> Result<Self, Fault> {
        // The text is parsed again, because this filter can be bound to another table.
        let mut condition = Arc::unwrap_or_clone(self.text.parse::<Self>()?.condition);
        let binder = Binder {
            text: &self.text,
            columns,
            ids,
            binary,
        };
        binder.bind(&mut condition)?;
        Ok(Self {
            text: Arc::clone(&self.text),
            condition: Arc::new(condition),
        })
    }
}

impl Family {
    fn of(kind: &CellType) -> Self {
        match ColumnType::of(kind) {
            ColumnType::Json | ColumnType::Null => Self::Any,
            ColumnType::Boolean => Self::Boolean,
            ColumnType::Text | ColumnType::Uuid => Self::Text,
            ColumnType::Date | ColumnType::Timestamp | ColumnType::LocalTimestamp => Self::Instant,
            ColumnType::Time => Self::TimeOfDay,
            ColumnType::Binary => Self::Bytes,
            _ => Self::Number,
        }
    }

    /// Returns two phrases for an error: the name of this kind of value, and how to compare it.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Boolean => ("a boolean", "compare it with TRUE or FALSE"),
            Self::Number => ("a number", "compare it with a number, without quotes"),
            Self::Any | Self::Text => ("a text", "compare it with a text in single quotes"),
            Self::Instant => (
                "a date or time",
                "compare it with DATE('2024-05-01') or TIMESTAMP('2024-05-01T12:00:00Z')",
            ),
            Self::TimeOfDay => ("a time of day", "compare it with a time like '12:00:00'"),
            Self::Bytes => (
                "binary",
                r"test it with IS NULL, or compare it with bytes like '\x00ff'",
            ),
            Self::Geometry => (
                "a geometry",
                "test it with IS NULL, and use areas for places",
            ),
        }
    }
}

impl Operand {
    pub(super) fn name(&self) -> String {
        match &self.source {
            OperandSource::Property(name, _) => format!("the column {name:?}"),
            OperandSource::Column(column) => format!("the column {:?}", column.path.join(".")),
            OperandSource::Id(_) => "the id".to_owned(),
            OperandSource::Geometry => "the column".to_owned(),
            OperandSource::Literal(_) => "the value".to_owned(),
        }
    }

    fn family(&self) -> Family {
        match &self.source {
            OperandSource::Column(column) => Family::of(&column.kind),
            OperandSource::Geometry => Family::Geometry,
            OperandSource::Literal(Cell::Boolean(_)) => Family::Boolean,
            OperandSource::Literal(Cell::Text(_)) | OperandSource::Id(false) => Family::Text,
            OperandSource::Literal(Cell::Date(_) | Cell::Moment { .. }) => Family::Instant,
            OperandSource::Literal(Cell::Time(_)) => Family::TimeOfDay,
            OperandSource::Literal(Cell::Bytes(_)) => Family::Bytes,
            OperandSource::Literal(Cell::Null) | OperandSource::Property(..) => Family::Any,
            OperandSource::Literal(_) | OperandSource::Id(true) => Family::Number,
        }
    }

    /// Returns whether this is a column of text, whose values can spell what `other` is.
    fn can_spell(&self, other: &Self) -> bool {
        matches!(&self.source, OperandSource::Column(column) if column.kind == CellType::Text)
            && matches!(other.family(), Family::Number | Family::Instant)
    }

    /// Gives a literal the type of the operand that it is compared with, if it spells such a value.
    fn cast_for(&mut self, other: &Self) {
        let OperandSource::Literal(value) = &mut self.source else {
            return;
        };
        let kind = match &other.source {
            OperandSource::Column(column) => &column.kind,
            _ => &CellType::Null,
        };

        let cast = match (&*value, kind, other.family()) {
            // A literal is rounded to the column's precision, so that 0.1 equals a stored 0.1.
            (Cell::Decimal(_), CellType::Float16, _) => value.clone().converted(kind),
            (Cell::Decimal(digits), CellType::Float32, _) => digits.parse().ok().map(Cell::Single),
            (Cell::Decimal(digits), CellType::Float64, _) => digits.parse().ok().map(Cell::Real),
            (Cell::Decimal(digits), _, Family::Number) => digits.parse().ok().map(Cell::Whole),
            (Cell::Text(word), _, Family::Number) => {
                let is_word = ["NaN", "Infinity", "-Infinity"]
                    .iter()
                    .any(|known| known.eq_ignore_ascii_case(word));
                is_word.then(|| Cell::Decimal(word.clone()))
            }
            // As in PostgreSQL, an offset means nothing to a time without a zone.
            (Cell::Text(text), _, _) if ColumnType::of(kind) == ColumnType::LocalTimestamp => {
                parse_time(without_offset(text))
            }
            (Cell::Text(text), _, Family::Instant | Family::TimeOfDay) => parse_time(text),
            (Cell::Text(_), CellType::Text, _) => Some(other.unpadded(value.clone())),
            (Cell::Text(_), CellType::Uuid, _) | (Cell::Text(_), _, Family::Bytes) => {
                value.clone().converted(kind)
            }
            _ => None,
        };

        if let Some(cast) = cast {
            *value = cast;
        }
    }
}

/// Returns a timestamp without its offset, which begins with a sign after the first colon.
fn without_offset(timestamp: &str) -> &str {
    match (timestamp.find(':'), timestamp.rfind(['+', '-'])) {
        (Some(colon), Some(sign)) if sign > colon => &timestamp[..sign],
        _ => timestamp,
    }
}

impl Binder<'_> {
    fn bind(&self, condition: &mut Condition) -> Result<(), Fault> {
        match condition {
            Condition::Not(inner) | Condition::Holds(inner) => self.bind(inner),
            Condition::All(parts) | Condition::Any(parts) => {
                parts.iter_mut().try_for_each(|part| self.bind(part))
            }
            Condition::IsNull(operand) => self.resolve(operand),
            Condition::Like(operand, _) => {
                self.resolve(operand)?;
                match operand.family() {
                    Family::Any | Family::Text => Ok(()),
                    _ => Err(self.mismatch(operand.at, operand, "a pattern")),
                }
            }
            Condition::Compare(comparison) => self.bind_comparison(comparison),
        }
    }

    /// Resolves the columns of a comparison, and casts its literals to their types. Fails if two
    /// operands cannot be compared.
    fn bind_comparison(&self, comparison: &mut OperandComparison) -> Result<(), Fault> {
        let OperandComparison {
            first,
            others,
            is_typed,
            ..
        } = comparison;
        self.resolve(first)?;
        *is_typed = true;

        for (index, other) in others.iter_mut().enumerate() {
            self.resolve(other)?;
            let written_family = other.family();
            other.cast_for(first);
            if index == 0 {
                first.cast_for(other);
            }

            let first_family = first.family();
            let other_family = other.family();
            if first_family == Family::Any || other_family == Family::Any {
                // An operand of unknown type makes the comparison loose, unless it is a NULL.
                *is_typed &= matches!(other.source, OperandSource::Literal(Cell::Null));
            } else if first.can_spell(other) || other.can_spell(first) {
                *is_typed = false;
            } else if first_family != other_family || first_family == Family::Geometry {
                return Err(match first.source {
                    OperandSource::Literal(_) => {
                        self.mismatch(first.at, other, first_family.words().0)
                    }
                    _ => self.mismatch(other.at, first, written_family.words().0),
                });
            }
        }
        Ok(())
    }

    fn mismatch(&self, at: usize, operand: &Operand, other: &str) -> Fault {
        let (kind, advice) = operand.family().words();
        let name = operand.name();
        let problem = message!("{name} is {kind}, and is compared with {other}; hint: {advice}");
        fault_at(self.text, at, &problem)
    }

    /// Replaces a name by what it stands for.
    fn resolve(&self, operand: &mut Operand) -> Result<(), Fault> {
        if let OperandSource::Property(name, parts) = &operand.source {
            operand.source = self
                .source_of(name, parts)
                .map_err(|problem| fault_at(self.text, operand.at, &problem))?;
        }
        if operand.ignores_case && !matches!(operand.family(), Family::Any | Family::Text) {
            return Err(self.mismatch(operand.at, operand, "a text in any case"));
        }
        Ok(())
    }

    fn source_of(&self, name: &str, parts: &[String]) -> Result<OperandSource, Message> {
        // A name with dots can be that of a column, or the path to a member of one.
        if let Some(column) = self.bind_column(vec![name.to_owned()])? {
            return Ok(OperandSource::Column(column));
        }
        if let Some(member) = self.bind_column(parts.to_vec())? {
            return Ok(OperandSource::Column(member));
        }

        match self.ids.iter().find(|id| id.name == name) {
            Some(id) => Ok(OperandSource::Id(id.kind != ColumnType::Text)),
            None if GEOMETRY_NAMES.contains(&name) => Ok(OperandSource::Geometry),
            None => Err(message!(
                "{}; hint: correct the name, or write a text in single quotes",
                no_such_column(name, self.columns)
            )),
        }
    }

    /// Returns `None` if no column has the first name of the path.
    fn bind_column(&self, path: Vec<String>) -> Result<Option<BoundColumn>, Message> {
        let Some(index) = self
            .columns
            .iter()
            .position(|column| column.name == path[0])
        else {
            return Ok(None);
        };
        Ok(Some(BoundColumn {
            kind: member_type(&self.columns[index], &path)?,
            index,
            path,
            binary: self.binary,
            is_padded: self.columns[index].is_padded,
        }))
    }
}

/// Returns the type of a column, or of the member at the end of a path.
fn member_type(column: &SchemaColumn, path: &[String]) -> Result<CellType, Message> {
    let mut kind = column.typed().kind;
    for (depth, name) in path.iter().enumerate().skip(1) {
        let outer = path[..depth].join(".");
        kind = match kind {
            // The schema does not say which members such a value has, so any path is valid.
            CellType::Json | CellType::Null => return Ok(CellType::Json),
            // The name is a key of the map, so the member has the type of the values.
            CellType::Map(entry_types) => entry_types[1].clone(),
            CellType::Struct(members) => {
                match members.iter().rfind(|member| member.name == *name) {
                    Some(member) => member.kind.clone(),
                    None => return Err(no_such_member(&outer, name, &members)),
                }
            }
            other => {
                let description = if other.is_nested() {
                    "a list"
                } else {
                    Family::of(&other).words().0
                };
                return Err(message!(
                    "the column {outer:?} is {description}, and has no members; hint: name the column alone"
                ));
            }
        };
    }
    Ok(kind)
}

fn no_such_member(outer: &str, name: &str, members: &[Column]) -> Message {
    let names: Vec<&str> = members
        .iter()
        .take(20)
        .map(|member| &*member.name)
        .collect();
    message!(
        "the column {outer:?} has no member {name:?}, but {}; hint: correct the name",
        names.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hyphens_of_a_date_begin_no_offset() {
        assert_eq!(
            without_offset("2024-05-01T12:00:00-03:30"),
            "2024-05-01T12:00:00"
        );
        assert_eq!(without_offset("2024-05-01T12:00:00"), "2024-05-01T12:00:00");
        assert_eq!(without_offset("2024-05-01"), "2024-05-01");
    }
}
