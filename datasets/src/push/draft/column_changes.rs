//! Tells what a release makes public and what it removes, and gives the options that undo this.

use geoclaim_common::{Fault, Message, Setting, columns::column_option};
use geoclaim_shard::plumbing::NoticeList;

use super::release::ReleaseDraft;
use crate::{
    Notice,
    base::selection::listed,
    column_changes::column_changes,
    push::guards::refusals::of_table,
    release::{Release, ReleaseFiles, ReleasedTable, add_names, has_name},
};

/// Returns advice that releases some columns beside the public ones of a table, and nothing else.
pub(super) fn advice_to_release(table: &ReleasedTable, columns: &[String]) -> Message {
    let choice = &table.rules.columns;
    let mut public = choice.kept.clone().unwrap_or_else(|| table.column_names());
    public.retain(|name| choice.has(name));
    add_names(&mut public, columns);
    message!(
        "to release {}, push once with this choice of columns:\n  --columns {}",
        listed(columns),
        column_option(&table.name, &public)
    )
}

/// Returns the columns of a table that another one lacks.
fn only_in(table: &ReleasedTable, other: Option<&ReleasedTable>) -> Vec<String> {
    let others = other.map(ReleasedTable::column_names).unwrap_or_default();
    let mut names = table.column_names();
    names.retain(|name| !others.contains(name));
    names
}

impl ReleaseDraft {
    /// Returns advice for each table that loses columns as a side effect: of a rollback, or of a
    /// list that adds others.
    fn advice_for_lost_columns(&self, latest: &Release) -> Vec<Message> {
        self.tables
            .iter()
            .filter_map(|examined| self.advice_for_table(&examined.table, latest))
            .collect()
    }

    /// Returns the options that would release the columns which a table newly withholds as a side
    /// effect; `None` if it loses none in that way.
    fn advice_for_table(&self, table: &ReleasedTable, latest: &Release) -> Option<Message> {
        let old = latest.table(&table.name)?;
        let mut lost = only_in(old, Some(table));
        lost.retain(|name| table.rules.withholds(name));

        // A rollback has no request, so each column that it loses is a side effect.
        if let Some(request) = self.requests.get(&table.name) {
            if only_in(table, Some(old)).is_empty() {
                return None;
            }
            lost.retain(|name| !has_name(&request.given.dropped, name));
        }
        (!lost.is_empty()).then(|| advice_to_release(table, &lost))
    }

    /// Adds to the refusal of a changed schema how to keep the columns that would be lost.
    pub(super) fn with_column_advice(&self, refusal: Fault, latest: &Release) -> Fault {
        let mut hints = self.advice_for_lost_columns(latest);
        if hints.is_empty() || !refusal.settings().contains(&Setting::SchemaChange) {
            return refusal;
        }
        hints.push(message!("or accept that copies lose these columns"));
        hints.into_iter().fold(refusal, Fault::advising)
    }

    /// Tells of each changed column, and warns of those that are lost as a side effect.
    pub(super) fn report_column_changes(&self, latest: &Release, notices: &NoticeList) {
        for table in self.tables.iter().map(|examined| &examined.table) {
            let old = latest.table(&table.name);
            let before = old.map_or(&[][..], |old| &old.schema.columns);
            let is_exact = !old.is_some_and(ReleasedTable::has_values_of_format_1);
            for change in column_changes(before, &table.schema.columns, is_exact) {
                let change = of_table(&table.name, &change);
                notices.give(Notice::ColumnChanged {
                    change: change.sentence(),
                });
            }
        }
        for advice in self.advice_for_lost_columns(latest) {
            notices.give(Notice::ColumnsWithheld {
                advice: advice.sentence(),
            });
        }
    }
}

/// Returns the warning that kept releases have something that only the `next` one withholds.
pub(super) async fn warning_of_older_releases(
    next: &Release,
    latest: &Release,
    files: &ReleaseFiles,
) -> Result<Option<Notice>, Fault> {
    // A push that withholds nothing new reads no older manifest.
    let is_same = next.rules.passed == latest.rules.passed && !next.withholds_from(latest);
    let has_same_columns = next.tables.iter().all(|table| {
        latest
            .rules_of(&table.name)
            .is_some_and(|old| old.has_same_choice(&table.rules))
    });
    if is_same && has_same_columns {
        return Ok(None);
    }

    let mut names = Vec::new();
    let mut releases = Vec::new();
    for older in files.history(latest.clone(), 0).await?.iter().rev() {
        let known = latest.withheld_in(older);
        let mut newly_withheld = next.withheld_in(older);
        newly_withheld.retain(|name| !known.contains(name));
        if !newly_withheld.is_empty() {
            add_names(&mut names, &newly_withheld);
            releases.push(older.number);
        }
    }
    Ok((!names.is_empty()).then_some(Notice::StillInOlderReleases { names, releases }))
}
