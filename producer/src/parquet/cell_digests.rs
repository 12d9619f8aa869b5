//! Digests of rows from their values and their WKB, which cost far less than their GeoJSON.

use geoclaim_common::Digest;

use super::properties::RowProperties;
use crate::read::cells::{CellRequest, RowDigest};

/// Size from which a row gets no digest, in bytes. Its line then stays far below the maximum size of a body.
const LARGE_BYTES: usize = 64 << 10;

/// Computes the digests in one row group.
pub(super) struct CellDigester<'a> {
    request: &'a CellRequest,
    /// Indexes of the values that count.
    counted: Vec<usize>,
    /// What all rows share, and then the last row.
    bytes: Vec<u8>,
}

impl<'a> CellDigester<'a> {
    /// `table` describes the file. The names are in the order of the values of a row.
    pub(super) fn new(request: &'a CellRequest, table: &str, names: &[&str]) -> Self {
        let is_chosen = |name| request.choice.as_ref().is_none_or(|it| it.has(name));
        // The column `id` gives the member `id`, also if it is no property.
        let counts = |at: &usize| is_chosen(names[*at]) || names[*at] == "id";
        let counted = Vec::from_iter((0..names.len()).filter(counts));
        let named = Vec::from_iter(counted.iter().map(|at| (names[*at], is_chosen(names[*at]))));
        let shared = format!("{} {table} {named:?}", request.memory.rules());
        Self {
            request,
            counted,
            bytes: Digest::of(shared.as_bytes()).as_bytes().to_vec(),
        }
    }

    /// Returns the digest of a row, and whether its GeoJSON can be left out.
    pub(super) fn digest(&mut self, row: &RowProperties, wkb: &[u8]) -> Option<(RowDigest, bool)> {
        if row.bytes() + wkb.len() >= LARGE_BYTES {
            return None;
        }
        self.bytes.truncate(size_of::<Digest>());
        for at in &self.counted {
            self.bytes.extend_from_slice(row.value(*at));
            self.bytes.push(b'\n');
        }
        self.bytes.extend_from_slice(wkb);
        let digest = *Digest::of(&self.bytes).as_bytes().first_chunk()?;
        let is_spared = self.request.memory.spares(&digest, 2 * self.bytes.len());
        Some((digest, is_spared))
    }
}
