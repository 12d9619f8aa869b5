//! Reads the releases of format 1, whose rows are envelopes: those of a region, or its changes.
//!
//! As a typed row, a large feature has its envelope as its claim, and nulls as its cells: its body has the values.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, digest::Digester, envelope::Content};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_geometry::geojson::ScanOptions;
use geoclaim_shard::plumbing::{
    FeatureRow, PartFile, RowCursor, RowSorter, Worker, near_rows, row_reaches, rows_by_box,
};
use geoclaim_table::{HeadBuilder, RowHead, Rows, arrow_array::builder::StringBuilder};

use super::lazy::{LazyBatch, LazyBatches};
use crate::release::{
    ChangeSet, ReleaseFiles, ReleaseTally, ReleasedTable, digest_of_number, feature_head,
    scan_feature, store::claims::damaged_feature, typed, untyped, widened,
};
#[cfg(feature = "parquet")]
use crate::release::{GeometryClaim, fetch_body};

/// Most rows of a batch.
const BATCH_ROWS: usize = 4_096;

/// Size of the envelopes at which a batch ends, in bytes.
const BATCH_BYTES: usize = 1 << 20;

/// Takes all rows of the next feature, and returns the latest. The offset of a row is the index of
/// its list: 0 for the base, and higher for later change sets.
fn take_latest(cursor: &mut RowCursor) -> Result<Option<FeatureRow>, Fault> {
    let Some(mut last) = cursor.take()? else {
        return Ok(None);
    };
    // Within one change set, the row at the new box wins over the tombstone at the old one.
    let precedence = |row: &FeatureRow| (row.entry.position.offset, row.entry.content.is_some());
    while cursor.key() == Some(last.entry.feature_id.as_bytes()) {
        let later = cursor
            .take()?
            .filter(|row| precedence(row) > precedence(&last));
        last = later.unwrap_or(last);
    }
    Ok(Some(last))
}

/// Leaves out the tombstones, and ends with an error unless the other rows add up to `expected`.
fn verify_tally(
    rows: impl Iterator<Item = Result<FeatureRow, Fault>>,
    mut expected: Option<ReleaseTally>,
) -> impl Iterator<Item = Result<FeatureRow, Fault>> {
    let mut rows = rows.filter(|row| row.as_ref().map_or(true, |row| row.entry.content.is_some()));
    let mut tally = ReleaseTally::default();
    std::iter::from_fn(move || match rows.next() {
        Some(row) => {
            if let Ok(row) = &row
                && expected.is_some()
            {
                tally.add(digest_of(row));
            }
            Some(row)
        }
        None => tally.check(expected.take()?).err().map(Err),
    })
}

/// Returns what a row adds to the checksum of its release.
fn digest_of(row: &FeatureRow) -> geoclaim_table::RowDigest {
    let mut digester = Digester::default();
    digester.update(row.entry.feature_id.as_bytes());
    digester.update(&row.entry.values.unwrap_or(0).to_le_bytes());
    let digest = digester.finish();
    std::array::from_fn(|at| digest.as_bytes()[at])
}

impl ReleaseFiles {
    /// Reads the features whose envelopes intersect the areas; without areas, all.
    pub(super) fn envelopes(
        &self,
        table: &ReleasedTable,
        areas: Option<&AreaSet>,
        worker: &Worker,
    ) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        let base = worker.wait(self.parts(&table.base.parts))?;
        let rows = self.merged_envelopes(&base, table.since_base(), areas, worker)?;
        Ok(verify_tally(rows, areas.is_none().then_some(table.tally)))
    }

    /// Lays change sets over the parts of a base. Returns the last row of each feature near the
    /// areas, in the order of the ids. A tombstone has no content.
    pub(super) fn merged_envelopes(
        &self,
        base: &[PartFile],
        sets: &[ChangeSet],
        areas: Option<&AreaSet>,
        worker: &Worker,
    ) -> Result<impl Iterator<Item = Result<FeatureRow, Fault>> + use<>, Fault> {
        let mut sorter = RowSorter::new(worker);
        near_rows(&self.0, base, areas, worker, |row| sorter.push(&row))?;
        for (set, offset) in sets.iter().zip(1..) {
            let parts = worker.wait(self.parts(&set.parts))?;
            rows_by_box(&self.0, &parts, areas, worker, |mut row| {
                row.entry.position.offset = offset;
                // The box intersects the areas, but the geometry does not. Its earlier version may
                // have done so, and so the row becomes a tombstone.
                if !row_reaches(&row, areas) {
                    row.entry.content = None;
                    row.envelope = Default::default();
                }
                sorter.push(&row)
            })?;
        }

        // No id sorts before the empty one, so the cursor begins at the first row.
        let mut cursor = sorter.finish()?.from("")?;
        Ok(std::iter::from_fn(move || {
            take_latest(&mut cursor).transpose()
        }))
    }

    /// Passes the envelopes in some parts that may have a claim check to `visit`.
    pub(super) fn each_claim_envelope(
        &self,
        parts: &[PartFile],
        worker: &Worker,
        mut visit: impl FnMut(&[u8]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        rows_by_box(&self.0, parts, None, worker, |row| {
            if row.has_claim() {
                visit(&row.envelope)?;
            }
            Ok(())
        })
    }
}

