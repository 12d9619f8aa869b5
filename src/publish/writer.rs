//! The name under which a job writes its topic, and the two steps with which a person overrules a writer.

use std::time::Duration;

use geoclaim_common::{Fault, Message, Setting, store::Store};
use geoclaim_shard::{
    Connection,
    plumbing::{WriterEntry, WriterFile, span},
};

use super::PublishJob;

/// Writer of whole files, pipes and queries. The name of a file can change each night.
pub(super) const FILES: &str = "files";

/// Writer of feeds and source topics. They delete only what they are told to, so they can share a topic.
const CHANGES: &str = "changes";

/// Time between two polls of the name of the writer, for a job that may never end.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The name of a job, and the file of its topic.
#[derive(Clone, Debug)]
pub(super) struct TopicWriter {
    pub(super) file: WriterFile,
    /// `None` for an input that is not whole, unless the caller has named it.
    name: Option<String>,
}

impl TopicWriter {
    /// Reads the file, and fails if it names another writer. Enters nothing.
    pub(super) async fn open(
        job: &PublishJob,
        store: &Store,
    ) -> Result<(Self, WriterEntry), Fault> {
        let default_name = if job.input.is_endless() {
            Some(CHANGES)
        } else if job.deletes_missing {
            Some(job.table_name.as_deref().unwrap_or(FILES))
        } else {
            None
        };
        let writer = Self {
            file: WriterFile::new(store, job.connection.topic_name()),
            name: job.writer.as_deref().or(default_name).map(str::to_owned),
        };
        let entry = writer.checked(writer.file.read().await?)?;
        Ok((writer, entry))
    }

    /// Returns whether the job enters a name. Otherwise it is a guest in the topic.
    pub(super) const fn has_name(&self) -> bool {
        self.name.is_some()
    }

    /// Returns the writer whose features this job may only correct, if there is one.
    pub(super) fn owner(&self, entry: &WriterEntry) -> Option<String> {
        match (&self.name, &entry.name) {
            (None, Some(owner)) if owner != CHANGES => Some(owner.clone()),
            _ => None,
        }
    }

    /// Enters the name unless the file has it, and returns the content. Fails if the topic has another writer.
    pub(super) async fn enter(&self) -> Result<WriterEntry, Fault> {
        match &self.name {
            Some(name) => self.checked(self.file.claim(name).await?),
            None => self.file.read().await,
        }
    }

    /// Fails if the topic has another writer by now. Enters nothing.
    pub(super) async fn check(&self) -> Result<(), Fault> {
        self.checked(self.file.read().await?).map(drop)
    }

    /// Returns the error of the job once the topic is handed to another writer.
    pub(super) async fn replaced(&self) -> Fault {
        if self.name.is_none() {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            // An outage of the store is left to the work that needs the store.
            if let Ok(entry) = self.file.read().await
                && let Err(refusal) = self.checked(entry)
            {
                return refusal;
            }
        }
    }

    fn checked(&self, entry: WriterEntry) -> Result<WriterEntry, Fault> {
        if let Some(name) = &self.name {
            self.file.check(&entry, name).map_err(|refusal| {
                refusal
                    .advising("if both are one source, give this job the other name")
                    .about(Setting::Writer)
                    .of_other_writer()
            })?;
        }
        Ok(entry)
    }
}

/// Returns the error of an input that may add no feature. `cause` says why it could be adding one.
pub(super) fn not_the_writer(owner: &str, cause: &str) -> Message {
    Setting::Writer.after(message!(
        "only the writer {owner:?} may add features to this topic, and {cause}; hint: publish new features to \
         another topic, or give this job that name if both are one source"
    ))
}

pub(super) fn check_name(name: &str) -> Result<(), Fault> {
    if name.trim().is_empty() {
        let detail = message!(
            "cannot use the name of the writer: it is empty; hint: give a name such as files or public.zones"
        );
        return Err(Fault::configuration(detail));
    }
    Ok(())
}

/// Returns the file of a topic that exists.
async fn file_of(connection: &Connection) -> Result<WriterFile, Fault> {
    // First, so that the error names a missing topic, and not its missing store.
    span(connection).await?;
    let store = connection.readable_store().await?;
    Ok(WriterFile::new(&store, connection.topic_name()))
}

pub(crate) async fn writer_of(connection: Connection) -> Result<WriterEntry, Fault> {
    file_of(&connection).await?.read().await
}

pub(crate) async fn hand_over(connection: Connection, name: String) -> Result<WriterEntry, Fault> {
    check_name(&name)?;
    // Without a check of the topic, because one that was deleted still has its writer.
    let file = WriterFile::new(&connection.readable_store().await?, connection.topic_name());
    if file.read().await?.name.is_none() {
        span(&connection).await?;
    }
    file.update(|entry| {
        if entry.name.replace(name.clone()).as_ref() != Some(&name) {
            entry.hand_overs += 1;
        }
    })
    .await
}

pub(crate) async fn confirm_deletions(connection: Connection) -> Result<WriterEntry, Fault> {
    let file = file_of(&connection).await?;
    let confirming = file.update(|entry| {
        if let Some(held) = &entry.held {
            entry.confirmed = Some(held.digest.clone());
            entry.confirmed_count = Some(held.count);
        }
    });
    let entry = confirming.await?;
    if entry.held.is_none() {
        return Err(Fault::configuration(message!(
            "cannot confirm deletions in topic {}: none are waiting; hint: a few deletions go out at once; after more, wait until the follower reports them",
            connection.topic_name()
        )));
    }
    Ok(entry)
}
