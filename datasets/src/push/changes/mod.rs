//! The draft of a push of changes: the latest release with some upserts and deletions.
//!
//! `tables.rs` gives each table its inputs, and `keys.rs` says where these have their ids. The upserts are read like a
//! small table, and `fit.rs` gives them the shape of the released one. `deletions.rs` reads the deleted ids, and
//! `geometries.rs` finds the geometry type of the result.

mod deletions;
mod fit;
mod geometries;
mod keys;
mod tables;

use geoclaim_common::{Fault, FaultKind, Setting, ToMessage};
use geoclaim_shard::plumbing::{NoticeList, Worker};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::Value;

use self::tables::TableChanges;
use super::{
    PushJob,
    draft::{
        release::{ColumnRequest, ReleaseDraft},
        table::{ComparedRows, ExaminedTable, Predecessor},
    },
    guards::refusals::{OF_CHANGES, Refusals},
    input::tables::InputTable,
};
use crate::{
    Source,
    release::{InputRules, Release, ReleasedTable},
};

/// Some of the ids that a job deletes.
pub(super) enum DeletedIds {
    File(Box<Source>),
    /// The table, if the job names one, and the ids.
    Listed(Option<String>, Vec<Value>),
}

/// The deletions of a push of changes. The mutex makes the job `Sync`.
pub(super) type DeletedLists = Mutex<Vec<DeletedIds>>;

/// Returns ids as JSON, which tells numbers from texts. One that JSON cannot hold becomes null, and is refused later.
fn as_json(ids: impl IntoIterator<Item = impl Serialize>) -> Vec<Value> {
    ids.into_iter()
        .map(|id| serde_json::to_value(id).unwrap_or_default())
        .collect()
}

fn refusal(cause: &str, advice: impl ToMessage) -> Fault {
    let detail = message!("cannot push the changes: {cause}; nothing was sent; hint: {advice}");
    Fault::new(FaultKind::Rejected, detail)
}

/// Returns the refusal of something that only a push of the whole table can do.
fn needs_whole_table(cause: &str) -> Fault {
    refusal(cause, "push the whole table")
}

impl PushJob {
    /// Takes the sources as upserts to the latest release: whole rows that are added, or replace those with their ids.
    /// All other rows, the other tables and the descriptions stay. There may be no source, and each may be empty.
    ///
    /// The rows get the types of the table. A value that would change, a missing or unknown column, another CRS, and an
    /// upsert whose id comes twice are refused. Of several tables, [`Self::tables`] or [`Source::in_table`] names the one that
    /// changes. Otherwise, files and layers go by their names.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), geoclaim::Fault> {
    /// use geoclaim::{Connection, Source};
    ///
    /// # let folder = tempfile::tempdir().unwrap();
    /// # std::env::set_current_dir(&folder).unwrap();
    /// let towns = Connection::dataset("store", "towns");
    /// towns.push([Source::bytes("all", "id,name\n1,Bern\n2,Bale\n3,Chur\n")]).await?;
    ///
    /// let upserts = Source::bytes("upserts", "id,name\n2,Basel\n");
    /// let pushed = towns.push([upserts]).changes().deleted_ids([3]).parent(1).await?;
    /// assert_eq!((pushed.features, pushed.changed, pushed.deleted), (2, 1, 1));
    /// # Ok(())
    /// # }
    /// ```
    pub fn changes(mut self) -> Self {
        self.changes.get_or_insert_default();
        self
    }

    /// Deletes the features whose ids these sources list, and implies [`Self::changes`]. A source is a table with the
    /// columns of the key, or with a column `feature_id`, or with the one that [`Self::id_property`] names;
    /// or a text with one id in each line. Ids that the table
    /// lacks are counted in [`Pushed::unknown_deletions`](super::Pushed::unknown_deletions).
    pub fn deleted(self, sources: impl IntoIterator<Item = Source>) -> Self {
        self.deleting(
            sources
                .into_iter()
                .map(|source| DeletedIds::File(source.or_blank().into())),
        )
    }

    /// Does the same for a list of ids: texts, numbers, or tuples with the values of a key of several columns. A number
    /// is refused for a key of texts, because `1067` can be what is left of `01067`.
    pub fn deleted_ids(self, ids: impl IntoIterator<Item = impl Serialize>) -> Self {
        self.deleting([DeletedIds::Listed(None, as_json(ids))])
    }

    /// Does the same in one of several tables.
    pub fn table_deleted_ids(
        self,
        table: impl Into<String>,
        ids: impl IntoIterator<Item = impl Serialize>,
    ) -> Self {
        self.deleting([DeletedIds::Listed(Some(table.into()), as_json(ids))])
    }

