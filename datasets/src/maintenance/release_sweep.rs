//! Sweep without brokers: deletes old releases, and the bodies that only they have needed.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use futures_util::TryStreamExt as _;
use geoclaim_common::{
    Digest, Fault, FaultKind, Message, Setting, key, patch,
    retention::{states, topics},
    store::{
        self, Store,
        layout::{BODIES, STATE},
    },
};
use geoclaim_shard::Connection;
use object_store::{ObjectStore as _, ObjectStoreExt as _, path::Path};

use super::{
    backups::backups,
    leases::DatasetLeases,
    leftovers::{FileCount, remove_staged},
    releases::{KeepRequest, KeptReleases, SweepContext, SweptReleases},
};
use crate::{
    JobFuture, Notice, StateProgress,
    base::address::check_name,
    release::{FileSizes, KeepReleases, ReleaseFiles, datasets, no_dataset},
    site::DatasetSite,
};

/// Job that deletes the old releases of a dataset. It waits for running pushes, and they for it.
///
/// Made by [`Connection::sweep_releases`](struct.Connection.html#method.sweep_releases).
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct ReleaseSweep {
    connection: Connection,
    rule: Option<KeepReleases>,
    deletes: bool,
    sweeps_all: bool,
    reports_damage: bool,
    progress: StateProgress,
}

/// Makes the job of `Connection::sweep_releases`.
pub fn sweep_job(connection: &Connection) -> ReleaseSweep {
    ReleaseSweep {
        connection: connection.clone(),
        rule: None,
        deletes: false,
        sweeps_all: false,
        reports_damage: false,
        progress: StateProgress::default(),
    }
}

