//! Checks the files of a dataset in its store, without a copy, and repairs them.

use std::collections::BTreeSet;

use geoclaim_common::{
    Fault, FaultKind, Message, retention::bar_sweeps_without_releases, store::open_source,
};
use geoclaim_shard::{
    Connection,
    plumbing::{NoticeList, PublishLease, Worker},
};
use object_store::{ObjectStore as _, path::Path};
use serde::Serialize;

use super::derived::{remove_emptied, site_damage};
use crate::{
    JobFuture, Notice, StateProgress,
    base::address::check_name,
    release::{
        AcceptedDamage, CheckDepth, DamagedFile, DatasetSettings, FileFlaw, FileRemedy, FileSizes,
        Lineage, Release, ReleaseFiles, no_dataset,
    },
    site::DatasetSite,
};

/// Number of checks while a push or a sweep changes the dataset.
const ATTEMPTS: usize = 3;

/// Folder of the entry that keeps versions without datasets from sweeping the store.
const SWEEP_GUARD_FOLDER: &str = "topics/releases";

/// Job that reads each file of each kept release, and compares it with its digest.
///
/// Made by [`Connection::verify_dataset`](struct.Connection.html#method.verify_dataset).
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct DatasetCheck {
    connection: Connection,
    repairs: bool,
    gives_up: bool,
    progress: StateProgress,
}

/// Result of a [`DatasetCheck`]. After a repair, it describes the repaired dataset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CheckedDataset {
    /// Name of the dataset.
    pub topic: String,
    /// Whether no file is damaged, apart from those that were given up.
    pub is_sound: bool,
    /// Number of the latest release.
    pub release: u64,
    /// Number of the files of the releases, with their bodies.
    pub files: u64,
    /// The kept releases that have all their data.
    pub sound_releases: BTreeSet<u64>,
    /// The damaged releases that the publisher has given up.
    pub given_up: BTreeSet<u64>,
    /// The files that need a remedy.
    pub damaged: Vec<DamagedFile>,
    /// Paths of the files that this job has mended or given up.
    pub repaired: Vec<String>,
    /// What may be damage, but cannot be proven to be.
    pub warnings: Vec<Message>,
}

/// A result, and what a repair needs to know.
struct DatasetFindings {
    report: CheckedDataset,
    lineage: Lineage,
    /// The damaged files that nothing in the store can restore, also the accepted ones.
    lost: Vec<DamagedFile>,
    accepted: AcceptedDamage,
}

/// Makes the job of `Connection::verify_dataset`.
pub fn check_job(connection: &Connection) -> DatasetCheck {
    DatasetCheck {
        connection: connection.clone(),
        repairs: false,
        gives_up: false,
        progress: StateProgress::default(),
    }
}

impl DatasetCheck {
    /// Restores the files that the store can make again: manifests, the pointer, settings, pages and downloads.
    /// That needs the permissions of a push, and waits for one that runs.
    pub fn repair(mut self) -> Self {
        self.repairs = true;
        self
    }

    /// Repairs, and gives up the damaged releases before the latest one, so that sweeps continue. All sound releases stay.
    pub fn give_up_damaged(mut self) -> Self {
        self.gives_up = true;
        self.repair()
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }

    /// Checks the dataset, or repairs it under its lock. A check takes no lock, so it is repeated if it finds
    /// damage while the files change.
    async fn run(self) -> Result<CheckedDataset, Fault> {
        let name = self.connection.topic_name();
        let url = self.connection.store_url();
        check_name(name)?;

        if self.repairs {
            let store = self.connection.readable_store().await?;
            let files = ReleaseFiles::of(&store, name);
            // This fails for a missing dataset, before the lease creates a file for it.
            let can_list = true;
            self.latest(&files, can_list).await?;
            let notices = NoticeList::new(self.connection.notice_handler());
            let lease = PublishLease::of_dataset(url, &store, Some(name), &notices).await?;
            return lease
                .during(Box::pin(self.repair_files(&files, &notices)))
                .await;
        }

        let (store, _) = open_source(url, self.connection.held_store())?;
        let files = ReleaseFiles::of(&store, name);
        // Damage can be apparent if the dataset has changed during the check.
        for _ in 1..ATTEMPTS {
            let before = (list_files(&files).await?, files.pointer().await.ok());
            let report = Box::pin(self.inspect(&files)).await?.report;
            if report.is_sound || before == (list_files(&files).await?, files.pointer().await.ok())
            {
                return Ok(report);
            }
        }
        Ok(Box::pin(self.inspect(&files)).await?.report)
    }

