//! Reads the rows of a release: those of a region, or its changes.

use std::{collections::HashSet, sync::Arc};

use geoclaim_common::{Fault, FaultKind, Setting};
use geoclaim_consumer::areas::AreaSet;
use parking_lot::Mutex;

use super::{
    super::{
        FeatureRow, RowTaker, Worker,
        manifest::PartFile,
        near::{is_near, near_parts, near_rows, row_reaches, rows_by_box},
        sorted::{RowSorter, SortedRows},
    },
    files::ReleaseFiles,
    manifest::{ChangeSet, Release, ReleaseTally},
};

/// Most rows of change sets whose ids are kept in memory. They need about 100 bytes each.
const IDS_IN_MEMORY: u64 = 1_000_000;

/// Rows of several change sets by their ids. Each has the number of its set as its offset.
#[derive(Debug)]
pub(crate) struct FoldedRows {
    pub(super) rows: SortedRows,
    /// What the present rows must add up to, if they are a whole release.
    tally: Option<ReleaseTally>,
}

impl FoldedRows {
    /// Returns the last row of each feature, in the order of the ids. One without content is absent.
    pub(crate) fn all(
        &self,
    ) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        let mut cursor = self.rows.from("")?;
        let mut next = move || {
            let Some(mut last) = cursor.take()? else {
                return Ok(None);
            };
            // In one set, the row at the new place wins over that at the old one.
            let rank = |row: &FeatureRow| (row.entry.position.offset, row.entry.content.is_some());
            while cursor.key() == Some(last.entry.feature_id.as_bytes()) {
                last = cursor
                    .take()?
                    .filter(|row| rank(row) > rank(&last))
                    .unwrap_or(last);
            }
            Ok(Some(last))
        };
        Ok(std::iter::from_fn(move || next().transpose()))
    }

    /// Returns only the features that are present.
    pub(crate) fn present(
        &self,
    ) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        Ok(checked(self.all()?, self.tally))
    }
}

/// Leaves out the absent rows, and ends with an error unless the others add up to a tally.
fn checked(
    rows: impl Iterator<Item = Result<FeatureRow, Fault>>,
    mut expected: Option<ReleaseTally>,
) -> impl Iterator<Item = Result<FeatureRow, Fault>> {
    let mut rows = rows.filter(|row| row.as_ref().map_or(true, |it| it.entry.content.is_some()));
    let mut tally = ReleaseTally::default();
    std::iter::from_fn(move || match rows.next() {
        Some(row) => Some(row.inspect(|row| expected.iter().for_each(|_| tally.add(row)))),
        None => check(tally, expected.take()?).err().map(Err),
    })
}

pub(super) fn check(tally: ReleaseTally, expected: ReleaseTally) -> Result<(), Fault> {
    if tally == expected {
        return Ok(());
    }
    let detail = format!(
        "cannot read the release: its parts have {} features, and differ from the {} of its manifest; let the publisher push all features again",
        tally.features, expected.features
    );
    Err(Fault::new(FaultKind::Corrupt, detail).about(Setting::Resend))
}

impl ReleaseFiles {
    /// Reads the features whose envelopes meet the areas; without areas, all.
    pub(crate) fn region(
        &self,
        release: &Release,
        areas: Option<&AreaSet>,
        worker: &Worker,
    ) -> Result<FoldedRows, Fault> {
        let (base, mut sorter) = (
            worker.wait(self.parts(&release.base.parts))?,
            RowSorter::new(worker),
        );
        near_rows(&self.0, &base, areas, worker, |row| sorter.push(&row))?;
        self.add_sets(release.since_base(), areas, worker, |row| sorter.push(&row))?;
        Ok(FoldedRows {
            rows: sorter.finish()?,
            tally: areas.is_none().then_some(release.tally),
        })
    }

