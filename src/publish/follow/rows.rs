//! Publishes the rows that are due, in batches.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use geoclaim_common::{ClaimCheck, Envelope, Fault, clock::Stopwatch, task::in_task};
use geoclaim_producer::{
    Problem, ProblemKind, Publisher,
    plumbing::{FollowSetback, KeyBatch, ReadRow},
    publish::PatchBases,
};
use geoclaim_shard::plumbing::InputSameness;
use parking_lot::Mutex;

use super::{TableFollower, view::TableView};
use crate::publish::changes::{ChangeGate, GeometryLosses};

/// Number of rows from which a batch counts as long work.
const LONG_BATCH: usize = 100;

/// Finds the bases of patches among the features that a gate knows.
struct GateBases(Arc<ChangeGate>);

impl PatchBases for GateBases {
    fn base_of(&self, event: Envelope) -> BoxFuture<'_, Result<Option<ClaimCheck>, Fault>> {
        let gate = Arc::clone(&self.0);
        // In a task, because the run does not poll this future while it waits for the gate.
        in_task(async move {
            let needs_outline = false;
            gate.with_features(move |features, worker| {
                features.stored_body(&event, needs_outline, worker)
            })
            .await
        })
    }
}

impl TableFollower {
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
        let gate = self.gate_of(view).await?;
        let is_long = batch.keys().len() >= LONG_BATCH;
        let mut _permit = None;
        if is_long {
            _permit = Some(self.share.permits(view.list.count()).acquire_owned().await);
        }
        let losses = GeometryLosses {
            released: view.released_geometries.clone(),
            ..GeometryLosses::default()
        };
        gate.replace_losses(losses).await;

        let problems = Arc::new(Mutex::new(Vec::new()));
        let found = Arc::clone(&problems);
        let store = Arc::clone(&self.deletions.store);
        let mut publisher = Publisher::builder(store, Arc::clone(&self.deletions.writer))
            .settings(self.settings.clone())
            .order(self.job.order)
            .columns(view.columns.ledger.clone())
            .without_registration()
            .gate(Arc::clone(&gate) as _)
            .on_problem(move |problem| found.lock().push(problem.clone()));
        if !is_long {
            publisher = publisher.room(Arc::clone(&self.share.room));
        }
        if self.job.makes_patches {
            publisher = publisher.patches_from(Arc::new(GateBases(Arc::clone(&gate))));
        }
        let publisher = publisher.build()?;
        let notes = publisher.notes();

        // A local directory must not be cleaned while new envelopes can refer to any body.
        #[cfg(feature = "gpkg")]
        let _publisher_lock =
            geoclaim_shard::plumbing::PublisherLock::share(&self.job.connection).await?;
        // The gate takes each event that it passes for sent. So it is right only if the whole batch is.
        view.gate = None;
        let sent_before = view.records.sent();
        view.records.add_batch(publisher.counters());
        let result = publisher.run([batch.source()]).await;
        self.status.followed.published += view.records.sent() - sent_before;
        // A request for all columns holds for those of the first reading, and not for later ones.
        self.job.forgets_columns &= !view.columns.is_stored();
        let report = result?;

        let problems = std::mem::take(&mut *problems.lock());
        let Some(rows) = batch.rows() else {
            if batch.is_empty() {
                view.gate = Some(gate);
            }
            return Err(self.failure_among(&problems).into());
        };
        if report.failed > 0 || report.read != rows.len() as u64 {
            return Err(self.failure_among(&problems).into());
        }
        let mut losses = gate.replace_losses(GeometryLosses::default()).await;
        view.gate = Some(gate);
        self.has_started = true;

        tracing::info!(
            rows = report.read,
            events = report.published,
            "published the changed rows"
        );
        InputSameness::default()
            .give_notes(notes.all(), &self.deletions.notices.without_repetitions());
        view.columns.report(&self.deletions.notices);
        self.note_rejections(&rows, problems);
        for ReadRow { id, key } in rows {
            view.released_geometries.remove(&id);
            if losses.held.remove(&id) {
                view.lost_geometries.insert(id, key);
            } else {
                view.lost_geometries.remove(&id);
            }
        }
        Ok(())
    }

    fn note_rejections(&mut self, rows: &[ReadRow], problems: Vec<Problem>) {
        let ids = rows.iter().map(|row| &*row.id);
        self.rejected
            .update(ids, problems, |id, problem| match &self.job.on_problem {
                Some(on_problem) => on_problem(problem),
                None => {
                    let cause = Fault::malformed(&problem.problem).one_line();
                    tracing::warn!(
                        id,
                        cause,
                        "cannot publish a row; its feature stays as it was"
                    );
                }
            });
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
