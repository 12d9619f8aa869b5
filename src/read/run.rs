//! Run of a read job: finds the rows of the state or of the release, and passes them on as features.

use std::sync::Arc;

use geoclaim_common::{
    Fault, FaultKind, Timestamp,
    clock::Stopwatch,
    retention::states,
    store::{self, Store, Traffic},
};
use geoclaim_consumer::sink::table::TableShape;

use super::{
    ReadJob, ReadReport, StateOrigin, receiver::TakeFeatures, rows::RowReading,
    stored::last_snapshot,
};
use crate::state::{
    CurrentState, Manifest, Region, RowTaker, Snapshots, Worker, near_rows,
    release::{Release, ReleaseFiles, released},
    span,
};

/// Rows of the state, ready to be read.
enum StateRows {
    Region(Box<Region>),
    Snapshot(Snapshots, Box<Manifest>),
    Release(ReleaseFiles, Box<Release>, Arc<Traffic>),
}

impl StateOrigin {
    /// Returns the URL of the store, the name of the topic, and the store itself if the URL does not open it.
    fn address(&self) -> (&str, Option<&str>, Option<Store>) {
        match self {
            Self::Topic(it) => (it.store_url(), Some(it.topic_name()), it.held_store()),
            Self::Store { url, topic } => (url, topic.as_deref(), None),
        }
    }
}

impl ReadJob {
    /// Passes all features to `take`, in no particular order.
    pub(crate) async fn run(self, take: Arc<TakeFeatures>) -> Result<ReadReport, Fault> {
        self.run_as_table(take, None)
            .await
            .map(|(report, _)| report)
    }

    /// Does the same in a reference system, by default WGS 84. Also returns the shape of the features of a dataset.
    pub(crate) async fn run_as_table(
        mut self,
        take: Arc<TakeFeatures>,
        crs: Option<crate::TargetCrs>,
    ) -> Result<(ReadReport, Option<TableShape>), Fault> {
        let started = Stopwatch::start();
        self.settings.validate()?;
        let mut facts = ReadReport::default();
        let (store, rows) = self.open(&mut facts).await?;
        let (mut shape, mut traffic) = (None, Arc::<Traffic>::default());
        self.choice.epsg = crs.map_or(Some(4326), crate::TargetCrs::code);
        if let StateRows::Release(_, release, watched) = &rows {
            let chosen = self
                .choice
                .of_dataset(&release.schema, self.is_clipping && self.areas.is_some())?;
            (self.choice, shape) = (chosen.0, Some(chosen.1));
            traffic = Arc::clone(watched);
            // A body of a release is stored before the release is.
            self.settings.retry.fresh_window = std::time::Duration::ZERO;
        }
        let areas = self.areas.clone();
        let produce = move |taker: &mut dyn RowTaker, worker: &Worker| match rows {
            StateRows::Region(region) => {
                worker.begin("features read");
                region.each_row(worker, |row| taker.row(row))
            }
            StateRows::Snapshot(snapshots, manifest) => near_rows(
                &snapshots,
                &manifest.parts,
                areas.as_deref(),
                worker,
                |row| taker.row(row),
            ),
            StateRows::Release(files, release, _) => {
                files.each_in_region(&release, areas.as_ref(), worker, taker)
            }
        };
        let (progress, reading) = (self.progress(), self.reading(store));
        let report = tokio::select! {
            report = reading.run(take, produce) => report?,
            outage = traffic.outage() => return Err(outage),
        };
        let report = ReadReport {
            snapshot_time: facts.snapshot_time,
            release: facts.release,
            state_complete: facts.state_complete,
            snapshot_bytes: progress.bytes_read(),
            seconds: started.elapsed().as_secs_f64(),
            ..report
        };
        Ok((report, shape))
    }