    /// Returns the latest release: from a listing of the store if `can_list`, or else from `latest.json`.
    async fn latest(&self, files: &ReleaseFiles, can_list: bool) -> Result<Release, Fault> {
        let missing = || {
            no_dataset(
                self.connection.store_url(),
                Some(self.connection.topic_name()),
            )
        };
        if can_list {
            return files.committed().await?.ok_or_else(missing);
        }
        let pointer = files.pointer().await?.ok_or_else(missing)?;
        files
            .release_from_either_file(pointer.number, &pointer.sha256)
            .await
    }

    /// Reads all files of the kept releases, and compares them with their digests. Changes nothing.
    async fn inspect(&self, files: &ReleaseFiles) -> Result<DatasetFindings, Fault> {
        let sizes = list_files(files).await?;
        let latest = self.latest(files, sizes.is_some()).await?;
        let mut report = CheckedDataset {
            topic: self.connection.topic_name().to_owned(),
            release: latest.number,
            ..CheckedDataset::default()
        };
        check_auxiliary_files(files, &latest, sizes.as_ref(), &mut report).await?;

        let reads_twins = true;
        let lineage = files.lineage(&latest, sizes.as_ref(), reads_twins).await?;
        tracing::info!(
            latest = latest.number,
            releases = lineage.releases.len(),
            "found the kept releases"
        );
        let worker_files = files.clone();
        let releases = lineage.releases.clone();
        let inventory = Worker::run(&self.progress, move |worker| {
            worker_files.inventory(&releases, &CheckDepth::Content, worker)
        })
        .await?;
        let accepted = files.accepted_damage().await?;

        report.files = (inventory.keys.len() + inventory.bodies.len()) as u64;
        report.sound_releases = lineage
            .releases
            .iter()
            .map(|release| release.number)
            .collect();
        report.damaged.extend(
            lineage
                .mends
                .iter()
                .map(|mend| DamagedFile::new(&mend.key, mend.flaw)),
        );

        let mut lost = lineage.lost.clone();
        lost.extend(inventory.damaged.into_values());
        for file in &lost {
            report
                .sound_releases
                .retain(|number| !file.releases.contains(number));
            if accepted.covers(file) {
                report.given_up.extend(&file.releases);
            } else {
                report.damaged.push(file.clone());
            }
        }

        report.is_sound = report.damaged.is_empty();
        tracing::info!(
            files = report.files,
            damaged = report.damaged.len(),
            "checked the files"
        );
        Ok(DatasetFindings {
            report,
            lineage,
            lost,
            accepted,
        })
    }

    /// Records the damage that is given up, restores what can be made again, and inspects the dataset once
    /// more. Returns that second report, with the paths that are no longer damaged.
    async fn repair_files(
        &self,
        files: &ReleaseFiles,
        notices: &NoticeList,
    ) -> Result<CheckedDataset, Fault> {
        let findings = Box::pin(self.inspect(files)).await?;
        let accepted = findings.damage_to_accept(self.gives_up);
        if accepted != findings.accepted {
            files.accept_damage(&accepted).await?;
        }
        if findings.report.is_sound {
            return Ok(findings.report);
        }

        for mend in &findings.lineage.mends {
            files.mend(mend).await?;
        }
        // This moves the pointer to the last committed release.
        files.recovered().await?;
        if !files.is_reserved().await? {
            files.reserve().await?;
        }
        // Without a requested setting, this only restores either settings file from the other.
        files.change_settings(DatasetSettings::default()).await?;
        bar_sweeps_without_releases(&files.0.store).await?;

        remove_emptied(files, &findings.report.damaged).await?;
        let site = DatasetSite::new(&self.connection, files, self.progress.spool(), notices);
        // The second inspection names the damage that stops the site.
        if let Err(fault) = Box::pin(site.refresh()).await
            && fault.kind != FaultKind::Corrupt
        {
            return Err(fault);
        }

        let mut report = Box::pin(self.inspect(files)).await?.report;
        report.repaired = findings
            .report
            .damaged
            .into_iter()
            .map(|file| file.path)
            .filter(|path| report.damaged.iter().all(|file| file.path != *path))
            .collect();
        Ok(report)
    }
}

