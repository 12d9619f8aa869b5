//! Keeps the checkpoints of the partitions of a group, and its selections, in the store.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use bytes::Bytes;
use geoclaim_common::{
    Clock as _, Digest, Fault, FaultKind,
    clock::SystemClock,
    retention::{output_status, without_colon},
    store::{self, Store},
};
use object_store::{Error, ObjectStore as _, PutMode, path::Path};
use parking_lot::Mutex;

use super::{
    Offsets,
    checkpoint::{PartitionCheckpoint, StoredName},
    offset_of,
    outline::{SelectionOutline, StoredOutline, name_of},
};
use crate::{
    Notice, base::selection::Selection, notice::NoticeList, release::ReleaseFiles,
    state::CurrentState, stream::copy::CopyContext,
};

/// Maximum size of a checkpoint or a selection, in bytes.
const FILE_BYTES: u64 = 256 << 20;

/// What is known about a group that has run without checkpoints of its partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupPast {
    /// Name of its first selection.
    pub(crate) selection: Option<String>,
    /// Offsets that it has had, also if Kafka has deleted them.
    pub(crate) committed: Offsets,
    /// Whether its sink can have got late events and other areas, and missed removals.
    pub(crate) was_unordered: bool,
}

/// The files of one group.
#[derive(Debug)]
pub(crate) struct CheckpointStore {
    /// `None` if each job begins anew.
    store: Option<Store>,
    pub(super) group: String,
    folder: String,
    /// The files that the store does not take. They last as long as the job.
    unstored: Mutex<HashMap<Path, Bytes>>,
    /// The files whose last read the store has refused. They count as missing, but are never replaced.
    refused: Mutex<HashMap<Path, Fault>>,
    notices: NoticeList,
}

impl CheckpointStore {
    pub(crate) fn new(
        context: &CopyContext,
        state: &CurrentState,
        group: &str,
        continues: bool,
    ) -> Self {
        Self {
            store: continues.then(|| context.store.clone()),
            group: group.to_owned(),
            folder: state.snapshots.folder.to_string(),
            unstored: Mutex::default(),
            refused: Mutex::default(),
            notices: context.notices.clone(),
        }
    }

    /// Reads the checkpoint of a partition.
    pub(super) async fn read(&self, partition: i32) -> Result<Option<PartitionCheckpoint>, Fault> {
        let text = self.read_file(&partition.to_string()).await?;
        Ok(text.map(|text| {
            serde_json::from_slice(&text)
                .unwrap_or_else(|_| PartitionCheckpoint::replacing(SystemClock.now()))
        }))
    }

    pub(super) async fn write(
        &self,
        partition: i32,
        checkpoint: &PartitionCheckpoint,
    ) -> Result<(), Fault> {
        self.write_file(&partition.to_string(), checkpoint.encode(FILE_BYTES))
            .await
    }

    /// Writes a checkpoint, unless another member has taken the partition over.
    pub(super) async fn update(
        &self,
        partition: i32,
        checkpoint: &PartitionCheckpoint,
    ) -> Result<(), Fault> {
        match self.read(partition).await? {
            Some(stored) if stored.owner != checkpoint.owner => Ok(()),
            _ => self.write(partition, checkpoint).await,
        }
    }

    /// Records trimmed records for the next takeover, before a position that is not the group's passes them.
    pub(crate) async fn save_missed(
        &self,
        selection: &Selection,
        missed: &BTreeMap<i32, Range<i64>>,
        past: &GroupPast,
    ) -> Result<(), Fault> {
        let name = StoredName::Known(name_of(selection.shape()));
        self.write_outline(selection).await?;
        for (id, range) in missed {
            let stored = self.read(*id).await?;
            let mut checkpoint = stored.unwrap_or_else(|| past.first_checkpoint(*id, range, &name));
            checkpoint.gaps.miss_from(range.start);
            self.write(*id, &checkpoint).await?;
        }
        Ok(())
    }

    pub(super) async fn write_outline(&self, selection: &Selection) -> Result<(), Fault> {
        let text = serde_json::to_vec(&StoredOutline::of(selection));
        self.write_file(&name_of(selection.shape()), text).await
    }

    pub(super) async fn read_outline(
        &self,
        name: &StoredName,
        context: &CopyContext,
    ) -> Result<SelectionOutline, Fault> {
        let StoredName::Known(name) = name else {
            return Ok(SelectionOutline::unknown());
        };
        let text = self.read_file(name).await?.unwrap_or_default();
        let Ok(mut stored) = serde_json::from_slice::<StoredOutline>(&text) else {
            return Ok(SelectionOutline::unknown());
        };
        // In a dataset, a filter depends on the types that the columns had at its time.
        let files = ReleaseFiles::of(&context.store, context.connection.topic_name());
        if stored.filter.is_some() && files.is_dataset().await? {
            stored.filter = None;
            stored.exact = false;
        }
        Ok(stored.into_outline())
    }

    fn key(&self, name: &str) -> Path {
        let names = format!("{}\n{}\n\n{name}", self.folder, self.group);
        without_colon(&output_status(Digest::of(names.as_bytes())))
    }

    async fn read_file(&self, name: &str) -> Result<Option<Bytes>, Fault> {
        let key = self.key(name);
        let unstored = self.unstored.lock().get(&key).cloned();
        let Some(store) = self.store.as_ref().filter(|_| unstored.is_none()) else {
            return Ok(unstored);
        };
        self.refused.lock().remove(&key);
        match store::read(store, &key, FILE_BYTES).await {
            // Without the right to list, a bucket refuses the request for a missing file.
            Err(fault) if fault.kind != FaultKind::Unavailable => {
                self.refused.lock().insert(key, fault);
                Ok(None)
            }
            text => text,
        }
    }

    async fn write_file(&self, name: &str, text: serde_json::Result<Vec<u8>>) -> Result<(), Fault> {
        let key = self.key(name);
        let cannot = |error| Fault::configuration(format!("cannot write {key}: {error}"));
        let text = Bytes::from(text.map_err(cannot)?);
        if let Some(store) = &self.store {
            let refusal = self.refused.lock().get(&key).cloned();
            let mode = refusal
                .as_ref()
                .map_or(PutMode::Overwrite, |_| PutMode::Create);
            let written = store.put_opts(&key, text.clone().into(), mode.into()).await;
            if let Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) = written
                && let Some(refusal) = refusal
            {
                return Err(refusal);
            }
            match written.map_err(Fault::from) {
                Ok(_) => {
                    self.unstored.lock().remove(&key);
                    return Ok(());
                }
                Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
                // The store may allow this client to read only.
                Err(fault) => self.report_refusal(&fault),
            }
        }
        self.unstored.lock().insert(key, text);
        Ok(())
    }

    fn report_refusal(&self, fault: &Fault) {
        let is_same = |it: &Notice| matches!(it, Notice::UnnotedGroup { .. });
        if self.unstored.lock().is_empty() && !self.notices.all().iter().any(is_same) {
            let cause = fault.one_line();
            self.notices.give(Notice::UnnotedGroup { cause });
        }
    }
}

impl GroupPast {
    /// Returns the checkpoint of a partition that has none. `skipped` leads from the committed offset to the next record.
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
