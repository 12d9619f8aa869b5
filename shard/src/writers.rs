//! The file in the store that names the one writer of a topic.
//!
//! A writer enters its name before its first record. So no job takes the features of another source for missing
//! ones. The file belongs to the name of the topic, and outlives a topic that is recreated.

use std::collections::BTreeSet;

use geoclaim_common::{
    Fault, Setting,
    columns::ColumnChoice,
    platform::shell_word,
    retention::writer_key,
    schema::DatabaseColumn,
    store::{Store, found},
};
use object_store::ObjectStoreExt as _;
use serde::{Deserialize, Serialize};

use crate::stored_json::{JsonContent, StoredJson};

/// Who writes a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WriterEntry {
    /// Name of the writer; `None` until one has entered its name.
    pub name: Option<String>,
    /// How often the topic was handed to another writer. The topic can then have features that are not its writer's.
    pub hand_overs: u64,
    /// Deletions that a follower holds back.
    pub held: Option<HeldDeletions>,
    /// [Digest](HeldDeletions::digest) of those that a person has confirmed, until the follower has sent them.
    pub confirmed: Option<String>,
    /// Their number at that time. A confirmation of 0.2.0 has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmed_count: Option<u64>,
    /// Name of the database, if the writer is a table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// The properties that each feature of the last whole input had, if the writer is no table.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub common_columns: BTreeSet<String>,
    /// Which columns are public.
    pub columns: ColumnChoice,
    /// The public columns in their order, if the writer reads a database. Copies take their types.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub types: Vec<DatabaseColumn>,
    /// While there is no name: the digest of the one table that may change the types. Empty if no input may.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub types_from: Option<String>,
}

impl WriterEntry {
    /// Returns how many deletions a person has confirmed.
    pub fn confirmed_deletions(&self) -> Option<u64> {
        self.confirmed.as_ref()?;
        self.confirmed_count.or(Some(self.held.as_ref()?.count))
    }
}

/// Deletions that wait for their rows to return, or for a confirmation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HeldDeletions {
    /// Their number.
    pub count: u64,
    /// Number of features that the topic had before them.
    pub existing: u64,
    /// Number of those that are within the limit, and only wait for their minute.
    pub passing: u64,
    /// Ids of the first ones.
    pub ids: Vec<String>,
    /// Digest of all their ids.
    pub digest: String,
}

/// The file of one topic.
#[derive(Clone, Debug)]
pub struct WriterFile {
    store: Store,
    topic: String,
}

impl WriterFile {
    /// Names the file. Sends no request.
    pub fn new(store: &Store, topic: &str) -> Self {
        Self {
            store: Store::clone(store),
            topic: topic.to_owned(),
        }
    }

    fn json(&self) -> StoredJson<WriterEntry> {
        StoredJson::new(&self.store, writer_key(&self.topic))
    }

    /// Returns the content, which is empty if there is no file.
    pub async fn read(&self) -> Result<WriterEntry, Fault> {
        match self.json().read().await? {
            JsonContent::Found(entry) => Ok(entry),
            JsonContent::Missing => Ok(WriterEntry::default()),
            JsonContent::Refused(refusal) => Err(self.without_permission(&refusal)),
            JsonContent::Damaged => Err(Fault::configuration(message!(
                "cannot read the writer of {}: {} is damaged; hint: delete that file, and start the writer with all its options",
                self.topic,
                writer_key(&self.topic)
            ))),
        }
    }

    /// Changes the content, and returns the result. Writes nothing if it stays the same. If another job changes
    /// the file meanwhile, calls `change` again.
    pub async fn update(&self, change: impl Fn(&mut WriterEntry)) -> Result<WriterEntry, Fault> {
        let mut result = WriterEntry::default();
        let attempt = |stored: Option<WriterEntry>| {
            let before = stored.unwrap_or_default();
            result = before.clone();
            change(&mut result);
            // What is known of a source holds for one writer. The types are only those of its public columns.
            if result.name != before.name {
                result.types.clear();
                result.common_columns.clear();
                result.database = None;
                result.held = None;
            }
            if result.held.is_none() || result.confirmed.is_none() {
                result.confirmed = None;
                result.confirmed_count = None;
            }
            result
                .types
                .retain(|column| !result.columns.dropped.contains(&column.name));
            Ok((result != before).then(|| result.clone()))
        };
        let permission = self.json().update(attempt).await?;
        permission.map_err(|refusal| self.without_permission(&refusal))?;
        Ok(result)
    }

    /// Enters a name unless the file has one, and returns the content. Of jobs that do this at the same time, one wins.
    pub async fn claim(&self, name: &str) -> Result<WriterEntry, Fault> {
        let entry = self.read().await?;
        if entry.name.is_some() {
            return Ok(entry);
        }
        self.update(|entry| {
            entry.name.get_or_insert_with(|| name.to_owned());
        })
        .await
    }

    /// Enters a name. Fails if the topic has another writer.
    pub async fn enter(&self, name: &str) -> Result<(), Fault> {
        self.check(&self.claim(name).await?, name)
    }

    /// Fails if the content names another writer.
    pub fn check(&self, entry: &WriterEntry, name: &str) -> Result<(), Fault> {
        match &entry.name {
            Some(owner) if owner != name => {
                Err(self.refusal(name, &format!("it belongs to the writer {owner:?}")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the error for a writer that may not have the topic.
    pub fn refusal(&self, name: &str, cause: &str) -> Fault {
        let topic = &self.topic;
        Fault::configuration(message!(
            "cannot write to topic {topic} as {name:?}: {cause}; hint: give each source a topic of its own; \
             hint: to replace its writer, stop that, take the connection options of this job, and run geoclaim writer --topic {topic} --hand-over {}",
            shell_word(name)
        ))
    }

    /// Deletes the file.
    pub async fn remove(&self) -> Result<(), Fault> {
        found(self.store.delete(&writer_key(&self.topic)).await)?;
        Ok(())
    }

    fn without_permission(&self, refusal: &Fault) -> Fault {
        let detail = message!(
            "cannot use the file that names the writer of {}: {}; hint: allow GetObject, PutObject and ListBucket for {}",
            self.topic,
            refusal.message.statement(),
            writer_key(&self.topic)
        );
        Fault::configuration(detail)
            .caused_by(refusal)
            .about(Setting::Store)
    }
}
