//! What a push would change, feature by feature.

use geoclaim_common::{
    Fault,
    clock::Stopwatch,
    table::{RowSort, SortedBatches, by_id},
};
use geoclaim_producer::publish::table::unfit_problem;

use super::{PushJob, Pushed, examine::StagedInput};
use crate::{
    ConsumeSettings, TableDiff,
    diff::{TableSide, compare},
    notice::NoticeList,
    read::RowReading,
    state::{
        Worker,
        release::{ReleaseFiles, RowProblem, lazy},
    },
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
    pub async fn preview(mut self) -> Result<PushPreview, Fault> {
        let (started, notices) = (
            Stopwatch::start(),
            NoticeList::new(self.connection.notice_handler()),
        );
        self.prepare().await?;
        if self.restored.is_some() {
            return Err(Fault::configuration(
                "cannot preview a rollback: it has no sources; compare the two releases instead",
            ));
        }
        let (job, store, before, candidate) = Box::pin(self.try_out(&notices)).await?;
        let pushed = job.report(&candidate, before.as_ref());
        let refusal = candidate.refusal;
        let table = candidate.input.table.clone();
        let input = candidate.input;
        let rows = Worker::run(&job.progress, move |worker| input.by_id(worker)).await?;
        let new = TableSide {
            number: None,
            table,
            rows: Box::new(move |_| Ok(lazy(rows.all()))),
        };
        let files = ReleaseFiles::of(&store, job.connection.topic_name());
        let mut settings = ConsumeSettings {
            body_bytes: job.settings.body_bytes,
            spool: job.settings.spool.clone(),
            ..ConsumeSettings::default()
        };
        settings.retry.fresh_window = std::time::Duration::ZERO;
        let reading = RowReading {
            store,
            areas: None,
            is_clipping: false,
            choice: Default::default(),
            passes_absent: false,
            settings,
            cache: None,
            progress: job.progress(),
        };
        let old = before
            .map(|it| TableSide::of(&files, &it, &reading))
            .transpose()?;
        let diff = Box::pin(compare(old, new, reading)).await?;
        let pushed = Pushed {
            notices: notices.all(),
            seconds: started.elapsed().as_secs_f64(),
            ..pushed
        };
        Ok(PushPreview {
            pushed,
            diff,
            refusal,
        })
    }
}

impl StagedInput {
    /// Returns the rows with the types of their table, in the order of the ids.
    fn by_id(&self, worker: &Worker) -> Result<SortedBatches, Fault> {
        let columns = self.table.columns();
        let mut sorter = RowSort::new(by_id, worker.spool());
        for batch in self.rows.batches.iter() {
            let rows = self.rows.read(batch)?;
            worker.count_many(rows.len() as u64)?;
            let typed = rows.conformed(&columns);
            let problem = |(row, unfit)| {
                RowProblem::Row(batch.problem(row, rows.id(row), &unfit_problem(&columns, &unfit)))
            };
            sorter.push(typed.map_err(problem)?)?;
        }
        sorter.finish()
    }
}
