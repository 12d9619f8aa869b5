//! Keeps the checkpoints of the partitions of a group, and its selections, in the store.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use geoclaim_common::{Clock as _, Fault, FaultKind, clock::SystemClock, store::Store};
use object_store::{ObjectStoreExt as _, memory::InMemory, path::Path};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    Offsets,
    checkpoint::{PartitionCheckpoint, StoredName},
    group_topic::GroupTopic,
    offset_of,
    outline::{SelectionOutline, StoredOutline, name_of},
    uncommitted::UncommittedOffsets,
};
use crate::{
    Notice,
    base::selection::Selection,
    copy::CopyContext,
    datasets::is_dataset,
    notice::NoticeList,
    state::{CurrentState, group_file},
    stored_json::{FILE_BYTES, JsonContent, StoredJson, WritePermission},
};

/// Name of the file with the [`GroupTopic`].
const TOPIC_FILE: &str = "topic";

/// What is known about a group that has run without checkpoints of its partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupPast {
    /// Name of its first selection.
    pub(crate) selection: Option<String>,
    /// Offsets that it has had, also if Kafka has deleted them.
    pub(crate) committed: Offsets,
    /// Whether its sink can have got late events and other areas, and missed removals.
    pub(crate) was_unordered: bool,
    /// Where a start from the state begins the partitions without an offset.
    pub(crate) first: Offsets,
    /// Replaces the committed offsets, in a job without a group.
    pub(crate) uncommitted: Option<Arc<UncommittedOffsets>>,
}

/// The files of one group.
#[derive(Debug)]
pub(crate) struct CheckpointStore {
    /// It is in memory if each job begins anew.
    store: Store,
    pub(super) group: String,
    folder: String,
    /// The files that the store does not take. They last as long as the job.
    unstored: Store,
    /// Receives the first refusal of the store.
    notices: parking_lot::Mutex<Option<NoticeList>>,
    /// Whether the job has warned of a record in an unexpected partition.
    pub(super) has_warned: Arc<AtomicBool>,
    /// Whether the store has refused a list of late calls, so that no member repairs them.
    pub(super) has_unlisted_calls: AtomicBool,
    /// Number of the job's dead letters for which the list of failed features answers.
    pub(super) listed_letters: AtomicU64,
}

impl CheckpointStore {
    pub(crate) fn new(
        context: &CopyContext,
        state: &CurrentState,
        group: &str,
        continues: bool,
    ) -> Self {
        Self {
            // A group that no later job continues keeps its checkpoints in memory.
            store: if continues {
                context.store.clone()
            } else {
                Arc::new(InMemory::new())
            },
            group: group.to_owned(),
            folder: state.snapshots.folder.to_string(),
            unstored: Arc::new(InMemory::new()),
            notices: Some(context.notices.clone()).into(),
            has_warned: Arc::default(),
            has_unlisted_calls: AtomicBool::new(false),
            listed_letters: AtomicU64::new(0),
        }
    }

    /// Reads the checkpoint of a partition.
    pub(super) async fn read(&self, partition: i32) -> Result<Option<PartitionCheckpoint>, Fault> {
        let key = self.key(&partition.to_string());
        let stored = match StoredJson::new(&self.store, key.clone()).read().await? {
            JsonContent::Found(checkpoint) => Some(checkpoint),
            JsonContent::Damaged => Some(PartitionCheckpoint::replacing(SystemClock.now())),
            JsonContent::Missing | JsonContent::Refused(_) => None,
        };
        let predecessor = stored.as_ref().map(PartitionCheckpoint::digest);
        let unstored = StoredJson::new(&self.unstored, key).read().await?;
        let latest = unstored.intact()?.or(stored);
        Ok(latest.map(|checkpoint| PartitionCheckpoint {
            predecessor,
            ..checkpoint
        }))
    }

    /// Writes a checkpoint. Returns [`FaultKind::Fenced`] if another member has acquired it.
    pub(super) async fn write(
        &self,
        id: i32,
        own: &PartitionCheckpoint,
    ) -> Result<WritePermission, Fault> {
        self.update(&id.to_string(), |stored: Option<PartitionCheckpoint>| {
            if stored.is_none_or(|checkpoint| {
                checkpoint.owner == own.owner || Some(checkpoint.digest()) == own.predecessor
            }) {
                return Ok(Some(own.within(FILE_BYTES)));
            }
            let detail = message!(
                "cannot save the checkpoint of partition {id}: another member has acquired it, or has added features to it"
            );
            Err(Fault::new(FaultKind::Fenced, detail))
        })
        .await
    }

    /// Adds features with late calls to the checkpoint that has replaced this member's `own`. Only an
    /// outage is an error.
    pub(super) async fn hand_over(
        &self,
        id: i32,
        own: &PartitionCheckpoint,
        late: &[String],
    ) -> Result<(), Fault> {
        let add_late = |stored: Option<PartitionCheckpoint>| {
            let mut checkpoint = stored.unwrap_or_else(|| own.clone());
            checkpoint.add_late(late, own.owner.as_str());
            Ok(Some(checkpoint.within(FILE_BYTES)))
        };
        match self.update(&id.to_string(), add_late).await {
            Ok(Ok(())) => {}
            Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
            Ok(Err(_)) | Err(_) => self.has_unlisted_calls.store(true, Ordering::Relaxed),
        }
        Ok(())
    }

    pub(super) async fn read_topic(&self) -> Result<Option<GroupTopic>, Fault> {
        self.find(TOPIC_FILE).await
    }

