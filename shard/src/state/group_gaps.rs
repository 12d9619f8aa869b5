//! What the store knows about the features that the sink of a group lacks.
//!
//! A handler has a checkpoint for each partition. A job that finds any other gap leaves a *mark*
//! beside them, and the job that finds the sink right again resets it.

use geoclaim_common::{
    Digest, Fault,
    retention::{output_status, without_colon},
    store,
    stream::LogPosition,
};
use object_store::{ObjectStoreExt as _, path::Path};
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};

use crate::{parts::Snapshots, stored_json::FILE_BYTES};

/// Name of the file with the mark.
const MARK_FILE: &str = "gap";

/// Name of the file that says whether the group has moved past expired records of a plain topic.
const EXPIRED_FILE: &str = "expired";

/// Returns the key of a file of a group. `folder` has the snapshots of its topic.
pub(crate) fn group_file(folder: &str, group: &str, name: &str) -> Path {
    let names = format!("{folder}\n{group}\n\n{name}");
    without_colon(&output_status(Digest::of(names.as_bytes())))
}

/// The field of a mark, and the released fields of a checkpoint that show a gap.
#[derive(Default, Deserialize, PartialEq)]
#[serde(default)]
struct GapFields {
    is_incomplete: bool,
    failed: Vec<IgnoredAny>,
    lacks_lists: bool,
    missed_from: Option<IgnoredAny>,
    has_lost_log: bool,
    has_missed_deletions: bool,
}

/// The released fields of a checkpoint that tell whether one feature has failed.
#[derive(Default, Deserialize)]
#[serde(default)]
struct FailureFields {
    failed: Vec<String>,
    lacks_lists: bool,
    failed_from: Option<i64>,
    noted_from: i64,
}

/// The files that show the gaps of one group.
pub struct GroupGaps {
    snapshots: Snapshots,
    group: String,
}

impl GroupGaps {
    /// Names the files of a group, for the topic of these snapshots.
    pub fn of(snapshots: Snapshots, group: &str) -> Self {
        Self {
            snapshots,
            group: group.to_owned(),
        }
    }

    /// Sets or resets the mark. Writes nothing for a group that has never had a gap.
    pub(crate) async fn mark(&self, is_incomplete: bool) -> Result<(), Fault> {
        self.write(MARK_FILE, is_incomplete).await
    }

    /// Returns whether the group has moved past expired records. Stores that first, if it is given.
    pub(crate) async fn expired(&self, has_missed: Option<bool>) -> Result<bool, Fault> {
        match has_missed {
            Some(has_missed) => self
                .write(EXPIRED_FILE, has_missed)
                .await
                .map(|()| has_missed),
            None => self.shows_gap(EXPIRED_FILE).await,
        }
    }

    async fn write(&self, name: &str, is_incomplete: bool) -> Result<(), Fault> {
        if is_incomplete || self.shows_gap(name).await? {
            let text = format!(r#"{{"is_incomplete":{is_incomplete}}}"#);
            self.snapshots
                .store
                .put(&self.key(name), text.into())
                .await?;
        }
        Ok(())
    }

    /// Returns whether the mark, or the checkpoint of one of this number of partitions, shows a gap.
    pub async fn has_any(&self, partitions: usize) -> Result<bool, Fault> {
        for partition in 0..partitions {
            if self.shows_gap(&partition.to_string()).await? {
                return Ok(true);
            }
        }
        self.shows_gap(MARK_FILE).await
    }

    /// Returns whether the sink still lacks a change of a feature that the group has read; `None` if
    /// the store cannot tell.
    pub(crate) async fn has_failed(
        &self,
        id: &str,
        position: LogPosition,
    ) -> Result<Option<bool>, Fault> {
        let partition = position.partition.to_string();
        let Some(checkpoint) = self.read::<FailureFields>(&partition).await? else {
            // A mark does not name the features.
            let mark = self.read::<GapFields>(MARK_FILE).await?;
            let is_reset = mark.is_some_and(|mark| !mark.is_incomplete);
            return Ok(is_reset.then_some(false));
        };

        let is_listed = checkpoint.failed.iter().any(|failed| failed == id);
        let listed_offsets = checkpoint.noted_from..checkpoint.failed_from.unwrap_or(i64::MAX);
        let is_list_whole = !checkpoint.lacks_lists && listed_offsets.contains(&position.offset);
        Ok((is_listed || is_list_whole).then_some(is_listed))
    }

    async fn shows_gap(&self, name: &str) -> Result<bool, Fault> {
        let fields = self.read::<GapFields>(name).await?;
        Ok(fields.is_some_and(|fields| fields != GapFields::default()))
    }

    /// Returns `None` for a file that is missing or damaged.
    async fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Fault> {
        let text = store::read(&self.snapshots.store, &self.key(name), FILE_BYTES).await?;
        Ok(serde_json::from_slice(&text.unwrap_or_default()).ok())
    }

    fn key(&self, name: &str) -> Path {
        group_file(self.snapshots.folder.as_ref(), &self.group, name)
    }
}
