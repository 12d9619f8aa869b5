//! Job that compares two releases.
//!
//! The change sets or the indexes say which features can differ, and `candidates.rs` keeps those with other digests.
//! `sides.rs` reads only these, by the code of an export, and `changes.rs` compares their values.
//! `listing.rs` and `csv.rs` give the result to people.

mod candidates;
mod changes;
mod csv;
mod listing;
mod neighbours;
mod schemas;
mod sides;

use std::{collections::BTreeMap, path::Path};

use geoclaim_common::{Fault, FaultKind};
use serde::Serialize;

use crate::{
    ExportFormat, ExportTable, JobFuture, ReadJob, RegionFeature, RowOrder, StateProgress,
    TableBuilder,
    base::selection::{in_table, needs_one_table},
    dataset::release_cursor::{CURSOR_DIGITS, ReleaseCursor},
    read::{
        RowReading,
        export::{draft_of, persist},
    },
    release::{Release, ReleaseChoice, ReleaseFiles, ReleasedTable, awaiting_mirror},
};
use listing::FIRST_CHANGES;
pub use listing::{FeatureDiff, FeatureDiffKind};
pub(crate) use sides::{TableSide, compare};

/// Job that compares two kept releases of a dataset. Made by [`ReadJob::diff`].
#[derive(Debug)]
#[must_use = "a job does nothing until it is awaited"]
pub struct DiffJob {
    read: ReadJob,
    from: DiffStart,
    to: ReleaseChoice,
    detail: DiffDetail,
}

/// What a caller needs of a diff. Each has all that the one before has, and can download more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DiffDetail {
    /// The counts and the [first changes](TableDiff::first_changes). The [table](TableDiff::table)
    /// stays empty.
    Counts,
    /// [All changes](TableDiff::changes), without geometries. So a large geometry that has not
    /// changed is fetched only if the border of an area may cross it.
    Values,
    /// Also their geometries. This is the default.
    Features,
    /// Also their [neighbours](TableDiff::neighbours).
    Neighbours,
}

impl DiffDetail {
    fn has_geometries(self) -> bool {
        self >= Self::Features
    }
}

/// Release with the old values of a diff.
#[derive(Clone, Debug)]
enum DiffStart {
    /// The one before that with the new values.
    Parent,
    Chosen(ReleaseChoice),
    /// The one that the caller has.
    Held(ReleaseCursor),
}

/// How a table differs from an earlier one.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct TableDiff {
    /// Name of the dataset; `None` in one of [`Self::tables`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// In the [diff of a copy](crate::PullJob::diff), the name of the layer, or the pattern of several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layer: Option<String>,
    /// In one of [`Self::tables`], the name of the table.
    #[serde(rename = "table", skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Number of the release with the old values; `None` before the first release.
    pub from: Option<u64>,
    /// Number of the release with the new values; `None` for an input that is not pushed.
    pub to: Option<u64>,
    /// Text of the [`ReleaseCursor`] of that release. [`Self::tables`] lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// Date of the old release, in RFC 3339. [`Self::tables`] lack it, and the next three fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_time: Option<String>,
    /// Text that describes the old release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_message: Option<String>,
    /// Date of the new release, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_time: Option<String>,
    /// Text that describes the new release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_message: Option<String>,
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
    /// The text column that names a feature for people, such as `name` or `title`, if the table
    /// has one. With several tables, each has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_column: Option<String>,
    /// Columns that the dataset withholds by now. The [changes](Self::changes) and CSV lack their
    /// values, but [`Self::table`] has them. With several tables, each has its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub withheld_columns: Vec<String>,
    #[serde(rename = "changes", skip_serializing_if = "Option::is_none")]
    first_changes: Option<Vec<FeatureDiff>>,
    #[serde(skip)]
    neighbours: Vec<RegionFeature>,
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
    /// and a change in another column is none. From release 0, all features are added.
    pub fn diff(self, from: Option<u64>, to: Option<u64>) -> DiffJob {
        self.diff_between(
            from.map(ReleaseChoice::Number),
            to.map(ReleaseChoice::Number),
        )
    }

    /// Does the same for releases that are named in any way, such as by dates.
    pub fn diff_between(self, from: Option<ReleaseChoice>, to: Option<ReleaseChoice>) -> DiffJob {
        DiffJob {
            read: self,
            from: from.map_or(DiffStart::Parent, DiffStart::Chosen),
            to: to.unwrap_or(ReleaseChoice::Latest),
            detail: DiffDetail::Features,
        }
    }

    /// Compares the release that the caller has with the latest one. Begin with 0, which gives all features as added.
    ///
    /// Give [`TableDiff::to`] to the next call, and no change comes twice. Without a new release, the diff is empty.
    /// The job fails with [`FaultKind::Missing`] if the source does not keep that release.
    pub fn diff_since(self, number: u64) -> DiffJob {
        self.diff_after(number.into())
    }

    /// Does the same for the [cursor](TableDiff::cursor) of an earlier diff. The job also fails with
    /// [`FaultKind::Missing`] if the source has another release with that number, as after a restore.
    pub fn diff_after(self, cursor: ReleaseCursor) -> DiffJob {
        DiffJob {
            read: self,
            from: DiffStart::Held(cursor),
            to: ReleaseChoice::Latest,
            detail: DiffDetail::Features,
        }
    }
}

