//! Decides whether an input may become a release.

use std::collections::BTreeMap;

use geoclaim_common::{Fault, FaultKind, Message, Setting, ToMessage};
use geoclaim_shard::plumbing::{DeleteLimit, DeleteRule, Turnover};

use super::refusals::{NAMED, OF_INPUT, of_table};
use crate::{base::selection::listed, release::TableComparison};

/// Number of violations that an error names, in all tables together.
const ALL_NAMED: usize = 3 * NAMED;

/// Why a release is refused.
#[derive(Clone, Debug)]
pub(crate) struct GuardViolation {
    cause: Message,
    /// Setting that allows the release.
    setting: Setting,
    /// Name of the table; empty if it has none, or if the violation concerns the whole release.
    table: String,
}

impl GuardViolation {
    fn new(cause: impl ToMessage, setting: Setting) -> Self {
        Self {
            cause: cause.to_message(),
            setting,
            table: String::new(),
        }
    }

    /// Returns the violation of a table that has kept none of its ids.
    fn of_new_ids(has_chosen_ids: bool) -> Self {
        if has_chosen_ids {
            let cause =
                "all its ids are new, perhaps because the options choose other ids than before";
            Self::new(cause, Setting::MaxDelete)
        } else {
            let cause =
                "all its ids are new, as if they came from another column or were numbered anew";
            Self::new(cause, Setting::IdRule)
        }
    }

    /// Returns whether a limit for its table alone would remove it.
    fn is_of_table_limit(&self) -> bool {
        !self.table.is_empty() && matches!(self.setting, Setting::MaxDelete | Setting::MaxChange)
    }

    fn text(&self) -> Message {
        of_table(&self.table, &self.cause)
    }
}

/// What a release may do.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guards {
    pub(crate) max_delete: DeleteLimit,
    pub(crate) max_change: Option<DeleteLimit>,
    pub(crate) allows_schema_change: bool,
    pub(crate) of_tables: BTreeMap<String, TableLimits>,
}

/// The limits that one table has instead of the general ones.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TableLimits {
    pub(crate) max_delete: Option<DeleteLimit>,
    pub(crate) max_change: Option<DeleteLimit>,
}

impl Guards {
    pub(crate) fn of_table(&mut self, name: String) -> &mut TableLimits {
        self.of_tables.entry(name).or_default()
    }

    /// Checks that each limit names one of these tables. A misspelled one would guard nothing.
    pub(crate) fn check_tables(&self, mut names: Vec<String>) -> Result<(), Fault> {
        names.retain(|name| !name.is_empty());
        let Some((name, limits)) = self
            .of_tables
            .iter()
            .find(|(name, _)| !names.contains(name))
        else {
            return Ok(());
        };

        names.sort();
        names.dedup();
        let cause = if names.is_empty() {
            message!("the dataset has no named tables; hint: give the limit without a name")
        } else {
            message!(
                "the dataset has only {}; hint: correct the name",
                listed(&names)
            )
        };
        let fault = Fault::configuration(message!("cannot limit the table {name:?}: {cause}"));
        let setting = if limits.max_delete.is_some() {
            Setting::MaxDelete
        } else {
            Setting::MaxChange
        };
        Err(fault.about(setting))
    }

    /// Returns the guards that a table violates: by its breaking schema changes, which `breaks`
    /// describes, and by its numbers of deletions and changes.
    pub(crate) fn violations(
        &self,
        table: &str,
        comparison: &TableComparison,
        breaks: Vec<String>,
        has_chosen_ids: bool,
        is_database: bool,
    ) -> Vec<GuardViolation> {
        let limits = self.of_tables.get(table).copied().unwrap_or_default();
        let mut violations = self.of_schema(breaks);

        let rule = DeleteRule::new(limits.max_delete.unwrap_or(self.max_delete), is_database);
        let turnover = Self::turnover(rule, comparison);
        if !rule.allows(turnover) {
            let counts = comparison.counts;
            // All features are deleted and others added, which suggests that only the ids differ.
            if counts.deleted == comparison.existing && counts.added > 0 {
                violations.push(GuardViolation::of_new_ids(has_chosen_ids));
            }
            let Turnover { before, gone, .. } = turnover;
            let detail = match comparison.lost_geometries {
                0 => String::new(),
                lost => format!(" (of {lost}, only the geometry)"),
            };
            let advice = rule
                .key_advice(turnover)
                .map_or(String::new(), |advice| format!(" ({advice})"));
            let cause = format!(
                "it lacks {gone} of {before} features{detail}, and the limit is {rule}{advice}"
            );
            violations.push(GuardViolation::new(cause, Setting::MaxDelete));
        }
        if let Some(cause) = Self::excess_changes(limits.max_change.or(self.max_change), comparison)
        {
            violations.push(GuardViolation::new(cause, Setting::MaxChange));
        }

        for violation in &mut violations {
            violation.table = table.to_owned();
        }
        violations
    }

    /// Returns one error that lists the violations, and names the settings that allow them; `None`
    /// if there are none.
    pub(crate) fn refusal(violations: Vec<GuardViolation>) -> Option<Fault> {
        if violations.is_empty() {
            return None;
        }

        let hint = if violations.iter().any(GuardViolation::is_of_table_limit) {
            "; a table can have a limit of its own"
        } else {
            ""
        };
        let mut causes: Vec<_> = violations.iter().map(GuardViolation::text).collect();
        let others = causes.split_off(causes.len().min(ALL_NAMED)).len();
        if others > 0 {
            causes.push(message!("it exceeds {others} more of the limits"));
        }

        let statement = Message::of_causes(OF_INPUT, causes);
        let detail =
            message!("{statement}; nothing was sent; hint: check the input, or allow this{hint}");
        let settings = violations.iter().map(|violation| violation.setting);
        Some(settings.fold(Fault::new(FaultKind::Rejected, detail), Fault::about))
    }

    /// Turns breaking schema changes into violations, unless the job allows them.
    pub(crate) fn of_schema(&self, mut breaks: Vec<String>) -> Vec<GuardViolation> {
        if self.allows_schema_change {
            return Vec::new();
        }
        let others = breaks.split_off(breaks.len().min(NAMED)).len();
        if others > 0 {
            breaks.push(format!("{others} more columns or tables differ"));
        }
        breaks
            .into_iter()
            .map(|cause| GuardViolation::new(cause, Setting::SchemaChange))
            .collect()
    }

    /// Returns the numbers of the features that count for a rule. In a table without geometries, all do.
    fn turnover(rule: DeleteRule, comparison: &TableComparison) -> Turnover {
        if rule == DeleteRule::Table && comparison.with_geometry.before > 0 {
            return comparison.with_geometry;
        }
        // A feature without a geometry leaves each regional copy, like a deleted one.
        let gone = comparison.counts.deleted + comparison.lost_geometries;
        Turnover::new(comparison.existing, gone, comparison.counts.added)
    }

    fn excess_changes(
        limit: Option<DeleteLimit>,
        TableComparison {
            counts, existing, ..
        }: &TableComparison,
    ) -> Option<String> {
        let changes = counts.sum();
        let limit = limit?;
        // The first rows of a table are all additions, and would exceed any share.
        if *existing == 0 || DeleteRule::Plain(limit).allows(Turnover::new(*existing, changes, 0)) {
            return None;
        }
        Some(format!(
            "it makes {changes} changes to {existing} features ({} added, {} changed, {} deleted), and the limit is {limit}",
            counts.added, counts.changed, counts.deleted
        ))
    }
}
