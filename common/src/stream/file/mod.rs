//! A topic in an SQLite file, for one machine.
//!
//! Publishers and consumers in several processes can use the file at the same time. Records are on
//! the disk before they are acknowledged, and each consumer group continues where it stopped.
//! Limits:
//!
//! - All processes run on the machine that has the file.
//! - The topic has one partition, and a group has one member at a time.
//! - Only [`FileTopic::trim`] and [`FileTopic::erase`] delete records.

mod block;
mod log;
mod source;
mod tables;
mod writer;

use std::{
    collections::BTreeMap,
    fs::TryLockError,
    ops::{ControlFlow, Range},
    path::PathBuf,
    sync::Arc,
};

use rusqlite::Connection;

use super::{
    GroupPosition, IntoSource, PolledSource, Prefilter, ReplayFrom, SourceSettings, StoredRecord,
    TailStart,
};
use crate::{
    Fault, FaultKind, Message,
    lock::FileLock,
    sqlite::{fault_of, file_number},
};

use tables::{connect, each_record, end, first_since, offsets, position, records_from};
pub use writer::FileWriter;

/// The only partition.
const PARTITION: i32 = 0;

/// A topic in an SQLite file.
///
/// ```
/// use geoclaim_common::stream::{EnvelopeWriter as _, FileTopic, OutgoingRecord};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), geoclaim_common::Fault> {
/// # let folder = tempfile::tempdir().unwrap();
/// let topic = FileTopic::create(folder.path().join("features.topic"))?;
/// let record = OutgoingRecord { value: Some("{}".into()), ..OutgoingRecord::default() };
/// topic.writer()?.send(record).await.acknowledged().await?;
/// assert_eq!(topic.end()?, 1);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct FileTopic {
    path: PathBuf,
    name: String,
    source: SourceSettings,
    replay: Option<ReplayFrom>,
}

impl FileTopic {
    /// Opens a topic, and creates its file if it does not exist. The directory must exist.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`]: the file cannot be created, or is not a topic.
    pub fn create(path: impl Into<PathBuf>) -> Result<Self, Fault> {
        let path = path.into();
        connect(&path)?;
        let name = path.file_stem().unwrap_or_default();
        Ok(Self {
            name: name.to_string_lossy().into_owned(),
            path,
            source: SourceSettings::default(),
            replay: None,
        })
    }

