//! Run of a read job: finds the rows of the state or of the release, and passes them on as features.

use std::sync::Arc;

use geoclaim_common::{
    Fault, Timestamp,
    clock::Stopwatch,
    store::{self, Store, Traffic},
};
use geoclaim_shard::plumbing::{
    CurrentState, Manifest, Region, Snapshots, Worker, near_rows, span,
};
#[cfg(feature = "parquet")]
use geoclaim_table::description::TableDescription;
use geoclaim_table::{Destination, Losses, Rows, TableShape};
use parking_lot::Mutex;

use super::{
    PropertyForm, ReadJob, ReadReport, RowOrigin, StateOrigin,
    receiver::TakeFeatures,
    rows::RowReading,
    stored::{last_snapshot, latest_release},
    table::TakeRows,
};
use crate::{
    JobFuture, RegionFeature,
    base::selection::{TableChoice, in_table, needs_one_table},
    read::batches::{feature_of_row, rows_of_features},
    release::{
        BatchReceiver, Release, ReleaseFiles, ReleasedTable, TableSlice, awaiting_mirror,
        no_dataset, straight_rows,
    },
};

/// Rows of the state, ready to be read.
pub(super) enum StateRows {
    Region(Box<Region>),
    Snapshot(Snapshots, Box<Manifest>),
    Table(ReleaseFiles, Box<ReleasedTable>, Arc<Traffic>),
}

/// What a job has found.
pub(super) enum FoundState {
    Stream(StateRows),
    Dataset(ReleaseFiles, Box<Release>, Arc<Traffic>),
}

/// A job that has found its rows.
pub(crate) struct OpenedRead {
    /// For a dataset, the table of the result.
    pub(crate) table: Option<ReleasedTable>,
    /// For a dataset, the shape of its release.
    source: Option<TableShape>,
    pub(super) rows: StateRows,
    /// For a dataset, which of its rows are read.
    pub(super) slice: TableSlice,
    pub(super) reading: RowReading,
    /// For a dataset, the line that names its release in a description.
    #[cfg_attr(not(all(feature = "parquet", feature = "gpkg")), allow(dead_code))]
    pub(crate) stamp: String,
    /// What the report says about the state.
    state_report: ReadReport,
    started: Stopwatch,
}

impl OpenedRead {
    /// Returns the table of a job that takes only one.
    pub(super) fn only(tables: Vec<Self>) -> Result<Self, Fault> {
        match <[_; 1]>::try_from(tables) {
            Ok([only]) => Ok(only),
            Err(tables) => {
                let names: Vec<_> = tables
                    .iter()
                    .filter_map(|opened| Some(&opened.table.as_ref()?.name))
                    .collect();
                Err(needs_one_table("read the dataset as one table", &names))
            }
        }
    }

    /// Returns what the geometries of a dataset lose on their way to a destination.
    pub(crate) fn losses(&self, destination: Destination) -> Losses {
        let (Some(source), Some(result)) = (&self.source, &self.table) else {
            return Losses::default();
        };
        let is_clipped = self.reading.clip_bytes().is_some();
        source.losses(&result.schema, destination, is_clipped)
    }

    /// Returns what explains the table of a dataset, as far as it concerns the columns of the result.
    #[cfg(feature = "parquet")]
    pub(crate) async fn description(&self) -> Result<TableDescription, Fault> {
        let (StateRows::Table(files, table, _), Some(result)) = (&self.rows, &self.table) else {
            return Ok(TableDescription::default());
        };
        let mut description = files.description(table).await.map_err(awaiting_mirror)?;
        // Only the descriptions of columns that the selection has removed are dropped.
        description.columns.retain(|name, _| {
            result.schema.column(name).is_some() || table.schema.column(name).is_none()
        });
        Ok(description)
    }

    /// Passes all rows to `take`, in no particular order. Those of a stream are untyped.
    pub(crate) async fn rows(self, take: Arc<TakeRows>) -> Result<ReadReport, Fault> {
        let shared = Arc::clone(&take);
        let take_features =
            Arc::new(move |features: Vec<RegionFeature>| shared(rows_of_features(&features)));
        self.run(take_features, take).await.map_err(awaiting_mirror)
    }

