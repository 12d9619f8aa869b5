//! What a push would change, feature by feature.

use std::sync::Arc;

use geoclaim_common::{Fault, clock::Stopwatch};
use geoclaim_consumer::ConsumeSettings;

use geoclaim_producer::publish::table::unfit_problem;
use geoclaim_shard::plumbing::{NoticeList, Worker};
use geoclaim_table::{RowSort, SortedBatches};

use super::{PushJob, Pushed, draft::table::ExaminedTable};
use crate::{
    JobFuture, Notice, TableDiff,
    diff::{DiffDetail, TableSide, compare},
    read::RowReading,
    release::{ReleasedTable, RowProblem, StagedTable, lazy},
};

/// Result of [`PushJob::preview`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PushPreview {
    /// What the push would report.
    pub pushed: Pushed,
    /// How the input differs from the latest release. Before the first one, all features are added.
    pub diff: TableDiff,
    /// Why the guards would refuse the push.
    pub refusal: Option<Fault>,
}

impl PushJob {
    /// Compares the sources with the latest release, as a [dry run](Self::dry_run) does, and keeps the old and
    /// new values of all changes. Writes nothing.
    ///
    /// # Errors
    /// Returns the errors of a push, apart from those of its guards.
    pub async fn preview(self) -> Result<PushPreview, Fault> {
        self.preview_with(DiffDetail::Features).await
    }

    /// Does the same with another detail than [`DiffDetail::Features`].
    ///
    /// # Errors
    /// Returns the errors of [`Self::preview`].
    pub async fn preview_with(self, detail: DiffDetail) -> Result<PushPreview, Fault> {
        self.boxed_preview(detail).await
    }

    /// Examines the input as a dry run does, and compares each of its tables with the latest
    /// release, value by value.
    #[inline(never)]
    fn boxed_preview(mut self, detail: DiffDetail) -> JobFuture<PushPreview> {
        Box::pin(async move {
            let started = Stopwatch::start();
            let handler = self.connection.notice_handler();
            let notices = NoticeList::new(Arc::new(move |notice: &Notice| {
                // The diff has these changes.
                if !matches!(notice, Notice::ColumnChanged { .. }) {
                    handler(notice);
                }
            }));
            self.prepare().await?;
            // The diff reads the staged rows, so none may be left out as unchanged.
            self.stages_all = true;
            if self.restored.is_some() {
                return Err(Fault::configuration(message!(
                    "cannot preview a rollback: it has no sources; hint: compare the two releases instead"
                )));
            }

            let (job, files, before, draft) =
                Box::pin(Arc::new(self).draft_without_writing(&notices)).await?;
            let pushed = job.report(&draft, before.as_ref());

            let settings = ConsumeSettings {
                body_bytes: job.settings.body_bytes,
                spool: job.settings.spool.clone(),
                ..ConsumeSettings::default()
            };
            let reading = RowReading::of_release(&files, &settings, &job.progress);

            let outline = before.as_ref().map(|latest| draft.outline(latest));
            let mut diffs = Vec::new();
            for ExaminedTable { table, rows, .. } in draft.tables {
                let earlier = before
                    .as_ref()
                    .and_then(|latest| Some((latest.number, latest.table(&table.name)?)));
                let (old, new) = match rows {
                    Some(rows) => {
                        let staged = rows.staged.clone();
                        let typed_as = table.clone();
                        let sorted = Worker::run(&job.progress, move |worker| {
                            sort_by_id(&rows.staged, &typed_as, worker)
                        })
                        .await?;
                        let old = earlier.map(|earlier| TableSide::of(&files, earlier, &reading));
                        let new = TableSide {
                            number: None,
                            table,
                            rows: Box::new(move |_| Ok(lazy(sorted.all()))),
                            files: None,
                        };
                        (
                            old.transpose()?.map(|old| only_touched_rows(old, staged)),
                            new,
                        )
                    }
                    // The table has not changed, so no row is read.
                    None => (
                        earlier.map(|(number, old)| TableSide::empty(Some(number), old)),
                        TableSide::empty(None, &table),
                    ),
                };
                let mut diff = Box::pin(compare(detail, old, new, reading.again())).await?;
                if let Some(outline) = &outline {
                    diff.hide_withheld(outline, [before.as_ref(), None]);
                }
                diffs.push(diff);
            }

            let mut diff =
                TableDiff::of_tables(before.as_ref().map(|latest| latest.number), None, diffs)?;
            diff.record_releases(&files, before.as_ref(), None);
            let lost = draft
                .lost
                .iter()
                .map(|table| format!("the table {:?} is gone", table.name));
            diff.schema_changes.extend(lost);

            let pushed = Pushed {
                notices: notices.all(),
                seconds: started.elapsed().as_secs_f64(),
                ..pushed
            };
            Ok(PushPreview {
                pushed,
                diff,
                refusal: draft.refusal,
            })
        })
    }
}

/// Leaves out the rows of a release that an input of changes does not name.
fn only_touched_rows(side: TableSide, input: StagedTable) -> TableSide {
    let read_rows = side.rows;
    TableSide {
        rows: Box::new(move |worker| {
            let input = input.clone();
            Ok(lazy(
                read_rows(worker)?.map(move |rows| input.touched(&rows?()?)),
            ))
        }),
        ..side
    }
}

/// Returns rows with the types of their table, in the order of the ids.
fn sort_by_id(
    staged: &StagedTable,
    table: &ReleasedTable,
    worker: &Worker,
) -> Result<SortedBatches, Fault> {
    let columns = table.columns();
    let mut sorter = RowSort::new(geoclaim_table::by_id, worker.spool());
    for batch in staged.batches.iter() {
        let rows = staged.read(batch)?;
        worker.count_many(rows.len() as u64)?;
        let typed = rows.conformed(&columns).map_err(|(row, unfit)| {
            RowProblem::Row(batch.problem(row, rows.id(row), unfit_problem(&columns, &unfit)))
        })?;
        sorter.push(typed)?;
    }
    sorter.finish()
}