impl DatasetFindings {
    /// Returns the accepted damage after a repair. A file that no release needs is always accepted.
    fn damage_to_accept(&self, gives_up: bool) -> AcceptedDamage {
        let mut accepted = AcceptedDamage::default();
        for file in &self.lost {
            if file.releases.is_empty()
                || self.accepted.covers(file)
                || (gives_up && file.remedy == FileRemedy::GiveUp)
            {
                let releases = self
                    .lineage
                    .releases
                    .iter()
                    .filter(|release| file.releases.contains(&release.number));
                accepted
                    .releases
                    .extend(releases.map(|release| release.digest.clone()));
                accepted.files.insert(file.path.clone());
            }
        }
        accepted
    }
}

/// Lists the files of a dataset with their sizes; `None` for a web server, and for a client that may not
/// list.
async fn list_files(files: &ReleaseFiles) -> Result<Option<FileSizes>, Fault> {
    match files.sizes().await {
        Err(fault) if fault.kind == FaultKind::Configuration => Ok(None),
        sizes => sizes.map(Some),
    }
}

/// Returns what is wrong with `latest.json`, if it does not name the `latest` release.
async fn pointer_damage(files: &ReleaseFiles, latest: &Release) -> Result<Option<FileFlaw>, Fault> {
    match files.pointer().await {
        Ok(Some(pointer)) => {
            let is_right = pointer.sha256 == latest.digest
                && pointer.number == latest.number
                && pointer.dataset == latest.dataset;
            Ok(if is_right {
                None
            } else {
                Some(FileFlaw::Wrong)
            })
        }
        Ok(None) => Ok(Some(FileFlaw::Missing)),
        Err(fault) if fault.kind == FaultKind::Corrupt => Ok(Some(FileFlaw::Wrong)),
        Err(fault) => Err(fault),
    }
}

/// Checks the files that belong to no release: the pointer, the settings, the pages and the guard against old
/// sweeps. `sizes` is `None` if the store cannot be listed.
async fn check_auxiliary_files(
    files: &ReleaseFiles,
    latest: &Release,
    sizes: Option<&FileSizes>,
    report: &mut CheckedDataset,
) -> Result<(), Fault> {
    if let Some(flaw) = pointer_damage(files, latest).await? {
        report
            .damaged
            .push(DamagedFile::new(&files.pointer_key(), flaw));
    }
    match files.settings_damage(sizes.is_some()).await {
        // A server need not offer the settings.
        Err(fault) if fault.kind == FaultKind::Configuration && sizes.is_none() => {}
        damaged => report.damaged.extend(damaged?),
    }
    report
        .damaged
        .extend(site_damage(files, sizes, &mut report.warnings).await?);
    if sizes.is_none() {
        return Ok(());
    }

    if files.doubts_retention().await? {
        let dataset = report.topic.clone();
        report
            .warnings
            .push(Notice::RetentionUnknown { dataset }.to_string().into());
    }

    // Earlier versions spell the entry in other ways. A reader need not have access to it.
    let folder = Path::from(SWEEP_GUARD_FOLDER);
    let entries = files.0.store.list_with_delimiter(Some(&folder)).await;
    if entries.is_ok_and(|entries| entries.objects.is_empty()) {
        let guard = folder.join("needs=geoclaim-with-releases");
        report
            .damaged
            .push(DamagedFile::new(&guard, FileFlaw::Missing));
    }
    Ok(())
}

impl IntoFuture for DatasetCheck {
    type Output = Result<CheckedDataset, Fault>;
    type IntoFuture = JobFuture<CheckedDataset>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