    fn deleting(mut self, lists: impl IntoIterator<Item = DeletedIds>) -> Self {
        self.changes.get_or_insert_default().get_mut().extend(lists);
        self
    }

    /// In a push of changes, refuses the options that need a whole table, and lets the sources be
    /// empty.
    pub(super) fn prepare_changes(&mut self) -> Result<(), Fault> {
        if self.changes.is_none() {
            return Ok(());
        }

        let conflicts = [
            (self.resends, "write all files anew", Setting::Resend),
            (self.forgets_box, "drop the bounding box", Setting::NoBbox),
            (
                self.forgets_columns,
                "release withheld columns",
                Setting::AllColumns,
            ),
            (
                !self.added_tables.is_empty(),
                "add a table",
                Setting::AddTables,
            ),
            (self.restored.is_some(), "roll back", Setting::Release),
        ];
        let mut refusals = Refusals::default();
        for (_, action, setting) in conflicts.into_iter().filter(|(is_set, ..)| *is_set) {
            let detail = message!(
                "cannot push the changes: they cannot {action}; hint: push the whole table for that"
            );
            refusals.add("", Fault::configuration(detail).about(setting));
        }
        refusals.check(OF_CHANGES)?;

        // Upserts are read again to get the types of the table, so none may be left out.
        self.stages_all = true;
        let sources = self.sources.get_mut();
        *sources = sources.drain(..).map(Source::or_blank).collect();
        Ok(())
    }

