//! Decoding of a chunk table.

use bytes::Bytes;
use geoclaim_geometry::{Bbox, chunks::Chunk};

use super::{
    ChunkTable, TEXT_BYTES, TextPiece,
    encode::{HEADER_BYTES, KINDS, MAGIC, RECORD_BYTES},
};
use crate::Digest;

/// Maximum difference between a longitude and its value in single precision, in degrees.
const ROUNDING_DEGREES: f64 = 1e-4;

/// Bytes of a table that have not been read.
struct Rest<'a>(&'a [u8]);

impl Rest<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    fn f64(&mut self) -> Option<f64> {
        self.take().map(f64::from_le_bytes)
    }

    /// Reads two coordinates. A missing position is two NaN, which [`valid_position`] refuses.
    fn coordinates(&mut self) -> Option<[f64; 2]> {
        Some([self.f64()?, self.f64()?])
    }

    fn digest(&mut self) -> Option<Digest> {
        self.take().map(Digest::from_bytes)
    }

    fn text(&mut self) -> Option<TextPiece> {
        Some(TextPiece {
            length: self.u64()?,
            digest: self.digest()?,
            text: None,
        })
    }

    /// Reads the content of a text, if the table has it.
    fn content(&mut self, piece: &mut TextPiece) -> Option<()> {
        if piece.length <= TEXT_BYTES as u64 {
            let (text, rest) = self.0.split_at_checked(piece.length as usize)?;
            piece.text = Some(Bytes::copy_from_slice(text));
            self.0 = rest;
        }
        Some(())
    }
}

/// Returns the coordinates as a position, if they are within the range of WGS 84.
fn valid_position([longitude, latitude]: [f64; 2]) -> Option<[f64; 2]> {
    (longitude.abs() <= 180.0 && latitude.abs() <= 90.0).then_some([longitude, latitude])
}

impl ChunkTable {
    /// Decodes a table. Returns `None` if it is invalid or has another version.
    ///
    /// The caller must have compared its digest with that of the envelope.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = Rest(bytes);
        if rest.take::<8>()? != *MAGIC {
            return None;
        }

        let body = rest.digest()?;
        let body_bytes = rest.u64()?;
        let bbox = Bbox::new(rest.f64()?, rest.f64()?, rest.f64()?, rest.f64()?).ok()?;
        let vertex_count = rest.u64()?;
        let [kind, has_z, ..] = rest.take::<4>()?;
        let count = rest.u32()? as usize;
        let mut before = rest.text()?;
        let mut after = rest.text()?;
        // A wrong count must not reserve memory for more chunks than the bytes can hold.
        if count > (bytes.len() - HEADER_BYTES) / RECORD_BYTES {
            return None;
        }

        let mut chunks = Vec::with_capacity(count);
        let mut digests = Vec::with_capacity(count);
        let mut start = usize::try_from(before.length).ok()?;
        for _ in 0..count {
            let length = rest.u32()? as usize;
            chunks.push(Chunk {
                start,
                positions: rest.u32()?,
                part: rest.u32()?,
                line: rest.u32()?,
                bounds: [rest.take()?, rest.take()?, rest.take()?, rest.take()?]
                    .map(f32::from_le_bytes),
                // A missing position is stored as two NaN, which become `None` here.
                line_end: valid_position(rest.coordinates()?),
                last: valid_position(rest.coordinates()?),
            });
            digests.push(rest.digest()?);
            start = start.checked_add(length)?;
        }

        rest.content(&mut before)?;
        rest.content(&mut after)?;

        let table = Self {
            body,
            body_bytes,
            kind: *KINDS.get(usize::from(kind))?,
            bbox,
            vertex_count,
            has_z: has_z == 1,
            before,
            after,
            chunks,
            digests,
        };
        (rest.0.is_empty() && table.is_consistent(start)).then_some(table)
    }

    /// Returns whether the lengths, positions, lines and boxes of the table agree with each other.
    /// `end` is the end of the last chunk.
    fn is_consistent(&self, end: usize) -> bool {
        let positions: u64 = self
            .chunks
            .iter()
            .map(|chunk| u64::from(chunk.positions))
            .sum();
        let is_ordered = self.chunks.array_windows().all(|[chunk, next]| {
            let is_in_next = chunk.last.is_none_or(|[x, y]| next.meets(&[[x, y, x, y]]));
            (chunk.part, chunk.line) <= (next.part, next.line) && is_in_next
        });

        (end as u64).checked_add(self.after.length) == Some(self.body_bytes)
            && positions == self.vertex_count
            && is_ordered
            && self.is_bbox_consistent()
    }

    /// Returns whether the boxes of the chunks fill the bbox of the body, up to their rounding.
    fn is_bbox_consistent(&self) -> bool {
        let bounds = self.chunks.iter().map(|chunk| chunk.bounds.map(f64::from));
        let union = bounds.reduce(|[w, s, e, n], [west, south, east, north]| {
            [w.min(west), s.min(south), e.max(east), n.max(north)]
        });
        let Some(union) = union else { return false };

        let bbox = self.bbox.to_array();
        let is_planar = bbox[0] <= bbox[2];
        // If the bbox crosses the antimeridian, the boxes reach from -180 to 180.
        // Then only south and north, the sides with odd indices, are compared.
        union
            .iter()
            .zip(bbox)
            .enumerate()
            .filter(|(index, _)| is_planar || index % 2 == 1)
            .all(|(_, (union, side))| (union - side).abs() < ROUNDING_DEGREES)
    }
}
