//! Sweep without brokers: deletes old releases, and the bodies that only they have needed.

use std::collections::HashSet;

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Fault, FaultKind, Setting, key,
    retention::{states, topics},
    store::{self, Store, layout::BODIES},
};
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};

use super::releases::{DatasetTurns, KeepRequest, KeptReleases, SweptReleases};
use crate::{
    Connection, JobFuture, StateProgress,
    notice::NoticeList,
    site::DatasetSite,
    state::release::{KeepReleases, ReleaseFiles, datasets, no_dataset},
};

/// Job that deletes the old releases of a dataset. It waits for running pushes, and they for it.
///
/// Made by [`Connection::sweep_releases`].
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct ReleaseSweep {
    connection: Connection,
    rule: Option<KeepReleases>,
    deletes: bool,
    takes_all: bool,
    progress: StateProgress,
}

impl Connection {
    /// Finds the old releases of the dataset, with the store alone. If the store has no topics, also finds
    /// the bodies that no dataset needs. With Kafka, `Connection::sweep` does both.
    pub fn sweep_releases(&self) -> ReleaseSweep {
        ReleaseSweep {
            connection: self.clone(),
            rule: None,
            deletes: false,
            takes_all: false,
            progress: StateProgress::default(),
        }
    }
}

impl ReleaseSweep {
    /// Sets which releases stay, for this sweep. Default: those that the dataset [remembers](crate::PushJob::keep_releases),
    /// or else those of 30 days, and at least two.
    ///
    /// A sweep of [all datasets](Self::all_datasets) also keeps those that each one remembers, unless the rule keeps only one.
    pub fn keep(mut self, rule: KeepReleases) -> Self {
        self.rule = Some(rule);
        self
    }

    /// Deletes what the job finds. By default, it only counts.
    pub fn delete(mut self) -> Self {
        self.deletes = true;
        self
    }

    /// Sweeps all datasets of the store, and not only that of the connection.
    pub fn all_datasets(mut self) -> Self {
        self.takes_all = true;
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    async fn run(self) -> Result<SweptReleases, Fault> {
        let (connection, store) = (&self.connection, self.connection.readable_store().await?);
        let (names, own) = (datasets(&store).await?, connection.topic_name());
        if names.is_empty() {
            let detail = "cannot sweep without brokers: the store has no dataset, and a stream needs Kafka for its sweep; connect to the brokers";
            return Err(Fault::configuration(detail).about(Setting::Brokers));
        }
        if !self.takes_all && !names.contains(own) {
            return Err(no_dataset(connection.store_url(), Some(own)));
        }
        let turns = DatasetTurns::new(connection, &store);
        // The first turn keeps new datasets waiting, so the list stays right.
        let work = async {
            let names = datasets(&store).await?;
            turns
                .during(
                    &names,
                    self.sweep(&store, Vec::from_iter(names.iter().cloned())),
                )
                .await
        };
        let swept = turns.take(None).await?.during(Box::pin(work)).await?;
        #[cfg(feature = "gpkg")]
        if self.deletes
            && connection.place().is_local()
            && connection.place().has_topic(own).await?
        {
            super::local::clean_local(connection, true).await?;
        }
        Ok(swept)
    }

    async fn sweep(&self, store: &Store, names: Vec<String>) -> Result<SweptReleases, Fault> {
        let (mut swept, mut needed, mut all) =
            (SweptReleases::default(), HashSet::new(), Vec::new());
        let notices = NoticeList::new(self.connection.notice_handler());
        let request = match self.rule {
            None => KeepRequest::Remembered,
            Some(rule) if self.takes_all => KeepRequest::AtLeast(rule),
            Some(rule) => KeepRequest::Exactly(rule),
        };
        // All are read first, so that a damaged dataset stops the sweep before it deletes.
        for name in names {
            let (files, is_own) = (
                ReleaseFiles::of(store, &name),
                self.takes_all || name == self.connection.topic_name(),
            );
            let kept = match is_own {
                true if self.deletes => {
                    KeptReleases::prepare(files, request, &self.progress, &notices).await?
                }
                true => KeptReleases::find(files, request).await?,
                false => KeptReleases::find(files, KeepRequest::ALL).await?,
            };
            needed.extend(kept.claims(&self.progress).await?);
            if is_own && !kept.kept.is_empty() {
                swept.datasets.push(kept.summary(name));
            }
            // Any sweep removes what a failed first push has left.
            all.extend((is_own || kept.kept.is_empty()).then_some(kept));
        }
        swept.releases_kept = swept.datasets.iter().map(|it| it.releases_kept).sum();
        swept.releases_deleted = swept.datasets.iter().map(|it| it.releases_deleted).sum();
        for kept in all {
            swept.bytes_deleted += kept.remove_others(self.deletes).await?;
            if self.deletes {
                let site = DatasetSite::new(
                    &self.connection,
                    &kept.files,
                    self.progress.spool(),
                    &notices,
                );
                Box::pin(site.refresh()).await?;
            }
        }
        let mut bodies: Vec<_> = store.list(Some(&Path::from(BODIES))).try_collect().await?;
        bodies.retain(|body| {
            key::parse(body.location.as_ref()).is_some_and(|(digest, _)| !needed.contains(&digest))
        });
        // A publisher lists its topic before it stores a body.
        let has_topics = async || {
            Ok::<_, Fault>(!(topics(store).await?.is_empty() && states(store).await?.is_empty()))
        };
        if has_topics().await? {
            return Ok(swept);
        }
        let deleter = self.connection.open_store(store::open_without_retries)?;
        for (at, body) in bodies.iter().enumerate().filter(|_| self.deletes) {
            if at % 100 == 99 && has_topics().await? {
                return Err(Fault::new(
                    FaultKind::Fenced,
                    "cannot continue the sweep: a topic has begun to use the store; sweep with its brokers",
                ));
            }
            store::found(deleter.delete(&body.location).await)?;
        }
        swept.bodies_deleted = Some(bodies.len() as u64);
        swept.bytes_deleted += bodies.iter().map(|body| body.size).sum::<u64>();
        Ok(swept)
    }
}

impl IntoFuture for ReleaseSweep {
    type Output = Result<SweptReleases, Fault>;
    type IntoFuture = JobFuture<SweptReleases>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
