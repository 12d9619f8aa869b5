//! Buffer that collects, decodes and verifies the bytes of a body while they arrive.

use std::{
    fs::File,
    io::{self, Write},
};

use bytes::Bytes;

use super::file::{read_file, read_full};
use crate::{
    Body, ClaimCheck, Encoding, Fault, FaultKind, Spool, body::Verifier, digest::Digester,
    encoding::BodyDecoder, spool::SpoolFile,
};

/// Size of one read from a local file, in bytes.
const FILE_CHUNK: usize = 1 << 20;

/// Storage for the fetched bytes.
#[derive(Clone, Copy, Debug)]
pub enum BodyDestination<'a> {
    /// Keep the body in memory. The caller must have reserved the memory.
    Memory,
    /// Keep the body in a file.
    File(&'a Spool),
    /// Verify the body without keeping it.
    Nothing,
}

/// Body that is being fetched.
pub(super) struct BodyBuffer(BufferForm);

enum BufferForm {
    Plain(Target),
    Zstd {
        decoder: Box<BodyDecoder<Target>>,
        /// Hashes the compressed bytes, to explain a failure.
        stored_digester: Option<Digester>,
        claim: ClaimCheck,
    },
}

/// Output for the uncompressed bytes of the body.
struct Target {
    verifier: Verifier,
    storage: BufferStorage,
    /// Fault that stopped the decoder. [`io::Error`] cannot carry it.
    fault: Option<Fault>,
}

#[derive(Debug)]
enum BufferStorage {
    Memory(Vec<u8>),
    File(SpoolFile),
    Nothing,
}

impl BodyBuffer {
    /// Creates a buffer. The caller must have checked the declared length against its limit.
    /// `stored_digester` gets the compressed bytes, to explain a failure.
    pub(super) fn new(
        claim: ClaimCheck,
        destination: BodyDestination<'_>,
        stored_digester: Option<Digester>,
    ) -> Result<Self, Fault> {
        let storage = match destination {
            // A small compressed object can declare a huge length, so do not allocate it in
            // advance.
            BodyDestination::Memory if claim.encoded.is_some() => BufferStorage::Memory(Vec::new()),
            BodyDestination::Memory => BufferStorage::Memory(Vec::with_capacity(
                usize::try_from(claim.length).unwrap_or(0),
            )),
            BodyDestination::File(spool) => {
                BufferStorage::File(spool.begin().map_err(|error| unavailable(&error))?)
            }
            BodyDestination::Nothing => BufferStorage::Nothing,
        };

        let target = Target {
            verifier: Verifier::new(claim),
            storage,
            fault: None,
        };
        Ok(Self(match claim.encoding() {
            Encoding::Identity => BufferForm::Plain(target),
            Encoding::Zstd => {
                let decoder =
                    Box::new(BodyDecoder::new(target).map_err(|error| unavailable(&error))?);
                BufferForm::Zstd {
                    decoder,
                    stored_digester,
                    claim,
                }
            }
        }))
    }

    /// Adds the next piece of the stored bytes.
    ///
    /// # Errors
    /// [`FaultKind::Lengthened`] or [`FaultKind::Corrupt`] if the body is damaged.
    /// [`FaultKind::Unavailable`] if it cannot be written to the file, for example on a full disk.
    pub(super) fn take(&mut self, piece: &[u8]) -> Result<(), Fault> {
        match &mut self.0 {
            BufferForm::Plain(target) => target.take(piece),
            BufferForm::Zstd {
                decoder,
                stored_digester,
                claim,
            } => {
                if let Some(stored_digester) = stored_digester {
                    stored_digester.update(piece);
                }
                decoder
                    .take(piece)
                    .map_err(|error| decoder.out().decoding_fault(claim, &error))
            }
        }
    }

    /// Reads a local file to its end and returns the body as [`BodyBuffer::finish`] does.
    ///
    /// # Errors
    /// Returns the errors of [`BodyBuffer::take`] and [`BodyBuffer::finish`], and
    /// [`FaultKind::Unavailable`] if the file cannot be read.
    pub(super) fn read(mut self, mut file: File, claim: ClaimCheck) -> Result<Option<Body>, Fault> {
        if let BufferForm::Plain(Target {
            verifier,
            storage: BufferStorage::Memory(_),
            ..
        }) = self.0
        {
            return read_file(file, verifier, claim).map(Some);
        }

        let mut chunk = vec![0; FILE_CHUNK];
        loop {
            let read = read_full(&mut file, &mut chunk, claim)?;
            self.take(&chunk[..read])?;
            if read < chunk.len() {
                return self.finish();
            }
        }
    }

    /// Returns the verified body, or `None` if the body is valid and was not kept.
    ///
    /// # Errors
    /// - [`FaultKind::Truncated`] or [`FaultKind::Corrupt`] if the body is damaged.
    /// - [`FaultKind::Mismatch`] if the stored bytes are the declared ones but decode to another
    ///   body.
    /// - [`FaultKind::Unavailable`] if the file of the body cannot be mapped.
    pub(super) fn finish(self) -> Result<Option<Body>, Fault> {
        match self.0 {
            BufferForm::Plain(target) => target.finish(),
            BufferForm::Zstd {
                decoder,
                stored_digester,
                claim,
            } => {
                let (mut target, ended) = decoder.end();
                ended.map_err(|error| target.decoding_fault(&claim, &error))?;

                // The digest of the compressed bytes only explains a failure. It is not required to
                // match, because another compression level produces other bytes for the same body.
                target.finish().map_err(|fault| match claim.encoded {
                    Some(encoded)
                        if fault.kind == FaultKind::Corrupt
                            && stored_digester.map(Digester::finish) == Some(encoded.digest) =>
                    {
                        let detail = message!(
                            "{}; the stored bytes are the declared ones, so the envelope is wrong",
                            fault.message
                        );
                        Fault::new(FaultKind::Mismatch, detail).caused_by(&fault)
                    }
                    _ => fault,
                })
            }
        }
    }
}

impl Target {
    fn take(&mut self, piece: &[u8]) -> Result<(), Fault> {
        self.verifier.update(piece)?;
        match &mut self.storage {
            BufferStorage::Memory(bytes) => bytes.extend_from_slice(piece),
            BufferStorage::File(file) => file.write(piece).map_err(|error| unavailable(&error))?,
            BufferStorage::Nothing => {}
        }
        Ok(())
    }

    /// Returns the fault behind an error of the decoder: that of this target if it has refused a
    /// piece, and otherwise that of a corrupt body.
    fn decoding_fault(&mut self, claim: &ClaimCheck, error: &io::Error) -> Fault {
        self.fault.take().unwrap_or_else(|| {
            let detail = message!("cannot decode {}: {error}", claim.key());
            Fault::new(FaultKind::Corrupt, detail)
        })
    }

    fn finish(self) -> Result<Option<Body>, Fault> {
        let bytes = match self.storage {
            BufferStorage::Memory(bytes) => Bytes::from(bytes),
            BufferStorage::File(file) => file.finish().map_err(|error| unavailable(&error))?,
            BufferStorage::Nothing => return self.verifier.check().map(|()| None),
        };
        self.verifier.finish(bytes).map(Some)
    }
}

/// Output of the decoder.
impl Write for Target {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        match self.take(piece) {
            Ok(()) => Ok(piece.len()),
            Err(fault) => {
                self.fault = Some(fault);
                Err(io::ErrorKind::InvalidData.into())
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn unavailable(error: &io::Error) -> Fault {
    Fault::unavailable(error.to_string()).caused_by(error)
}
