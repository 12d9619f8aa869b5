//! Reads the releases of format 1, whose rows are envelopes: those of a region, or its changes.
//!
//! As a typed row, a large feature has its envelope as its claim, and nulls as its cells: its body has the values.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, digest::Digester, envelope::Content};
use geoclaim_consumer::areas::AreaSet;
use geoclaim_geometry::geojson::ScanOptions;
use geoclaim_table::{HeadBuilder, RowHead, Rows, arrow_array::builder::StringBuilder};

use super::{
    basis::digest_of_number,
    claims::damaged_feature,
    files::ReleaseFiles,
    from_geojson::{feature_head, scan_feature, typed, untyped},
    lazy::{LazyBatch, LazyBatches},
    manifest::{ChangeSet, ReleaseTally, ReleasedTable},
    place::widened,
};
use crate::{
    base::worker::Worker,
    parts::{
        FeatureRow,
        manifest::PartFile,
        near::{near_rows, row_reaches, rows_by_box},
        sorted::{RowSorter, SortedRows},
    },
};

/// Most rows of a batch, and the size of their envelopes at which it ends.
const BATCH: (usize, usize) = (4_096, 1 << 20);

/// Rows of several change sets by their ids. Each has the number of its set as its offset.
#[derive(Debug)]
pub(crate) struct FoldedRows {
    rows: SortedRows,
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
        Some(row) => {
            Some(row.inspect(|row| expected.iter().for_each(|_| tally.add(digest_of(row)))))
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
    /// Reads the features whose envelopes meet the areas; without areas, all.
    pub(super) fn envelopes_of_region(
        &self,
        table: &ReleasedTable,
        areas: Option<&AreaSet>,
        worker: &Worker,
    ) -> Result<FoldedRows, Fault> {
        let (base, mut sorter) = (
            worker.wait(self.parts(&table.base.parts))?,
            RowSorter::new(worker),
        );
        near_rows(&self.0, &base, areas, worker, |row| sorter.push(&row))?;
        self.add_sets(table.since_base(), areas, worker, |row| sorter.push(&row))?;
        Ok(FoldedRows {
            rows: sorter.finish()?,
            tally: areas.is_none().then_some(table.tally),
        })
    }

    /// Reads what some change sets do to the region of the areas.
    pub(super) fn changed_envelopes(
        &self,
        sets: &[ChangeSet],
        areas: Option<&AreaSet>,
        worker: &Worker,
    ) -> Result<FoldedRows, Fault> {
        let mut sorter = RowSorter::new(worker);
        self.add_sets(sets, areas, worker, |row| sorter.push(&row))?;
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
    pub(super) fn each_envelope_with_claim(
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

#[cfg(feature = "parquet")]
impl ReleaseFiles {
    /// Returns the row with the content of a feature in some parts, or else one that says that it has left.
    pub(super) fn envelope_of(
        &self,
        id: &str,
        table: &ReleasedTable,
        parts: &[PartFile],
        worker: &Worker,
    ) -> Result<Option<Rows>, Fault> {
        let mut found = Vec::new();
        for rows in self.0.rows::<FeatureRow>(parts.to_vec(), worker) {
            found.extend(rows?.into_iter().filter(|it| it.entry.feature_id == id));
        }
        let row = found
            .into_iter()
            .max_by_key(|it| it.entry.content.is_some());
        row.map(|it| rows_of(&[it], table)).transpose()
    }

    /// Returns the only row of a large feature with the values and the geometry of its body.
    pub(super) fn with_body(
        &self,
        table: &ReleasedTable,
        row: &Rows,
        worker: &Worker,
    ) -> Result<Rows, Fault> {
        let check = super::claims::GeometryClaim::parse(row.claim(0).unwrap_or_default())?.check;
        let body = worker.wait(super::claims::fetch_body(
            &self.0.store,
            check,
            worker.spool(),
        ))?;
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
    let mut next = move || {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH.0
            && bytes < BATCH.1
            && let Some(row) = rows.next().transpose()?
        {
            bytes += if row.has_claim() {
                BATCH.1
            } else {
                row.envelope.len()
            };
            batch.push(row);
        }
        let table = Arc::clone(&table);
        Ok((!batch.is_empty()).then(|| Box::new(move || rows_of(&batch, &table)) as LazyBatch))
    };
    Box::new(std::iter::from_fn(move || next().transpose()))
}

fn rows_of(all: &[FeatureRow], table: &ReleasedTable) -> Result<Rows, Fault> {
    let mut batch = FeatureBatch::new(table);
    for row in all {
        let mut head = RowHead {
            id: &row.entry.feature_id,
            digest: row.entry.content.map(digest_of_number),
            bbox: row.bbox.map(widened),
            ..RowHead::default()
        };
        let envelope = head
            .digest
            .map(|_| Envelope::decode_shared(&row.envelope))
            .transpose()?;
        match envelope.map(|it| it.content) {
            Some(Content::Inline(inline)) => batch.add(head, &inline.bytes)?,
            content => {
                head.claim = content.and(str::from_utf8(&row.envelope).ok());
                batch.add_bare(head);
            }
        }
    }
    Ok(batch.finish())
}

/// Collects the features of a table as rows. A value that does not fit its column becomes null.
pub(super) struct FeatureBatch<'t> {
    table: &'t ReleasedTable,
    heads: HeadBuilder,
    properties: StringBuilder,
}

impl<'t> FeatureBatch<'t> {
    pub(super) fn new(table: &'t ReleasedTable) -> Self {
        Self {
            table,
            heads: HeadBuilder::default(),
            properties: StringBuilder::new(),
        }
    }

    /// Adds a row, which gets its geometry and its values from a body.
    pub(super) fn add(&mut self, head: RowHead<'_>, body: &[u8]) -> Result<(), Fault> {
        let scanned = scan_feature(
            body,
            ScanOptions::default(),
            self.table.schema.system.body_crs(),
        );
        let (found, wkb) = scanned.map_err(|it| damaged_feature(head.id, &it.problem))?;
        let (flags, members) = feature_head(head.id, body, &found);
        self.properties.append_option(
            found
                .properties
                .and_then(|at| str::from_utf8(&body[at]).ok()),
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

    fn add_bare(&mut self, head: RowHead<'_>) {
        self.properties.append_null();
        self.heads.push(head);
    }

    pub(super) fn finish(mut self) -> Rows {
        let rows = untyped(self.heads, self.properties.finish());
        typed(&rows, &self.table.columns(), self.table.schema.binary).0
    }
}
