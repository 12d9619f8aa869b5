//! Converts a point, a line or a polygon into a multi geometry with one part.

use std::io;

use bytes::Bytes;
use geoclaim_common::{Spool, spool::SpoolBuffer};
use geoclaim_geometry::wkb::{GeometryKind, GpkgBlob, GpkgEnvelope, GpkgHeader};

use super::functions::bounds_of;

/// Length of the byte order, the type and the number of parts, in bytes.
pub(super) const ADDED_BYTES: usize = 9;

/// Returns a blob as a multi geometry; `None` if it is no point, line or polygon.
///
/// # Errors
/// Returns an error if the temporary file of a large geometry cannot be written.
pub(super) fn as_multi(blob: &[u8], spool: &Spool) -> io::Result<Option<Bytes>> {
    let Some(single) = GpkgBlob::read(blob) else {
        return Ok(None);
    };
    let Some(kind) =
        GeometryKind::of(single.wkb).and_then(|kind| Some(kind.with_base(kind.base.multi()?)))
    else {
        return Ok(None);
    };

    let mut multi = SpoolBuffer::new(spool.clone(), blob.len() + ADDED_BYTES);
    match (GpkgEnvelope::of(blob), bounds_of(blob)) {
        // Other programs leave out the box of a point. The spatial index needs it for a multipoint.
        (Some(GpkgEnvelope::Omitted), Some(bounds)) => {
            multi.push(GpkgHeader::new(single.srs_id, GpkgEnvelope::Bounds(bounds)).bytes());
        }
        _ => multi.push(single.header),
    }
    multi.push(&kind.header());
    // The number of parts.
    multi.push(&1_u32.to_le_bytes());
    // In pieces, so that the buffer can move a large geometry to its file without holding it whole.
    for piece in single.wkb.chunks(1 << 20) {
        multi.push(piece);
    }
    multi.finish().map(Some)
}
