//! Brings a sink that cannot be loaded up to the point at which its events begin.

use std::{collections::BTreeMap, ops::Range};

use geoclaim_common::{Fault, telemetry};

use super::{run::JobParts, start::RunStart};
use crate::{CopyGap, topics::blocking};

impl RunStart {
    /// Decides whether an output topic must be renewed, and says so if it cannot be.
    #[cfg(feature = "kafka")]
    pub(super) async fn prepare_output(&mut self, parts: &JobParts) -> Result<(), Fault> {
        let is_watched = self.is_kept && parts.job.replay.is_none();
        let Some(output) = parts.output.as_ref().filter(|_| is_watched) else {
            return Ok(());
        };
        self.watches_output = true;
        let (context, is_complete) = (&parts.context, self.state.is_complete());
        if self.first.is_some() && !is_complete {
            output.mark_incomplete(context).await;
        }
        let has_read = self.positions.values().any(|at| at.next > 0) || !self.state.is_log_enough();
        let is_outdated = output.is_outdated(context, &self.state, has_read).await?;
        if is_outdated && is_complete {
            self.first = Some(super::start::Preparation::Renew);
        }
        let gap = (is_outdated && !is_complete).then_some(CopyGap::IncompleteState);
        parts.status.show(gap, false);
        Ok(())
    }

    /// Renews the output topic, which includes the records that the group has missed.
    #[cfg(feature = "kafka")]
    pub(super) async fn renew_output(&self, parts: &JobParts) -> Result<(), Fault> {
        if let Some(output) = &parts.output {
            let next = output.renew(&parts.context, self.next()).await?;
            let is_moved = |id: &i32, next: &i64| {
                self.positions
                    .get(id)
                    .is_none_or(|at| *next != at.next - at.missed)
            };
            commit(
                parts,
                next.into_iter()
                    .filter(|(id, next)| is_moved(id, next))
                    .collect(),
            )
            .await;
        }
        Ok(())
    }

    /// Gives the sink what the state has of missed records, and moves its position past them.
    pub(super) async fn pass_missed(
        &self,
        parts: &JobParts,
        missed: BTreeMap<i32, Range<i64>>,
    ) -> Result<(), Fault> {
        let ends: BTreeMap<i32, i64> = missed.iter().map(|(id, at)| (*id, at.end)).collect();
        for (partition, range) in missed.iter().filter(|(_, range)| range.start > 0) {
            // Without bookmarks, the Kafka client reports it.
            if self.bookmarks.is_some() {
                telemetry::records_expired(&format!("offsets {range:?} of partition {partition}"));
            }
        }
        if self.is_kept {
            let next = parts.job.held.as_ref().map(|_| self.next());
            parts
                .context
                .apply_missed(self.state.clone(), missed, next)
                .await?;
        }
        if self.is_kept && !self.state.is_complete() {
            parts.status.show(Some(CopyGap::IncompleteState), false);
        }
        match &self.bookmarks {
            _ if parts.job.replay.is_some() => Ok(()),
            Some(bookmarks) => {
                let ranges = ends.iter().map(|(id, next)| (*id, *next..*next));
                // An older sink has read from a lower offset, and keeps that as its first.
                bookmarks.set(ranges.collect()).await
            }
            None if self.is_kept && self.state.is_complete() => {
                commit(parts, ends).await;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

/// Sets the offsets of the group. This fails while it has members, which commit their own.
pub(super) async fn commit(parts: &JobParts, offsets: BTreeMap<i32, i64>) {
    if offsets.is_empty() {
        return;
    }
    let (connection, group) = (parts.job.connection.clone(), parts.status.group.clone());
    let commit = move || {
        connection
            .place()
            .commit(connection.topic_name(), &group, &offsets)
    };
    if let Err(fault) = blocking(commit).await {
        telemetry::minor_failure("set the offsets of the group", &fault);
    }
}
