//! Decides which tables a push reads, and gives each its sources and its options.

use std::collections::BTreeSet;

use geoclaim_common::{Digest, Fault, FaultKind, Setting, description::is_table_of_qgis};
use geoclaim_producer::{IdRule, source::TableSet};

use super::PushJob;
use crate::{
    Notice, Source,
    notice::NoticeList,
    selection::{columns_by_table, listed, split_column},
    state::release::{DatasetRules, Release},
};

/// Which tables of its input a push is told to take.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum TableRequest {
    /// Those of the release before; without one, the input is one table.
    #[default]
    Remembered,
    All,
    Named(Vec<String>),
}

/// A table of an input.
pub(super) struct InputTable {
    /// Empty if the whole input is this table.
    pub(super) name: String,
    pub(super) sources: Vec<Source>,
    /// The rule that the job gives for it.
    pub(super) id_rule: Option<IdRule>,
    /// Whether the job takes all its columns again.
    pub(super) forgets_columns: bool,
}

impl InputTable {
    pub(super) fn chooses_columns(&self) -> bool {
        self.forgets_columns || self.sources.iter().any(|it| it.column_choice().is_some())
    }
}

/// The columns that the sources keep and drop, each with the table that its source names.
type ColumnChoices = BTreeSet<(Option<String>, Option<Vec<String>>, Vec<String>)>;

/// Returns the text by which a dataset knows a table that it leaves out, without releasing its name.
pub(super) fn token_of(table: &str) -> String {
    Digest::of(table.as_bytes()).to_string()[..8].to_owned()
}

impl PushJob {
    /// Returns whether the job or its sources name tables.
    pub(super) fn names_tables(&self) -> bool {
        self.tables != TableRequest::Remembered
            || !self.added_tables.is_empty()
            || self
                .sources
                .lock()
                .iter()
                .any(|it| it.table_name().is_some())
    }

    fn given_id_rules(&self) -> impl Iterator<Item = &IdRule> {
        let of_settings = Some(&self.settings.id_rule).filter(|it| **it != IdRule::Member);
        of_settings.into_iter().chain(&self.id_rules)
    }

    /// Returns the tables to read, and the set that they belong to. Notes in `rules` what the next push needs. Blocks.
    pub(super) fn input_tables(
        &self,
        before: Option<&Release>,
        rules: &mut DatasetRules,
        notices: &NoticeList,
    ) -> Result<(Vec<InputTable>, TableSet), Fault> {
        let known = before
            .filter(|it| it.has_names())
            .map(Release::names)
            .unwrap_or_default();
        let has_names = self.names_tables() || !known.is_empty();
        let sources = std::mem::take(&mut *self.sources.lock());
        if !has_names {
            let only = InputTable {
                name: String::new(),
                sources,
                id_rule: self.given_id_rules().last().cloned(),
                forgets_columns: self.forgets_columns,
            };
            return Ok((vec![only], TableSet::default()));
        }
        let choice = |source: &Source| {
            let (kept, dropped) = source.column_choice()?;
            Some((source.table_name().map(str::to_owned), kept, dropped))
        };
        let choices = ColumnChoices::from_iter(sources.iter().filter_map(choice));
        let are_named = sources.iter().all(|it| it.table_name().is_some());
        let of_name = match &self.tables {
            TableRequest::Named(names) => names.first().and_then(|it| it.split_once('.')),
            _ => None,
        };
        let mut set = TableSet::of(sources, rules.schema.as_deref().or(of_name.map(|it| it.0)))?;
        rules.schema = set.schema().map(str::to_owned);
        let names = self.chosen(&set, (&known, rules), are_named)?;
        let mut others = set.listed();
        others.retain(|it| !names.contains(it));
        if matches!(self.tables, TableRequest::Named(_))
            && BTreeSet::from_iter(&names) != BTreeSet::from_iter(&known)
        {
            rules.passed = others.iter().map(|it| token_of(it)).collect();
        }
        rules
            .passed
            .retain(|it| names.iter().all(|name| token_of(name) != *it));
        others
            .retain(|it| self.tables == TableRequest::All || !rules.passed.contains(&token_of(it)));
        if !others.is_empty() {
            notices.give(Notice::OtherTables { names: others });
        }
        let mut tables = Vec::new();
        for (name, sources) in names.iter().zip(set.take(&names)?) {
            tables.push(InputTable {
                name: name.clone(),
                sources,
                id_rule: self.id_rule_of(name, &names)?,
                forgets_columns: self.forgets_columns,
            });
        }
        let mut tables = with_columns(tables, &choices, &names)?;
        if !self.connection.place().is_nowhere() {
            let [only] = &mut tables[..] else {
                return Err(several_with_topic());
            };
            only.name.clear();
        }
        Ok((tables, set))
    }

