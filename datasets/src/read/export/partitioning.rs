//! Makes the partitions of a release, and finds the types that all of them share.

use std::{num::NonZeroU64, sync::Arc};

use futures_util::StreamExt as _;
use geoclaim_common::{
    Fault, Setting,
    store::{Store, Traffic, has_token, lasting_url},
    values::Column,
};
use geoclaim_consumer::{ConsumeSettings, areas::AreaSet};
use geoclaim_shard::plumbing::{PartFile, Worker, is_part_near};
use geoclaim_table::Rows;
use parking_lot::Mutex;

use super::{
    columns::ColumnNeeds,
    partition::{PartitionSelection, TablePartition},
};
use crate::{
    JobFuture, ReadJob, ReadReport, StateProgress,
    read::{
        OpenedRead,
        run::{FoundState, StateRows},
    },
    release::{
        PartPosition, Release, ReleaseFiles, ReleasedTable, TableSlice, awaiting_mirror,
        sorted_count,
    },
};

/// Number of parts of the base whose rows are read alone to find the types. After that, whole slices cost less.
const PROBED_PARTS: usize = 3;

/// A release, and what a job selects of it.
struct PartitionPlanner {
    store: Store,
    files: ReleaseFiles,
    release: Box<Release>,
    traffic: Arc<Traffic>,
    selection: PartitionSelection,
    settings: ConsumeSettings,
    progress: StateProgress,
}

/// What the values in a part need, also those of rows that are replaced or not selected.
struct PartNeeds {
    position: PartPosition,
    needs: ColumnNeeds,
}

impl PartNeeds {
    /// Returns whether a row of the part may change the types that other rows have given some columns.
    fn may_widen(&self, known: &ColumnNeeds, columns: &[Column]) -> bool {
        let mut merged = known.clone();
        merged.merge(&self.needs);
        !merged.gives_same_types(known, columns)
    }
}

fn no_releases() -> Fault {
    Fault::configuration(message!(
        "cannot make partitions: this is a stream, which has no releases; hint: push it as a dataset, or export it"
    ))
}

impl ReadJob {
    /// Cuts the selected rows of a release into partitions, which other processes can read. Together they have each row
    /// once, and all have the column types of the whole result. There is at least one, and any can be empty.
    ///
    /// A partition covers about `rows` stored rows, by default up to 250,000, and fewer if they are large. A release of
    /// format 1 is one partition.
    ///
    /// This downloads about one part for each partition. Decimals without a scale and times without a unit get their
    /// types from their values, so it also reads such columns.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read, has no such dataset, or has no URL that a worker could open.
    pub async fn partitions(self, rows: Option<NonZeroU64>) -> Result<Vec<TablePartition>, Fault> {
        self.boxed_partitions(rows).await
    }

    #[inline(never)]
    fn boxed_partitions(mut self, rows: Option<NonZeroU64>) -> JobFuture<Vec<TablePartition>> {
        Box::pin(async move {
            self.settings.validate()?;
            let (url, _, memory) = self.origin.location();
            if memory.is_some() {
                let detail = message!(
                    "cannot make partitions: only this process can reach the store; hint: name it by its URL or its directory"
                );
                return Err(Fault::configuration(detail).about(Setting::Store));
            }
            let needs_token = has_token(url);
            let url = lasting_url(url);

            let (store, state) = self
                .open(&mut ReadReport::default())
                .await
                .map_err(awaiting_mirror)?;
            let FoundState::Dataset(files, release, traffic) = state else {
                return Err(no_releases());
            };
            let planner = PartitionPlanner {
                selection: PartitionSelection::of(&self),
                store,
                files,
                release,
                traffic,
                settings: self.settings,
                progress: self.progress,
            };
            let (slices, needs) = tokio::select! {
                plan = Box::pin(planner.plan(rows)) => plan.map_err(awaiting_mirror)?,
                outage = planner.traffic.outage() => return Err(outage),
            };

            let dataset = planner.files.name();
            let partitions = slices.into_iter().map(|slice| TablePartition {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                store: url.clone(),
                needs_token,
                dataset: dataset.to_owned(),
                release: planner.release.number,
                manifest: planner.release.digest.clone(),
                selection: planner.selection.clone(),
                needs: needs.clone(),
                slice,
            });
            Ok(partitions.collect())
        })
    }
}

impl PartitionPlanner {
    /// Opens the rows as a partition will.
    fn open_table(&self) -> Result<OpenedRead, Fault> {
        let mut job = ReadJob::of_store("", None).settings(self.settings.clone());
        job.progress = self.progress.clone();
        let state = FoundState::Dataset(
            self.files.clone(),
            self.release.clone(),
            Arc::clone(&self.traffic),
        );
        self.selection
            .open_table(job, Arc::clone(&self.store), state)
    }

