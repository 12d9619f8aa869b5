//! Compares an input with the features before it, and decides whether it may become a release.

use std::sync::atomic::Ordering;

use geoclaim_common::{Fault, FaultKind, Setting};

use super::{Guards, input::Input};
use crate::state::{
    Delta, FeatureRow, RowSorter, SortedRows, StateEntry, Worker, difference,
    release::{ReleaseCounts, ReleaseTally, departure},
};

/// Number of columns that an error names.
const NAMED: usize = 10;

/// How an input differs.
pub(super) struct InputComparison {
    pub(super) counts: ReleaseCounts,
    pub(super) tally: ReleaseTally,
    pub(super) extent: Option<[f64; 4]>,
    /// Number of features before.
    pub(super) existing: u64,
    /// The earlier rows of all features whose bytes differ, by their ids. That of a new feature has no content.
    pub(super) earlier: SortedRows,
}

/// Returns whether a row has the values of an earlier one, perhaps in other bytes.
pub(super) fn is_equal(earlier: &StateEntry, now: &StateEntry) -> bool {
    earlier.content.is_some() && (earlier.content == now.content || earlier.values == now.values)
}

impl InputComparison {
    /// Compares the input with the index of a release. Only counts the rows that were recognised once, and
    /// whose id no other row has.
    pub(super) fn with_index(
        index: &SortedRows,
        input: &Input,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        let Some(known) = &input.known else {
            return Self::of(index.all()?, input, true, worker);
        };
        let (mut rows, mut new, is_met_once) =
            (index.from("")?, input.rows.from("")?, known.met_once());
        let (mut compared, mut extent) = (ReleaseTally::default(), None);
        let mut next = || {
            while let Some(row) = rows.take()? {
                let id = row.entry.feature_id.as_bytes();
                new.skip_to(id)?;
                if new.key() == Some(id) || !is_met_once(&row) {
                    compared.add(&row);
                    return Ok(Some(row));
                }
                extent = row.bbox.map(|bbox| joined(extent, bbox)).or(extent);
                worker.count()?;
            }
            Ok(None)
        };
        let mut all = Self::of(
            std::iter::from_fn(|| next().transpose()),
            input,
            true,
            worker,
        )?;
        let unchanged = known.tally.without(compared);
        all.tally.merge(unchanged);
        all.existing += unchanged.features;
        all.extent = extent.map(|it| joined(all.extent, it)).or(all.extent);
        Ok(all)
    }

    /// Both lists are in the order of the ids. `notes_rows` says that [`InputComparison::earlier`] is needed.
    /// A recognised row is among those `before` only if its id repeats.
    pub(super) fn of(
        before: impl Iterator<Item = Result<FeatureRow, Fault>>,
        input: &Input,
        notes_rows: bool,
        worker: &Worker,
    ) -> Result<Self, Fault> {
        worker.begin("features compared");
        worker.count_to(input.features);
        let (mut counts, mut tally, mut extent) = (
            ReleaseCounts::default(),
            ReleaseTally::default(),
            None::<[f64; 4]>,
        );
        let (mut existing, mut earlier) = (0, RowSorter::new(worker));
        let (mut last, mut repeated, mut example) = (String::new(), 0_u64, None);
        for delta in difference(before, |it| &it.entry.feature_id, input.rows.all()?) {
            let (row, old) = match worker.count().and(delta)? {
                Delta::Wanted(row, _) if row.entry.feature_id == last => {
                    repeated += 1;
                    example.get_or_insert(row.entry.feature_id);
                    continue;
                }
                Delta::Wanted(row, old) => (Some(row), old),
                Delta::Unwanted(old) => (None, Some(old)),
            };
            let met = input.known.as_ref().zip(old.as_ref());
            let met = met.map_or(0, |(known, old)| known.times_met(old));
            if let Some(old) = old.as_ref().filter(|_| met > 0) {
                repeated += met - u64::from(row.is_none());
                last.clone_from(&old.entry.feature_id);
                example.get_or_insert_with(|| last.clone());
                continue;
            }
            existing += u64::from(old.is_some());
            if let Some(row) = &row {
                last.clone_from(&row.entry.feature_id);
                tally.add(row);
                extent = row.bbox.map(|bbox| joined(extent, bbox)).or(extent);
            }
            let differing = match (row, old) {
                (Some(row), Some(old)) => {
                    counts.changed += u64::from(!is_equal(&old.entry, &row.entry));
                    (old.entry.content != row.entry.content).then_some(old)
                }
                (None, old) => {
                    counts.deleted += 1;
                    old
                }
                (row, None) => {
                    counts.added += 1;
                    row.map(departure)
                }
            };
            differing
                .filter(|_| notes_rows)
                .map_or(Ok(()), |row| earlier.push(&row))?;
        }
        if let Some(id) = example {
            repeated += input
                .known
                .as_ref()
                .map_or(0, |it| it.uncounted.load(Ordering::Relaxed));
            let detail = format!(
                "cannot push the input: {repeated} of its features have the id of another one, such as {id:?}; give each feature its own id"
            );
            return Err(Fault::malformed(detail).about(Setting::IdRule));
        }
        Ok(Self {
            counts,
            tally,
            extent,
            existing,
            earlier: earlier.finish()?,
        })
    }

    /// Applies the guards. `breaks` is what the shape loses.
    pub(super) fn check(&self, guards: Guards, mut breaks: Vec<String>) -> Result<(), Fault> {
        let (
            ReleaseCounts {
                added,
                changed,
                deleted,
            },
            existing,
        ) = (self.counts, self.existing);
        let mut causes = Vec::new();
        if !breaks.is_empty() && !guards.allows_schema_change {
            let others = breaks.split_off(breaks.len().min(NAMED)).len();
            breaks.extend((others > 0).then(|| format!("{others} more columns differ")));
            causes.push((breaks.join(", "), Setting::SchemaChange));
        }
        if !guards.max_delete.allows(deleted, existing) {
            let limit = guards.max_delete;
            let cause = match deleted == existing && added > 0 {
                true => format!(
                    "all its ids are new, as if they came from another column, so it lacks {deleted} of {existing} features, and the limit is {limit}"
                ),
                false => {
                    format!("it lacks {deleted} of {existing} features, and the limit is {limit}")
                }
            };
            causes.push((cause, Setting::MaxDelete));
        }
        if let Some(limit) = guards
            .max_change
            .filter(|it| existing > 0 && !it.allows(self.counts.sum(), existing))
        {
            let all = self.counts.sum();
            let cause = format!(
                "it makes {all} changes to {existing} features ({added} added, {changed} changed, {deleted} deleted), and the limit is {limit}"
            );
            causes.push((cause, Setting::MaxChange));
        }
        if causes.is_empty() {
            return Ok(());
        }
        let (causes, settings): (Vec<_>, Vec<_>) = causes.into_iter().unzip();
        let detail = format!(
            "cannot push the input: {}; nothing was sent; check the input, or allow this",
            causes.join(", and ")
        );
        Err(settings
            .into_iter()
            .fold(Fault::new(FaultKind::Rejected, detail), Fault::about))
    }
}

fn joined(all: Option<[f64; 4]>, [west, south, east, north]: [f64; 4]) -> [f64; 4] {
    let (west, east) = if west > east {
        (-180.0, 180.0)
    } else {
        (west, east)
    };
    let [w, s, e, n] = all.unwrap_or([west, south, east, north]);
    [w.min(west), s.min(south), e.max(east), n.max(north)]
}
