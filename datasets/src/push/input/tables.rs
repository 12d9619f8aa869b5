//! Decides which tables a push reads, and gives each its sources and its options.

use std::collections::BTreeSet;

use geoclaim_common::{Fault, FaultKind, Setting, columns::ColumnChoice};
use geoclaim_producer::plumbing::id_rules_of;
use geoclaim_producer::{IdRule, source::TableSet};
use geoclaim_shard::plumbing::NoticeList;
use geoclaim_table::description::is_table_of_qgis;

use crate::{
    Notice, Source,
    base::selection::{columns_by_table, listed, split_column},
    push::PushJob,
    release::{DatasetRules, InputRules, Release, add_names},
};

/// Which tables of its input a push takes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum TableRequest {
    /// Those of the release before; without one, the input is one table.
    #[default]
    Remembered,
    All,
    Named(Vec<String>),
}

/// A table of an input.
#[derive(Default)]
pub(crate) struct InputTable {
    /// Empty if the whole input is this table.
    pub(crate) name: String,
    pub(crate) sources: Vec<Source>,
    /// The rule that the job gives for it.
    pub(crate) id_rule: Option<IdRule>,
    /// Whether the job takes all its columns again.
    pub(crate) forgets_columns: bool,
    /// The rule that the job gives for all tables.
    pub(crate) general_id_rule: Option<IdRule>,
    /// Whether the job adds tables, for which that rule is meant.
    pub(crate) is_beside_new: bool,
    /// Whether no one has asked for it. It is released only if it proves to be a lost table under another name.
    pub(crate) is_rename_candidate: bool,
}

impl InputTable {
    /// Creates a table without sources and options.
    pub(crate) fn empty(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    /// Adds the choice of a job to the remembered one. A withheld column returns only if the job names it, or takes all.
    pub(crate) fn choose_columns(&self, rules: &mut InputRules) {
        if self.forgets_columns {
            rules.columns = ColumnChoice::default();
        }
        rules.columns.add(&self.given_choice());
    }

    /// Returns the choice of columns that the job gives.
    pub(crate) fn given_choice(&self) -> ColumnChoice {
        let mut given = ColumnChoice::default();
        for choice in self.sources.iter().filter_map(Source::column_choice) {
            given.kept = given.kept.or_else(|| choice.kept.clone());
            add_names(&mut given.dropped, &choice.dropped);
        }
        given
    }
}

/// The columns that the sources keep and drop, each with the table that its source names.
pub(crate) type ColumnChoices = BTreeSet<(Option<String>, Option<Vec<String>>, Vec<String>)>;

pub(crate) fn column_choices(sources: &[Source]) -> ColumnChoices {
    sources
        .iter()
        .filter_map(|source| {
            let ColumnChoice { kept, dropped, .. } = source.column_choice()?.clone();
            Some((source.table_name().map(str::to_owned), kept, dropped))
        })
        .collect()
}

impl PushJob {
    /// Returns whether the job or its sources name tables.
    pub(crate) fn names_tables(&self) -> bool {
        self.tables != TableRequest::Remembered
            || !self.added_tables.is_empty()
            || self
                .sources
                .lock()
                .iter()
                .any(|source| source.table_name().is_some())
    }

    fn requested_id_rules(&self) -> impl Iterator<Item = &IdRule> {
        let of_settings = Some(&self.settings.id_rule).filter(|rule| **rule != IdRule::Member);
        of_settings.into_iter().chain(&self.id_rules)
    }

