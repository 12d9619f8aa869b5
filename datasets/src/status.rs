//! Describes a dataset from its manifests.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _};
use geoclaim_common::{Fault, Timestamp, schema::SchemaColumn, store::Store};
use geoclaim_geometry::wkb;
use geoclaim_shard::plumbing::{GroupLag, GroupStatus, RouterStatus};
use geoclaim_table::description::About;
use serde::Serialize;

use crate::{
    base::address::check_name,
    release::{DatasetDownload, DatasetList, KeepReleases, Release, ReleaseFiles, ReleasedTable},
};

/// Most tables whose lists of parts are read at the same time.
const TABLES_AT_ONCE: usize = 8;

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

/// Returns the names in the published index of a store; `None` if it has none.
pub async fn datasets_with_pages(store: &Store) -> Result<Option<BTreeSet<String>>, Fault> {
    let Some(list) = DatasetList::of(store).await? else {
        return Ok(None);
    };
    let names = list.datasets.into_iter().map(|dataset| dataset.name);
    // The index is not verified, and each name becomes part of a path.
    Ok(Some(
        names.filter(|name| check_name(name).is_ok()).collect(),
    ))
}

/// Describes a dataset, with its releases down to the number `first`; `None` if it has no release.
pub async fn dataset_status(
    store: &Store,
    name: &str,
    first: u64,
) -> Result<Option<DatasetStatus>, Fault> {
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
        tokio::try_join!(status_of_releases(&files, &releases), files.summary())?;
    // A server need not offer the settings, and can give any response then.
    status.keep_releases = files.settings().await.unwrap_or_default().keep_releases;
    if let Some(summary) = summary {
        status.page = summary.page;
        status.downloads = summary.downloads;
    }
    Ok(Some(status))
}

/// Describes a dataset at the newest of `releases`, which comes first, and lists them all.
pub(crate) async fn status_of_releases(
    files: &ReleaseFiles,
    releases: &[Release],
) -> Result<DatasetStatus, Fault> {
    let name = files.name();
    let latest = &releases[0];
    let reads: Vec<_> = latest
        .tables
        .iter()
        .map(|table| status_of_table(files, table))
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
        _ => DatasetStatus {
            topic: name.to_owned(),
            release: Some(latest.number),
            features: tables.iter().map(|table| table.features).sum(),
            extent: tables
                .iter()
                .filter_map(|table| table.extent)
                .reduce(wkb::joined),
            bytes: tables.iter().map(|table| table.bytes).sum(),
            body_bytes: tables.iter().map(|table| table.body_bytes).sum(),
            ..DatasetStatus::default()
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
async fn status_of_table(
    files: &ReleaseFiles,
    table: &ReleasedTable,
) -> Result<DatasetStatus, Fault> {
    let reads: Vec<_> = table
        .since_base()
        .iter()
        .map(|change_set| &change_set.parts)
        .chain([&table.base.parts])
        .map(|list| files.parts(list))
        .collect();
    let parts = futures_util::future::try_join_all(reads).await?;

    let shape = &table.schema;
    Ok(DatasetStatus {
        table: Some(table.name.clone()).filter(|name| !name.is_empty()),
        features: Some(table.tally.features),
        extent: table.extent,
        crs: (!shape.lacks_geometry).then(|| shape.system.to_string()),
        geometry_type: shape.geometry_type.clone(),
        columns: shape.columns.clone(),
        bytes: parts.iter().flatten().map(|part| part.bytes).sum(),
        body_bytes: table.body_bytes,
        ..DatasetStatus::default()
    })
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
