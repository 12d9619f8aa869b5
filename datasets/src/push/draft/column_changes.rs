//! Tells what a release makes public and what it removes, and gives the options that undo this.

use geoclaim_common::{Fault, Setting, message::HINT_LINE, platform::shell_word};
use geoclaim_shard::plumbing::NoticeList;

use super::release::ReleaseDraft;
use crate::{
    Notice,
    base::selection::listed,
    column_changes::column_changes,
    push::guards::refusals::of_table,
    release::{InputRules, Release, ReleaseFiles, ReleasedTable, add_names, has_name},
};

/// Returns some columns of a table as the value of an option.
fn option_value(table: &str, columns: &[String]) -> String {
    let dot = if table.is_empty() { "" } else { "." };
    let names: Vec<_> = columns
        .iter()
        .map(|name| format!("{table}{dot}{name}"))
        .collect();
    shell_word(&names.join(","))
}

/// Returns advice that releases some columns, and nothing else that the rules withhold.
pub(super) fn advice_to_release(table: &str, mut rules: InputRules, columns: &[String]) -> String {
    rules.dropped.retain(|name| !columns.contains(name));
    let mut options = match rules.kept {
        Some(mut kept) => {
            kept.retain(|name| !rules.dropped.contains(name));
            add_names(&mut kept, columns);
            format!("--columns {}", option_value(table, &kept))
        }
        None if table.is_empty() => "--all-columns".to_owned(),
        None => format!("--columns {}", shell_word(&format!("{table}.*"))),
    };
    if !rules.dropped.is_empty() {
        options += &format!(" --drop-columns {}", option_value(table, &rules.dropped));
    }
    let names = listed(columns);
    format!("to release {names}, push once with this choice of columns:\n  {options}")
}

/// Returns the columns of a table that another one lacks.
fn only_in(table: &ReleasedTable, other: Option<&ReleasedTable>) -> Vec<String> {
    let others = other.map(ReleasedTable::column_names).unwrap_or_default();
    let mut names = table.column_names();
    names.retain(|name| !others.contains(name));
    names
}

fn warn_of_released(table: &str, columns: Vec<String>, notices: &NoticeList) {
    if !columns.is_empty() {
        let option = option_value(table, &columns);
        notices.give(Notice::ColumnsReleased { columns, option });
    }
}

impl ReleaseDraft {
    /// Returns advice for each table that loses columns as a side effect: of a rollback, or of a
    /// list that adds others.
    fn advice_for_lost_columns(&self, latest: &Release) -> Vec<String> {
        self.tables
            .iter()
            .filter_map(|examined| self.advice_for_table(&examined.table, latest))
            .collect()
    }

    /// Returns the options that would release the columns which a table newly withholds as a side
    /// effect; `None` if it loses none in that way.
    fn advice_for_table(&self, table: &ReleasedTable, latest: &Release) -> Option<String> {
        let old = latest.table(&table.name)?;
        let mut lost = only_in(old, Some(table));
        lost.retain(|name| table.rules.withholds(name));

        let mut rules = table.rules.clone();
        rules.kept.clone_from(&old.rules.kept);
        // A rollback has no request, so each column that it loses is a side effect.
        if let Some(request) = self.requests.get(&table.name) {
            let gained = only_in(table, Some(old));
            if gained.is_empty() {
                return None;
            }
            lost.retain(|name| !has_name(&request.dropped, name));
            if let Some(kept) = &mut rules.kept {
                add_names(kept, &gained);
            }
        }
        (!lost.is_empty()).then(|| advice_to_release(&table.name, rules, &lost))
    }

    /// Adds to the refusal of a changed schema how to keep the columns that would be lost.
    pub(super) fn with_column_advice(&self, refusal: Fault, latest: &Release) -> Fault {
        let mut hints = self.advice_for_lost_columns(latest);
        if hints.is_empty() || !refusal.settings().contains(&Setting::SchemaChange) {
            return refusal;
        }
        hints.push("or accept that copies lose these columns".to_owned());
        refusal.advising(&hints.join(HINT_LINE))
    }

    /// Warns of the columns of a first release that have a dropped name in another case. That is no
    /// refusal, because dropping one of two such columns is also how a table gets rid of the clash.
    pub(super) fn warn_of_dropped_names_in_other_case(&self, notices: &NoticeList) {
        for table in self.tables.iter().map(|examined| &examined.table) {
            let mut columns = table.column_names();
            columns.retain(|name| has_name(&table.rules.dropped, name));
            warn_of_released(&table.name, columns, notices);
        }
    }

    /// Tells of each changed column, and warns of new ones in a table that withholds some.
    pub(super) fn report_column_changes(&self, latest: &Release, notices: &NoticeList) {
        for table in self.tables.iter().map(|examined| &examined.table) {
            let old = latest.table(&table.name);
            let rules = latest.rules_of(&table.name);
            if rules.is_some_and(|rules| rules.is_limited() || table.rules.is_limited()) {
                warn_of_released(&table.name, only_in(table, old), notices);
            }

            let before = old.map_or(&[][..], |old| &old.schema.columns);
            let is_exact = !old.is_some_and(ReleasedTable::has_values_of_format_1);
            for change in column_changes(before, &table.schema.columns, is_exact) {
                let change = of_table(&table.name, &change);
                notices.give(Notice::ColumnChanged { change });
            }
        }
        for advice in self.advice_for_lost_columns(latest) {
            notices.give(Notice::ColumnsWithheld { advice });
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
            .is_some_and(|old| old.kept == table.rules.kept && old.dropped == table.rules.dropped)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_keeps_the_other_columns_private() {
        let mut rules = InputRules {
            dropped: vec!["owner".to_owned(), "phone".to_owned()],
            ..InputRules::default()
        };
        let phone = ["phone".to_owned()];
        let advice = advice_to_release("", rules.clone(), &phone);
        assert!(advice.ends_with("  --all-columns --drop-columns owner"));
        rules.kept = Some(vec!["name".to_owned(), "owner".to_owned()]);
        let advice = advice_to_release("a", rules, &phone);
        assert!(advice.ends_with("  --columns a.name,a.phone --drop-columns a.owner"));
    }
}
