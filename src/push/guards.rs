//! Decides whether an input may become a release.

use geoclaim_common::{Fault, FaultKind, Setting};

use crate::{DeleteLimit, state::release::TableComparison};

/// Number of columns that an error names.
const NAMED: usize = 10;

/// Why a release is refused, and the setting that allows it.
pub(super) type Objection = (String, Setting);

/// What a release may do.
#[derive(Clone, Copy, Debug)]
pub(super) struct Guards {
    pub(super) max_delete: DeleteLimit,
    pub(super) max_change: Option<DeleteLimit>,
    pub(super) allows_schema_change: bool,
}

impl Guards {
    /// Returns their objections to a table. `breaks` is what its shape loses.
    pub(super) fn objections(
        self,
        table: &str,
        comparison: &TableComparison,
        breaks: Vec<String>,
    ) -> Vec<Objection> {
        let deletions = self.of_deletions(comparison);
        let counts = comparison.counts;
        let has_other_ids =
            deletions.is_some() && counts.deleted == comparison.existing && counts.added > 0;
        let other_ids =
            "all its ids are new, as if they came from another column or were numbered anew";
        let all = [
            self.of_schema(breaks),
            has_other_ids.then(|| (other_ids.to_owned(), Setting::IdRule)),
            deletions.map(|it| (it, Setting::MaxDelete)),
            self.of_changes(comparison)
                .map(|it| (it, Setting::MaxChange)),
        ];
        let named = |(cause, setting): Objection| match table {
            "" => (cause, setting),
            _ => (format!("in the table {table:?}, {cause}"), setting),
        };
        all.into_iter().flatten().map(named).collect()
    }

    /// Returns the error for some objections.
    pub(super) fn refusal(objections: Vec<Objection>) -> Option<Fault> {
        let (mut causes, settings): (Vec<_>, Vec<_>) = objections.into_iter().unzip();
        let others = causes.split_off(causes.len().min(NAMED)).len();
        causes.extend((others > 0).then(|| format!("{others} more limits are exceeded")));
        if causes.is_empty() {
            return None;
        }
        let detail = format!(
            "cannot push the input: {}; nothing was sent; check the input, or allow this",
            causes.join(", and ")
        );
        Some(
            settings
                .into_iter()
                .fold(Fault::new(FaultKind::Rejected, detail), Fault::about),
        )
    }

    pub(super) fn of_schema(self, mut breaks: Vec<String>) -> Option<Objection> {
        if breaks.is_empty() || self.allows_schema_change {
            return None;
        }
        let others = breaks.split_off(breaks.len().min(NAMED)).len();
        breaks.extend((others > 0).then(|| format!("{others} more columns or tables differ")));
        Some((breaks.join(", "), Setting::SchemaChange))
    }

    fn of_deletions(
        self,
        TableComparison {
            counts, existing, ..
        }: &TableComparison,
    ) -> Option<String> {
        let limit = self.max_delete;
        let deleted = counts.deleted;
        if limit.allows(deleted, *existing) {
            return None;
        }
        Some(format!(
            "it lacks {deleted} of {existing} features, and the limit is {limit}"
        ))
    }

    fn of_changes(
        self,
        TableComparison {
            counts, existing, ..
        }: &TableComparison,
    ) -> Option<String> {
        let all = counts.sum();
        let limit = self
            .max_change
            .filter(|it| *existing > 0 && !it.allows(all, *existing))?;
        Some(format!(
            "it makes {all} changes to {existing} features ({} added, {} changed, {} deleted), and the limit is {limit}",
            counts.added, counts.changed, counts.deleted
        ))
    }
}
