//! Prepares the batches of a [staged table](super::table), on any thread.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_geometry::wkb;
use geoclaim_producer::publish::table::SourceFacts;
use geoclaim_table::{
    EncodedRows, HeadBuilder, RowDigest, RowHead, Rows, arrow_array::BinaryArray,
};

use super::{
    digests::{DigestScheme, digests},
    fit::RowFitter,
    spill::{GeometrySpill, spilled_bytes, wkb_length},
    unchanged_filter::UnchangedFilter,
};
use crate::release::ReleaseTally;

/// Flag of a key whose row has a geometry that is not empty. A key has no box to tell that. No stored
/// row has this bit.
pub(crate) const HAS_GEOMETRY: u8 = 128;

/// Prepares batches for a staging, on any thread.
#[derive(Clone)]
pub(crate) struct Stager {
    pub(crate) scheme: Arc<DigestScheme>,
    pub(crate) spill: GeometrySpill,
    pub(super) filter: Option<Arc<UnchangedFilter>>,
    /// The table that the rows of a presort are expected to be.
    pub(crate) expected: Option<Arc<RowFitter>>,
}

/// A batch on its way into a staging.
pub(crate) struct StagedRows {
    pub(crate) content: StagedContent,
    /// The tally of all its rows.
    pub(crate) tally: ReleaseTally,
    /// The tally of the rows that a filter has left out.
    pub(super) left_out: ReleaseTally,
    pub(super) source: Arc<SourceFacts>,
    pub(super) first: u64,
}

pub(crate) enum StagedContent {
    Encoded {
        encoded: EncodedRows,
        /// Ids, and the digests to compare.
        keys: Rows,
        spilled_bytes: usize,
        indices: Option<Arc<[u32]>>,
    },
    Presorted(Rows),
}

/// Returns the tally of the rows that have none of some ascending indices.
fn tally_without(rows: &Rows, indices: &[u32]) -> ReleaseTally {
    let mut indices = indices.iter().peekable();
    let others = (0..rows.len()).filter(|row| indices.next_if_eq(&&(*row as u32)).is_none());
    let mut tally = ReleaseTally::default();
    for digest in others.filter_map(|row| rows.digest(row)) {
        tally.add(digest);
    }
    tally
}

impl Stager {
    /// Prepares a batch for staging: computes missing digests, and then presorts the rows, or
    /// encodes those that the filter does not know as unchanged. `first` is the index of the first
    /// row in `source`. `spelled` has the geometries as they would read back from GeoJSON, if these
    /// differ.
    pub(crate) fn stage(
        &self,
        rows: Rows,
        spelled: Option<BinaryArray>,
        epsg: u16,
        (source, first): (Arc<SourceFacts>, u64),
    ) -> Result<StagedRows, Fault> {
        // Digests need the WKB. The staged rows keep these values, in which a large geometry can be
        // a range of the spill file, so that it is not written twice.
        let geometries = rows.geometries.clone();
        let mut with_wkb = self.spill.restored(rows)?;
        // Either all rows of a batch have a digest, or none.
        if !with_wkb.is_empty() && with_wkb.digest(0).is_none() {
            let row_digests = digests(&with_wkb, epsg);
            with_wkb = with_wkb.with_digests(row_digests.into_iter());
        }

        let tally = ReleaseTally::of(&with_wkb);
        let indices = self
            .filter
            .as_ref()
            .and_then(|filter| filter.rows_to_stage(&with_wkb));
        let left_out = indices
            .as_ref()
            .map(|staged| tally_without(&with_wkb, staged));

        let presorted = self
            .expected
            .as_ref()
            .and_then(|table| table.presorted(&with_wkb));
        let content = match presorted {
            Some(rows) => StagedContent::Presorted(rows),
            None => {
                let spelled = spelled.map(|geometries| Rows {
                    geometries,
                    ..with_wkb.clone()
                });
                let compared =
                    self.scheme
                        .digests(spelled.as_ref().unwrap_or(&with_wkb), epsg, &source);
                let rows = Rows {
                    geometries,
                    ..with_wkb
                };
                self.encode(rows, compared.as_deref(), indices)?
            }
        };

        Ok(StagedRows {
            content,
            tally,
            left_out: left_out.unwrap_or_default(),
            source,
            first,
        })
    }

    /// Encodes the rows at `indices`, or all, for the temporary file, and extracts their ids and
    /// digests. `compared` has the digests to compare, if these are not those of the rows. It never
    /// comes together with `indices`.
    fn encode(
        &self,
        mut rows: Rows,
        compared: Option<&[RowDigest]>,
        indices: Option<Vec<u32>>,
    ) -> Result<StagedContent, Fault> {
        if let Some(indices) = &indices {
            rows = rows.take(indices)?;
        }
        let rows = self.spill.put(rows)?;

        let mut keys = HeadBuilder::with_capacity(rows.len(), 0);
        for row in 0..rows.len() {
            // Only a large geometry is a range of the spill file, or has a claim.
            let has_geometry = rows
                .geometry(row)
                .map_or(rows.claim(row).is_some(), |value| {
                    wkb_length(value) > value.len() || !wkb::is_empty(value)
                });
            keys.push(RowHead {
                flags: if has_geometry { HAS_GEOMETRY } else { 0 },
                id: rows.id(row),
                digest: compared.map(|digests| digests[row]).or(rows.digest(row)),
                ..RowHead::default()
            });
        }
        Ok(StagedContent::Encoded {
            encoded: EncodedRows::of(&rows)?,
            keys: keys.with_nulls(&Arc::default()),
            spilled_bytes: spilled_bytes(&rows),
            indices: indices.map(Arc::from),
        })
    }
}
