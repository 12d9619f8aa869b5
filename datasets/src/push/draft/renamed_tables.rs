//! Tells a renamed table from one that is new, and that no one has asked for.

use geoclaim_common::{Fault, Setting};
use geoclaim_shard::plumbing::Worker;

use super::table::{Predecessor, StagedInput};
use crate::{
    push::{PushJob, schema::ids::rejected},
    release::{ReleasedTable, has_name},
};

/// The search for the new names of the tables that an input has lost.
pub(super) struct Renamings<'a> {
    before: &'a Predecessor,
    /// The tables that have no new name so far.
    pub(super) lost: Vec<&'a ReleasedTable>,
    /// Each new table with the columns of a lost one but other rows, and that one.
    doubtful: Vec<(String, &'a ReleasedTable)>,
    /// The first new table that cannot be read.
    unreadable: Option<Fault>,
    /// The tables that are not released.
    others: Vec<String>,
}

impl<'a> Renamings<'a> {
    /// Begins the search for an input with these tables.
    pub(super) fn new(before: &'a Predecessor, names: &[&String]) -> Self {
        let earlier = before.release.iter().flat_map(|release| &release.tables);
        Self {
            before,
            lost: earlier
                .filter(|table| !names.contains(&&table.name))
                .collect(),
            doubtful: Vec::new(),
            unreadable: None,
            others: Vec::new(),
        }
    }

    /// Returns whether a new table is a lost one under another name: it has the same columns and id
    /// rule, and more than half of its rows are unchanged. That one then no longer counts as lost.
    pub(super) fn match_lost_table(
        &mut self,
        job: &PushJob,
        input: &StagedInput,
        worker: &Worker,
    ) -> Result<bool, Fault> {
        let columns = input.table.column_names();
        for index in 0..self.lost.len() {
            let old = self.lost[index];
            let names = old.column_names();
            if !names.iter().all(|name| has_name(&columns, name)) {
                continue;
            }

            if names.len() == columns.len() && old.rules.id == input.table.rules.id {
                let counts = job
                    .compare(&input.rows, Some(old), self.before, worker)?
                    .counts;
                if input.rows.tally == old.tally
                    || 2 * (counts.added + counts.changed) < input.rows.tally.features
                {
                    self.lost.remove(index);
                    return Ok(true);
                }
            }
            // The table has all columns of the lost one, so it can still be that one with changes.
            self.doubtful.push((input.table.name.clone(), old));
        }
        self.others.push(input.table.name.clone());
        Ok(false)
    }

    /// Notes a table that cannot be read. That matters only if it can be a lost one.
    pub(super) fn skip(&mut self, name: String, fault: Fault) {
        self.unreadable.get_or_insert(fault);
        self.others.push(name);
    }

    /// Returns the names of the new tables that are not released. Fails if one of them can be a
    /// lost table, so that the publisher must decide, or if no table is left to release.
    pub(super) fn finish(self, is_draft_empty: bool) -> Result<Vec<String>, Fault> {
        if !self.lost.is_empty()
            && let Some(fault) = self.unreadable
        {
            return Err(fault
                .offering("or name the tables to release")
                .about(Setting::Tables));
        }

        let undecided = self.doubtful.iter().find(|(new, old)| {
            self.others.contains(new) && self.lost.iter().any(|lost| lost.name == old.name)
        });
        match undecided {
            Some((new, old)) if old.rules.is_limited() => Err(rejected(message!(
                "the dataset leaves out columns of the table {:?}, which is gone, and the new {new:?} could have their values; nothing was sent; hint: name the tables to release; hint: if that is one, name its columns to leave out again, or keep all with '{new}.*'",
                old.name
            )).about(Setting::Tables).about(Setting::DropColumns).about(Setting::Columns)),
            Some((new, old)) => Err(rejected(message!(
                "the table {:?} is gone, and the new {new:?} has its columns, but other rows or ids; nothing was sent; hint: name the tables to release",
                old.name
            )).about(Setting::Tables)),
            None if is_draft_empty => Err(rejected(message!(
                "it has none of the tables of the dataset, but {:?}; nothing was sent; hint: name the tables to release",
                self.others
            )).about(Setting::Tables)),
            None => Ok(self.others),
        }
    }
}
