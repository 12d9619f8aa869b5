//! The releases of a dataset that stay, and the removal of all others.

use std::{collections::BTreeSet, sync::Arc};

use geoclaim_common::{
    Clock as _, Fault, FaultKind, Message, Timestamp, clock::SystemClock, platform::shell_word,
    store::without_token,
};
use geoclaim_shard::{
    Connection,
    plumbing::{NoticeList, Worker},
};
use parking_lot::Mutex;
use serde::Serialize;

use super::leftovers::{FileCount, remove_staged};
use crate::{
    Notice, StateProgress,
    release::{
        CheckDepth, DamagedFile, DatasetSettings, FileSizes, Inventory, KeepReleases, Lineage,
        ManifestRepair, Release, ReleaseFiles,
    },
};

/// Which releases a sweep is asked to keep.
#[derive(Clone, Copy, Debug)]
pub enum KeepRequest {
    /// Those of the dataset's own retention setting.
    Remembered,
    /// These, whatever the dataset's setting is.
    Exactly(KeepReleases),
    /// These, and those of the dataset's setting. A rule for several datasets must not cut the history of one
    /// by accident.
    AtLeast(KeepReleases),
}

impl KeepRequest {
    /// Keeps each release.
    pub const ALL: Self = Self::Exactly(KeepReleases::Forever);

    /// Returns whether a dataset can have lost its retention setting. A rule of the sweep explains
    /// why old releases exist, but not why a dataset without settings has pages.
    async fn lacks_retention(self, files: &ReleaseFiles) -> Result<bool, Fault> {
        Ok(files.doubts_retention().await?
            && (matches!(self, Self::Remembered) || files.summary().await?.is_some()))
    }

    /// Returns the retention that applies to a dataset with these releases: the requested or the stored one,
    /// whichever keeps more. Keeps all if the stored setting may have been lost.
    async fn rule(
        self,
        files: &ReleaseFiles,
        releases: &[Release],
        notices: &NoticeList,
    ) -> Result<KeepReleases, Fault> {
        let requested = match self {
            Self::Exactly(rule) => return Ok(rule),
            Self::AtLeast(rule) => Some(rule),
            Self::Remembered => None,
        };
        if releases.is_empty() {
            return Ok(KeepReleases::Forever);
        }
        if self.lacks_retention(files).await? {
            notices.give(Notice::RetentionUnknown {
                dataset: name_of(files),
            });
            return Ok(KeepReleases::Forever);
        }

        let remembered = files.settings().await?.keep_releases;
        // Of two rules that keep as many releases, one that does not erase old values wins.
        Ok(requested
            .into_iter()
            .chain(remembered)
            .max_by_key(|rule| (count_kept(*rule, releases), !rule.erases()))
            .unwrap_or_default())
    }
}

fn name_of(files: &ReleaseFiles) -> String {
    files.name().to_owned()
}

