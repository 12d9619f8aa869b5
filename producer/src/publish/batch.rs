//! Publishes a batch of rows, and answers each row with its outcome.

use std::sync::Arc;

use geoclaim_common::Fault;
use geoclaim_sources::{
    read::{InputBody, InputNotes, ReadOptions, ReadProblem},
    source::InputRun,
};
use tokio::sync::watch;

use super::{MemoryBudgets, Publisher, RowOutcome, delivery::PublishRun, input::read_all};
use crate::history::RunHistory;

impl Publisher {
    /// Begins the next batch, and returns what the reading of its rows needs. The [notes](Self::notes) start anew.
    pub fn begin_batch(&mut self) -> (InputRun, ReadOptions, InputNotes) {
        self.notes = InputNotes::default();
        (self.input_run(), self.settings.read_options(), self.notes())
    }

    /// Publishes the rows of a batch of the table with this `name`. Passes the index and the outcome of each row to
    /// `answer` as soon as it is known, so that the caller has them also if it drops this future.
    ///
    /// # Errors
    /// The errors of [`Publisher::run_until`]. Some rows then get no answer.
    pub async fn publish_batch(
        &self,
        name: &str,
        rows: impl Iterator<Item = Result<InputBody, ReadProblem>> + Send + 'static,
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

        let items = read_all(
            std::iter::once((name.into(), rows)),
            &self.settings,
            budgets,
        );
        run.publish(items, std::future::pending()).await;
        let (_, _, stop_fault) = run.end();
        stop_fault.map_or(Ok(()), Err)
    }
}
