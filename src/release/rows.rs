//! Reads the rows of a release: those of a region, its changes, or its index.

use std::{collections::HashSet, sync::Arc};

use geoclaim_common::{Fault, values::Column};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_table::{BatchCursor, RowHead, RowSort, Rows, SortedBatches, by_id};
use parking_lot::Mutex;

use super::{
    files::ReleaseFiles,
    format_1::batches_of,
    lazy::{BatchTaker, LazyBatches, lazy},
    manifest::{ChangeSet, ReleaseTally, ReleasedTable},
    part,
    place::edges_of,
    sought::SoughtFeatures,
};
use crate::{
    base::worker::Worker,
    parts::{
        downloads::VerifiedPart,
        manifest::PartFile,
        near::{begin_reading, is_near, is_part_near, near_parts},
    },
};

/// Most rows of change sets whose ids are kept in memory. They need about 100 bytes each.
pub(super) const IDS_IN_MEMORY: u64 = 1_000_000;

/// Usual size of the rows of a part, as a multiple of that of its file.
const EXPANSION: usize = 2;

/// How the parts of a table are read.
#[derive(Clone)]
pub(super) struct PartReading {
    columns: Arc<[Column]>,
    /// Whether only the heads of the rows are wanted, without their geometries.
    is_bare: bool,
    areas: Option<Arc<AreaSet>>,
    /// The only features that are read, from a base and its change sets.
    sought: Option<Arc<SoughtFeatures>>,
}

impl PartReading {
    pub(super) fn of(table: &ReleasedTable, areas: Option<&Arc<AreaSet>>) -> Self {
        Self {
            columns: table.columns(),
            is_bare: false,
            areas: areas.cloned(),
            sought: None,
        }
    }

    /// Returns whether a part in the list with a rank can have a sought feature. A change set can
    /// remove one anywhere.
    fn seeks_in(&self, part: &PartFile, rank: u8) -> bool {
        rank > 0
            || self
                .sought
                .as_ref()
                .is_none_or(|sought| sought.may_be_in(part))
    }

    /// Returns the rows whose boxes meet the areas, and that pass a test.
    fn rows(
        &self,
        part: VerifiedPart,
        is_kept: impl Fn(&Rows, usize) -> bool,
    ) -> Result<Rows, Fault> {
        self.near(&self.decoded(part)?, is_kept)
    }

    /// Returns all rows of a part.
    pub(super) fn decoded(&self, part: VerifiedPart) -> Result<Rows, Fault> {
        let wanted = (!self.is_bare).then_some(&self.columns);
        part.decoded(|file| part::decode(file, &self.columns, wanted))
    }

    /// Returns those of them whose boxes meet the areas, and that pass a test.
    pub(super) fn near(
        &self,
        rows: &Rows,
        is_kept: impl Fn(&Rows, usize) -> bool,
    ) -> Result<Rows, Fault> {
        let areas = self.areas.as_deref();
        rows.retained(|row| {
            if self
                .sought
                .as_ref()
                .is_some_and(|sought| !sought.has(rows.id(row)))
            {
                return false;
            }
            let edges = edges_of(rows, row);
            (edges.is_some() || areas.is_none()) && is_near(edges, areas) && is_kept(rows, row)
        })
    }
}

/// Rows of a base and of change sets, by their ids.
#[derive(Clone, Debug)]
pub(crate) struct FoldedBatches {
    /// The rank of a row is the number of its set, from 1 on.
    sorted: SortedBatches,
    /// What the present rows must add up to, if they are a whole release.
    tally: Option<ReleaseTally>,
}

/// Returns the last row of each id.
pub(super) fn last_rows(rows: &Rows) -> Result<Rows, Fault> {
    let mut last = Vec::with_capacity(rows.len());
    let all = Vec::from_iter(0..rows.len());
    for same in all.chunk_by(|a, b| rows.id(*a) == rows.id(*b)) {
        // In one set, the row at the new place wins over that at the old one.
        let rank = |row: &usize| (rows.ranks.value(*row), rows.digest(*row).is_some());
        let row = same.iter().copied().max_by_key(rank).unwrap_or(0);
        last.push(row as u32);
    }
    Ok(rows.take(&last)?.with_rank(0))
}

impl FoldedBatches {
    /// Takes rows that are no whole release.
    pub(super) fn unchecked(sorted: SortedBatches) -> Self {
        let tally = None;
        Self { sorted, tally }
    }

