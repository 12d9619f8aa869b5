//! Reads a temporary file from its start to its end.

use std::io;

use bytes::{Buf as _, Bytes};

use super::ScratchFile;
use crate::spool::SpoolBuffer;

/// Size of the pieces in which the file is read, in bytes.
const PIECE_BYTES: u64 = 256 << 10;

/// Reader of a [`ScratchFile`], which needs few system calls for many short parts.
#[derive(Debug)]
pub struct ScratchReader {
    file: ScratchFile,
    /// The rest of the last piece.
    ahead: Bytes,
    /// Offset after that piece.
    position: u64,
}

impl ScratchReader {
    /// Begins at the start of a file.
    pub fn new(file: ScratchFile) -> Self {
        Self {
            file,
            ahead: Bytes::new(),
            position: 0,
        }
    }

    /// Returns whether all bytes were taken.
    pub fn is_at_end(&self) -> bool {
        self.ahead.is_empty() && self.position == self.file.end()
    }

    /// Takes the next bytes. A short part shares the memory of its piece, and one as long as the spool
    /// takes stays in a file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or ends early.
    pub fn take(&mut self, length: u64) -> io::Result<Bytes> {
        let length = length as usize;
        if length <= self.ahead.len() {
            return Ok(self.ahead.split_to(length));
        }

        let mut part = SpoolBuffer::new(self.file.spool.clone(), length);
        while part.position() < length {
            if self.ahead.is_empty() {
                self.read_piece()?;
            }
            let count = self.ahead.len().min(length - part.position());
            part.push(&self.ahead.split_to(count));
        }
        part.finish()
    }

    /// Takes what [`ScratchFile::append_numbers`] has written.
    ///
    /// # Errors
    /// Returns the errors of [`Self::take`].
    pub fn numbers<const N: usize>(&mut self) -> io::Result<[u64; N]> {
        let mut bytes = self.take(8 * N as u64)?;
        Ok(std::array::from_fn(|_| bytes.get_u64_le()))
    }

    fn read_piece(&mut self) -> io::Result<()> {
        if self.is_at_end() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let length = PIECE_BYTES.min(self.file.end() - self.position);
        let mut piece = vec![0; length as usize];
        self.file.read(self.position, &mut piece)?;
        self.position += length;
        self.ahead = piece.into();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_any_length_come_back_across_the_pieces() {
        let mut random = fastrand::Rng::with_seed(1);
        let lengths = [0, 1, 700, 300_000, 0, 5_000_000, 262_136, 9];
        let parts = lengths.map(|length| (0..length).map(|_| random.u8(..)).collect::<Vec<_>>());
        let mut file = ScratchFile::default();
        for part in &parts {
            file.append_numbers([part.len() as u64]).unwrap();
            file.append(part).unwrap();
        }

        let mut reader = ScratchReader::new(file);
        for part in &parts {
            assert!(!reader.is_at_end());
            let [length] = reader.numbers().unwrap();
            assert!(reader.take(length).unwrap() == *part, "{length} bytes");
        }

        assert!(reader.is_at_end());
        let beyond = reader.take(1).unwrap_err();
        assert_eq!(beyond.kind(), io::ErrorKind::UnexpectedEof);
    }
}
