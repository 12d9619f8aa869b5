//! The wrapper around a sink: passes on the changes that have won, and of the removals only the real ones.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Fault, Message, stream::PartitionProgress};
use geoclaim_consumer::{
    ConsumerBuilder,
    sink::{CallEnd, Change, Effect, FeatureState, Features, Sink},
};

use super::run::OrderedRun;

/// Stands between the engine and the sink of an ordered run.
///
/// It does not forward [`Sink::has_applied`]: an earlier change that comes again can still replace an applied one.
#[derive(Debug)]
pub(super) struct OrderedSink {
    pub(super) run: Arc<OrderedRun>,
    pub(super) sink: Arc<dyn Sink>,
    /// Whether the changes are those of a [retry](super::retry), one in each batch.
    pub(super) is_retry: bool,
}

/// Reports the end of the calls for some changes when it is dropped, so also after a cancellation.
struct RunningCalls<'a> {
    sink: &'a OrderedSink,
    changes: Arc<Vec<Change>>,
    partitions: BTreeSet<i32>,
}

impl Drop for RunningCalls<'_> {
    fn drop(&mut self) {
        // A handler gets one change in each batch.
        let doubt = match (self.sink.run.calls(), self.changes.first()) {
            (Some(calls), Some(change)) => calls.doubt_of(&change.feature_id),
            _ => None,
        };
        let end = doubt.unwrap_or(CallEnd::after(Duration::ZERO));
        let mut state = self.sink.run.state.lock();
        state.calls_ended(&self.changes, &self.partitions, end);
    }
}

impl OrderedRun {
    /// Returns the builder of an engine that writes to the wrapped sink.
    pub(crate) fn engine(self: &Arc<Self>) -> ConsumerBuilder {
        OrderedSink::of(self).into_engine()
    }

    /// Does the same for an engine that retries failed features beside the other one.
    pub(super) fn retry_engine(self: &Arc<Self>) -> ConsumerBuilder {
        let sink = OrderedSink {
            is_retry: true,
            ..OrderedSink::of(self)
        };
        sink.into_engine()
    }
}

impl OrderedSink {
    pub(super) fn of(run: &Arc<OrderedRun>) -> Self {
        Self {
            run: Arc::clone(run),
            sink: Arc::clone(&run.context.sink),
            is_retry: false,
        }
    }

    /// `referee` sets the ordering filter of the engine.
    fn into_engine(self) -> ConsumerBuilder {
        let run = Arc::clone(&self.run);
        run.context.engine_of(Arc::new(self)).referee(run)
    }

    /// Applies the changes to the sink, and returns their effects.
    async fn pass_on(
        &self,
        changes: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        if changes.is_empty() {
            return Ok(Vec::new());
        }
        let effects = self
            .sink
            .apply_with_progress(Arc::clone(&changes), progress)
            .await?;
        Effect::check_count(&effects, changes.len())?;

        let state = &self.run.state;
        // The sink can ignore a change as a duplicate although a repeated earlier one has
        // overwritten it. It then gets that change again, with a new event id.
        let overwritten = state.lock().applied(&changes, &effects);
        for repeat in overwritten {
            self.sink.apply(Arc::new(vec![repeat.clone()])).await?;
            state.lock().applied_again(&repeat);
        }
        Ok(effects)
    }
}

#[async_trait]
impl Sink for OrderedSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.apply_with_progress(batch, Vec::new()).await
    }

    async fn apply_with_progress(
        &self,
        batch: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        // The engines of a handler take turns for each feature instead.
        let _applying = match self.run.calls() {
            Some(_) => None,
            None => Some(self.run.applying.lock().await),
        };
        // The other engine can have admitted a later record while the row waited, or the partition is
        // revoked. The row is no event, so the report does not count it.
        if self.is_retry && !batch.iter().all(|row| self.run.state.lock().awaits(row)) {
            return Ok(vec![Effect::NotStored; batch.len()]);
        }

        let begun = self.run.state.lock().batch_began(&batch);
        let calls = RunningCalls {
            sink: self,
            changes: Arc::new(begun.passed),
            partitions: begun.partitions,
        };
        let applied = self.pass_on(Arc::clone(&calls.changes), progress).await;

        // This lock is dropped before `calls`, so a release sees the results of the batch.
        let mut state = self.run.state.lock();
        let applied = applied.inspect_err(|_| state.batch_failed(&batch))?;
        Ok(state.batch_ended(&batch, begun.withheld, applied))
    }

    fn keeps_newest(&self) -> bool {
        self.sink.keeps_newest()
    }

    fn max_events(&self) -> Option<usize> {
        // The engine would split a batch that has failed, and so pass its changes on again.
        if self.is_retry {
            Some(1)
        } else {
            self.sink.max_events()
        }
    }

    fn takes_parts(&self) -> bool {
        self.sink.takes_parts()
    }

    async fn prepare_part(&self, state: Box<FeatureState>) -> Result<Box<FeatureState>, Message> {
        self.sink.prepare_part(state).await
    }

    fn memory_for(&self, length: u64, vertex_count: Option<u64>) -> u64 {
        self.sink.memory_for(length, vertex_count)
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        self.sink.features(cursor).await
    }

    async fn forget(&self, older_than: Duration, most: u32) -> Result<u64, Fault> {
        self.sink.forget(older_than, most).await
    }
}
