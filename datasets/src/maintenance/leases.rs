//! Holds the leases of several datasets at once, for a sweep.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use geoclaim_common::{Fault, store::Store};
use geoclaim_shard::{
    Connection,
    plumbing::{NoticeList, PublishLease},
};

/// Takes the leases of datasets, so that no push runs beside a sweep.
pub struct DatasetLeases {
    url: String,
    pub(super) store: Store,
    notices: NoticeList,
}

impl DatasetLeases {
    /// Takes no lease yet.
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

    /// Runs `work` under the leases of all these datasets. All sweeps take them in the same order.
    pub async fn during<T>(
        &self,
        names: &BTreeSet<String>,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let (end, ended) = tokio::sync::watch::channel(false);
        let mut running = FuturesUnordered::new();
        // Before the end, a lease ends only if it is lost.
        for name in names {
            let lease = tokio::select! {
                lease = self.take(Some(name)) => lease?,
                Some(Err(lost)) = running.next() => return Err(lost),
            };
            let mut ended = ended.clone();
            running.push(lease.during(async move {
                let _ = ended.wait_for(|has_ended| *has_ended).await;
                Ok(())
            }));
        }

        let result = tokio::select! {
            result = Box::pin(work) => result,
            Some(Err(lost)) = running.next() => Err(lost),
        };

        end.send_replace(true);
        // Each lease is released only when its future is polled to the end.
        while running.next().await.is_some() {}
        result
    }
}
