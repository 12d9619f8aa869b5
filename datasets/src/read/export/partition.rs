//! A partition of a release, which any process can read alone.

use std::{collections::HashSet, sync::Arc};

use geoclaim_common::{
    Fault, FaultKind, FeatureFilter, Setting,
    clock::Stopwatch,
    store::{self, lasting_url},
};
use geoclaim_consumer::{ConsumeSettings, areas::AreaSet};
use geoclaim_shard::plumbing::{BoxedJob, StoredArea, StoredWritten, restored_areas, stored_areas};
use geoclaim_table::Destination;
use serde::{Deserialize, Serialize};

use super::{ExportTable, RowOrder, columns::ColumnNeeds};
use crate::{
    ReadJob, ReadReport, TargetCrs,
    base::{
        address::DatasetAddress,
        selection::{TableChoice, TableSelection},
    },
    read::{OpenedRead, run::FoundState},
    release::{Release, ReleaseFiles, TableSlice, no_dataset},
};

/// Some rows of one release and selection. Made by [`ReadJob::partitions`].
///
/// It is small apart from its areas, and has no credentials. Send it to a worker with serde, as JSON. That worker needs
/// the same version of geoclaim, and takes its credentials from its own environment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TablePartition {
    /// Version of geoclaim. Two versions could disagree about the rows of a slice.
    pub(super) version: String,
    /// URL of the store without its query, or its absolute path.
    pub(super) store: String,
    pub(super) needs_token: bool,
    pub(super) dataset: String,
    /// Number of the release, and the digest of its manifest.
    pub(super) release: u64,
    pub(super) manifest: String,
    pub(super) selection: PartitionSelection,
    /// What the values of all partitions need, so that each has the same types.
    pub(super) needs: ColumnNeeds,
    pub(super) slice: TableSlice,
}

/// What a [`ReadJob`] selects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PartitionSelection {
    areas: Option<(Vec<StoredArea>, Option<StoredWritten>)>,
    is_clipping: bool,
    /// Without a CRS, the rows have that of the dataset.
    choice: TableChoice,
    tables: Option<Vec<String>>,
    table_filters: Vec<(String, FeatureFilter)>,
}

/// Returns the selected areas of a set for storing: in WGS 84, and in their original CRS if that is another.
fn selected_areas(set: &AreaSet) -> (Vec<StoredArea>, Option<StoredWritten>) {
    let (mut areas, mut in_original_crs) = stored_areas(set);
    let selected: HashSet<u64> = set.selected_digests().collect();
    let unselected: HashSet<&str> = set
        .all()
        .ids()
        .iter()
        .zip(set.digests())
        .filter(|(_, digest)| !selected.contains(*digest))
        .map(|(id, _)| &**id)
        .collect();

    for list in std::iter::once(&mut areas).chain(in_original_crs.as_mut().map(|(_, list)| list)) {
        list.retain(|(id, _)| !unselected.contains(id.as_str()));
    }
    (areas, in_original_crs)
}

impl PartitionSelection {
    pub(super) fn of(job: &ReadJob) -> Self {
        Self {
            areas: job.areas.as_deref().map(selected_areas),
            is_clipping: job.is_clipping,
            choice: TableChoice {
                epsg: job.crs.map_or(Some(4326), TargetCrs::code),
                ..job.choice.clone()
            },
            tables: job.tables.names.clone(),
            table_filters: job.tables.filters.clone(),
        }
    }

    /// Applies this selection to `job`, and opens the one table that it selects in `state`.
    pub(super) fn open_table(
        &self,
        mut job: ReadJob,
        store: store::Store,
        state: FoundState,
    ) -> Result<OpenedRead, Fault> {
        job.areas = self.areas.as_ref().map(|(areas, in_original_crs)| {
            Arc::new(restored_areas(areas, in_original_crs.as_ref()))
        });
        job.is_clipping = self.is_clipping;
        job.choice = self.choice.clone();
        job.tables = TableSelection {
            names: self.tables.clone(),
            filters: self.table_filters.clone(),
        };

        let mut state_report = ReadReport::default();
        if let FoundState::Dataset(files, release, _) = &state {
            job.settings.topic = files.0.folder.to_string();
            state_report.state_complete = true;
            state_report.release = Some(release.number);
        }
        OpenedRead::only(job.open_tables_in(
            store,
            state,
            Some(self.crs()),
            state_report,
            Stopwatch::start(),
        )?)
    }

    fn crs(&self) -> TargetCrs {
        self.choice.epsg.map_or(TargetCrs::Source, TargetCrs::Epsg)
    }
}

