//! The type of a column whose source declares none.

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::{CellType, Column, ValueTypes},
};

/// Returns the type of the first `known` column that can hold `values`, which may only happen to
/// fit a narrower type. Without such a column, returns the type inferred from the values.
pub fn inferred_type<'a>(
    values: &ValueTypes,
    known: impl IntoIterator<Item = &'a SchemaColumn>,
) -> CellType {
    let observed = values.best();
    if observed == CellType::Null {
        return observed;
    }

    let known_type = known.into_iter().find_map(|column| match column.kind {
        ColumnType::Decimal => values.fit(&CellType::Float64).then_some(CellType::Numeric),
        ColumnType::Int64 if observed == CellType::Float64 => {
            values.are_whole().then_some(CellType::Int64)
        }
        ColumnType::Json if column.typed().kind != CellType::Json => None,
        _ => Some(column.kind.usual()).filter(|kind| values.fit(kind)),
    });
    let kind = match known_type.unwrap_or(observed) {
        CellType::Int64 | CellType::Float64 if values.has_long_decimals() => CellType::Numeric,
        kind => kind,
    };

    // As text, a time keeps its offset for a topic.
    SchemaColumn::of(Column::new("", kind)).loosely_typed().kind
}
