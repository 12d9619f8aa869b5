//! Files and locks.

use std::{
    fs::{self, File, Metadata},
    io,
    os::windows::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Component, Path, Prefix},
};

use windows_sys::Win32::Storage::FileSystem::{FILE_FLAG_DELETE_ON_CLOSE, GetDriveTypeW};

use crate::{
    clock::Stopwatch,
    platform::{BRIEF_USE, PAUSE, lock_beside},
};

/// Codes of `winerror.h`.
const ACCESS_DENIED: i32 = 5;
const SHARING_VIOLATION: i32 = 32;
const LOCK_VIOLATION: i32 = 33;
const PIPE_NOT_CONNECTED: i32 = 233;

/// Result of `GetDriveTypeW` for a mapped share.
const DRIVE_REMOTE: u32 = 4;

/// Name of the file that is always empty.
pub const NULL_DEVICE: &str = "NUL";

/// Runs `read` on a file.
///
/// # Errors
/// Returns an error if the file cannot be opened, and those of `read`.
pub fn peek<T>(path: &Path, read: impl FnOnce(&File) -> io::Result<T>) -> io::Result<T> {
    read(&File::open(path)?)
}

/// Fills `bytes` from an offset of a file, and moves its position.
///
/// # Errors
/// Returns an error if the file ends before, or cannot be read.
pub fn read_at(file: &File, bytes: &mut [u8], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while done < bytes.len() {
        match file.seek_read(&mut bytes[done..], offset + done as u64)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => done += count,
        }
    }
    Ok(())
}

/// Writes all `bytes` at an offset of a file, and moves its position.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while done < bytes.len() {
        match file.seek_write(&bytes[done..], offset + done as u64)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            count => done += count,
        }
    }
    Ok(())
}

/// Returns the number of a file in its file system; `None` if the file does not exist.
pub fn file_number(path: &Path) -> Option<u64> {
    // A handle without any access conflicts with no other.
    let file = File::options().access_mode(0).open(path).ok()?;
    Some(winapi_util::file::information(&file).ok()?.file_index())
}

/// Returns `true`: a copied file keeps the time of its source, so no time tells when a file was replaced.
pub fn may_be_newer(_: &Metadata, _: &Metadata) -> bool {
    true
}

/// Does nothing, because Windows cannot sync a folder.
///
/// # Errors
/// Returns none.
pub fn sync_name(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Returns whether an error can mean that another program has the file open.
pub fn is_in_use(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(ACCESS_DENIED | SHARING_VIOLATION | LOCK_VIOLATION)
    )
}

/// Returns whether a write has failed because the reader has closed the pipe.
pub fn is_closed_pipe(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe || error.raw_os_error() == Some(PIPE_NOT_CONNECTED)
}

/// Returns why the system cannot have a file with this name, if it cannot. Knows only names of letters, digits and `._-`.
pub fn name_flaw(name: &str) -> Option<&'static str> {
    let stem = name
        .split('.')
        .next()
        .unwrap_or_default()
        .to_ascii_uppercase();
    let is_port = matches!(
        stem.as_bytes(),
        [b'C', b'O', b'M', b'0'..=b'9'] | [b'L', b'P', b'T', b'0'..=b'9']
    );
    if is_port || ["CON", "PRN", "AUX", "NUL"].contains(&&*stem) {
        return Some("Windows keeps that name for a device");
    }
    name.ends_with('.')
        .then_some("Windows drops a dot at the end of a name")
}

/// Returns `true`, as libpq assumes for a file in the profile of the user.
pub fn is_private(_: &Metadata) -> bool {
    true
}

/// Returns a builder of temporary files that get the permissions of any new file.
pub fn drafts() -> tempfile::Builder<'static, 'static> {
    tempfile::Builder::new()
}

/// Returns `None`, because the standard library cannot ask for the free space on a disk.
pub fn free_bytes(_: &Path) -> Option<u64> {
    None
}

/// Returns a name for the network share that a file or a directory lies on, if any.
pub fn network_of(path: &Path) -> Option<&'static str> {
    // The second one follows links.
    let spellings = [std::path::absolute(path), fs::canonicalize(path)];
    spellings
        .iter()
        .flatten()
        .any(|path| is_remote(path))
        .then_some("a network share")
}

#[allow(
    unsafe_code,
    reason = "the standard library cannot ask for the kind of a drive"
)]
fn is_remote(path: &Path) -> bool {
    let Some(Component::Prefix(prefix)) = path.components().next() else {
        return false;
    };
    match prefix.kind() {
        Prefix::UNC(..) | Prefix::VerbatimUNC(..) => true,
        Prefix::Disk(letter) | Prefix::VerbatimDisk(letter) => {
            let root = [letter, b':', b'\\', 0].map(u16::from);
            // SAFETY: the name ends with NUL, and outlives the call.
            unsafe { GetDriveTypeW(root.as_ptr()) == DRIVE_REMOTE }
        }
        _ => false,
    }
}

/// Does nothing, because there are no forks.
pub(crate) fn note_lock(_: &File) {}

pub(crate) fn forget_lock(_: &File) {}

/// Lock that stands for a file or a directory, among all processes. It keeps no one from reading or writing.
///
/// Windows enforces locks, so it is a file of its own that no one else may open. The system deletes that, also after a kill.
#[derive(Debug)]
pub struct PathLock {
    _file: File,
}

impl PathLock {
    /// Waits for the lock. Returns `None` if its last holder has renamed or removed the path.
    ///
    /// # Errors
    /// Returns an error if nothing can be locked.
    pub fn wait(path: &Path) -> io::Result<Option<Self>> {
        let mut options = File::options();
        options.create(true).truncate(false).write(true);
        // An open file that is not shared is the lock. Windows deletes it when it is closed.
        options
            .share_mode(0)
            .custom_flags(FILE_FLAG_DELETE_ON_CLOSE);
        let lock_path = lock_beside(path);
        let mut last_held = Stopwatch::start();

        loop {
            match options.open(&lock_path) {
                Ok(file) => return Ok(path.exists().then_some(Self { _file: file })),
                Err(error) if error.raw_os_error() == Some(SHARING_VIOLATION) => {
                    last_held = Stopwatch::start()
                }
                // Windows also denies access while it deletes the file.
                Err(error) if is_in_use(&error) && last_held.elapsed() < BRIEF_USE => {}
                Err(error) => return Err(error),
            }
            std::thread::sleep(PAUSE);
        }
    }
}

/// Does nothing, because large pages need a privilege.
pub(crate) fn prefer_huge_pages(_: &memmap2::MmapMut) {}
