//! Stores the settings of a dataset twice, so that a lost `settings.json` does not look like the default retention.
//!
//! `settings.json` counts, because earlier programs change only that. The copy is in the file that reserves the folder.

use geoclaim_common::{Clock as _, Fault, FaultKind, Timestamp, clock::SystemClock};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use super::{
    damage::{DamagedFile, FileFlaw, FileRemedy},
    files::{RESERVATION, ReleaseFiles},
};
use crate::release::{DatasetSettings, KeepReleases, format::settings::DAY_SECONDS};

/// Days after its successor by which a daily sweep with the default retention has deleted release 1.
const FIRST_DUE_DAYS: u64 = 31;

/// The same for a later release. The dataset is then known to lose old releases, so a weekly sweep is allowed for.
const LATER_DUE_DAYS: u64 = 38;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct StoredSettings {
    #[serde(flatten)]
    settings: DatasetSettings,
    /// Tells an emptied copy from one that an earlier program has never written.
    #[serde(default)]
    has_copy: bool,
}

#[derive(Serialize, Deserialize)]
struct SettingsCopy {
    geoclaim_settings: DatasetSettings,
}

impl ReleaseFiles {
    pub(crate) fn settings_key(&self) -> Path {
        self.0.below("settings.json")
    }

    async fn stored_settings(&self) -> Result<Result<StoredSettings, FileFlaw>, Fault> {
        let text = self
            .note(&self.settings_key())
            .await?
            .ok_or(FileFlaw::Missing);
        Ok(text.and_then(|text| serde_json::from_slice(&text).or(Err(FileFlaw::Wrong))))
    }

    /// The copy is `None` if its file is empty.
    async fn copied_settings(&self) -> Result<Result<Option<DatasetSettings>, FileFlaw>, Fault> {
        Ok(match self.note(&self.0.below(RESERVATION)).await? {
            None => Err(FileFlaw::Missing),
            Some(text) if text.is_empty() => Ok(None),
            Some(text) => serde_json::from_slice::<SettingsCopy>(&text)
                .map(|copy| Some(copy.geoclaim_settings))
                .or(Err(FileFlaw::Wrong)),
        })
    }

    pub(crate) async fn is_reserved(&self) -> Result<bool, Fault> {
        Ok(self.copied_settings().await?.is_ok())
    }

    fn damaged_settings(&self) -> Fault {
        let detail = message!(
            "cannot read {}: it is damaged; hint: delete the file, and push again with the retention, pages and downloads that the dataset shall have",
            self.settings_key()
        );
        Fault::new(FaultKind::Corrupt, detail)
    }

    /// A damaged file is an error, because a sweep would otherwise delete what the dataset is to keep.
    pub(crate) async fn settings(&self) -> Result<DatasetSettings, Fault> {
        let (stored, copy) = tokio::join!(self.stored_settings(), self.copied_settings());
        match stored? {
            Ok(stored) => Ok(stored.settings),
            Err(FileFlaw::Missing) => Ok(copy?.ok().flatten().unwrap_or_default()),
            Err(FileFlaw::Wrong) => Err(self.damaged_settings()),
        }
    }

    /// Returns whether the dataset is known to have these settings.
    pub(crate) async fn has_settings(&self, requested: DatasetSettings) -> bool {
        self.settings()
            .await
            .is_ok_and(|stored| requested.or(stored) == stored)
    }

    /// Returns whether a dataset without any record of its settings can have lost them: it has pages or downloads,
    /// or a release that the default retention would have deleted before. Needs the permission to list.
    pub(crate) async fn doubts_retention(&self) -> Result<bool, Fault> {
        if self.stored_settings().await? != Err(FileFlaw::Missing)
            || matches!(self.copied_settings().await?, Ok(Some(_)))
        {
            return Ok(false);
        }
        self.has_traces_of_settings().await
    }

