//! Lets a group deliver features again, from outside the group. They enter its checkpoints as those of
//! [late calls](super::release) do, so the members take their partitions over again, and retry them.

use std::time::Duration;

use geoclaim_common::{Fault, Setting, clock::new_run};

use super::{checkpoint::PartitionCheckpoint, outline::name_of};
use crate::{
    Connection,
    base::worker::Worker,
    copy::CopyContext,
    state::{CurrentState, group_file},
    stored_json::StoredJson,
    topics::partitioning::partition_of_key,
};

/// Time between two polls of the group.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Number of polls in a row in which the group must have no member, or have tried all features, before the wait ends.
/// A fenced member leaves its group for a moment, and a retry leaves a feature with a later record to the engine.
const IDLE_POLLS: u32 = 8;

/// A group whose checkpoints can take features.
pub(crate) struct GroupRepair {
    connection: Connection,
    group: String,
    /// The checkpoint of each partition.
    files: Vec<StoredJson<PartitionCheckpoint>>,
}

impl GroupRepair {
    /// Checks that each partition of the state has a checkpoint with the selection of the context.
    pub(crate) async fn open(
        context: &CopyContext,
        state: &CurrentState,
        group: Option<&str>,
    ) -> Result<Self, Fault> {
        let group = group.ok_or_else(without_checkpoints)?;
        let selection = name_of(context.selection.shape());
        let mut files = Vec::new();
        for partition in state.span.offsets.keys() {
            let folder = state.snapshots.folder.as_ref();
            let key = group_file(folder, group, &partition.to_string());
            let file = StoredJson::<PartitionCheckpoint>::new(&context.store, key);
            let stored = file.read().await?.intact()?;
            let checkpoint = stored
                .filter(|checkpoint| state.span.has_id(checkpoint.topic_id.as_str()))
                .ok_or_else(without_checkpoints)?;
            if checkpoint.selection.current.as_str() != selection {
                return Err(Fault::configuration(message!(
                    "cannot repair the table: the group {group} has other areas, another filter or other clipping; hint: give those of its members"
                )));
            }
            files.push(file);
        }
        Ok(Self {
            connection: context.connection.clone(),
            group: group.to_owned(),
            files,
        })
    }

    /// Lists some features, and waits while members work on them. Returns how many the sink has got. The others stay
    /// listed.
    pub(crate) fn deliver(&self, features: &[String], worker: &Worker) -> Result<u64, Fault> {
        let mut lists = vec![Vec::new(); self.files.len()];
        for id in features {
            lists[partition_of_key(id.as_bytes(), self.files.len()) as usize].push(id.clone());
        }
        let mut listed: Vec<_> = self.files.iter().zip(lists).collect();
        listed.retain(|(_, list)| !list.is_empty());

        let mut idle_polls = if self.has_members()? { 0 } else { IDLE_POLLS };
        let name = new_run();
        for (file, list) in &listed {
            let add = |stored: Option<PartitionCheckpoint>| {
                let mut checkpoint = stored.ok_or_else(without_checkpoints)?;
                checkpoint.add_late(list, &name);
                checkpoint.gaps.awaits_retry = true;
                Ok(Some(checkpoint))
            };
            worker.wait(file.update(add))?.map_err(|refusal| {
                let detail = message!(
                    "cannot repair the table: the checkpoint of its group cannot be stored ({}); hint: allow this client to replace files in the folder topics/",
                    refusal.one_line()
                );
                Fault::configuration(detail).caused_by(&refusal)
            })?;
        }

        let mut pending = features.len();
        while pending > 0 && idle_polls < IDLE_POLLS {
            std::thread::sleep(POLL_INTERVAL);
            pending = 0;
            let mut awaits_retry = false;
            for (file, list) in &listed {
                let stored = worker.wait(file.read())?.intact()?;
                let gaps = stored.ok_or_else(without_checkpoints)?.gaps;
                pending += list.iter().filter(|id| gaps.failed.contains(*id)).count();
                awaits_retry |= gaps.awaits_retry;
            }
            let is_working = awaits_retry && self.has_members()?;
            idle_polls = if is_working { 0 } else { idle_polls + 1 };
        }
        Ok((features.len() - pending) as u64)
    }

    pub(crate) fn has_members(&self) -> Result<bool, Fault> {
        has_members(&self.connection, &self.group)
    }
}

/// Returns whether a member of a group runs. Blocks.
pub(crate) fn has_members(connection: &Connection, group: &str) -> Result<bool, Fault> {
    #[cfg(feature = "kafka")]
    if let Some(kafka) = connection.place().kafka() {
        let state = geoclaim_common::kafka::group_state(kafka, group)?;
        return Ok(state.is_some_and(|state| state.members > 0));
    }
    #[cfg(feature = "gpkg")]
    if let Some(directory) = connection.place().directory() {
        let topic = directory.open(connection.topic_name())?;
        return Ok(topic.group(group).check_group().is_err());
    }
    Ok(false)
}

fn without_checkpoints() -> Fault {
    Fault::configuration(
        message!("cannot repair the table: its group has no checkpoints in this topic; hint: name the group of an ordered handler that has run, and that may write to the store"),
    )
    .about(Setting::Group)
}
