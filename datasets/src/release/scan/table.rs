//! The scan of a table of a release: chooses parts, decodes them, and merges the change sets.
//!
//! [`ReleaseFiles::scan`] selects all rows. `within`, `only` and `heads_only` narrow that, and the
//! other methods read. Slices, samples and nearby rows choose their parts in files of their own.
//!
//! The *rank* of a list of parts is its position among the lists that are merged, the oldest first.

use std::{collections::HashSet, sync::Arc};

use geoclaim_common::{Fault, values::Column};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_shard::plumbing::{
    PartFile, VerifiedPart, Worker, begin_reading, first_of, is_part_near, near_parts,
};
use geoclaim_table::{
    BatchCursor, EncodedRows, HeadBuilder, RowFile, RowHead, RowSort, Rows, StoredRows, by_id,
};
use parking_lot::Mutex;

use super::{
    format_1::batches_of,
    id_filter::IdFilter,
    lazy::{BatchReceiver, LazyBatches, lazy},
    merge::MergedRows,
};
use crate::release::{
    ChangeSet, ReleaseFiles, ReleaseTally, ReleasedTable,
    format::{bbox::edges_of, part},
};

/// Most rows of change sets whose ids are kept in memory. They need about 100 bytes each.
pub(super) const IDS_IN_MEMORY: u64 = 1_000_000;

/// Number of heads that are written to a temporary file at once.
const SPILLED_ROWS: usize = 8_192;

/// Usual size of the rows of a part, as a multiple of that of its file.
const EXPANSION: usize = 2;

/// A selection of the rows of a table. Its methods block.
#[derive(Clone)]
pub(crate) struct TableScan<'a> {
    pub(crate) files: &'a ReleaseFiles,
    pub(crate) table: &'a ReleasedTable,
    pub(crate) worker: &'a Worker,
    pub(crate) decoder: PartDecoder,
}

/// Decodes and filters the typed parts of a scan, on any thread.
#[derive(Clone, Default)]
pub(crate) struct PartDecoder {
    columns: Arc<[Column]>,
    is_heads_only: bool,
    areas: Option<Arc<AreaSet>>,
    filter: Option<Arc<IdFilter>>,
}

impl PartDecoder {
    /// Returns all rows of a part.
    pub(crate) fn decode(&self, part: VerifiedPart) -> Result<Rows, Fault> {
        let wanted = (!self.is_heads_only).then_some(&self.columns);
        part.decoded(|file| part::decode(file, &self.columns, wanted))
    }

    /// Returns whether the scan selects a row.
    pub(crate) fn selects(&self, rows: &Rows, row: usize) -> bool {
        self.filter
            .as_ref()
            .is_none_or(|filter| filter.has(rows.id(row)))
            && self
                .areas
                .as_deref()
                .is_none_or(|areas| edges_of(rows, row).is_some_and(|edges| areas.is_near(edges)))
    }
}

impl ReleaseFiles {
    /// Returns the scan of all rows of a table.
    pub(crate) fn scan<'a>(
        &'a self,
        table: &'a ReleasedTable,
        worker: &'a Worker,
    ) -> TableScan<'a> {
        TableScan {
            files: self,
            table,
            worker,
            decoder: PartDecoder {
                columns: table.columns(),
                ..PartDecoder::default()
            },
        }
    }
}