    /// Decides which tables to read, and gives each its sources, id rules and choice of columns.
    /// Also returns the set of all tables in the input, and records in `rules` what the next push
    /// needs. Blocks.
    pub(crate) fn input_tables(
        &self,
        before: Option<&Release>,
        rules: &mut DatasetRules,
        notices: &NoticeList,
    ) -> Result<(Vec<InputTable>, TableSet), Fault> {
        let released_names = before
            .filter(|latest| latest.has_names())
            .map(Release::names)
            .unwrap_or_default();
        let has_names = self.names_tables() || !released_names.is_empty();
        let sources = std::mem::take(&mut *self.sources.lock());
        if !has_names {
            self.check_table_id_rules(&[])?;
            let only = InputTable {
                sources,
                id_rule: self.requested_id_rules().last().cloned(),
                forgets_columns: self.forgets_columns,
                ..InputTable::empty("")
            };
            return Ok((vec![only], TableSet::default()));
        }

        let choices = column_choices(&sources);
        let are_named = sources.iter().all(|source| source.table_name().is_some());
        let named_schema = match &self.tables {
            TableRequest::Named(names) => names
                .first()
                .and_then(|name| name.split_once('.'))
                .map(|(schema, _)| schema),
            _ => None,
        };
        let mut set = TableSet::of(sources, rules.schema.as_deref().or(named_schema))?;
        rules.schema = set.schema().map(str::to_owned);
        let mentioned_tables = self.mentioned_tables(&choices, &set.listed());
        let names =
            self.choose_tables(&set, &released_names, rules, are_named, &mentioned_tables)?;
        self.check_table_id_rules(&names)?;
        let others = self.record_other_tables(&set, &names, before, rules);
        if !others.is_empty() {
            notices.give(Notice::OtherTables { names: others });
        }

        let follows_renaming =
            self.tables == TableRequest::All && !released_names.is_empty() && !are_named;
        let is_beside_new = !self.added_tables.is_empty()
            || names.iter().any(|name| !released_names.contains(name));
        let has_topic = self.has_topic();
        let mut tables = Vec::new();
        for (name, sources) in names.iter().zip(set.take(&names)?) {
            let [specific, mut general] = self.id_rules_of(name, &names)?;
            // The column of the only table needs no prefix.
            let rule_of_only_table = general
                .take_if(|rule| has_topic || (names.len() == 1 && !rule.columns().is_empty()));
            let in_schema = format!("{}.{name}", set.schema().unwrap_or_default());
            let is_added = self
                .added_tables
                .iter()
                .any(|added| added == name || *added == in_schema);
            tables.push(InputTable {
                name: name.clone(),
                sources,
                id_rule: specific.or(rule_of_only_table),
                forgets_columns: self.forgets_columns,
                general_id_rule: general,
                is_beside_new,
                is_rename_candidate: follows_renaming
                    && !(is_added
                        || released_names.contains(name)
                        || mentioned_tables.contains(name)),
            });
        }

        let mut tables = with_columns(tables, &choices, &names)?;
        if has_topic {
            let [only] = &mut tables[..] else {
                return Err(several_with_topic());
            };
            // A dataset with a topic is one table without a name. The name has only chosen a layer.
            only.name.clear();
        }
        Ok((tables, set))
    }

    /// Returns the tables that an option for columns or ids names.
    fn mentioned_tables(&self, choices: &ColumnChoices, tables: &[String]) -> Vec<String> {
        let columns = choices
            .iter()
            .flat_map(|(_, kept, dropped)| kept.iter().flatten().chain(dropped));
        columns
            .chain(self.requested_id_rules().flat_map(IdRule::columns))
            .filter_map(|column| split_column(column, tables).map(|(table, _)| table))
            .chain(self.table_id_rules.iter().map(|(table, _)| table))
            .cloned()
            .collect()
    }

    /// Records in `rules` the tables that the job leaves out by naming the others. Returns the
    /// unreleased tables of the input that the publisher should be warned of.
    fn record_other_tables(
        &self,
        set: &TableSet,
        names: &[String],
        before: Option<&Release>,
        rules: &mut DatasetRules,
    ) -> Vec<String> {
        let released_names = before.map(Release::names).unwrap_or_default();
        let mut others = set.listed();
        others.retain(|name| !names.contains(name));
        for name in names.iter().filter(|name| !released_names.contains(name)) {
            rules.admit(name);
        }

        if matches!(self.tables, TableRequest::Named(_)) {
            // A table that the input has lost can be one of the new ones, which a rollback may rename again.
            let has_new = names.iter().any(|name| !released_names.contains(name));
            let lost = released_names.iter().filter(|name| {
                !name.is_empty() && !names.contains(name) && (!has_new || set.has(name))
            });
            for name in others.iter().chain(lost) {
                rules.pass(name);
            }
        }

        others.retain(|name| self.tables == TableRequest::All || !rules.passes(name));
        // A publisher who has named the tables does not expect the others.
        if self.tables == TableRequest::All
            || (self.tables == TableRequest::Remembered && rules.passed.is_empty())
        {
            let unlisted = set.unlisted().into_iter();
            others.extend(unlisted.filter(|name| !names.contains(name)));
        }
        others
    }