    /// Passes the features of a stream to `take_features`, or the rows of a dataset to `take_rows`.
    async fn run(
        self,
        take_features: Arc<TakeFeatures>,
        take_rows: Arc<TakeRows>,
    ) -> Result<ReadReport, Fault> {
        let Self {
            reading,
            state_report,
            slice,
            ..
        } = self;
        let progress = reading.progress.clone();
        let areas = reading.areas.clone();
        let read_before = progress.bytes_read();

        let report = match self.rows {
            StateRows::Region(region) => {
                Box::pin(reading.run(take_features, move |take, worker| {
                    worker.begin("features read");
                    region.each_row(worker, take)
                }))
                .await?
            }
            StateRows::Snapshot(snapshots, manifest) => {
                Box::pin(reading.run(take_features, move |take, worker| {
                    near_rows(&snapshots, &manifest.parts, areas.as_deref(), worker, take)
                }))
                .await?
            }
            StateRows::Table(files, table, traffic) => {
                let origin = RowOrigin::of(&table);
                let produce = move |receiver: &mut dyn BatchReceiver, worker: &Worker| {
                    let scan = files.scan(&table, worker).within(areas.as_ref());
                    scan.each_in_slice(&slice, receiver)
                };
                tokio::select! {
                    report = Box::pin(reading.run_table(origin, take_rows, produce)) => report?,
                    outage = traffic.outage() => return Err(outage),
                }
            }
        };
        tracing::info!(
            features = report.features,
            part_bytes = progress.bytes_read().saturating_sub(read_before),
            body_bytes = report.bytes_fetched,
            "read the features"
        );

        // The tables of a dataset share the progress, but each reports only its own bytes.
        let other_bytes = if state_report.release.is_some() {
            read_before
        } else {
            0
        };
        Ok(ReadReport {
            snapshot_time: state_report.snapshot_time,
            release: state_report.release,
            state_complete: state_report.state_complete,
            snapshot_bytes: progress.bytes_read() - other_bytes,
            seconds: self.started.elapsed().as_secs_f64(),
            ..report
        })
    }
}

impl StateOrigin {
    /// Returns the URL of the store, the name of the topic, and the store itself if the URL does not open it.
    pub(super) fn location(&self) -> (&str, Option<&str>, Option<Store>) {
        match self {
            Self::Topic(connection) => (
                connection.store_url(),
                Some(connection.topic_name()),
                connection.held_store(),
            ),
            Self::Store { url, topic } => (url, topic.as_deref(), None),
        }
    }
}

impl ReadJob {
    /// Passes all features to `take`, in no particular order.
    pub(crate) async fn run(self, take: Arc<TakeFeatures>) -> Result<ReadReport, Fault> {
        let opened = self.opened(None).await?;
        let Some(table) = opened.table.clone() else {
            // A stream gives only features, so the function for rows is never called.
            return opened.run(take, Arc::new(|_| Ok(()))).await;
        };

        let form = PropertyForm::of(&table);
        let losses = Arc::new(Mutex::new(opened.losses(Destination::GeoJson)));
        let shared = Arc::clone(&losses);
        let take_rows = move |rows: Rows| {
            let rows = straight_rows(rows, &table.schema)?;
            shared.lock().merge(Losses::of(&rows, Destination::GeoJson));
            take(
                (0..rows.len())
                    .map(|row| feature_of_row(&rows, row, form))
                    .collect(),
            )
        };

        let report = opened.rows(Arc::new(take_rows)).await?;
        let losses = losses.lock().sentences();
        Ok(ReadReport { losses, ..report })
    }

    /// Finds the rows of one table, to read them in a CRS, by default WGS 84.
    pub(crate) async fn opened(self, crs: Option<crate::TargetCrs>) -> Result<OpenedRead, Fault> {
        OpenedRead::only(self.open_tables(crs).await?)
    }

    /// Finds the rows of each chosen table of one release, or those of a stream, to read them in a CRS.
    #[inline(never)]
    pub(crate) fn open_tables(
        mut self,
        crs: Option<crate::TargetCrs>,
    ) -> JobFuture<Vec<OpenedRead>> {
        Box::pin(async move {
            let started = Stopwatch::start();
            self.settings.validate()?;
            let mut state_report = ReadReport::default();
            let (store, state) = self
                .open(&mut state_report)
                .await
                .map_err(awaiting_mirror)?;
            match state_report.release {
                Some(release) => tracing::info!(release, "found the release"),
                None => tracing::info!(
                    snapshot = state_report.snapshot_time,
                    "found the state of the topic"
                ),
            }
            self.open_tables_in(store, state, crs, state_report, started)
        })
    }

    /// Prepares the reading of each chosen table of a release, or of the only one of a stream. `state_report`
    /// has the fields of the report that describe `state`.
    pub(super) fn open_tables_in(
        mut self,
        store: Store,
        state: FoundState,
        crs: Option<crate::TargetCrs>,
        state_report: ReadReport,
        started: Stopwatch,
    ) -> Result<Vec<OpenedRead>, Fault> {
        self.choice.epsg = crs.map_or(Some(4326), crate::TargetCrs::code);
        if matches!(state, FoundState::Stream(_)) && self.crs == Some(crate::TargetCrs::Source) {
            return Err(Fault::configuration(message!(
                "cannot read a stream in the CRS of its source: each of its features can have another; hint: name the CRS by its code, such as EPSG:25832"
            )));
        }
        let selection = self.tables.clone();
        let mut reading = self.into_reading(store);

        let (files, release, traffic) = match state {
            FoundState::Dataset(files, release, traffic) => (files, release, traffic),
            FoundState::Stream(rows) => {
                if let Some(areas) = &reading.areas {
                    areas.check_wgs84()?;
                }
                return Ok(vec![OpenedRead {
                    table: None,
                    source: None,
                    stamp: String::new(),
                    rows,
                    slice: TableSlice::All,
                    reading,
                    state_report,
                    started,
                }]);
            }
        };

        // Bodies are uploaded before their release, so there is no point in waiting for a missing one.
        reading.settings.retry.fresh_window = std::time::Duration::ZERO;
        let open_table = |source: &ReleasedTable, choice: &TableChoice| {
            let mut table = source.upgraded();
            let mut reading = reading.again();
            reading.areas = source.areas_for(reading.areas.as_ref())?;
            let is_clipping = reading.clip_bytes().is_some();
            (reading.choice, table.schema) = choice.of_dataset(&table.schema, is_clipping)?;
            source.allow_multipart_for_cuts(&mut table.schema);
            Ok(OpenedRead {
                table: Some(table),
                source: Some(source.schema.clone()),
                stamp: release.stamp(files.name()),
                rows: StateRows::Table(
                    files.clone(),
                    Box::new(source.clone()),
                    Arc::clone(&traffic),
                ),
                slice: TableSlice::All,
                reading,
                state_report: state_report.clone(),
                started,
            })
        };

        let mut tables = Vec::new();
        for (name, choice) in selection.choices(&reading.choice, &release.names())? {
            if let Some(source) = release.table(&name) {
                tables.push(
                    open_table(source, &choice).map_err(|fault| in_table(&source.name, fault))?,
                );
            }
        }
        Ok(tables)
    }

