//! Which types hold the values of others.

use geoclaim_common::{
    schema::{ColumnType, SchemaColumn},
    values::{CellType, Precision},
};

/// Returns whether a column can go from one type to another without a loss.
pub fn widens(from: ColumnType, to: ColumnType) -> bool {
    use ColumnType::{Decimal, Float32, Float64, Int16, Int32, Int64, Null, Uint64};
    from == to
        || matches!(
            (from, to),
            (Null, _)
                | (Int16, Int32 | Float32)
                | (Int16 | Int32, Int64)
                | (Int16 | Int32 | Int64 | Uint64 | Float32, Float64 | Decimal)
        )
}

/// Returns whether a query of a column still works with another type: also each of its members stays, and widens.
pub fn keeps(from: &CellType, to: &CellType) -> bool {
    match (from, to) {
        (CellType::List(from), CellType::List(to)) => keeps(from, to),
        (CellType::Map(from), CellType::Map(to)) => {
            keeps(&from[0], &to[0]) && keeps(&from[1], &to[1])
        }
        (CellType::Struct(from), CellType::Struct(to)) => from.iter().all(|old| {
            to.iter()
                .any(|new| new.name == old.name && keeps(&old.kind, &new.kind))
        }),
        _ if from.is_nested() && to.is_nested() => false,
        _ => widens(ColumnType::of(from), ColumnType::of(to)),
    }
}

/// Returns the type for a column that has values of two types. A cast to it fails only for a whole number that
/// a double would round, and for NaN among values that are no numbers.
pub fn common_type(one: &CellType, other: &CellType) -> CellType {
    use ColumnType::{Decimal, Float32, Float64, Json};
    if one == other || *other == CellType::Null {
        return one.clone();
    }
    if *one == CellType::Null {
        return other.clone();
    }
    let kinds = [one, other].map(ColumnType::of);
    let is_number = |kind: &ColumnType| *kind == Float64 || widens(*kind, Decimal);
    let has_floats = kinds.iter().any(|it| matches!(it, Float32 | Float64));
    let kind = match kinds
        .into_iter()
        .find(|it| kinds.iter().all(|from| widens(*from, *it)))
    {
        Some(wider) => wider,
        None if !kinds.iter().all(is_number) => Json,
        None if has_floats && !kinds.contains(&Decimal) => Float64,
        None => Decimal,
    };
    if needs_more_than_micros(one) || needs_more_than_micros(other) {
        return SchemaColumn::new("", kind).loosely_typed().kind;
    }
    kind.usual()
}

fn needs_more_than_micros(kind: &CellType) -> bool {
    match kind {
        CellType::Time(unit) | CellType::Timestamp { unit, .. } => *unit == Precision::Nanos,
        other => matches!(other, CellType::TimeText(_)),
    }
}