    /// Returns all rows, also those that a later one replaces.
    #[cfg(feature = "parquet")]
    pub(super) fn unfolded(&self) -> impl Iterator<Item = Result<Rows, Fault>> + use<> {
        self.sorted.all()
    }

    /// Returns the last row of each feature, in the order of the ids. One without a digest is absent.
    fn all(&self) -> impl Iterator<Item = Result<Rows, Fault>> + use<> {
        self.sorted.all().map(|rows| last_rows(&rows?))
    }

    /// Returns only the features that are present. Ends with an error unless they add up to their release.
    pub(crate) fn present(&self) -> impl Iterator<Item = Result<Rows, Fault>> + use<> {
        let mut batches = self.all();
        let mut expected = self.tally;
        let mut tally = ReleaseTally::default();
        std::iter::from_fn(move || match batches.next() {
            Some(rows) => {
                let present = rows.and_then(|rows| rows.retained(|row| rows.digest(row).is_some()));
                Some(present.inspect(|rows| tally.merge(ReleaseTally::of(rows))))
            }
            None => tally.check(expected.take()?).err().map(Err),
        })
    }
}

impl ReleaseFiles {
    /// Adds the rows of some lists of parts to a sorter, each with the rank of its list.
    fn sorted<'l>(
        &self,
        lists: impl Iterator<Item = &'l String>,
        reading: &PartReading,
        worker: &Worker,
    ) -> Result<SortedBatches, Fault> {
        let mut sorter = RowSort::new(by_id, worker.spool());
        let areas = reading.areas.as_deref();
        let mut parts = Vec::new();
        let mut ranks = Vec::new();
        for (mut list, rank) in worker.wait(self.lists(lists))?.into_iter().zip(0..=u8::MAX) {
            list.retain(|part| is_part_near(part, areas) && reading.seeks_in(part, rank));
            parts.append(&mut list);
            ranks.resize(parts.len(), rank);
        }
        begin_reading(&parts, worker);
        let reading = reading.clone();
        let read = move |part| reading.rows(part, |_, _| true);
        for (rows, rank) in self.0.read_parts(parts, worker, read).zip(ranks) {
            let rows = rows?;
            worker.count_many(rows.len() as u64)?;
            sorter.push(rows.with_rank(rank))?;
        }
        sorter.finish()
    }

    /// Reads the rows whose boxes meet the areas, in the order of the ids; without areas, all.
    pub(crate) fn region(
        &self,
        table: &ReleasedTable,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
    ) -> Result<LazyBatches, Fault> {
        if table.is_format_1 {
            let rows = self.envelopes_of_region(table, areas.map(Arc::as_ref), worker)?;
            return Ok(batches_of(rows.present()?, table));
        }
        Ok(lazy(self.folded(table, areas, None, worker)?.present()))
    }

    /// Reads all features of a region, or some of them. The table is not of format 1.
    pub(super) fn folded(
        &self,
        table: &ReleasedTable,
        areas: Option<&Arc<AreaSet>>,
        sought: Option<Arc<SoughtFeatures>>,
        worker: &Worker,
    ) -> Result<FoldedBatches, Fault> {
        let lists = [&table.base.parts]
            .into_iter()
            .chain(table.since_base().iter().map(|it| &it.parts));
        let tally = (areas.is_none() && sought.is_none()).then_some(table.tally);
        let reading = PartReading {
            sought,
            ..PartReading::of(table, areas)
        };
        let sorted = self.sorted(lists, &reading, worker)?;
        Ok(FoldedBatches { sorted, tally })
    }

    /// Reads what some change sets of a table do to that region. A row without a digest is absent.
    pub(crate) fn changes(
        &self,
        table: &ReleasedTable,
        sets: &[ChangeSet],
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
    ) -> Result<LazyBatches, Fault> {
        if table.is_format_1 {
            let rows = self.changed_envelopes(sets, areas.map(Arc::as_ref), worker)?;
            return Ok(batches_of(rows.all()?, table));
        }
        Ok(lazy(self.folded_changes(table, sets, areas, worker)?.all()))
    }

    /// Does the same for a table that is not of format 1.
    pub(super) fn folded_changes(
        &self,
        table: &ReleasedTable,
        sets: &[ChangeSet],
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
    ) -> Result<FoldedBatches, Fault> {
        let lists = sets.iter().map(|set| &set.parts);
        Ok(FoldedBatches {
            sorted: self.sorted(lists, &PartReading::of(table, areas), worker)?,
            tally: None,
        })
    }

    /// Passes the rows of a [region](Self::region) to `taker` in any order, which mostly saves sorting them.
    pub(crate) fn each_in_region(
        &self,
        table: &ReleasedTable,
        areas: Option<&Arc<AreaSet>>,
        worker: &Worker,
        taker: &mut dyn BatchTaker,
    ) -> Result<(), Fault> {
        let sets = table.since_base();
        if table.is_format_1 || sets.iter().map(|it| it.rows).sum::<u64>() > IDS_IN_MEMORY {
            return self
                .region(table, areas, worker)?
                .try_for_each(|rows| taker.take(rows?));
        }
        let base = worker.wait(self.parts(&table.base.parts))?;
        let mut replaced = HashSet::<String, foldhash::fast::RandomState>::default();
        let mut tally = ReleaseTally::default();
        for rows in self.changes(table, sets, areas, worker)? {
            let rows = rows?()?;
            replaced.extend((0..rows.len()).map(|row| rows.id(row).to_owned()));
            let present = rows.retained(|row| rows.digest(row).is_some())?;
            tally.merge(ReleaseTally::of(&present));
            taker.take(Box::new(|| Ok(present)))?;
        }
        let shared = Arc::new((PartReading::of(table, areas), replaced, Mutex::new(tally)));
        let near = near_parts(&base, areas.map(Arc::as_ref), worker);
        for (about, part) in near.iter().zip(self.0.read_parts(near.clone(), worker, Ok)) {
            let part = part?;
            let shared = Arc::clone(&shared);
            worker.count_many(about.rows)?;
            taker.take_sized(
                EXPANSION.saturating_mul(about.bytes as usize),
                Box::new(move || {
                    let (reading, replaced, tally) = &*shared;
                    let rows = reading.rows(part, |rows, row| {
                        rows.digest(row).is_some() && !replaced.contains(rows.id(row))
                    })?;
                    tally.lock().merge(ReleaseTally::of(&rows));
                    Ok(rows)
                }),
            )?;
        }
        taker.flush()?;
        areas.map_or_else(|| shared.2.lock().check(table.tally), |_| Ok(()))
    }

    /// Passes the id, the digest, the box and the claim of each feature to `visit`, in the order of the ids.
    pub(crate) fn each_known(
        &self,
        table: &ReleasedTable,
        worker: &Worker,
        mut visit: impl FnMut(RowHead<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let reading = PartReading {
            is_bare: true,
            ..PartReading::of(table, None)
        };
        let sorted = self.sorted(
            table.since_base().iter().map(|it| &it.parts),
            &reading,
            worker,
        )?;
        let mut later = BatchCursor::new(
            FoldedBatches {
                sorted,
                tally: None,
            }
            .all(),
        )?;
        let index = worker.wait(self.parts(&table.base.index))?;
        let mut base = BatchCursor::new(
            self.0
                .read_parts(index, worker, move |it| reading.rows(it, |_, _| true)),
        )?;
        worker.begin("features compared");
        worker.count_to(table.tally.features);
        let mut tally = ReleaseTally::default();
        while let Some(order) = crate::parts::sorted::first_of(later.id(), base.id()) {
            let head = if order.is_le() {
                later.head()
            } else {
                base.head()
            };
            if let Some(
                head @ RowHead {
                    digest: Some(digest),
                    ..
                },
            ) = head
            {
                tally.add(digest);
                worker.count()?;
                visit(head)?;
            }
            if order.is_le() {
                later.advance()?;
            }
            if order.is_ge() {
                base.advance()?;
            }
        }
        tally.check(table.tally)
    }

    /// Passes the claim in each row of some parts of a table to `visit`.
    pub(crate) fn each_claim(
        &self,
        table: &ReleasedTable,
        parts: Vec<PartFile>,
        worker: &Worker,
        mut visit: impl FnMut(&[u8]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        if table.is_format_1 {
            return self.each_envelope_with_claim(parts, worker, |row| visit(&row.envelope));
        }
        let reading = PartReading {
            is_bare: true,
            ..PartReading::of(table, None)
        };
        for rows in self
            .0
            .read_parts(parts, worker, move |it| reading.rows(it, |_, _| true))
        {
            let rows = rows?;
            worker.count_many(rows.len() as u64)?;
            rows.claims
                .iter()
                .flatten()
                .try_for_each(|it| visit(it.as_bytes()))?;
        }
        Ok(())
    }
}
