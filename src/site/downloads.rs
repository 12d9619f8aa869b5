//! Plain files with whole releases. Their names have the digest of the manifest, so none ever changes.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt as _;
use geoclaim_common::Fault;
use object_store::{ObjectStore as _, path::Path};

use super::DatasetSite;
use crate::{
    Notice,
    release::{DOWNLOADS, DatasetDownload, DownloadFormat, Release},
};

/// Most characters of the name of a dataset or a table in that of a file.
const NAME_LETTERS: usize = 80;

/// A file that a release should have.
struct WantedFile {
    key: Path,
    table: Option<String>,
}

/// Returns a name with only such characters as need no escape in an address or a shell.
fn plain(name: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-".contains(it);
    let letters = name.chars().map(|it| if is_plain(it) { it } else { '_' });
    letters.take(NAME_LETTERS).collect()
}

impl DatasetSite {
    fn wanted_files(&self, release: &Release, format: DownloadFormat) -> Vec<WantedFile> {
        let file = |stem: String, extension: &str, table: Option<String>| {
            let digest = &release.digest[..8];
            let name = format!("{DOWNLOADS}/{stem}-{}-{digest}.{extension}", release.number);
            let key = self.files.0.below(&name);
            WantedFile { key, table }
        };
        let dataset = plain(self.name());
        match format {
            DownloadFormat::None => Vec::new(),
            DownloadFormat::GeoPackage => vec![file(dataset, "gpkg", None)],
            DownloadFormat::GeoParquet if !release.has_names() => {
                vec![file(dataset, "parquet", None)]
            }
            DownloadFormat::GeoParquet => {
                let mut uses = BTreeMap::<String, u32>::new();
                let of_table = |name: String| {
                    let mut stem = format!("{dataset}.{}", plain(&name));
                    // Some file systems ignore the case.
                    let count = uses.entry(stem.to_lowercase()).or_default();
                    *count += 1;
                    if *count > 1 {
                        stem += &format!(".{count}");
                    }
                    file(stem, "parquet", Some(name))
                };
                release.names().into_iter().map(of_table).collect()
            }
        }
    }

    /// Returns the keys of the files that some releases should have.
    pub(super) fn wanted_keys(
        &self,
        releases: &[Release],
        format: DownloadFormat,
    ) -> BTreeSet<Path> {
        let files = releases.iter().flat_map(|it| self.wanted_files(it, format));
        files.map(|it| it.key).collect()
    }

    /// Returns the length of each download that the store has.
    pub(super) async fn stored_downloads(&self) -> Result<BTreeMap<Path, u64>, Fault> {
        let folder = self.files.0.below(DOWNLOADS);
        let files = self.files.0.store.list(Some(&folder));
        Ok(files
            .map_ok(|it| (it.location, it.size))
            .try_collect()
            .await?)
    }

    /// Makes the files that some releases lack. Returns all that they have then.
    pub(super) async fn provide_downloads(
        &self,
        releases: &[Release],
        format: DownloadFormat,
    ) -> Result<Vec<DatasetDownload>, Fault> {
        let stored = self.stored_downloads().await?;
        let noted = self
            .files
            .summary()
            .await?
            .map(|it| it.downloads)
            .unwrap_or_default();
        let mut all = Vec::new();
        for release in releases {
            for file in self.wanted_files(release, format) {
                let path = file.key.to_string();
                let is_whole = |bytes: &&u64| {
                    **bytes > 0
                        && noted
                            .iter()
                            .all(|it| it.path != path || it.bytes == **bytes)
                };
                let made = match stored.get(&file.key).filter(is_whole) {
                    Some(bytes) => Ok(*bytes),
                    None => Box::pin(self.make_download(release.number, &file)).await,
                };
                match made {
                    Ok(bytes) => all.push(DatasetDownload {
                        release: release.number,
                        table: file.table,
                        path,
                        bytes,
                    }),
                    Err(fault) => self.notices.give(Notice::SiteBehind {
                        cause: fault.one_line(),
                    }),
                }
            }
        }
        Ok(all)
    }

    /// Writes a file, which appears only when it is whole. Returns its length.
    #[cfg(feature = "parquet")]
    async fn make_download(&self, release: u64, file: &WantedFile) -> Result<u64, Fault> {
        use tokio::io::AsyncWriteExt as _;

        let cannot = |error: std::io::Error| {
            Fault::unavailable(format!("cannot write {}: {error}", file.key))
        };
        let folder = tempfile::tempdir_in(&self.spool.directory).map_err(cannot)?;
        // The layer of a GeoPackage gets the name of the file.
        let extension = file.key.extension().unwrap_or_default();
        let draft = folder.path().join(format!("{}.{extension}", self.name()));
        let settings = crate::ConsumeSettings {
            spool: self.spool.clone(),
            ..Default::default()
        };
        let mut job = self.connection.read().settings(settings).release(release);
        if let Some(table) = &file.table {
            job = job.tables([table]);
        }
        let report = job.to_crs(crate::TargetCrs::Source).export(&draft).await?;
        report.check()?;
        for cause in report.losses {
            let path = file.key.to_string();
            self.notices.give(Notice::DownloadDiffers { path, cause });
        }

        let mut source = tokio::fs::File::open(&draft).await.map_err(cannot)?;
        let store = self.files.0.store.clone();
        let mut upload = object_store::buffered::BufWriter::new(store, file.key.clone())
            .with_max_concurrency(crate::parts::LARGE_TRANSFERS);
        match tokio::io::copy(&mut source, &mut upload).await {
            Ok(bytes) => upload.shutdown().await.map(|()| bytes).map_err(cannot),
            Err(error) => {
                // The janitor finds an upload that cannot be aborted.
                let _ = upload.abort().await;
                Err(cannot(error))
            }
        }
    }

    #[cfg(not(feature = "parquet"))]
    async fn make_download(&self, _: u64, _: &WantedFile) -> Result<u64, Fault> {
        let _ = &self.spool;
        Err(without_downloads())
    }
}

/// Returns the error of a build that cannot make downloads.
#[cfg(not(feature = "parquet"))]
pub(crate) fn without_downloads() -> Fault {
    let detail = "cannot make a download: its writer is not compiled in; build geoclaim with the feature parquet";
    Fault::configuration(detail).about(crate::Setting::CargoFeatures)
}
