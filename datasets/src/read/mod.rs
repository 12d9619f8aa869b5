//! Job that reads the current state of a region.
//!
//! The features of the state pass through the consumer's engine, which fetches, verifies and clips
//! them. `table.rs` does the same for the typed rows of a release. The job writes nothing to the
//! topic or the store, and uses no consumer group.

pub(crate) mod batches;
#[cfg(feature = "parquet")]
pub(crate) mod export;
mod for_consumers;
mod geometry;
mod held;
mod receiver;
#[cfg(feature = "kafka")]
mod regional;
mod rows;
mod run;
mod stored;
mod stream;
mod table;

use std::{fmt, sync::Arc};

use geoclaim_common::{Fault, FaultKind};
use geoclaim_consumer::{ConsumeSettings, areas::AreaSet, resolve::BodyCache};
use geoclaim_shard::{
    Connection,
    plumbing::{COMPLETING, refilling},
};
use serde::Serialize;

use crate::{
    StateProgress,
    base::selection::{TableChoice, TableSelection},
    release::ReleaseChoice,
};
pub(crate) use batches::PropertyForm;
pub use for_consumers::StoredReleases;
pub(crate) use held::{CopyGeometries, FindGeometry, GeometryMarks};
pub(crate) use rows::RowReading;
#[cfg(feature = "parquet")]
pub(crate) use run::OpenedRead;
pub use stream::FeatureStream;
pub(crate) use table::RowOrigin;

/// Where a job finds the state.
enum StateOrigin {
    Topic(Box<Connection>),
    /// The last snapshot in a store.
    Store {
        url: String,
        topic: Option<String>,
    },
}

/// Job that reads the features that some areas have now: the last snapshot, and the later events.
/// Its memory does not grow with their number.
///
/// Made by [`Connection::read`](struct.Connection.html#method.read) and [`ReadJob::of_store`].
///
/// ```
/// # #[cfg(not(feature = "gpkg"))]
/// # fn main() {}
/// # #[cfg(feature = "gpkg")]
/// # #[tokio::main]
/// # async fn main() -> Result<(), geoclaim::Fault> {
/// # let folder = tempfile::tempdir().unwrap();
/// # let towns = geoclaim::Connection::local(&folder);
/// # let zurich = r#"{"type":"Feature","id":"zrh","geometry":{"type":"Point","coordinates":[8.5,47.4]}}"#;
/// # towns.publish([geoclaim::Source::bytes("example", zurich)]).await?;
/// let mut features = towns.read().areas("5,45,11,48".parse()?).stream();
/// while let Some(feature) = features.next_feature().await? {
///     assert_eq!(feature.id, "zrh");
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "a job does nothing until its features are read"]
pub struct ReadJob {
    origin: StateOrigin,
    areas: Option<Arc<AreaSet>>,
    is_clipping: bool,
    pub(crate) choice: TableChoice,
    pub(crate) tables: TableSelection,
    pub(crate) crs: Option<crate::TargetCrs>,
    release: Option<ReleaseChoice>,
    settings: ConsumeSettings,
    cache: Option<BodyCache>,
    progress: StateProgress,
}

/// Result of a [`ReadJob`].
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ReadReport {
    /// In one of [`Self::tables`], the name of the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The report of each table, if a GeoPackage has got named ones. The numbers below are their sums.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<ReadReport>,
    /// Number of features that were read.
    pub features: u64,
    /// Time of the snapshot in RFC 3339, if the job had no topic and so lacks the later events.
    pub snapshot_time: Option<String>,
    /// Number of the release, if the features are those of a dataset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
    /// Whether the state has all features. It does not if the topic has lost events.
    pub state_complete: bool,
    /// Number of features that were left out, because their body is missing or invalid.
    pub unreadable: u64,
    /// Id of the first of these features, and the cause.
    pub first_unreadable: Option<String>,
    /// The fault whose text that is.
    #[serde(skip)]
    pub(crate) first_fault: Option<Fault>,
    /// For each column with values that the destination cannot hold as they are, what becomes of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
    /// Bytes of the snapshot that were downloaded.
    pub snapshot_bytes: u64,
    /// Bytes of bodies that were downloaded.
    pub bytes_fetched: u64,
    /// Duration of the job, in seconds.
    pub seconds: f64,
}