    /// Adds advice to the error for a damaged store. Unlike a whole table, changes cannot replace
    /// lost files.
    pub(super) fn with_advice_for_damage(&self, fault: Fault) -> Fault {
        if self.changes.is_none() || fault.kind != FaultKind::Corrupt {
            return fault;
        }
        let damage = fault.message.statement();
        let detail = message!(
            "cannot push the changes: the latest release is damaged: {damage}; hint: restore its files, or push the whole table and write all files anew"
        );
        Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend)
    }

    /// Reads the changes, and compares them with the latest release.
    pub(super) fn read_changes(
        &self,
        latest: &Release,
        before: &Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<ReleaseDraft, Fault> {
        let mut draft = ReleaseDraft {
            rules: latest.rules.clone(),
            about: latest.about.clone(),
            ..ReleaseDraft::default()
        };
        self.descriptions.apply_to(&mut draft.rules);
        if draft.rules != latest.rules {
            return Err(needs_whole_table("they cannot change the metadata"));
        }

        let (all_changes, set) = self.changes_by_table(latest, notices)?;
        let mut refusals = Refusals::default();
        for (old, changes) in latest.tables.iter().zip(all_changes) {
            match self.change_table(old, changes, before, &mut draft, notices, worker) {
                Ok(examined) => draft.tables.push(examined),
                Err(fault) => {
                    if refusals.add_read_fault(&old.name, fault).is_break() {
                        break;
                    }
                    continue;
                }
            }
            // Without an entry here, the check for withheld data takes the table for a rollback.
            draft
                .requests
                .insert(old.name.clone(), ColumnRequest::default());
        }
        refusals.check(OF_CHANGES)?;
        set.check_unchanged()?;
        Ok(draft)
    }

    /// Applies the upserts and deletions of one table to its `old` version, in temporary files.
    /// Returns the new table with its counts and its violations of the guards, and adds the input
    /// notes and the number of unknown deletions to `draft`.
    fn change_table(
        &self,
        old: &ReleasedTable,
        TableChanges { mut input, deleted }: TableChanges,
        before: &Predecessor,
        draft: &mut ReleaseDraft,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<ExaminedTable, Fault> {
        let rules = chosen_rules(old, &input)?;
        input.sources.retain(|source| !source.is_blank());
        if input.sources.is_empty() && deleted.is_empty() && !old.name.is_empty() {
            draft.unknown_deletions.insert(old.name.clone(), 0);
            return Ok(ExaminedTable {
                table: old.unchanged(),
                rows: None,
                description: None,
                is_declared: false,
                violations: Vec::new(),
            });
        }
        check_changeable(old, &input)?;

        let (rule, requested_rule) = keys::id_rules_for_changes(old, &input)?;
        // The lists of deleted ids are checked for the requested id columns only where a mistyped
        // name would go unnoticed: upserts reveal it anyway, and a table with key columns ignores a
        // rule for all tables.
        let must_lists_have_columns = match &requested_rule {
            Some(requested_rule) if *requested_rule == rule => input.sources.is_empty(),
            _ => input.id_rule.is_some(),
        };
        input.id_rule = Some(rule.clone());
        input.general_id_rule = None;
        let (mut upserts, ids) = self
            .read(input, &draft.rules, before, notices, worker)
            .map_err(|fault| keys::with_advice_for_ids(old, fault))?;
        // Upserts are new data, so no warning about them repeats an earlier one.
        self.give_input_notes(&old.name, &upserts.notes, Default::default(), notices);
        ids.check_key(&upserts.table, &upserts.facts, notices)?;
        let columns = keys::id_columns(old, &rule);
        for origin in keys::origins_of_upserts(old, &rule, &upserts)? {
            origin.check(&columns, requested_rule.as_ref())?;
        }

        let allows_other_kinds = self.guards.allows_schema_change;
        let (schema, mut staged) =
            fit::fit_to_table(&upserts, old, &rule, allows_other_kinds, worker)
                .map_err(|problem| self.report_problem(problem))?;
        draft.notes.append(&mut upserts.notes);
        let has_upserts = staged.tally.features > 0;

        let files = &before.files;
        let named_columns = requested_rule
            .as_ref()
            .map_or(&[][..], |rule| rule.columns());
        let (deleted, lists) =
            deletions::read_sorted_ids(deleted, &columns, named_columns, files, old, worker)?;
        if must_lists_have_columns && !named_columns.is_empty() && named_columns != columns.key {
            for list in &lists {
                list.check_named(named_columns)?;
            }
        }
        for list in &lists {
            list.check(&columns, requested_rule.as_ref())?;
        }

        // For each list of deleted ids, whether the table has any of them.
        let mut have_known_ids = [false; 1 << u8::BITS];
        let comparison = staged.apply_to(files, old, &deleted, worker, |list| {
            have_known_ids[usize::from(list)] = true
        })?;
        if let Some(warning) = deletions::warning_of_unknown_ids(&lists, &have_known_ids) {
            super::schema::ids::warn_of_ids(notices, &old.name, warning);
        }
        // Each deleted id that the table had has caused one deletion.
        let unknown = deletions::count_distinct(&deleted)? - comparison.counts.deleted;
        draft.unknown_deletions.insert(old.name.clone(), unknown);

        let mut table = old.upgraded();
        table.tally = staged.tally;
        table.counts = comparison.counts;
        if has_upserts {
            table.rules = rules;
        }
        if comparison.counts.sum() == 0 {
            // The features are the same, so a topic can still know them by their tally of format 1.
            table.earlier_tally = old.earlier_tally;
            let with_details = true;
            if let Some(unchanged) = self.unchanged(&table, with_details, before) {
                return Ok(unchanged);
            }
        } else {
            let stats = upserts.facts.stats;
            table.schema =
                geometries::narrowest_schema(schema, stats, &staged, files, old, worker)?;
            table.rules.has_derived_shape = true;
        }

        let has_chosen_ids = true;
        // No database says what the list of deletions has.
        let is_database = false;
        Ok(ExaminedTable {
            violations: self.guards.violations(
                &old.name,
                &comparison,
                Vec::new(),
                has_chosen_ids,
                is_database,
            ),
            is_declared: false,
            description: None,
            rows: Some(ComparedRows {
                staged,
                comparison,
                has_parent: true,
            }),
            table,
        })
    }
}

/// Returns the rules of a table after the job's choice of columns. Refuses a choice that would
/// affect the untouched rows, so it can drop only columns that the upserts alone have.
fn chosen_rules(old: &ReleasedTable, input: &InputTable) -> Result<InputRules, Fault> {
    if input.forgets_columns {
        return Err(needs_whole_table("they cannot release withheld columns"));
    }
    let mut rules = old.rules.clone();
    input.choose_columns(&mut rules);

    if let Some(name) = old
        .rules
        .columns
        .dropped
        .iter()
        .find(|name| !rules.columns.dropped.contains(name))
    {
        let cause = format!("they cannot release the withheld column {name:?}");
        return Err(needs_whole_table(&cause));
    }

    let mut names = old.column_names().into_iter();
    match names.find(|name| rules.withholds(name) && !old.rules.withholds(name)) {
        Some(name) => Err(needs_whole_table(&format!(
            "they cannot remove the column {name:?} from the other rows"
        ))),
        None => Ok(rules),
    }
}

/// Refuses changes to a table that has values of format 1, or that is selected by a bounding box.
fn check_changeable(old: &ReleasedTable, input: &InputTable) -> Result<(), Fault> {
    if old.has_values_of_format_1() {
        let fault = needs_whole_table("the table has the values of format 1");
        return Err(fault
            .advising("write all its files anew")
            .about(Setting::Resend));
    }
    if old.rules.bbox.is_some()
        || input
            .sources
            .iter()
            .any(|source| source.chosen_box().is_some())
    {
        return Err(needs_whole_table(
            "a bounding box selects the features, so one that leaves it would not be deleted",
        ));
    }
    Ok(())
}
