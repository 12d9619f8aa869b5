//! Describes how the columns of two versions of a table differ.

use geoclaim_common::schema::SchemaColumn;

/// Returns a phrase for each column that is gone, retyped or new. Types have their details if `is_exact`.
pub(super) fn column_changes(
    old: &[SchemaColumn],
    new: &[SchemaColumn],
    is_exact: bool,
) -> Vec<String> {
    let kind_in = |columns: &[SchemaColumn], name: &str| {
        let column = columns.iter().find(|it| it.name == name)?;
        if is_exact {
            return Some(column.type_name());
        }
        Some(column.kind.to_string())
    };
    let added = new.iter().filter(|it| kind_in(old, &it.name).is_none());
    let names = old.iter().chain(added).map(|it| &it.name);
    let changes = names.filter_map(|name| match (kind_in(old, name), kind_in(new, name)) {
        (Some(was), Some(is)) if was == is => None,
        (Some(was), Some(is)) => Some(format!("the column {name:?} was {was}, and is {is}")),
        (Some(_), None) => Some(format!("the column {name:?} is gone")),
        (None, _) => Some(format!("the column {name:?} is new")),
    });
    changes.collect()
}
