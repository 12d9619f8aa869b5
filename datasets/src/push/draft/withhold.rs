//! The check that each finished draft passes: it shows nothing that the dataset withholds, unless its job asks for that.
//!
//! The draft becomes the release right after the one that it is checked against, or none, because a commit creates its
//! number conditionally.

use geoclaim_common::{Fault, FaultKind, Setting};

use super::{
    column_changes::advice_to_release,
    release::{ColumnRequest, ReleaseDraft},
};
use crate::{
    push::guards::refusals::{OF_INPUT, Refusals},
    release::{InputRules, Release, ReleasedTable, has_name},
};

/// A table of a draft, with all that is needed to check whether it reveals withheld data.
struct Disclosure<'a> {
    table: &'a ReleasedTable,
    request: &'a ColumnRequest,
    /// Its columns that the release before lacks, and that the job does not name.
    unrequested: Vec<String>,
    before: &'a Release,
    draft: &'a ReleaseDraft,
}

/// Refuses a draft that reveals a withheld column or geometry, or can do so because a column or a
/// table was renamed or copied.
pub(super) fn check(draft: &ReleaseDraft, before: &Release) -> Result<(), Fault> {
    let outline = draft.outline(before);
    let mut refusals = Refusals::default();
    for table in &outline.tables {
        let exposure = before.exposure(table, &outline);
        // Only a rollback has no request, and it cannot ask for anything that is withheld.
        let Some(request) = draft.requests.get(&table.name) else {
            check_restored(&exposure.named(&table.name))?;
            continue;
        };

        let mut named = before
            .table(&table.name)
            .map(ReleasedTable::column_names)
            .unwrap_or_default();
        named.extend(
            request
                .kept
                .iter()
                .chain(table.rules.id_rule().columns())
                .cloned(),
        );
        let mut unrequested = table.column_names();
        unrequested.retain(|name| !named.contains(name));
        let disclosure = Disclosure {
            table,
            request,
            unrequested,
            before,
            draft,
        };

        // A known table can reveal a renamed column, and a new one the columns of another table.
        let cause = match before.rules_of(&table.name) {
            Some(rules) => disclosure.renamed_column(rules),
            None if request.takes_all => None,
            None => disclosure
                .renamed_table()
                .or_else(|| disclosure.copied_table()),
        };
        let cause = cause.or_else(|| {
            disclosure
                .cause_of_withheld(|name| !request.takes_all && exposure.columns.contains(name))
        });
        let refusal = cause.map(|cause| disclosure.refusal(&cause));
        if let Some(refusal) = disclosure
            .other_geometry(exposure.has_geometries)
            .or(refusal)
        {
            refusals.add(&table.name, refusal);
        }
    }
    refusals.check(OF_INPUT)
}

/// Refuses a rollback that cannot do without some withheld things.
pub(super) fn check_restored(names: &[String]) -> Result<(), Fault> {
    if names.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "cannot roll back: that release cannot do without {}, which the dataset withholds; nothing was sent; hint: choose a later release, or push the earlier input",
        names.join(", ")
    );
    Err(Fault::new(FaultKind::Rejected, detail))
}

