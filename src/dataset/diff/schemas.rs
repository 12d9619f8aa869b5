//! Describes how the shapes of two tables differ.

use geoclaim_common::values::CellType;
use geoclaim_table::{TableShape, common_type};

use crate::release::ReleasedTable;

pub(super) fn schema_changes(old: &ReleasedTable, new: &ReleasedTable) -> Vec<String> {
    let is_exact = !old.has_values_of_format_1() && !new.has_values_of_format_1();
    let of_descriptions =
        (old.description != new.description).then(|| "the descriptions differ".to_owned());
    let old = &old.schema;
    let new = &new.schema;
    let kind_in = |shape: &TableShape, name: &str| {
        shape.columns.iter().find(|it| it.name == name).map(|it| {
            if is_exact {
                it.type_name()
            } else {
                it.kind.to_string()
            }
        })
    };
    let added = new
        .columns
        .iter()
        .filter(|it| kind_in(old, &it.name).is_none());
    let of_columns = old.columns.iter().chain(added).filter_map(|column| {
        let name = &column.name;
        match (kind_in(old, name), kind_in(new, name)) {
            (Some(was), Some(is)) => {
                (was != is).then(|| format!("the column {name:?} was {was}, and is {is}"))
            }
            (Some(_), None) => Some(format!("the column {name:?} is gone")),
            (None, _) => Some(format!("the column {name:?} is new")),
        }
    });
    let is_other =
        old.system.epsg != new.system.epsg || (is_exact && !old.system.is_same(&new.system));
    let of_system = is_other.then(|| {
        format!(
            "the coordinates were in {}, and are in {}",
            old.system, new.system
        )
    });
    let edges = |shape: &TableShape| {
        if shape.edges.is_some() {
            "geodesic"
        } else {
            "straight"
        }
    };
    let of_edges = (is_exact && edges(old) != edges(new))
        .then(|| format!("the edges were {}, and are {}", edges(old), edges(new)));
    of_columns
        .chain(of_system)
        .chain(of_edges)
        .chain(of_descriptions)
        .collect()
}

/// Returns a type for the values of two types, in which different values stay different.
pub(super) fn lossless_type(one: &CellType, other: &CellType) -> CellType {
    let is_long = |it: &CellType| matches!(it, CellType::Int64 | CellType::Uint64);
    let differs = one != other && *one != CellType::Null && *other != CellType::Null;
    // A date differs from its midnight, and a missing member from one that is null.
    let needs_json = |kind: &CellType| kind.is_nested() || *kind == CellType::Date;
    // As text, a time keeps its spelling.
    if let (CellType::TimeText(_), CellType::Text) | (CellType::Text, CellType::TimeText(_)) =
        (one, other)
    {
        return CellType::Text;
    }
    match common_type(one, other) {
        _ if differs && (needs_json(one) || needs_json(other)) => CellType::Json,
        CellType::Decimal { .. } if differs => CellType::Numeric,
        CellType::Float64 if is_long(one) || is_long(other) => CellType::Numeric,
        common => common,
    }
}
