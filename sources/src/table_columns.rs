//! Options that name a column of one of several tables, as `TABLE.COLUMN`.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, Setting};

use crate::identity::IdRule;

/// Most names that a message lists.
const LISTED: usize = 20;

/// Returns names for a message.
pub fn listed(names: &[impl AsRef<str>]) -> String {
    let mut shown: Vec<String> = names
        .iter()
        .take(LISTED)
        .map(|name| format!("{:?}", name.as_ref()))
        .collect();
    if names.len() > LISTED {
        shown.push(format!("{} more", names.len() - LISTED));
    }
    shown.join(", ")
}

/// Returns the table and the column that `TABLE.COLUMN` names, if that is one of these tables.
pub fn split_column<'a, 't>(name: &'a str, tables: &'t [String]) -> Option<(&'t String, &'a str)> {
    tables
        .iter()
        .filter(|table| !table.is_empty())
        .filter_map(|table| Some((table, name.strip_prefix(table)?.strip_prefix(['.', ':'])?)))
        .max_by_key(|(table, _)| table.len())
}

/// Sorts columns by their tables. One that names none belongs to `default`, or to the only table.
pub fn columns_by_table(
    columns: &[String],
    tables: &[String],
    default: Option<&String>,
) -> Result<BTreeMap<String, Vec<String>>, Fault> {
    let default = match tables {
        [only] => default.or(Some(only)),
        _ => default,
    };

    let mut by_table = BTreeMap::<_, Vec<_>>::new();
    for name in columns {
        let Some((table, column)) =
            split_column(name, tables).or(default.map(|table| (table, &**name)))
        else {
            return Err(Fault::configuration(message!(
                "cannot choose the column {name:?}: it names none of the tables {}; hint: write TABLE.COLUMN",
                listed(tables)
            )));
        };
        by_table
            .entry(table.clone())
            .or_default()
            .push(column.to_owned());
    }
    Ok(by_table)
}

/// Returns the one of some rules that is for this table, and the last one that names no table. `specific` has
/// further rules for this table.
pub fn id_rules_of<'a>(
    table: &String,
    tables: &[String],
    rules: impl Iterator<Item = &'a IdRule>,
    mut specific: Vec<IdRule>,
) -> Result<[Option<IdRule>; 2], Fault> {
    let mut general = None;
    for rule in rules {
        if rule
            .columns()
            .iter()
            .all(|column| split_column(column, tables).is_none())
        {
            general = Some(rule.clone());
            continue;
        }
        let mut columns = columns_by_table(rule.columns(), tables, None)?;
        specific.extend(columns.remove(table).map(IdRule::of_columns));
    }

    specific.dedup();
    if specific.len() > 1 {
        return Err(Fault::configuration(message!(
            "cannot take the ids of the table {table:?} from two sources; hint: give only one, or name all columns of the key together"
        )).about(Setting::IdColumns));
    }
    Ok([specific.pop(), general])
}
