//! The check that each finished draft passes: it shows nothing that the dataset withholds, unless its job asks for that.
//!
//! The draft becomes the release right after the one that it is checked against, or none, because a commit creates its
//! number conditionally.

use geoclaim_common::{Fault, FaultKind, Setting, fault::unless_refused, store::Store};

use super::{
    column_changes::advice_to_release,
    release::{ColumnRequest, ReleaseDraft},
};
use crate::{
    push::guards::refusals::{OF_INPUT, Refusals},
    release::{Release, ReleaseFiles, ReleasedTable, datasets, has_name},
};

/// A table of a draft, with all that is needed to check whether it reveals withheld data.
struct Disclosure<'a> {
    table: &'a ReleasedTable,
    request: &'a ColumnRequest,
    /// Its columns that the release before lacks, and that the job does not name.
    unrequested: Vec<String>,
}

/// Refuses a draft that reveals a withheld column or geometry, or can do so because a table was
/// renamed or copied.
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
        let disclosure = Disclosure::of(table, request, before.table(&table.name));

        // A new table can reveal the columns of another table.
        let mut cause = None;
        if before.rules_of(&table.name).is_none() {
            cause = disclosure
                .renamed_table(draft, before)
                .or_else(|| disclosure.copied_table(draft, before));
        }
        let refusal = if request.takes_all {
            None
        } else {
            cause
                .or_else(|| disclosure.cause_of_withheld(|name| exposure.columns.contains(name)))
                .map(|cause| disclosure.refusal(&cause))
        };
        if let Some(refusal) = disclosure
            .other_geometry(exposure.has_geometries, before)
            .or(refusal)
        {
            refusals.add(&table.name, refusal);
        }
    }
    refusals.check(OF_INPUT)
}

/// Returns the name and the latest release of each dataset in a store that this client may read.
async fn releases_in(store: &Store) -> Result<Vec<(String, Release)>, Fault> {
    let mut releases = Vec::new();
    for name in unless_refused(datasets(store).await)? {
        if let Some(release) = unless_refused(ReleaseFiles::of(store, &name).committed().await)? {
            releases.push((name, release));
        }
    }
    Ok(releases)
}

/// Returns the refusal of a first release that repeats what another dataset of its store withholds.
/// A mistyped name makes such a dataset.
pub(super) async fn refusal_by_neighbours(
    draft: &ReleaseDraft,
    store: &Store,
) -> Result<Option<Fault>, Fault> {
    let neighbours = releases_in(store).await?;
    let mut refusals = Refusals::default();
    for table in draft.tables.iter().map(|examined| &examined.table) {
        let Some(request) = draft
            .requests
            .get(&table.name)
            .filter(|request| !request.takes_all)
        else {
            continue;
        };
        let disclosure = Disclosure::of(table, request, None);
        let cause = neighbours.iter().find_map(|(dataset, release)| {
            let cause = release.tables.iter().find_map(|other| {
                // A manifest does not name the columns that are merely not public.
                let is_same = shared_columns(table, other) == other.schema.columns.len();
                let choice = other.column_choice();
                disclosure.copied_columns(other, |name| is_same && !choice.has(name))
            })?;
            Some(format!("{cause} under the name {dataset:?} in this store"))
        });
        if let Some(cause) = cause {
            refusals.add(&table.name, disclosure.refusal_of_name(&cause));
        }
    }
    Ok(refusals.check(OF_INPUT).err())
}

/// Returns how many columns of `other` a table has too.
fn shared_columns(table: &ReleasedTable, other: &ReleasedTable) -> usize {
    let columns = table.column_names();
    let names = other.column_names();
    names.iter().filter(|name| has_name(&columns, name)).count()
}

/// Refuses a rollback that cannot do without some withheld things.
pub(super) fn check_restored(names: &[String]) -> Result<(), Fault> {
    if names.is_empty() {
        return Ok(());
    }
    let detail = message!(
        "cannot roll back: that release cannot do without {}, which the dataset withholds; nothing was sent; hint: choose a later release, or push the earlier input",
        names.join(", ")
    );
    Err(Fault::new(FaultKind::Rejected, detail))
}

