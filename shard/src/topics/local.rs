//! Local directory: one file for each topic, and a store.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    ops::{ControlFlow, Range},
    path::{Path, PathBuf},
    sync::Arc,
};

use geoclaim_common::{
    Fault, Timestamp, platform,
    stream::{EnvelopeWriter, FileTopic, StoredRecord, TailStart},
};

use super::{
    ReadPositions,
    host::TopicHost,
    log::{LOCAL_PARTITION, LogSpan},
};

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

    /// Returns the names of all topics.
    pub fn topics(&self) -> Result<Vec<String>, Fault> {
        let unreadable = |error| self.fault("read", &error);
        let mut topics = Vec::new();
        for entry in fs::read_dir(&self.0).map_err(unreadable)? {
            let name = entry.map_err(unreadable)?.file_name();
            // Some systems add hidden files with the same ending.
            if let Some(topic) = name.to_string_lossy().strip_suffix(".topic")
                && self.file(topic).is_ok()
            {
                topics.push(topic.to_owned());
            }
        }
        Ok(topics)
    }

    /// Returns whether a URL names the store of this directory.
    pub fn owns(&self, store: &str) -> bool {
        fs::canonicalize(self.store())
            .is_ok_and(|own| fs::canonicalize(store).is_ok_and(|store| store == own))
    }

    /// Opens the file whose lock keeps the cleaning away from publishers. Creates the directory.
    pub(crate) fn lock_file(&self) -> Result<File, Fault> {
        fs::create_dir_all(&self.0).map_err(|error| self.fault("create", &error))?;
        platform::open_lock(&self.0.join("publishers.lock"))
            .map_err(|error| self.fault("lock", &error))
    }

    /// Opens the file whose lock keeps the cleaning away from readers of the snapshots of a topic.
    #[doc(hidden)]
    pub fn reading_file(&self, topic: &str) -> Result<File, Fault> {
        let path = self.file(topic)?.with_extension("reading");
        platform::open_lock(&path).map_err(|error| self.fault("lock", &error))
    }

    /// Returns the error for a failed action on the directory.
    #[doc(hidden)]
    pub fn fault(&self, action: &str, error: &io::Error) -> Fault {
        Fault::configuration(message!("cannot {action} {}: {error}", self.0.display()))
            .caused_by(error)
    }

    /// Opens a topic, and creates it if it does not exist.
    pub fn create(&self, topic: &str) -> Result<FileTopic, Fault> {
        let path = self.file(topic)?;
        fs::create_dir_all(&self.0).map_err(|error| self.fault("create", &error))?;
        FileTopic::create(path)
    }

    /// Opens an existing topic.
    pub fn open(&self, topic: &str) -> Result<FileTopic, Fault> {
        FileTopic::open(self.file(topic)?)
    }

    /// Returns the path of the file of a topic.
    pub fn file(&self, topic: &str) -> Result<PathBuf, Fault> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        if topic.is_empty() || topic.starts_with('.') || !topic.chars().all(is_allowed) {
            return Err(Fault::configuration(message!(
                "cannot use {topic:?} as the name of a topic; hint: use letters, digits, \".\", \"_\" and \"-\""
            )));
        }
        let name = format!("{topic}.topic");
        if let Some(flaw) = platform::name_flaw(&name) {
            return Err(Fault::configuration(message!(
                "cannot use {topic:?} as the name of a topic: {flaw}; hint: choose another one"
            )));
        }
        Ok(self.0.join(name))
    }
}

impl TopicHost for LocalDirectory {
    fn has_topic(&self, topic: &str) -> Result<bool, Fault> {
        self.file(topic)?
            .try_exists()
            .map_err(|error| self.fault("read", &error))
    }

    fn open_writer(
        &self,
        topic: &str,
        _: Option<usize>,
        _: bool,
    ) -> Result<Arc<dyn EnvelopeWriter>, Fault> {
        Ok(Arc::new(self.create(topic)?.writer()?))
    }

    fn read(
        &self,
        topic: &str,
        visit: &mut dyn FnMut(StoredRecord) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        self.open(topic)?.read(visit)
    }

    fn tail(
        &self,
        topic: &str,
        start: TailStart,
        visit: &mut dyn FnMut(Option<StoredRecord>) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        self.open(topic)?.tail(start, visit)
    }

    fn record(&self, topic: &str, _: i32, offset: i64) -> Result<Option<StoredRecord>, Fault> {
        self.open(topic)?.record(offset)
    }

    fn positions(&self, topic: &str, group: &str) -> Result<ReadPositions, Fault> {
        let topic = self.open(topic)?;
        let group = group.to_owned();
        Ok(Arc::new(move || topic.positions(&group)))
    }

    fn span(&self, topic: &str) -> Result<LogSpan, Fault> {
        let (id, offsets) = self.open(topic)?.extent()?;
        Ok(LogSpan {
            id,
            offsets: [(LOCAL_PARTITION, offsets)].into(),
            is_kept_forever: true,
            is_compacted: false,
            max_message_bytes: None,
        })
    }

    fn read_ranges(
        &self,
        topic: &str,
        ranges: &BTreeMap<i32, Range<i64>>,
        visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
    ) -> Result<bool, Fault> {
        if let Some(range) = ranges.get(&LOCAL_PARTITION)
            && !range.is_empty()
        {
            self.open(topic)?.read_range(range.clone(), visit)?;
        }
        Ok(true)
    }

    fn commit(&self, topic: &str, group: &str, offsets: &BTreeMap<i32, i64>) -> Result<(), Fault> {
        match offsets.get(&LOCAL_PARTITION) {
            Some(next) => self.open(topic)?.group(group).commit(*next),
            None => Ok(()),
        }
    }

    fn earliest(&self, topic: &str) -> Result<Option<Timestamp>, Fault> {
        self.open(topic)?.earliest()
    }
}
