//! Pages and downloads of a store, for those without geoclaim.
//!
//! All of them are derived from the releases and the settings. Each push and each deleting sweep compares them with
//! what they should be, so it mends what a killed one has left.
//!
//! - `downloads.rs` makes the plain files of the releases that `offer.rs` chooses, and `removal.rs` deletes the others.
//! - `names.rs` names them, and `stable.rs` keeps copies of the latest ones under names that stay.
//! - `sample_rows.rs` shows a few rows of each table in the page of a dataset.
//! - `dataset_page.rs` and `store_page.rs` make the pages, with the frame of `html.rs` and the map of `locator.rs`.
//! - `own_file.rs` writes them, and leaves the files of others alone.

#![warn(clippy::too_many_lines, clippy::match_bool)]

mod dataset_page;
mod downloads;
mod html;
mod locator;
mod names;
mod offer;
mod own_file;
mod removal;
mod sample_rows;
mod stable;
mod store_page;

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{Fault, Spool, store::layout::RELEASES};
use geoclaim_shard::{
    Connection,
    plumbing::{NoticeList, PublishLease, TRANSFERS},
};
use object_store::path::Path;
use parking_lot::Mutex;

use self::{
    dataset_page::DatasetPage,
    own_file::{FileChore, OwnFile},
    stable::StableFiles,
};
use crate::{
    Notice,
    release::{
        DatasetDownload, DatasetList, DatasetSettings, DownloadFormat, ListedDataset, Release,
        ReleaseFiles, datasets,
    },
    status::status_of_releases,
    topics::TopicPlace,
};
#[cfg(not(feature = "parquet"))]
pub(crate) use downloads::without_downloads;
pub(crate) use stable::outdated_copies;

/// Name of each page in its folder.
const PAGE: &str = "index.html";

/// Most releases on a page. Each costs a request in each push.
const RELEASES_SHOWN: u64 = 100;

/// Name of the lease for writing the list and the pages of the store. No dataset can have it.
const LIST_LEASE: &str = ".list";

/// The pages and downloads of one dataset, for a job that has its lease.
#[derive(Clone, Debug)]
pub(crate) struct DatasetSite {
    connection: Connection,
    files: ReleaseFiles,
    spool: Spool,
    notices: NoticeList,
    ledger: Arc<Mutex<SiteLedger>>,
}

/// What a job has learnt about the files of a site, and done to them.
#[derive(Debug, Default)]
struct SiteLedger {
    /// The downloads that are proven to be ours.
    own_downloads: BTreeSet<Path>,
    removed_files: u64,
    removed_bytes: u64,
}

impl DatasetSite {
    /// `connection` gives only the URL of the store.
    pub(crate) fn new(
        connection: &Connection,
        files: &ReleaseFiles,
        spool: &Spool,
        notices: &NoticeList,
    ) -> Self {
        let name = files.name();
        Self {
            connection: Connection::new(TopicPlace::Nowhere, name, connection.store_url())
                .object_store(files.0.store.clone()),
            files: files.clone(),
            spool: spool.clone(),
            notices: notices.clone(),
            ledger: Arc::default(),
        }
    }

    fn name(&self) -> &str {
        self.connection.topic_name()
    }

    /// Makes the pages and downloads agree with the releases and the settings. Returns the summary, if the dataset offers
    /// anything. A download that cannot be made is only a notice, because the pages must lose their old entries anyway.
    pub(crate) async fn refresh(&self) -> Result<Option<ListedDataset>, Fault> {
        let settings = self.settings().await?;
        // The dataset has never had pages or downloads, so there is nothing to remove either.
        if settings.pages.is_none() && settings.download.is_none() {
            return Ok(None);
        }
        let Some(pointer) = self.files.pointer().await? else {
            return Ok(None);
        };

        let latest = self.files.release(&pointer.sha256).await?;
        let first = first_shown(&settings, latest.number);
        let releases = self.files.history(latest, first).await?;
        let format = settings.download.unwrap_or(DownloadFormat::None);
        let offered = self.offered(&releases).await?;

        // The removals come first, so that no later failure leaves a file with withheld values.
        let kept = self.wanted_keys(offered, format);
        let (removal, copies) = tokio::join!(
            Box::pin(self.remove_other_downloads(&kept)),
            Box::pin(StableFiles::withdraw(self, &releases, format))
        );
        // This must not run beside the removal, which would take the staging file of the page for
        // a leftover.
        let sample_rows = Box::pin(self.withdraw_rows(&releases)).await;
        removal?;
        let copies = copies?;
        let sample_rows = sample_rows?;

        let downloads = self.provide_downloads(offered, format, copies).await?;

        let has_page = settings.pages == Some(true);
        let summary = self
            .update_page(&releases, downloads, has_page, sample_rows)
            .await?;
        let offers_anything = has_page || format != DownloadFormat::None;
        self.write_or_remove_summary(offers_anything.then_some(&summary))
            .await?;

        // These files have no values of features, so they must not hold up a sweep.
        if settings.pages.is_some()
            && let Err(fault) = self.refresh_list().await
        {
            let cause = format!(
                "cannot write the page or the list of the store: {}",
                fault.one_line()
            );
            self.notices.give(Notice::SiteBehind { cause });
        }
        tracing::info!(
            has_page,
            downloads = summary.downloads.len(),
            "updated the pages and downloads"
        );
        Ok(offers_anything.then_some(summary))
    }

