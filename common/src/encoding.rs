//! Encodings of stored bodies: uncompressed, or compressed with Zstandard (RFC 8878).
//!
//! The digest of a body is always computed from the uncompressed bytes. Each encoding has its own
//! key. Different compression levels or library versions produce different bytes for the same body.
//! Therefore a fetch verifies the length and digest of the decoded body. Decoding stops at the
//! first byte past the declared length.

use std::io::{self, Write};

use bytes::Bytes;
use zstd::stream::write as stream;

use crate::{
    Spool,
    chunk_table::{COORDINATES_LEVEL, ChunkTable, ChunkTableCheck, parameters_of, write_object},
    limits,
};

/// Encoding of the stored bytes of a body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Encoding {
    /// Uncompressed.
    #[default]
    Identity,
    /// Compressed with Zstandard.
    Zstd,
}

impl Encoding {
    /// Returns the name of the encoding in an envelope.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Zstd => "zstd",
        }
    }

    /// Returns the encoding with this name, or `None` if the name is unknown.
    pub fn of_name(name: &str) -> Option<Self> {
        [Self::Identity, Self::Zstd]
            .into_iter()
            .find(|encoding| encoding.name() == name)
    }
}

/// Allowed compression levels: 1 is the fastest, 19 produces the smallest output.
pub const LEVELS: std::ops::RangeInclusive<i32> = 1..=19;

/// Default compression level of Zstandard, for any content.
pub const LEVEL: i32 = 3;

/// Maximum window of a decoder, as a power of two (2^23 bytes, 8 MiB). No level of [`LEVELS`] needs
/// more.
const WINDOW_LOG: u32 = 23;

/// Maximum window memory of a decoder, in bytes.
pub const DECODER_BYTES: u64 = 1 << WINDOW_LOG;

/// Compresses bytes in memory, or into a file if `bytes` is long enough for the spool.
///
/// # Errors
/// Returns an error if the file cannot be written or the level is neither 0 nor in [`LEVELS`].
pub fn compress(bytes: &[u8], level: i32, spool: &Spool) -> io::Result<Bytes> {
    check_level(level)?;
    if spool.takes(bytes.len() as u64) {
        return compress_into(spool.begin()?, bytes, level)?.finish();
    }
    compress_into(Vec::new(), bytes, level).map(Bytes::from)
}

/// Compresses a body like [`compress`], with its chunk table. Returns the check for the envelope.
///
/// # Errors
/// Returns the errors of [`compress`].
pub fn compress_in_chunks(
    bytes: &[u8],
    table: &ChunkTable,
    level: i32,
    spool: &Spool,
) -> io::Result<(Bytes, ChunkTableCheck)> {
    check_level(level)?;
    if spool.takes(bytes.len() as u64) {
        let mut file = spool.begin()?;
        let check = write_object(&mut file, bytes, table, level)?;
        return Ok((file.finish()?, check));
    }
    let mut object = Vec::new();
    let check = write_object(&mut object, bytes, table, level)?;
    Ok((object.into(), check))
}

fn check_level(level: i32) -> io::Result<()> {
    if LEVELS.contains(&level) || level == COORDINATES_LEVEL {
        return Ok(());
    }
    let min_level = LEVELS.start();
    let max_level = LEVELS.end();
    let problem =
        message!("cannot compress body: level {level} is not between {min_level} and {max_level}");
    Err(io::Error::new(io::ErrorKind::InvalidInput, problem))
}

fn compress_into<W: Write>(out: W, bytes: &[u8], level: i32) -> io::Result<W> {
    let mut encoder = stream::Encoder::new(out, level)?;
    for parameter in parameters_of(level) {
        encoder.set_parameter(*parameter)?;
    }
    encoder.set_pledged_src_size(Some(bytes.len() as u64))?;
    bytes
        .chunks(limits::PART_BYTES)
        .try_for_each(|piece| encoder.write_all(piece))?;
    encoder.finish()
}

/// Zstandard decoder that writes the decoded body to `W`. `W` returns an error to stop a body that
/// is too long.
pub struct BodyDecoder<W: Write>(stream::Decoder<'static, W>);

impl<W: Write> BodyDecoder<W> {
    /// Creates a decoder that writes to `out`.
    ///
    /// # Errors
    /// Returns an error if the decoder cannot allocate memory.
    pub fn new(out: W) -> io::Result<Self> {
        let mut decoder = stream::Decoder::new(out)?;
        decoder.window_log_max(WINDOW_LOG)?;
        Ok(Self(decoder))
    }

    /// Decodes the next piece.
    ///
    /// # Errors
    /// Returns an error if the input is not valid Zstandard or the output returns an error.
    pub fn take(&mut self, piece: &[u8]) -> io::Result<()> {
        self.0.write_all(piece)
    }

    /// Returns the output. It is complete only after [`BodyDecoder::end`].
    pub fn out(&mut self) -> &mut W {
        self.0.get_mut()
    }

    /// Writes the remaining decoded bytes and returns the output.
    ///
    /// A truncated input is not an error here. It produces a truncated output.
    pub fn end(mut self) -> (W, io::Result<()>) {
        let flushed = self.0.flush();
        (self.0.into_inner(), flushed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(encoded: &[u8]) -> io::Result<Vec<u8>> {
        let mut decoder = BodyDecoder::new(Vec::new())?;
        encoded
            .chunks(7)
            .try_for_each(|piece| decoder.take(piece))?;
        let (text, ended) = decoder.end();
        ended.map(|()| text)
    }

    #[test]
    fn what_is_compressed_comes_back_in_memory_and_through_a_file() {
        let text = br#"{"type":"Point","coordinates":[8.5,47.4]}"#.repeat(5_000);
        for from_bytes in [1, u64::MAX] {
            let spool = Spool {
                from_bytes,
                ..Spool::default()
            };
            let encoded = compress(&text, LEVEL, &spool).unwrap();
            assert!(encoded.len() < text.len() / 10);
            assert_eq!(decoded(&encoded).unwrap(), text);
            assert!(
                decoded(&encoded[..encoded.len() / 2]).map_or(true, |part| part.len() < text.len())
            );
            assert!(compress(&text, 20, &spool).is_err());
        }
        assert!(decoded(&text).is_err());
    }

    #[test]
    fn a_window_that_takes_too_much_memory_is_refused() {
        // Frame header with a window of 2^27 bytes (RFC 8878, 3.1.1.1.2), then a block that repeats
        // one byte.
        let frame = [
            0x28,
            0xb5,
            0x2f,
            0xfd,
            0x00,
            17 << 3,
            0x43,
            0x3f,
            0x00,
            0x78,
        ];
        assert!(decoded(&frame).is_err());
    }
}
