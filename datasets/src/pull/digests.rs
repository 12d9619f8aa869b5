//! Finds the rows that a layer needs without change sets, by the digests that it has.
//!
//! The layer's digests are looked up in memory, so the release can be read in any order. If they do not fit,
//! the layer and the release are both sorted by id and joined.

use std::{
    hash::BuildHasher as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use foldhash::quality::RandomState;
use geoclaim_common::Fault;
use geoclaim_copies::{TablePlace, TableRow};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{BatchCursor, HeadBuilder, RowHead, RowSort, Rows, by_id};

use crate::release::{BatchReceiver, LazyBatch, TableScan, digest_of_number};

/// Number of the digests, or of the lost rows, that are passed on at once.
const BATCH_ROWS: usize = 8_192;

/// A layer whose digests are compared with those of the region that it should have.
pub(super) struct LayerDigests<'a> {
    pub(super) place: &'a TablePlace,
    pub(super) layer: &'a str,
    pub(super) salt: i64,
    /// Whether a row whose digest equals that in the release can be skipped.
    pub(super) keeps_equal_rows: bool,
    /// Most memory for the digests.
    pub(super) memory_bytes: u64,
}

/// A row of the layer.
struct DigestEntry {
    /// Two independent hashes of its id.
    id: [u64; 2],
    digest: i64,
}

/// The rows of a layer, in the order of their hashes.
#[derive(Default)]
struct DigestTable {
    hashers: [RandomState; 2],
    entries: Vec<DigestEntry>,
    /// For each entry, whether the region has its id.
    in_region: Vec<AtomicBool>,
}

impl DigestTable {
    fn hash(&self, id: &str) -> [u64; 2] {
        self.hashers.each_ref().map(|hasher| hasher.hash_one(id))
    }

    fn position(&self, id: &str) -> Option<usize> {
        let hash = self.hash(id);
        self.entries
            .binary_search_by_key(&hash, |entry| entry.id)
            .ok()
    }

    /// Marks a row as part of the region. Returns whether the layer has it with the same digest.
    fn mark(&self, rows: &Rows, row: usize) -> bool {
        self.position(rows.id(row)).is_some_and(|index| {
            self.in_region[index].store(true, Relaxed);
            rows.digest(row).map(TableRow::short_digest) == Some(self.entries[index].digest)
        })
    }

    /// Returns whether the layer has a row that the region lacks.
    fn is_lost(&self, id: &str) -> bool {
        self.position(id)
            .is_some_and(|index| !self.in_region[index].load(Relaxed))
    }
}

/// Passes on only the rows that differ from those of a layer.
struct DigestFilter<'a> {
    existing: Arc<DigestTable>,
    keeps_equal_rows: bool,
    receiver: &'a mut dyn BatchReceiver,
}

impl BatchReceiver for DigestFilter<'_> {
    fn take(&mut self, rows: LazyBatch) -> Result<(), Fault> {
        let existing = Arc::clone(&self.existing);
        let keeps_equal_rows = self.keeps_equal_rows;
        self.receiver.take(Box::new(move || {
            let rows = rows()?;
            // `mark` comes first, because each row must be marked, also one that is passed on.
            rows.retained(|row| !(existing.mark(&rows, row) && keeps_equal_rows))
        }))
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.receiver.flush()
    }
}

/// The next batch of the rows that a layer must lose.
#[derive(Default)]
struct LostRows(HeadBuilder);

impl LostRows {
    fn add(&mut self, id: &str, receiver: &mut dyn BatchReceiver) -> Result<(), Fault> {
        self.0.push(RowHead {
            id,
            ..RowHead::default()
        });
        if self.0.len() < BATCH_ROWS {
            return Ok(());
        }
        self.flush(receiver)
    }

    fn flush(&mut self, receiver: &mut dyn BatchReceiver) -> Result<(), Fault> {
        let rows = std::mem::take(&mut self.0).with_nulls(&Arc::default());
        receiver.take(Box::new(|| Ok(rows)))
    }
}