impl TablePartition {
    /// Returns the number of its release.
    pub fn release(&self) -> u64 {
        self.release
    }

    /// Returns a partition with the same columns and no rows. Reading it downloads only the manifest.
    #[must_use]
    pub fn without_rows(&self) -> Self {
        Self {
            slice: TableSlice::Nothing,
            ..self.clone()
        }
    }

    /// Returns the URL of the store in the URL of a store or of a dataset, if that has the token which
    /// this partition lacks.
    #[doc(hidden)]
    pub fn store_with_token(&self, text: &str) -> Option<String> {
        if !self.needs_token {
            return None;
        }
        let tokenless = self.store.trim_end_matches('/');
        let store_of_dataset = DatasetAddress::split(text).map(|address| address.store);
        store_of_dataset
            .into_iter()
            .chain([text.to_owned()])
            .find(|url| {
                store::has_token(url) && lasting_url(url).trim_end_matches('/') == tokenless
            })
    }

    /// Reads its rows, in the order of their ids. They have no descriptions. [Check](ReadReport::check) the report.
    ///
    /// `store` replaces the URL that the partition was made with: for a mirror, another mount point, or a web server
    /// that needs a token.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read, or no longer has the release.
    pub async fn read(
        &self,
        store: Option<&str>,
        settings: ConsumeSettings,
    ) -> Result<(ExportTable, ReadReport), Fault> {
        self.boxed_read(store, settings).await
    }

    #[inline(never)]
    fn boxed_read<'a>(
        &'a self,
        store: Option<&'a str>,
        settings: ConsumeSettings,
    ) -> BoxedJob<'a, (ExportTable, ReadReport)> {
        Box::pin(async move {
            settings.validate()?;
            self.check_usable(store.is_some())?;

            let url = store.unwrap_or(&self.store);
            let (store, traffic) = store::open_source(url, None)?;
            let files = ReleaseFiles::of(&store, &self.dataset);
            let mut release = self.pinned_release(&files, url).await?;
            // Each partition would download them again.
            for table in &mut release.tables {
                table.description = None;
            }

            let job = ReadJob::of_store(url, Some(&self.dataset)).settings(settings);
            let progress = job.progress();
            let state = FoundState::Dataset(files.clone(), Box::new(release), traffic);
            let mut opened = self.selection.open_table(job, store, state)?;
            opened.slice = self.slice.clone();
            let columns = opened.table.as_ref().map(|table| table.columns());
            let crs = Some(self.selection.crs());
            let read =
                Box::pin(opened.read_sorted(RowOrder::Id, Destination::GeoJson, crs, &progress))
                    .await;

            // A sweep in the meantime explains missing files.
            if !read
                .as_ref()
                .is_ok_and(|(_, report)| report.unreadable == 0)
                && let Err(fault) = self.pinned_release(&files, url).await
                && fault.kind == FaultKind::Missing
            {
                return Err(fault);
            }

            let (mut table, mut report) = read?;
            table
                .schema
                .retype(&columns.unwrap_or_default(), &self.needs);
            report.losses = table.losses_in_parquet().sentences();
            Ok((table, report))
        })
    }

    fn check_usable(&self, has_store: bool) -> Result<(), Fault> {
        let running = env!("CARGO_PKG_VERSION");
        if self.version != running {
            return Err(Fault::configuration(message!(
                "cannot read the partition: geoclaim {} has made it, and this is {running}; hint: install one version on all machines",
                self.version
            )));
        }
        if self.needs_token && !has_store {
            let detail = message!(
                "cannot read the partition from {}: the address had a token, which a partition does not contain; hint: give the worker the whole address",
                self.store
            );
            return Err(Fault::configuration(detail).about(Setting::Store));
        }
        Ok(())
    }

    /// Returns the release by the digest of its manifest, because its number can repeat after a restore.
    async fn pinned_release(&self, files: &ReleaseFiles, url: &str) -> Result<Release, Fault> {
        if let Some(release) = files.release_if_kept(&self.manifest).await? {
            return Ok(release);
        }
        // Wrong credentials look the same, and fail here.
        if files.pointer().await?.is_none() {
            return Err(no_dataset(url, Some(&self.dataset)));
        }
        let detail = message!(
            "cannot read the partition: the store no longer has release {} of {}, as after a sweep or a restore; hint: make new partitions, and keep releases for as long as a job runs",
            self.release,
            self.dataset
        );
        Err(Fault::new(FaultKind::Missing, detail))
    }
}
