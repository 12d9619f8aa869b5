//! What the offsets of a group cannot say: its areas, its topic, where its first run began, and what it has missed.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{
    Digest, Fault, FaultKind, Setting,
    retention::{output_status, portable_key},
    store,
};
use object_store::{ObjectStoreExt as _, path::Path};
use serde::{Deserialize, Serialize};

use crate::{
    Notice,
    state::CurrentState,
    stream::{
        copy::CopyContext,
        order::{GroupPast, name_of},
    },
};

/// Offset of the next record in each partition.
pub(crate) type GroupOffsets = BTreeMap<i32, i64>;

/// Maximum size of a checkpoint, in bytes.
const FILE_BYTES: u64 = 1 << 20;

/// Checkpoint of a group. It enters the store before the group moves.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct GroupCheckpoint {
    topic_id: String,
    /// Digest of the edges of the areas.
    areas: String,
    clip: bool,
    /// First offsets of the log when the group began. Only earlier releases read this member and the next.
    log: GroupOffsets,
    /// Offsets of the snapshot at that time.
    snapshot: GroupOffsets,
    /// Offsets of the group when a run last looked at them. Only on Kafka, which deletes those of an idle group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    committed: GroupOffsets,
    /// First offsets of the log when the group got a batch before it had any offsets. Only on Kafka.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    first_batch: GroupOffsets,
    /// Whether the group has moved past deletions that its sink has not got.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_missed_deletions: bool,
    /// Store and key of the checkpoint; `None` if the store does not have it.
    #[serde(skip)]
    place: Option<(store::Store, Path)>,
}

async fn key_of(store: &store::Store, group: &str, now: &CurrentState) -> Result<Path, Fault> {
    // The folder outlives the recreation of a Kafka topic, and keeps local directories apart.
    let names = format!("{}\n{group}", now.snapshots.folder);
    portable_key(store, output_status(Digest::of(names.as_bytes()))).await
}

impl GroupCheckpoint {
    fn new(context: &CopyContext, now: &CurrentState) -> Self {
        let (areas, clip) = context.selection.shape();
        Self {
            topic_id: now.span.id.clone(),
            areas,
            clip,
            log: now.span.starts(),
            snapshot: now.manifest.offsets.clone(),
            committed: GroupOffsets::new(),
            first_batch: GroupOffsets::new(),
            has_missed_deletions: false,
            place: None,
        }
    }

    async fn read(store: &store::Store, key: &Path) -> Result<Option<Self>, Fault> {
        let text = store::read(store, key, FILE_BYTES).await?;
        Ok(text.and_then(|text| serde_json::from_slice(&text).ok()))
    }

    /// Reads the checkpoint of a group whose sink may have any areas. A new one is stored only when it has something to say.
    pub(super) async fn of_sink(
        context: &CopyContext,
        group: &str,
        now: &CurrentState,
    ) -> Result<Self, Fault> {
        let key = key_of(&context.store, group, now).await?;
        let stored = match Self::read(&context.store, &key).await {
            // Without the right to list, a bucket refuses the request for a missing file.
            Err(fault) if fault.kind != FaultKind::Unavailable => None,
            stored => stored?.filter(|it| now.span.has_id(&it.topic_id)),
        };
        Ok(Self {
            place: Some((Arc::clone(&context.store), key)),
            ..stored.unwrap_or_else(|| Self::new(context, now))
        })
    }

