//! Window over the input: the bytes that have been read but not yet taken, and their location.

use std::io;

use bytes::Bytes;
use geoclaim_common::{Spool, ToMessage};

use super::{
    ReadProblem, SourceLocation,
    brackets::BracketCounter,
    buffer::{Buffer, SpoolError},
};

#[derive(Debug)]
pub(super) struct Window<R> {
    source: R,
    buffer: Buffer,
    ended: bool,
    max_body_bytes: usize,
    offset: u64,
    /// Offset behind the last feature.
    feature_end: u64,
    line: u64,
    column: u64,
}

impl<R: io::Read> Window<R> {
    pub(super) fn new(source: R, max_body_bytes: usize, spool: Spool) -> Self {
        Self {
            source,
            buffer: Buffer::new(spool),
            ended: false,
            max_body_bytes,
            offset: 0,
            feature_end: 0,
            line: 1,
            column: 1,
        }
    }

    /// Returns the location of the next byte. Its feature index is 0; the caller sets it.
    pub(super) fn place(&self) -> SourceLocation {
        SourceLocation {
            index: 0,
            offset: self.offset,
            line: self.line,
            column: self.column,
        }
    }

    pub(super) fn problem(&self, problem: impl ToMessage) -> ReadProblem {
        ReadProblem::new(self.place(), problem)
    }

    /// Creates a problem that is located `ahead` bytes after the next byte.
    pub(super) fn problem_at(&self, ahead: usize, problem: impl ToMessage) -> ReadProblem {
        let passed = &self.available()[..ahead.min(self.available().len())];
        ReadProblem::new(location_after(self.place(), passed), problem)
    }

    pub(super) fn available(&self) -> &[u8] {
        self.buffer.bytes()
    }

