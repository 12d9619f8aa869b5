//! Local directory: one file for each topic, and a store.

use std::path::{Path, PathBuf};

use geoclaim_common::{Fault, stream::FileTopic};

/// Directory that replaces Kafka and the store.
#[derive(Clone, Debug)]
pub struct LocalDirectory(PathBuf);

impl LocalDirectory {
    /// Names a directory. It need not exist yet.
    pub fn new(path: impl AsRef<Path>) -> Self {
        Self(path.as_ref().to_owned())
    }

    /// Returns the path of the store.
    pub fn store(&self) -> String {
        self.0.join("bodies").to_string_lossy().into_owned()
    }

    /// Opens a topic, and creates it if it does not exist.
    pub fn create(&self, topic: &str) -> Result<FileTopic, Fault> {
        let path = self.file(topic)?;
        std::fs::create_dir_all(&self.0).map_err(|error| {
            Fault::configuration(format!("cannot create {}: {error}", self.0.display()))
        })?;
        FileTopic::create(path)
    }

    /// Opens an existing topic.
    pub fn open(&self, topic: &str) -> Result<FileTopic, Fault> {
        FileTopic::open(self.file(topic)?)
    }

    /// Returns the path of the file of a topic.
    pub(crate) fn file(&self, topic: &str) -> Result<PathBuf, Fault> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        if topic.is_empty() || topic.starts_with('.') || !topic.chars().all(is_allowed) {
            return Err(Fault::configuration(format!(
                "cannot use {topic:?} as the name of a topic; use letters, digits, \".\", \"_\" and \"-\""
            )));
        }
        Ok(self.0.join(format!("{topic}.topic")))
    }
}
