//! What the store knows about the features that the sink of a group lacks.
//!
//! A handler has a checkpoint for each partition. A job that finds any other gap leaves a *mark*
//! beside them, and the job that finds the sink right again resets it.

use geoclaim_common::{
    Digest, Fault,
    retention::{output_status, without_colon},
    store,
};
use object_store::{ObjectStoreExt as _, path::Path};
use serde::{Deserialize, de::IgnoredAny};

use crate::{parts::Snapshots, stored_json::FILE_BYTES};

/// Name of the file with the mark.
const MARK_FILE: &str = "gap";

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
        if is_incomplete || self.shows_gap(MARK_FILE).await? {
            let text = format!(r#"{{"is_incomplete":{is_incomplete}}}"#);
            self.snapshots
                .store
                .put(&self.key(MARK_FILE), text.into())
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

    async fn shows_gap(&self, name: &str) -> Result<bool, Fault> {
        let text = store::read(&self.snapshots.store, &self.key(name), FILE_BYTES).await?;
        let fields = serde_json::from_slice::<GapFields>(&text.unwrap_or_default());
        Ok(fields.is_ok_and(|fields| fields != GapFields::default()))
    }

    fn key(&self, name: &str) -> Path {
        group_file(self.snapshots.folder.as_ref(), &self.group, name)
    }
}
