//! Rows whose large geometries are not stored yet, and the making of their bodies.

use std::{collections::VecDeque, sync::Arc};

use geoclaim_common::{Body, Fault, Spool};
use geoclaim_producer::PublishSettings;
use geoclaim_shard::plumbing::{OrderedWork, Worker};
use geoclaim_table::{EncodedRows, HeadBuilder, RowFile, RowHead, Rows, StoredRows};

use crate::release::{
    GeometryClaim, ReleasedTable,
    format::bbox::{is_compact, settings_for_box},
    spilled_bytes,
    stage::spill::{GeometrySpill, wkb_length},
};

struct LargeRow {
    stored: StoredRows,
    /// Its size with its geometry.
    bytes: usize,
}

/// Collects such rows.
pub(super) struct LargeRows {
    /// Has the geometries for which rows have only a range.
    pub(super) spill: GeometrySpill,
    file: RowFile,
    list: Vec<LargeRow>,
}

/// What the threads that make bodies share.
struct BodyMaker {
    spill: GeometrySpill,
    file: RowFile,
    table: ReleasedTable,
    settings: PublishSettings,
}

impl LargeRows {
    pub(super) fn new(spool: &Spool) -> Self {
        Self {
            spill: GeometrySpill::new(spool),
            file: RowFile::new(spool),
            list: Vec::new(),
        }
    }

    /// Takes the rows whose geometries have at least so many bytes. Returns the others, each with its WKB.
    pub(super) fn take_from(&mut self, rows: &Rows, least_bytes: usize) -> Result<Rows, Fault> {
        let is_large = |row: usize| {
            let length = rows.geometry(row).map(wkb_length);
            length.is_some_and(|length| length >= least_bytes) && rows.bbox(row).is_some()
        };
        for row in (0..rows.len()).filter(|row| is_large(*row)) {
            let one = rows.take(&[row as u32])?;
            let stored = self.file.append(EncodedRows::of(&one)?)?;
            let bytes = stored.bytes + spilled_bytes(&one);
            self.list.push(LargeRow { stored, bytes });
        }
        self.spill.restored(rows.retained(|row| !is_large(row))?)
    }

    /// Makes the bodies, several at the same time. Passes each to `take` with its row, which then has a claim.
    pub(super) fn each_body(
        self,
        table: ReleasedTable,
        settings: PublishSettings,
        worker: &Worker,
        mut take: impl FnMut(Rows, Body) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        worker.begin("large geometries written to the store");
        worker.count_to(self.list.len() as u64);
        let budget_bytes = settings.spool.from_bytes;
        let maker = Arc::new(BodyMaker {
            spill: self.spill,
            file: self.file,
            table,
            settings,
        });

        let mut working = OrderedWork::new(worker);
        let mut running = VecDeque::new();
        let mut rows = self.list.into_iter().peekable();
        while let Some(LargeRow { stored, bytes }) = rows.next() {
            let maker = Arc::clone(&maker);
            working.push(move || maker.make(&stored));
            running.push_back(bytes);

            // Wait for results while the next geometry would exceed the memory budget, and at the
            // end.
            let next_bytes = rows.peek().map(|next| next.bytes);
            let must_wait = |running: &VecDeque<usize>| {
                next_bytes
                    .is_none_or(|next| (running.iter().sum::<usize>() + next) as u64 > budget_bytes)
            };
            while let Some(result) = working.take(must_wait(&running))? {
                running.pop_front();
                let (row, body) = result?;
                worker.count()?;
                take(row, body)?;
            }
        }
        Ok(())
    }
}

impl BodyMaker {
    /// Makes the body of one stored row. Returns the row with a claim instead of its geometry, and
    /// the body.
    fn make(&self, stored: &StoredRows) -> Result<(Rows, Body), Fault> {
        let rows = self.file.read(stored)?;
        let head = rows.head(0);
        let wkb = self.spill.wkb(head.geometry.unwrap_or_default())?;
        let mut settings = settings_for_box(&self.settings, head.bbox);
        if head.bbox.is_some_and(|bbox| is_compact(&wkb, bbox)) {
            settings.to_mut().measure.cover_bytes = 0;
        }
        let (body, claim) = GeometryClaim::make(head.id, &wkb, &self.table, &settings)?;

        let mut heads = HeadBuilder::default();
        heads.push(RowHead {
            geometry: None,
            claim: Some(&claim),
            ..head
        });
        // A copy, because the arrays of the row can share their memory with its geometry.
        Ok((rows.with_heads(heads).one(0)?, body))
    }
}