    /// Returns the names of the tables of the next release. `are_named` says that each source names its table.
    fn chosen(
        &self,
        set: &TableSet,
        (known, rules): (&[String], &DatasetRules),
        are_named: bool,
    ) -> Result<Vec<String>, Fault> {
        let present = known.iter().filter(|it| set.has(it)).cloned();
        let takes_all = self.tables == TableRequest::All
            && (known.is_empty() || self.guards.allows_schema_change);
        let wanted = match &self.tables {
            TableRequest::Named(names) => names.clone(),
            _ if are_named => set.listed(),
            _ if takes_all => {
                let others = set.listed().into_iter();
                present
                    .chain(others.filter(|it| !rules.passed.contains(&token_of(it))))
                    .collect()
            }
            _ => present.collect(),
        };
        let mut names = Vec::<String>::new();
        for name in wanted.iter().chain(&self.added_tables) {
            let bare = set
                .schema()
                .and_then(|it| name.strip_prefix(it)?.strip_prefix('.'));
            let Some(name) = [Some(&**name), bare]
                .into_iter()
                .flatten()
                .find(|it| set.has(it) && !it.is_empty())
            else {
                let detail = format!(
                    "cannot push the table {name:?}: the input lacks it, and has {}; correct the name",
                    listed(&set.listed())
                );
                return Err(Fault::configuration(detail));
            };
            if is_table_of_qgis(name) {
                let detail = format!(
                    "cannot push the table {name:?}: it belongs to QGIS, and no copy takes it; leave it out, and release the descriptions"
                );
                return Err(Fault::configuration(detail).about(Setting::Describe));
            }
            if names.iter().all(|it| it != name) {
                names.push(name.to_owned());
            }
        }
        if !names.is_empty() {
            return Ok(names);
        }
        if known.is_empty() || set.listed().is_empty() {
            return Err(Fault::new(
                FaultKind::Rejected,
                "cannot push the input: it has no table; check the input",
            ));
        }
        let detail = format!(
            "cannot push the input: it has none of the tables {}, but {}; nothing was sent; check the input, or take all its tables and allow that",
            listed(known),
            listed(&set.listed())
        );
        Err(Fault::new(FaultKind::Rejected, detail)
            .about(Setting::AllTables)
            .about(Setting::SchemaChange))
    }

    /// Returns the rule that names a table, or else the last one that names none.
    fn id_rule_of(&self, table: &String, tables: &[String]) -> Result<Option<IdRule>, Fault> {
        let (mut own, mut general) = (None, None);
        for rule in self.given_id_rules() {
            let parts = match rule {
                IdRule::Property(name) => split_column(name, tables),
                _ => None,
            };
            match parts {
                Some((named, column)) if named == table => {
                    let rule = IdRule::Property(column.to_owned());
                    if own.replace(rule.clone()).is_some_and(|it| it != rule) {
                        return Err(Fault::configuration(format!(
                            "cannot take the ids of the table {table:?} from two columns: an id is the value of one; name only one, or identify the rows by their content"
                        )).about(Setting::IdRule));
                    }
                }
                Some(_) => {}
                None => general = Some(rule.clone()),
            }
        }
        Ok(own.or(general))
    }
}

/// Gives each table the columns that are chosen for it.
fn with_columns(
    mut tables: Vec<InputTable>,
    choices: &ColumnChoices,
    names: &[String],
) -> Result<Vec<InputTable>, Fault> {
    for (default, kept, dropped) in choices {
        let mut kept =
            columns_by_table(kept.as_deref().unwrap_or_default(), names, default.as_ref())?;
        let dropped = columns_by_table(dropped, names, default.as_ref())?;
        for InputTable {
            name,
            sources,
            forgets_columns,
            ..
        } in &mut tables
        {
            if kept.get(name).is_some_and(|it| *it == ["*"]) {
                kept.remove(name);
                *forgets_columns = true;
            }
            let chosen = |source: Source| {
                let source = kept
                    .get(name)
                    .into_iter()
                    .fold(source, Source::with_columns);
                dropped
                    .get(name)
                    .into_iter()
                    .fold(source, Source::without_columns)
            };
            *sources = std::mem::take(sources).into_iter().map(chosen).collect();
        }
    }
    Ok(tables)
}

pub(super) fn several_with_topic() -> Fault {
    Fault::configuration(
        "cannot push several tables to a topic: its consumers know only one; push them to a store alone, or each as a dataset of its own",
    )
}
