//! Overview of a store and its datasets. It reads manifests, and no features.

use geoclaim_common::{
    Fault, FaultKind, Timestamp,
    retention::states,
    schema::SchemaColumn,
    store::{Store, open_source},
};
use serde::Serialize;

use crate::{
    Connection,
    state::release::{Release, ReleaseFiles, no_dataset, released},
    topics::blocking,
};

/// The datasets and streams of a store.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct StoreStatus {
    /// Each dataset, with only its latest release, and without groups.
    pub datasets: Vec<DatasetStatus>,
    /// Names of the topics that have a state in the store, but no releases.
    pub streams: Vec<String>,
}

/// A dataset at its latest release. Of a stream, only the name and the groups are known.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct DatasetStatus {
    /// Its name.
    pub topic: String,
    /// Number of the latest release; `None` for a stream.
    pub release: Option<u64>,
    /// Number of its features.
    pub features: Option<u64>,
    /// West, south, east and north of all features, in WGS 84.
    pub extent: Option<[f64; 4]>,
    /// Its reference system, such as `EPSG:2056`.
    pub crs: Option<String>,
    /// Type of all geometries; `None` if they can differ.
    pub geometry_type: Option<String>,
    /// Its columns.
    pub columns: Vec<SchemaColumn>,
    /// Bytes that a first pull of all features downloads, without large bodies.
    pub bytes: u64,
    /// Length of its large bodies, in bytes. The store has them compressed.
    pub body_bytes: u64,
    /// The kept releases, the newest first.
    pub releases: Vec<ReleaseSummary>,
    /// The consumer groups that have read its topic.
    pub groups: Vec<GroupLag>,
}

/// A release, and how it differs from the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ReleaseSummary {
    /// Its number.
    pub number: u64,
    /// Time of its push, in RFC 3339.
    pub time: String,
    /// Text that describes it.
    pub message: String,
    /// Number of its features.
    pub features: u64,
    /// Features that it has added.
    pub added: u64,
    /// Features that it has changed.
    pub changed: u64,
    /// Features that it has deleted.
    pub deleted: u64,
}

/// How far a consumer group is behind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct GroupLag {
    /// Name of the group.
    pub group: String,
    /// Number of records that it has not read.
    pub lag: u64,
}

impl StoreStatus {
    /// Lists the store at a URL. That needs the right to list it, which no web server gives.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub async fn of(url: &str) -> Result<Self, Fault> {
        let (store, _) = open_source(url, None)?;
        let names = match released(&store).await {
            Err(fault) if fault.kind == FaultKind::Configuration && url.starts_with("http") => {
                return Err(no_dataset(url, None));
            }
            names => names?,
        };
        let mut found = Vec::new();
        for name in names {
            found.extend(DatasetStatus::of(&store, &name, u64::MAX).await?);
        }
        // The state of a local topic has its id after its name.
        let is_local_id =
            |end: &str| end.len() == 16 && end.chars().all(|it| it.is_ascii_hexdigit());
        let name_of = |state: String| {
            state
                .rsplit_once('.')
                .filter(|it| is_local_id(it.1))
                .map_or(&*state, |it| it.0)
                .to_owned()
        };
        let mut streams = Vec::from_iter(states(&store).await?.into_iter().map(name_of));
        streams.retain(|name| found.iter().all(|it| it.topic != *name));
        streams.dedup();
        Ok(Self {
            datasets: found,
            streams,
        })
    }
}

impl DatasetStatus {
    /// Reads the releases down to the number `first`.
    async fn of(store: &Store, name: &str, first: u64) -> Result<Option<Self>, Fault> {
        let files = ReleaseFiles::of(store, name);
        let Some(pointer) = files.pointer().await? else {
            return Ok(None);
        };
        let latest = files.release(&pointer.sha256).await?;
        let lists = latest
            .table
            .since_base()
            .iter()
            .map(|it| &it.parts)
            .chain([&latest.table.base.parts]);
        let parts =
            futures_util::future::try_join_all(Vec::from_iter(lists.map(|it| files.parts(it))));
        let (parts, history) = tokio::try_join!(parts, files.history(latest.clone(), first))?;
        Ok(Some(Self {
            topic: name.to_owned(),
            release: Some(latest.number),
            features: Some(latest.table.tally.features),
            extent: latest.table.extent,
            crs: Some(latest.table.schema.system.to_string()),
            geometry_type: latest.table.schema.geometry_type,
            columns: latest.table.schema.columns,
            bytes: parts.iter().flatten().map(|it| it.bytes).sum(),
            body_bytes: latest.table.body_bytes,
            releases: history.into_iter().map(summary).collect(),
            groups: Vec::new(),
        }))
    }
}

fn summary(release: Release) -> ReleaseSummary {
    ReleaseSummary {
        number: release.number,
        time: Timestamp::from_millis(release.written_ms).to_rfc3339(),
        message: release.message,
        features: release.table.tally.features,
        added: release.table.counts.added,
        changed: release.table.counts.changed,
        deleted: release.table.counts.deleted,
    }
}

impl Connection {
    /// Describes the dataset with its kept releases, and the consumer groups of its topic. Changes nothing.
    ///
    /// # Errors
    /// Returns an error if there is neither a dataset nor a topic of this name, or one cannot be read.
    pub async fn status(&self) -> Result<DatasetStatus, Fault> {
        let (place, name) = (self.place().clone(), self.topic_name().to_owned());
        let has_topic = !place.is_nowhere() && place.has_topic(&name).await?;
        let (store, _) = open_source(self.store_url(), self.held_store())?;
        let mut status = match DatasetStatus::of(&store, &name, 0).await? {
            Some(status) => status,
            None if has_topic => DatasetStatus {
                topic: name.clone(),
                ..DatasetStatus::default()
            },
            None => return Err(no_dataset(self.store_url(), Some(&name))),
        };
        if has_topic {
            let groups = blocking(move || place.lags(&name)).await?;
            status.groups = groups
                .into_iter()
                .map(|(group, lag)| GroupLag { group, lag })
                .collect();
        }
        Ok(status)
    }
}
