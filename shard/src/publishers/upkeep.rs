//! Keeps the snapshots of a topic current, so that publishing needs no second job.

use geoclaim_common::{Fault, FaultKind, store::Store};

use super::cleaner::clean_local;
use crate::{Connection, Notice, StateProgress, notice::NoticeList, state::SnapshotRule};

/// Snapshots of a publisher whose topic keeps a state.
pub struct Upkeep {
    /// Connection to the topic.
    pub connection: Connection,
    /// Its opened store.
    pub store: Store,
    /// Gets the progress of each snapshot.
    pub progress: StateProgress,
    /// Gets each failure that does not fail the job.
    pub notices: NoticeList,
}

impl Upkeep {
    /// Writes a snapshot if one is due, and cleans. The events are published in any case, so a failure
    /// is only a notice.
    pub async fn keep(&self) {
        self.keep_by(SnapshotRule::Table).await;
    }

    /// Writes a snapshot if `rule` finds one due, and cleans. Returns `false` if the snapshot has failed.
    pub async fn keep_by(&self, rule: SnapshotRule) -> bool {
        let job = self.connection.snapshot().within(&self.progress);
        let starts_anew = false;
        let written = job.if_due_by(rule).run_in(&self.store, starts_anew).await;
        if let Err(fault) = &written {
            let cause = fault.one_line();
            self.notices.give(Notice::NoSnapshot { cause });
        }
        self.clean().await;
        written.is_ok()
    }

    /// Deletes what a local directory no longer needs. With Kafka, the sweep does that.
    pub async fn clean(&self) {
        let checks_bodies = false;
        if let Err(fault) = clean_local(&self.connection, checks_bodies).await {
            let cause = fault.one_line();
            self.notices.give(Notice::NotCleaned { cause });
        }
    }

    /// Writes a complete snapshot, after all features were sent and all others deleted.
    pub async fn complete(&self) -> Result<(), Fault> {
        let job = || {
            self.connection
                .snapshot()
                .within(&self.progress)
                .declare_complete()
        };
        let starts_anew = false;
        match job().run_in(&self.store, starts_anew).await {
            // The log has all features, so a damaged snapshot can be left out.
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                let starts_anew = true;
                job().run_in(&self.store, starts_anew).await
            }
            written => written,
        }?;
        self.clean().await;
        Ok(())
    }
}
