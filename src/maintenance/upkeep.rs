//! Keeps the snapshots of a topic current, so that publishing needs no second job.

use geoclaim_common::{Fault, FaultKind, store::Store};

use crate::{Connection, Notice, StateProgress, notice::NoticeList};

/// Snapshots of a publisher whose topic keeps a state.
pub(crate) struct Upkeep {
    pub(crate) connection: Connection,
    pub(crate) store: Store,
    pub(crate) progress: StateProgress,
    pub(crate) notices: NoticeList,
}

impl Upkeep {
    /// Writes a snapshot if one is due, and cleans. The events are published in any case, so a failure
    /// is only a notice.
    pub(crate) async fn keep(&self) {
        let job = self.connection.snapshot().within(&self.progress).if_due();
        if let Err(fault) = job.run_in(&self.store, false).await {
            let cause = fault.one_line();
            self.notices.give(Notice::NoSnapshot { cause });
        }
        self.clean().await;
    }

    /// Deletes what a local directory no longer needs. With Kafka, the sweep does that.
    async fn clean(&self) {
        #[cfg(feature = "gpkg")]
        if let Err(fault) = crate::maintenance::clean_local(&self.connection, false).await {
            let cause = fault.one_line();
            self.notices.give(Notice::NotCleaned { cause });
        }
    }

    /// Writes a complete snapshot, after all features were sent and all others deleted.
    pub(crate) async fn complete(&self) -> Result<(), Fault> {
        let job = || self.connection.snapshot().within(&self.progress);
        match job().declare_complete().run_in(&self.store, false).await {
            Err(fault) if fault.kind == FaultKind::Corrupt => {
                job().declare_complete().run_in(&self.store, true).await
            }
            written => written,
        }?;
        self.clean().await;
        Ok(())
    }
}
