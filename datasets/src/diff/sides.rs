//! Finds the rows in which two tables can differ, and reads them.
#![warn(clippy::too_many_lines, clippy::match_bool)]

use std::{collections::HashSet, sync::Arc};

use geoclaim_common::{Fault, FaultKind};
use geoclaim_shard::plumbing::Worker;
use geoclaim_table::{RowHead, RowSort, Rows, SortedBatches, TableShape, by_id};
use parking_lot::Mutex;

use super::{
    DiffDetail, TableDiff,
    candidates::{CandidateWalk, candidates},
    changes::{self, ReadSide},
    neighbours::neighbours,
};
use crate::{
    RegionFeature,
    base::selection::TableChoice,
    read::{RowOrigin, RowReading, batches::feature_without_properties},
    release::{
        BatchReceiver, LazyBatches, MergedRows, Release, ReleaseFiles, ReleasedTable, TableState,
        lazy, straight_rows,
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
    /// Where its neighbours are; `None` unless its rows come from a release.
    pub(crate) files: Option<ReleaseFiles>,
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
            files: Some(files.clone()),
            rows: Box::new(move |worker| {
                files.scan(&table, worker).within(areas.as_ref()).sorted()
            }),
        })
    }

    /// Returns a side without rows: for a table that is gone, or that is known to be equal to the other side.
    pub(crate) fn empty(number: Option<u64>, table: &ReleasedTable) -> Self {
        Self {
            number,
            table: table.clone(),
            rows: Box::new(|_| Ok(lazy(std::iter::empty()))),
            files: None,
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
        let differing = Worker::run(&reading.progress, move |worker| {
            files.differing(&old_state?, &new_state?, worker)
        })
        .await?;
        Ok(match differing {
            Some(rows) => [old?.with_rows(rows.old), new?.with_rows(rows.new)],
            // It is cheaper to read both tables whole, or one of them has no index.
            None => [old?, new?],
        })
    }

    fn with_rows(self, rows: MergedRows) -> Self {
        Self {
            rows: Box::new(move |_| Ok(lazy(rows.present()))),
            ..self
        }
    }

    fn walk(&self, worker: &Worker) -> Result<CandidateWalk<'_>, Fault> {
        CandidateWalk::new(&self.table, (self.rows)(worker)?, worker)
    }

    fn into_candidates(self, rows: SortedBatches) -> ReadSide {
        ReadSide {
            number: self.number,
            table: self.table,
            rows,
        }
    }
}

/// Compares two tables: finds the rows whose digests differ, reads these, and compares their
/// values. The areas, the filter and the columns of `reading` apply to both.
pub(crate) async fn compare(
    detail: DiffDetail,
    old: Option<TableSide>,
    new: TableSide,
    reading: RowReading,
) -> Result<TableDiff, Fault> {
    let progress = reading.progress.clone();
    let neighbour_source = match &old {
        Some(TableSide {
            files: Some(files),
            table,
            ..
        }) if detail == DiffDetail::Neighbours && !table.has_own_boxes => {
            Some((files.clone(), table.clone()))
        }
        _ => None,
    };

    let (old, new) = Worker::run(&progress, move |worker| {
        let empty = TableSide::empty(None, &new.table);
        let old_walk = old.as_ref().unwrap_or(&empty).walk(worker)?;
        let [old_rows, new_rows] = candidates(old_walk, new.walk(worker)?, worker)?;
        Ok((
            old.map(|side| side.into_candidates(old_rows)),
            new.into_candidates(new_rows),
        ))
    })
    .await?;

    let old_schema = old.as_ref().map(|side| side.table.upgraded().schema);
    let new_schema = new.table.upgraded().schema;
    let mut origin = RowOrigin::of(&new.table);
    origin.omits_same_geometries = !detail.has_geometries();
    let (new, same_geometries) =
        Box::pin(new.read(origin, old_schema.as_ref(), reading.again())).await?;

    let old = match old {
        Some(old) => {
            let mut origin = RowOrigin::of(&old.table);
            origin.omits_same_geometries = !detail.has_geometries();
            // An old row takes the geometry of the new one.
            origin.known_geometries = same_geometries;
            // Without a filter, only the areas can have removed a new row with the same geometry.
            // They then remove the old row too, so its geometry is not fetched.
            origin.knows_all_selected = reading.choice.filter.is_none();
            let (old, _) = Box::pin(old.read(origin, Some(&new_schema), reading.again())).await?;
            Some(old)
        }
        None => None,
    };

    let mut diff = Worker::run(&progress, move |worker| {
        changes::between(old.as_ref(), &new, detail, worker)
    })
    .await?;
    if let Some((files, table)) = neighbour_source {
        diff.neighbours =
            Box::pin(read_neighbours(&diff, files, table, &new_schema, reading)).await?;
    }
    Ok(diff)
}

