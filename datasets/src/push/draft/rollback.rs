//! The draft of a rollback: the tables of a kept release, without what the dataset has withheld since.

use geoclaim_common::{Fault, FaultKind, schema::ColumnType};
use geoclaim_shard::plumbing::{NoticeList, Worker};
use geoclaim_table::TableKey;

use super::{
    column_changes::advice_to_release,
    metadata::SourceDescription,
    release::ReleaseDraft,
    table::{ExaminedTable, Predecessor, StagedInput},
    withhold::check_restored,
};
use crate::{
    Notice,
    push::{
        PushJob,
        input::{read::InputFacts, tables::several_with_topic},
        schema::ids::describe_id_source,
    },
    release::{DatasetRules, InputRules, Release, ReleasedTable, add_names, has_name, no_dataset},
};

impl PushJob {
    /// Returns the draft that restores the kept release with this number, without the tables and
    /// columns that the dataset has withheld since. Refuses a damaged release, and one whose ids or
    /// geometries are withheld.
    pub(super) fn restore_all(
        &self,
        number: u64,
        before: &mut Predecessor,
        notices: &NoticeList,
        worker: &Worker,
    ) -> Result<ReleaseDraft, Fault> {
        let Some(latest) = before.release.clone() else {
            return Err(no_dataset(
                self.connection.store_url(),
                Some(self.connection.topic_name()),
            ));
        };
        let release = worker.wait(before.files.numbered(latest.clone(), number))?;
        if release.has_names() && self.has_topic() {
            return Err(several_with_topic());
        }
        if let Some(file) = before.files.first_damage(&release, worker)? {
            let detail = message!(
                "cannot roll back to release {number}: its file {file} is missing or damaged; hint: choose another release"
            );
            return Err(Fault::new(FaultKind::Corrupt, detail));
        }
        // A rollback replaces a damaged latest release, even if the features are the same.
        before.is_damaged = before.files.first_damage(&latest, worker)?.is_some();

        let mut draft = ReleaseDraft {
            rules: dataset_rules(&latest, &release),
            about: release.about.clone(),
            is_due: before.is_damaged,
            ..ReleaseDraft::default()
        };
        let mut left_out = Vec::new();
        let mut column_notices = Vec::new();
        for table in &release.tables {
            let exposure = latest.exposure(table, &release);
            // The dataset withholds this whole table by now.
            if exposure.is_whole {
                continue;
            }
            // Unlike a column, withheld ids or geometries cannot be left out, so this fails.
            if exposure.has_ids || exposure.has_geometries {
                check_restored(&exposure.named(&table.name))?;
            }

            let table = ReleasedTable {
                rules: table_rules(table, latest.limits_for(table, &release)),
                ..table.clone()
            };
            if !exposure.columns.is_empty() {
                let advice = advice_to_release(&table, &exposure.columns);
                let present = latest.table(&table.name);
                if !has_values(&table) && present.is_some_and(has_values) {
                    let detail = message!(
                        "cannot roll back to release {number}: the dataset withholds all columns of its table; nothing was sent; hint: {advice} --allow-schema-change"
                    );
                    return Err(Fault::new(FaultKind::Rejected, detail));
                }
                column_notices.push(Notice::ColumnsWithheld {
                    advice: advice.sentence(),
                });
            }
            draft
                .tables
                .push(self.restore(&table, number, &exposure.columns, before, worker)?);
            left_out.push(exposure.columns);
        }

        let withheld = latest.withheld_in(&release);
        if draft.tables.is_empty() {
            check_restored(&withheld)?;
        }
        if !withheld.is_empty()
            || draft.rules.given != release.rules.given
            || draft.rules.describes != release.rules.describes
        {
            describe_anew(&mut draft, left_out, before, notices, worker)?;
        }
        report_unrestored(&latest, &release, &withheld, notices);
        for notice in column_notices {
            notices.give(notice);
        }
        Ok(draft)
    }

