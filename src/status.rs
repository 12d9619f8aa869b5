//! Overview of a store and its datasets. Of a dataset, it reads only manifests; of a stream, also the tail.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _};
use geoclaim_common::{
    Fault, FaultKind, Setting, Timestamp,
    retention::states,
    schema::SchemaColumn,
    store::{Store, open_source},
};
use geoclaim_geometry::wkb;
use geoclaim_shard::{
    Connection,
    plumbing::{
        BoxedJob, CurrentState, GroupLag, GroupStatus, RouterStatus, StateExtent, groups_of,
    },
};
use geoclaim_table::description::About;
use serde::Serialize;

use crate::{
    StateProgress,
    base::address::{check_name, local_topic_of},
    dataset::release::{
        DatasetDownload, DatasetList, KeepReleases, Release, ReleaseFiles, ReleasedTable,
        no_dataset, released,
    },
};

/// Most tables whose lists of parts are read at the same time.
const TABLES_AT_ONCE: usize = 8;

/// The datasets and streams of a store.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct StoreStatus {
    /// Each dataset, with only its latest release, and without groups.
    pub datasets: Vec<DatasetStatus>,
    /// Names of the topics that have a state in the store, but no releases.
    pub streams: Vec<String>,
    /// The status of each of these, after [`Self::with_streams`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stream_details: Vec<DatasetStatus>,
    /// Why each damaged dataset is not among [`Self::datasets`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
}

/// A dataset at its latest release. Of a stream, only the name, the features, the extent and the groups are known.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct DatasetStatus {
    /// Its name.
    pub topic: String,
    /// In one of [`Self::tables`], the name of the table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Its title, description, licence and attribution.
    #[serde(flatten)]
    pub about: About,
    /// Number of the latest release; `None` for a stream.
    pub release: Option<u64>,
    /// Number of its features; `None` for a stream without a complete state.
    pub features: Option<u64>,
    /// West, south, east and north of all features, in WGS 84. That of a stream shrinks only with its next snapshot.
    pub extent: Option<[f64; 4]>,
    /// Its CRS, such as `EPSG:2056`; `None` for a table without geometry, and for several tables.
    pub crs: Option<String>,
    /// Type of all geometries; `None` if they can differ.
    pub geometry_type: Option<String>,
    /// Its columns.
    pub columns: Vec<SchemaColumn>,
    /// Bytes that a first pull of all features downloads, without large bodies.
    pub bytes: u64,
    /// Length of its large bodies, in bytes. The store has them compressed.
    pub body_bytes: u64,
    /// Each table, if the tables have names. The dataset then has their sums, and no columns of its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<DatasetStatus>,
    /// The kept releases, the newest first.
    pub releases: Vec<ReleaseSummary>,
    /// Which releases a sweep keeps, if the dataset remembers that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_releases: Option<KeepReleases>,
    /// Path of its web page below the URL of the store, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page: Option<String>,
    /// The plain files that it offers, those of the newest release first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub downloads: Vec<DatasetDownload>,
    /// The consumer groups that have read its topic.
    pub groups: Vec<GroupLag>,
    /// These groups in detail, and those of the regional topics behind its routers. The worst comes first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub consumers: Vec<GroupStatus>,
    /// The router that fills its topic, if that is a regional one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub router: Option<RouterStatus>,
}

/// A release, and how it differs from the one before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ReleaseSummary {
    /// Its number.
    pub number: u64,
    /// Its [date](crate::PushJob::date), or else the time of its push, in RFC 3339.
    pub time: String,
    /// Time of its push, if it has a date of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pushed: Option<String>,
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

impl StoreStatus {
    /// Lists the store at a URL. That needs the permission to list it. Of a web server, returns the datasets that have pages.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub async fn of(url: &str) -> Result<Self, Fault> {
        let (store, _) = open_source(url, None)?;
        let mut state_folders = BTreeSet::new();
        let names = match released(&store).await {
            // This fault means that the store cannot be listed: it is a web server, or the client
            // lacks the permission. The published index then names the datasets that have pages.
            Err(fault) if fault.kind == FaultKind::Configuration => {
                match DatasetList::of(&store).await? {
                    Some(list) => list
                        .datasets
                        .into_iter()
                        .map(|dataset| dataset.name)
                        // The index is not verified, and each name becomes part of a path.
                        .filter(|name| check_name(name).is_ok())
                        .collect(),
                    None if url.starts_with("http") => return Err(no_dataset(url, None)),
                    None => return Err(fault),
                }
            }
            names => {
                // Streams are found only by a listing, of the folders with their snapshots.
                state_folders = states(&store).await?;
                names?
            }
        };