impl DiffJob {
    /// Returns a handle for the progress, which other tasks can read.
    pub fn progress(&self) -> StateProgress {
        self.read.progress()
    }

    /// Chooses what the result has. Default: [`DiffDetail::Features`].
    pub fn detail(mut self, detail: DiffDetail) -> Self {
        self.detail = detail;
        self
    }

    /// Leaves [`TableDiff::table`] empty, so that no large geometry is fetched unless it has changed.
    #[doc(hidden)]
    pub fn counts_only(self) -> Self {
        self.detail(DiffDetail::Counts)
    }

    async fn run(self) -> Result<TableDiff, Fault> {
        let selection = self.read.tables.clone();
        let (files, latest, reading, traffic) = self.read.open_dataset().await?;
        let new = files.chosen(latest.clone(), self.to).await?;
        let old = self.from.find(&files, latest.clone(), &new).await?;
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
                let before = (old.as_ref(), old.as_ref().and_then(|it| it.table(&name)));
                let diff = compare_table(
                    &files,
                    before,
                    (&new, new.table(&name)),
                    reading,
                    self.detail,
                )
                .await;
                diffs.extend(diff.map_err(|it| in_table(&name, it))?);
            }
            diffs.iter_mut().for_each(|it| it.withhold_like(&latest));
            TableDiff::of_tables(old.as_ref().map(|it| it.number), Some(new.number), diffs)
        };
        let mut diff = tokio::select! {
            diff = Box::pin(each_table) => diff?,
            outage = traffic.outage() => return Err(outage),
        };
        diff.note_releases(&files, old.as_ref(), Some(&new));
        Ok(diff)
    }
}

impl DiffStart {
    /// Returns the release; `None` for the empty state before the first one.
    async fn find(
        self,
        files: &ReleaseFiles,
        latest: Release,
        new: &Release,
    ) -> Result<Option<Release>, Fault> {
        let release = match (self, &new.parent) {
            (Self::Parent, None) | (Self::Chosen(ReleaseChoice::Number(0)) | Self::Held(ReleaseCursor { number: 0, .. }), _) => {
                return Ok(None);
            }
            (Self::Parent, Some(parent)) => files.release_if_kept(parent).await?.ok_or_else(|| {
                let detail = format!("cannot compare release {} with the one before: that is no longer kept; keep more releases", new.number);
                Fault::new(FaultKind::Missing, detail)
            })?,
            (Self::Chosen(choice), _) => files.chosen(latest, choice).await?,
            (Self::Held(ReleaseCursor { number, digest }), _) => {
                let found = files.history(latest, number).await?.pop();
                let found = found.filter(|it| it.number == number);
                let has_number = found.is_some();
                let held = found.filter(|it| it.digest.starts_with(&digest));
                held.ok_or_else(|| lacks_held(number, new.number, has_number))?
            }
        };
        Ok(Some(release))
    }
}

/// Returns the error for a source that lacks the release which the caller has.
fn lacks_held(number: u64, latest: u64, has_number: bool) -> Fault {
    let cause = if has_number {
        "the source has another release with that number, so the dataset was restored or made anew"
            .to_owned()
    } else if number > latest {
        format!(
            "the latest one is {latest}; if no cache is behind, the dataset was restored or made anew"
        )
    } else {
        "it is no longer kept".to_owned()
    };
    let detail = format!(
        "cannot give the changes since release {number}: {cause}; discard what you have, and begin again with 0, which gives all features as added"
    );
    Fault::new(FaultKind::Missing, detail)
}

impl IntoFuture for DiffJob {
    type Output = Result<TableDiff, Fault>;
    type IntoFuture = JobFuture<TableDiff>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.run().await.map_err(awaiting_mirror) })
    }
}

