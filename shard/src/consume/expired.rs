//! Remembers that a plain topic has deleted records before a sink got them.
//!
//! A copy stores that in its status. For another sink, the store has a mark, because its group moves on.

use geoclaim_common::{Fault, FaultKind};

use super::{parts::JobParts, plan::StateKind, start::RunStart};
use crate::{CopyGap, Notice, state::GroupGaps};

impl JobParts {
    /// Marks and shows the records that a sink other than a copy has missed, also in earlier runs.
    pub(super) async fn note_expired(&self, start: &RunStart) -> Result<(), Fault> {
        if self.kind.is_copy() || !start.state.span.is_trimmed() {
            return Ok(());
        }
        if self.job.accepts_expired {
            return self.set_expired(start, Some(false)).await;
        }

        let has_missed = start.state_kind == StateKind::Plain && !start.missed(self).is_empty();
        let is_known = has_missed || self.status.has_side_gap(CopyGap::ExpiredRecords);
        self.set_expired(start, is_known.then_some(true)).await
    }

    /// Stores and shows whether the sink lacks such records. With `None`, shows what is stored.
    pub(super) async fn set_expired(
        &self,
        start: &RunStart,
        lacks_records: Option<bool>,
    ) -> Result<(), Fault> {
        let mut is_marked = false;
        if self.job.has_lasting_group() {
            let gaps = GroupGaps::of(start.state.snapshots.clone(), &self.status.group);
            match gaps.expired(lacks_records).await {
                Ok(stored) => is_marked = stored,
                Err(fault) if fault.kind == FaultKind::Unavailable => return Err(fault),
                // The store may allow this client to read only bodies.
                Err(fault) => {
                    let cause = fault.one_line();
                    self.status.notices.give(Notice::UnnotedGroup { cause });
                }
            }
        }
        self.status
            .show_side_gap(CopyGap::ExpiredRecords, lacks_records.unwrap_or(is_marked));
        Ok(())
    }
}