impl ReadReport {
    /// Checks that the job has read all features of the areas.
    ///
    /// # Errors
    /// [`FaultKind::Missing`], with the reason why features can be missing.
    pub fn check(&self) -> Result<(), Fault> {
        if let Some(first) = &self.first_fault {
            // A limit has its own advice, and publishing again would not help.
            let advice = if first.settings().is_empty() {
                message!("; hint: publish them again")
            } else {
                message!("")
            };
            let detail = message!(
                "cannot read {} of {} features, such as {first}{advice}",
                self.unreadable,
                self.unreadable + self.features
            );
            return Err(Fault::new(FaultKind::Missing, detail).caused_by(first));
        }

        if !self.state_complete {
            let detail = message!(
                "cannot read all features: the topic was recreated, or has deleted events that no snapshot has; hint: write a snapshot (geoclaim snapshot), then {COMPLETING}; hint: {}",
                refilling()
            );
            return Err(Fault::new(FaultKind::Missing, detail));
        }
        Ok(())
    }
}

/// Makes the job of `Connection::read`.
pub fn read_job(connection: &Connection) -> ReadJob {
    ReadJob::new(StateOrigin::Topic(Box::new(connection.for_job())))
}

impl ReadJob {
    /// Reads the latest release or the last snapshot in the store at this URL. That needs no broker, and only the right to
    /// read and list objects. The name of the topic is needed if the store has several.
    pub fn of_store(url: impl Into<String>, topic: Option<&str>) -> Self {
        Self::new(StateOrigin::Store {
            url: url.into(),
            topic: topic.map(str::to_owned),
        })
    }

    fn new(origin: StateOrigin) -> Self {
        Self {
            origin,
            areas: None,
            is_clipping: false,
            choice: TableChoice::default(),
            tables: TableSelection::default(),
            crs: None,
            release: None,
            settings: ConsumeSettings::default(),
            cache: None,
            progress: StateProgress::default(),
        }
    }

    /// Sets the areas of interest. Default: all features, also those without a geometry.
    pub fn areas(mut self, areas: AreaSet) -> Self {
        self.areas = Some(Arc::new(areas));
        self
    }

    /// Reads only the part of each feature that lies in the areas.
    #[cfg(feature = "objects")]
    pub fn clip(mut self) -> Self {
        self.is_clipping = true;
        self
    }

    /// Reads only the features that match a filter. For a dataset, an unknown column or a wrong type is an error.
    pub fn filter(mut self, filter: geoclaim_common::FeatureFilter) -> Self {
        self.choice.filter = Some(filter);
        self
    }

    /// Does the same for one table of a dataset that has several.
    pub fn table_filter(
        mut self,
        table: impl Into<String>,
        filter: geoclaim_common::FeatureFilter,
    ) -> Self {
        self.tables.filters.push((table.into(), filter));
        self
    }

    /// Reads only these tables of a dataset. Only a diff and an export to a GeoPackage take more than one. Default: all.
    pub fn tables(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.tables.names = Some(names.into_iter().map(Into::into).collect());
        self
    }

    /// Reads only these properties, and the column with the ids. For a dataset, an unknown column is an error. With
    /// several tables, each is `TABLE.COLUMN`, and a table that none names has all.
    pub fn columns(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.choice.columns = Some(names.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the CRS of a file that the job writes. Default: WGS 84, but a GeoPackage has that of its
    /// dataset. A [stream of features](Self::stream) is always in WGS 84.
    pub fn to_crs(mut self, crs: crate::TargetCrs) -> Self {
        self.crs = Some(crs);
        self
    }

    /// Reads a kept release of a dataset. Default: the latest.
    pub fn release(self, number: u64) -> Self {
        self.choose_release(ReleaseChoice::Number(number))
    }

    /// Does the same for a release that is named in any way, such as by a date.
    pub fn choose_release(mut self, choice: ReleaseChoice) -> Self {
        // A stream has no releases, but its latest state can be read.
        self.release = (choice != ReleaseChoice::Latest).then_some(choice);
        self
    }

    /// Sets limits and retries. Default: [`ConsumeSettings::default`].
    pub fn settings(mut self, settings: ConsumeSettings) -> Self {
        self.progress = self.progress.in_spool(&settings.spool);
        self.settings = settings;
        self
    }

    /// Sets a cache of fetched bodies. Default: none.
    pub fn cache(mut self, cache: BodyCache) -> Self {
        self.cache = Some(cache);
        self
    }

    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.progress.clone()
    }
}

impl fmt::Debug for ReadJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Not the URL of the store, because a wrong one can contain a password.
        f.debug_struct("ReadJob")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}