/// What a table of either format offers.
impl TableScan<'_> {
    /// Selects the rows whose bounding boxes intersect the areas; without areas, all.
    pub(crate) fn within(mut self, areas: Option<&Arc<AreaSet>>) -> Self {
        self.decoder.areas = areas.cloned();
        self
    }

    pub(crate) fn areas(&self) -> Option<&AreaSet> {
        self.decoder.areas.as_deref()
    }

    /// Returns the current rows in the order of the ids.
    pub(crate) fn sorted(&self) -> Result<LazyBatches, Fault> {
        let table = self.table;
        if table.is_format_1 {
            let rows = self.files.envelopes(table, self.areas(), self.worker)?;
            return Ok(batches_of(rows, table));
        }
        Ok(lazy(self.merged()?.present()))
    }

    /// Returns the net effect of some change sets, by the ids. A tombstone has no digest.
    pub(crate) fn changes(&self, sets: &[ChangeSet]) -> Result<LazyBatches, Fault> {
        if self.table.is_format_1 {
            let rows = self
                .files
                .merged_envelopes(&[], sets, self.areas(), self.worker)?;
            return Ok(batches_of(rows, self.table));
        }
        Ok(lazy(self.merged_changes(sets)?.latest()))
    }

    /// Passes the current rows to `receiver` in any order. With few changes, the base needs no sort.
    pub(crate) fn each_batch(&self, receiver: &mut dyn BatchReceiver) -> Result<(), Fault> {
        let Self { table, worker, .. } = *self;
        let sets = table.since_base();
        if table.is_format_1 || sets.iter().map(|set| set.rows).sum::<u64>() > IDS_IN_MEMORY {
            return self.sorted()?.try_for_each(|rows| receiver.take(rows?));
        }

        let base = worker.wait(self.files.parts(&table.base.parts))?;
        let mut replaced = HashSet::<String, foldhash::fast::RandomState>::default();
        let mut tally = ReleaseTally::default();
        // The changes go first. Their ids then hide the replaced rows of the base.
        for rows in self.merged_changes(sets)?.latest() {
            let rows = rows?;
            replaced.extend((0..rows.len()).map(|row| rows.id(row).to_owned()));
            let present = rows.retained(|row| rows.digest(row).is_some())?;
            tally.merge(ReleaseTally::of(&present));
            receiver.take(Box::new(|| Ok(present)))?;
        }

        let shared = Arc::new((self.decoder.clone(), replaced, Mutex::new(tally)));
        let near = near_parts(&base, self.areas(), worker);
        // With `Ok` as the decoder, the parts stay encoded until `receiver` runs the closure.
        let downloads = self.files.0.read_parts(near.clone(), worker, Ok);
        for (listed, part) in near.iter().zip(downloads) {
            let part = part?;
            let shared = Arc::clone(&shared);
            worker.count_many(listed.rows)?;
            receiver.take_sized(
                EXPANSION.saturating_mul(listed.bytes as usize),
                Box::new(move || {
                    let (decoder, replaced, tally) = &*shared;
                    let rows = decoder.decode(part)?;
                    let rows = rows.retained(|row| {
                        decoder.selects(&rows, row)
                            && rows.digest(row).is_some()
                            && !replaced.contains(rows.id(row))
                    })?;
                    tally.lock().merge(ReleaseTally::of(&rows));
                    Ok(rows)
                }),
            )?;
        }

        // The closures add to the tally, so all must have run before it is checked.
        receiver.flush()?;
        let (_, _, tally) = &*shared;
        self.tally()
            .map_or(Ok(()), |expected| tally.lock().check(expected))
    }

    /// Passes the claim in each row of some parts to `visit`, also of rows that are replaced.
    pub(crate) fn each_claim(
        self,
        parts: Vec<PartFile>,
        mut visit: impl FnMut(&[u8]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let worker = self.worker;
        if self.table.is_format_1 {
            return self.files.each_claim_envelope(&parts, worker, visit);
        }
        for rows in self.heads_only().read(parts) {
            let rows = rows?;
            worker.count_many(rows.len() as u64)?;
            for claim in rows.claims.iter().flatten() {
                visit(claim.as_bytes())?;
            }
        }
        Ok(())
    }

    /// Returns the row of a feature in some parts of one list, or else its tombstone.
    #[cfg(feature = "parquet")]
    pub(crate) fn find(self, id: &str, parts: Vec<PartFile>) -> Result<Option<Rows>, Fault> {
        if self.table.is_format_1 {
            return self.files.envelope_of(id, self.table, parts, self.worker);
        }

        let mut tombstone = None;
        for rows in self.only(IdFilter::of_id(id)).read(parts) {
            let rows = rows?;
            for row in 0..rows.len() {
                let single = rows.take(&[row as u32])?;
                if rows.digest(row).is_some() {
                    return Ok(Some(single));
                }
                tombstone = Some(single);
            }
        }
        Ok(tombstone)
    }

    /// Returns the lists of the typed parts by their ranks. A table of format 1 has none.
    pub(super) fn typed_lists(&self) -> Result<Vec<Vec<PartFile>>, Fault> {
        if self.table.is_format_1 {
            return Ok(Vec::new());
        }
        self.worker.wait(self.files.lists_of(self.table))
    }
}

/// What needs typed parts.
impl<'a> TableScan<'a> {
    /// Selects some features.
    #[cfg(feature = "parquet")]
    pub(super) fn only(mut self, filter: impl Into<Arc<IdFilter>>) -> Self {
        self.decoder.filter = Some(filter.into());
        self
    }

    /// Leaves out the values and the geometries.
    pub(crate) fn heads_only(mut self) -> Self {
        self.decoder.is_heads_only = true;
        self
    }

    /// Returns what the current rows must add up to, if the scan selects all.
    fn tally(&self) -> Option<ReleaseTally> {
        (self.areas().is_none() && self.decoder.filter.is_none()).then_some(self.table.tally)
    }

