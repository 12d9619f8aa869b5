//! Describes how the shapes of two tables differ.

use geoclaim_common::values::CellType;
use geoclaim_table::{TableShape, common_type};

use crate::{column_changes::column_changes, release::ReleasedTable};

/// Returns a sentence for each difference in the columns, the CRS, the edges and the descriptions.
pub(super) fn schema_changes(old: &ReleasedTable, new: &ReleasedTable) -> Vec<String> {
    // Format 1 records less about types, the CRS and the edges, so such details are no change.
    let is_exact = !old.has_values_of_format_1() && !new.has_values_of_format_1();
    let mut changes = column_changes(&old.schema.columns, &new.schema.columns, is_exact);

    let old_crs = &old.schema.system;
    let new_crs = &new.schema.system;
    if old_crs.epsg != new_crs.epsg || (is_exact && !old_crs.is_same(new_crs)) {
        changes.push(format!(
            "the coordinates were in {}, and are in {}",
            old_crs, new_crs
        ));
    }

    let old_edges = edge_kind(&old.schema);
    let new_edges = edge_kind(&new.schema);
    if is_exact && old_edges != new_edges {
        changes.push(format!("the edges were {old_edges}, and are {new_edges}"));
    }

    if old.description != new.description {
        changes.push("the descriptions differ".to_owned());
    }
    changes
}

fn edge_kind(schema: &TableShape) -> &'static str {
    if schema.edges.is_some() {
        "geodesic"
    } else {
        "straight"
    }
}

/// Returns a type for the values of two types, in which different values stay different.
pub(super) fn lossless_type(one: &CellType, other: &CellType) -> CellType {
    // As text, a time keeps its spelling.
    if let (CellType::TimeText(_), CellType::Text) | (CellType::Text, CellType::TimeText(_)) =
        (one, other)
    {
        return CellType::Text;
    }

    let both = [one, other];
    let differs = one != other && *one != CellType::Null && *other != CellType::Null;
    // A date differs from its midnight, and a missing member from one that is null.
    if differs
        && both
            .iter()
            .any(|kind| kind.is_nested() || **kind == CellType::Date)
    {
        return CellType::Json;
    }

    let has_64_bits = both
        .iter()
        .any(|kind| matches!(kind, CellType::Int64 | CellType::Uint64));
    match common_type(one, other) {
        CellType::Decimal { .. } if differs => CellType::Numeric,
        // A double would round a 64-bit integer.
        CellType::Float64 if has_64_bits => CellType::Numeric,
        common => common,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_type_keeps_different_values_apart() {
        for (one, other, expected) in [
            (CellType::Int64, CellType::Float64, CellType::Numeric),
            (CellType::Date, CellType::Text, CellType::Json),
            (CellType::Date, CellType::Null, CellType::Date),
            (CellType::Int64, CellType::Int64, CellType::Int64),
        ] {
            assert_eq!(lossless_type(&one, &other), expected);
            assert_eq!(lossless_type(&other, &one), expected);
        }
    }
}
