//! The releases of a dataset that stay, and the removal of all others.

use std::collections::{BTreeSet, HashSet};

use geoclaim_common::{
    Clock as _, Digest, Envelope, Fault, Timestamp, clock::SystemClock, envelope::Content,
    store::Store,
};
use serde::Serialize;

use crate::{
    Connection, StateProgress,
    notice::NoticeList,
    state::{
        Worker,
        release::{KeepReleases, Release, ReleaseFiles},
    },
    turn::Turn,
};

/// Which releases a sweep is told to keep.
#[derive(Clone, Copy, Debug)]
pub(super) enum KeepRequest {
    /// Those that the dataset says.
    Remembered,
    /// These, whatever the dataset says.
    Exactly(KeepReleases),
    /// These, and those that the dataset says, unless old values are to be erased. A rule for a whole store
    /// must not cut the history of one dataset by accident.
    AtLeast(KeepReleases),
}

impl KeepRequest {
    pub(super) const ALL: Self = Self::Exactly(KeepReleases::Forever);

    /// Returns the rule for a dataset with these releases.
    async fn rule(self, files: &ReleaseFiles, releases: &[Release]) -> Result<KeepReleases, Fault> {
        let given = match self {
            Self::Exactly(rule) => return Ok(rule),
            Self::AtLeast(rule) if rule.erases() => return Ok(rule),
            Self::AtLeast(rule) => Some(rule),
            Self::Remembered => None,
        };
        let rules = given
            .into_iter()
            .chain(files.settings().await?.keep_releases);
        Ok(rules
            .max_by_key(|it| (count_kept(*it, releases), !it.erases()))
            .unwrap_or_default())
    }
}

/// Returns how many of some releases a rule keeps. The newest comes first.
fn count_kept(rule: KeepReleases, releases: &[Release]) -> usize {
    let count = match rule {
        KeepReleases::Forever => usize::MAX,
        KeepReleases::Count(count) => usize::try_from(count.max(1)).unwrap_or(usize::MAX),
        KeepReleases::Age(age) => {
            let now = SystemClock.now();
            let is_young = |it: &&Release| now.since(Timestamp::from_millis(it.written_ms)) < age;
            releases.iter().take_while(is_young).count().max(1) + 1
        }
    };
    count.min(releases.len())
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
    /// The rule that has decided which releases stay.
    pub keep_releases: KeepReleases,
}

/// The releases of one dataset, the newest first.
#[derive(Clone, Debug)]
pub(super) struct KeptReleases {
    pub(super) files: ReleaseFiles,
    rule: KeepReleases,
    pub(super) kept: Vec<Release>,
    pub(super) obsolete: Vec<Release>,
    /// Number of the release that the sweep has made.
    new_release: Option<u64>,
}

impl KeptReleases {
    pub(super) async fn find(files: ReleaseFiles, request: KeepRequest) -> Result<Self, Fault> {
        let mut kept = match files.committed().await? {
            Some(latest) => files.whole_history(latest).await?,
            None => Vec::new(),
        };
        let rule = request.rule(&files, &kept).await?;
        let obsolete = kept.split_off(count_kept(rule, &kept));
        Ok(Self {
            files,
            rule,
            kept,
            obsolete,
            new_release: None,
        })
    }

    /// Returns the latest release if the sweep must make one more.
    fn to_compact(&self) -> Option<&Release> {
        let has_old_values = |it: &&Release| it.tables.iter().any(|it| !it.since_base().is_empty());
        self.kept
            .first()
            .filter(has_old_values)
            .filter(|_| self.rule.erases())
    }

    /// Returns what a sweep does to the dataset. One that only plans has not made its new release.
    pub(super) fn summary(&self, topic: String) -> SweptDataset {
        let planned = self.to_compact();
        SweptDataset {
            topic,
            releases_kept: self.kept.len() as u64,
            releases_deleted: self.obsolete.len() as u64 + u64::from(planned.is_some()),
            new_release: self.new_release.or(planned.map(|it| it.number + 1)),
            keep_releases: self.rule,
        }
    }

    /// Does the same for a sweep that has the turn and deletes. Finishes the work of a killed push first.
    pub(super) async fn prepare(
        files: ReleaseFiles,
        request: KeepRequest,
        progress: &StateProgress,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        if files.committed().await?.is_some() {
            files.recovered().await?;
        }
        let found = Self::find(files.clone(), request).await?;
        let Some(latest) = found.to_compact().cloned() else {
            return Ok(found);
        };
        let number = latest.number + 1;
        let name = files.0.folder.filename().unwrap_or_default();
        let upgrade = latest
            .first_table()
            .is_format_1
            .then(|| crate::Notice::upgraded(name, number));
        let own = files.clone();
        let next = Worker::run(progress, move |worker| own.compacted(&latest, worker)).await?;
        files
            .commit(Release {
                written_ms: SystemClock.now().as_millis(),
                ..next
            })
            .await?;
        upgrade.into_iter().for_each(|it| notices.give(it));
        Ok(Self {
            new_release: Some(number),
            ..Self::find(files, KeepRequest::Exactly(found.rule)).await?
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
