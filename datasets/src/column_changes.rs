//! Describes how the columns of two versions of a table differ.

use geoclaim_common::schema::SchemaColumn;

/// Returns a phrase for each column that is gone, retyped or new. Types have their details if `is_exact`.
pub(super) fn column_changes(
    old: &[SchemaColumn],
    new: &[SchemaColumn],
    is_exact: bool,
) -> Vec<String> {
    let added = new
        .iter()
        .filter(|column| type_in(old, &column.name, is_exact).is_none());
    old.iter()
        .chain(added)
        .map(|column| &column.name)
        .filter_map(
            |name| match (type_in(old, name, is_exact), type_in(new, name, is_exact)) {
                (Some(was), Some(is)) if was == is => None,
                (Some(was), Some(is)) => {
                    Some(format!("the column {name:?} was {was}, and is {is}"))
                }
                (Some(_), None) => Some(format!("the column {name:?} is gone")),
                (None, _) => Some(format!("the column {name:?} is new")),
            },
        )
        .collect()
}

/// Returns the type of the column with a name, if there is one.
fn type_in(columns: &[SchemaColumn], name: &str, is_exact: bool) -> Option<String> {
    let column = columns.iter().find(|column| column.name == name)?;
    Some(if is_exact {
        column.type_name()
    } else {
        column.kind.to_string()
    })
}
