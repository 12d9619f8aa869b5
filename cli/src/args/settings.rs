//! Options that a dataset remembers beside its releases.

use clap::Args;
use geoclaim::{DownloadFormat, KeepReleases, PushJob};

use super::Given as _;

#[derive(Debug, Args)]
#[command(next_help_heading = "Settings that the dataset remembers")]
pub(crate) struct DatasetSettingArgs {
    /// Write a static web page for the dataset into the store, and add the dataset to the store's
    /// index page and list
    #[arg(long)]
    pages: bool,
    /// Remove the dataset's web page, and its entry in the store's index page and list
    #[arg(long, conflicts_with = "pages")]
    no_pages: bool,
    /// Also store the last two releases as files to download: parquet for one GeoParquet file per
    /// table, gpkg for one GeoPackage, or none
    #[arg(long, value_name = "FORMAT", alias = "downloads")]
    download: Option<DownloadFormat>,
    /// How much history a sweep keeps: forever, a number of releases, or a duration such as 90d,
    /// 6mo or 2y. A duration keeps at least two releases [default: 30d]
    #[arg(long, value_name = "N|TIME|forever")]
    keep_releases: Option<KeepReleases>,
}

impl DatasetSettingArgs {
    pub(crate) fn applied_to(&self, job: PushJob) -> PushJob {
        let pages = (self.pages || self.no_pages).then_some(self.pages);
        job.given(pages, PushJob::pages)
            .given(self.download, PushJob::download)
            .given(self.keep_releases, PushJob::keep_releases)
    }
}
