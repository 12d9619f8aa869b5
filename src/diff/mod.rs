//! Job that compares two releases.
//!
//! The digests of their rows say which features can differ. `sides.rs` reads only those, by the code of an export,
//! and `changes.rs` compares their values.

mod changes;
mod sides;

use std::{collections::BTreeMap, path::Path};

use geoclaim_common::{Fault, FaultKind};
use serde::Serialize;

use crate::{
    ExportFormat, ExportTable, JobFuture, ReadJob, StateProgress,
    export::{draft_of, persist},
};
pub(crate) use sides::{TableSide, compare};

/// Job that compares two kept releases of a dataset. Made by [`ReadJob::diff`].
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct DiffJob {
    read: ReadJob,
    from: Option<u64>,
    to: Option<u64>,
}

/// How a table differs from an earlier one.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct TableDiff {
    /// Number of the release with the old values; `None` before the first release.
    pub from: Option<u64>,
    /// Number of the release with the new values; `None` for an input that is not pushed.
    pub to: Option<u64>,
    /// Features that only the new table has.
    pub added: u64,
    /// Features that have other values in it.
    pub changed: u64,
    /// Features that only the old table has.
    pub deleted: u64,
    /// Number of changed features with another geometry.
    pub geometry: u64,
    /// For each column, the number of changed features with another value in it.
    pub columns: BTreeMap<String, u64>,
    /// Sentences about the columns and the reference system, as far as they differ.
    pub schema_changes: Vec<String>,
    /// The features, in WGS 84 and by their ids. A changed one comes twice, first with its old values.
    ///
    /// Their first properties are `change` (`added`, `changed` or `deleted`), `side` (`old` or `new`), and `changed`
    /// (a list of columns, and `geometry`). These get underscores before them if a column has their name.
    #[serde(skip)]
    pub table: ExportTable,
}

impl ReadJob {
    /// Compares two releases, instead of reading one. By default, `to` is the latest, and `from` the one before `to`.
    ///
    /// The areas, the filter and the columns of this job apply to both. So a feature that leaves them is deleted,
    /// and a change in another column is none.
    pub fn diff(self, from: Option<u64>, to: Option<u64>) -> DiffJob {
        DiffJob {
            read: self,
            from,
            to,
        }
    }
}

impl DiffJob {
    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.read.progress()
    }

    async fn run(self) -> Result<TableDiff, Fault> {
        let (files, latest, reading, traffic) = self.read.open_dataset().await?;
        let new = files
            .numbered(latest.clone(), self.to.unwrap_or(latest.number))
            .await?;
        let old = match (self.from, &new.parent) {
            (Some(number), _) => Some(files.numbered(latest, number).await?),
            (None, Some(parent)) => Some(files.release_if_kept(parent).await?.ok_or_else(|| {
                let detail = format!("cannot compare release {} with the one before: that is no longer kept; keep more releases", new.number);
                Fault::new(FaultKind::Missing, detail)
            })?),
            (None, None) => None,
        };
        let old = old
            .map(|it| TableSide::of(&files, &it, &reading))
            .transpose()?;
        let new = TableSide::of(&files, &new, &reading)?;
        tokio::select! {
            diff = Box::pin(compare(old, new, reading)) => diff,
            outage = traffic.outage() => Err(outage),
        }
    }
}

impl IntoFuture for DiffJob {
    type Output = Result<TableDiff, Fault>;
    type IntoFuture = JobFuture<TableDiff>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl TableDiff {
    /// Writes the [features](Self::table) to a file, in the [format of its extension](ExportFormat::of_path). Blocks.
    ///
    /// # Errors
    /// Returns an error if the format is unknown, or the file cannot be written.
    pub fn export(&self, path: impl AsRef<Path>) -> Result<(), Fault> {
        let path = path.as_ref();
        let (format, mut file) = (ExportFormat::of_path(path)?, draft_of(path)?);
        self.table.write(format, &mut file)?;
        persist(file, path)
    }
}
