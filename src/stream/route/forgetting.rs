//! Whether the source has forgotten a deletion. Its snapshots decide that, not the time alone.

use std::{collections::BTreeMap, sync::Arc};

use geoclaim_common::{
    Clock as _, Fault, FaultKind, Timestamp, clock::SystemClock, order::is_forgotten,
    stream::LogPosition,
};
use tokio::runtime::Handle;

use super::router::Router;
use crate::{parts::Manifest, state::CurrentState};

/// The snapshots of the source, for records that have arrived already. Reads them only if an old
/// deletion is asked about.
pub(super) struct SourceSnapshots {
    router: Arc<Router>,
    runtime: Handle,
    state: Option<CurrentState>,
    /// `None` stands for a damaged one.
    manifests: BTreeMap<u64, Option<Manifest>>,
}

impl SourceSnapshots {
    pub(super) fn new(router: &Arc<Router>) -> Self {
        Self {
            router: Arc::clone(router),
            runtime: Handle::current(),
            state: None,
            manifests: BTreeMap::new(),
        }
    }

    /// Returns whether the last snapshot before a record lacks an earlier deletion. Blocks.
    pub(super) fn lacks(
        &mut self,
        deletion: LogPosition,
        record: LogPosition,
    ) -> Result<bool, Fault> {
        if !is_forgotten(deletion.timestamp, SystemClock.now()) {
            return Ok(false);
        }
        let state = match &self.state {
            Some(state) => state,
            None => self
                .state
                .insert(self.runtime.block_on(self.router.source_state())?),
        };
        for number in state.list.numbers.iter().rev() {
            if !self.manifests.contains_key(number) {
                let manifest = match self.runtime.block_on(state.snapshots.manifest(*number)) {
                    Err(fault) if fault.kind == FaultKind::Corrupt => None,
                    manifest => Some(manifest?),
                };
                self.manifests.insert(*number, manifest);
            }
            if let Some(manifest) = &self.manifests[number]
                && manifest.offset(record.partition) <= record.offset
            {
                return Ok(has_dropped(manifest, deletion));
            }
        }
        // A sweep can have deleted that snapshot. The next one tells what has been forgotten by then.
        let oldest = self.manifests.values().flatten().next();
        Ok(oldest.is_some_and(|manifest| manifest.number > 1 && has_dropped(manifest, deletion)))
    }
}

fn has_dropped(manifest: &Manifest, deletion: LogPosition) -> bool {
    let end = manifest.forgotten.get(&deletion.partition);
    // A deletion from before a recreation of the topic has no partition.
    let is_reached = deletion.partition < 0 || end.is_some_and(|end| deletion.offset < *end);
    is_reached
        && is_forgotten(
            deletion.timestamp,
            Timestamp::from_millis(manifest.written_ms),
        )
}