    /// Opens the dataset. Returns its latest release, and how its rows become the features of this job.
    #[cfg(feature = "parquet")]
    pub(crate) async fn open_dataset(
        mut self,
    ) -> Result<(ReleaseFiles, Release, RowReading, Arc<Traffic>), Fault> {
        self.settings.validate()?;
        let (url, topic, memory) = self.origin.location();
        let (store, traffic) = store::open_source(url, memory)?;
        let (files, release) = latest_release(&store, topic)
            .await?
            .ok_or_else(|| no_dataset(url, topic))?;

        self.settings.topic = files.0.folder.to_string();
        // Bodies are uploaded before their release, so there is no point in waiting for a missing one.
        self.settings.retry.fresh_window = std::time::Duration::ZERO;
        Ok((files, release, self.into_reading(store), traffic))
    }

    fn into_reading(self, store: Store) -> RowReading {
        RowReading {
            store,
            areas: self.areas,
            is_clipping: self.is_clipping,
            choice: self.choice,
            passes_absent: false,
            settings: self.settings,
            cache: self.cache,
            progress: self.progress,
        }
    }

    /// Opens the store, and finds what to read: a release of a dataset, else the current state of the topic,
    /// else its last snapshot. Records in `report` which one it is, and whether it is complete.
    pub(super) async fn open(
        &mut self,
        report: &mut ReadReport,
    ) -> Result<(Store, FoundState), Fault> {
        let (url, topic, memory) = self.origin.location();
        let source = store::open_source(url, memory.clone());
        if let Ok((store, traffic)) = &source
            && let Some((files, release)) = latest_release(store, topic).await?
        {
            let release = match self.release {
                Some(choice) => files.chosen(release, choice).await?,
                None => release,
            };
            self.settings.topic = files.0.folder.to_string();
            report.state_complete = true;
            report.release = Some(release.number);
            let state = FoundState::Dataset(files, Box::new(release), Arc::clone(traffic));
            return Ok((Arc::clone(store), state));
        }

        let needs_dataset = self.release.is_some()
            || self.tables.names.is_some()
            || !self.tables.filters.is_empty();
        if needs_dataset {
            // If the store could not be opened, that is the better error.
            source?;
            return Err(no_dataset(url, topic));
        }

        if let StateOrigin::Topic(connection) = &self.origin
            && !connection.place().is_nowhere()
        {
            connection.validate()?;
            connection.topic_name().clone_into(&mut self.settings.topic);
            // First, because a missing topic explains a missing store.
            span(connection).await?;
            let store = connection.readable_store().await?;
            let state = CurrentState::find(connection, &store).await?;
            #[cfg(feature = "kafka")]
            let state = geoclaim_shard::plumbing::routed_state(state).await?;
            let region = Region::read(state, self.areas.clone(), &self.progress).await?;
            #[cfg(feature = "kafka")]
            self.check_topic_route(&region.reader.state).await?;
            report.state_complete = region.reader.is_complete();
            return Ok((
                store,
                FoundState::Stream(StateRows::Region(Box::new(region))),
            ));
        }

        // Only a snapshot is left. Finding it needs a listing, which a web server does not give.
        source?;
        if url.starts_with("http") && url.contains("://") {
            return Err(no_dataset(url, topic));
        }
        let store = match memory {
            Some(store) => store,
            None => store::open_existing(url)?,
        };
        store::check(&store).await?;

        #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
        let (snapshots, list, manifest) = last_snapshot(&store, topic).await?;
        #[cfg(feature = "kafka")]
        self.check_snapshot_route(&snapshots, &list, &manifest)
            .await?;
        self.settings.topic = snapshots.folder.to_string();
        report.state_complete = manifest.complete;
        report.snapshot_time = Some(Timestamp::from_millis(manifest.written_ms).to_rfc3339());
        Ok((
            store,
            FoundState::Stream(StateRows::Snapshot(snapshots, Box::new(manifest))),
        ))
    }
}
