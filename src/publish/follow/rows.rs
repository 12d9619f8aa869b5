//! Publishes the rows that are due, in batches.

use std::sync::Arc;

use geoclaim_common::{Fault, Message, ToMessage, clock::Stopwatch, task::blocking};
use geoclaim_producer::{
    Problem, ProblemKind,
    plumbing::{FollowSetback, KeyBatch},
    publish::{MemoryBudgets, RowOutcome},
    read::{InputBody, ReadProblem},
};
use geoclaim_shard::plumbing::InputSameness;

use super::{
    TableRounds,
    view::{RowPublisher, TableView},
};

/// Number of rows from which a batch counts as long work.
const LONG_BATCH: usize = 100;

impl TableRounds {
    /// Returns when each row that is due is published or rejected, or has left the table since its listing.
    pub(super) async fn publish_due_rows(
        &mut self,
        view: &mut TableView,
    ) -> Result<(), FollowSetback> {
        while view.list.has_batch() {
            Box::pin(self.publish_batch(view)).await?;
        }
        Ok(())
    }

    /// Reads the next batch, and publishes those of its rows that differ from the state.
    async fn publish_batch(&mut self, view: &mut TableView) -> Result<(), FollowSetback> {
        let started = Stopwatch::start();
        // First, because reading the state needs a permit too.
        self.filter(view).await?;
        let mut batch = view.list.next_batch();
        let mut budgets = Arc::clone(&self.shared.memory);
        let mut _permit = None;
        if batch.keys.len() >= LONG_BATCH {
            _permit = Some(self.shared.permits(view.list.count()).acquire_owned().await);
            budgets = MemoryBudgets::new(&self.job.settings, self.job.order);
        }
        // A local directory must not be cleaned while new envelopes can refer to any body.
        #[cfg(feature = "gpkg")]
        let _publisher_lock =
            geoclaim_shard::plumbing::PublisherLock::share(&self.job.connection).await?;

        let mut publisher = self.take_publisher(view).await?;
        let (run, options, notes) = publisher.engine.begin_batch();
        let (rows, batch) = blocking(move || Ok((batch.read(run, options, &notes), batch))).await?;
        // A request for all columns holds for those of the first reading, which has stored them, and not for later ones.
        self.job.forgets_columns &= rows.is_err() || view.other_database.is_some();

        let published = match rows {
            Ok(rows) => {
                self.publish_rows(view, publisher, &batch, rows, budgets)
                    .await
            }
            Err(problem) => {
                // A table that gives no rows delays no deletion. One that does not fit the settings stops them.
                if batch.rows().len() == 0 {
                    view.publisher = Some(publisher);
                }
                let detail = self.cannot_follow(&problem.problem);
                Err(if problem.is_failure {
                    Fault::unavailable(detail)
                } else {
                    Fault::configuration(detail)
                })
            }
        };
        if let Err(fault) = published {
            // What has ended the reading is the cause, if anything has.
            view.list.retry_batch(&batch)?;
            return Err(fault.into());
        }
        if view.comparison.is_some() {
            self.comparison_pause.add(started.elapsed());
        }
        view.list.end_batch(&batch)
    }

    /// Publishes the rows of a batch, and gives the publisher back to the view. Fails instead unless the outcome of
    /// each row is final.
    async fn publish_rows(
        &mut self,
        view: &mut TableView,
        publisher: Box<RowPublisher>,
        batch: &KeyBatch,
        rows: impl Iterator<Item = Result<InputBody, ReadProblem>> + Send + 'static,
        budgets: Arc<MemoryBudgets>,
    ) -> Result<(), Fault> {
        let sent_before = view.records.sent;
        let mut outcomes = vec![None; batch.rows().len()];
        let mut answer = |index: usize, outcome| {
            view.records.sent += u64::from(outcome == RowOutcome::Published);
            if let Some(slot) = outcomes.get_mut(index) {
                *slot = Some(outcome);
            }
        };
        let result = publisher
            .engine
            .publish_batch(self.table.name(), rows, budgets, &mut answer)
            .await;
        let events = view.records.sent - sent_before;
        self.status.followed.published += events;
        result?;

        for outcome in &outcomes {
            let cause = match outcome {
                Some(RowOutcome::Unpublished(problem)) if problem.kind == ProblemKind::Failed => {
                    &problem.problem
                }
                Some(_) => continue,
                None => &message!("not all rows were published"),
            };
            return Err(Fault::unavailable(self.cannot_follow(cause)));
        }
        let notes = publisher.engine.notes().all();
        view.publisher = Some(publisher);
        self.has_started = true;

        tracing::info!(rows = outcomes.len(), events, "published the changed rows");
        InputSameness::default().give_notes(notes, &self.topic.notices.without_repetitions());
        view.columns.report(&self.topic.notices);
        for ((id, key), outcome) in batch.rows().zip(outcomes) {
            view.released_geometries.lock().remove(id);
            view.lost_geometries.remove(id);
            let earlier_problem = self.rejected.remove(id);
            match outcome {
                Some(RowOutcome::Deferred) => {
                    view.lost_geometries.insert(id.into(), key.into());
                }
                Some(RowOutcome::Unpublished(problem)) => {
                    let sentence = problem.problem.sentence();
                    if earlier_problem.as_ref() != Some(&sentence) {
                        self.report_rejection(id, &problem);
                    }
                    self.rejected.insert(id.into(), sentence);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn report_rejection(&self, id: &str, problem: &Problem) {
        match &self.job.on_problem {
            Some(on_problem) => on_problem(problem),
            None => {
                let cause = Fault::malformed(&problem.problem).one_line();
                tracing::warn!(
                    id,
                    cause,
                    "cannot publish a row; its feature stays as it was"
                );
            }
        }
    }

    fn cannot_follow(&self, cause: impl ToMessage) -> Message {
        message!("cannot follow {}: {cause}", self.table.name())
    }
}
