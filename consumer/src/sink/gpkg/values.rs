//! Types and values of the attribute columns, and the stored properties that they come from.

use geoclaim_common::{
    schema::{ColumnType, DatabaseColumn},
    values::PropertyValue,
};
use rusqlite::Result;

use super::{connection::LayerConnection, parameter::SqlParameter};
use crate::sink::attributes::{Attribute, AttributeColumns, AttributeType, FeatureAttributes};

/// Number of rows that are read at once.
const PAGE_ROWS: i64 = 500;

/// Returns the type of a column in the GeoPackage standard.
pub(super) fn type_of(kind: AttributeType) -> &'static str {
    match kind {
        AttributeType::Boolean => "BOOLEAN",
        AttributeType::Source(ColumnType::Int16) => "SMALLINT",
        AttributeType::Source(ColumnType::Int32) => "MEDIUMINT",
        AttributeType::Integer | AttributeType::Source(ColumnType::Int64) => "INTEGER",
        AttributeType::Source(ColumnType::Float32) => "FLOAT",
        AttributeType::Real | AttributeType::Source(ColumnType::Float64) => "REAL",
        AttributeType::Source(ColumnType::Binary) => "BLOB",
        AttributeType::Date | AttributeType::Source(ColumnType::Date) => "DATE",
        AttributeType::Instant | AttributeType::LocalTime => "DATETIME",
        AttributeType::Text
        | AttributeType::Null
        | AttributeType::Source(_)
        | AttributeType::Array(_) => "TEXT",
    }
}

/// Returns the type for a column of the source. A GeoPackage has no decimals, and no infinite times.
pub(super) fn type_for(column: &DatabaseColumn) -> AttributeType {
    match column.kind {
        _ if column.is_array => AttributeType::Text,
        ColumnType::Decimal => AttributeType::Source(ColumnType::Float64),
        ColumnType::Date => AttributeType::Date,
        ColumnType::Timestamp => AttributeType::Instant,
        ColumnType::LocalTimestamp => AttributeType::LocalTime,
        kind => AttributeType::of_element(kind),
    }
}

/// Returns the value of each column. A column without a value that fits is null.
pub(super) fn values<'a>(
    columns: &AttributeColumns,
    attributes: &'a FeatureAttributes<'_>,
) -> impl Iterator<Item = SqlParameter<'a>> {
    columns
        .iter()
        .map(|(property, column)| value(attributes.get(property), column.kind))
}

pub(super) fn value<'a>(
    attribute: Option<&'a Attribute<'_>>,
    kind: AttributeType,
) -> SqlParameter<'a> {
    let Some(attribute) = attribute.filter(|attribute| attribute.fits(kind)) else {
        return SqlParameter::NULL;
    };
    let text = attribute.text_for(kind);
    match kind {
        AttributeType::Boolean => SqlParameter::owned(text == "true"),
        AttributeType::Integer
        | AttributeType::Source(ColumnType::Int16 | ColumnType::Int32 | ColumnType::Int64) => {
            SqlParameter::owned(attribute.integer())
        }
        AttributeType::Real | AttributeType::Source(ColumnType::Float32 | ColumnType::Float64) => {
            SqlParameter::owned(text.parse::<f64>().ok())
        }
        AttributeType::Source(ColumnType::Binary) => {
            SqlParameter::owned(attribute.bytes().map(Vec::from))
        }
        AttributeType::Instant | AttributeType::LocalTime => {
            SqlParameter::owned(standard_form(text))
        }
        _ => SqlParameter::Text(text),
    }
}

/// Returns a time as a GeoPackage has it: with milliseconds, and in UTC if it has an offset.
fn standard_form(text: &str) -> Option<String> {
    let PropertyValue::Moment { time, zone } = PropertyValue::of_string(text) else {
        return None;
    };
    let zone = if zone.is_empty() { "" } else { "Z" };
    Some(format!("{time:.3}{zone}"))
}

/// Runs `work` on the `fid` and the properties of each feature.
pub(super) fn each_feature(
    transaction: LayerConnection<'_>,
    mut work: impl FnMut(i64, Option<&str>) -> Result<()>,
) -> Result<()> {
    let next = "SELECT fid, properties FROM {features} WHERE fid > ?1 ORDER BY fid LIMIT ?2";
    let mut last = i64::MIN;
    loop {
        // A change of the table would end a running query.
        let rows: Vec<(i64, Option<String>)> = transaction
            .prepare_cached(next)?
            .query_map([last, PAGE_ROWS], |row| Ok((row.get(0)?, row.get(1)?)))?
            .collect::<Result<_>>()?;
        let Some((fid, _)) = rows.last() else {
            return Ok(());
        };
        last = *fid;
        for (fid, properties) in &rows {
            work(*fid, properties.as_deref())?;
        }
    }
}