    /// Opens the dataset. Returns its latest release, and how its rows become the features of this job.
    #[cfg(feature = "parquet")]
    pub(crate) async fn open_dataset(
        mut self,
    ) -> Result<(ReleaseFiles, Release, RowReading, Arc<Traffic>), Fault> {
        self.settings.validate()?;
        let (url, topic, memory) = self.origin.address();
        let (store, traffic) = store::open_source(url, memory)?;
        let found = latest_release(&store, topic).await?;
        let (files, release) =
            found.ok_or_else(|| crate::state::release::no_dataset(url, topic))?;
        (self.settings.topic, self.settings.retry.fresh_window) =
            (files.0.folder.to_string(), std::time::Duration::ZERO);
        Ok((files, release, self.reading(store), traffic))
    }

    fn reading(self, store: Store) -> RowReading {
        RowReading {
            store,
            areas: self.areas,
            is_clipping: self.is_clipping,
            choice: self.choice,
            is_for_copy: false,
            settings: self.settings,
            cache: self.cache,
            progress: self.progress,
        }
    }

    /// Opens the store and the state, and notes in the report what that lacks.
    async fn open(&mut self, report: &mut ReadReport) -> Result<(Store, StateRows), Fault> {
        let (url, topic, memory) = self.origin.address();
        let source = store::open_source(url, memory.clone());
        if let Ok((store, traffic)) = &source
            && let Some((files, release)) = latest_release(store, topic).await?
        {
            let release = match self.release {
                Some(number) => files.numbered(release, number).await?,
                None => release,
            };
            self.settings.topic = files.0.folder.to_string();
            (report.state_complete, report.release) = (true, Some(release.number));
            return Ok((
                Arc::clone(store),
                StateRows::Release(files, Box::new(release), Arc::clone(traffic)),
            ));
        }
        if self.release.is_some() {
            return Err(source
                .err()
                .unwrap_or_else(|| crate::state::release::no_dataset(url, topic)));
        }
        match &self.origin {
            StateOrigin::Topic(connection) if !connection.place().is_nowhere() => {
                connection.place().validate()?;
                connection.topic_name().clone_into(&mut self.settings.topic);
                // First, because a missing topic explains a missing store.
                span(connection).await?;
                let store = connection.readable_store().await?;
                let state = CurrentState::find(connection, &store).await?;
                let region = Region::read_within(state, self.areas.clone(), &self.progress).await?;
                report.state_complete = region.reader.is_complete();
                Ok((store, StateRows::Region(Box::new(region))))
            }
            _ if source.is_ok() && url.starts_with("http") && url.contains("://") => {
                Err(crate::state::release::no_dataset(url, topic))
            }
            _ => {
                let store =
                    source.and_then(|_| memory.map_or_else(|| store::open_existing(url), Ok))?;
                store::check(&store).await?;
                let (snapshots, manifest) = last_snapshot(&store, topic).await?;
                self.settings.topic = snapshots.folder.to_string();
                report.state_complete = manifest.complete;
                report.snapshot_time =
                    Some(Timestamp::from_millis(manifest.written_ms).to_rfc3339());
                Ok((store, StateRows::Snapshot(snapshots, Box::new(manifest))))
            }
        }
    }
}

/// Returns the latest release of a dataset; without a name, of the only one in a store without streams.
async fn latest_release(
    store: &Store,
    name: Option<&str>,
) -> Result<Option<(ReleaseFiles, Release)>, Fault> {
    let find = async {
        let mut names = Vec::from_iter(name.map(str::to_owned));
        if name.is_none() {
            names.extend(released(store).await?);
            let is_of_dataset = |state: &String| {
                names.iter().any(|it| {
                    state == it || state.rsplit_once('.').is_some_and(|local| local.0 == it)
                })
            };
            if names.len() != 1 || !states(store).await?.iter().all(is_of_dataset) {
                return Ok(None);
            }
        }
        let files = ReleaseFiles::of(store, &names[0]);
        Ok::<_, Fault>(files.pointer().await?.map(|pointer| (files, pointer)))
    };
    match find.await {
        Ok(Some((files, pointer))) => files
            .release(&pointer.sha256)
            .await
            .map(|it| Some((files, it))),
        // A reader of a stream may lack the right to look.
        Err(fault) if fault.kind != FaultKind::Configuration => Err(fault),
        _ => Ok(None),
    }
}