        let mut datasets = Vec::new();
        let mut damaged = Vec::new();
        for name in names {
            // With the highest number as the lower bound, only the latest release is read.
            match DatasetStatus::of(&store, &name, u64::MAX).await {
                Err(fault) if fault.kind == FaultKind::Corrupt => damaged.push(fault),
                status => datasets.extend(status?),
            }
        }
        // Damage is only a part of the report as long as another dataset can be described.
        if datasets.is_empty()
            && let Some(fault) = damaged.pop()
        {
            return Err(fault);
        }

        let mut streams = topics_of(&state_folders);
        streams.retain(|name| datasets.iter().all(|dataset| dataset.topic != *name));
        Ok(Self {
            datasets,
            streams,
            stream_details: Vec::new(),
            problems: damaged
                .iter()
                .map(|fault| fault.message().to_owned())
                .collect(),
        })
    }
}

impl DatasetStatus {
    /// Describes a dataset, with its releases down to the number `first`; `None` if it has no release.
    async fn of(store: &Store, name: &str, first: u64) -> Result<Option<Self>, Fault> {
        let files = ReleaseFiles::of(store, name);
        let Some(pointer) = files.pointer().await? else {
            return Ok(None);
        };

        let latest = files.release(&pointer.sha256).await?;
        let mut releases = files.history(latest, first).await?;
        // The damaged releases that the publisher has given up are not listed.
        if releases.len() > 1 {
            let given_up = files.accepted_damage().await?.releases;
            releases.retain(|release| {
                release.digest == pointer.sha256 || !given_up.contains(&release.digest)
            });
        }

        let (mut status, summary) =
            tokio::try_join!(Self::of_releases(&files, &releases), files.summary())?;
        // A server need not offer the settings, and can give any response then.
        status.keep_releases = files.settings().await.unwrap_or_default().keep_releases;
        if let Some(summary) = summary {
            status.page = summary.page;
            status.downloads = summary.downloads;
        }
        Ok(Some(status))
    }

    /// Describes a dataset at the newest of `releases`, which comes first, and lists them all.
    pub(crate) async fn of_releases(
        files: &ReleaseFiles,
        releases: &[Release],
    ) -> Result<Self, Fault> {
        let name = files.0.folder.filename().unwrap_or_default();
        let latest = &releases[0];
        let reads: Vec<_> = latest
            .tables
            .iter()
            .map(|table| Self::of_table(files, table))
            .collect();
        let mut tables: Vec<_> = futures_util::stream::iter(reads)
            .buffered(TABLES_AT_ONCE)
            .try_collect()
            .await?;
        for table in &mut tables {
            name.clone_into(&mut table.topic);
            table.release = Some(latest.number);
        }

        let mut status = match &tables[..] {
            [only] => only.clone(),
            _ => Self {
                topic: name.to_owned(),
                release: Some(latest.number),
                features: tables.iter().map(|table| table.features).sum(),
                extent: tables
                    .iter()
                    .filter_map(|table| table.extent)
                    .reduce(wkb::joined),
                bytes: tables.iter().map(|table| table.bytes).sum(),
                body_bytes: tables.iter().map(|table| table.body_bytes).sum(),
                ..Self::default()
            },
        };
        // Only named tables are listed. The only table without a name is the dataset itself.
        tables.retain(|table| table.table.is_some());
        status.table = None;
        status.tables = tables;
        status.about = latest.about.clone();
        status.releases = releases.iter().map(summary).collect();
        Ok(status)
    }

    /// Describes one table. Reads its lists of parts to find the size of a first pull.
    async fn of_table(files: &ReleaseFiles, table: &ReleasedTable) -> Result<Self, Fault> {
        let reads: Vec<_> = table
            .since_base()
            .iter()
            .map(|change_set| &change_set.parts)
            .chain([&table.base.parts])
            .map(|list| files.parts(list))
            .collect();
        let parts = futures_util::future::try_join_all(reads).await?;

        let shape = &table.schema;
        Ok(Self {
            table: Some(table.name.clone()).filter(|name| !name.is_empty()),
            features: Some(table.tally.features),
            extent: table.extent,
            crs: (!shape.lacks_geometry).then(|| shape.system.to_string()),
            geometry_type: shape.geometry_type.clone(),
            columns: shape.columns.clone(),
            bytes: parts.iter().flatten().map(|part| part.bytes).sum(),
            body_bytes: table.body_bytes,
            ..Self::default()
        })
    }
}

