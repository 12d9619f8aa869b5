//! Settings of a dataset. They are in a file beside its releases, so a rollback does not restore them.

use std::{fmt, str::FromStr, time::Duration};

use geoclaim_common::{Fault, clock::short_duration};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// Length of a day, in seconds.
pub(crate) const DAY_SECONDS: u64 = 86_400;

/// Which releases of a dataset stay. The default keeps those of 30 days.
///
/// As text, it is `forever`, a number, or a time such as `90d`. Its units are `s`, `min`, `h`, `d`, `w`, `mo`
/// (31 days) and `y` (366 days), so that no calendar month or year is cut short.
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
    /// Returns the rule for a person: with the whole name of its unit, such as `6 minutes`.
    pub fn in_words(self) -> String {
        let text = self.to_string();
        let names = [
            ("s", "second"),
            ("min", "minute"),
            ("h", "hour"),
            ("d", "day"),
        ];
        let spelled = names.iter().find_map(|(unit, name)| {
            let count = text.strip_suffix(*unit)?;
            let plural = if count == "1" { "" } else { "s" };
            Some(format!("{count} {name}{plural}"))
        });
        spelled.unwrap_or(text)
    }

    /// Returns the time in words if it is less than a day. Version 0.1 took `6m` for minutes, also
    /// if months were meant.
    pub(crate) fn if_brief(self) -> Option<String> {
        matches!(self, Self::Age(age) if age.as_secs() < DAY_SECONDS).then(|| self.in_words())
    }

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
            Self::Age(age) => f.write_str(&with_minutes_spelled(&short_duration(*age))),
            Self::Count(count) => count.fmt(f),
            Self::Forever => f.write_str("forever"),
        }
    }
}

/// Replaces the unit `m`, which people also read as months, by `min`. Version 0.1 has stored `m`.
fn with_minutes_spelled(text: &str) -> String {
    match text.strip_suffix('m') {
        Some(count) => format!("{count}min"),
        None => text.to_owned(),
    }
}

/// Parses a number with a unit of time, such as `90d` or `6mo`.
fn parse_age(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let unit_seconds = match unit {
        "s" => 1,
        "min" => 60,
        "h" => 3_600,
        "d" => DAY_SECONDS,
        "w" => 7 * DAY_SECONDS,
        "mo" => 31 * DAY_SECONDS,
        "y" => 366 * DAY_SECONDS,
        _ => return None,
    };
    let seconds = unit_seconds.checked_mul(count.parse().ok()?)?;
    Some(Duration::from_secs(seconds))
}

impl FromStr for KeepReleases {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        if text == "forever" {
            return Ok(Self::Forever);
        }
        match text.parse() {
            Ok(0) => Err(Fault::configuration(
                "expected at least 1, because the latest release stays",
            )),
            Ok(count) => Ok(Self::Count(count)),
            Err(_) => parse_age(text).map(Self::Age).ok_or_else(|| Fault::configuration(
                "expected forever, a number of releases, or a number with y (years), mo (months), w, d, h, min (minutes) or s, such as 6mo",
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
        with_minutes_spelled(&text)
            .parse()
            .map_err(|fault: Fault| D::Error::custom(fault.message))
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
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            keep_releases: self.keep_releases.or(other.keep_releases),
            pages: self.pages.or(other.pages),
            download: self.download.or(other.download),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_tells_minutes_from_months_and_does_not_overflow() {
        assert_eq!(parse_age("6min"), Some(Duration::from_secs(360)));
        assert_eq!(parse_age("6m"), None);
        assert_eq!(
            parse_age("6mo"),
            Some(Duration::from_secs(186 * DAY_SECONDS))
        );
        assert_eq!(parse_age("6"), None);
        assert_eq!(parse_age(&format!("{}y", u64::MAX)), None);
    }
}
