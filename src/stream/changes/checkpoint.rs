//! What the offsets of a group cannot say: its areas, its topic, where its first run began, and what it has missed.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{
    Digest, Fault, FaultKind, Setting,
    retention::{output_status, portable_key},
};
use serde::{Deserialize, Serialize};

use crate::{
    Notice,
    state::CurrentState,
    stream::{
        copy::CopyContext,
        order::{GroupPast, name_of},
        stored_json::StoredJson,
    },
};

/// Offset of the next record in each partition.
pub(crate) type GroupOffsets = BTreeMap<i32, i64>;

/// Checkpoint of a group. It enters the store before the group moves.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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
    /// `None` if the store does not take the checkpoint.
    #[serde(skip)]
    file: Option<GroupFile>,
}

type GroupFile = Arc<StoredJson<GroupCheckpoint>>;

async fn file_of(group: &str, now: &CurrentState) -> Result<GroupFile, Fault> {
    let store = &now.snapshots.store;
    // The folder outlives the recreation of a Kafka topic, and keeps local directories apart.
    let names = format!("{}\n{group}", now.snapshots.folder);
    let key = portable_key(store, output_status(Digest::of(names.as_bytes()))).await?;
    Ok(Arc::new(StoredJson::new(store, key)))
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
            ..Self::default()
        }
    }

    /// Reads the checkpoint of a group whose sink may have any areas. A new one is stored only when it has something to say.
    pub(super) async fn of_sink(
        context: &CopyContext,
        group: &str,
        now: &CurrentState,
    ) -> Result<Self, Fault> {
        let file = file_of(group, now).await?;
        let stored = file.read().await?.intact().unwrap_or_default();
        let stored = stored.filter(|it| now.span.has_id(&it.topic_id));
        Ok(Self {
            file: Some(file),
            ..stored.unwrap_or_else(|| Self::new(context, now))
        })
    }

    /// Reads the checkpoint of a group of `changes`, or stores its first one. Refuses a job that does not fit the checkpoint.
    pub(super) async fn open(
        context: &CopyContext,
        group: &str,
        now: &CurrentState,
    ) -> Result<Self, Fault> {
        let file = file_of(group, now).await?;
        let new = Self::new(context, now);
        let mut own = new.clone();
        let open = |stored: Option<Self>| {
            own = stored.clone().unwrap_or_else(|| new.clone());
            // After an upgrade of the brokers, the longer id also tells a recreated topic.
            let id = &mut own.topic_id;
            let is_upgraded = now.span.has_id(id) && id.len() < new.topic_id.len();
            if is_upgraded {
                id.clone_from(&new.topic_id);
            }
            Ok((stored.is_none() || is_upgraded).then(|| own.clone()))
        };
        match file.update(open).await.flatten() {
            Ok(()) => own.file = Some(file),
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            // The store may allow this client to read only.
            Err(fault) => {
                let cause = fault.one_line();
                context.notices.give(Notice::UnnotedGroup { cause });
            }
        }
        own.check(&new, now, group).map(|()| own)
    }

    /// Stores the offsets of the group, unless it has none.
    pub(super) async fn keep(&mut self, offsets: GroupOffsets) -> Result<(), Fault> {
        if offsets != self.committed && offsets.values().any(|next| *next > 0) {
            let mut first_read = None;
            let advance = |it: &mut Self| {
                // A member that comes in between has later offsets, which must stay.
                if *first_read.get_or_insert_with(|| it.committed.clone()) == it.committed {
                    it.committed.clone_from(&offsets);
                }
            };
            self.change(advance).await?;
        }
        Ok(())
    }

    /// Stores where the log begins, unless the checkpoint already shows that the group has had features.
    pub(super) async fn keep_first_batch(&mut self, log: GroupOffsets) -> Result<(), Fault> {
        if self.committed.is_empty() && self.first_batch.is_empty() {
            self.change(|it| {
                if it.first_batch.is_empty() {
                    it.first_batch.clone_from(&log);
                }
            })
            .await?;
        }
        Ok(())
    }

    pub(super) async fn keep_loss(&mut self) -> Result<(), Fault> {
        self.change(|it| it.has_missed_deletions = true).await
    }

    /// Returns the last offsets of the group, or else those of its first batch.
    pub(super) fn offsets(&self) -> Option<&GroupOffsets> {
        [&self.committed, &self.first_batch]
            .into_iter()
            .find(|it| !it.is_empty())
    }

    /// Changes the stored checkpoint, so that what other members of the group have added stays.
    async fn change(&mut self, mut change: impl FnMut(&mut Self)) -> Result<(), Fault> {
        let Some(file) = self.file.clone() else {
            change(self);
            return Ok(());
        };
        let mut changed = self.clone();
        let apply = |stored: Option<Self>| {
            let stored = stored.filter(|it| it.topic_id == self.topic_id);
            changed = stored.unwrap_or_else(|| self.clone());
            change(&mut changed);
            Ok(Some(changed.clone()))
        };
        file.update(apply).await??;
        changed.file = Some(file);
        *self = changed;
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
