//! One run of the engine, and what a consumer does beside it: it polls the topic, compares its copy,
//! and answers questions.

use std::{
    convert::Infallible,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::OptionFuture;
use geoclaim_common::{Fault, FaultKind, Timestamp, clock::Stopwatch, telemetry};
use geoclaim_consumer::{Bookmarks, ConsumerBuilder, DeadLetters, resolve::BodyBudgets};

use super::{
    catch_up,
    comparing::LiveComparisons,
    control::RunControl,
    kind::JobKind,
    parts::JobParts,
    plan::{StateKind, Step},
    shared_group::OtherBookmarks,
    start::RunStart,
    steps::RESTART_PAUSE,
};
use crate::{
    copy::{CopyStamp, DoubtingWriter},
    order::{Halt, OrderedRun, Resumption},
    state::StateWatch,
};

/// Time between two polls of the topic by a running consumer.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Time between two checkpoints of the offsets of a running job, which may be killed before its last one.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);

/// Time for which a job that is stopped waits for its last poll of the snapshots.
const CLOSING_TIME: Duration = Duration::from_secs(2);

/// Time between two prunings of the ledger.
const PRUNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// The step [`Step::Follow`].
pub(super) struct EngineRun<'a> {
    parts: &'a JobParts,
    start: &'a RunStart,
    control: &'a RunControl,
    /// For the bodies of the engine, and of the comparisons and retries beside it.
    budgets: BodyBudgets,
}

impl<'a> EngineRun<'a> {
    pub(super) fn new(parts: &'a JobParts, start: &'a RunStart, control: &'a RunControl) -> Self {
        Self {
            parts,
            start,
            control,
            budgets: parts.job.budgets(),
        }
    }

