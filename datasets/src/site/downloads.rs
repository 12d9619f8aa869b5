//! Makes the plain files with whole releases.

use std::collections::BTreeMap;

use geoclaim_common::Fault;
use object_store::{Attributes, buffered::BufWriter, path::Path};
use tokio::io::{AsyncRead, AsyncWriteExt as _};

use super::{DatasetSite, names::WantedFile, stable::StableFiles};
use crate::{
    Notice,
    release::{DOWNLOADS, DatasetDownload, DownloadFormat, Release},
};

impl DatasetSite {
    /// Returns the length of each download that the store has.
    pub(super) async fn stored_downloads(&self) -> Result<BTreeMap<Path, u64>, Fault> {
        self.files.sizes_in(&self.files.0.below(DOWNLOADS)).await
    }

    /// Returns the downloads that the summary lists.
    pub(super) async fn listed_downloads(&self) -> Result<Vec<DatasetDownload>, Fault> {
        let summary = self.files.summary().await?;
        Ok(summary.map(|summary| summary.downloads).unwrap_or_default())
    }

    /// Exports the downloads that `releases` lack, and copies those of the first, the latest, to
    /// their stable names. Returns all downloads that exist then. A failure is only a notice.
    pub(super) async fn provide_downloads(
        &self,
        releases: &[Release],
        format: DownloadFormat,
        mut copies: StableFiles<'_>,
    ) -> Result<Vec<DatasetDownload>, Fault> {
        let stored = self.stored_downloads().await?;
        let listed = self.listed_downloads().await?;

        let mut downloads = Vec::new();
        for release in releases {
            let is_latest = release.number == releases[0].number;
            for file in self.wanted_files(release, format) {
                let path = file.key.to_string();
                let written = match stored.get(&file.key) {
                    Some(&bytes) if is_complete(&path, bytes, &listed) => Ok(bytes),
                    _ => {
                        let copies = is_latest.then_some(&mut copies);
                        Box::pin(self.make_download(release.number, &file, copies)).await
                    }
                };
                let Some(bytes) = self.ok_or_notice(written) else {
                    continue;
                };

                let mut stable_path = None;
                if is_latest {
                    let copied = Box::pin(copies.provide(&file, bytes)).await;
                    stable_path = self.ok_or_notice(copied).flatten();
                }
                downloads.push(DatasetDownload {
                    release: release.number,
                    table: file.table,
                    path,
                    bytes,
                    latest: stable_path,
                });
            }
        }

        let finished = copies.finish().await;
        self.ok_or_notice(finished);
        Ok(downloads)
    }

    /// Turns a failure into a notice.
    fn ok_or_notice<T>(&self, result: Result<T, Fault>) -> Option<T> {
        if let Err(fault) = &result {
            let cause = fault.one_line();
            self.notices.give(Notice::SiteBehind { cause });
        }
        result.ok()
    }

    /// Writes a file, which appears only when it is whole. Returns its length.
    pub(super) async fn upload(
        &self,
        mut source: impl AsyncRead + Send + Unpin,
        key: &Path,
        headers: Attributes,
    ) -> Result<u64, Fault> {
        let cannot = |error: std::io::Error| {
            Fault::unavailable(message!("cannot write {key}: {error}")).caused_by(&error)
        };
        let mut upload = BufWriter::new(self.files.0.store.clone(), key.clone())
            .with_attributes(headers)
            .with_max_concurrency(geoclaim_shard::plumbing::LARGE_TRANSFERS);
        match tokio::io::copy(&mut source, &mut upload).await {
            Ok(bytes) => upload.shutdown().await.map(|()| bytes).map_err(cannot),
            Err(error) => {
                // The janitor finds an upload that cannot be aborted.
                let _ = upload.abort().await;
                Err(cannot(error))
            }
        }
    }

    /// Exports and stores a file, and its copy if the release is the latest. Returns its length.
    #[cfg(feature = "parquet")]
    async fn make_download(
        &self,
        release: u64,
        file: &WantedFile,
        copies: Option<&mut StableFiles<'_>>,
    ) -> Result<u64, Fault> {
        let cannot = |error: std::io::Error| {
            Fault::unavailable(message!("cannot write {}: {error}", file.key)).caused_by(&error)
        };
        let folder = tempfile::tempdir_in(&self.spool.directory).map_err(cannot)?;
        // The layer of a GeoPackage gets the name of the file.
        let extension = file.key.extension().unwrap_or_default();
        let temporary_file = folder.path().join(format!("{}.{extension}", self.name()));

        let settings = geoclaim_consumer::ConsumeSettings {
            spool: self.spool.clone(),
            ..Default::default()
        };
        let mut job = crate::read::read_job(&self.connection)
            .settings(settings)
            .release(release);
        if let Some(table) = &file.table {
            job = job.tables([table]);
        }
        let report = job
            .to_crs(crate::TargetCrs::Source)
            .export(&temporary_file)
            .await?;
        report.check()?;
        for cause in report.losses {
            let path = file.key.to_string();
            self.notices.give(Notice::DownloadDiffers { path, cause });
        }

        let source = tokio::fs::File::open(&temporary_file)
            .await
            .map_err(cannot)?;
        let bytes = self.upload(source, &file.key, Attributes::new()).await?;
        if let Some(copies) = copies
            && let Ok(source) = tokio::fs::File::open(&temporary_file).await
        {
            // This only spares a download. After a failure, the caller copies the stored file.
            let _ = copies.replace(file, source).await;
        }
        Ok(bytes)
    }

    #[cfg(not(feature = "parquet"))]
    async fn make_download(
        &self,
        _: u64,
        _: &WantedFile,
        _: Option<&mut StableFiles<'_>>,
    ) -> Result<u64, Fault> {
        let _ = &self.spool;
        Err(without_downloads())
    }
}

/// Returns whether a stored download has content, and the length that the summary may list for it.
fn is_complete(path: &str, bytes: u64, listed: &[DatasetDownload]) -> bool {
    bytes > 0
        && listed
            .iter()
            .all(|download| download.path != path || download.bytes == bytes)
}

/// Returns the error of a build that cannot make downloads.
#[cfg(not(feature = "parquet"))]
pub(crate) fn without_downloads() -> Fault {
    let detail = message!(
        "cannot make a download: its writer is not compiled in; hint: build with the Cargo feature parquet"
    );
    Fault::configuration(detail).about(geoclaim_common::Setting::CargoFeatures)
}
