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
mod report;
mod schemas;
mod sides;

use geoclaim_common::{Fault, FaultKind};

use crate::{
    JobFuture, ReadJob, StateProgress,
    base::selection::in_table,
    read::RowReading,
    release::{Release, ReleaseChoice, ReleaseFiles, ReleasedTable, awaiting_mirror},
    release_cursor::ReleaseCursor,
};
pub use report::{FeatureDiff, FeatureDiffKind, TableDiff};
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
    Cursor(ReleaseCursor),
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

    /// Compares the release that the caller has with the latest one. Begin with `0.into()`, which gives all
    /// features as added.
    ///
    /// Give the [cursor](TableDiff::cursor) of the result to the next call, and no change comes twice. Without a new
    /// release, the diff is empty. The job fails with [`FaultKind::Missing`] if the source does not keep that
    /// release, or has another one with that number, as after a restore.
    pub fn diff_after(self, cursor: ReleaseCursor) -> DiffJob {
        DiffJob {
            read: self,
            from: DiffStart::Cursor(cursor),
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

    /// Finds the two releases, compares each selected table, and hides what the latest release
    /// withholds. Fails early if the store has an outage.
    async fn run(self) -> Result<TableDiff, Fault> {
        let selection = self.read.tables.clone();
        let (files, latest, reading, traffic) = self.read.open_dataset().await?;
        let new = files.chosen(latest.clone(), self.to).await?;
        let old = self.from.find(&files, latest.clone(), &new).await?;
        tracing::info!(
            from = old.as_ref().map_or(0, |release| release.number),
            to = new.number,
            "found the releases"
        );

        let mut names = new.names();
        names.extend(
            old.iter()
                .flat_map(Release::names)
                .filter(|name| new.table(name).is_none()),
        );

        let each_table = async {
            let mut diffs = Vec::new();
            for (name, choice) in selection.choices(&reading.choice, &names)? {
                let reading = RowReading {
                    choice,
                    ..reading.again()
                };
                let old_table = old.as_ref().and_then(|release| release.table(&name));
                let diff = compare_table(
                    &files,
                    (old.as_ref(), old_table),
                    (&new, new.table(&name)),
                    reading,
                    self.detail,
                )
                .await
                .map_err(|fault| in_table(&name, fault))?;
                diffs.extend(diff);
            }
            for diff in &mut diffs {
                diff.hide_withheld(&latest, [old.as_ref(), Some(&new)]);
            }
            TableDiff::of_tables(
                old.as_ref().map(|release| release.number),
                Some(new.number),
                diffs,
            )
        };

        let mut diff = tokio::select! {
            diff = Box::pin(each_table) => diff?,
            outage = traffic.outage() => return Err(outage),
        };
        diff.record_releases(&files, old.as_ref(), Some(&new));
        Ok(diff)
    }
}

impl DiffStart {
    /// Returns the release with the old values; `None` for the empty state before the first one.
    /// Fails if it is no longer kept.
    async fn find(
        self,
        files: &ReleaseFiles,
        latest: Release,
        new: &Release,
    ) -> Result<Option<Release>, Fault> {
        match self {
            Self::Chosen(ReleaseChoice::Number(0))
            | Self::Cursor(ReleaseCursor { number: 0, .. }) => Ok(None),
            Self::Chosen(choice) => files.chosen(latest, choice).await.map(Some),
            Self::Parent => {
                let Some(parent) = &new.parent else {
                    return Ok(None);
                };

                let Some(release) = files.release_if_kept(parent).await? else {
                    let detail = message!(
                        "cannot compare release {} with the one before: that is no longer kept; hint: keep more releases",
                        new.number
                    );
                    return Err(Fault::new(FaultKind::Missing, detail));
                };
                Ok(Some(release))
            }
            Self::Cursor(ReleaseCursor { number, digest }) => {
                let numbered = files
                    .history(latest, number)
                    .await?
                    .pop()
                    .filter(|release| release.number == number);
                match numbered {
                    Some(release) if release.digest.starts_with(&digest) => Ok(Some(release)),
                    other => Err(missing_cursor_release(number, new.number, other.is_some())),
                }
            }
        }
    }
}

/// Returns the error for a source that lacks the release which the caller has.
fn missing_cursor_release(number: u64, latest: u64, has_other_release: bool) -> Fault {
    let cause = if has_other_release {
        message!(
            "the source has another release with that number, so the dataset was restored or made anew"
        )
    } else if number > latest {
        message!(
            "the latest one is {latest}; hint: if no cache is behind, the dataset was restored or made anew"
        )
    } else {
        "it is no longer kept".into()
    };
    let detail = message!(
        "cannot give the changes since release {number}: {cause}; hint: discard what you have, and begin again with 0, which gives all features as added"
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
    (old, old_table): (Option<&Release>, Option<&ReleasedTable>),
    (new, new_table): (&Release, Option<&ReleasedTable>),
    reading: RowReading,
    detail: DiffDetail,
) -> Result<Option<TableDiff>, Fault> {
    let mut table_change = None;
    let (old_side, new_side) = match (old.zip(old_table), new_table) {
        // The table is known to be the same, so no row is read.
        (Some((old, old_table)), Some(new_table))
            if old_table.version() == new_table.version()
                && (new_table.version().is_some() || old.digest == new.digest) =>
        {
            let old_side = TableSide::empty(Some(old.number), old_table);
            (
                Some(old_side),
                TableSide::empty(Some(new.number), new_table),
            )
        }
        (Some((old, old_table)), Some(new_table)) => {
            let [old_side, new_side] =
                TableSide::pair(files, [(old, old_table), (new, new_table)], &reading).await?;
            (Some(old_side), new_side)
        }
        (None, Some(new_table)) => {
            if old.is_some() {
                table_change = Some("the table is new");
            }
            (
                None,
                TableSide::of(files, (new.number, new_table), &reading)?,
            )
        }
        (Some((old, old_table)), None) => {
            table_change = Some("the table is gone");
            let old_side = TableSide::of(files, (old.number, old_table), &reading)?;
            (
                Some(old_side),
                TableSide::empty(Some(new.number), old_table),
            )
        }
        (None, None) => return Ok(None),
    };

    let mut diff = Box::pin(compare(detail, old_side, new_side, reading)).await?;
    tracing::info!(
        table = new_table.or(old_table).and_then(ReleasedTable::logged_name),
        added = diff.added,
        changed = diff.changed,
        deleted = diff.deleted,
        "compared the table"
    );

    diff.from = old.map(|release| release.number);
    diff.schema_changes.extend(table_change.map(str::to_owned));
    Ok(Some(diff))
}
