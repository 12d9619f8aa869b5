//! Temporary file that stays in memory while it is small.

use std::{
    fs::File,
    io,
    sync::atomic::{AtomicUsize, Ordering},
};

use crate::Spool;
use crate::platform;

/// Size up to which no file is created, in bytes.
const SMALL_BYTES: usize = 4 << 20;

/// Size of the writes after that, in bytes.
const WRITE_BYTES: usize = 256 << 10;

/// Total size of the small files of the process above which each moves to disk earlier, in bytes. A
/// job has some for each table.
const ALL_SMALL_BYTES: usize = 64 << 20;

static ALL_SMALL: AtomicUsize = AtomicUsize::new(0);

/// The bytes that one file adds to [`ALL_SMALL`].
#[derive(Debug, Default)]
struct MemoryReservation(usize);

impl MemoryReservation {
    /// Adds bytes. Returns whether they may stay in memory.
    fn grow(&mut self, bytes: usize) -> bool {
        self.0 += bytes;
        let total_bytes = ALL_SMALL.fetch_add(bytes, Ordering::Relaxed) + bytes;
        self.0 <= WRITE_BYTES || (self.0 <= SMALL_BYTES && total_bytes <= ALL_SMALL_BYTES)
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        ALL_SMALL.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// Bytes in the directory of a [`Spool`]. The file has no name, and ends with its process.
#[derive(Debug, Default)]
pub struct ScratchFile {
    pub(super) spool: Spool,
    file: Option<File>,
    /// Length of the file.
    written: u64,
    /// The bytes after these.
    tail: Vec<u8>,
    reservation: MemoryReservation,
}

impl ScratchFile {
    /// Creates an empty file.
    pub fn new(spool: &Spool) -> Self {
        Self {
            spool: spool.clone(),
            ..Self::default()
        }
    }

    /// Returns the offset after the last byte.
    pub fn end(&self) -> u64 {
        self.written + self.tail.len() as u64
    }

    /// Adds bytes at the end.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        // The bytes stay in memory as long as the memory budget allows it.
        if self.file.is_none() && !self.reservation.grow(bytes.len()) {
            self.reservation = MemoryReservation::default();
            let file = tempfile::tempfile_in(&self.spool.directory)
                .map_err(|error| self.with_advice(&error))?;
            self.file = Some(file);
        }

        let file = match &self.file {
            Some(file) if self.tail.len() + bytes.len() >= WRITE_BYTES => file,
            _ => {
                self.tail.extend_from_slice(bytes);
                return Ok(());
            }
        };

        // The new bytes are not copied into the tail first.
        platform::write_at(file, &self.tail, self.written)
            .and_then(|()| platform::write_at(file, bytes, self.end()))
            .map_err(|error| self.with_advice(&error))?;
        self.written = self.end() + bytes.len() as u64;
        self.tail.clear();
        self.tail.shrink_to(2 * WRITE_BYTES);
        Ok(())
    }

    /// Adds numbers at the end.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn append_numbers<const N: usize>(&mut self, numbers: [u64; N]) -> io::Result<()> {
        self.append(numbers.map(u64::to_le_bytes).as_flattened())
    }

    /// Fills a buffer with the bytes at an offset.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    ///
    /// # Panics
    /// Panics if the bytes are beyond the end.
    pub fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let (in_file, tail_start) = self.divide(offset, buffer.len());
        let (file_part, tail_part) = buffer.split_at_mut(in_file);
        tail_part.copy_from_slice(&self.tail[tail_start..tail_start + tail_part.len()]);
        if let Some(file) = &self.file {
            platform::read_at(file, file_part, offset).map_err(|error| self.with_advice(&error))?;
        }
        Ok(())
    }

    /// Replaces the bytes at an offset.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    ///
    /// # Panics
    /// Panics if the bytes are beyond the end.
    pub fn replace(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (in_file, tail_start) = self.divide(offset, bytes.len());
        let (file_part, tail_part) = bytes.split_at(in_file);
        self.tail[tail_start..tail_start + tail_part.len()].copy_from_slice(tail_part);
        if let Some(file) = &self.file {
            platform::write_at(file, file_part, offset)
                .map_err(|error| self.with_advice(&error))?;
        }
        Ok(())
    }

    fn with_advice(&self, error: &io::Error) -> io::Error {
        let advice = if self.spool.directory == Spool::default().directory {
            "set TMPDIR to a writable directory with enough space"
        } else {
            "free some space, or name another directory"
        };
        let directory = self.spool.directory.display();
        let detail =
            message!("cannot use a temporary file in {directory}: {error}; hint: {advice}");
        io::Error::new(error.kind(), detail)
    }

    /// Returns how many bytes of a range are in the file, and where the others begin in the tail.
    fn divide(&self, offset: u64, length: usize) -> (usize, usize) {
        let in_file = self.written.saturating_sub(offset).min(length as u64);
        let tail_start = offset.saturating_sub(self.written);
        (in_file as usize, tail_start as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_can_lie_in_the_file_and_in_memory() {
        let mut scratch = ScratchFile::default();
        scratch.append(&vec![1; SMALL_BYTES + 1]).unwrap();
        scratch.append(&[2; 3]).unwrap();
        assert!(scratch.file.is_some() && scratch.tail.len() == 3);
        scratch.replace(scratch.end() - 4, &[7, 8]).unwrap();
        let mut last = [0; 5];
        scratch.read(scratch.end() - 5, &mut last).unwrap();
        assert_eq!(last, [1, 7, 8, 2, 2]);
    }
}
