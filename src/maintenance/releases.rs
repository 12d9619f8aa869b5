//! The releases of a dataset that stay, and the removal of all others.

use std::{
    collections::{BTreeSet, HashSet},
    fmt,
    time::Duration,
};

use geoclaim_common::{
    Clock as _, Digest, Envelope, Fault, Timestamp, clock::SystemClock, envelope::Content,
    store::Store,
};
use serde::Serialize;

use super::kept::DAY;
use crate::{
    Connection, StateProgress,
    notice::NoticeList,
    publish::Turn,
    state::{
        Worker,
        release::{Release, ReleaseFiles},
    },
};

/// Which releases of a dataset stay. The default keeps those of 30 days.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeepReleases {
    /// Those that were the latest within this time, and at least two.
    Age(Duration),
    /// This number of the newest ones, and at least one. With one, the files of the releases keep no
    /// value that the latest release lacks. The sweep makes one more release for that, with the same
    /// features. If the dataset has a topic, older values stay in its records, its snapshots and the bodies
    /// that these refer to, until those are deleted by their own rules.
    Count(u64),
}

impl Default for KeepReleases {
    fn default() -> Self {
        Self::Age(30 * DAY)
    }
}

/// Result of a sweep of releases. If the sweep only plans, it has what would be deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SweptReleases {
    /// Number of releases that stay.
    pub releases_kept: u64,
    /// Number of old releases.
    pub releases_deleted: u64,
    /// Number of bodies that nothing refers to. `None` if the store has topics, whose records only a
    /// sweep with their brokers, or the cleaning of their directory, can read.
    pub bodies_deleted: Option<u64>,
    /// Size of all of these, in bytes.
    pub bytes_deleted: u64,
    /// The datasets whose releases were looked at.
    pub datasets: Vec<SweptDataset>,
}

/// What a sweep does to one dataset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SweptDataset {
    /// Name of the dataset.
    pub topic: String,
    /// Number of releases that stay.
    pub releases_kept: u64,
    /// Number of old releases.
    pub releases_deleted: u64,
    /// Number of the release that the sweep makes with the same features, so that no file has an older value.
    pub new_release: Option<u64>,
}

/// The releases of one dataset, the newest first.
#[derive(Clone, Debug)]
pub(super) struct KeptReleases {
    files: ReleaseFiles,
    pub(super) kept: Vec<Release>,
    pub(super) obsolete: Vec<Release>,
    /// Number of the release that the sweep has made.
    new_release: Option<u64>,
}

impl KeptReleases {
    pub(super) async fn find(files: ReleaseFiles, rule: KeepReleases) -> Result<Self, Fault> {
        let mut kept = match files.committed().await? {
            Some(latest) => files.whole_history(latest).await?,
            None => Vec::new(),
        };
        let count = match rule {
            KeepReleases::Count(count) => usize::try_from(count.max(1)).unwrap_or(usize::MAX),
            KeepReleases::Age(age) => {
                let is_young = |it: &&Release| {
                    SystemClock
                        .now()
                        .since(Timestamp::from_millis(it.written_ms))
                        < age
                };
                kept.iter().take_while(is_young).count().max(1) + 1
            }
        };
        let obsolete = kept.split_off(count.min(kept.len()));
        Ok(Self {
            files,
            kept,
            obsolete,
            new_release: None,
        })
    }

    /// Returns whether a sweep with this rule makes one more release.
    fn needs_new(rule: KeepReleases, latest: &Release) -> bool {
        matches!(rule, KeepReleases::Count(..=1))
            && latest.tables.iter().any(|it| !it.since_base().is_empty())
    }

    /// Returns what a sweep does to the dataset. One that only plans has not made its new release.
    pub(super) fn summary(&self, topic: String, rule: KeepReleases) -> SweptDataset {
        let planned = self.kept.first().filter(|it| Self::needs_new(rule, it));
        SweptDataset {
            topic,
            releases_kept: self.kept.len() as u64,
            releases_deleted: self.obsolete.len() as u64 + u64::from(planned.is_some()),
            new_release: self.new_release.or(planned.map(|it| it.number + 1)),
        }
    }