#[cfg(feature = "parquet")]
impl ReleaseFiles {
    /// Returns the row of a feature in some parts, or else its tombstone, if they have either.
    pub(super) fn envelope_of(
        &self,
        id: &str,
        table: &ReleasedTable,
        parts: Vec<PartFile>,
        worker: &Worker,
    ) -> Result<Option<Rows>, Fault> {
        let mut matching = Vec::new();
        for rows in self.0.rows::<FeatureRow>(parts, worker) {
            matching.extend(rows?.into_iter().filter(|row| row.entry.feature_id == id));
        }
        matching
            .into_iter()
            .max_by_key(|row| row.entry.content.is_some())
            .map(|row| rows_of(&[row], table))
            .transpose()
    }

    /// Returns the only row of a large feature with the values and the geometry of its body.
    pub(crate) fn with_body(
        &self,
        table: &ReleasedTable,
        row: &Rows,
        worker: &Worker,
    ) -> Result<Rows, Fault> {
        let check = GeometryClaim::parse(row.claim(0).unwrap_or_default())?.check;
        let body = worker.wait(fetch_body(&self.0.store, check, worker.spool()))?;
        let mut batch = FeatureBatch::new(table);
        batch.add(row.head(0), &body)?;
        Ok(batch.finish())
    }
}

/// Converts the rows of a table to batches. A batch ends with the first large feature.
pub(super) fn batches_of(
    mut rows: impl Iterator<Item = Result<FeatureRow, Fault>> + 'static,
    table: &ReleasedTable,
) -> LazyBatches {
    let table = Arc::new(table.clone());
    Box::new(std::iter::from_fn(move || {
        next_batch(&mut rows, &table).transpose()
    }))
}

/// Collects envelopes up to the limits of a batch, and returns the closure that decodes them;
/// `None` at the end.
fn next_batch(
    rows: &mut impl Iterator<Item = Result<FeatureRow, Fault>>,
    table: &Arc<ReleasedTable>,
) -> Result<Option<LazyBatch>, Fault> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while batch.len() < BATCH_ROWS
        && bytes < BATCH_BYTES
        && let Some(row) = rows.next().transpose()?
    {
        // A large feature counts as a full batch, and so ends this one.
        bytes += if row.has_claim() {
            BATCH_BYTES
        } else {
            row.envelope.len()
        };
        batch.push(row);
    }
    if batch.is_empty() {
        return Ok(None);
    }

    let table = Arc::clone(table);
    Ok(Some(Box::new(move || rows_of(&batch, &table))))
}

/// Converts envelopes to typed rows. A tombstone gets no digest, and a large feature keeps its
/// envelope as its claim.
fn rows_of(features: &[FeatureRow], table: &ReleasedTable) -> Result<Rows, Fault> {
    let mut batch = FeatureBatch::new(table);
    for row in features {
        let mut head = RowHead {
            id: &row.entry.feature_id,
            digest: row.entry.content.map(digest_of_number),
            bbox: row.bbox.map(widened),
            ..RowHead::default()
        };
        if head.digest.is_none() {
            batch.add_without_values(head);
            continue;
        }

        if let Content::Inline(inline) = Envelope::decode_shared(&row.envelope)?.content {
            batch.add(head, &inline.bytes)?;
        } else {
            head.claim = str::from_utf8(&row.envelope).ok();
            batch.add_without_values(head);
        }
    }
    Ok(batch.finish())
}

/// Collects the features of a table as rows. A value that does not fit its column becomes null.
pub(crate) struct FeatureBatch<'t> {
    table: &'t ReleasedTable,
    heads: HeadBuilder,
    properties: StringBuilder,
}

impl<'t> FeatureBatch<'t> {
    pub(crate) fn new(table: &'t ReleasedTable) -> Self {
        Self {
            table,
            heads: HeadBuilder::default(),
            properties: StringBuilder::new(),
        }
    }

    /// Adds a row, which gets its geometry and its values from a body.
    pub(crate) fn add(&mut self, head: RowHead<'_>, body: &[u8]) -> Result<(), Fault> {
        let crs = self.table.schema.system.body_crs();
        let (ranges, wkb) = scan_feature(body, ScanOptions::default(), crs)
            .map_err(|error| damaged_feature(head.id, &error.problem))?;
        let (flags, members) = feature_head(head.id, body, &ranges);

        self.properties.append_option(
            ranges
                .properties
                .and_then(|range| str::from_utf8(&body[range]).ok()),
        );
        self.heads.push(RowHead {
            flags,
            geometry: wkb.as_deref(),
            claim: None,
            members: members.as_deref(),
            ..head
        });
        Ok(())
    }

    fn add_without_values(&mut self, head: RowHead<'_>) {
        self.properties.append_null();
        self.heads.push(head);
    }

    pub(crate) fn finish(mut self) -> Rows {
        let rows = untyped(self.heads, self.properties.finish());
        typed(&rows, &self.table.columns(), self.table.schema.binary).0
    }
}