    /// Stages a table of the release with this number without the `left_out` columns, and compares
    /// it with the latest release.
    fn restore(
        &self,
        old: &ReleasedTable,
        number: u64,
        left_out: &[String],
        before: &Predecessor,
        worker: &Worker,
    ) -> Result<ExaminedTable, Fault> {
        let with_details = true;
        if left_out.is_empty()
            && let Some(unchanged) = self.unchanged(old, with_details, before)
        {
            return Ok(unchanged);
        }

        let mut table = old.upgraded();
        let schema = &mut table.schema;
        // If the key column is left out, the ids need a key that is no column.
        if let TableKey::Column(key) = &old.schema.key
            && left_out.contains(key)
        {
            let has_texts = schema.columns.iter().any(|column| {
                column.name == *key && matches!(column.kind, ColumnType::Text | ColumnType::Uuid)
            });
            schema.key = match before.table(&old.name).map(|latest| &latest.schema.key) {
                Some(key @ TableKey::Whole(_)) if !has_texts => key.clone(),
                _ => TableKey::Text,
            };
        }
        schema
            .columns
            .retain(|column| !left_out.contains(&column.name));
        schema.widths.retain(|name, _| !left_out.contains(name));

        let input = StagedInput {
            table,
            rows: before
                .files
                .staged_without(old, number, Some(left_out), worker)?,
            facts: InputFacts::default(),
            notes: Vec::new(),
            has_chosen_ids: true,
        };
        self.examine_table(input, with_details, before, worker)
    }
}

/// Returns whether a table has a column beside its key that its rules do not withhold.
fn has_values(table: &ReleasedTable) -> bool {
    let ids = table.rules.id_rule();
    table
        .column_names()
        .iter()
        .any(|name| !table.rules.withholds(name) && !ids.columns().contains(name))
}

/// Returns the rules of the latest release, which also withhold what the restored one does.
fn dataset_rules(latest: &Release, restored: &Release) -> DatasetRules {
    let mut rules = latest.rules.clone();
    rules.describes &= restored.rules.describes;
    rules.schema = rules.schema.or_else(|| restored.rules.schema.clone());
    add_names(&mut rules.passed, &restored.rules.passed);
    rules
}

/// Returns the rules of a restored table, which also withhold what the rules of the latest release,
/// `limits`, do.
fn table_rules(table: &ReleasedTable, limits: InputRules) -> InputRules {
    let mut rules = table.rules.clone();
    if let Some(mut kept) = limits.columns.kept {
        kept.retain(|name| {
            rules
                .columns
                .kept
                .as_ref()
                .is_none_or(|names| has_name(names, name))
        });
        rules.columns.kept = Some(kept);
    }
    rules.columns.dropped = limits.columns.dropped;
    add_names(&mut rules.columns.dropped, &table.rules.columns.dropped);
    rules.columns.published = rules.columns.published.or(limits.columns.published);
    rules.is_query |= limits.is_query;
    rules.decimal_mark = limits.decimal_mark.or(rules.decimal_mark);
    add_names(&mut rules.text_columns, &limits.text_columns);
    if limits.names_geometry
        && (rules.geometry_columns.is_empty() || rules.geometry_columns == limits.geometry_columns)
    {
        rules.names_geometry = true;
        rules.geometry_columns = limits.geometry_columns;
    }
    rules
}

/// Gives the restored descriptions the present texts, and removes what concerns the `left_out` columns of each table.
fn describe_anew(
    draft: &mut ReleaseDraft,
    left_out: Vec<Vec<String>>,
    before: &Predecessor,
    notices: &NoticeList,
    worker: &Worker,
) -> Result<(), Fault> {
    let mut sources = Vec::new();
    for (examined, left_out) in draft.tables.iter().zip(left_out) {
        let description = worker.wait(before.files.description(&examined.table))?;
        sources.push(SourceDescription {
            description,
            left_out,
        });
    }
    draft.describe(&sources, None, notices)
}

/// Gives a notice for each thing that the rollback does not restore, and for each table that gets
/// its former ids.
fn report_unrestored(
    latest: &Release,
    restored: &Release,
    withheld: &[String],
    notices: &NoticeList,
) {
    let now = &latest.rules;
    let old = &restored.rules;
    let not_restored = |cause| notices.give(Notice::NotRestored { cause });
    if !withheld.is_empty() {
        not_restored(format!(
            "{}, which the dataset withholds",
            withheld.join(", ")
        ));
    }
    if old.describes && !now.describes {
        not_restored("the descriptions, which the dataset withholds".to_owned());
    }
    if old.given != now.given {
        not_restored(
            "the title, description, licence and attribution that a later push has set".to_owned(),
        );
    }
    if let (Some(old_schema), Some(schema)) = (&old.schema, &now.schema)
        && old_schema != schema
    {
        not_restored(format!(
            "the schema of the input, so the next push reads {schema:?}"
        ));
    }

    for table in &restored.tables {
        if latest
            .table(&table.name)
            .is_some_and(|present| present.rules.id != table.rules.id)
        {
            let source = table
                .id_source()
                .as_ref()
                .map_or_else(|| "their former source".to_owned(), describe_id_source);
            let cause = format!("the ids come from {source} again, also in later pushes");
            notices.give(Notice::UnexpectedIds {
                table: table.name.clone(),
                cause,
            });
        }
    }
}
