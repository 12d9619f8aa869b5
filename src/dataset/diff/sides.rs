//! Finds the rows in which two tables can differ, and reads them.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind};
use geoclaim_table::{RowSort, Rows, TableShape, by_id};
use parking_lot::Mutex;

use super::{
    TableDiff,
    candidates::{CandidateWalk, candidates},
    changes::{self, DiffDetail, ReadSide},
};
use crate::{
    base::{selection::TableChoice, worker::Worker},
    read::{RowOrigin, RowReading},
    release::{
        BatchTaker, FoldedBatches, LazyBatches, Release, ReleaseFiles, ReleasedTable, TableState,
        lazy,
    },
};

/// Function that returns the rows of a table in the order of the ids.
type ReadRows = Box<dyn Fn(&Worker) -> Result<LazyBatches, Fault> + Send>;

/// One of the tables of a diff.
pub(crate) struct TableSide {
    /// Number of its release; `None` for an input.
    pub(crate) number: Option<u64>,
    pub(crate) table: ReleasedTable,
    pub(crate) rows: ReadRows,
}

impl TableSide {
    pub(crate) fn of(
        files: &ReleaseFiles,
        (number, table): (u64, &ReleasedTable),
        reading: &RowReading,
    ) -> Result<Self, Fault> {
        let files = files.clone();
        let table = table.clone();
        let areas = table.areas_for(reading.areas.as_ref())?;
        Ok(Self {
            number: Some(number),
            table: table.clone(),
            rows: Box::new(move |worker| files.region(&table, areas.as_ref(), worker)),
        })
    }

    /// Returns a side without rows: for a table that is gone, or that is known to be equal to the other side.
    pub(crate) fn empty(number: Option<u64>, table: &ReleasedTable) -> Self {
        Self {
            number,
            table: table.clone(),
            rows: Box::new(|_| Ok(lazy(std::iter::empty()))),
        }
    }

    /// Returns the sides of a table that two releases have, if possible with only the rows that can differ.
    pub(super) async fn pair(
        files: &ReleaseFiles,
        sides: [(&Release, &ReleasedTable); 2],
        reading: &RowReading,
    ) -> Result<[Self; 2], Fault> {
        let [old, new] =
            sides.map(|(release, table)| Self::of(files, (release.number, table), reading));
        let [old_state, new_state] = sides.map(|(release, table)| {
            table
                .areas_for(reading.areas.as_ref())
                .map(|areas| TableState {
                    table: table.clone(),
                    name: release.parent(table).1,
                    areas,
                })
        });
        let files = files.clone();
        let find = move |worker: &Worker| files.differing(&old_state?, &new_state?, worker);
        Ok(match Worker::run(&reading.progress, find).await? {
            Some(rows) => [old?.with_rows(rows.old), new?.with_rows(rows.new)],
            None => [old?, new?],
        })
    }

    fn with_rows(self, rows: FoldedBatches) -> Self {
        Self {
            rows: Box::new(move |_| Ok(lazy(rows.present()))),
            ..self
        }
    }

    fn walk(&self, worker: &Worker) -> Result<CandidateWalk<'_>, Fault> {
        CandidateWalk::new(&self.table, (self.rows)(worker)?, worker)
    }
}

/// Compares two tables. The areas and the choice of the reading apply to both.
pub(crate) async fn compare(
    old: Option<TableSide>,
    new: TableSide,
    reading: RowReading,
) -> Result<TableDiff, Fault> {
    compare_for(DiffDetail::Features, old, new, reading).await
}

/// Does the same for a caller that may need only the counts.
pub(super) async fn compare_for(
    detail: DiffDetail,
    old: Option<TableSide>,
    new: TableSide,
    reading: RowReading,
) -> Result<TableDiff, Fault> {
    let progress = reading.progress.clone();
    let find = move |worker: &Worker| {
        let nothing = TableSide::empty(None, &new.table);
        let before = old.as_ref().unwrap_or(&nothing).walk(worker)?;
        let [of_old, of_new] = candidates(before, new.walk(worker)?, worker)?;
        let read = |side: TableSide, rows| ReadSide {
            number: side.number,
            table: side.table,
            rows,
        };
        Ok((old.map(|side| read(side, of_old)), read(new, of_new)))
    };
    let (old, new) = Worker::run(&progress, find).await?;
    let is_counting = detail == DiffDetail::Counts;
    let old_shape = old.as_ref().map(|it| it.table.upgraded().schema);
    let old = match old {
        Some(old) => {
            // An old row takes the geometry of the new one, unless a filter can drop that.
            let omits = is_counting || reading.choice.filter.is_none();
            let new_shape = new.table.upgraded().schema;
            Some(Box::pin(old.read(Some(&new_shape), omits, reading.again())).await?)
        }
        None => None,
    };
    let new = Box::pin(new.read(old_shape.as_ref(), is_counting, reading)).await?;
    Worker::run(&progress, move |worker| {
        changes::between(old.as_ref(), &new, detail, worker)
    })
    .await
}

impl ReadSide {
    /// Selects the rows. A column that only the `other` side has is null in them.
    async fn read(
        mut self,
        other: Option<&TableShape>,
        omits_same_geometries: bool,
        mut reading: RowReading,
    ) -> Result<Self, Fault> {
        let mut origin = RowOrigin::of(&self.table);
        origin.omits_same_geometries = omits_same_geometries;
        let own = &self.table.schema.columns;
        let others = other.iter().flat_map(|it| &it.columns);
        origin.shape.columns.extend(
            others
                .filter(|it| own.iter().all(|own| own.name != it.name))
                .cloned(),
        );
        let (choice, _) = reading.choice.of_dataset(&origin.shape, false)?;
        let is_chosen = |name: &String| {
            choice
                .columns
                .as_ref()
                .is_none_or(|names| names.contains(name))
        };
        self.table.schema.columns.retain(|it| is_chosen(&it.name));
        reading.areas = self.table.areas_for(reading.areas.as_ref())?;
        reading.choice = TableChoice {
            epsg: self
                .table
                .has_own_boxes
                .then_some(self.table.schema.system.epsg),
            ..choice
        };
        let progress = reading.progress.clone();
        let sorter = Arc::new(Mutex::new(RowSort::new(by_id, progress.spool())));
        let shared = Arc::clone(&sorter);
        let take = move |rows: Rows| shared.lock().push(rows);
        let candidates = self.rows;
        let produce = move |taker: &mut dyn BatchTaker, worker: &Worker| {
            worker.begin("features read");
            candidates.all().try_for_each(|rows| {
                worker.count_many(rows.as_ref().map_or(0, |it| it.len() as u64))?;
                taker.take(Box::new(|| rows))
            })
        };
        if let Some(first) = reading
            .run_table(origin, Arc::new(take), produce)
            .await?
            .first_unreadable
        {
            let detail =
                format!("cannot compare the feature {first}; check that the store gives its body");
            return Err(Fault::new(FaultKind::Corrupt, detail));
        }
        self.rows = Worker::run(&progress, move |_| sorter.lock().finish()).await?;
        Ok(self)
    }
}