    pub(super) fn max_body_bytes(&self) -> usize {
        self.max_body_bytes
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// Returns the byte that is `ahead` bytes after the next one, or `None` after the end of the
    /// input.
    pub(super) fn peek(&mut self, ahead: usize) -> Result<Option<u8>, ReadProblem> {
        while self.available().len() <= ahead {
            if !self.fill()? {
                return Ok(None);
            }
        }
        Ok(self.available().get(ahead).copied())
    }

    /// Skips `count` bytes, which must be available.
    pub(super) fn advance(&mut self, count: usize) {
        self.update_location(count);
        self.buffer.drop_front(count);
    }

    fn update_location(&mut self, count: usize) {
        let place = location_after(self.place(), &self.available()[..count]);
        self.offset = place.offset;
        self.line = place.line;
        self.column = place.column;
    }

    /// Notes that the bytes so far have given a feature, or a problem in its place.
    pub(super) fn mark_feature_end(&mut self) {
        self.feature_end = self.offset;
    }

    /// Reads more bytes. Returns `false` at the end of the source.
    ///
    /// After an error, the input ends: a further read could leave out the bytes between.
    pub(super) fn fill(&mut self) -> Result<bool, ReadProblem> {
        if self.ended {
            return Ok(false);
        }

        let max_bytes = self.max_body_bytes as u64;
        // Endless input without a feature, as from a compression bomb, must end in an error.
        let filled = if self.offset - self.feature_end > super::max_gap_bytes(max_bytes) {
            Err(io::Error::other(super::without_feature(max_bytes)))
        } else {
            self.buffer.fill(&mut self.source)
        };

        match filled {
            Ok(read) => {
                self.ended = read == 0;
                Ok(read > 0)
            }
            Err(error) => {
                self.ended = true;
                self.buffer.drop_front(self.buffer.bytes().len());
                // Errors of the operating system have a code. The others come from a damaged archive.
                let of_spool = error
                    .get_ref()
                    .and_then(|inner| inner.downcast_ref::<SpoolError>());
                let cause = of_spool.map_or(&error, |inner| &inner.0);
                Err(ReadProblem {
                    is_failure: of_spool.is_some() || error.raw_os_error().is_some(),
                    ..self.problem(message!("cannot read the source: {cause}"))
                })
            }
        }
    }

    /// Reads until twice as many bytes are available. Returns `false` if the source had no more
    /// bytes.
    pub(super) fn fill_to_double(&mut self) -> Result<bool, ReadProblem> {
        let before = self.available().len();
        while self.available().len() < 2 * before.max(1) {
            if !self.fill()? {
                break;
            }
        }
        Ok(self.available().len() > before)
    }

    /// Returns the length of the byte order mark at the current location: 3, or 0 without a mark.
    pub(super) fn byte_order_mark(&mut self) -> Result<usize, ReadProblem> {
        self.peek(2)?;
        Ok(if self.available().starts_with(b"\xef\xbb\xbf") {
            3
        } else {
            0
        })
    }

    /// Skips white space. Returns the next byte, and whether a line has ended before it.
    pub(super) fn skip_space(&mut self) -> Result<(Option<u8>, bool), ReadProblem> {
        let line = self.line;
        while self.peek(0)?.is_some_and(is_space) {
            self.advance(
                self.available()
                    .iter()
                    .take_while(|byte| is_space(**byte))
                    .count(),
            );
        }
        Ok((self.peek(0)?, self.line > line))
    }

    /// Takes `count` bytes, which must be available.
    pub(super) fn take(&mut self, count: usize) -> Bytes {
        self.update_location(count);
        self.buffer.take_front(count)
    }

    /// Finds the end of the object or array that begins `ahead` bytes after the next byte. Returns the
    /// number of bytes up to that end, including `ahead`.
    ///
    /// Skips an object that is too large and returns a problem. The object is not kept in memory.
    pub(super) fn object_length(&mut self, ahead: usize) -> Result<usize, ReadProblem> {
        let mut brackets = BracketCounter::of(self.available()[ahead]);
        let mut scanned = ahead;
        loop {
            if let Some(end) = brackets.advance(&self.available()[scanned..]) {
                let length = scanned + end;
                if length > self.max_body_bytes {
                    let problem = self.too_large();
                    self.advance(length);
                    return Err(problem);
                }
                return Ok(length);
            }

            scanned = self.available().len();
            if scanned > self.max_body_bytes {
                let problem = self.too_large();
                self.skip_rest(brackets)?;
                return Err(problem);
            }
            if !self.fill()? {
                return Err(self.problem("incomplete object: missing closing '}'"));
            }
        }
    }

    /// Skips the rest of a value without keeping it. `brackets` must have processed all available
    /// bytes.
    fn skip_rest(&mut self, mut brackets: BracketCounter) -> Result<(), ReadProblem> {
        loop {
            self.advance(self.available().len());
            if !self.fill()? {
                return Err(self.problem("incomplete object: missing closing '}'"));
            }
            if let Some(end) = brackets.advance(self.available()) {
                self.advance(end);
                return Ok(());
            }
        }
    }

    /// Takes all bytes up to and including `stop`, or up to the end of the input. If there are too
    /// many, skips them and returns a problem.
    pub(super) fn take_until(&mut self, stop: Option<u8>) -> Result<Bytes, ReadProblem> {
        let length = self.length_through(stop)?;
        Ok(self.take(length))
    }

    /// Takes all bytes before `stop`, or up to the end of the input. `stop` itself is not taken.
    pub(super) fn take_before(&mut self, stop: u8) -> Result<Bytes, ReadProblem> {
        let length = self.length_through(Some(stop))?;
        let has_stop = self.available()[..length].last() == Some(&stop);
        Ok(self.take(length - usize::from(has_stop)))
    }

    /// Returns the number of bytes up to and including `stop`, or up to the end of the input. If they
    /// exceed the maximum size of a body while it reads, skips them and returns a problem.
    fn length_through(&mut self, stop: Option<u8>) -> Result<usize, ReadProblem> {
        let mut scanned = 0;
        let mut too_large = None;
        loop {
            if let Some(stop) = stop
                && let Some(index) = memchr::memchr(stop, &self.available()[scanned..])
            {
                return match too_large {
                    None => Ok(scanned + index + 1),
                    Some(problem) => {
                        // The `stop` byte stays, so the caller goes on as after any other text.
                        self.advance(scanned + index);
                        Err(problem)
                    }
                };
            }

            scanned = self.available().len();
            if scanned > self.max_body_bytes {
                too_large.get_or_insert_with(|| self.too_large());
                self.advance(scanned);
                scanned = 0;
            }
            if !self.fill()? {
                return too_large.map_or(Ok(scanned), Err);
            }
        }
    }

    fn too_large(&self) -> ReadProblem {
        self.problem(super::too_large(self.max_body_bytes as u64))
    }
}

/// Returns whether a byte is white space in JSON.
pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

/// Returns the location after the bytes `passed`, which begin at `from`.
fn location_after(from: SourceLocation, passed: &[u8]) -> SourceLocation {
    let newlines = memchr::memchr_iter(b'\n', passed).count() as u64;
    let column = match memchr::memrchr(b'\n', passed) {
        Some(last) => (passed.len() - last) as u64,
        None => from.column + passed.len() as u64,
    };
    SourceLocation {
        index: from.index,
        offset: from.offset + passed.len() as u64,
        line: from.line + newlines,
        column,
    }
}
