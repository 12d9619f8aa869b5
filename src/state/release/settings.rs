//! Settings of a dataset. They are in a file beside its releases, so a rollback does not restore them.

use std::{fmt, str::FromStr, time::Duration};

use geoclaim_common::{
    Fault, FaultKind,
    clock::{UNITS, short_duration},
    store,
};
use object_store::path::Path;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::{ReleaseFiles, files::NOTE_BYTES};

/// Which releases of a dataset stay. The default keeps those of 30 days.
///
/// As text, it is `forever`, a number, or a time such as `90d`.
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
    /// All of them.
    Forever,
}

impl KeepReleases {
    /// Returns whether the rule asks that no old value stays.
    pub(crate) fn erases(self) -> bool {
        matches!(self, Self::Count(..=1))
    }
}

impl Default for KeepReleases {
    fn default() -> Self {
        Self::Age(Duration::from_secs(30 * 86_400))
    }
}

impl fmt::Display for KeepReleases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Age(age) => f.write_str(&short_duration(*age)),
            Self::Count(count) => count.fmt(f),
            Self::Forever => f.write_str("forever"),
        }
    }
}

impl FromStr for KeepReleases {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        let age = UNITS.iter().find_map(|(unit, seconds)| {
            let count: u64 = text.strip_suffix(*unit)?.parse().ok()?;
            count.checked_mul(*seconds).map(Duration::from_secs)
        });
        match (text.parse(), age) {
            (Ok(0), _) => Err(Fault::configuration(
                "expected at least 1, because the latest release stays",
            )),
            (Ok(count), _) => Ok(Self::Count(count)),
            (_, Some(age)) => Ok(Self::Age(age)),
            _ if text == "forever" => Ok(Self::Forever),
            _ => Err(Fault::configuration(
                "expected forever, a number of releases, or a number with s, m, h or d, such as 365d",
            )),
        }
    }
}

impl Serialize for KeepReleases {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Count(0) => serializer.collect_str(&1),
            _ => serializer.collect_str(self),
        }
    }
}

impl<'de> Deserialize<'de> for KeepReleases {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse()
            .map_err(|it: Fault| D::Error::custom(it.detail))
    }
}

/// Format of the files that a dataset offers to those without geoclaim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DownloadFormat {
    /// No files. As text, `none`.
    #[serde(rename = "none")]
    None,
    /// A GeoParquet file for each table. As text, `parquet`.
    #[serde(rename = "parquet")]
    GeoParquet,
    /// One GeoPackage with all tables. As text, `gpkg`.
    #[serde(rename = "gpkg")]
    GeoPackage,
}

impl FromStr for DownloadFormat {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        match &*text.to_ascii_lowercase() {
            "none" => Ok(Self::None),
            "parquet" | "geoparquet" => Ok(Self::GeoParquet),
            "gpkg" | "geopackage" => Ok(Self::GeoPackage),
            _ => Err(Fault::configuration("expected parquet, gpkg or none")),
        }
    }
}

/// What a dataset remembers beside its releases. `None` is a setting that no push has made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DatasetSettings {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keep_releases: Option<KeepReleases>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pages: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) download: Option<DownloadFormat>,
}

impl DatasetSettings {
    /// Returns its settings, and those of another one where it has none.
    fn or(self, other: Self) -> Self {
        Self {
            keep_releases: self.keep_releases.or(other.keep_releases),
            pages: self.pages.or(other.pages),
            download: self.download.or(other.download),
        }
    }
}

impl ReleaseFiles {
    fn settings_key(&self) -> Path {
        self.0.below("settings.json")
    }

    /// A damaged file is an error, because a sweep would otherwise delete what the dataset is to keep.
    pub(crate) async fn settings(&self) -> Result<DatasetSettings, Fault> {
        let key = self.settings_key();
        let Some(text) = store::read(&self.0.store, &key, NOTE_BYTES).await? else {
            return Ok(DatasetSettings::default());
        };
        serde_json::from_slice(&text).map_err(|why| {
            let detail = format!(
                "cannot read {key}: {why}; delete the file, and push again with the retention, pages and downloads that the dataset shall have"
            );
            Fault::new(FaultKind::Corrupt, detail)
        })
    }

    /// Stores these settings, and keeps the others. The caller has the turn of the dataset.
    pub(crate) async fn change_settings(&self, given: DatasetSettings) -> Result<(), Fault> {
        if given == DatasetSettings::default() {
            return Ok(());
        }
        let before = self.settings().await?;
        let now = given.or(before);
        if now == before {
            return Ok(());
        }
        let text = serde_json::to_vec(&now).unwrap_or_default();
        self.0.put_uncached(&self.settings_key(), text.into()).await
    }
}