    /// Opens an existing topic.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`]: the file does not exist, or is not a topic.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, Fault> {
        let path = path.into();
        if path.is_file() {
            return Self::create(path);
        }
        Err(Fault::configuration(message!(
            "cannot open topic {}: no such file; hint: publish to it first",
            path.display()
        )))
    }

    /// Sets the consumer group. Default: `geoclaim`.
    #[must_use]
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.source.group = group.into();
        self
    }

    /// Sets all settings of the source, among them the group.
    #[must_use]
    pub fn source_settings(mut self, source: SourceSettings) -> Self {
        self.source = source;
        self
    }

    /// Makes a consumer read from a position, without a group: it commits no offsets.
    #[must_use]
    pub fn replay(mut self, from: ReplayFrom) -> Self {
        self.replay = Some(from);
        self
    }

    /// Opens a writer that appends records.
    ///
    /// # Errors
    /// Returns an error if the file cannot be opened.
    pub fn writer(&self) -> Result<FileWriter, Fault> {
        FileWriter::open(self)
    }

    /// Returns the random id that the file received when it was created.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn id(&self) -> Result<String, Fault> {
        self.with_connection(|connection| {
            connection.query_row("SELECT id FROM geoclaim_topic", [], |row| row.get(0))
        })
    }

    /// Returns the offset after the last record.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn end(&self) -> Result<i64, Fault> {
        self.with_connection(|connection| end(connection))
    }

    /// Returns the position of a group in each partition.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn positions(&self, group: &str) -> Result<BTreeMap<i32, GroupPosition>, Fault> {
        self.with_connection(|connection| {
            let committed = position(connection, group)?.unwrap_or(0);
            let position = GroupPosition::of(committed, &offsets(connection)?);
            Ok(BTreeMap::from([(PARTITION, position)]))
        })
    }

    /// Returns the names of all groups that have read the topic.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn groups(&self) -> Result<Vec<String>, Fault> {
        self.with_connection(|connection| {
            connection
                .prepare("SELECT name FROM geoclaim_groups ORDER BY name")?
                .query_map([], |row| row.get(0))?
                .collect()
        })
    }

    /// Makes the group read all records again.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`]: another process reads as this group, or the file cannot be written.
    pub fn rewind(&self) -> Result<(), Fault> {
        self.commit(0)
    }

    /// Returns the offset at which a replay starts.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or the topic lacks a given offset.
    pub fn begin(&self, from: &ReplayFrom) -> Result<i64, Fault> {
        let Range { start, end } = self.with_connection(|connection| offsets(connection))?;
        match from {
            ReplayFrom::Start => Ok(start),
            ReplayFrom::Time(time) => self.with_connection(|connection| {
                Ok(first_since(connection, time.as_millis())?.unwrap_or(end))
            }),
            ReplayFrom::Offsets(offsets) => self.given_offset(offsets, start, end),
        }
    }

    /// Returns the one offset that the caller has given for a replay, if the topic has it.
    fn given_offset(
        &self,
        offsets: &BTreeMap<i32, i64>,
        start: i64,
        end: i64,
    ) -> Result<i64, Fault> {
        let cannot_replay = |why: String| {
            Fault::configuration(message!("cannot replay topic {}: {why}", self.name))
        };

        let offset = match offsets.get(&PARTITION) {
            Some(offset) if offsets.len() == 1 => *offset,
            _ => return Err(cannot_replay(format!("its only partition is {PARTITION}"))),
        };
        if !(start..=end).contains(&offset) {
            return Err(cannot_replay(format!(
                "it has offsets {start} to {end}, not {offset}"
            )));
        }
        Ok(offset)
    }

    /// Passes each record to `visit`, in order, up to the current end. Stops early when `visit`
    /// breaks. Blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn read(&self, visit: impl FnMut(StoredRecord) -> ControlFlow<()>) -> Result<(), Fault> {
        self.with_connection(|connection| each_record(connection, 0, visit).map(drop))
    }

    /// Passes the latest records to `visit`, then each new one, until `visit` breaks. While there
    /// is no record, `visit` receives `None` every 100 ms. Blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or was deleted or replaced.
    pub fn tail(
        &self,
        start: TailStart,
        mut visit: impl FnMut(Option<StoredRecord>) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        let opened = self.file_number();
        let begin = self.begin(&ReplayFrom::Time(start.since))?;
        let mut next = start.first(begin, self.end()?);
        let connection = connect(&self.path)?;

        loop {
            let records = records_from(&connection, next, source::BATCH_RECORDS)
                .map_err(|error| fault_of(&self.path, &error))?;
            let is_idle = records.is_empty();
            for record in records {
                next = record.offset + 1;
                if visit(Some(record)).is_break() {
                    return Ok(());
                }
            }

            if is_idle {
                if visit(None).is_break() {
                    return Ok(());
                }
                self.check_file(opened)?;
                std::thread::sleep(source::IDLE_PAUSE);
            }
        }
    }

    /// Returns the number of the file in its file system; `None` if the file does not exist.
    fn file_number(&self) -> Option<u64> {
        file_number(&self.path)
    }

    /// Checks that the file still has the number that [`FileTopic::file_number`] returned when it
    /// was opened.
    fn check_file(&self, opened: Option<u64>) -> Result<(), Fault> {
        if self.file_number() == opened {
            return Ok(());
        }
        Err(Fault::configuration(message!(
            "cannot read topic {} any more: its file was deleted or replaced; hint: start the program again",
            self.name
        )))
    }

    /// Reads a single record. Returns `None` if the topic does not have it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn record(&self, offset: i64) -> Result<Option<StoredRecord>, Fault> {
        self.with_connection(|connection| {
            let first = records_from(connection, offset, 1)?.pop();
            Ok(first.filter(|record| record.offset == offset))
        })
    }

    /// Runs `work` with a new connection to the file.
    fn with_connection<T>(
        &self,
        work: impl FnOnce(&mut Connection) -> rusqlite::Result<T>,
    ) -> Result<T, Fault> {
        work(&mut connect(&self.path)?).map_err(|error| fault_of(&self.path, &error))
    }

    /// Checks that no other process reads as this group.
    ///
    /// # Errors
    /// [`FaultKind::Configuration`] if one does.
    pub fn check_group(&self) -> Result<(), Fault> {
        self.join().map(drop)
    }

    /// Makes this process the only member of the group, until the returned lock is dropped.
    fn join(&self) -> Result<FileLock, Fault> {
        let group = &self.source.group;
        // The name of the group becomes a part of a file name, so other characters are escaped.
        let name: String = group
            .chars()
            .map(|letter| match letter {
                'a'..='z' | 'A'..='Z' | '0'..='9' | '-' | '_' | '.' => letter.to_string(),
                other => format!("%{:x}", u32::from(other)),
            })
            .collect();
        let path = self.path.with_extension(format!("{name}.lock"));

        let cannot_read = |why: Message| {
            Fault::configuration(message!(
                "cannot read topic {} as group {group}: {why}",
                self.name
            ))
        };
        let file = crate::platform::open_lock(&path).map_err(|error| {
            cannot_read(message!("{}: {error}", path.display())).caused_by(&error)
        })?;
        match FileLock::try_new(file) {
            Ok(lock) => Ok(lock),
            Err(TryLockError::WouldBlock) => Err(cannot_read(message!(
                "another process reads it; hint: stop that process, or use another group with its own sink"
            ))),
            Err(TryLockError::Error(error)) => {
                Err(cannot_read(message!("{}: {error}", path.display())))
            }
        }
    }
}

impl IntoSource for FileTopic {
    type Source = PolledSource;

    fn into_source(self, prefilter: Arc<dyn Prefilter>) -> Result<PolledSource, Fault> {
        source::open(&self, prefilter)
    }
}

/// Returns the fault for a writer whose thread has ended.
fn writer_closed(topic: &str) -> Fault {
    let detail = message!("cannot write to topic {topic}: its file was closed");
    Fault::new(FaultKind::Unavailable, detail)
}