impl LayerDigests<'_> {
    /// Passes each row that is new or may have changed to `receiver`, and a row without a digest for each
    /// that must be deleted.
    pub(super) fn send_differing_rows(
        &self,
        scan: &TableScan<'_>,
        worker: &Worker,
        receiver: &mut dyn BatchReceiver,
    ) -> Result<(), Fault> {
        let Some(existing) = self.load_digests(worker)?.map(Arc::new) else {
            return self.send_by_merge_join(scan, worker, receiver);
        };

        let mut filter = DigestFilter {
            existing: Arc::clone(&existing),
            keeps_equal_rows: self.keeps_equal_rows,
            receiver,
        };
        scan.each_batch(&mut filter)?;
        receiver.flush()?;
        // If the region has each row of the layer, nothing is to be deleted.
        if existing
            .in_region
            .iter()
            .all(|is_marked| is_marked.load(Relaxed))
        {
            return Ok(());
        }

        // The lost rows are spooled first, because `receiver` must not block while a query is open.
        let mut lost = RowSort::new(by_id, worker.spool());
        self.collect_digests(|id| existing.is_lost(id), &mut lost)?;
        lost.finish()?
            .all()
            .try_for_each(|rows| receiver.take(Box::new(|| rows.map(Rows::without_digests))))
    }

    /// Returns the digests of the layer, unless they need too much memory.
    fn load_digests(&self, worker: &Worker) -> Result<Option<DigestTable>, Fault> {
        let max_rows = self.memory_bytes / size_of::<DigestEntry>() as u64;
        let mut existing = DigestTable::default();
        let mut is_full = false;

        worker.begin("rows of the copy read");
        let read = self.place.each_digest(self.layer, &mut |id, digest| {
            is_full = existing.entries.len() as u64 >= max_rows;
            if is_full {
                // The error only ends the reading.
                return Err(Fault::unavailable("the layer has too many rows"));
            }
            existing.entries.push(DigestEntry {
                id: existing.hash(id),
                // The layer stores each digest XORed with the salt. This gives that of the release.
                digest: digest ^ self.salt,
            });
            worker.count()
        });
        if is_full {
            return Ok(None);
        }
        read?;

        existing.entries.sort_unstable_by_key(|entry| entry.id);
        existing
            .in_region
            .resize_with(existing.entries.len(), AtomicBool::default);
        Ok(Some(existing))
    }

    /// Adds the ids and the digests of some rows of the layer to a sorter.
    fn collect_digests(
        &self,
        is_wanted: impl Fn(&str) -> bool,
        sorter: &mut RowSort,
    ) -> Result<(), Fault> {
        let mut heads = HeadBuilder::default();
        self.place.each_digest(self.layer, &mut |id, digest| {
            if is_wanted(id) {
                heads.push(RowHead {
                    id,
                    digest: Some(digest_of_number(digest ^ self.salt)),
                    ..RowHead::default()
                });
            }
            if heads.len() < BATCH_ROWS {
                return Ok(());
            }
            sorter.push(std::mem::take(&mut heads).with_nulls(&Arc::default()))
        })?;
        sorter.push(heads.with_nulls(&Arc::default()))
    }

    /// Finds the same rows as [`Self::send_differing_rows`] in bounded memory, by walking through the layer
    /// and the region in the order of their ids.
    fn send_by_merge_join(
        &self,
        scan: &TableScan<'_>,
        worker: &Worker,
        receiver: &mut dyn BatchReceiver,
    ) -> Result<(), Fault> {
        let region = scan.sorted()?;

        worker.begin("features read");
        let mut sorter = RowSort::new(by_id, worker.spool());
        self.collect_digests(|_| true, &mut sorter)?;
        let mut existing = BatchCursor::new(sorter.finish()?.all())?;

        let mut lost = LostRows::default();
        for rows in region {
            let rows = rows?()?;
            worker.count_many(rows.len() as u64)?;
            let mut needed = Vec::new();

            for row in 0..rows.len() {
                let mut existing_digest = None;
                while let Some(head) = existing.head().filter(|head| head.id <= rows.id(row)) {
                    if head.id == rows.id(row) {
                        existing_digest = head.digest.map(TableRow::short_digest);
                    } else {
                        lost.add(head.id, receiver)?;
                    }
                    existing.advance()?;
                }
                if !self.keeps_equal_rows
                    || existing_digest != rows.digest(row).map(TableRow::short_digest)
                {
                    needed.push(row as u32);
                }
            }
            receiver.take(Box::new(move || rows.take(&needed)))?;
        }

        while let Some(id) = existing.id() {
            lost.add(id, receiver)?;
            existing.advance()?;
        }
        lost.flush(receiver)
    }
}