    /// Cuts the selected table into slices of about `rows` rows. Also returns what the values of all slices
    /// need, for the columns whose Parquet type depends on their values.
    async fn plan(
        &self,
        rows: Option<NonZeroU64>,
    ) -> Result<(Vec<TableSlice>, ColumnNeeds), Fault> {
        let opened = self.open_table()?;
        let (StateRows::Table(_, table, _), Some(result)) = (opened.rows, opened.table) else {
            return Err(no_releases());
        };
        let table: Arc<ReleasedTable> = table.into();
        let lists = Arc::new(self.files.lists_of(&table).await?);
        let areas = opened.reading.areas;

        let slices = Worker::run(&self.progress, {
            let files = self.files.clone();
            let table = Arc::clone(&table);
            let lists = Arc::clone(&lists);
            let areas = areas.clone();
            move |worker| {
                files
                    .scan(&table, worker)
                    .within(areas.as_ref())
                    .slices(&lists, rows)
            }
        })
        .await?;

        let columns = result.columns();
        if !columns.iter().any(ColumnNeeds::depends_on_values) {
            return Ok((slices, ColumnNeeds::default()));
        }

        // The columns of typed parts can be read alone. Otherwise, or if that fails, all slices are
        // read whole.
        let part_needs = if table.is_format_1 {
            None
        } else {
            self.needs_of_parts(&lists, areas.as_deref(), &columns)
                .await
        };
        // Without change sets, areas and a filter, each stored row is in the result.
        let takes_all_rows =
            lists.len() == 1 && areas.is_none() && opened.reading.choice.filter.is_none();
        let mut needs = ColumnNeeds::default();
        match part_needs {
            Some(parts) if takes_all_rows => {
                for part in &parts {
                    needs.merge(&part.needs);
                }
            }
            Some(parts) => {
                needs = self
                    .needs_of_selected(parts, &table, &lists, &slices, &columns)
                    .await?;
            }
            None => {
                for slice in &slices {
                    needs.merge(&self.needs_of_slice(slice.clone()).await?);
                }
            }
        }
        Ok((slices, needs))
    }

    /// Reads the parts near the areas, but only the columns whose types depend on their values.
    /// Returns `None` if that fails.
    async fn needs_of_parts(
        &self,
        lists: &[Vec<PartFile>],
        areas: Option<&AreaSet>,
        columns: &[Column],
    ) -> Option<Vec<PartNeeds>> {
        let mut positions = Vec::new();
        let mut parts = Vec::new();
        for (list_index, list) in lists.iter().enumerate() {
            for (index, part) in list.iter().enumerate() {
                if is_part_near(part, areas) {
                    positions.push((list_index, index));
                    parts.push(part.clone());
                }
            }
        }
        let names: Vec<String> = columns
            .iter()
            .filter(|column| ColumnNeeds::depends_on_values(column))
            .map(|column| column.name.clone())
            .collect();

        let mut batches = Box::pin(self.files.columns_in(&parts, &names, &self.progress));
        let mut part_needs = Vec::new();
        for position in positions {
            let mut needs = ColumnNeeds::default();
            needs.add_named(&batches.next().await??, columns);
            part_needs.push(PartNeeds { position, needs });
        }
        Some(part_needs)
    }

    /// Reads the selected rows of those parts that may widen a type, until no other part can.
    async fn needs_of_selected(
        &self,
        mut pending: Vec<PartNeeds>,
        table: &Arc<ReleasedTable>,
        lists: &Arc<Vec<Vec<PartFile>>>,
        slices: &[TableSlice],
        columns: &[Column],
    ) -> Result<ColumnNeeds, Fault> {
        let slice_of_part = |position: PartPosition| {
            let files = self.files.clone();
            let table = Arc::clone(table);
            let lists = Arc::clone(lists);
            Worker::run(&self.progress, move |worker| {
                files.scan(&table, worker).slice_of_part(&lists, position)
            })
        };
        let sorted_parts = sorted_count(&lists[0]);

        let mut needs = ColumnNeeds::default();
        let mut unread = slices.to_vec();
        let mut probed = 0;
        while !unread.is_empty() && pending.iter().any(|part| part.may_widen(&needs, columns)) {
            for part in std::mem::take(&mut pending) {
                if unread.is_empty() || !part.may_widen(&needs, columns) {
                    pending.push(part);
                    continue;
                }

                // A sorted part of the base can be probed alone. For any other part, the slices that overlap
                // its keys are read.
                let (list_index, index) = part.position;
                let to_read: Vec<TableSlice> = if list_index > 0 || index >= sorted_parts {
                    let keys = slice_of_part(part.position).await?;
                    unread
                        .extract_if(.., |slice| slice.overlaps(&keys))
                        .collect()
                } else if probed < PROBED_PARTS {
                    probed += 1;
                    vec![slice_of_part(part.position).await?]
                } else {
                    unread
                        .extract_if(.., |slice| slice.reaches_base_part(index))
                        .collect()
                };
                for slice in to_read {
                    needs.merge(&self.needs_of_slice(slice).await?);
                }
            }
        }
        Ok(needs)
    }

    /// Reads the selected rows of a slice, and returns what their values need.
    async fn needs_of_slice(&self, slice: TableSlice) -> Result<ColumnNeeds, Fault> {
        let mut opened = self.open_table()?;
        opened.slice = slice;

        let needs = Arc::new(Mutex::new(ColumnNeeds::default()));
        let shared = Arc::clone(&needs);
        let take = Arc::new(move |rows: Rows| {
            let batch_needs = ColumnNeeds::of(&rows);
            shared.lock().merge(&batch_needs);
            Ok(())
        });
        Box::pin(opened.rows(take)).await?;
        Ok(needs.lock().clone())
    }
}
