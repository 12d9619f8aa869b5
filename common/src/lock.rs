//! Lock of a file or directory, among all processes of a machine.

use std::{
    fs::{File, TryLockError},
    io,
};

use crate::platform;

/// Lock that is released when it is dropped, or when its process ends. A forked child does not get it.
///
/// Windows keeps others from reading and writing a locked file, so lock only a file that has no content.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    fn take<E>(file: File, lock: impl FnOnce(&File) -> Result<(), E>) -> Result<Self, E> {
        platform::note_lock(&file);
        let file_lock = Self(file);
        lock(&file_lock.0)?;
        Ok(file_lock)
    }

    /// Waits until no other process has an exclusive lock, and takes a shared one.
    ///
    /// # Errors
    /// Returns an error if the file cannot be locked.
    pub fn wait_shared(file: File) -> io::Result<Self> {
        Self::take(file, File::lock_shared)
    }

    /// Takes the lock.
    ///
    /// # Errors
    /// Returns an error if another process has it, or if the file cannot be locked.
    pub fn try_new(file: File) -> Result<Self, TryLockError> {
        Self::take(file, File::try_lock)
    }
}

/// Unlocks the file explicitly. Closing it is not enough: a child process that is just starting can
/// still hold a copy of the open file.
impl Drop for FileLock {
    fn drop(&mut self) {
        let _ = self.0.unlock();
        platform::forget_lock(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_a_starting_process_has_a_copy_of_its_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let open = || File::open(file.path()).unwrap();
        let lock = FileLock::try_new(open()).unwrap();
        let _copy = lock.0.try_clone().unwrap();
        assert!(FileLock::try_new(open()).is_err());
        drop(lock);
        assert!(FileLock::try_new(open()).is_ok());
    }
}
