//! Types of the attribute columns in PostgreSQL, and the SQL that makes their values from text.

use geoclaim_common::schema::ColumnType;
use tokio_postgres::types::{Kind, Type};

use crate::sink::attributes::AttributeType;

/// Returns the type of a column, as `pg_type` names it.
pub(super) fn type_of(kind: AttributeType) -> &'static str {
    match kind {
        AttributeType::Boolean => "bool",
        AttributeType::Integer => "int8",
        AttributeType::Real => "float8",
        AttributeType::Text | AttributeType::Null => "text",
        AttributeType::Date => "date",
        AttributeType::Instant => "timestamptz",
        AttributeType::LocalTime => "timestamp",
        AttributeType::Source(kind) => element_type(kind).name(),
        AttributeType::Array(element) => array_type(element).name(),
    }
}

pub(super) fn element_type(kind: ColumnType) -> &'static Type {
    match array_type(kind).kind() {
        Kind::Array(element) => element,
        _ => &Type::TEXT,
    }
}

fn array_type(element: ColumnType) -> &'static Type {
    match element {
        ColumnType::Boolean => &Type::BOOL_ARRAY,
        ColumnType::Int16 => &Type::INT2_ARRAY,
        ColumnType::Int32 => &Type::INT4_ARRAY,
        ColumnType::Int64 => &Type::INT8_ARRAY,
        ColumnType::Float32 => &Type::FLOAT4_ARRAY,
        ColumnType::Float64 => &Type::FLOAT8_ARRAY,
        ColumnType::Decimal => &Type::NUMERIC_ARRAY,
        ColumnType::Uuid => &Type::UUID_ARRAY,
        ColumnType::Date => &Type::DATE_ARRAY,
        ColumnType::Time => &Type::TIME_ARRAY,
        ColumnType::Timestamp => &Type::TIMESTAMPTZ_ARRAY,
        ColumnType::LocalTimestamp => &Type::TIMESTAMP_ARRAY,
        ColumnType::Binary => &Type::BYTEA_ARRAY,
        ColumnType::Json => &Type::JSONB_ARRAY,
        _ => &Type::TEXT_ARRAY,
    }
}

/// Returns the expression for the value of a column, from one for the text of a value that fits it.
pub(super) fn cast(text: &str, kind: AttributeType) -> String {
    use ColumnType::{Binary, Int16, Int32, Int64};
    let value = match kind {
        AttributeType::Source(Binary) => format!("decode({text}, 'base64')"),
        // `ALTER TABLE` takes no subquery. So a row of the catalog lends its field of the type `text[]`.
        AttributeType::Array(_) => format!(
            "(jsonb_populate_record(NULL::pg_foreign_table, jsonb_build_object('ftoptions', ({text})::jsonb))).ftoptions"
        ),
        _ => format!("({text})"),
    };
    // An integer can be written as `1.0`.
    let detour = match kind {
        AttributeType::Source(Int16 | Int32 | Int64) => "::numeric",
        AttributeType::Array(Int16 | Int32 | Int64) => "::numeric[]",
        _ => "",
    };
    format!("{value}{detour}::{}", type_of(kind))
}
