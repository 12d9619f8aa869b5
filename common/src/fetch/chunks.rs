//! Fetch of only those chunks of a large body that can intersect given bounding boxes.
//! [`crate::chunk_table`] describes the chunks.
//!
//! The first request reads the table at the end of the stored object. Up to six more requests read
//! the chunks. Every byte is verified: the table by the digest in the envelope, and each chunk by
//! the digest in the table. After any error, the caller fetches the whole body instead.

use std::{fmt::Display, io, ops::Range, time::Duration};

use bytes::Bytes;
use futures_util::future::try_join_all;
use geoclaim_geometry::chunks::reduce;
use object_store::{ObjectMeta, ObjectStoreExt as _};
use zstd::bulk::Decompressor;

use super::get_range;
use crate::{
    ClaimCheck, Digest, Fault, FaultKind,
    chunk_table::{ChunkTable, ChunkTableCheck, FrameRanges, TextPiece},
    store::{
        Store,
        pace::{DownloadPace, SILENCE},
    },
};

/// Maximum length of a chunk table with its frame lengths, in bytes.
const TABLE_BYTES: u64 = 16 << 20;

/// Time in which the fetch of a chunk table must make progress.
const TABLE_SILENCE: Duration = Duration::from_secs(10);

/// Maximum number of ranges with chunks that are fetched in parallel.
const MAX_RANGES: usize = 6;

/// Maximum share of the stored body that is fetched in parts. Above it, one request for the whole
/// body is better.
const MAX_SHARE: f64 = 0.9;

/// Body from which chunks outside the requested bounding boxes are left out.
#[derive(Clone, Debug)]
pub struct ReducedBody {
    /// The reduced text, see [`geoclaim_geometry::chunks::reduce`].
    pub text: Bytes,
    /// Table of the whole body.
    pub table: ChunkTable,
    /// Number of bytes that were fetched, with the table.
    pub fetched_bytes: u64,
}

/// Reader of a stored body with a chunk table.
#[derive(Debug)]
pub struct ChunkReader<'a> {
    store: &'a Store,
    claim: ClaimCheck,
    table: ChunkTable,
    frames: Vec<Range<u64>>,
    object: ObjectMeta,
    fetched_bytes: u64,
}

impl<'a> ChunkReader<'a> {
    /// Fetches and verifies the chunk table of a body.
    ///
    /// # Errors
    /// - The errors of the store.
    /// - [`FaultKind::Mismatch`] or [`FaultKind::Corrupt`] if the body has no valid table.
    pub async fn open(store: &'a Store, claim: ClaimCheck) -> Result<Self, Fault> {
        let pace = DownloadPace::default();
        let open = Self::fetch_table(store, claim, &pace);
        pace.watch("the chunk table", TABLE_SILENCE, open).await
    }

    /// Fetches the chunk table from the end of the stored object, and verifies it against the claim
    /// check. Fetches it again if the object has another length than the declared one.
    async fn fetch_table(
        store: &'a Store,
        claim: ClaimCheck,
        pace: &DownloadPace,
    ) -> Result<Self, Fault> {
        let (stored_length, check) = claim
            .encoded
            .and_then(|stored| Some((stored.length, stored.chunks?)))
            .ok_or_else(|| invalid("the envelope names none"))?;
        if check.length > stored_length.min(TABLE_BYTES) {
            return Err(invalid("its declared length is too large"));
        }

        let table_range = |length: u64| length.saturating_sub(check.length)..length;
        let response =
            get_range(store.clone(), claim, table_range(stored_length), None, pace).await;
        let (mut bytes, mut object) = match response {
            // The object can be shorter than its declared length.
            Err(fault) if fault.kind != FaultKind::Missing => {
                let object = store.head(&claim.key()).await?;
                if object.size == stored_length {
                    return Err(fault);
                }
                // The table is fetched below, from the real end of the object.
                (Bytes::new(), object)
            }
            response => response?,
        };
        // `publish` compresses only bodies that become smaller. A larger object could fill the
        // memory.
        if object.size > claim.length.max(stored_length) {
            return Err(invalid("the object is larger than the body"));
        }

        let mut fetched_bytes = bytes.len() as u64;
        // Another publisher can have written the object with another compression.
        if object.size != stored_length {
            let range = table_range(object.size);
            (bytes, object) = get_range(store.clone(), claim, range, object.e_tag, pace).await?;
            fetched_bytes += bytes.len() as u64;
        }

        let (table, frames) = verify_table(&bytes, claim, check, object.size)?;
        Ok(Self {
            store,
            claim,
            table,
            frames,
            object,
            fetched_bytes,
        })
    }

