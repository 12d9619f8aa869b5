//! Description of a table: its columns, its ids and its geometries.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::values::{CellType, Column, Precision, TimeKind};

/// Schema of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Schema {
    /// Columns that become properties, in the order of the source.
    pub columns: Vec<SchemaColumn>,
    /// Column that has the ids by default. The primary key of a GeoPackage is no property, so it is not
    /// among `columns`. `None` if the ids are in no single column.
    pub id_column: Option<String>,
    /// Type of all geometries, such as `MultiPolygon` or `Point Z`; `None` if they can differ.
    pub geometry_type: Option<String>,
    /// CRS of the source's own coordinates: a code such as `EPSG:2056`, or else its
    /// definition. `None` if the source names none.
    pub crs: Option<String>,
}

/// Column of a [`Schema`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SchemaColumn {
    /// Name of the property.
    pub name: String,
    /// Type of its values.
    #[serde(rename = "type")]
    pub kind: ColumnType,
    /// The exact type, if `kind` does not say all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exact: Option<CellType>,
    /// Whether spaces at the end of a text only fill it up, as in `char(n)` of PostgreSQL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_padded: bool,
}

impl SchemaColumn {
    /// Creates a column.
    pub fn new(name: impl Into<String>, kind: ColumnType) -> Self {
        let name = name.into();
        Self {
            name,
            kind,
            exact: None,
            is_padded: false,
        }
    }

    /// Creates a column with an exact type.
    #[doc(hidden)]
    pub fn of(Column { name, kind: exact }: Column) -> Self {
        let kind = ColumnType::of(&exact);
        let exact = (exact != kind.usual()).then_some(exact);
        Self {
            name,
            kind,
            exact,
            is_padded: false,
        }
    }

    /// Returns the column with its exact type.
    #[doc(hidden)]
    pub fn typed(&self) -> Column {
        let kind = self.exact.clone().unwrap_or_else(|| self.kind.usual());
        Column::new(&self.name, kind)
    }

    /// Returns the name of its type for people. It says more than [`Self::kind`] if that does not say all.
    pub fn type_name(&self) -> String {
        self.exact
            .as_ref()
            .map_or_else(|| self.kind.to_string(), ToString::to_string)
    }

    /// Returns the column with a type that holds each value of its kind.
    #[doc(hidden)]
    pub fn loosely_typed(&self) -> Column {
        let kind = match self.kind {
            ColumnType::Time => CellType::TimeText(TimeKind::Time),
            ColumnType::Timestamp => CellType::TimeText(TimeKind::Timestamp),
            ColumnType::LocalTimestamp => CellType::TimeText(TimeKind::LocalTimestamp),
            other => other.usual(),
        };
        Column::new(&self.name, kind)
    }
}

/// Public column of a database from which a stream is published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseColumn {
    /// Name of the property.
    pub name: String,
    /// Type of its values or, in an array, of their elements.
    #[serde(rename = "type")]
    pub kind: ColumnType,
    /// Whether its values are arrays, with any number of dimensions.
    pub is_array: bool,
}

/// Type of a column. `Display` gives its name in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ColumnType {
    /// `true` or `false`.
    Boolean,
    /// Integer of 16 bits.
    Int16,
    /// Integer of 32 bits.
    Int32,
    /// Integer of 64 bits.
    Int64,
    /// Unsigned integer of 64 bits.
    Uint64,
    /// Floating-point number of 32 bits.
    Float32,
    /// Floating-point number of 64 bits.
    Float64,
    /// Decimal number. A value is text if a double would lose digits.
    Decimal,
    /// Text.
    Text,
    /// UUID, as text.
    Uuid,
    /// Date, as text.
    Date,
    /// Time of day, as text.
    Time,
    /// Date and time with an offset from UTC, as text.
    Timestamp,
    /// Date and time without an offset, as text.
    LocalTimestamp,
    /// Bytes, as text.
    Binary,
    /// Lists, objects, or values of different types.
    Json,
    /// The source declares no type, and all values are null.
    Null,
}

impl ColumnType {
    /// Returns the type that a copy has for an exact one.
    #[doc(hidden)]
    pub fn of(exact: &CellType) -> Self {
        match exact {
            CellType::Null => Self::Null,
            CellType::Boolean => Self::Boolean,
            CellType::Int8 | CellType::Uint8 | CellType::Int16 => Self::Int16,
            CellType::Uint16 | CellType::Int32 => Self::Int32,
            CellType::Uint32 | CellType::Int64 => Self::Int64,
            CellType::Uint64 => Self::Uint64,
            CellType::Float16 | CellType::Float32 => Self::Float32,
            CellType::Float64 => Self::Float64,
            CellType::Decimal { .. } | CellType::Numeric => Self::Decimal,
            CellType::Text => Self::Text,
            CellType::Uuid => Self::Uuid,
            CellType::Binary | CellType::FixedBinary(_) => Self::Binary,
            CellType::Date => Self::Date,
            CellType::Time(_) | CellType::TimeText(TimeKind::Time) => Self::Time,
            CellType::Timestamp { zone: None, .. }
            | CellType::TimeText(TimeKind::LocalTimestamp) => Self::LocalTimestamp,
            CellType::Timestamp { .. } | CellType::TimeText(TimeKind::Timestamp) => Self::Timestamp,
            CellType::Json | CellType::List(_) | CellType::Struct(_) | CellType::Map(_) => {
                Self::Json
            }
        }
    }

    /// Returns the exact type of a column that names none.
    #[doc(hidden)]
    pub fn usual(self) -> CellType {
        match self {
            Self::Null => CellType::Null,
            Self::Boolean => CellType::Boolean,
            Self::Int16 => CellType::Int16,
            Self::Int32 => CellType::Int32,
            Self::Int64 => CellType::Int64,
            Self::Uint64 => CellType::Uint64,
            Self::Float32 => CellType::Float32,
            Self::Float64 => CellType::Float64,
            Self::Decimal => CellType::Numeric,
            Self::Text => CellType::Text,
            Self::Uuid => CellType::Uuid,
            Self::Binary => CellType::Binary,
            Self::Date => CellType::Date,
            Self::Time => CellType::Time(Precision::Micros),
            Self::Timestamp => CellType::timestamp(Precision::Micros, true),
            Self::LocalTimestamp => CellType::timestamp(Precision::Micros, false),
            Self::Json => CellType::Json,
        }
    }
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// Says that a dataset lacks a column, and which ones it has.
pub fn no_such_column(name: &str, columns: &[SchemaColumn]) -> String {
    if columns.is_empty() {
        return format!("the dataset has no column {name:?}, and no other");
    }

    let mut names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    // A name that differs only in its case comes first.
    names.sort_by_key(|other| !other.eq_ignore_ascii_case(name));
    let more = if names.len() > 20 { ", …" } else { "" };
    names.truncate(20);
    format!(
        "the dataset has no column {name:?}, but {}{more}",
        names.join(", ")
    )
}