fn summary(release: &Release) -> ReleaseSummary {
    let sum = |count: fn(&ReleasedTable) -> u64| release.tables.iter().map(count).sum();
    ReleaseSummary {
        number: release.number,
        time: release.date().to_rfc3339(),
        pushed: release
            .date_ms
            .is_some()
            .then(|| Timestamp::from_millis(release.written_ms).to_rfc3339()),
        features: sum(|table| table.tally.features),
        added: sum(|table| table.counts.added),
        changed: sum(|table| table.counts.changed),
        deleted: sum(|table| table.counts.deleted),
        message: release.message.clone(),
    }
}

/// Describes the dataset or the stream of a connection.
#[inline(never)]
pub(crate) fn status_of(connection: &Connection) -> BoxedJob<'_, DatasetStatus> {
    Box::pin(async move {
        let place = connection.place();
        let name = connection.topic_name().to_owned();
        let has_topic = !place.is_nowhere() && place.has_topic(&name).await?;
        let (store, _) = open_source(connection.store_url(), connection.held_store())?;

        let mut status = match DatasetStatus::of(&store, &name, 0).await? {
            Some(status) => status,
            None if has_topic => {
                let extent = stream_extent(connection, &store).await;
                DatasetStatus {
                    topic: name.clone(),
                    features: extent.as_ref().map(|extent| extent.features),
                    extent: extent.and_then(|extent| extent.bbox),
                    ..DatasetStatus::default()
                }
            }
            None => return Err(not_found(connection, &store).await),
        };

        if has_topic {
            (status.groups, status.consumers) = groups_of(connection, &store).await?;
            #[cfg(feature = "kafka")]
            {
                status.router = geoclaim_shard::plumbing::router_status(connection, &store).await;
            }
        }
        Ok(status)
    })
}

/// Returns the error for a name that is neither a dataset nor a topic.
async fn not_found(connection: &Connection, store: &Store) -> Fault {
    #[cfg(feature = "kafka")]
    if let Some(fault) = geoclaim_shard::plumbing::deleted_topic(connection, store).await {
        return fault;
    }

    let name = connection.topic_name();
    if connection.place().is_nowhere() {
        // A web server lists nothing, and offers no streams.
        if states(store)
            .await
            .is_ok_and(|states| states.contains(name))
        {
            let detail =
                format!("cannot describe the stream {name}: no brokers are given; hint: name them");
            return Fault::new(FaultKind::Missing, detail);
        }
        return no_dataset(connection.store_url(), Some(name));
    }

    let address = match connection.place() {
        #[cfg(feature = "kafka")]
        crate::topics::TopicPlace::Kafka(kafka) => kafka.brokers.as_str(),
        _ => "the local directory",
    };
    let detail =
        format!("cannot find topic {name}: it does not exist at {address}; hint: check its name");
    Fault::new(FaultKind::Missing, detail).about(Setting::Topic)
}

/// Returns `None` for a plain topic, and if this client cannot read all of the state.
async fn stream_extent(connection: &Connection, store: &Store) -> Option<StateExtent> {
    let read = async {
        let state = CurrentState::find(connection, store).await?;
        if !state.is_kept() {
            return Ok(None);
        }
        state.read(&StateProgress::default(), StateExtent::of).await
    };
    read.await.unwrap_or_else(|fault: Fault| {
        tracing::warn!("cannot count the features: {}", fault.one_line());
        None
    })
}

/// Returns each topic that has a state, once. The folder of a local topic is `TOPIC.ID`, so a
/// recreated topic can have several.
fn topics_of(state_folders: &BTreeSet<String>) -> Vec<String> {
    let topics: BTreeSet<&str> = state_folders
        .iter()
        .map(|folder| local_topic_of(folder).unwrap_or(folder))
        .collect();
    topics.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_topic_is_listed_once_although_another_lies_between_its_folders() {
        let folders = [
            "a.0123456789abcdef",
            "a.b.0123456789abcdef",
            "a.f123456789abcdef",
        ];
        assert_eq!(topics_of(&folders.map(String::from).into()), ["a", "a.b"]);
    }
}
