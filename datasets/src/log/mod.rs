//! Job that lists the versions of one feature.
//!
//! [`VersionReader`] finds its row in each kept release, and `versions.rs` compares these rows.
#![warn(clippy::too_many_lines, clippy::match_bool)]

mod names;
mod versions;

use std::cmp::Reverse;

use geoclaim_common::{Fault, FaultKind};
use geoclaim_shard::plumbing::Worker;
use serde::Serialize;

use self::versions::VersionList;
pub use self::versions::{FeatureVersion, VersionChange};
use crate::{
    JobFuture, ReadJob, StateProgress,
    base::selection::{TableChoice, in_table},
    release::{Release, ReleaseFiles, VersionReader, awaiting_mirror},
};

/// Job that lists the versions of one feature of a dataset. Made by [`ReadJob::log`].
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct LogJob {
    read: ReadJob,
    id: String,
}

/// The versions of one feature in the kept releases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct FeatureLog {
    /// Name of the dataset.
    pub topic: String,
    /// Id of the feature.
    pub id: String,
    /// Number of the latest release.
    pub release: u64,
    /// Number of the oldest release that was read. Any earlier ones are no longer kept.
    pub oldest_release: u64,
    /// Numbers of the later releases that are lost or were given up. Their changes count for the next release.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped_releases: Vec<u64>,
    /// Columns whose values the versions lack, because the dataset withholds them. Those of a named table are `TABLE.COLUMN`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub withheld_columns: Vec<String>,
    /// The versions, the newest first. If several tables have the id, those of each are listed.
    pub versions: Vec<FeatureVersion>,
}

impl ReadJob {
    /// Lists the versions of the feature with an id in all kept releases. An integer id is given as its digits.
    ///
    /// The [tables](Self::tables) and [columns](Self::columns) of this job apply; areas and filters are an error.
    /// As in a diff, what the latest release withholds is left out.
    /// The job fails with [`FaultKind::Missing`] if no kept release has the feature. It then searches
    /// the names in a small dataset, so that the error can suggest ids.
    pub fn log(self, id: impl Into<String>) -> LogJob {
        LogJob {
            read: self,
            id: id.into(),
        }
    }
}

impl LogJob {
    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.read.progress()
    }

    /// Checks the options, and searches all kept releases for the feature. Fails early if the store
    /// has an outage.
    async fn run(self) -> Result<FeatureLog, Fault> {
        let selection = self.read.tables.clone();
        let (files, latest, reading, traffic) = self.read.open_dataset().await?;
        let has_filter = reading.choice.filter.is_some() || !selection.filters.is_empty();
        if reading.areas.is_some() || has_filter {
            return Err(Fault::configuration(message!(
                "cannot list the versions of a feature within areas or a filter: the id alone chooses it; hint: leave them out"
            )));
        }

        let work = async {
            let history = KeptHistory::of(&files, latest).await?;
            let choices = selection.choices(&reading.choice, &history.table_names())?;
            history.check_columns(&choices)?;
            Worker::run(&reading.progress, move |worker| {
                history.log(&files, self.id, choices, worker)
            })
            .await
        };
        tokio::select! {
            log = Box::pin(work) => log,
            outage = traffic.outage() => Err(outage),
        }
    }
}

impl IntoFuture for LogJob {
    type Output = Result<FeatureLog, Fault>;
    type IntoFuture = JobFuture<FeatureLog>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.run().await.map_err(awaiting_mirror) })
    }
}

/// The releases that can be read.
struct KeptHistory {
    /// At least one, the oldest first.
    releases: Vec<Release>,
    skipped: Vec<u64>,
}