    /// Returns the names of the tables of the next release, and fails if there is none, or if the
    /// input lacks one. `are_named` is whether each source names its table.
    fn choose_tables(
        &self,
        set: &TableSet,
        released_names: &[String],
        rules: &DatasetRules,
        are_named: bool,
        mentioned_tables: &[String],
    ) -> Result<Vec<String>, Fault> {
        let takes_all = self.tables == TableRequest::All
            && (released_names.is_empty() || self.guards.allows_schema_change);
        let requested = if let TableRequest::Named(names) = &self.tables {
            names.clone()
        } else if are_named {
            set.listed()
        } else {
            let mut requested: Vec<_> = released_names
                .iter()
                .filter(|name| set.has(name))
                .cloned()
                .collect();
            if takes_all {
                // A later push takes a new table only if an option names it, or if it can be a lost
                // one under another name.
                let takes_new_tables =
                    released_names.is_empty() || released_names.iter().any(|name| !set.has(name));
                requested.extend(set.listed().into_iter().filter(|name| {
                    !rules.passes(name) && (takes_new_tables || mentioned_tables.contains(name))
                }));
            }
            requested
        };

        let mut names = Vec::<String>::new();
        for name in requested.iter().chain(&self.added_tables) {
            let Some(name) = name_in_set(set, name) else {
                let detail = message!(
                    "cannot push the table {name:?}: the input lacks it, and has {}; hint: correct the name",
                    listed(&set.listed())
                );
                return Err(Fault::configuration(detail));
            };

            if is_table_of_qgis(name) {
                let detail = message!(
                    "cannot push the table {name:?}: it belongs to QGIS, and no copy takes it; hint: leave it out, and release the metadata"
                );
                return Err(Fault::configuration(detail).about(Setting::Describe));
            }
            if names.iter().all(|earlier| earlier != name) {
                names.push(name.to_owned());
            }
        }
        if !names.is_empty() {
            return Ok(names);
        }

        if released_names.is_empty() || set.listed().is_empty() {
            return Err(Fault::new(
                FaultKind::Rejected,
                message!("cannot push the input: it has no table; hint: check the input"),
            ));
        }
        let detail = message!(
            "cannot push the input: it has none of the tables {}, but {}; nothing was sent; hint: check the input, or name its tables and allow that",
            listed(released_names),
            listed(&set.listed())
        );
        Err(Fault::new(FaultKind::Rejected, detail)
            .about(Setting::Tables)
            .about(Setting::SchemaChange))
    }

    pub(crate) fn check_table_id_rules(&self, tables: &[String]) -> Result<(), Fault> {
        match self
            .table_id_rules
            .iter()
            .find(|(name, _)| !tables.contains(name))
        {
            Some((name, _)) => Err(Fault::configuration(message!(
                "cannot choose the ids of the table {name:?}: the release has no table of this name; hint: correct the name"
            ))),
            None => Ok(()),
        }
    }

    /// Returns two id rules: the one for this table in particular, and the last one for all tables.
    /// Fails if the job has different rules for this table.
    pub(crate) fn id_rules_of(
        &self,
        table: &String,
        tables: &[String],
    ) -> Result<[Option<IdRule>; 2], Fault> {
        let specific = self
            .table_id_rules
            .iter()
            .filter(|(name, _)| name == table)
            .map(|(_, rule)| rule.clone())
            .collect();
        id_rules_of(table, tables, self.requested_id_rules(), specific)
    }
}

/// Returns the name by which a set knows a table: the given one, or that without its schema.
fn name_in_set<'n>(set: &TableSet, name: &'n str) -> Option<&'n str> {
    let bare = set
        .schema()
        .and_then(|schema| name.strip_prefix(schema)?.strip_prefix('.'));
    [Some(name), bare]
        .into_iter()
        .flatten()
        .find(|name| set.has(name) && !name.is_empty())
}

/// Gives each table the columns that are chosen for it.
pub(crate) fn with_columns(
    mut tables: Vec<InputTable>,
    choices: &ColumnChoices,
    names: &[String],
) -> Result<Vec<InputTable>, Fault> {
    for (default, kept, dropped) in choices {
        let mut kept =
            columns_by_table(kept.as_deref().unwrap_or_default(), names, default.as_ref())?;
        let dropped = columns_by_table(dropped, names, default.as_ref())?;
        for table in &mut tables {
            let name = &table.name;
            // `TABLE.*` takes all columns of this table again.
            if kept.get(name).is_some_and(|columns| *columns == ["*"]) {
                kept.remove(name);
                table.forgets_columns = true;
            }

            for mut source in std::mem::take(&mut table.sources) {
                if let Some(columns) = kept.get(name) {
                    source = source.with_columns(columns);
                }
                if let Some(columns) = dropped.get(name) {
                    source = source.without_columns(columns);
                }
                table.sources.push(source);
            }
        }
    }
    Ok(tables)
}

pub(crate) fn several_with_topic() -> Fault {
    Fault::configuration(message!(
        "cannot push several tables to a topic: its consumers know only one; hint: push them to a store alone, or each as a dataset of its own"
    ))
}