    /// Polls the topic and the copy beside a running engine. Returns the step for which it must stop.
    async fn watch(&self, topic: &mut StateWatch, order: Option<&OrderedRun>) -> Step {
        let Self { parts, start, .. } = *self;
        let mut others = OtherBookmarks::new();
        let mut is_listing_current = true;
        let mut last_pruning: Option<Stopwatch> = None;
        let mut last_checkpoint = Stopwatch::start();
        // The first checkpoint comes early, so that a job that has caught up is soon silent.
        let mut saving_pause = POLL_INTERVAL;
        let mut comparisons = LiveComparisons::new(parts, start, &self.budgets);

        loop {
            let state = &topic.state;
            #[cfg(feature = "kafka")]
            parts.route.watch(state, &self.control.selection).await;
            let poll = async {
                // Another member removes its stamp when it ends.
                if start.is_stamped(parts) {
                    parts.open_run().await?;
                }
                let facts = start.later_facts(parts, state, Some(&mut others)).await?;
                parts.decide(&facts).await
            };
            match poll.await {
                Ok(Step::Follow) => comparisons.note_none_due(),
                // Another member can have compared the copy with a newer snapshot.
                Ok(_) if !is_listing_current => {
                    topic.refresh().await;
                    is_listing_current = true;
                    continue;
                }
                Ok(Step::Compare(kind)) => comparisons.begin(kind, state),
                Ok(step) => return step,
                Err(fault) => telemetry::minor_failure("read the status of the copy", &fault),
            }

            if let Some(order) = order {
                order.forget_released();
                order.observe(state);
                parts.show_gap_of(order);
            }
            if last_pruning.is_none_or(|since| since.elapsed() > PRUNING_INTERVAL) {
                parts.prune_ledger(state).await;
                last_pruning = Some(Stopwatch::start());
            }
            if last_checkpoint.elapsed() >= saving_pause {
                parts.save_offsets().await;
                last_checkpoint = Stopwatch::start();
                saving_pause = CHECKPOINT_INTERVAL;
            }

            tokio::select! {
                kind = comparisons.difference() => return Step::Load(kind),
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            is_listing_current = topic.poll().await;
        }
    }

    /// Updates the status of a stopped job from the latest snapshot. A load that this calls for is left
    /// to the next run.
    async fn poll_last(&self, topic: &StateWatch) -> Result<(), Fault> {
        let Self { parts, start, .. } = *self;
        if topic.state.snapshots.list().await?.numbers != topic.state.list.numbers {
            let state = topic.state.again().await?;
            let facts = start
                .later_facts(parts, &state, Some(&mut OtherBookmarks::new()))
                .await?;
            parts.decide(&facts).await?;
        }
        Ok(())
    }

    /// Returns the engine for the records of the topic.
    ///
    /// Bookmarks, checkpoints and the status of an output each hold for one selection. So a run with any
    /// of them keeps its areas, and restarts for new ones. Only the other runs take new areas at once.
    fn engine(&self, order: Option<&Arc<OrderedRun>>) -> ConsumerBuilder {
        let Self { parts, start, .. } = *self;
        let context = &parts.context;
        let stamp = start
            .status
            .as_ref()
            .map(|status| CopyStamp::of(&status.basis));
        if let Some(stamp) = &stamp {
            stamp.inform(&context.counters);
        }

        // The ledger may lack events up to this time, so the engine counts those as unsure.
        let known_since = stamp.and_then(|stamp| stamp.known_since_ms);
        let mut engine = order
            .map_or_else(
                || context.engine_of(Arc::clone(&context.sink)),
                OrderedRun::engine,
            )
            .budgets(self.budgets.clone())
            .knowing_since(known_since.map(Timestamp::from_millis));
        // A dead letter makes a copy doubtful, so that a load repairs its feature. That holds
        // also in a topic that looks plain, which it does with a wrong store.
        if let JobKind::Copy(copy) = &parts.kind {
            let letters = DeadLetters::new(Arc::new(DoubtingWriter(
                copy.clone(),
                Arc::clone(&parts.input.dead_letters),
            )));
            engine = engine.dead_letters(
                letters
                    .of_consumer(&*parts.status.name)
                    .needing_only_latest(),
            );
        }

        match &start.bookmarks {
            Some(bookmarks) => engine.bookmarks(Arc::clone(bookmarks)),
            None if order.is_some() || start.watches_output(parts) => engine,
            None => engine.live_areas(Arc::clone(&self.control.selection.areas)),
        }
    }

    /// Runs the engine until its source ends, the job is stopped, or the bookmarks no longer fit.
    /// Returns why it must run again, if not for lost bookmarks.
    pub(super) async fn run(&self, is_restarted: bool) -> Result<Option<Step>, Fault> {
        let Self {
            parts,
            start,
            control,
            ..
        } = *self;
        let status = &parts.status;
        let has_records = start
            .positions
            .values()
            .any(|position| position.next < position.end);
        if has_records
            && start.is_stamped(parts)
            && !parts.has_succeeded(parts.open_run().await).await?
        {
            return Ok(Some(Step::Restart));
        }

        let order = parts
            .ordered_run(start.state_kind != StateKind::Plain, &start.state_offsets)
            .await;
        *status.copy.order.lock() = order.as_ref().map(Arc::downgrade).unwrap_or_default();

        // Completes when the areas change or the bookmarks are lost. An engine without bookmarks,
        // ordering or a watched output takes new areas while it runs.
        let restart_needed = async {
            let bookmarks = start.bookmarks.as_deref();
            if bookmarks.is_none() && order.is_none() && !start.watches_output(parts) {
                return pending().await;
            }
            while !control.has_other_areas(parts) {
                tokio::select! {
                    Some(()) = OptionFuture::from(bookmarks.map(Bookmarks::lost)) => return,
                    () = control.selection.changed.notified() => {}
                }
            }
        };
        let waiting = async {
            #[cfg(feature = "kafka")]
            super::waiting::explain(status).await;
            pending::<Infallible>().await
        };
        let gap = OptionFuture::from(start.gaps.as_deref().map(Resumption::gap));
        let answering = Box::pin(catch_up::answer(
            parts,
            start,
            &control.selection,
            order.as_deref(),
        ));
        let failing = OptionFuture::from(order.as_ref().map(|order| order.failure()));

        let mut interruption = None;
        let mut topic = StateWatch::new(start.state.clone());
        let stop = async {
            tokio::select! {
                () = control.stopped() => {}
                Some(()) = failing => {}
                Some(()) = gap => interruption = Some(Step::Restart),
                () = restart_needed => interruption = Some(Step::Restart),
                step = self.watch(&mut topic, order.as_deref()), if !parts.has_end() => interruption = Some(step),
                step = answering, if !parts.has_end() => interruption = Some(step),
                never = waiting => match never {},
            }
        };

        let consumed_before = status.now().report.consumed;
        let engine = self.engine(order.as_ref()).build()?;
        status.copy.is_paused.store(false, Ordering::Relaxed);
        let source = parts
            .input
            .source
            .watched_by(order.clone(), start.gaps.clone());
        let running = Box::pin(engine.run_until(source, stop));
        let outcome = match &order {
            Some(order) => {
                Box::pin(order.accompany(running, control.stopped(), &self.budgets)).await
            }
            None => running.await,
        };
        status.copy.is_paused.store(true, Ordering::Relaxed);

        if control.is_stopped() && !parts.has_end() {
            drop(tokio::time::timeout(CLOSING_TIME, Box::pin(self.poll_last(&topic))).await);
        }
        if let Some(order) = &order {
            parts.show_gap_of(order);
        }

        let halt = order.as_deref().and_then(OrderedRun::halt);
        let is_fenced = halt == Some(Halt::Fenced);
        if matches!(halt, Some(Halt::ResyncDue | Halt::Trimmed)) {
            interruption = Some(Step::Restart);
        }

        match outcome {
            Ok(_) if is_fenced || start.has_gap() => Ok(Some(Step::Restart)),
            Err(fault) if is_fenced && fault.kind == FaultKind::Fenced => Ok(Some(Step::Restart)),
            Err(fault) if parts.is_fenced(&fault) => Ok(Some(Step::Restart)),
            Err(fault) if fault.is_full_disk() && parts.has_end() => Err(fault),
            // A service survives an outage during a run, so one between two runs must not end it either.
            Err(fault)
                if fault.kind == FaultKind::Unavailable
                    && (interruption.is_some()
                        || (is_restarted
                            && !parts.has_end()
                            && status.now().report.consumed == consumed_before)) =>
            {
                telemetry::retried("start the consumer again", &fault, 1);
                tokio::time::sleep(RESTART_PAUSE).await;
                Ok(Some(Step::Restart))
            }
            outcome => outcome.map(|_| interruption),
        }
    }
}
