//! Which tables of a dataset a job wants, and to which of them each option applies.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, FeatureFilter, Setting, message::without_advice};

use super::TableChoice;

/// Most names that a message lists.
const LISTED: usize = 20;

/// The options of a job that name tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableSelection {
    /// `None` for all tables.
    pub(crate) names: Option<Vec<String>>,
    pub(crate) filters: Vec<(String, FeatureFilter)>,
}

/// Returns names for a message.
pub(crate) fn listed(names: &[impl AsRef<str>]) -> String {
    let mut shown = Vec::from_iter(
        names
            .iter()
            .take(LISTED)
            .map(|it| format!("{:?}", it.as_ref())),
    );
    shown.extend((names.len() > LISTED).then(|| format!("{} more", names.len() - LISTED)));
    shown.join(", ")
}

/// Returns the table and the column that `TABLE.COLUMN` names, if that is one of these tables.
pub(crate) fn split_column<'a, 't>(
    name: &'a str,
    tables: &'t [String],
) -> Option<(&'t String, &'a str)> {
    let named = tables.iter().filter(|it| !it.is_empty());
    let parts = named
        .filter_map(|table| Some((table, name.strip_prefix(table)?.strip_prefix(['.', ':'])?)));
    parts.max_by_key(|it| it.0.len())
}

/// Sorts columns by their tables. One that names none belongs to `default`, or to the only table.
pub(crate) fn columns_by_table(
    columns: &[String],
    tables: &[String],
    default: Option<&String>,
) -> Result<BTreeMap<String, Vec<String>>, Fault> {
    let default = default.or(tables.first().filter(|_| tables.len() == 1));
    let mut sorted = BTreeMap::<_, Vec<_>>::new();
    for name in columns {
        let Some((table, column)) = split_column(name, tables).or(default.map(|it| (it, &**name)))
        else {
            return Err(Fault::configuration(format!(
                "cannot choose the column {name:?}: it names none of the tables {}; hint: write TABLE.COLUMN",
                listed(tables)
            )));
        };
        sorted
            .entry(table.clone())
            .or_default()
            .push(column.to_owned());
    }
    Ok(sorted)
}

/// Returns the error for a job that can take only one of several tables.
pub(crate) fn needs_one_table(action: &str, tables: &[impl AsRef<str>]) -> Fault {
    let detail = format!(
        "cannot {action}: there are several tables, {}; hint: name one",
        listed(tables)
    );
    Fault::configuration(detail).about(Setting::Tables)
}

fn check_among(name: &String, tables: &[String], whose: &str) -> Result<(), Fault> {
    let cause = match tables {
        _ if tables.contains(name) => return Ok(()),
        [only] if only.is_empty() => {
            "the dataset has only one table, which has no name; hint: leave out the name".to_owned()
        }
        _ => format!("{whose} are {}; hint: name one of them", listed(tables)),
    };
    let detail = format!("cannot choose the table {name:?}: {cause}");
    Err(Fault::configuration(detail).about(Setting::Tables))
}

impl TableSelection {
    /// Returns the chosen ones of all tables, each with what the job takes of it. The filter of `general` names no table.
    pub(crate) fn choices(
        &self,
        general: &TableChoice,
        all: &[String],
    ) -> Result<Vec<(String, TableChoice)>, Fault> {
        let mut chosen = all.to_vec();
        if let Some(names) = &self.names {
            names
                .iter()
                .try_for_each(|it| check_among(it, all, "the tables of the dataset"))?;
            chosen.retain(|it| names.contains(it));
        }
        if chosen.is_empty() {
            return Err(Fault::configuration(
                "cannot choose the tables: the list is empty; hint: name one",
            )
            .about(Setting::Tables));
        }
        if let Some(filter) = general.filter.as_ref().filter(|_| chosen.len() > 1) {
            return Err(Fault::configuration(format!(
                "cannot use the filter {:?}: it names none of the tables {}; hint: begin it with the table, a colon and a space",
                filter.to_string(),
                listed(&chosen)
            )));
        }
        self.filters
            .iter()
            .try_for_each(|it| check_among(&it.0, &chosen, "the chosen tables"))?;
        let columns = general
            .columns
            .as_ref()
            .map(|it| columns_by_table(it, &chosen, None));
        let mut columns = columns.transpose()?.unwrap_or_default();
        let is_alone = chosen.len() == 1;
        let choice = |name: String| {
            let own = self.filters.iter().rfind(|it| it.0 == name);
            let choice = TableChoice {
                filter: own
                    .map(|it| it.1.clone())
                    .or_else(|| general.filter.clone()),
                columns: columns
                    .remove(&name)
                    .or_else(|| general.columns.clone().filter(|_| is_alone)),
                epsg: general.epsg,
            };
            (name, choice)
        };
        Ok(chosen.into_iter().map(choice).collect())
    }
}

/// Names the table in an error that concerns only that.
pub(crate) fn in_table(table: &str, fault: Fault) -> Fault {
    if table.is_empty() || !without_advice(&fault.detail).contains(": ") {
        return fault;
    }
    let named = format!("the table {table:?}");
    let detail = match fault.detail.split_once(": ") {
        Some(("cannot push the input", rest)) => format!("cannot push {named}: {rest}"),
        Some((action, rest)) if !action.contains(table) => format!("{action} of {named}: {rest}"),
        _ => return fault,
    };
    Fault::new(fault.kind, detail)
}
