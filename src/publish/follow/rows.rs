//! Publishes the rows that are due, in batches.

use std::sync::Arc;

use geoclaim_common::{Fault, clock::Stopwatch};
use geoclaim_producer::{
    Problem, ProblemKind,
    plumbing::{FollowSetback, KeyBatch, ReadRow},
    publish::{MemoryBudgets, RowOutcome},
};
use geoclaim_shard::plumbing::InputSameness;

use super::{TableRounds, view::TableView};

/// Number of rows from which a batch counts as long work.
const LONG_BATCH: usize = 100;

impl TableRounds {
    /// Returns when each row that is due is published or rejected, or has left the table since its listing.
    pub(super) async fn publish_due_rows(
        &mut self,
        view: &mut TableView,
    ) -> Result<(), FollowSetback> {
        while view.list.has_batch() {
            let started = Stopwatch::start();
            let batch = view.list.next_batch();
            if let Err(setback) = Box::pin(self.publish_batch(view, &batch)).await {
                // What has ended the reading is the cause, if anything has.
                view.list.retry_batch(&batch)?;
                return Err(setback);
            }
            if view.comparison.is_some() {
                self.comparison_pause.add(started.elapsed());
            }
            view.list.end_batch(&batch)?;
        }
        Ok(())
    }

    /// Publishes those rows of a batch that differ from the state. Fails unless each row that it has read is then
    /// published or rejected.
    async fn publish_batch(
        &mut self,
        view: &mut TableView,
        batch: &KeyBatch,
    ) -> Result<(), FollowSetback> {
        // First, because reading the state needs a permit too.
        self.prepare_publisher(view).await?;
        let mut budgets = Arc::clone(&self.share.room);
        let mut _permit = None;
        if batch.keys().len() >= LONG_BATCH {
            _permit = Some(self.share.permits(view.list.count()).acquire_owned().await);
            budgets = MemoryBudgets::new(&self.topic.settings, self.job.order);
        }
        // A local directory must not be cleaned while new envelopes can refer to any body.
        #[cfg(feature = "gpkg")]
        let _publisher_lock =
            geoclaim_shard::plumbing::PublisherLock::share(&self.job.connection).await?;

        let mut publisher = self.take_publisher(view).await?;
        let bodies = publisher.engine.read_batch(batch.source()).await?;
        // A request for all columns holds for those of the first reading, and not for later ones.
        self.job.forgets_columns &= !view.columns.is_stored();

        let sent_before = view.records.sent;
        let mut outcomes = std::collections::BTreeMap::new();
        let mut answer = |index, outcome| {
            view.records.sent += u64::from(outcome == RowOutcome::Published);
            outcomes.insert(index, outcome);
        };
        let result = publisher
            .engine
            .publish_batch(bodies, budgets, &mut answer)
            .await;
        let events = view.records.sent - sent_before;
        self.status.followed.published += events;
        result?;

        let problems: Vec<_> = outcomes
            .values()
            .filter_map(|outcome| match outcome {
                RowOutcome::Unpublished(problem) => Some(problem.clone()),
                _ => None,
            })
            .collect();
        let Some(rows) = batch.rows() else {
            if batch.is_empty() {
                view.publisher = Some(publisher);
            }
            return Err(self.failure_among(&problems).into());
        };
        let has_failed = problems
            .iter()
            .any(|problem| problem.kind == ProblemKind::Failed);
        if has_failed || !outcomes.keys().copied().eq(0..rows.len()) {
            return Err(self.failure_among(&problems).into());
        }
        let notes = publisher.engine.notes().all();
        view.publisher = Some(publisher);
        self.has_started = true;

        tracing::info!(rows = rows.len(), events, "published the changed rows");
        InputSameness::default().give_notes(notes, &self.topic.notices.without_repetitions());
        view.columns.report(&self.topic.notices);
        for (row, outcome) in rows.into_iter().zip(outcomes.into_values()) {
            self.note_outcome(view, row, outcome);
        }
        Ok(())
    }

    /// Remembers whether a row is rejected, or has lost its geometry. Reports a problem that is new for the row.
    fn note_outcome(
        &mut self,
        view: &mut TableView,
        ReadRow { id, key }: ReadRow,
        outcome: RowOutcome,
    ) {
        if let RowOutcome::Unpublished(problem) = &outcome {
            if self.rejected.add(&id, &problem.problem) {
                self.report_rejection(&id, problem);
            }
        } else {
            self.rejected.0.remove(&id);
        }

        view.released_geometries.lock().remove(&id);
        if outcome == RowOutcome::Deferred {
            view.lost_geometries.insert(id, key);
        } else {
            view.lost_geometries.remove(&id);
        }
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

    /// Returns why not all rows were published or rejected: an outage, or else what has ended the source.
    fn failure_among(&self, problems: &[Problem]) -> Fault {
        let cannot = |cause: &str| format!("cannot follow {}: {cause}", self.table.name());
        let failed = problems
            .iter()
            .find(|problem| problem.kind == ProblemKind::Failed);
        match (failed, problems.last()) {
            (Some(failed), _) => Fault::unavailable(cannot(&failed.problem)),
            (None, Some(last)) => Fault::configuration(cannot(&last.problem)),
            (None, None) => Fault::unavailable(cannot("not all rows were published")),
        }
    }
}
