//! Lock of a file or directory, among all processes of a machine.

use std::{
    fs::{File, TryLockError},
    io,
};

/// Lock that is released when it is dropped, or when its process ends.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Waits until no other process has the lock, and takes it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be locked.
    pub fn wait(file: File) -> io::Result<Self> {
        file.lock()?;
        Ok(Self(file))
    }

    /// Waits until no other process has the lock alone, and takes a share of it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be locked.
    pub fn wait_shared(file: File) -> io::Result<Self> {
        file.lock_shared()?;
        Ok(Self(file))
    }

    /// Takes the lock.
    ///
    /// # Errors
    /// Returns an error if another process has it, or if the file cannot be locked.
    pub fn try_new(file: File) -> Result<Self, TryLockError> {
        file.try_lock()?;
        Ok(Self(file))
    }
}

/// Unlocks the file explicitly. Closing it is not enough: a child process that is just starting can
/// still hold a copy of the open file.
impl Drop for FileLock {
    fn drop(&mut self) {
        let _ = self.0.unlock();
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
