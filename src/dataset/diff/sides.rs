//! Finds the rows in which two tables can differ, and reads them.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::sync::Arc;

use geoclaim_common::{Fault, FaultKind};
use geoclaim_table::{BatchCursor, RowSort, Rows, SortedBatches, TableShape, by_id};
use parking_lot::Mutex;

use super::{
    TableDiff,
    changes::{self, ReadSide},
};
use crate::{
    base::{selection::TableChoice, worker::Worker},
    read::{RowOrigin, RowReading},
    release::{BatchTaker, LazyBatches, ReleaseFiles, ReleasedTable, lazy},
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

    /// Returns the rows whose digests the other side lacks.
    fn candidates(&self, other: Option<&Self>, worker: &Worker) -> Result<SortedBatches, Fault> {
        // Each format has its own digests.
        let other = other.filter(|it| it.table.is_format_1 == self.table.is_format_1);
        let others = other.map(|it| (it.rows)(worker)).transpose()?;
        let mut others = BatchCursor::new(others.into_iter().flatten().map(|rows| rows?()))?;
        let own = (self.rows)(worker)?;
        worker.begin("features compared");
        let mut differing = RowSort::new(by_id, worker.spool());
        for rows in own {
            let rows = rows?()?;
            worker.count_many(rows.len() as u64)?;
            let mut picks = Vec::new();
            for row in 0..rows.len() {
                let found = others.seek(rows.id(row))?;
                picks.extend(
                    found
                        .is_none_or(|it| it.digest != rows.digest(row))
                        .then_some(row as u32),
                );
            }
            differing.push(rows.take(&picks)?)?;
        }
        differing.finish()
    }
}

/// Compares two tables. The areas and the choice of the reading apply to both.
pub(crate) async fn compare(
    old: Option<TableSide>,
    new: TableSide,
    reading: RowReading,
) -> Result<TableDiff, Fault> {
    let progress = reading.progress.clone();
    let find = move |worker: &Worker| {
        let of_new = new.candidates(old.as_ref(), worker)?;
        let of_old = old
            .as_ref()
            .map(|it| it.candidates(Some(&new), worker))
            .transpose()?;
        let side = |it: TableSide, rows| ReadSide {
            number: it.number,
            table: it.table,
            rows,
        };
        Ok((
            old.zip(of_old).map(|(it, rows)| side(it, rows)),
            side(new, of_new),
        ))
    };
    let (old, new) = Worker::run(&progress, find).await?;
    let old_shape = old.as_ref().map(|it| it.table.upgraded().schema);
    let old = match old {
        Some(old) => {
            Some(Box::pin(old.read(Some(&new.table.upgraded().schema), reading.again())).await?)
        }
        None => None,
    };
    let new = Box::pin(new.read(old_shape.as_ref(), reading)).await?;
    Worker::run(&progress, move |worker| {
        changes::between(old.as_ref(), &new, worker)
    })
    .await
}

impl ReadSide {
    /// Selects the rows. A column that only the `other` side has is null in them.
    async fn read(
        mut self,
        other: Option<&TableShape>,
        mut reading: RowReading,
    ) -> Result<Self, Fault> {
        let mut origin = RowOrigin::of(&self.table);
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
