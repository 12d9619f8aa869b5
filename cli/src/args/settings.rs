//! Options that a dataset remembers beside its releases.

use clap::Args;
use geoclaim::{DownloadFormat, KeepReleases, PushJob};

use super::Given as _;

#[derive(Debug, Args)]
#[command(next_help_heading = "Settings that the dataset remembers")]
pub(crate) struct DatasetSettingArgs {
    /// Give the dataset a web page in the store, and put it on the page and the list of the store
    #[arg(long)]
    pages: bool,
    /// Remove that page, and the dataset from that list
    #[arg(long, conflicts_with = "pages")]
    no_pages: bool,
    /// Offer the last two releases as plain files: parquet for a GeoParquet file of each table, gpkg for one GeoPackage, or none
    #[arg(long, value_name = "FORMAT", alias = "downloads")]
    download: Option<DownloadFormat>,
    /// Releases that a sweep keeps: forever, their number, or a time such as 90d, 6mo or 2y, which keeps at least two [default: 30d]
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