/// Returns how many of some releases a rule keeps. The newest comes first.
fn count_kept(rule: KeepReleases, releases: &[Release]) -> usize {
    let count = match rule {
        KeepReleases::Forever => usize::MAX,
        KeepReleases::Count(count) => usize::try_from(count.max(1)).unwrap_or(usize::MAX),
        KeepReleases::Age(age) => {
            let now = SystemClock.now();
            let young = releases
                .iter()
                .take_while(|release| now.since(Timestamp::from_millis(release.written_ms)) < age);
            // The release before the oldest young one was still the latest within that time.
            young.count().max(1) + 1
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
    /// Number of all files: those of the old releases, bodies, pages, downloads, and what killed pushes have left.
    pub files_deleted: u64,
    /// Size of all of these, in bytes.
    pub bytes_deleted: u64,
    /// The datasets whose releases were looked at.
    pub datasets: Vec<SweptDataset>,
    /// Why each damaged dataset was left alone, and each spared one was not erased, after
    /// [`ReleaseSweep::report_damage`](crate::ReleaseSweep::report_damage).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Message>,
    /// Whether the only problems are datasets that an erasure has spared.
    #[serde(skip)]
    pub is_refused: bool,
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

/// What the sweeps of all datasets of a store share.
#[derive(Clone, Debug)]
pub struct SweepContext {
    url: String,
    progress: StateProgress,
    pub(super) notices: NoticeList,
    /// The listing of the bodies, if the sweep has one.
    pub(super) bodies: Option<Arc<FileSizes>>,
    /// The error for each dataset that an erasure has spared. The sweep goes on with the others.
    spared: Arc<Mutex<BTreeSet<Message>>>,
}

impl SweepContext {
    /// Begins a sweep of the store of a connection.
    pub fn new(connection: &Connection, progress: &StateProgress) -> Self {
        Self {
            url: connection.store_url().to_owned(),
            progress: progress.clone(),
            notices: NoticeList::new(connection.notice_handler()),
            bodies: None,
            spared: Arc::default(),
        }
    }

    /// Returns the URL of a dataset as a word of a command.
    fn dataset_url(&self, files: &ReleaseFiles) -> String {
        let store = without_token(&self.url).trim_end_matches('/');
        shell_word(&format!("{store}/{}/", files.0.folder))
    }

    fn record_spared(&self, files: &ReleaseFiles, rule: KeepReleases) {
        self.spared.lock().insert(message!(
            "cannot erase the dataset {} along with others: it has a longer retention ({}); hint: run `geoclaim sweep {} --keep-releases 1 --delete` to erase its history too",
            name_of(files),
            rule.in_words(),
            self.dataset_url(files)
        ));
    }

    /// Returns the error for each dataset that an erasure has spared.
    pub fn spared(&self) -> Vec<Message> {
        self.spared.lock().iter().cloned().collect()
    }

    /// Returns the error for a dataset whose kept releases have damaged files.
    fn damage_error(&self, files: &ReleaseFiles, first: &DamagedFile) -> Fault {
        let url = self.dataset_url(files);
        let detail = message!(
            "cannot sweep the dataset {}: {first}; hint: `geoclaim verify {url} --no-copy` names all damage and its repair",
            name_of(files)
        );
        Fault::new(FaultKind::Corrupt, detail)
    }
}

/// The releases of one dataset, the newest first. Each sweep and cleaning needs one to delete anything, and gets none
/// if a kept release is damaged: the older ones may be the way back, and its lost files may name others.
#[derive(Clone, Debug)]
pub(super) struct KeptReleases {
    pub(super) files: ReleaseFiles,
    rule: KeepReleases,
    pub(super) kept: Vec<Release>,
    pub(super) obsolete: Vec<Release>,
    /// What the kept releases need.
    pub(super) inventory: Inventory,
    unused: FileSizes,
    mends: Vec<ManifestRepair>,
    /// Number of the release that the sweep has made.
    new_release: Option<u64>,
}

impl KeptReleases {
    /// Splits the releases of a dataset into kept and obsolete ones, and finds the files that only the
    /// obsolete ones need. Fails if a kept release has damage that was not accepted. Changes nothing.
    pub(super) async fn find(
        files: ReleaseFiles,
        request: KeepRequest,
        context: &SweepContext,
    ) -> Result<Self, Fault> {
        let latest = files.committed().await?;
        let sizes = files.sizes().await?;
        let Lineage {
            releases: mut kept,
            mut lost,
            mut mends,
        } = match latest {
            Some(latest) => {
                let reads_twins = false;
                files.lineage(&latest, Some(&sizes), reads_twins).await?
            }
            None => Lineage::default(),
        };

        let rule = request.rule(&files, &kept, &context.notices).await?;
        let is_erasure = matches!(request, KeepRequest::AtLeast(requested) if requested.erases());
        if is_erasure && !rule.erases() && !kept.is_empty() {
            context.record_spared(&files, rule);
        }
        let obsolete = kept.split_off(count_kept(rule, &kept));
        // Damage of the releases that are deleted does not matter.
        if let Some(oldest) = kept.last()
            && (!obsolete.is_empty() || rule.erases())
        {
            lost.retain(|file| file.releases.last() > Some(&oldest.number));
            mends.retain(|mend| mend.number >= oldest.number);
        }

        let depth = CheckDepth::Lengths {
            files: sizes,
            bodies: context.bodies.clone(),
        };
        let worker_files = files.clone();
        let releases = kept.clone();
        let inventory = Worker::run(&context.progress, move |worker| {
            worker_files.inventory(&releases, &depth, worker)
        })
        .await?;
        lost.extend(inventory.damaged.values().cloned());
        if !lost.is_empty() {
            let accepted = files.accepted_damage().await?;
            if let Some(first) = lost.iter().find(|file| !accepted.covers(file)) {
                return Err(context.damage_error(&files, first));
            }
        }

        let unused = files.unused(&inventory.keys, &obsolete).await?;
        Ok(Self {
            files,
            rule,
            kept,
            obsolete,
            inventory,
            unused,
            mends,
            new_release: None,
        })
    }

    /// Returns whether the retention of a dataset lets a release go. Reads only manifests.
    #[cfg(feature = "gpkg")]
    pub(super) async fn has_obsolete(files: &ReleaseFiles) -> Result<bool, Fault> {
        let Some(latest) = files.committed().await? else {
            return Ok(false);
        };
        let releases = files.whole_history(latest).await?;
        let rule = files.settings().await?.keep_releases.unwrap_or_default();
        Ok(count_kept(rule, &releases) < releases.len() && !files.doubts_retention().await?)
    }

    /// Warns of a retention so short that it may be a mistake.
    pub(super) fn warn(&self, context: &SweepContext) {
        if let Some(time) = self.rule.if_brief() {
            context.notices.give(Notice::BriefRetention {
                dataset: name_of(&self.files),
                time,
            });
        }
    }

    /// Returns the latest release if an erasure must compact it, because its change sets still have old
    /// values.
    fn to_compact(&self) -> Option<&Release> {
        let latest = self.kept.first()?;
        let has_old_values = latest
            .tables
            .iter()
            .any(|table| !table.since_base().is_empty());
        (has_old_values && self.rule.erases()).then_some(latest)
    }

    /// Returns what a sweep does to the dataset. One that only plans has not made its new release.
    pub(super) fn summary(&self, topic: String) -> SweptDataset {
        let planned = self.to_compact();
        SweptDataset {
            topic,
            releases_kept: self.kept.len() as u64,
            releases_deleted: self.obsolete.len() as u64 + u64::from(planned.is_some()),
            new_release: self.new_release.or(planned.map(|latest| latest.number + 1)),
            keep_releases: self.rule,
        }
    }

    /// Does the same as [`Self::find`] for a sweep that has the lease and deletes. Finishes the work
    /// of a killed push first.
    pub(super) async fn prepare(
        files: ReleaseFiles,
        request: KeepRequest,
        context: &SweepContext,
    ) -> Result<Self, Fault> {
        if files.committed().await?.is_some() {
            // This moves the pointer to the last committed release.
            files.recovered().await?;
        }

        let releases = Self::find(files.clone(), request, context).await?;
        for mend in &releases.mends {
            files.mend(mend).await?;
            let cause = format!(
                "{}, so it was restored from its second copy",
                DamagedFile::new(&mend.key, mend.flaw)
            );
            context.notices.give(Notice::StoreDamage { cause });
        }
        // Without a requested setting, this only restores either settings file from the other. A
        // sweep that may only delete gets a configuration fault, and leaves that to the next push.
        if !releases.kept.is_empty()
            && let Err(fault) = files.change_settings(DatasetSettings::default()).await
            && fault.kind != FaultKind::Configuration
        {
            return Err(fault);
        }

        match releases.to_compact() {
            Some(latest) => releases.compact(latest.clone(), context).await,
            None => Ok(releases),
        }
    }

    /// Commits a release with the features of the latest one and without older values. Returns the
    /// releases after that.
    async fn compact(&self, latest: Release, context: &SweepContext) -> Result<Self, Fault> {
        let number = latest.number + 1;
        let is_upgrade = latest.is_before_upgrade();
        let files = self.files.clone();
        let next = Worker::run(&context.progress, move |worker| {
            files.compacted(&latest, worker)
        })
        .await?;

        self.files
            .commit(Release {
                written_ms: SystemClock.now().as_millis(),
                ..next
            })
            .await?;
        if is_upgrade {
            context
                .notices
                .give(Notice::upgraded(&name_of(&self.files), number));
        }

        Ok(Self {
            new_release: Some(number),
            ..Self::find(self.files.clone(), KeepRequest::Exactly(self.rule), context).await?
        })
    }

    /// Deletes the obsolete releases, and what killed or refused pushes have left. The caller has had the lease of
    /// the dataset since it has found them.
    pub(super) async fn remove_obsolete(
        &self,
        deletes: bool,
        context: &SweepContext,
    ) -> Result<FileCount, Fault> {
        let mut count = remove_staged(&context.url, self.files.0.folder.as_ref(), deletes).await?;
        count += FileCount::of(self.unused.values().copied());
        if deletes {
            self.files
                .remove(self.unused.clone(), &self.obsolete)
                .await?;
        }
        Ok(count)
    }
}