impl KeptHistory {
    /// Reads the kept releases, apart from older ones whose damage was accepted.
    async fn of(files: &ReleaseFiles, latest: Release) -> Result<Self, Fault> {
        let newest = latest.number;
        let (kept, damage) = tokio::try_join!(files.all_kept(latest), files.accepted_damage())?;
        let releases: Vec<Release> = kept
            .into_iter()
            .rev()
            .filter(|release| {
                release.number == newest || !damage.releases.contains(&release.digest)
            })
            .collect();
        let skipped = releases
            .windows(2)
            .flat_map(|pair| pair[0].number + 1..pair[1].number)
            .collect();
        Ok(Self { releases, skipped })
    }

    /// Returns the names of all tables that any release has, those of the latest one first.
    fn table_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for table in self
            .releases
            .iter()
            .rev()
            .flat_map(|release| &release.tables)
        {
            if !names.contains(&table.name) {
                names.push(table.name.clone());
            }
        }
        names
    }

    fn check_columns(&self, choices: &[(String, TableChoice)]) -> Result<(), Fault> {
        for (name, choice) in choices {
            for column in choice.columns.iter().flatten() {
                let exists = self
                    .releases
                    .iter()
                    .filter_map(|release| release.table(name))
                    .any(|table| table.schema.column(column).is_some());
                if !exists {
                    let detail = message!(
                        "cannot choose the column {column:?}: no kept release has it; hint: check its name"
                    );
                    return Err(in_table(name, Fault::configuration(detail)));
                }
            }
        }
        Ok(())
    }

    /// Collects the versions of a feature in each chosen table, the newest first. If there is none,
    /// the error advises how to find its id.
    fn log(
        &self,
        files: &ReleaseFiles,
        id: String,
        choices: Vec<(String, TableChoice)>,
        worker: &Worker,
    ) -> Result<FeatureLog, Fault> {
        let oldest = self.releases[0].number;
        let latest = &self.releases[self.releases.len() - 1];
        tracing::info!(oldest, latest = latest.number, "found the kept releases");
        worker.begin("releases read");
        worker.count_to((choices.len() * self.releases.len()) as u64);

        let reader = VersionReader {
            files,
            id: &id,
            worker,
        };
        let mut versions = Vec::new();
        let mut withheld_columns = Vec::new();
        let mut has_withheld_ids = false;
        let tables: Vec<String> = choices.iter().map(|(name, _)| name.clone()).collect();
        for (name, choice) in choices {
            let mut list = VersionList::new(&name, choice.columns, oldest, latest);
            reader
                .follow(&self.releases, &name, |release, now| list.add(release, now))
                .map_err(|fault| in_table(&name, fault))?;
            has_withheld_ids |= list.has_withheld_ids;
            if !list.versions.is_empty() {
                let dot = if name.is_empty() { "" } else { "." };
                withheld_columns.extend(
                    list.withheld
                        .iter()
                        .map(|column| format!("{name}{dot}{column}")),
                );
            }
            versions.append(&mut list.versions);
        }
        tracing::info!(
            versions = versions.len(),
            bytes = worker.progress.bytes_read(),
            "searched the releases"
        );

        if versions.is_empty() {
            let advice = names::advice(files, latest, &tables, &id, worker);
            return Err(no_feature(&id, oldest, latest.number, has_withheld_ids).advising(&advice));
        }
        versions.sort_by_key(|version| Reverse(version.release));
        Ok(FeatureLog {
            topic: files.name().to_owned(),
            id,
            release: latest.number,
            oldest_release: oldest,
            skipped_releases: self.skipped.clone(),
            withheld_columns,
            versions,
        })
    }
}

fn no_feature(id: &str, oldest: u64, latest: u64, has_withheld_ids: bool) -> Fault {
    let cause = if has_withheld_ids {
        "no kept release has it, unless the dataset withholds its table or its id".to_owned()
    } else if oldest == 1 {
        "no release has this id".to_owned()
    } else if oldest == latest {
        format!("release {latest} lacks it, and no earlier one is kept")
    } else {
        format!("releases {oldest} to {latest} lack it, and no earlier one is kept")
    };
    let detail = message!("cannot find the feature {id:?}: {cause}");
    Fault::new(FaultKind::Missing, detail)
}
