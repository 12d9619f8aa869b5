//! Files that a job has downloaded before it needs them.

use std::{collections::HashMap, fmt, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;

/// Verified files, by their digests. Clones share them.
#[derive(Clone, Default)]
pub struct FetchedFiles(Arc<Mutex<HashMap<String, Bytes>>>);

impl FetchedFiles {
    /// Returns the file with this digest, if it is kept.
    pub fn get(&self, digest: &str) -> Option<Bytes> {
        self.0.lock().get(digest).cloned()
    }

    /// Adds a file whose digest is verified.
    pub fn add(&self, digest: String, file: Bytes) {
        self.0.lock().insert(digest, file);
    }

    /// Returns the size of all files.
    pub fn bytes(&self) -> u64 {
        self.0.lock().values().map(|file| file.len() as u64).sum()
    }

    /// Forgets the files whose digests do not pass a test.
    pub fn retain(&self, is_kept: impl Fn(&str) -> bool) {
        self.0.lock().retain(|digest, _| is_kept(digest));
    }
}

impl fmt::Debug for FetchedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} fetched files", self.0.lock().len())
    }
}
