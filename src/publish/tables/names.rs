//! The tables that a job names, and the options that name one of them.

use std::collections::HashSet;

use geoclaim_common::{Fault, Setting, ToMessage};
use geoclaim_producer::plumbing::{columns_by_table, listed, split_column};
use geoclaim_shard::plumbing::is_table_name;

/// Each table has a *name* in its input, and an *alias* in its topic. By default they are the same.
pub(super) struct TableNames {
    pub(super) names: Vec<String>,
    pub(super) aliases: Vec<String>,
}

fn refused(table: &str, problem: impl ToMessage) -> Fault {
    Fault::configuration(message!("cannot publish the table {table:?}: {problem}"))
        .about(Setting::Tables)
}

impl TableNames {
    /// Reads entries of the form `NAME` or `NAME=ALIAS`.
    pub(super) fn parse(entries: &[String]) -> Result<Self, Fault> {
        if entries.is_empty() {
            let detail = message!("cannot choose the tables: the list is empty; hint: name one");
            return Err(Fault::configuration(detail).about(Setting::Tables));
        }

        let mut names = Vec::new();
        let mut aliases = Vec::new();
        let mut folded_aliases = HashSet::new();
        for entry in entries {
            let (name, alias) = entry.rsplit_once('=').unwrap_or((entry, entry));
            let name = name.to_owned();
            let alias = alias.to_owned();
            if !is_table_name(&alias) {
                return Err(refused(
                    &name,
                    message!(
                        "in a topic, its name can only have letters, digits, _ and -; hint: give it another one, as NAME=ALIAS"
                    ),
                ));
            }
            // Files and layers ignore the case. An option must not mean two tables either.
            let is_taken = |word| names.contains(word) || aliases.contains(word);
            if !folded_aliases.insert(alias.to_lowercase()) || is_taken(&name) || is_taken(&alias) {
                return Err(refused(
                    &name,
                    message!(
                        "another table of the list has the same name, if case is ignored; hint: name each table once, and give one of the two another name, as NAME=ALIAS"
                    ),
                ));
            }
            names.push(name);
            aliases.push(alias);
        }
        Ok(Self { names, aliases })
    }

    /// Returns the alias of the table that has this name or this alias.
    pub(super) fn alias_of(&self, table: &str) -> Result<&String, Fault> {
        let mut tables = self.names.iter().zip(&self.aliases);
        let found = tables.find(|(name, alias)| *name == table || *alias == table);
        found.map(|(_, alias)| alias).ok_or_else(|| {
            let problem = message!(
                "it is none of {}; hint: name one of them",
                listed(&self.aliases)
            );
            refused(table, &problem)
        })
    }

    /// Returns some columns with the alias in place of each name in `TABLE.COLUMN`.
    pub(super) fn with_aliases(&self, columns: &[String]) -> Vec<String> {
        let with_alias = |column| {
            let (name, column) = split_column(column, &self.names)?;
            Some(format!("{}.{column}", self.alias_of(name).ok()?))
        };
        let columns = columns.iter();
        columns
            .map(|column| with_alias(column).unwrap_or_else(|| column.clone()))
            .collect()
    }

    /// Returns those of some columns that are of one table; `None` if there are none. With several tables, each
    /// column must name one.
    pub(super) fn columns_of(
        &self,
        alias: &str,
        columns: &[String],
    ) -> Result<Option<Vec<String>>, Fault> {
        let mut by_table = columns_by_table(&self.with_aliases(columns), &self.aliases, None)?;
        Ok(by_table.remove(alias))
    }
}
