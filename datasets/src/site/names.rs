//! Names of the downloads. Those in `downloads/` have the digest of their manifest, so no file there
//! ever changes. Those in `latest/` stay from release to release.

use std::collections::{BTreeMap, BTreeSet};

use object_store::path::Path;

use super::DatasetSite;
use crate::release::{DOWNLOADS, DownloadFormat, Release, token_of};

/// Most characters of the name of a dataset or a table in that of a file.
const NAME_LETTERS: usize = 80;

/// A file that a release should have.
pub(super) struct WantedFile {
    pub(super) key: Path,
    /// Name of its copy while the release is the latest.
    pub(super) stable_name: String,
    pub(super) table: Option<String>,
}

/// Returns a name with only such characters as need no escape in a URL or a shell.
fn safe_name(name: &str) -> String {
    name.chars()
        .map(|letter| {
            if letter.is_ascii_alphanumeric() || letter == '-' {
                letter
            } else {
                '_'
            }
        })
        .take(NAME_LETTERS)
        .collect()
}

/// Returns the part of a stable name that stands for one of some tables. Unlike a count, a digest
/// never passes to another table.
fn stable_stem(table: &str, tables: &[String]) -> String {
    let stem = safe_name(table);
    let has_twin = tables
        .iter()
        .any(|other| other != table && other.eq_ignore_ascii_case(table));
    if stem == table && !has_twin {
        return stem;
    }
    format!("{stem}.{}", token_of(table))
}

impl DatasetSite {
    /// Returns the downloads that a release should have: one GeoPackage, or one GeoParquet file for
    /// each table.
    pub(super) fn wanted_files(
        &self,
        release: &Release,
        format: DownloadFormat,
    ) -> Vec<WantedFile> {
        let dataset = safe_name(self.name());
        let tables = release.names();
        let file = |stem: String, extension: &str, table: Option<String>| {
            let digest = &release.digest[..8];
            let name = format!("{DOWNLOADS}/{stem}-{}-{digest}.{extension}", release.number);
            let key = self.files.0.below(&name);
            let stable_name = match &table {
                Some(table) => format!("{dataset}.{}.{extension}", stable_stem(table, &tables)),
                None => format!("{dataset}.{extension}"),
            };
            WantedFile {
                key,
                stable_name,
                table,
            }
        };

        match format {
            DownloadFormat::None => Vec::new(),
            DownloadFormat::GeoPackage => vec![file(dataset.clone(), "gpkg", None)],
            DownloadFormat::GeoParquet if !release.has_names() => {
                vec![file(dataset.clone(), "parquet", None)]
            }
            DownloadFormat::GeoParquet => {
                let mut uses = BTreeMap::<String, u32>::new();
                let mut files = Vec::new();
                for name in &tables {
                    let mut stem = format!("{dataset}.{}", safe_name(name));
                    // Some file systems ignore the case.
                    let count = uses.entry(stem.to_lowercase()).or_default();
                    *count += 1;
                    if *count > 1 {
                        stem += &format!(".{count}");
                    }
                    files.push(file(stem, "parquet", Some(name.clone())));
                }
                files
            }
        }
    }

    /// Returns the keys of the files that some releases should have.
    pub(super) fn wanted_keys(
        &self,
        releases: &[Release],
        format: DownloadFormat,
    ) -> BTreeSet<Path> {
        releases
            .iter()
            .flat_map(|release| self.wanted_files(release, format))
            .map(|file| file.key)
            .collect()
    }
}
