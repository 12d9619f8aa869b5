//! Converts the values of PostgreSQL, so that they arrive as those of GeoParquet do.
//!
//! The server writes each value as JSON. Only the types that it spells differently are converted here.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use geoclaim_common::{
    schema::ColumnType,
    values::{Cell, CellType, decimal},
};
use serde_json::value::RawValue;
use tokio_postgres::types::{Kind, Type};

/// Type of a column.
#[derive(Clone, Copy, Debug)]
pub(super) struct DatabaseType {
    /// Type of its values or, in an array, of their elements.
    pub(super) element: ColumnType,
    pub(super) is_array: bool,
    /// Whether `element` is the true type of its values or elements, and no fallback to JSON or
    /// text.
    is_exact: bool,
    /// Expression that prepares a value, in which `{}` stands for it.
    sql_template: &'static str,
    /// Its name, if it is one of the [`KEY_TYPES`].
    pub(super) key_type: Option<&'static str>,
}

/// The usual types of keys. Each reads the text of its JSON back as the same value.
const KEY_TYPES: [&str; 12] = [
    "bool",
    "int2",
    "int4",
    "int8",
    "numeric",
    "uuid",
    "text",
    "varchar",
    "bpchar",
    "date",
    "timestamp",
    "timestamptz",
];

/// Expression for a value that needs no preparation.
const UNCHANGED: &str = "{}";

/// Months, days and seconds, as the interval of Parquet has them.
const INTERVAL: &str = "'P' || (12 * extract(year FROM {}) + extract(month FROM {}))::int8 || 'M'
  || extract(day FROM {})::int8 || 'DT'
  || (3600 * extract(hour FROM {}) + 60 * extract(minute FROM {}) + extract(second FROM {}))::float8 || 'S'";

/// Returns the type that a domain is made from.
pub(super) fn base_of(kind: &Type) -> &Type {
    match kind.kind() {
        Kind::Domain(base) => base_of(base),
        _ => kind,
    }
}

/// Returns the type for the name of a type that is neither a composite nor an enum.
fn type_named(name: &str, is_array: bool) -> ColumnType {
    match name {
        "bool" => ColumnType::Boolean,
        "int2" => ColumnType::Int16,
        "int4" => ColumnType::Int32,
        "int8" => ColumnType::Int64,
        "float4" => ColumnType::Float32,
        "float8" => ColumnType::Float64,
        "numeric" => ColumnType::Decimal,
        "money" if !is_array => ColumnType::Decimal,
        "uuid" => ColumnType::Uuid,
        "date" => ColumnType::Date,
        "time" => ColumnType::Time,
        "timestamp" => ColumnType::LocalTimestamp,
        "timestamptz" => ColumnType::Timestamp,
        "bytea" => ColumnType::Binary,
        "geometry" | "geography" if !is_array => ColumnType::Binary,
        "json" | "jsonb" | "hstore" | "record" => ColumnType::Json,
        _ => ColumnType::Text,
    }
}

/// Returns the expression that prepares a value of such a type for `to_json`.
fn sql_template_for(name: &str, is_array: bool) -> &'static str {
    match (name, is_array) {
        ("money", false) => "{}::numeric",
        ("interval", false) => INTERVAL,
        ("geometry" | "geography", false) => "ST_AsBinary({})",
        _ => UNCHANGED,
    }
}

impl DatabaseType {
    /// Describes a type of PostgreSQL. A domain counts as its base type.
    pub(super) fn of(kind: &Type) -> Self {
        let (kind, is_array) = match base_of(kind).kind() {
            Kind::Array(element) => (base_of(element), true),
            _ => (base_of(kind), false),
        };
        let (element, sql_template) = match kind.kind() {
            Kind::Composite(_) => (ColumnType::Json, UNCHANGED),
            Kind::Enum(_) => (ColumnType::Text, UNCHANGED),
            _ => (
                type_named(kind.name(), is_array),
                sql_template_for(kind.name(), is_array),
            ),
        };

        let is_text = ["text", "varchar", "bpchar", "name", "citext"].contains(&kind.name());
        Self {
            is_exact: match element {
                ColumnType::Json => false,
                ColumnType::Text => is_text || matches!(kind.kind(), Kind::Enum(_)),
                _ => true,
            },
            element,
            is_array,
            sql_template,
            key_type: KEY_TYPES
                .into_iter()
                .find(|name| !is_array && (kind.schema(), kind.name()) == ("pg_catalog", name)),
        }
    }

    pub(super) fn column_type(self) -> ColumnType {
        if self.is_array {
            ColumnType::Json
        } else {
            self.element
        }
    }