impl Disclosure<'_> {
    fn refusal(&self, cause: &str) -> Fault {
        // Naming a column that is gone would be refused again. The dataset remembers it anyway.
        let mut rules = self.table.rules.clone();
        let gone = &self.request.gone;
        rules.dropped.retain(|name| gone.get(name) != Some(&true));
        let advice = advice_to_release(&self.table.name, rules, &self.unrequested);
        let detail = format!(
            "cannot push the input: {cause}; nothing was sent; hint: {advice}\nhint: otherwise, leave out the private columns too"
        );
        Fault::new(FaultKind::Rejected, detail).about(Setting::DropColumns)
    }

    /// Returns the cause for a refusal, if any of the unrequested columns is withheld.
    fn cause_of_withheld(&self, is_withheld: impl Fn(&String) -> bool) -> Option<String> {
        let names: Vec<_> = self
            .unrequested
            .iter()
            .filter(|name| is_withheld(name))
            .collect();
        (!names.is_empty())
            .then(|| format!("it has the columns {names:?}, which the dataset withholds"))
    }

    /// Returns the cause for a refusal if a dropped column has gone while a new one has come, which
    /// can be the same under another name.
    fn renamed_column(&self, rules: &InputRules) -> Option<String> {
        let mut gone: Vec<_> = self.request.gone.keys().collect();
        gone.retain(|name| !rules.superseded.contains(name));
        // A job that takes all columns must name a private one that some of its files still have.
        gone.retain(|name| !self.request.takes_all || self.request.gone[*name]);

        // Of a table that returns, the former columns are unknown.
        let is_settled =
            self.before.table(&self.table.name).is_none() && self.request.drops_more_than(rules);
        // With a list of kept columns, no column is released without being named.
        let is_safe = gone.is_empty()
            || self.unrequested.is_empty()
            || self.table.rules.kept.is_some()
            || is_settled;
        (!is_safe).then(|| format!(
            "the dataset leaves out the columns {gone:?}, which are gone, and {:?} are new and could have their values",
            self.unrequested
        ))
    }

    /// Returns the cause for a refusal if this new table can be a lost one that had withheld
    /// columns.
    fn renamed_table(&self) -> Option<String> {
        let has_choice = !self.request.kept.is_empty() || !self.request.dropped.is_empty();
        let columns = self.table.column_names();
        let lost = self.draft.lost.iter().map(|table| &table.rules);
        for rules in lost.chain(self.before.rules.gone.values()) {
            if !rules.is_limited() {
                continue;
            }

            // A table with all kept columns of the lost one is probably that one, so its unlisted
            // columns count as withheld too.
            let has_all_kept = rules
                .kept
                .iter()
                .flatten()
                .all(|name| has_name(&columns, name));
            if let Some(cause) = self.cause_of_withheld(|name| {
                has_name(&rules.dropped, name) || (has_all_kept && rules.withholds(name))
            }) {
                return Some(cause);
            }
            if !has_choice && !rules.is_replaced {
                let cause = "the dataset leaves out columns of a table that is gone, and this new one could have their values";
                return Some(cause.to_owned());
            }
        }
        None
    }

    /// Returns the cause for a refusal if this new table seems to be a copy of another one, and has
    /// a column that the other one withholds. A copy has at least half of the released columns of
    /// the other table.
    fn copied_table(&self) -> Option<String> {
        let columns = self.table.column_names();
        // Each table of the draft that the dataset knows already can be the original.
        self.draft
            .tables
            .iter()
            .map(|examined| &examined.table)
            .filter(|other| self.before.rules_of(&other.name).is_some())
            .find_map(|other| {
                let names = other.column_names();
                let shared = names.iter().filter(|name| has_name(&columns, name)).count();
                if 2 * shared < names.len() {
                    return None;
                }

                // A list of kept columns withholds all other names, also those that only the new
                // table has. So if the source declares its columns, only those that it really has
                // count.
                let left_out = self.draft.requests.get(&other.name)?.left_out.as_ref();
                let cause = self.cause_of_withheld(|name| {
                    let is_left_out = match left_out {
                        Some(left_out) => has_name(left_out, name),
                        None => other.rules.withholds(name),
                    };
                    // A dropped name stays private even if the other table's input lacks it by now.
                    is_left_out || has_name(&other.rules.dropped, name)
                })?;
                Some(format!("{cause} in the similar table {:?}", other.name))
            })
    }

    /// Refuses geometries that can be more exact than those that the publisher has chosen.
    fn other_geometry(&self, is_withheld: bool) -> Option<Fault> {
        let now = &self.table.rules.geometry_columns;
        let is_other = self.before.rules_of(&self.table.name).is_some_and(|old| {
            old.names_geometry
                && old.is_limited()
                && !old.geometry_columns.iter().all(|name| has_name(now, name))
        });

        // A job that names the geometry columns, or takes all columns, has chosen these geometries.
        if self.request.names_geometry
            || self.request.takes_all
            || self.table.schema.lacks_geometry
            || !(is_withheld || is_other)
        {
            return None;
        }

        // Without geometry columns, the format has geometries of its own, as GeoJSON does.
        if now.is_empty() {
            let detail = "cannot push the input: the dataset takes its geometries from chosen columns, and this format has its own, which can be more exact; nothing was sent; hint: push the former format, or, if these geometries are public, take all columns and drop the private ones again";
            return Some(Fault::new(FaultKind::Rejected, detail));
        }
        let detail = "cannot push the input: its geometries come from other columns than before, which the dataset may withhold; nothing was sent; hint: name the columns with the geometry";
        Some(Fault::new(FaultKind::Rejected, detail).about(Setting::GeometryColumns))
    }
}
