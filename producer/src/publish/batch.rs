//! Publishes a batch of rows, and answers each row with its outcome.

use std::sync::Arc;

use geoclaim_common::{Fault, task::blocking};
use geoclaim_sources::{read::InputNotes, source::SourceBodies};
use tokio::sync::watch;

use super::{MemoryBudgets, Publisher, RowOutcome, Source, delivery::PublishRun, input::read_all};
use crate::history::RunHistory;

impl Publisher {
    /// Reads the rows of the next batch. The [notes](Self::notes) are then those of this batch.
    ///
    /// # Errors
    /// Returns an error if the reading has panicked.
    pub async fn read_batch(&mut self, source: Source) -> Result<SourceBodies, Fault> {
        self.notes = InputNotes::default();
        let run = self.input_run();
        let options = self.settings.read_options();
        let notes = self.notes();
        blocking(move || Ok(source.in_run(run).bodies(options, &notes))).await
    }

    /// Publishes the rows of a batch. Passes the index and the outcome of each row to `answer` as soon as it is
    /// known, so that the caller has them also if it drops this future.
    ///
    /// # Errors
    /// The errors of [`Publisher::run_until`]. Some rows then get no answer.
    pub async fn publish_batch(
        &self,
        rows: SourceBodies,
        budgets: Arc<MemoryBudgets>,
        answer: &mut (dyn FnMut(usize, RowOutcome) + Send),
    ) -> Result<(), Fault> {
        if let Some(patcher) = &self.patcher {
            // Since the last batch, a feature can have been deleted, or sent inline.
            patcher.forget_bodies();
        }
        let history = RunHistory::new(&self.settings.run);
        let (_stop_patches, is_stopping) = watch::channel(false);
        let mut run = PublishRun::new(self, history, is_stopping);
        run.answer = Some(answer);

        let items = read_all(std::iter::once(rows), &self.settings, budgets);
        run.publish(items, std::future::pending()).await;
        let (_, _, stop_fault) = run.end();
        stop_fault.map_or(Ok(()), Err)
    }
}
