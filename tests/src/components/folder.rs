//! The temporary folder of a component.
//!
//! `tests/services` compiles this file without Cargo, so it cannot use the crate `tempfile`.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// A new folder among the temporary files. Dropping it removes the folder and its files.
#[derive(Debug)]
pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn create(component: &str) -> io::Result<Self> {
        Self::create_in(&env::temp_dir(), component)
    }

    /// Creates the folder in memory, if `tests/run` has found room there. On a disk, a write of a
    /// server can take most of a second while other tests fill the queue.
    pub(super) fn create_in_memory(component: &str) -> io::Result<Self> {
        let parent = env::var_os("TEST_MEMORY_FOLDER").map_or_else(env::temp_dir, PathBuf::from);
        Self::create_in(&parent, component)
    }

    fn create_in(parent: &Path, component: &str) -> io::Result<Self> {
        let random = RandomState::new().hash_one(component);
        let path = parent.join(format!("geoclaim-{component}-{random:x}"));
        fs::create_dir(&path)?;
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
