//! Reads and verifies a body from a local file.
//!
//! SHA-256 takes most of the time. A body is read in pieces that stay in the cache of the processor
//! until their digest is computed. For a long body, a second thread computes the digest. Its memory
//! consists of huge pages, because the system needs much time to provide many small ones.

use std::{
    fs::File,
    io::{self, Read as _},
    sync::mpsc,
};

use bytes::Bytes;
use memmap2::{MmapMut, MmapOptions};

use crate::{Body, ClaimCheck, Fault, body::Verifier};

/// Length from which on a second thread computes the digest, in bytes.
const LONG_BODY_BYTES: usize = 16 << 20;

/// Size of a piece, in bytes.
const PIECE_BYTES: usize = 256 << 10;

/// Reads a file into memory and verifies it.
pub(super) fn read_file(
    mut file: File,
    mut verifier: Verifier,
    claim: ClaimCheck,
) -> Result<Body, Fault> {
    let length = usize::try_from(claim.length).unwrap_or(usize::MAX);
    let bytes = if length < LONG_BODY_BYTES {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let start = bytes.len();
            let piece = PIECE_BYTES.min(length - start) as u64;
            // Unlike a read into a slice, this does not first fill the memory with zeros.
            let read = (&mut file)
                .take(piece)
                .read_to_end(&mut bytes)
                .map_err(|error| unreadable(claim, &error))?;
            if read == 0 {
                break;
            }
            verifier.update(&bytes[start..])?;
        }
        Bytes::from(bytes)
    } else {
        let mut bytes = huge_pages(length).map_err(|error| {
            Fault::unavailable(message!("cannot reserve {length} bytes of memory: {error}"))
        })?;
        verifier = read_while_hashing(&mut file, &mut bytes, verifier, claim)?;
        Bytes::from_owner(bytes)
    };

    // Detect a file that has grown since its length was checked.
    let mut more = [0];
    let read = read_full(&mut file, &mut more, claim)?;
    verifier.update(&more[..read])?;
    verifier.finish(bytes)
}

fn huge_pages(length: usize) -> io::Result<MmapMut> {
    let memory = MmapOptions::new().len(length).map_anon()?;
    // Without huge pages, the body is only read more slowly.
    crate::platform::prefer_huge_pages(&memory);
    Ok(memory)
}

/// Fills `bytes` from a file, while a second thread computes the digest.
fn read_while_hashing(
    file: &mut File,
    bytes: &mut [u8],
    mut verifier: Verifier,
    claim: ClaimCheck,
) -> Result<Verifier, Fault> {
    // The pieces are parts of one buffer, so it does not matter how many wait.
    let (sender, receiver) = mpsc::channel::<&[u8]>();
    std::thread::scope(|scope| {
        let digesting = scope.spawn(move || {
            for piece in receiver {
                verifier.update(piece)?;
            }
            Ok(verifier)
        });

        let read = bytes.chunks_mut(PIECE_BYTES).try_for_each(|piece| {
            let read = read_full(file, piece, claim)?;
            // The send fails only if the digest thread has ended with a fault, which is returned
            // below.
            let _ = sender.send(&piece[..read]);
            Ok(())
        });
        drop(sender);

        let digested = digesting
            .join()
            .unwrap_or_else(|_| Err(Fault::unavailable("cannot compute digest: thread panicked")));
        read.and(digested)
    })
}

/// Reads until `piece` is full or the file ends. Returns the number of bytes read.
pub(super) fn read_full(
    file: &mut File,
    piece: &mut [u8],
    claim: ClaimCheck,
) -> Result<usize, Fault> {
    let mut filled = 0;
    while filled < piece.len() {
        match file.read(&mut piece[filled..]) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(unreadable(claim, &error)),
        }
    }
    Ok(filled)
}

fn unreadable(claim: ClaimCheck, error: &io::Error) -> Fault {
    Fault::unavailable(message!("cannot read {}: {error}", claim.key()))
}
