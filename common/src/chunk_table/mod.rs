//! Chunk tables: they let a consumer fetch only the part of a large body that it needs.
//!
//! A stored body with a table is one Zstandard object:
//!
//! 1. a frame with the text before the coordinates, a frame for each chunk of the coordinates, and
//!    a frame with the text after them;
//! 2. a skippable frame with the table: the box, the lines and the SHA-256 of each chunk;
//! 3. a skippable frame with the stored length of each frame. It is the seek table of the seekable
//!    format of Zstandard.
//!
//! Decoders skip the last two frames, so every Zstandard decoder reads the whole body. The envelope
//! has the digest of the table, and the length of both skippable frames.
//!
//! The table depends only on the body, not on the compression. Anyone who has the whole body can
//! make the table again and compare the digests, as `geoclaim audit` does. The digest of
//! the table does not cover the frame lengths. A wrong frame length is still detected, because the
//! digest of the chunk then does not match.
//!
//! See [`geoclaim_geometry::chunks`] for the rule by which chunks can be left out.

mod cores;
mod decode;
mod encode;
mod object;

use bytes::Bytes;
use geoclaim_geometry::{
    Bbox,
    chunks::{Chunk, Chunks},
    extent::{Extent, MeasureOptions, measure_in_chunks},
    geojson::{GeometryType, ScanOptions},
};

use crate::Digest;
use cores::{CORES, in_portions};
pub(crate) use object::parameters_of;
pub(crate) use object::write_object;
pub use object::{COORDINATES_LEVEL, FrameRanges};

/// Minimum length of a body with a chunk table, in bytes.
pub const BODY_BYTES: usize = 1 << 20;

/// Minimum length of a chunk, in bytes.
pub const CHUNK_BYTES: usize = 64 << 10;

/// Maximum length of the text before or after the coordinates that is part of the table, in bytes.
const TEXT_BYTES: usize = 4 << 10;

/// Digest and length of a chunk table, as in the envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ChunkTableCheck {
    /// SHA-256 of the table.
    pub digest: Digest,
    /// Length of the two skippable frames at the end of the stored object, in bytes.
    pub length: u64,
}

/// Chunk table of a body.
#[derive(Clone, Debug, PartialEq)]
pub struct ChunkTable {
    /// SHA-256 of the body.
    pub body: Digest,
    /// Length of the body, in bytes.
    pub body_bytes: u64,
    /// Type of the geometry.
    pub kind: GeometryType,
    /// Bounding box of the body.
    pub bbox: Bbox,
    /// Number of positions in the body.
    pub vertex_count: u64,
    /// Whether any position has a third ordinate.
    pub has_z: bool,
    /// Text before the first chunk.
    pub before: TextPiece,
    /// Text after the last position.
    pub after: TextPiece,
    /// Chunks in the order of the body.
    pub chunks: Vec<Chunk>,
    /// Digests of the chunks.
    pub digests: Vec<Digest>,
}

/// Text before or after the coordinates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextPiece {
    /// Length in bytes.
    pub length: u64,
    /// SHA-256 of the text.
    pub digest: Digest,
    /// The text, if it is short. A longer one is only in its frame.
    pub text: Option<Bytes>,
}

impl TextPiece {
    fn of(text: &[u8]) -> Self {
        Self {
            length: text.len() as u64,
            digest: Digest::of(text),
            text: (text.len() <= TEXT_BYTES).then(|| Bytes::copy_from_slice(text)),
        }
    }
}

impl ChunkTable {
    /// Makes the table of a body. Returns `None` for a body without a position.
    pub fn new(
        body: &[u8],
        digest: Digest,
        extent: &Extent,
        Chunks { kind, chunks, end }: Chunks,
    ) -> Option<Self> {
        let first = chunks.first()?.start;
        let mut table = Self {
            body: digest,
            body_bytes: body.len() as u64,
            kind,
            bbox: extent.bbox?,
            vertex_count: extent.vertex_count,
            has_z: extent.has_z,
            before: TextPiece::of(&body[..first]),
            after: TextPiece::of(&body[end..]),
            chunks,
            digests: Vec::new(),
        };

        let texts: Vec<_> = table.ranges().map(|range| &body[range]).collect();
        let digests = in_portions(&texts, *CORES, |portion| {
            portion.iter().copied().map(Digest::of).collect::<Vec<_>>()
        });
        table.digests = digests.concat();
        Some(table)
    }

    /// Makes the table of a body that has been measured with `options`. Returns `None` if the body
    /// has no table, for example because it is small.
    pub fn of_body(body: &[u8], extent: &Extent, options: &ScanOptions) -> Option<Self> {
        if body.len() < BODY_BYTES {
            return None;
        }
        let options = MeasureOptions {
            scan: *options,
            ..MeasureOptions::default()
        };
        let (_, _, chunks) = measure_in_chunks(body, &options, CHUNK_BYTES).ok()?;
        Self::new(body, Digest::of(body), extent, chunks?)
    }

    /// Returns the byte range of each chunk in the body.
    pub fn ranges(&self) -> impl ExactSizeIterator<Item = std::ops::Range<usize>> + '_ {
        let end = (self.body_bytes - self.after.length) as usize;
        (0..self.chunks.len()).map(move |index| {
            let next = self.chunks.get(index + 1).map_or(end, |next| next.start);
            self.chunks[index].start..next
        })
    }
}

#[cfg(test)]
mod tests;