    /// Returns whether the dataset has a summary, or a release that the default retention would
    /// have deleted. Either suggests that it has had settings.
    async fn has_traces_of_settings(&self) -> Result<bool, Fault> {
        let (summary, listed) = tokio::join!(self.summary(), self.0.list());
        if summary?.is_some() {
            return Ok(true);
        }

        let numbers = listed?.numbers;
        let days = if numbers.contains(&1) {
            FIRST_DUE_DAYS
        } else {
            LATER_DUE_DAYS
        };
        // The default keeps two releases of any age.
        let [_, successors @ .., _] = &numbers[..] else {
            return Ok(false);
        };
        // A release becomes obsolete by the age of its successor, so the oldest readable successor
        // decides.
        for &number in successors {
            if let Some((release, _)) = self.commit_at(number).await? {
                let age = SystemClock
                    .now()
                    .since(Timestamp::from_millis(release.written_ms));
                return Ok(age.as_secs() > days * DAY_SECONDS);
            }
        }
        Ok(false)
    }

    /// Returns which of `settings.json` and its copy are damaged. The copy is reported only if the
    /// store `can_list`, because other stores need not serve it.
    pub(crate) async fn settings_damage(&self, can_list: bool) -> Result<Vec<DamagedFile>, Fault> {
        let stored = self.stored_settings().await?;
        let copy = self.copied_settings().await?;
        let copied = copy.ok().flatten();

        let mut damaged = Vec::new();
        match stored {
            Ok(_) => {}
            // `settings.json` is not written for the default settings, so its absence is no damage.
            Err(FileFlaw::Missing) if copied.unwrap_or_default() == DatasetSettings::default() => {}
            Err(flaw) => damaged.push(DamagedFile {
                remedy: if copied.is_some() {
                    FileRemedy::Repair
                } else {
                    FileRemedy::SetRetention
                },
                ..DamagedFile::new(&self.settings_key(), flaw)
            }),
        }

        let is_emptied = copied.is_none() && stored.is_ok_and(|stored| stored.has_copy);
        let copy_problem = if is_emptied && copy.is_ok() {
            Some(FileFlaw::Wrong)
        } else {
            copy.err()
        };
        if can_list && let Some(flaw) = copy_problem {
            damaged.push(DamagedFile::new(&self.0.below(RESERVATION), flaw));
        }
        Ok(damaged)
    }

    /// Stores these settings, keeps the others, and mends either file from the other. The caller has the lease of
    /// the dataset. Returns whether the retention is in doubt, so that all releases stay.
    pub(crate) async fn change_settings(
        &self,
        mut requested: DatasetSettings,
    ) -> Result<bool, Fault> {
        let (stored, copy) = tokio::try_join!(self.stored_settings(), self.copied_settings())?;
        let copy = copy.ok().flatten();
        let before = stored.ok().map(|stored| stored.settings).or(copy);
        let is_in_doubt = before.is_none()
            && requested.keep_releases.is_none()
            && (stored == Err(FileFlaw::Wrong) || self.has_traces_of_settings().await?);
        if is_in_doubt {
            // Nothing is stored, so the doubt remains until a push makes a setting.
            if requested == DatasetSettings::default() {
                return Ok(true);
            }
            requested.keep_releases = Some(KeepReleases::Forever);
        }

        let settings = requested.or(before.unwrap_or_default());
        if copy != Some(settings) {
            let text = serde_json::to_vec(&SettingsCopy {
                geoclaim_settings: settings,
            })
            .unwrap_or_default();
            self.0
                .put_uncached(&self.0.below(RESERVATION), text.into())
                .await?;
        }

        let is_up_to_date = match stored {
            Ok(stored) => stored.settings == settings,
            Err(flaw) => flaw == FileFlaw::Missing && settings == DatasetSettings::default(),
        };
        if !is_up_to_date {
            let text = serde_json::to_vec(&StoredSettings {
                settings,
                has_copy: true,
            })
            .unwrap_or_default();
            self.0
                .put_uncached(&self.settings_key(), text.into())
                .await?;
        }
        Ok(is_in_doubt)
    }
}
