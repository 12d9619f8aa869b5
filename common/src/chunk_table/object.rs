//! Stored object of a body with a chunk table.

use std::{
    io::{self, Write},
    ops::Range,
};

use zstd::{bulk::Compressor, zstd_safe::CParameter};

use super::{CORES, ChunkTable, ChunkTableCheck, in_portions};
use crate::Digest;

/// First bytes of the skippable frame with the table.
const TABLE_MAGIC: u32 = 0x184D_2A5C;

/// First bytes of the skippable frame with the frame lengths.
const SEEK_MAGIC: u32 = 0x184D_2A5E;

/// Last bytes of an object in the seekable format.
const SEEKABLE_MAGIC: u32 = 0x8F92_EAB1;

/// Length of the magic number and of the length of a skippable frame, in bytes.
const FRAME_HEADER_BYTES: usize = 8;

/// Length of the number of frames, the flags and the last magic number, in bytes.
const FOOTER_BYTES: usize = 9;

/// Number of frames that each thread compresses before they are written. Their texts have 2 MiB. The
/// object of a huge body goes to a file, so not all its frames may wait in memory.
const FRAMES_PER_THREAD: usize = 32;

/// Stands for the default compression of a stream's bodies, which suits coordinates as text.
pub const COORDINATES_LEVEL: i32 = 0;

/// Returns the parameters that replace those of Zstandard's own level.
pub(crate) fn parameters_of(level: i32) -> &'static [CParameter] {
    if level != COORDINATES_LEVEL {
        return &[];
    }
    // A small table finds the neighbouring position. A large one also finds accidental matches,
    // which take more room than their digits.
    &[
        CParameter::CompressionLevel(1),
        CParameter::HashLog(8),
        CParameter::MinMatch(7),
    ]
}

/// Writes the stored object of a body. Returns the check for the envelope. Uses all cores, and writes the
/// same bytes with any number of them.
///
/// # Errors
/// Returns the errors of `out`, and an error if the level is invalid.
pub(crate) fn write_object(
    out: &mut impl Write,
    body: &[u8],
    table: &ChunkTable,
    level: i32,
) -> io::Result<ChunkTableCheck> {
    let mut texts = vec![&body[..table.before.length as usize]];
    texts.extend(table.ranges().map(|range| &body[range]));
    texts.push(&body[body.len() - table.after.length as usize..]);
    let mut seek = write_frames(out, &texts, *CORES, |portion| compress_each(portion, level))?;

    let table = table.encode();
    // The seek table also lists the frame of the chunk table, which unpacks to 0 bytes.
    push_entry(&mut seek, [FRAME_HEADER_BYTES + table.len(), 0])?;
    // Each entry has 8 bytes. The footer of Zstandard's seekable format follows: the number of
    // frames, a byte of flags, and a magic number.
    let frames = (seek.len() / 8) as u32;
    seek.extend(frames.to_le_bytes());
    seek.push(0);
    seek.extend(SEEKABLE_MAGIC.to_le_bytes());

    let mut length = 0;
    for (magic, content) in [(TABLE_MAGIC, &table), (SEEK_MAGIC, &seek)] {
        out.write_all(&magic.to_le_bytes())?;
        out.write_all(&size(content.len())?.to_le_bytes())?;
        out.write_all(content)?;
        length += (FRAME_HEADER_BYTES + content.len()) as u64;
    }
    Ok(ChunkTableCheck {
        digest: Digest::of(&table),
        length,
    })
}

/// Writes a frame for each text, and returns their entries of the seek table.
pub(super) fn write_frames(
    out: &mut impl Write,
    texts: &[&[u8]],
    threads: usize,
    compress: impl Fn(&[&[u8]]) -> io::Result<Vec<Vec<u8>>> + Sync,
) -> io::Result<Vec<u8>> {
    let mut seek = Vec::new();
    for round in texts.chunks(threads * FRAMES_PER_THREAD) {
        let mut frames = Vec::new();
        for portion in in_portions(round, threads, &compress) {
            frames.extend(portion?);
        }
        for (frame, text) in frames.iter().zip(round) {
            out.write_all(frame)?;
            push_entry(&mut seek, [frame.len(), text.len()])?;
        }
    }
    Ok(seek)
}

/// Returns the frame of each text.
pub(super) fn compress_each(texts: &[&[u8]], level: i32) -> io::Result<Vec<Vec<u8>>> {
    let mut compressor = Compressor::new(level)?;
    for parameter in parameters_of(level) {
        compressor.set_parameter(*parameter)?;
    }
    texts.iter().map(|text| compressor.compress(text)).collect()
}

/// Returns a size for a field of 32 bits.
fn size(length: usize) -> io::Result<u32> {
    u32::try_from(length).map_err(|_| io::ErrorKind::FileTooLarge.into())
}

/// Appends an entry of the seek table: the stored length of a frame, and the length of its text.
fn push_entry(seek: &mut Vec<u8>, lengths: [usize; 2]) -> io::Result<()> {
    for length in lengths {
        seek.extend(size(length)?.to_le_bytes());
    }
    Ok(())
}

/// Byte ranges of the frames in the stored object: the text before the coordinates, the chunks, and
/// the text after them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameRanges(pub Vec<Range<u64>>);

impl FrameRanges {
    /// Reads both skippable frames from the end of an object. Returns the bytes of the table, and
    /// the ranges of the frames. Returns `None` if the frames are invalid.
    pub fn read(end: &[u8]) -> Option<(&[u8], Self)> {
        let (table, rest) = skippable(end, TABLE_MAGIC)?;
        let (seek, rest) = skippable(rest, SEEK_MAGIC)?;
        let (entries, footer) = seek.split_at_checked(seek.len().checked_sub(FOOTER_BYTES)?)?;
        let (entries, others) = entries.as_chunks::<8>();
        let is_seekable = footer.ends_with(&SEEKABLE_MAGIC.to_le_bytes()) && others.is_empty();
        if !rest.is_empty() || !is_seekable {
            return None;
        }

        let mut start = 0;
        let mut frames = Vec::with_capacity(entries.len());
        // An entry has the stored length of a frame in 4 bytes, and then the length of its text.
        for &[a, b, c, d, ..] in entries {
            let stored_bytes = u64::from(u32::from_le_bytes([a, b, c, d]));
            frames.push(start..start + stored_bytes);
            start += stored_bytes;
        }
        // The last one is the table.
        frames.pop()?;
        Some((table, Self(frames)))
    }
}

/// Returns the content of a skippable frame, and the bytes after it.
fn skippable(bytes: &[u8], magic: u32) -> Option<(&[u8], &[u8])> {
    let (actual_magic, rest) = bytes.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    let content = rest.split_at_checked(length)?;
    (u32::from_le_bytes(*actual_magic) == magic).then_some(content)
}