    /// Returns the number of bytes that were fetched so far.
    pub fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes
    }

    /// Returns the table of the body.
    pub fn table(&self) -> &ChunkTable {
        &self.table
    }

    /// Returns the stored length of the chunks that [`ChunkReader::read`] would fetch for planar
    /// boxes, in bytes, or `None` if that is most of the body.
    pub fn bytes_of_chunks(&self, boxes: &[[f64; 4]]) -> Option<u64> {
        let ranges = NeededFrames::new(&self.table, boxes).ranges(&self.frames)?;
        Some(total_bytes(&ranges))
    }

    /// Fetches and verifies the chunks that meet planar boxes. Returns `None` if that is most of
    /// the body, or more than `max_bytes` of text.
    ///
    /// # Errors
    /// - The errors of the store.
    /// - [`FaultKind::Corrupt`] if a chunk is damaged.
    pub async fn read(
        self,
        boxes: &[[f64; 4]],
        max_bytes: u64,
    ) -> Result<Option<ReducedBody>, Fault> {
        let needed = NeededFrames::new(&self.table, boxes);
        let Some(ranges) = needed.ranges(&self.frames) else {
            return Ok(None);
        };
        if needed.bytes > max_bytes {
            return Ok(None);
        }

        let pace = &DownloadPace::default();
        let gets = ranges.iter().map(async |range| {
            let e_tag = self.object.e_tag.clone();
            get_range(self.store.clone(), self.claim, range.clone(), e_tag, pace).await
        });
        let parts = pace
            .watch(self.claim.key(), SILENCE, try_join_all(gets))
            .await?;
        let parts: Vec<(u64, Bytes)> = ranges
            .iter()
            .zip(parts)
            .map(|(range, (bytes, _))| (range.start, bytes))
            .collect();
        let fetched: u64 = parts.iter().map(|(_, bytes)| bytes.len() as u64).sum();

        let table = self.table;
        let frames = self.frames;
        let reducing = crate::task::spawn_blocking(move || {
            let text = needed.reduce(&table, &frames, &parts)?;
            Ok((text, table))
        });
        let (text, table) = reducing
            .await
            .unwrap_or_else(|error| Err(Fault::unavailable(error.to_string())))?;
        Ok(Some(ReducedBody {
            text: text.into(),
            table,
            fetched_bytes: self.fetched_bytes + fetched,
        }))
    }
}

/// Returns the number of bytes that [`ChunkReader`] would fetch for planar boxes, with the table.
/// `object` is the stored object.
pub fn bytes_to_fetch(
    object: &[u8],
    check: ChunkTableCheck,
    table: &ChunkTable,
    boxes: &[[f64; 4]],
) -> u64 {
    let whole = object.len() as u64;
    let end = &object[(whole - check.length) as usize..];
    let Some((_, FrameRanges(frames))) = FrameRanges::read(end) else {
        return whole;
    };
    let chunk_bytes = NeededFrames::new(table, boxes)
        .ranges(&frames)
        .map_or(whole, |ranges| total_bytes(&ranges));
    check.length + chunk_bytes
}

fn total_bytes(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|range| range.end - range.start).sum()
}

/// Decodes and verifies the end of a stored object of `object_bytes`. Returns the table, and the
/// ranges of the frames.
fn verify_table(
    end: &[u8],
    claim: ClaimCheck,
    check: ChunkTableCheck,
    object_bytes: u64,
) -> Result<(ChunkTable, Vec<Range<u64>>), Fault> {
    let (encoded, FrameRanges(frames)) =
        FrameRanges::read(end).ok_or_else(|| invalid("its frames are damaged"))?;
    if Digest::of(encoded) != check.digest {
        return Err(invalid("its SHA-256 is not that of the envelope"));
    }

    // The frame lengths have no digest. A range must not exceed the object.
    let frames_fit = frames.last().map(|last| last.end) == object_bytes.checked_sub(check.length);
    // Beside the chunks, there are two frames: the texts before and after the coordinates.
    match ChunkTable::decode(encoded) {
        Some(table)
            if table.body == claim.digest
                && table.body_bytes == claim.length
                && frames.len() == table.chunks.len() + 2
                && frames_fit =>
        {
            Ok((table, frames))
        }
        _ => Err(invalid("it does not describe the body")),
    }
}

fn invalid(why: &str) -> Fault {
    let detail = message!("cannot use the chunk table of the body: {why}");
    Fault::new(FaultKind::Mismatch, detail)
}

/// Frames that a reader needs.
struct NeededFrames {
    /// Indices of the frames. Frame 0 is the text before the coordinates.
    frames: Vec<usize>,
    /// Length of their text, in bytes.
    bytes: u64,
}