    /// Returns the settings. If they were lost, the summary shows what the site still offers.
    async fn settings(&self) -> Result<DatasetSettings, Fault> {
        let (settings, summary) = tokio::join!(self.files.settings(), self.files.summary());
        let mut settings = settings?;
        if settings.pages.is_none()
            && settings.download.is_none()
            && let Some(summary) = summary?
        {
            if summary.page.is_some() {
                settings.pages = Some(true);
            }
            settings.download = summary.downloads.first().map(|download| {
                if download.path.ends_with(".gpkg") {
                    DownloadFormat::GeoPackage
                } else {
                    DownloadFormat::GeoParquet
                }
            });
        }
        Ok(settings)
    }

    /// Writes or removes the page of the dataset, and returns its summary. `releases` begin with
    /// the latest, whose sample `rows` may be known.
    async fn update_page(
        &self,
        releases: &[Release],
        downloads: Vec<DatasetDownload>,
        has_page: bool,
        rows: Option<Vec<String>>,
    ) -> Result<ListedDataset, Fault> {
        let status = status_of_releases(&self.files, releases).await?;
        let key = self.files.0.below(PAGE);
        let summary = ListedDataset {
            name: self.name().to_owned(),
            about: status.about.clone(),
            release: releases[0].number,
            time: status.releases[0].time.clone(),
            features: status.releases[0].features,
            extent: dataset_page::extent_of(&releases[0]),
            page: has_page.then(|| key.to_string()),
            downloads,
        };

        let mut text = None;
        if has_page {
            let reads: Vec<_> = releases[0]
                .tables
                .iter()
                .map(|table| self.files.description(table))
                .collect();
            let descriptions: Vec<_> = stream::iter(reads)
                .buffered(TRANSFERS)
                .try_collect()
                .await?;
            let rows = match rows {
                Some(rows) => rows,
                None => self.sample_rows(&releases[0]).await,
            };
            let page = DatasetPage {
                summary: &summary,
                status: &status,
                descriptions: &descriptions,
                rows: &rows,
            };
            text = Some(page.html());
        }
        self.write_or_remove(OwnFile::Page(key), text).await?;
        Ok(summary)
    }

    async fn write_or_remove_summary(&self, summary: Option<&ListedDataset>) -> Result<(), Fault> {
        let text = summary.and_then(|summary| serde_json::to_string(summary).ok());
        self.write_or_remove(OwnFile::Summary(self.files.summary_key()), text)
            .await
    }

    /// Makes the list and the pages of the store from the summaries. Pushes of different datasets take a lease for that.
    async fn refresh_list(&self) -> Result<(), Fault> {
        let store = &self.files.0.store;
        let url = self.connection.store_url();
        let lease = PublishLease::of_dataset(url, store, Some(LIST_LEASE), &self.notices).await?;
        lease.during(Box::pin(self.write_list())).await
    }

    /// Writes the list and the index pages of the store from the summaries of all datasets with a
    /// page, or removes them if there is none.
    async fn write_list(&self) -> Result<(), Fault> {
        let store = &self.files.0.store;
        let names = datasets(store).await?;
        let files: Vec<_> = names
            .iter()
            .map(|name| ReleaseFiles::of(store, name))
            .collect();
        let reads: Vec<_> = files.iter().map(ReleaseFiles::summary).collect();
        let summaries: Vec<_> = stream::iter(reads)
            .buffered(TRANSFERS)
            .try_collect()
            .await?;

        // A folder that was copied or renamed has the summary of another dataset until its next push.
        let listed = names.iter().zip(summaries).filter_map(|(name, summary)| {
            summary.filter(|summary| summary.page.is_some() && summary.name == *name)
        });
        let list =
            Some(DatasetList::new(listed.collect())).filter(|list| !list.datasets.is_empty());

        let text = list
            .as_ref()
            .and_then(|list| serde_json::to_string(list).ok());
        self.write_or_remove(OwnFile::List, text).await?;
        // Some servers offer only the folder of the releases.
        for (key, root) in [
            (Path::from(RELEASES).join(PAGE), "../"),
            (Path::from(PAGE), ""),
        ] {
            let text = list.as_ref().map(|list| store_page::html(list, root));
            self.write_or_remove(OwnFile::Page(key), text).await?;
        }
        Ok(())
    }

    /// Gives a file this text, or removes it.
    async fn write_or_remove(&self, file: OwnFile, text: Option<String>) -> Result<(), Fault> {
        match file.write_or_remove(&self.files.0, text).await? {
            FileChore::None => {}
            FileChore::Report(key) => self.notices.give(Notice::ForeignPage {
                path: key.to_string(),
            }),
            FileChore::Remove(key, bytes) => self.remove(&key, bytes).await?,
        }
        Ok(())
    }
}

/// Returns the number of the oldest release that the dataset shows.
fn first_shown(settings: &DatasetSettings, latest: u64) -> u64 {
    if settings
        .keep_releases
        .is_some_and(|retention| retention.erases())
    {
        return latest;
    }
    latest.saturating_sub(RELEASES_SHOWN - 1)
}
