//! Decides whether an input may become a release.

use geoclaim_common::{Fault, FaultKind, Setting};

use crate::{DeleteLimit, state::release::TableComparison};

/// Number of columns that an error names.
const NAMED: usize = 10;

/// What a release may do.
#[derive(Clone, Copy, Debug)]
pub(super) struct Guards {
    pub(super) max_delete: DeleteLimit,
    pub(super) max_change: Option<DeleteLimit>,
    pub(super) allows_schema_change: bool,
}

impl Guards {
    /// Returns why they refuse an input. `breaks` is what its shape loses.
    pub(super) fn refusal(
        self,
        comparison: &TableComparison,
        breaks: Vec<String>,
    ) -> Option<Fault> {
        let all = [
            (self.of_schema(breaks), Setting::SchemaChange),
            (self.of_deletions(comparison), Setting::MaxDelete),
            (self.of_changes(comparison), Setting::MaxChange),
        ];
        let found = all
            .into_iter()
            .filter_map(|(cause, setting)| Some((cause?, setting)));
        let (causes, settings): (Vec<_>, Vec<_>) = found.unzip();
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

    fn of_schema(self, mut breaks: Vec<String>) -> Option<String> {
        if breaks.is_empty() || self.allows_schema_change {
            return None;
        }
        let others = breaks.split_off(breaks.len().min(NAMED)).len();
        breaks.extend((others > 0).then(|| format!("{others} more columns differ")));
        Some(breaks.join(", "))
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
        let cause = format!("it lacks {deleted} of {existing} features, and the limit is {limit}");
        if deleted == *existing && counts.added > 0 {
            return Some(format!(
                "all its ids are new, as if they came from another column, so {cause}"
            ));
        }
        Some(cause)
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
