//! Spool for large bodies: each is kept in a temporary file that is mapped into memory.
//!
//! Code reads a mapped body like bytes in memory. The operating system can free this memory when
//! needed, and read the bytes from the file again. The file has no name, so no other process can
//! change or truncate it. The operating system deletes the file when the body is dropped or the
//! process ends, even if the process is killed.
#![allow(
    unsafe_code,
    reason = "mapping a file is unsafe if others can change the file: see `map`"
)]

mod buffer;

use std::{
    fs::File,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use memmap2::{Mmap, MmapOptions};
use serde::{Deserialize, Serialize};

use crate::{Fault, Setting, limits};

pub use buffer::SpoolBuffer;

/// Settings for temporary files: those of large bodies, and those in which a job sorts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Spool {
    /// Directory of the files. It must be on a disk, because files in a memory file system save no
    /// memory. Default: `TMPDIR`, or else `/var/tmp` if that is writable, or else `/tmp`; on Windows, `TMP`.
    pub directory: PathBuf,
    /// Minimum length of a body that is kept in a file, in bytes. Default: 64 MiB.
    pub from_bytes: u64,
    /// Maximum size of all files together, in bytes. A single body may exceed it if there is no
    /// other file. Default: 4 GiB.
    pub max_bytes: u64,
}

impl Default for Spool {
    fn default() -> Self {
        Self {
            directory: crate::platform::temporary_folder(),
            from_bytes: limits::SPOOL_FROM_BYTES,
            max_bytes: limits::SPOOL_BYTES,
        }
    }
}

impl Spool {
    /// Returns whether a body of this length is kept in a file.
    pub fn takes(&self, length: u64) -> bool {
        length >= self.from_bytes
    }

    /// Creates an empty file.
    ///
    /// # Errors
    /// Returns an error that names the directory if the file cannot be created.
    pub fn begin(&self) -> io::Result<SpoolFile> {
        Ok(SpoolFile {
            file: self.create()?,
            length: 0,
            directory: self.directory.clone(),
        })
    }

    pub(crate) fn create(&self) -> io::Result<File> {
        tempfile::tempfile_in(&self.directory)
            .map_err(|error| naming_directory(&self.directory, &error))
    }

    /// Checks that files can be created in the directory.
    ///
    /// # Errors
    /// [`crate::FaultKind::Configuration`] if that fails.
    pub fn check(&self) -> Result<(), Fault> {
        self.begin()
            .map(drop)
            .map_err(|error| Fault::configuration(error.to_string()).caused_by(&error))
    }
}

fn naming_directory(directory: &Path, error: &io::Error) -> io::Error {
    let text = message!(
        "cannot keep large bodies in directory {}: {error}; hint: name a writable directory on a disk with room",
        directory.display()
    );
    io::Error::new(error.kind(), Setting::SpoolDirectory.after(text))
}

/// Temporary file to which bytes are appended.
#[derive(Debug)]
pub struct SpoolFile {
    file: File,
    length: usize,
    directory: PathBuf,
}

impl SpoolFile {
    /// Appends bytes.
    ///
    /// # Errors
    /// Returns an error that names the directory if the write fails, for example on a full disk.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file
            .write_all(bytes)
            .map_err(|error| naming_directory(&self.directory, &error))?;
        self.length += bytes.len();
        Ok(())
    }

    /// Returns the bytes written so far, as a memory map.
    ///
    /// # Errors
    /// Returns an error if the file cannot be mapped.
    pub fn map(&self) -> io::Result<MappedFile> {
        if self.length == 0 {
            return Ok(MappedFile(None));
        }
        // SAFETY: a map is sound while the mapped part of the file is not changed or truncated. The
        // file has no name, and its handle never leaves this type. This type only appends bytes,
        // and the map ends at the current end of the file.
        let map = unsafe { MmapOptions::new().len(self.length).map(&self.file) };
        map.map(|map| MappedFile(Some(map)))
            .map_err(|error| naming_directory(&self.directory, &error))
    }

    /// Returns all bytes of the file. They stay in the file and are read through a memory map.
    ///
    /// # Errors
    /// Returns an error if the file cannot be mapped.
    pub fn finish(self) -> io::Result<Bytes> {
        self.map().map(Bytes::from_owner)
    }
}

impl io::Write for SpoolFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        SpoolFile::write(self, bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Mapped bytes of a file.
#[derive(Debug, Default)]
pub struct MappedFile(Option<Mmap>);

impl AsRef<[u8]> for MappedFile {
    fn as_ref(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_spooled_is_read_as_it_was_written_and_outlives_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let spool = Spool {
            directory: directory.path().to_owned(),
            ..Spool::default()
        };

        let mut file = spool.begin().unwrap();
        assert_eq!(file.map().unwrap().as_ref(), b"");
        file.write(b"first").unwrap();
        let early = file.map().unwrap();
        file.write(&[7; 10_000]).unwrap();
        assert_eq!(early.as_ref(), b"first");

        let whole = file.finish().unwrap();
        assert_eq!((whole.len(), &whole[..6]), (10_005, &b"first\x07"[..]));
        assert_eq!(
            std::fs::read_dir(directory.path()).unwrap().count(),
            0,
            "the file has no name"
        );
    }

    #[test]
    fn a_directory_that_cannot_be_used_is_named() {
        let spool = Spool {
            directory: "/no/such/directory".into(),
            ..Spool::default()
        };
        let fault = spool.check().unwrap_err();
        assert!(fault.to_string().contains("/no/such/directory"));
    }
}
