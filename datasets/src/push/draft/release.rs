//! A release that is not stored yet, and what its job has asked for.

use std::collections::{BTreeMap, BTreeSet};

use geoclaim_common::{Fault, columns::ColumnChoice};
use geoclaim_producer::read::InputNote;
use geoclaim_shard::plumbing::NoticeList;
use geoclaim_table::description::About;

use super::{
    metadata::{self, SourceDescription},
    table::ExaminedTable,
};
use crate::{
    Notice,
    push::{
        guards::refusals::Refusals,
        input::{read::InputFacts, tables::InputTable},
        schema::ids::with_id_source,
    },
    release::{DatasetRules, InputRules, Release, ReleasedTable, token_of},
};

/// An input that was compared with the release before.
#[derive(Default)]
pub(crate) struct ReleaseDraft {
    pub(crate) tables: Vec<ExaminedTable>,
    /// The tables that only the release before has.
    pub(crate) lost: Vec<ReleasedTable>,
    pub(crate) rules: DatasetRules,
    pub(crate) about: About,
    /// Why the guards refuse it.
    pub(crate) refusal: Option<Fault>,
    /// The tables whose ids are refused.
    pub(crate) refused_ids: Refusals,
    pub(crate) notes: Vec<InputNote>,
    /// By the name of each table that the job has read. A rollback asks for nothing.
    pub(crate) requests: BTreeMap<String, ColumnRequest>,
    /// Whether it is a release even without a change.
    pub(crate) is_due: bool,
    /// In a push of changes, the number of deleted ids that each table lacks.
    pub(crate) unknown_deletions: BTreeMap<String, u64>,
}

/// What a job says about the columns of a table, and what its input shows about the withheld ones.
#[derive(Default)]
pub(crate) struct ColumnRequest {
    pub(super) takes_all: bool,
    pub(super) given: ColumnChoice,
    pub(super) names_geometry: bool,
    /// The withheld columns that the input has.
    pub(super) left_out: Vec<String>,
}

impl ColumnRequest {
    pub(crate) fn of(input: &InputTable) -> Self {
        Self {
            takes_all: input.forgets_columns,
            given: input.given_choice(),
            ..Self::default()
        }
    }

    /// Adds what shows only when the input is read.
    pub(crate) fn add_facts(&mut self, facts: &InputFacts) {
        self.names_geometry = facts.names_geometry();
        self.left_out = facts.columns.withheld();
    }
}

impl ReleaseDraft {
    /// Gives the tables their descriptions, from those of their sources.
    pub(crate) fn describe(
        &mut self,
        sources: &[SourceDescription],
        before: Option<&Release>,
        notices: &NoticeList,
    ) -> Result<(), Fault> {
        let mut descriptions = Vec::new();
        for (examined, source) in self.tables.iter_mut().zip(sources) {
            let (description, losses) =
                metadata::of_table(source, &examined.table, sources, &self.rules);
            examined.description = examined.table.describe(&description)?;

            // If nothing has changed, an earlier push has warned of the same losses.
            let is_unchanged = before.is_some_and(|latest| {
                let earlier = latest.table(&examined.table.name);
                latest.rules.is_like(&self.rules)
                    && examined.table.counts.sum() == 0
                    && earlier.is_some_and(|earlier| {
                        earlier.description == examined.table.description
                            && earlier.describes(&examined.table, self.rules.describes)
                    })
            });
            for cause in losses {
                let table = examined.table.name.clone();
                if is_unchanged {
                    tracing::info!(table, cause, "as before, not released");
                } else {
                    notices.give(Notice::DescriptionLeftOut { table, cause });
                }
            }
            descriptions.push(description);
        }
        self.about = metadata::of_dataset(&descriptions);

        if self.rules.describes {
            let unreadable: BTreeSet<_> = sources
                .iter()
                .flat_map(|source| &source.description.unreadable)
                .collect();
            for name in unreadable {
                notices.give(Notice::DescriptionLeftOut {
                    table: String::new(),
                    cause: format!("the content of {name} needs GRANT SELECT for this role"),
                });
            }
        }
        Ok(())
    }

    /// Finds the tables that only the release `before` has, and keeps their rules in case they
    /// return.
    pub(super) fn record_lost_tables(&mut self, before: &Release) {
        self.lost = before
            .tables
            .iter()
            .filter(|old| self.tables.iter().all(|new| new.table.name != old.name))
            .cloned()
            .collect();
        let is_replaced = self
            .tables
            .iter()
            .any(|new| before.table(&new.table.name).is_none());
        for table in &self.lost {
            let rules = InputRules {
                is_replaced,
                ..with_id_source(table)
            };
            self.rules.gone.insert(token_of(&table.name), rules);
        }

        for ExaminedTable { table, .. } in &self.tables {
            self.rules.gone.remove(&token_of(&table.name));
        }
    }

    /// Returns the tables and the rules that its manifest is going to have.
    pub(crate) fn outline(&self, before: &Release) -> Release {
        Release {
            tables: self
                .tables
                .iter()
                .map(|examined| examined.table.clone())
                .collect(),
            rules: self.rules.clone(),
            ..before.clone()
        }
    }
}