impl ReleaseSweep {
    /// Sets which releases stay, for this sweep. Default: those that the dataset [remembers](crate::PushJob::keep_releases),
    /// or else those of 30 days, and at least two.
    ///
    /// A sweep of [all datasets](Self::all_datasets) also keeps those that each one remembers. If the rule keeps
    /// only one, each dataset that is thus spared is an error, after the others are erased. The only dataset of a store
    /// is not spared.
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
        self.sweeps_all = true;
        self
    }

    /// Returns the damaged and the spared datasets in [`SweptReleases::problems`]. By default, they are an error after the others are swept.
    pub fn report_damage(mut self) -> Self {
        self.reports_damage = true;
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    /// Sweeps while it holds the locks of all datasets, and then cleans a local topic. Problems become an
    /// error, unless the caller wants them in the report.
    async fn run(self) -> Result<SweptReleases, Fault> {
        let connection = &self.connection;
        let store = connection.readable_store().await?;
        let names = datasets(&store).await?;
        let name = connection.topic_name();
        if names.is_empty() {
            let detail = message!(
                "cannot sweep without brokers: the store has no dataset, and a stream needs Kafka for its sweep; hint: connect to the brokers"
            );
            return Err(Fault::configuration(detail).about(Setting::Brokers));
        }
        if !self.sweeps_all && !names.contains(name) {
            return Err(no_dataset(connection.store_url(), Some(name)));
        }

        let leases = DatasetLeases::new(connection, &store);
        // The lease without a name is taken first. It keeps new datasets waiting, so the list that
        // is made under it stays right.
        let work = async {
            let names = datasets(&store).await?;
            leases.during(&names, self.sweep(&store, &names)).await
        };
        #[cfg_attr(not(feature = "gpkg"), allow(unused_mut))]
        let mut swept = leases.take(None).await?.during(Box::pin(work)).await?;

        #[cfg(feature = "gpkg")]
        if self.deletes
            && (swept.problems.is_empty() || swept.is_refused)
            && connection.place().is_local()
            && connection.place().has_topic(name).await?
        {
            // The cleaning reports no counts, so they come from a listing before and after it.
            let before = cleanable_files(connection, &store).await?;
            let checks_bodies = true;
            geoclaim_shard::plumbing::clean_local(connection, checks_bodies).await?;
            let after = cleanable_files(connection, &store).await?;
            for (_, bytes) in before.iter().filter(|(key, _)| !after.contains_key(key)) {
                swept.files_deleted += 1;
                swept.bytes_deleted += bytes;
            }
        }

        if !self.reports_damage
            && let Some(problem) = swept.problems.first()
        {
            if swept.is_refused {
                return Err(Fault::new(
                    FaultKind::Rejected,
                    Message::joined(swept.problems.clone(), "\n"),
                ));
            }
            return Err(Fault::new(FaultKind::Corrupt, problem.clone()));
        }
        Ok(swept)
    }

    /// Deletes the old releases of the chosen datasets, and then the bodies that no dataset needs. Bodies
    /// stay if a topic uses the store or a dataset is damaged. Only counts unless the job deletes.
    async fn sweep(&self, store: &Store, names: &BTreeSet<String>) -> Result<SweptReleases, Fault> {
        let bodies = Arc::new(stored_files(store).await?);
        tracing::info!(
            datasets = names.len(),
            body_files = bodies.len(),
            "listed the store"
        );
        let mut context = SweepContext::new(&self.connection, &self.progress);
        context.bodies = Some(Arc::clone(&bodies));

        let mut swept = SweptReleases::default();
        let chosen = self
            .choose_datasets(store, names, &context, &mut swept.problems)
            .await?;
        let request = self.keep_request(store, &chosen).await;

        let mut deleted = FileCount::default();
        let mut needed = HashSet::new();
        let mut damage_of_others = Vec::new();
        for name in names {
            let is_chosen = chosen.contains(name);
            // The other datasets are only read, to learn which bodies they need.
            let request = if is_chosen { request } else { KeepRequest::ALL };
            let files = ReleaseFiles::of(store, name);
            match Box::pin(self.sweep_dataset(files, is_chosen, request, &context, &mut deleted))
                .await
            {
                Ok(kept) => {
                    needed.extend(kept.inventory.bodies.values().map(|(digest, _)| *digest));
                    if is_chosen && !kept.kept.is_empty() {
                        let summary = kept.summary(name.clone());
                        tracing::info!(
                            dataset = summary.topic,
                            kept = summary.releases_kept,
                            old = summary.releases_deleted,
                            "chose the releases to keep"
                        );
                        swept.releases_kept += summary.releases_kept;
                        swept.releases_deleted += summary.releases_deleted;
                        swept.datasets.push(summary);
                    }
                }
                Err(fault) if fault.kind != FaultKind::Corrupt => return Err(fault),
                Err(fault) if is_chosen => swept.problems.push(fault.message.without_settings()),
                Err(fault) => damage_of_others.push(message!(
                    "all bodies stay, because another dataset may need them: {}",
                    fault.message.without_settings()
                )),
            }
        }

        let unused = unused_bodies(&bodies, &needed);
        if !has_topics(store).await? {
            swept.bodies_deleted = Some(0);
            deleted += remove_staged(self.connection.store_url(), BODIES, self.deletes).await?;
            if swept.problems.is_empty() && damage_of_others.is_empty() {
                self.delete_bodies(store, &unused).await?;
                let bodies = unused.keys().filter_map(|path| key::parse(path.as_ref()));
                swept.bodies_deleted = Some(bodies.count() as u64);
                deleted += FileCount::of(unused.values().copied());
            } else if !unused.is_empty()
                && swept
                    .datasets
                    .iter()
                    .any(|dataset| dataset.keep_releases.erases())
            {
                // An erasure that leaves old geometries has failed.
                swept.problems.append(&mut damage_of_others);
            }
        }

        let spared = context.spared();
        swept.is_refused = swept.problems.is_empty() && !spared.is_empty();
        swept.problems.extend(spared);
        for cause in damage_of_others {
            context.notices.give(Notice::StoreDamage {
                cause: cause.sentence(),
            });
        }

        let step = if self.deletes {
            "deleted the unused files"
        } else {
            "found the unused files"
        };
        tracing::info!(files = deleted.files, bytes = deleted.bytes, "{step}");
        swept.files_deleted = deleted.files;
        swept.bytes_deleted = deleted.bytes;
        Ok(swept)
    }

    /// Returns the datasets that lose their old releases. Each backup that is left out is a notice,
    /// or one of the `problems`.
    async fn choose_datasets(
        &self,
        store: &Store,
        names: &BTreeSet<String>,
        context: &SweepContext,
        problems: &mut Vec<Message>,
    ) -> Result<Vec<String>, Fault> {
        let backups = if self.sweeps_all {
            Box::pin(backups(store, names)).await?
        } else {
            BTreeMap::new()
        };
        for (folder, dataset) in &backups {
            let notice = Notice::BackupKept {
                folder: folder.clone(),
                dataset: dataset.clone(),
            };
            // Unless its name tells, the folder can be the dataset that is to be erased.
            if self.rule.is_some_and(KeepReleases::erases) && !folder.contains(dataset.as_str()) {
                problems.push(message!("cannot erase {folder}: {notice}"));
            } else {
                context.notices.give(notice);
            }
        }

        Ok(names
            .iter()
            .filter(|name| self.sweeps_all || *name == self.connection.topic_name())
            // No push can have made a folder with an invalid name, so it is someone's backup.
            .filter(|name| check_name(name).is_ok() && !backups.contains_key(*name))
            .cloned()
            .collect())
    }

    /// Returns which releases of the `chosen` datasets stay.
    async fn keep_request(&self, store: &Store, chosen: &[String]) -> KeepRequest {
        let Some(rule) = self.rule else {
            return KeepRequest::Remembered;
        };
        if !self.sweeps_all || (rule.erases() && has_single_dataset(store, chosen).await) {
            KeepRequest::Exactly(rule)
        } else {
            KeepRequest::AtLeast(rule)
        }
    }

    /// Returns the releases of a dataset that stay. If it `is_chosen`, also removes the others, and adds
    /// their files to `deleted`.
    async fn sweep_dataset(
        &self,
        files: ReleaseFiles,
        is_chosen: bool,
        request: KeepRequest,
        context: &SweepContext,
        deleted: &mut FileCount,
    ) -> Result<KeptReleases, Fault> {
        let kept = if is_chosen && self.deletes {
            KeptReleases::prepare(files, request, context).await?
        } else {
            KeptReleases::find(files, request, context).await?
        };
        kept.warn(context);

        let site = DatasetSite::new(
            &self.connection,
            &kept.files,
            self.progress.spool(),
            &context.notices,
        );
        let refreshes = is_chosen && self.deletes && !kept.kept.is_empty();
        // Downloads are recognised by their releases, so this must precede the deletion.
        if refreshes {
            Box::pin(site.recognise_downloads()).await?;
        }
        // Any sweep removes what a failed first push has left.
        if is_chosen || kept.kept.is_empty() {
            *deleted += kept.remove_obsolete(self.deletes, context).await?;
        }
        if refreshes {
            Box::pin(site.refresh()).await?;
            let (files, bytes) = site.removed();
            *deleted += FileCount { files, bytes };
        }
        Ok(kept)
    }

    /// Deletes the unused bodies, unless the job only counts. Checks every 100 files that no topic has begun
    /// to use the store.
    async fn delete_bodies(&self, store: &Store, unused: &FileSizes) -> Result<(), Fault> {
        if !self.deletes {
            return Ok(());
        }
        // A late retry could delete a body that was written again meanwhile.
        let deleter = self.connection.open_store(store::open_without_retries)?;
        for (index, key) in unused.keys().enumerate() {
            if index % 100 == 99 && has_topics(store).await? {
                let detail = message!(
                    "cannot continue the sweep: a topic has begun to use the store; hint: sweep with its brokers"
                );
                return Err(Fault::new(FaultKind::Fenced, detail));
            }
            store::found(deleter.delete(key).await)?;
        }
        Ok(())
    }
}