impl NeededFrames {
    fn new(table: &ChunkTable, boxes: &[[f64; 4]]) -> Self {
        let mut needed = Self {
            frames: Vec::new(),
            bytes: 0,
        };
        // A short text before or after the coordinates is already in the table.
        if table.before.text.is_none() {
            needed.add(0, table.before.length);
        }
        for (index, (chunk, range)) in table.chunks.iter().zip(table.ranges()).enumerate() {
            if chunk.meets(boxes) {
                needed.add(index + 1, range.len() as u64);
            }
        }
        if table.after.text.is_none() {
            needed.add(table.chunks.len() + 1, table.after.length);
        }
        needed
    }

    fn add(&mut self, frame: usize, bytes: u64) {
        self.frames.push(frame);
        self.bytes += bytes;
    }

    /// Returns the ranges of the stored object to fetch; `None` if they are most of it.
    fn ranges(&self, frames: &[Range<u64>]) -> Option<Vec<Range<u64>>> {
        let ranges = join_ranges(self.frames.iter().map(|index| frames[*index].clone()));
        let stored_bytes = frames.last().map_or(0, |frame| frame.end);
        (total_bytes(&ranges) as f64 <= stored_bytes as f64 * MAX_SHARE).then_some(ranges)
    }

    /// Decodes and verifies the frames, and builds the reduced text from them.
    fn reduce(
        &self,
        table: &ChunkTable,
        frames: &[Range<u64>],
        parts: &[(u64, Bytes)],
    ) -> Result<Vec<u8>, Fault> {
        let mut decompressor = Decompressor::new().map_err(damaged)?;
        let lengths: Vec<usize> = table.ranges().map(|range| range.len()).collect();
        let mut texts = vec![None; table.chunks.len()];
        let mut before = table.before.text.clone();
        let mut after = table.after.text.clone();

        for &index in &self.frames {
            let frame = frame_in(parts, &frames[index])?;
            // The first and the last frame have the texts before and after the coordinates.
            if index == 0 {
                let TextPiece { length, digest, .. } = table.before;
                before =
                    Some(decode_frame(&mut decompressor, frame, length as usize, digest)?.into());
            } else if index > table.chunks.len() {
                let TextPiece { length, digest, .. } = table.after;
                after =
                    Some(decode_frame(&mut decompressor, frame, length as usize, digest)?.into());
            } else {
                let chunk = index - 1;
                texts[chunk] = Some(decode_frame(
                    &mut decompressor,
                    frame,
                    lengths[chunk],
                    table.digests[chunk],
                )?);
            }
        }

        let before = before.unwrap_or_default();
        let after = after.unwrap_or_default();
        Ok(reduce(table.kind, &before, &after, &table.chunks, &texts))
    }
}

/// Returns the bytes of a frame. Each of the fetched `parts` comes with its offset in the object.
fn frame_in<'a>(parts: &'a [(u64, Bytes)], frame: &Range<u64>) -> Result<&'a [u8], Fault> {
    parts
        .iter()
        .rfind(|(offset, _)| *offset <= frame.start)
        .and_then(|(offset, bytes)| {
            bytes.get((frame.start - offset) as usize..(frame.end - offset) as usize)
        })
        .ok_or_else(|| damaged(io::Error::from(io::ErrorKind::UnexpectedEof)))
}

/// Decompresses a frame, and checks the length and the digest of its text.
fn decode_frame(
    decompressor: &mut Decompressor<'_>,
    frame: &[u8],
    length: usize,
    digest: Digest,
) -> Result<Vec<u8>, Fault> {
    let text = decompressor.decompress(frame, length).map_err(damaged)?;
    if text.len() != length || Digest::of(&text) != digest {
        return Err(damaged("a chunk has another SHA-256"));
    }
    Ok(text)
}

fn damaged(error: impl Display) -> Fault {
    let detail = message!("cannot use the chunks of the body: {error}");
    Fault::new(FaultKind::Corrupt, detail)
}

/// Joins ranges until there are at most [`MAX_RANGES`]. The smallest gaps are joined, so
/// that few bytes are fetched in vain.
fn join_ranges(ranges: impl Iterator<Item = Range<u64>>) -> Vec<Range<u64>> {
    let ranges: Vec<Range<u64>> = ranges.collect();
    let mut gaps: Vec<u64> = ranges
        .array_windows()
        .map(|[range, next]| next.start - range.end)
        .collect();
    gaps.sort_unstable_by(|a, b| b.cmp(a));
    // Gaps that are larger than this stay.
    let max_gap = gaps.get(MAX_RANGES - 1).copied().unwrap_or(0);

    let mut joined: Vec<Range<u64>> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if range.start - last.end <= max_gap => last.end = range.end,
            _ => joined.push(range),
        }
    }
    joined
}

#[cfg(test)]
mod tests;
