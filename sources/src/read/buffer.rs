//! Buffer for input that has been read but not yet taken. Large contents are moved to a file.

use std::{io, ops::Range};

use bytes::Bytes;
use geoclaim_common::spool::{MappedFile, Spool, SpoolFile};

/// Maximum number of bytes per read.
const CHUNK: usize = 256 << 10;

/// Maximum number of bytes per read into a file. It is larger because the file is mapped again
/// after each read.
const SPOOLED_CHUNK: usize = 2 << 20;

/// Minimum length of a body that takes over the buffer's memory. A shorter body is copied.
const TAKE_OVER: usize = 1 << 20;

/// Error of a temporary file. Other errors come from the source.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct SpoolError(pub(super) io::Error);

impl SpoolError {
    fn wrap(error: io::Error) -> io::Error {
        io::Error::new(error.kind(), Self(error))
    }
}

/// Buffered bytes that have moved to a temporary file.
#[derive(Debug)]
struct SpooledBytes {
    file: SpoolFile,
    mapped: MappedFile,
    /// Offset of the first byte that has not been taken.
    start: usize,
}

#[derive(Debug)]
pub(super) struct Buffer {
    spool: Spool,
    /// Initialised memory. The buffered bytes are those in the range `filled`.
    memory: Vec<u8>,
    filled: Range<usize>,
    /// `None` while the bytes are in `memory`.
    file: Option<SpooledBytes>,
}

impl Buffer {
    pub(super) fn new(spool: Spool) -> Self {
        Self {
            spool,
            memory: Vec::new(),
            filled: 0..0,
            file: None,
        }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match &self.file {
            Some(SpooledBytes { mapped, start, .. }) => &mapped.as_ref()[*start..],
            None => &self.memory[self.filled.clone()],
        }
    }

    /// Returns the allocated memory, in bytes.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.memory.capacity()
    }

    /// Reads more bytes, into a temporary file once the buffer is too large for memory. Returns their
    /// number, which is 0 at the end of the source. An error can be a [`SpoolError`].
    pub(super) fn fill(&mut self, source: &mut impl io::Read) -> io::Result<usize> {
        if self.file.is_none() && self.spool.takes(self.filled.len() as u64) {
            let mut file = self.spool.begin().map_err(SpoolError::wrap)?;
            file.write(self.bytes()).map_err(SpoolError::wrap)?;
            self.file = Some(SpooledBytes {
                file,
                mapped: MappedFile::default(),
                start: 0,
            });
            self.memory = Vec::new();
            self.filled = 0..0;
        }

        match &mut self.file {
            None => {
                self.make_room();
                let read = read_some(source, &mut self.memory[self.filled.end..])?;
                self.filled.end += read;
                Ok(read)
            }
            Some(SpooledBytes { file, mapped, .. }) => {
                self.memory.resize(SPOOLED_CHUNK, 0);
                let read = read_some(source, &mut self.memory)?;
                file.write(&self.memory[..read]).map_err(SpoolError::wrap)?;
                *mapped = file.map().map_err(SpoolError::wrap)?;
                Ok(read)
            }
        }
    }

    /// Makes room for at least half a chunk at the end of the memory. First moves the buffered bytes
    /// to the start, if that frees at least as many bytes as it copies.
    fn make_room(&mut self) {
        if self.filled.start > 0 && self.filled.len() <= self.filled.start {
            self.memory.copy_within(self.filled.clone(), 0);
            self.filled = 0..self.filled.len();
        }
        // Each record of a topic gets a new buffer, which should clear as little memory as possible.
        if self.memory.is_empty() {
            self.memory = vec![0; CHUNK];
        } else if self.memory.len() - self.filled.end < CHUNK / 2 {
            self.memory
                .resize((self.filled.end + CHUNK).next_multiple_of(CHUNK), 0);
        }
    }

    /// Drops the first `count` bytes.
    pub(super) fn drop_front(&mut self, count: usize) {
        match &mut self.file {
            None => self.filled.start += count,
            Some(SpooledBytes { mapped, start, .. }) => {
                *start += count;
                if *start == mapped.as_ref().len() {
                    self.file = None;
                }
            }
        }
    }

    /// Removes the first `count` bytes and returns them. A large body is not copied: it takes over the
    /// file or the memory, and the bytes after it move to new memory.
    pub(super) fn take_front(&mut self, count: usize) -> Bytes {
        if let Some(SpooledBytes { mapped, start, .. }) = self.file.take() {
            let rest = &mapped.as_ref()[start + count..];
            self.memory = rest.to_vec();
            self.filled = 0..rest.len();
            return Bytes::from_owner(mapped).slice(start..start + count);
        }

        let Range { start, end } = self.filled;
        let taken = start..start + count;
        self.filled.start = taken.end;
        if count < TAKE_OVER {
            return Bytes::copy_from_slice(&self.memory[taken]);
        }

        let rest = self.memory[taken.end..end].to_vec();
        self.filled = 0..rest.len();
        let mut memory = std::mem::replace(&mut self.memory, rest);
        memory.truncate(taken.end);
        Bytes::from(memory).slice(taken)
    }
}

fn read_some(source: &mut impl io::Read, memory: &mut [u8]) -> io::Result<usize> {
    loop {
        match source.read(memory) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            other => return other,
        }
    }
}