    /// Does the same for a sweep that has the turn and deletes. Finishes the work of a killed push first.
    pub(super) async fn prepare(
        files: ReleaseFiles,
        rule: KeepReleases,
        progress: &StateProgress,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        let latest = match files.committed().await? {
            Some(_) => files.recovered().await?,
            None => None,
        };
        let latest = latest.filter(|it| Self::needs_new(rule, it));
        let new_release = latest.as_ref().map(|it| it.number + 1);
        if let Some(latest) = latest {
            let name = files.0.folder.filename().unwrap_or_default();
            let upgrade = latest
                .first_table()
                .is_format_1
                .then(|| crate::Notice::upgraded(name, latest.number + 1));
            let own = files.clone();
            let next = Worker::run(progress, move |worker| own.compacted(&latest, worker)).await?;
            files
                .commit(Release {
                    written_ms: SystemClock.now().as_millis(),
                    ..next
                })
                .await?;
            upgrade.into_iter().for_each(|it| notices.give(it));
        }
        Ok(Self {
            new_release,
            ..Self::find(files, rule).await?
        })
    }

    #[cfg(feature = "gpkg")]
    pub(super) fn has_obsolete(&self) -> bool {
        !self.obsolete.is_empty()
    }

    /// Deletes the obsolete releases, and what killed or refused pushes have left. Returns their size in
    /// bytes. The caller has the turn of the dataset.
    pub(super) async fn remove_others(&self, deletes: bool) -> Result<u64, Fault> {
        let (keys, _) = self.files.keys_of(&self.kept).await?;
        let bytes = self
            .files
            .remove_others(&keys, &self.obsolete, deletes)
            .await?;
        if deletes && self.kept.is_empty() {
            self.files.remove_reservation().await?;
        }
        Ok(bytes)
    }

    /// Returns the envelopes with a claim check that the kept releases have, one for each body.
    pub(super) async fn envelopes(
        &self,
        progress: &StateProgress,
    ) -> Result<Vec<(Digest, bytes::Bytes)>, Fault> {
        let (_, parts) = self.files.keys_of(&self.kept).await?;
        let (files, kept) = (self.files.clone(), self.kept.clone());
        Worker::run(progress, move |worker| {
            worker.begin("features of releases read");
            let (mut known, mut found) = (HashSet::new(), Vec::new());
            for (table, mut parts) in kept.iter().flat_map(|it| &it.tables).zip(parts) {
                parts.retain(|part| part.has_claims);
                files.each_claim(table, parts, worker, |envelope| {
                    if let Content::Claim(claim) = Envelope::decode(envelope)?.content
                        && known.insert(claim.digest)
                    {
                        found.push((claim.digest, bytes::Bytes::copy_from_slice(envelope)));
                    }
                    Ok(())
                })?;
            }
            Ok(found)
        })
        .await
    }

    pub(super) async fn claims(&self, progress: &StateProgress) -> Result<HashSet<Digest>, Fault> {
        Ok(self
            .envelopes(progress)
            .await?
            .into_iter()
            .map(|(digest, _)| digest)
            .collect())
    }
}

/// Takes the turns of datasets, so that no push runs beside a sweep.
pub(super) struct DatasetTurns {
    url: String,
    pub(super) store: Store,
    notices: NoticeList,
}

impl DatasetTurns {
    pub(super) fn new(connection: &Connection, store: &Store) -> Self {
        Self {
            url: connection.store_url().to_owned(),
            store: Store::clone(store),
            notices: NoticeList::new(connection.notice_handler()),
        }
    }

    pub(super) async fn take(&self, name: Option<&str>) -> Result<Turn, Fault> {
        Turn::of_dataset(&self.url, &self.store, name, &self.notices).await
    }

    /// Runs `work` in the turns of all these datasets. All sweeps take them in the same order.
    pub(super) async fn during<T>(
        &self,
        names: &BTreeSet<String>,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        use futures_util::{StreamExt as _, stream::FuturesUnordered};
        let (end, ended) = tokio::sync::watch::channel(false);
        let hold = |turn: Turn| {
            let mut ended = ended.clone();
            turn.during(async move {
                let _ = ended.wait_for(|it| *it).await;
                Ok(())
            })
        };
        let mut held = FuturesUnordered::new();
        // Before the end, a turn ends only if it is lost.
        for name in names {
            let turn = tokio::select! {
                turn = self.take(Some(name)) => turn?,
                Some(Err(lost)) = held.next() => return Err(lost),
            };
            held.push(hold(turn));
        }
        let done = tokio::select! {
            done = Box::pin(work) => done,
            Some(Err(lost)) = held.next() => Err(lost),
        };
        end.send_replace(true);
        while held.next().await.is_some() {}
        done
    }
}

impl fmt::Display for KeepReleases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Age(age) => f.write_str(&geoclaim_common::clock::short_duration(*age)),
            Self::Count(count) => count.fmt(f),
        }
    }
}
