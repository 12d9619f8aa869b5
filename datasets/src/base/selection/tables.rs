//! Which tables of a dataset a job wants, and to which of them each option applies.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, FeatureFilter, Setting};
use geoclaim_producer::plumbing::{columns_by_table, listed};

use super::TableChoice;

/// The options of a job that name tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableSelection {
    /// `None` for all tables.
    pub(crate) names: Option<Vec<String>>,
    pub(crate) filters: Vec<(String, FeatureFilter)>,
}

/// Returns the error for a job that can take only one of several tables.
pub(crate) fn needs_one_table(action: &str, tables: &[impl AsRef<str>]) -> Fault {
    let detail = message!(
        "cannot {action}: there are several tables, {}; hint: name one",
        listed(tables)
    );
    Fault::configuration(detail).about(Setting::Tables)
}

/// Fails unless `name` is one of `tables`. `whose` describes these in the message.
fn check_among(name: &String, tables: &[String], whose: &str) -> Result<(), Fault> {
    if tables.contains(name) {
        return Ok(());
    }
    let cause = match tables {
        [only] if only.is_empty() => {
            message!("the dataset has only one table, which has no name; hint: leave out the name")
        }
        _ => message!("{whose} are {}; hint: name one of them", listed(tables)),
    };
    let detail = message!("cannot choose the table {name:?}: {cause}");
    Err(Fault::configuration(detail).about(Setting::Tables))
}

impl TableSelection {
    /// Returns the selected ones among `tables`, each with its filter and columns. `for_all` has the options
    /// that name no table; its filter is allowed only if one table is selected.
    pub(crate) fn choices(
        &self,
        for_all: &TableChoice,
        tables: &[String],
    ) -> Result<Vec<(String, TableChoice)>, Fault> {
        let chosen = self.chosen_names(tables)?;
        let is_single = chosen.len() == 1;
        if !is_single && let Some(filter) = &for_all.filter {
            return Err(Fault::configuration(message!(
                "cannot use the filter {:?}: it names none of the tables {}; hint: begin it with the table, a colon and a space",
                filter.to_string(),
                listed(&chosen)
            )));
        }
        for (table, _) in &self.filters {
            check_among(table, &chosen, "the chosen tables")?;
        }
        let mut columns = match &for_all.columns {
            Some(names) => columns_by_table(names, &chosen, None)?,
            None => BTreeMap::new(),
        };

        let mut choices = Vec::new();
        for name in chosen {
            let mut choice = for_all.clone();
            if let Some((_, filter)) = self.filters.iter().rfind(|(table, _)| *table == name) {
                choice.filter = Some(filter.clone());
            }
            // An empty list of columns has no entry for any table. A single table keeps it from `for_all`;
            // each of several gets all its columns.
            let table_columns = columns.remove(&name);
            if table_columns.is_some() || !is_single {
                choice.columns = table_columns;
            }
            choices.push((name, choice));
        }
        Ok(choices)
    }

    /// Returns the chosen ones among `tables`, in their order. There is at least one.
    fn chosen_names(&self, tables: &[String]) -> Result<Vec<String>, Fault> {
        let mut chosen = tables.to_vec();
        if let Some(names) = &self.names {
            for name in names {
                check_among(name, tables, "the tables of the dataset")?;
            }
            chosen.retain(|table| names.contains(table));
        }

        if chosen.is_empty() {
            return Err(Fault::configuration(message!(
                "cannot choose the tables: the list is empty; hint: name one"
            ))
            .about(Setting::Tables));
        }
        Ok(chosen)
    }
}

/// The action of a refusal that concerns the whole input of a push.
pub(crate) const OF_INPUT: &str = "cannot push the input";

/// Names the table in an error that concerns only that.
pub(crate) fn in_table(table: &str, fault: Fault) -> Fault {
    let Some(action) = fault.message.action().filter(|_| !table.is_empty()) else {
        return fault;
    };
    let action = match action.to_string() {
        action if action == OF_INPUT => message!("cannot push the table {table:?}"),
        action if action.contains(table) => return fault,
        action => message!("{action} of the table {table:?}"),
    };
    Fault::new(fault.kind, fault.message.clone().with_action(action)).caused_by(&fault)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the columns that each table gets.
    fn columns_of(columns: &[&str], tables: &[&str]) -> Vec<Option<Vec<String>>> {
        let for_all = TableChoice {
            columns: Some(columns.iter().map(ToString::to_string).collect()),
            ..TableChoice::default()
        };
        let tables: Vec<String> = tables.iter().map(ToString::to_string).collect();
        let choices = TableSelection::default()
            .choices(&for_all, &tables)
            .unwrap();
        choices
            .into_iter()
            .map(|(_, choice)| choice.columns)
            .collect()
    }

    #[test]
    fn a_table_that_no_column_names_keeps_all_unless_it_is_alone() {
        let width = Some(vec!["width".to_owned()]);
        assert_eq!(
            columns_of(&["roads.width"], &["roads", "trees"]),
            [width.clone(), None]
        );
        assert_eq!(columns_of(&["width"], &["roads"]), [width]);
        assert_eq!(columns_of(&[], &["roads", "trees"]), [None, None]);
        assert_eq!(columns_of(&[], &["roads"]), [Some(Vec::new())]);
    }
}