/// Compares one table of two releases. At least one of them has it.
pub(crate) async fn compare_table(
    files: &ReleaseFiles,
    (old, before): (Option<&Release>, Option<&ReleasedTable>),
    (new, now): (&Release, Option<&ReleasedTable>),
    reading: RowReading,
    detail: DiffDetail,
) -> Result<Option<TableDiff>, Fault> {
    let mut news = None;
    let (old_side, new_side) = match (old.zip(before), now) {
        (Some((old, before)), Some(now))
            if before.version() == now.version()
                && (now.version().is_some() || old.digest == new.digest) =>
        {
            let old_side = TableSide::empty(Some(old.number), before);
            (Some(old_side), TableSide::empty(Some(new.number), now))
        }
        (Some(before), Some(now)) => {
            let [old_side, new_side] =
                TableSide::pair(files, [before, (new, now)], &reading).await?;
            (Some(old_side), new_side)
        }
        (None, Some(now)) => {
            news = old.and(Some("the table is new"));
            (None, TableSide::of(files, (new.number, now), &reading)?)
        }
        (Some((old, before)), None) => {
            news = Some("the table is gone");
            let old_side = TableSide::of(files, (old.number, before), &reading)?;
            (Some(old_side), TableSide::empty(Some(new.number), before))
        }
        (None, None) => return Ok(None),
    };
    let mut diff = Box::pin(compare(detail, old_side, new_side, reading)).await?;
    diff.from = old.map(|it| it.number);
    diff.schema_changes.extend(news.map(str::to_owned));
    Ok(Some(diff))
}

impl TableDiff {
    /// Notes the dataset, and the times and messages of the releases.
    pub(crate) fn note_releases(
        &mut self,
        files: &ReleaseFiles,
        old: Option<&Release>,
        new: Option<&Release>,
    ) {
        let time = |it: &Release| it.date().to_rfc3339();
        self.topic = files.0.folder.filename().map(str::to_owned);
        self.cursor = new.map(|it| format!("{}-{:.CURSOR_DIGITS$}", it.number, it.digest));
        self.from_time = old.map(time);
        self.from_message = old.map(|it| it.message.clone());
        self.to_time = new.map(time);
        self.to_message = new.map(|it| it.message.clone());
    }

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
        let mut diff = Self {
            added: sum(|it| it.added),
            changed: sum(|it| it.changed),
            deleted: sum(|it| it.deleted),
            geometry: sum(|it| it.geometry),
            columns: columns.collect(),
            schema_changes: changes.collect(),
            ..Self::of_rows(from, to, table)
        };
        if let [only] = &tables[..] {
            diff.name_column.clone_from(&only.name_column);
            diff.withheld_columns.clone_from(&only.withheld_columns);
        }
        let differing = tables.iter().filter(|it| !it.first_changes().is_empty());
        let share = (FIRST_CHANGES / differing.count().max(1)).max(1);
        let first = tables.iter_mut().filter_map(|it| it.first_changes.take());
        diff.first_changes = Some(first.flat_map(|it| it.into_iter().take(share)).collect());
        diff.tables = tables;
        Ok(diff)
    }

    /// Returns a diff that has only its rows so far.
    fn of_rows(from: Option<u64>, to: Option<u64>, table: ExportTable) -> Self {
        Self {
            topic: None,
            layer: None,
            name: None,
            from,
            to,
            cursor: None,
            from_time: None,
            from_message: None,
            to_time: None,
            to_message: None,
            added: 0,
            changed: 0,
            deleted: 0,
            geometry: 0,
            columns: BTreeMap::new(),
            schema_changes: Vec::new(),
            name_column: None,
            withheld_columns: Vec::new(),
            first_changes: None,
            neighbours: Vec::new(),
            tables: Vec::new(),
            table,
        }
    }

    /// Returns the diffs of the named tables, or else this one.
    fn of_each_table(&self) -> &[Self] {
        if self.tables.is_empty() {
            std::slice::from_ref(self)
        } else {
            &self.tables
        }
    }

    fn of_first_table(&self) -> &Self {
        self.tables.first().unwrap_or(self)
    }

    /// With [`DiffDetail::Neighbours`], returns unchanged features near the changes, in WGS 84 and
    /// without their properties: at most 20,000, from at most 16 MB of the store. With several
    /// tables, each has its own.
    pub fn neighbours(&self) -> &[RegionFeature] {
        match &self.tables[..] {
            [only] => &only.neighbours,
            _ => &self.neighbours,
        }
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

    /// Writes the [features](Self::table) to a file, in the [format of its extension](ExportFormat::of_path), or
    /// with the extension `.csv` [as CSV](Self::write_csv). Blocks.
    ///
    /// # Errors
    /// Returns an error if the format is unknown, or the file cannot be written.
    pub fn export(&self, path: impl AsRef<Path>) -> Result<(), Fault> {
        self.check_one_table()?;
        let path = path.as_ref();
        if path
            .extension()
            .is_some_and(|it| it.eq_ignore_ascii_case("csv"))
        {
            let mut file = draft_of(path)?;
            self.write_csv(&mut file)?;
            return persist(file, path);
        }
        let (format, mut file) = (ExportFormat::of_path(path)?, draft_of(path)?);
        self.table.write(format, &mut file)?;
        persist(file, path)
    }
}