impl<'a> Disclosure<'a> {
    fn of(
        table: &'a ReleasedTable,
        request: &'a ColumnRequest,
        earlier: Option<&ReleasedTable>,
    ) -> Self {
        let mut named = earlier.map(ReleasedTable::column_names).unwrap_or_default();
        let kept = request.given.kept.iter().flatten();
        named.extend(kept.chain(table.rules.id_rule().columns()).cloned());
        let mut unrequested = table.column_names();
        unrequested.retain(|name| !named.contains(name));
        Self {
            table,
            request,
            unrequested,
        }
    }

    fn refusal(&self, cause: &str) -> Fault {
        let advice = advice_to_release(self.table, &self.unrequested);
        let detail = message!(
            "cannot push the input: {cause}; nothing was sent; hint: {advice}; hint: otherwise, leave out the private columns too"
        );
        Fault::new(FaultKind::Rejected, detail).about(Setting::DropColumns)
    }

    /// Returns the refusal of a dataset whose name can be mistyped. The safe way out comes first.
    fn refusal_of_name(&self, cause: &str) -> Fault {
        let advice = advice_to_release(self.table, &self.unrequested);
        let detail = message!(
            "cannot push the input: {cause}; nothing was sent; hint: if you mean that dataset, correct the name; hint: {advice}; hint: otherwise, leave out the private columns too"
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

    /// Returns the cause for a refusal if this new table can be a lost one that had withheld
    /// columns.
    fn renamed_table(&self, draft: &ReleaseDraft, before: &Release) -> Option<String> {
        let has_choice = self.request.given.is_limited() || self.table.rules.is_query;
        let columns = self.table.column_names();
        let lost = draft.lost.iter().map(|table| &table.rules);
        for rules in lost.chain(before.rules.gone.values()) {
            if !rules.is_limited() && !rules.is_query {
                continue;
            }

            // A table with all kept columns of the lost one is probably that one, so its unlisted
            // columns count as withheld too.
            let has_all_kept = rules
                .columns
                .kept
                .iter()
                .flatten()
                .all(|name| has_name(&columns, name));
            if let Some(cause) = self.cause_of_withheld(|name| {
                has_name(&rules.columns.dropped, name) || (has_all_kept && rules.withholds(name))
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

    /// Returns the cause for a refusal if this new table has a column that a similar table of the
    /// dataset withholds.
    fn copied_table(&self, draft: &ReleaseDraft, before: &Release) -> Option<String> {
        // Each table of the draft that the dataset knows already can be the original.
        draft
            .tables
            .iter()
            .map(|examined| &examined.table)
            .filter(|other| before.rules_of(&other.name).is_some())
            .find_map(|other| {
                let left_out = &draft.requests.get(&other.name)?.left_out;
                let cause = self.copied_columns(other, |name| has_name(left_out, name))?;
                Some(format!("{cause} in the similar table {:?}", other.name))
            })
    }

    /// Returns the cause for a refusal if this table seems to be a copy of another one, and has a
    /// column that the other one drops or leaves out. A copy has at least half of its released columns.
    fn copied_columns(
        &self,
        other: &ReleasedTable,
        is_left_out: impl Fn(&str) -> bool,
    ) -> Option<String> {
        if !other.rules.is_limited()
            || 2 * shared_columns(self.table, other) < other.schema.columns.len()
        {
            return None;
        }
        let released = other.column_names();
        self.cause_of_withheld(|name| {
            !released.contains(name)
                && (is_left_out(name) || has_name(&other.rules.columns.dropped, name))
        })
    }

    /// Refuses geometries that can be more exact than those that the publisher has chosen.
    fn other_geometry(&self, is_withheld: bool, before: &Release) -> Option<Fault> {
        let now = &self.table.rules.geometry_columns;
        let is_other = before.rules_of(&self.table.name).is_some_and(|old| {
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
            let detail = message!(
                "cannot push the input: the dataset takes its geometries from chosen columns, and this format has its own, which can be more exact; nothing was sent; hint: push the former format, or, if these geometries are public, take all columns and drop the private ones again"
            );
            return Some(Fault::new(FaultKind::Rejected, detail));
        }
        let detail = message!(
            "cannot push the input: its geometries come from other columns than before, which the dataset may withhold; nothing was sent; hint: name the columns with the geometry"
        );
        Some(Fault::new(FaultKind::Rejected, detail).about(Setting::GeometryColumns))
    }
}
