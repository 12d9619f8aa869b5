//! Describes the columns of a file.

#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{collections::HashSet, ops::Range};

use geoclaim_common::{
    Message,
    values::{Cell, CellType, Column},
};
use geoclaim_table::{
    ColumnBuilder,
    arrow_array::ArrayRef,
    arrow_schema::{DataType, Schema},
};
use parquet::{errors::Result, file::metadata::FileMetaData};
use serde_json::{Map, Value};

use super::errors::refusal;
use super::{
    decoding::{Decoding, Leaves},
    exported::Restoration,
    pandas::PandasMetadata,
};

/// A column of the table.
#[derive(Debug)]
pub(super) struct FileColumn {
    pub(super) column: Column,
    pub(super) origin: ColumnOrigin,
    pub(super) restoration: Option<Restoration>,
}

#[derive(Debug)]
pub(super) enum ColumnOrigin {
    /// The field with this index.
    Field(usize, Decoding),
    /// A `RangeIndex` of pandas, whose values the file does not store.
    RangeIndex { start: i64, step: i64 },
    /// A key in the path of the file.
    Path(Value),
}

/// Returns a column for each field of a file.
///
/// A field with the name of a later one gets a suffix, and is also passed to `on_renamed`. Only the
/// Arrow schema of the writer knows the names of time zones.
pub(super) fn describe_fields(
    file: &FileMetaData,
    arrow: &Schema,
    writer_schema: Option<&Schema>,
    on_renamed: impl Fn(&str, &str) -> Result<(), Message>,
) -> Result<Vec<FileColumn>> {
    let fields = arrow.fields();
    let mut leaves = Leaves::of(file.schema_descr());
    let mut taken_names: HashSet<String> =
        fields.iter().map(|field| field.name().clone()).collect();
    let has_duplicates = taken_names.len() < fields.len();

    let mut columns = Vec::new();
    for (index, field) in fields.iter().enumerate() {
        let mut name = field.name().clone();
        let mut decoding = leaves.decoding(field.data_type()).ok_or_else(|| {
            let kind = field.data_type();
            refusal(message!("the column {name:?} has the type {kind}, which no table has; hint: write the file without it"))
        })?;
        if let Some(writer_field) = writer_schema.and_then(|schema| schema.fields().get(index)) {
            decoding.copy_time_zones(writer_field.data_type());
        }

        if has_duplicates
            && fields[index + 1..]
                .iter()
                .any(|later| *later.name() == name)
        {
            let free_name = (1..)
                .map(|number| format!("{name}_{number}"))
                .find(|candidate| taken_names.insert(candidate.clone()))
                .unwrap_or_default();
            on_renamed(&name, &free_name).map_err(refusal)?;
            name = free_name;
        }

        columns.push(FileColumn {
            column: Column::new(name, decoding.kind.clone()),
            origin: ColumnOrigin::Field(index, decoding),
            restoration: None,
        });
    }
    Ok(columns)
}

/// Returns the name and the type of the first field with durations. Parquet has only their numbers.
pub(super) fn first_duration_field(writer_schema: &Schema) -> Option<(&str, &DataType)> {
    let field = writer_schema
        .flattened_fields()
        .into_iter()
        .find(|field| matches!(field.data_type(), DataType::Duration(_)))?;
    Some((field.name(), field.data_type()))
}

/// Adds columns for the range index of pandas and for the Hive partition `keys` of the path, unless
/// a column already has their name.
pub(super) fn add_index_and_path_columns(
    columns: &mut Vec<FileColumn>,
    pandas: &PandasMetadata,
    keys: Map<String, Value>,
) {
    let index = pandas.range_index().map(|(name, start, step)| {
        (
            name,
            CellType::Int64,
            ColumnOrigin::RangeIndex { start, step },
        )
    });
    let keys = keys.into_iter().map(|(name, value)| {
        let kind = if value.is_number() {
            CellType::Int64
        } else {
            CellType::Text
        };
        (name, kind, ColumnOrigin::Path(value))
    });

    for (name, kind, origin) in index.into_iter().chain(keys) {
        if columns.iter().all(|other| other.column.name != name) {
            let column = Column::new(name, kind);
            columns.push(FileColumn {
                column,
                origin,
                restoration: None,
            });
        }
    }
}

impl FileColumn {
    /// Returns the index of its field, if it has one.
    pub(super) fn field(&self) -> Option<usize> {
        match self.origin {
            ColumnOrigin::Field(index, _) => Some(index),
            _ => None,
        }
    }

    /// Returns its values in the rows with these numbers. `array_of` returns the array of a field.
    pub(super) fn values(
        &self,
        rows: Range<i64>,
        array_of: impl Fn(usize) -> ArrayRef,
    ) -> Result<ArrayRef> {
        if let ColumnOrigin::Field(index, decoding) = &self.origin {
            let array = decoding.decode(&array_of(*index))?;
            return match &self.restoration {
                Some(restoration) => restoration.apply(&array, &self.column),
                None => Ok(array),
            };
        }

        let mut builder = ColumnBuilder::new(&self.column.kind);
        for row in rows {
            builder.push(match &self.origin {
                ColumnOrigin::RangeIndex { start, step } => {
                    Cell::Whole(i128::from(*start) + i128::from(*step) * i128::from(row))
                }
                ColumnOrigin::Path(Value::String(text)) => Cell::Text(text.into()),
                ColumnOrigin::Path(value) => value
                    .as_i64()
                    .map_or(Cell::Null, |number| Cell::Whole(number.into())),
                ColumnOrigin::Field(..) => Cell::Null,
            });
        }
        Ok(builder.finish())
    }
}