/// Returns the neighbours of the changes that the reading selects. Both tables have them, and the
/// old one is always in the store.
async fn read_neighbours(
    diff: &TableDiff,
    files: ReleaseFiles,
    table: ReleasedTable,
    new_schema: &TableShape,
    reading: RowReading,
) -> Result<Vec<RegionFeature>, Fault> {
    let progress = reading.progress.clone();
    let changes = diff.table.clone();
    let areas = table.areas_for(reading.areas.as_ref())?;
    let side = Worker::run(&progress, move |worker| {
        let scan = files.scan(&table, worker).within(areas.as_ref());
        let rows = neighbours(&scan, &changes, worker)?;
        Ok(ReadSide {
            number: None,
            table,
            rows,
        })
    })
    .await?;

    let origin = RowOrigin::of(&side.table);
    let (side, _) = side.read(origin, Some(new_schema), reading).await?;

    Worker::run(&progress, move |_| {
        let mut features = Vec::new();
        for rows in side.rows.all() {
            let rows = straight_rows(rows?, &side.table.schema)?;
            features.extend((0..rows.len()).map(|row| feature_without_properties(&rows, row)));
        }
        Ok(features)
    })
    .await
}

/// Collects the selected rows of a side.
struct SideCollector {
    sorter: RowSort,
    /// The ids of the rows with [`RowHead::SAME_GEOMETRY`].
    same_geometries: HashSet<String>,
}

impl SideCollector {
    fn push(&mut self, rows: Rows) -> Result<(), Fault> {
        for row in 0..rows.len() {
            if rows.flags.value(row) & RowHead::SAME_GEOMETRY != 0 {
                self.same_geometries.insert(rows.id(row).to_owned());
            }
        }
        self.sorter.push(rows)
    }
}

impl ReadSide {
    /// Applies the areas, the filter and the columns of `reading` to the rows of this side, and
    /// fetches their large geometries. A column that only the `other` side has is null in them.
    /// Also returns the ids of the rows with [`RowHead::SAME_GEOMETRY`].
    async fn read(
        mut self,
        mut origin: RowOrigin,
        other: Option<&TableShape>,
        mut reading: RowReading,
    ) -> Result<(Self, HashSet<String>), Fault> {
        for column in other.iter().flat_map(|shape| &shape.columns) {
            if self.table.schema.column(&column.name).is_none() {
                origin.shape.columns.push(column.clone());
            }
        }
        let is_clipping = false;
        let (choice, _) = reading.choice.of_dataset(&origin.shape, is_clipping)?;
        if let Some(names) = &choice.columns {
            self.table
                .schema
                .columns
                .retain(|column| names.contains(&column.name));
        }
        reading.areas = self.table.areas_for(reading.areas.as_ref())?;
        reading.choice = TableChoice {
            epsg: self
                .table
                .has_own_boxes
                .then_some(self.table.schema.system.epsg),
            ..choice
        };

        let progress = reading.progress.clone();
        let collector = Arc::new(Mutex::new(SideCollector {
            sorter: RowSort::new(by_id, progress.spool()),
            same_geometries: HashSet::new(),
        }));
        let shared = Arc::clone(&collector);
        let take = Arc::new(move |rows| shared.lock().push(rows));
        let candidates = self.rows;
        let report = reading
            .run_table(
                origin,
                take,
                move |receiver: &mut dyn BatchReceiver, worker: &Worker| {
                    worker.begin("features read");
                    candidates.all().try_for_each(|rows| {
                        worker.count_many(rows.as_ref().map_or(0, |rows| rows.len() as u64))?;
                        receiver.take(Box::new(|| rows))
                    })
                },
            )
            .await?;
        if let Some(first) = report.first_fault {
            let detail = message!(
                "cannot compare the feature {first}; hint: check that the store gives its body"
            );
            return Err(Fault::new(FaultKind::Corrupt, detail).caused_by(&first));
        }

        let same_geometries = std::mem::take(&mut collector.lock().same_geometries);
        self.rows = Worker::run(&progress, move |_| collector.lock().sorter.finish()).await?;
        Ok((self, same_geometries))
    }
}
