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
    ExportFormat, ExportTable, JobFuture, ReadJob, RowOrder, StateProgress, TableBuilder,
    export::{draft_of, persist},
    read::RowReading,
    selection::{in_table, needs_one_table},
    state::release::{Release, ReleaseFiles},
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
    /// In one of [`Self::tables`], the name of the table.
    #[serde(rename = "table", skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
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
    /// The diff of each table, if the tables have names. The numbers above are their sums, and the columns are `TABLE.COLUMN`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableDiff>,
    /// The features, unless there are [several tables](Self::check_one_table). They are in WGS 84 and sorted by their ids. A changed one comes twice, first with its old values.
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
        let selection = self.read.tables.clone();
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
        let mut names = new.names();
        names.extend(
            old.iter()
                .flat_map(Release::names)
                .filter(|it| new.table(it).is_none()),
        );
        let each_table = async {
            let mut diffs = Vec::new();
            for (name, choice) in selection.choices(&reading.choice, &names)? {
                let reading = RowReading {
                    choice,
                    ..reading.again()
                };
                let diff = compare_table(&files, (old.as_ref(), &new), &name, reading).await;
                diffs.extend(diff.map_err(|it| in_table(&name, it))?);
            }
            TableDiff::of_tables(old.as_ref().map(|it| it.number), Some(new.number), diffs)
        };
        tokio::select! {
            diff = Box::pin(each_table) => diff,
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

/// Compares one table of two releases. At least one of them has it.
async fn compare_table(
    files: &ReleaseFiles,
    (old, new): (Option<&Release>, &Release),
    name: &str,
    reading: RowReading,
) -> Result<Option<TableDiff>, Fault> {
    let before = old.and_then(|it| Some((it.number, it.table(name)?)));
    let side = |it| TableSide::of(files, it, &reading);
    let (sides, news) = match (before, new.table(name)) {
        (Some((number, before)), Some(now))
            if now.version().is_some() && before.version() == now.version() =>
        {
            (
                (
                    Some(TableSide::empty(Some(number), before)),
                    TableSide::empty(Some(new.number), now),
                ),
                None,
            )
        }
        (before, Some(now)) => {
            let news = (old.is_some() && before.is_none()).then_some("the table is new");
            (
                (before.map(side).transpose()?, side((new.number, now))?),
                news,
            )
        }
        (Some(before), None) => (
            (
                Some(side(before)?),
                TableSide::empty(Some(new.number), before.1),
            ),
            Some("the table is gone"),
        ),
        (None, None) => return Ok(None),
    };
    let mut diff = Box::pin(compare(sides.0, sides.1, reading)).await?;
    diff.from = old.map(|it| it.number);
    diff.schema_changes.extend(news.map(str::to_owned));
    Ok(Some(diff))
}

impl TableDiff {
    /// Returns the diff of a dataset from those of its tables.
    pub(crate) fn of_tables(
        from: Option<u64>,
        to: Option<u64>,
        mut tables: Vec<Self>,
    ) -> Result<Self, Fault> {
        let table = match &tables[..] {
            [only] if only.name.is_none() => return Ok(tables.remove(0)),
            [only] => only.table.clone(),
            _ => TableBuilder::new(RowOrder::Id).finish()?,
        };
        let sum = |count: fn(&Self) -> u64| tables.iter().map(count).sum();
        let name_of = |it: &Self| it.name.clone().unwrap_or_default();
        let columns = tables.iter().flat_map(|it| {
            it.columns
                .iter()
                .map(|(column, count)| (format!("{}.{column}", name_of(it)), *count))
        });
        let changes = tables.iter().flat_map(|it| {
            it.schema_changes
                .iter()
                .map(|change| format!("{}: {change}", name_of(it)))
        });
        Ok(Self {
            name: None,
            from,
            to,
            added: sum(|it| it.added),
            changed: sum(|it| it.changed),
            deleted: sum(|it| it.deleted),
            geometry: sum(|it| it.geometry),
            columns: columns.collect(),
            schema_changes: changes.collect(),
            table,
            tables,
        })
    }

    /// Checks that it is the diff of one table, so that [`Self::table`] has its features.
    ///
    /// # Errors
    /// Returns an error that lists the tables.
    pub fn check_one_table(&self) -> Result<(), Fault> {
        if self.tables.len() < 2 {
            return Ok(());
        }
        let names = Vec::from_iter(self.tables.iter().filter_map(|it| it.name.as_ref()));
        Err(needs_one_table("give the changed features", &names))
    }

    /// Writes the [features](Self::table) to a file, in the [format of its extension](ExportFormat::of_path). Blocks.
    ///
    /// # Errors
    /// Returns an error if the format is unknown, or the file cannot be written.
    pub fn export(&self, path: impl AsRef<Path>) -> Result<(), Fault> {
        self.check_one_table()?;
        let path = path.as_ref();
        let (format, mut file) = (ExportFormat::of_path(path)?, draft_of(path)?);
        self.table.write(format, &mut file)?;
        persist(file, path)
    }
}
