//! Files and locks.

use std::{
    fs::{self, File, Metadata, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _},
    },
    path::{Path, PathBuf},
};

use super::descriptors::Descriptors;
pub use super::descriptors::peek;
use crate::platform::{PAUSE, lock_beside, open_lock};

/// Name of a network file system whose kind is unknown.
const ANY_SHARE: &str = "a network share";

/// Name of the file that is always empty.
pub const NULL_DEVICE: &str = "/dev/null";

/// Fills `bytes` from an offset of a file. On Windows, this moves the position of the file.
///
/// # Errors
/// Returns an error if the file ends before, or cannot be read.
pub fn read_at(file: &File, bytes: &mut [u8], offset: u64) -> io::Result<()> {
    file.read_exact_at(bytes, offset)
}

/// Writes all `bytes` at an offset of a file. On Windows, this moves the position of the file.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

/// Returns the number of a file in its file system; `None` if the file does not exist.
pub fn file_number(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().map(|metadata| metadata.ino())
}

/// Returns whether a file can have been changed or replaced since another one was last written.
pub fn may_be_newer(file: &Metadata, other: &Metadata) -> bool {
    (file.ctime(), file.ctime_nsec()) >= (other.mtime(), other.mtime_nsec())
}

/// Makes the name of a new file outlast a loss of power.
///
/// # Errors
/// Returns an error if its folder cannot be written to the disk.
pub fn sync_name(path: &Path) -> io::Result<()> {
    match File::open(std::path::absolute(path)?.parent().unwrap_or(path))?.sync_all() {
        // Some network shares cannot do that.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOTSUP)) => Ok(()),
        synced => synced,
    }
}

/// Returns whether an error can mean that another program has the file open. Only Windows refuses anything for that.
pub fn is_in_use(_: &io::Error) -> bool {
    false
}

/// Returns whether a write has failed because the reader has closed the pipe.
pub fn is_closed_pipe(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}

/// Returns why the system cannot have a file with this name, if it cannot.
pub fn name_flaw(_: &str) -> Option<&'static str> {
    None
}

/// Returns whether other users have no access to a file, as far as its mode tells.
pub fn is_private(file: &Metadata) -> bool {
    file.permissions().mode() & 0o077 == 0
}

/// Returns a builder of temporary files that get the permissions of any new file.
pub fn drafts() -> tempfile::Builder<'static, 'static> {
    let mut builder = tempfile::Builder::new();
    builder.permissions(Permissions::from_mode(0o666));
    builder
}

/// Returns the free space that the user has on the disk of a folder.
pub fn free_bytes(folder: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    // Some network file systems report no sizes.
    (disk.f_blocks > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Returns the name of the network file system that a file or a directory lies on, if any.
pub fn network_of(path: &Path) -> Option<&'static str> {
    network_name(&rustix::fs::statfs(path).ok()?)
}

/// The numbers are those of `linux/magic.h`.
#[cfg(target_os = "linux")]
fn network_name(file_system: &rustix::fs::StatFs) -> Option<&'static str> {
    match file_system.f_type as u32 {
        0x6969 => Some("NFS"),
        0x517b | 0xff53_4d42 | 0xfe53_4d42 => Some("SMB"),
        0x00c3_6400 => Some("CephFS"),
        0x0102_1997 => Some("9P"),
        0x5346_414f | 0x6b41_4653 => Some("AFS"),
        // The file managers of desktops and sshfs mount shares this way.
        0x6573_5546 => Some("FUSE"),
        _ => None,
    }
}

#[cfg(not(target_os = "linux"))]
fn network_name(file_system: &rustix::fs::StatFs) -> Option<&'static str> {
    (file_system.f_flags as u64 & libc::MNT_LOCAL as u64 == 0).then_some(ANY_SHARE)
}

/// Keeps the lock of a file from forked children, until [`forget_lock`] is called.
pub(crate) fn note_lock(file: &File) {
    Descriptors::lock().locked.push(file.as_raw_fd());
}

pub(crate) fn forget_lock(file: &File) {
    let number = file.as_raw_fd();
    Descriptors::lock()
        .locked
        .retain(|locked| *locked != number);
}

/// Lock that stands for a file or a directory, among all processes. It keeps no one from reading or writing.
#[derive(Debug)]
pub struct PathLock {
    file: File,
    /// The path of the locked file, if that exists only for this lock.
    lock_path: Option<PathBuf>,
}

impl PathLock {
    /// Waits for the lock. Returns `None` if its last holder has renamed or removed the path.
    ///
    /// # Errors
    /// Returns an error if nothing can be locked.
    pub fn wait(path: &Path) -> io::Result<Option<Self>> {
        // On NFS and SMB, a lock on the path itself would stop SQLite, and that of a directory would
        // hold only on this machine.
        if !matches!(network_of(path), Some("NFS" | "SMB" | ANY_SHARE)) {
            return Self::of(File::open(path), path);
        }

        let lock_path = lock_beside(path);
        while path.exists() {
            if let Some(mut lock) = Self::of(open_lock(&lock_path), &lock_path)? {
                lock.lock_path = Some(lock_path);
                return Ok(path.exists().then_some(lock));
            }
            std::thread::sleep(PAUSE);
        }
        Ok(None)
    }

    /// Locks a file. Returns `None` if it no longer has this path then, or if Windows has it open as its lock.
    fn of(file: io::Result<File>, path: &Path) -> io::Result<Option<Self>> {
        use io::ErrorKind::{NotFound, ResourceBusy, StaleNetworkFileHandle};
        match file.and_then(|file| Self::lock_file(file, path)) {
            Err(error)
                if matches!(
                    error.kind(),
                    NotFound | ResourceBusy | StaleNetworkFileHandle
                ) =>
            {
                Ok(None)
            }
            taken => taken,
        }
    }

    fn lock_file(file: File, path: &Path) -> io::Result<Option<Self>> {
        note_lock(&file);
        let lock = Self {
            file,
            lock_path: None,
        };
        lock.file.lock()?;

        // On a network share, only opening the path bypasses the cache of the client.
        let at_path = File::open(path)?.metadata()?;
        let is_same_file = at_path.ino() == lock.file.metadata()?.ino();
        Ok(is_same_file.then_some(lock))
    }
}

impl Drop for PathLock {
    fn drop(&mut self) {
        if let Some(path) = &self.lock_path {
            let _ = fs::remove_file(path);
        }
        let _ = self.file.unlock();
        forget_lock(&self.file);
    }
}

/// Tells the system that a mapping is large, and is read as a whole.
pub(crate) fn prefer_huge_pages(memory: &memmap2::MmapMut) {
    #[cfg(target_os = "linux")]
    let _ = memory.advise(memmap2::Advice::HugePage);
    #[cfg(not(target_os = "linux"))]
    let _ = memory;
}