    /// Stores what the group knows of its topic. Returns that of another member, if it was first.
    pub(super) async fn agree_on(&self, own: GroupTopic) -> Result<GroupTopic, Fault> {
        self.update(TOPIC_FILE, |stored: Option<GroupTopic>| {
            let differs = stored.is_none_or(|topic| {
                topic.topic_id != own.topic_id || topic.partitions != own.partitions
            });
            Ok(differs.then(|| own.clone()))
        })
        .await
        .map(drop)?;
        Ok(self.read_topic().await?.unwrap_or(own))
    }

    /// Returns whether the group has acquired the first partition of a Kafka topic.
    #[cfg(feature = "kafka")]
    pub(super) async fn has_read(&self, topic: &str) -> Result<bool, Fault> {
        let folder = crate::parts::Snapshots::of(&self.store, topic, None).folder;
        let key = group_file(folder.as_ref(), &self.group, "0");
        let file = StoredJson::<PartitionCheckpoint>::new(&self.store, key);
        Ok(matches!(file.read().await?, JsonContent::Found(checkpoint) if checkpoint.has_owner()))
    }

    /// Saves the offsets of trimmed records for the next takeover, before a position that is not
    /// the group's passes them.
    pub(crate) async fn save_missed(
        &self,
        selection: &Selection,
        missed: &BTreeMap<i32, Range<i64>>,
        past: &GroupPast,
    ) -> Result<(), Fault> {
        let name = StoredName::Known(name_of(selection.shape()));
        self.write_outline(selection).await?;
        for (id, range) in missed {
            let fallback = self
                .read(*id)
                .await?
                .unwrap_or_else(|| past.first_checkpoint(*id, range, &name));
            self.update(&id.to_string(), |stored: Option<PartitionCheckpoint>| {
                let mut checkpoint = stored.unwrap_or_else(|| fallback.clone());
                checkpoint.gaps.miss_from(range.start);
                Ok(Some(checkpoint.within(FILE_BYTES)))
            })
            .await
            .map(drop)?;
        }
        Ok(())
    }

    pub(super) async fn write_outline(&self, selection: &Selection) -> Result<(), Fault> {
        self.update(&name_of(selection.shape()), |_| {
            Ok(Some(StoredOutline::of(selection)))
        })
        .await
        .map(drop)
    }

    pub(super) async fn read_outline(
        &self,
        name: &StoredName,
        context: &CopyContext,
    ) -> Result<SelectionOutline, Fault> {
        let StoredName::Known(name) = name else {
            return Ok(SelectionOutline::unknown());
        };
        let Some(mut stored) = self.find::<StoredOutline>(name).await? else {
            return Ok(SelectionOutline::unknown());
        };

        // In a dataset, a filter depends on the types that the columns had at its time.
        if stored.filter.is_some()
            && is_dataset(&context.store, context.connection.topic_name()).await?
        {
            stored.filter = None;
            stored.exact = false;
        }
        Ok(stored.into_outline())
    }

    /// Returns the latest intact content of a file.
    async fn find<T: Serialize + DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Fault> {
        for store in [&self.unstored, &self.store] {
            let file = StoredJson::new(store, self.key(name));
            if let JsonContent::Found(content) = file.read().await? {
                return Ok(Some(content));
            }
        }
        Ok(None)
    }

    fn key(&self, name: &str) -> Path {
        group_file(&self.folder, &self.group, name)
    }

    /// Changes a file. If the store allows this client to read only, keeps the result in memory.
    async fn update<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        change: impl Fn(Option<T>) -> Result<Option<T>, Fault>,
    ) -> Result<WritePermission, Fault> {
        let file = |store| StoredJson::new(store, self.key(name));
        let Err(refusal) = file(&self.store).update(&change).await? else {
            // Reads prefer the copy in memory, which this write has made outdated.
            self.unstored.delete(&self.key(name)).await?;
            return Ok(Ok(()));
        };

        if let Some(notices) = self.notices.lock().take()
            && !notices
                .all()
                .iter()
                .any(|notice| matches!(notice, Notice::UnnotedGroup { .. }))
        {
            let cause = refusal.one_line();
            notices.give(Notice::UnnotedGroup { cause });
        }
        file(&self.unstored).update(|_| change(None)).await??;
        Ok(Err(refusal))
    }
}

impl GroupPast {
    /// Returns the offset from which on a partition needs its records.
    pub(super) fn start_of(&self, partition: i32, committed: i64) -> i64 {
        match committed {
            0 => offset_of(&self.first, partition),
            _ => committed,
        }
    }

    /// Returns the checkpoint of a partition that has none. `skipped` leads from the committed
    /// offset to the next record.
    pub(super) fn first_checkpoint(
        &self,
        partition: i32,
        skipped: &Range<i64>,
        selection: &StoredName,
    ) -> PartitionCheckpoint {
        let mut checkpoint = PartitionCheckpoint::default();
        checkpoint.selection.current = selection.clone();
        if skipped.start == 0 && offset_of(&self.committed, partition) == 0 {
            // The group is new, so the sink is empty.
            checkpoint.delivered.began = skipped.end;
            checkpoint.delivered.end = Some(0);
        } else {
            checkpoint.gaps.tracked_from = skipped.end;
            if let Some(first) = &self.selection {
                checkpoint.selection.current = StoredName::Known(first.clone());
            }
        }
        checkpoint
    }
}