    /// Passes the same features to `taker`, in any order, which mostly saves sorting them.
    pub(crate) fn each_in_region(
        &self,
        release: &Release,
        shared_areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
        taker: &mut dyn RowTaker,
    ) -> Result<(), Fault> {
        let (sets, areas) = (release.since_base(), shared_areas.map(Arc::as_ref));
        if sets.iter().map(|it| it.rows).sum::<u64>() > IDS_IN_MEMORY {
            let region = self.region(release, areas, worker)?;
            worker.begin("features read");
            return region
                .present()?
                .try_for_each(|row| taker.row(worker.count().and(row)?));
        }
        let (mut replaced, mut tally) = (HashSet::new(), ReleaseTally::default());
        let base = worker.wait(self.parts(&release.base.parts))?;
        for row in self.changes(sets, areas, worker)?.all()? {
            let row = row?;
            replaced.insert(row.entry.feature_id.clone());
            if row.entry.content.is_some() {
                tally.add(&row);
                taker.row(row)?;
            }
        }
        let shared = Arc::new((replaced, shared_areas.cloned(), Mutex::new(tally)));
        let near = near_parts(&base, areas, worker);
        for (about, part) in near.iter().zip(self.0.read_parts(near.clone(), worker, Ok)) {
            let (part, shared) = (part?, Arc::clone(&shared));
            worker.count_many(about.rows)?;
            taker.part(Box::new(move |visit| {
                let ((replaced, areas, sum), mut tally) = (&*shared, ReleaseTally::default());
                part.each_row(&mut |row| {
                    let is_wanted = row.entry.content.is_some()
                        && is_near(row.bbox, areas.as_deref())
                        && row_reaches(&row, areas.as_deref())
                        && !replaced.contains(&row.entry.feature_id);
                    if is_wanted && areas.is_none() {
                        tally.add(&row);
                    }
                    if is_wanted { visit(row) } else { Ok(()) }
                })?;
                sum.lock().merge(tally);
                Ok(())
            }))?;
        }
        taker.flush()?;
        areas.map_or_else(|| check(*shared.2.lock(), release.tally), |_| Ok(()))
    }

    /// Reads what some change sets do to the region of the areas.
    pub(crate) fn changes(
        &self,
        sets: &[ChangeSet],
        areas: Option<&AreaSet>,
        worker: &Worker,
    ) -> Result<FoldedRows, Fault> {
        self.changes_as(sets, areas, worker, |row| row)
    }

    /// Does the same, and keeps only what `kept` leaves of each row.
    pub(super) fn changes_as(
        &self,
        sets: &[ChangeSet],
        areas: Option<&AreaSet>,
        worker: &Worker,
        kept: fn(FeatureRow) -> FeatureRow,
    ) -> Result<FoldedRows, Fault> {
        let mut sorter = RowSorter::new(worker);
        self.add_sets(sets, areas, worker, |row| sorter.push(&kept(row)))?;
        Ok(FoldedRows {
            rows: sorter.finish()?,
            tally: None,
        })
    }

    fn add_sets(
        &self,
        sets: &[ChangeSet],
        areas: Option<&AreaSet>,
        worker: &Worker,
        mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        for (set, offset) in sets.iter().zip(1..) {
            rows_by_box(
                &self.0,
                &worker.wait(self.parts(&set.parts))?,
                areas,
                worker,
                |mut row| {
                    row.entry.position.offset = offset;
                    // With the same box, its earlier shape can have been in the areas.
                    if !row_reaches(&row, areas) {
                        (row.entry.content, row.envelope) = Default::default();
                    }
                    visit(row)
                },
            )?;
        }
        Ok(())
    }

    /// Passes the rows of some parts that may have a claim check to `visit`.
    pub(crate) fn each_claim(
        &self,
        parts: Vec<PartFile>,
        worker: &Worker,
        mut visit: impl FnMut(FeatureRow) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        rows_by_box(&self.0, &parts, None, worker, |row| {
            if row.has_claim() { visit(row) } else { Ok(()) }
        })
    }
}
