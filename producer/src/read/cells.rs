//! Lets the reader of a table leave out the GeoJSON of rows that its caller knows by their cells.
//!
//! Such a reader writes `{"DIGEST":FEATURE}` for a row, and `{"DIGEST":0}` for one that it leaves out. So
//! each row stays one line of JSON, and keeps its number.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use geoclaim_common::Digest;

use super::ColumnChoice;

/// Digest of a row of an input, and of all else that decides its feature.
pub type RowDigest = [u8; 12];

/// Number of bytes before the feature in a line.
const TAG_BYTES: usize = 2 * size_of::<RowDigest>() + 4;

/// What the caller of a reader knows from an earlier run.
pub trait RowMemory: Send + Sync {
    /// Returns the digest of the settings that decide what becomes of a feature.
    fn rules(&self) -> Digest;

    /// Returns whether the GeoJSON of a row, of about so many bytes, is not needed.
    fn spares(&self, digest: &RowDigest, bytes: usize) -> bool;
}

/// Request to a reader for the digests of its rows.
#[derive(Clone)]
#[cfg_attr(not(feature = "parquet"), allow(dead_code))]
pub(crate) struct CellRequest {
    pub(crate) memory: Arc<dyn RowMemory>,
    /// Other columns do not count.
    pub(crate) choice: Option<Arc<ColumnChoice>>,
}

/// Appends the line of a row, without its end. `feature` appends its feature, or `0`.
#[cfg(feature = "parquet")]
pub(crate) fn tagged(digest: &RowDigest, to: &mut Vec<u8>, feature: impl FnOnce(&mut Vec<u8>)) {
    // No other line begins with a capital letter.
    let letters = digest.map(|byte| [b'A' + (byte >> 4), b'A' + (byte & 15)]);
    to.extend_from_slice(b"{\"");
    to.extend_from_slice(letters.as_flattened());
    to.extend_from_slice(b"\":");
    feature(to);
    to.push(b'}');
}

/// Removes the digest from the line of a table, if it has one. Nothing remains of a row that was left out.
pub(crate) fn untag(line: &mut Bytes) -> Option<RowDigest> {
    let tag = line.first_chunk::<TAG_BYTES>();
    let tag = tag.filter(|it| it[2].is_ascii_uppercase())?;
    let half = |at: usize| tag[2 + at].wrapping_sub(b'A');
    let digest = std::array::from_fn(|at| half(2 * at) << 4 | half(2 * at + 1));
    match line.get(TAG_BYTES) {
        Some(b'{') => {
            bytes::Buf::advance(line, TAG_BYTES);
            line.truncate(line.len() - 1);
        }
        _ => *line = Bytes::new(),
    }
    Some(digest)
}

impl fmt::Debug for CellRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CellRequest").finish_non_exhaustive()
    }
}