    /// Reads the checkpoint of a group of `changes`, or stores its first one. Refuses a job that does not fit the checkpoint.
    pub(super) async fn open(
        context: &CopyContext,
        group: &str,
        now: &CurrentState,
    ) -> Result<Self, Fault> {
        let key = key_of(&context.store, group, now).await?;
        let mut new = Self::new(context, now);
        let stored = async {
            let mut stored = Self::read(&context.store, &key).await?;
            // After an upgrade of the brokers, the longer id also tells a recreated topic.
            let is_upgraded = |checkpoint: &&mut Self| {
                now.span.has_id(&checkpoint.topic_id)
                    && checkpoint.topic_id.len() < new.topic_id.len()
            };
            let is_new = stored.is_none();
            let text = match stored.as_mut().filter(is_upgraded) {
                Some(checkpoint) => {
                    checkpoint.topic_id.clone_from(&new.topic_id);
                    serde_json::json!(checkpoint)
                }
                None if is_new => serde_json::json!(new),
                None => return Ok(stored),
            };
            context.store.put(&key, text.to_string().into()).await?;
            Ok::<_, Fault>(stored)
        };
        let place = Some((Arc::clone(&context.store), key.clone()));
        match stored.await {
            Ok(Some(stored)) => {
                stored.check(&new, now, group)?;
                return Ok(Self { place, ..stored });
            }
            Ok(None) => new.place = place,
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            // The store may allow this client to read only.
            Err(fault) => {
                let cause = fault.one_line();
                context.notices.give(Notice::UnnotedGroup { cause });
            }
        }
        Ok(new)
    }

    /// Stores the offsets of the group, unless it has none.
    pub(super) async fn keep(&mut self, offsets: GroupOffsets) -> Result<(), Fault> {
        if offsets != self.committed && offsets.values().any(|next| *next > 0) {
            self.store_with("committed", &offsets).await?;
            self.committed = offsets;
        }
        Ok(())
    }

    /// Stores where the log begins, unless the checkpoint already shows that the group has had features.
    pub(super) async fn keep_first_batch(&mut self, log: GroupOffsets) -> Result<(), Fault> {
        if self.committed.is_empty() && self.first_batch.is_empty() {
            self.store_with("first_batch", &log).await?;
            self.first_batch = log;
        }
        Ok(())
    }

    pub(super) async fn keep_loss(&mut self) -> Result<(), Fault> {
        self.store_with("has_missed_deletions", &true).await?;
        self.has_missed_deletions = true;
        Ok(())
    }

    /// Returns the last offsets of the group, or else those of its first batch.
    pub(super) fn offsets(&self) -> Option<&GroupOffsets> {
        [&self.committed, &self.first_batch]
            .into_iter()
            .find(|it| !it.is_empty())
    }

    async fn store_with(&self, member: &str, value: &(impl Serialize + Sync)) -> Result<(), Fault> {
        if let Some((store, key)) = &self.place {
            let mut checkpoint = serde_json::json!(self);
            // Another member of the group can have recorded a loss meanwhile.
            let stored = Self::read(store, key).await.ok().flatten();
            if stored.is_some_and(|it| it.has_missed_deletions && it.topic_id == self.topic_id) {
                checkpoint["has_missed_deletions"] = true.into();
            }
            checkpoint[member] = serde_json::json!(value);
            store.put(key, checkpoint.to_string().into()).await?;
        }
        Ok(())
    }

    /// Returns whether the group may have a feature whose deletion the state has forgotten. A checkpoint without
    /// offsets, as earlier releases wrote it, does not tell.
    pub(super) fn lacks_forgotten(&self, now: &CurrentState) -> bool {
        let of = |offsets: &GroupOffsets, id: &i32| offsets.get(id).copied().unwrap_or(0);
        if !self.committed.is_empty() {
            return now.has_forgotten_since(&self.committed);
        }
        let mut forgotten = now.manifest.forgotten.iter();
        // The group reads again what the log still has.
        let log = now.span.starts();
        !self.first_batch.is_empty()
            && forgotten.any(|(id, end)| of(&self.first_batch, id) < of(&log, id).min(*end))
    }

    fn check(&self, new: &Self, now: &CurrentState, group: &str) -> Result<(), Fault> {
        let cause = if !now.span.has_id(&self.topic_id) {
            "the topic was recreated, so its removals are unknown"
        } else if self.areas != new.areas {
            "it has followed other areas"
        } else if self.clip != new.clip {
            "it has followed these areas with other clipping"
        } else {
            return Ok(());
        };
        let detail = format!(
            "cannot follow the changes with group {group}: {cause}; name a new group, which gets all features anew"
        );
        Err(Fault::configuration(detail).about(Setting::Group))
    }

    pub(super) fn past(&self) -> GroupPast {
        GroupPast {
            selection: Some(name_of((self.areas.clone(), self.clip))),
            committed: self.committed.clone(),
            was_unordered: false,
        }
    }
}