    /// Returns the SQL of three aggregates if the type of a column depends on its values: whether a
    /// decimal is NaN, and the least and the most dimensions of an array. `modifier` is its
    /// `atttypmod`.
    pub(super) fn probe(self, column: &str, modifier: i32) -> Option<String> {
        let is_scaled = self.fixed_decimal_type(modifier).is_some();
        let has_nan = if !is_scaled {
            "false".to_owned()
        } else if self.is_array {
            format!("bool_or('NaN' = ANY ({column}::numeric[]))")
        } else {
            format!("bool_or({column} = 'NaN')")
        };

        if self.is_array && self.is_exact {
            return Some(format!(
                "{has_nan}, min(array_ndims({column})), max(array_ndims({column}))"
            ));
        }
        is_scaled.then(|| format!("{has_nan}, 0, 0"))
    }

    /// Returns the type of a decimal whose modifier has a precision and a scale.
    fn fixed_decimal_type(self, modifier: i32) -> Option<CellType> {
        // A modifier is 4 more than the precision in its upper 16 bits with the scale in the lower
        // ones.
        let bits = i64::from(modifier) - 4;
        if self.element != ColumnType::Decimal || bits < 0 {
            return None;
        }
        CellType::decimal(bits >> 16, bits & 0xffff)
    }

    /// Returns the type of a column in a release, by the results of its [probe](Self::probe).
    pub(super) fn cell_type(
        self,
        modifier: i32,
        has_nan: bool,
        dimensions: [Option<i32>; 2],
    ) -> CellType {
        let decimal_type = if has_nan {
            None
        } else {
            self.fixed_decimal_type(modifier)
        };
        let element = decimal_type.unwrap_or_else(|| self.element.usual());
        if !self.is_array {
            return element;
        }
        if !self.is_exact || dimensions[0] != dimensions[1] {
            return CellType::Json;
        }
        (0..dimensions[0].unwrap_or(1)).fold(element, |inner, _| CellType::List(inner.into()))
    }

    /// Converts a value of [`Self::as_json`] for a column of a release.
    pub(super) fn typed_cell<'a>(
        self,
        json: &'a str,
        kind: &CellType,
        has_not_finite: &mut bool,
    ) -> Cell<'a> {
        match kind {
            CellType::Json if self.is_array => self.cell(json, has_not_finite),
            CellType::Json => Cell::Json(json.into()),
            _ => Cell::of_untyped(json),
        }
    }

    /// Returns the expression for the values of a column as JSON.
    pub(super) fn as_json(self, column: &str) -> String {
        format!("to_json({})::text", self.sql_template.replace("{}", column))
    }

    /// Converts a value of [`Self::as_json`] for a line of GeoJSON. NaN and infinity, which the
    /// server writes as strings, become null and set `has_not_finite`.
    pub(super) fn cell<'a>(self, json: &'a str, has_not_finite: &mut bool) -> Cell<'a> {
        use ColumnType::{Binary, Decimal, Float32, Float64, Timestamp};
        if json == "null" {
            return Cell::Null;
        }

        let text = json
            .strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'));
        let converted = match (self.element, text) {
            (Float32 | Float64 | Decimal, Some(_)) => {
                *has_not_finite = true;
                Some(Cell::Null)
            }
            (Binary | Decimal | Float32 | Float64 | Timestamp, _) if json.starts_with('[') => {
                self.array(json, has_not_finite)
            }
            (Float32, _) => json
                .parse::<f32>()
                .ok()
                .map(|number| Cell::Real(number.into())),
            (Float64, _) => json.parse().ok().map(Cell::Real),
            (Decimal, _) => Some(Cell::Json(decimal(json).to_string().into())),
            (Timestamp, Some(text)) => text
                .strip_suffix("+00:00")
                .map(|time| Cell::Text(format!("{time}Z").into())),
            (Binary, Some(text)) => base64_of(text).map(|encoded| Cell::Text(encoded.into())),
            _ => None,
        };
        converted.unwrap_or(Cell::Json(json.into()))
    }

    /// Converts an array. It has at most six dimensions.
    fn array(self, json: &str, has_not_finite: &mut bool) -> Option<Cell<'static>> {
        let elements: Vec<&RawValue> = serde_json::from_str(json).ok()?;
        let mut list = vec![b'['];
        for (index, element) in elements.into_iter().enumerate() {
            if index > 0 {
                list.push(b',');
            }
            self.cell(element.get(), has_not_finite).write(&mut list);
        }
        list.push(b']');
        Some(Cell::Json(String::from_utf8(list).ok()?.into()))
    }
}

/// Converts bytes in hexadecimal, as they are in a string of JSON.
fn base64_of(text: &str) -> Option<String> {
    let bytes = hex::decode(text.strip_prefix(r"\\x")?).ok()?;
    Some(BASE64_STANDARD.encode(bytes))
}