    /// Returns the selected rows of each of some parts, without merging them.
    pub(crate) fn read(
        &self,
        parts: Vec<PartFile>,
    ) -> impl Iterator<Item = Result<Rows, Fault>> + use<'a> {
        let decoder = self.decoder.clone();
        self.files.0.read_parts(parts, self.worker, move |part| {
            let rows = decoder.decode(part)?;
            rows.retained(|row| decoder.selects(&rows, row))
        })
    }

    /// Reads some parts and sorts their rows by id. `set_rank` gets the index and the rows of each
    /// part, and returns them with the rank of their list: the highest rank of an id wins.
    pub(crate) fn merge(
        &self,
        parts: Vec<PartFile>,
        set_rank: impl Fn(usize, Rows) -> Rows,
    ) -> Result<MergedRows, Fault> {
        begin_reading(&parts, self.worker);
        let mut sorter = RowSort::new(by_id, self.worker.spool());
        for (index, rows) in self.read(parts).enumerate() {
            let rows = rows?;
            self.worker.count_many(rows.len() as u64)?;
            sorter.push(set_rank(index, rows))?;
        }
        sorter.finish().map(MergedRows::new)
    }

    /// Merges those parts of some lists that intersect the areas.
    fn merge_lists(&self, lists: Vec<Vec<PartFile>>) -> Result<MergedRows, Fault> {
        let mut parts = Vec::new();
        let mut ranks = Vec::new();
        for (list, rank) in lists.into_iter().zip(0..=u8::MAX) {
            parts.extend(
                list.into_iter()
                    .filter(|part| is_part_near(part, self.areas())),
            );
            ranks.resize(parts.len(), rank);
        }
        self.merge(parts, |index, rows| rows.with_rank(ranks[index]))
    }

    /// Merges the base and the change sets after it.
    pub(super) fn merged(&self) -> Result<MergedRows, Fault> {
        let mut lists = self.worker.wait(self.files.lists_of(self.table))?;
        // Only the base is pruned: a change set can remove a sought feature anywhere.
        if let Some(filter) = &self.decoder.filter {
            lists[0].retain(|part| filter.may_be_in(part));
        }
        let mut merged = self.merge_lists(lists)?;
        merged.tally = self.tally();
        Ok(merged)
    }

    pub(super) fn merged_changes(&self, sets: &[ChangeSet]) -> Result<MergedRows, Fault> {
        let lists = self.files.lists(sets.iter().map(|set| &set.parts));
        self.merge_lists(self.worker.wait(lists)?)
    }

    /// Passes the id, the digest, the box and the claim of each feature to `visit`, in the order of
    /// the ids. It reads the index instead of the base.
    pub(crate) fn each_head(
        self,
        mut visit: impl FnMut(RowHead<'_>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let Self { table, worker, .. } = self;
        let scan = self.heads_only();
        let mut changes = BatchCursor::new(scan.merged_changes(table.since_base())?.latest())?;
        let index = worker.wait(scan.files.parts(&table.base.index))?;
        let mut base = BatchCursor::new(scan.read(index))?;

        worker.begin("features compared");
        worker.count_to(table.tally.features);
        let mut tally = ReleaseTally::default();
        // Merge both by id. For an id in both, the row of the change sets wins.
        while let Some(order) = first_of(changes.id(), base.id()) {
            let first = if order.is_le() { &changes } else { &base };
            if let Some(head) = first.head()
                && let Some(digest) = head.digest
            {
                tally.add(digest);
                worker.count()?;
                visit(head)?;
            }
            if order.is_le() {
                changes.advance()?;
            }
            if order.is_ge() {
                base.advance()?;
            }
        }
        scan.tally()
            .map_or(Ok(()), |expected| tally.check(expected))
    }

    /// Writes the id, the digest and the box of each feature to a temporary file in the order of
    /// the ids, and its claim if it `keeps_claims`. Returns the batches in that file.
    pub(crate) fn spill_heads(
        self,
        file: &mut RowFile,
        keeps_claims: bool,
    ) -> Result<Vec<StoredRows>, Fault> {
        let mut write =
            |heads: HeadBuilder| file.append(EncodedRows::of(&heads.with_nulls(&Arc::default()))?);
        let mut batches = Vec::new();
        let mut heads = HeadBuilder::default();
        self.each_head(|head| {
            let claim = if keeps_claims { head.claim } else { None };
            heads.push(RowHead { claim, ..head });
            if heads.len() == SPILLED_ROWS {
                batches.push(write(std::mem::take(&mut heads))?);
            }
            Ok(())
        })?;
        if !heads.is_empty() {
            batches.push(write(heads)?);
        }
        Ok(batches)
    }
}
