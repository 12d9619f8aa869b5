//! Holds the turns of several datasets at once, for a sweep.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use geoclaim_common::{Fault, store::Store};
use geoclaim_shard::{
    Connection,
    plumbing::{NoticeList, PublishLease},
};

/// Takes the turns of datasets, so that no push runs beside a sweep.
pub struct DatasetTurns {
    url: String,
    pub(super) store: Store,
    notices: NoticeList,
}

impl DatasetTurns {
    /// Takes no turn yet.
    pub fn new(connection: &Connection, store: &Store) -> Self {
        Self {
            url: connection.store_url().to_owned(),
            store: Store::clone(store),
            notices: NoticeList::new(connection.notice_handler()),
        }
    }

    pub(super) async fn take(&self, name: Option<&str>) -> Result<PublishLease, Fault> {
        PublishLease::of_dataset(&self.url, &self.store, name, &self.notices).await
    }

    /// Runs `work` in the turns of all these datasets. All sweeps take them in the same order.
    pub async fn during<T>(
        &self,
        names: &BTreeSet<String>,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let (end, ended) = tokio::sync::watch::channel(false);
        let mut running = FuturesUnordered::new();
        // Before the end, a turn ends only if it is lost.
        for name in names {
            let turn = tokio::select! {
                turn = self.take(Some(name)) => turn?,
                Some(Err(lost)) = running.next() => return Err(lost),
            };
            let mut ended = ended.clone();
            running.push(turn.during(async move {
                let _ = ended.wait_for(|has_ended| *has_ended).await;
                Ok(())
            }));
        }

        let result = tokio::select! {
            result = Box::pin(work) => result,
            Some(Err(lost)) = running.next() => Err(lost),
        };

        end.send_replace(true);
        // Each turn releases its lock or lease only when its future is polled to the end.
        while running.next().await.is_some() {}
        result
    }
}