/// Returns whether only one of some datasets can have a release. A failed first push leaves none.
async fn has_single_dataset(store: &Store, names: &[String]) -> bool {
    let mut count = 0;
    for name in names {
        let latest = ReleaseFiles::of(store, name).committed().await;
        if !matches!(latest, Ok(None)) {
            count += 1;
        }
    }
    count == 1
}

/// Returns whether a topic uses the store. A publisher registers its topic before it stores a body.
async fn has_topics(store: &Store) -> Result<bool, Fault> {
    Ok(!(topics(store).await?.is_empty() && states(store).await?.is_empty()))
}

/// Lists the bodies and the snapshots.
async fn stored_files(store: &Store) -> Result<FileSizes, Fault> {
    let mut sizes = FileSizes::new();
    for folder in [BODIES, STATE] {
        let mut files = store.list(Some(&Path::from(folder)));
        while let Some(file) = files.try_next().await? {
            sizes.insert(file.location, file.size);
        }
    }
    Ok(sizes)
}

/// Lists what the cleaning of a local topic can delete. The listing of a store lacks the staging files.
#[cfg(feature = "gpkg")]
async fn cleanable_files(connection: &Connection, store: &Store) -> Result<FileSizes, Fault> {
    let mut sizes = stored_files(store).await?;
    let Some(root) = geoclaim_shard::plumbing::directory_of(connection.store_url()) else {
        return Ok(sizes);
    };
    crate::topics::blocking(move || {
        for folder in store::layout::folders() {
            // The cleaning reports a folder that it cannot read.
            let staged = store::own_staging_files(&root, folder, &|_| true).unwrap_or_default();
            for (file, bytes) in staged {
                sizes.insert(Path::from(file.display().to_string()), bytes);
            }
        }
        Ok(sizes)
    })
    .await
}

/// Returns the bodies that no release needs, and all patches, which only topics use.
fn unused_bodies(stored: &FileSizes, needed: &HashSet<Digest>) -> FileSizes {
    stored
        .iter()
        .filter(|(path, _)| match key::parse(path.as_ref()) {
            Some((digest, _)) => !needed.contains(&digest),
            None => patch::parse_key(path.as_ref()).is_some(),
        })
        .map(|(path, bytes)| (path.clone(), *bytes))
        .collect()
}

impl IntoFuture for ReleaseSweep {
    type Output = Result<SweptReleases, Fault>;
    type IntoFuture = JobFuture<SweptReleases>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
