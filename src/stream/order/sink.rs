//! The wrapper around a sink: passes on the changes that have won, and of the removals only the real ones.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{Fault, stream::PartitionProgress};
use geoclaim_consumer::{
    ConsumerBuilder,
    sink::{Change, Effect, FeatureState, Features, Sink},
};

use super::run::{OrderState, OrderedRun};

/// It does not ask the sink what it has applied: an earlier change that comes again can still replace that.
#[derive(Debug)]
pub(super) struct OrderedSink {
    pub(super) run: Arc<OrderedRun>,
    pub(super) sink: Arc<dyn Sink>,
}

impl OrderedRun {
    /// Returns the engine that writes to the wrapped sink. `referee` sets its ordering filter.
    pub(crate) fn engine(self: &Arc<Self>) -> ConsumerBuilder {
        let sink = OrderedSink {
            run: Arc::clone(self),
            sink: Arc::clone(&self.context.sink),
        };
        self.context
            .engine_of(Arc::new(sink))
            .referee(Arc::clone(self) as _)
    }
}

impl OrderState {
    /// Returns the effect of each change that is withheld, and the other changes as the sink gets them.
    fn sift(&mut self, batch: &[Change]) -> (Vec<Option<Effect>>, Vec<Change>) {
        // The batch can fail, so its results count only within it for now.
        let mut planned = HashMap::new();
        let mut withheld = Vec::with_capacity(batch.len());
        let mut passed = Vec::new();
        for change in batch {
            let id = change.feature_id.as_str();
            let may_repeat = self.may_repeat(change);
            let effect = match self.deliveries.get(id) {
                Some(known) => {
                    let plan = planned.entry(id).or_insert(*known);
                    let effect = plan.withholds(change);
                    if matches!(effect, None | Some(Effect::NotStored)) {
                        plan.finish(change);
                        plan.is_held |= may_repeat && effect.is_none();
                    }
                    effect
                }
                // Another member has taken the partition of the feature's latest record.
                None => {
                    let partition = self.ready(change.position.partition);
                    partition.is_none().then_some(Effect::Stale)
                }
            };
            if effect.is_none() {
                let mut change = change.clone();
                if let Some(number) = self.move_of(id, change.position.offset) {
                    change.event_id = format!("{}@move-{number}", change.event_id);
                }
                passed.push(change);
            }
            withheld.push(effect);
        }
        (withheld, passed)
    }

    /// Returns whether a change can be the repeat of a much older event. A sink that ignores such a removal still
    /// has the feature.
    fn may_repeat(&self, change: &Change) -> bool {
        let partition = self.partitions.get(&change.position.partition);
        partition.is_some_and(|it| change.position.offset < it.unknown_before)
    }

    /// Returns `N` if a change needs the event id `ID@move-N`. The sink can have had the event
    /// under an earlier selection, and would then ignore `ID` as a duplicate.
    fn move_of(&mut self, id: &str, offset: i64) -> Option<u64> {
        let awaited = self.deliveries.get(id)?.awaited;
        let checkpoint = &self.partitions.get(&awaited.partition)?.checkpoint;
        (awaited.is_move || checkpoint.is_ambiguous(id, offset))
            .then_some(checkpoint.selection.moves)
    }

    fn assume_held(&mut self, id: &str) {
        if let Some(known) = self.deliveries.get(id) {
            known.is_held = true;
        }
    }

    /// Records that the sink has had a change, or has not needed it.
    fn finish(&mut self, change: &Change, effect: &Effect) {
        let may_repeat = self.may_repeat(change);
        let Some(known) = self.deliveries.get(&change.feature_id) else {
            return;
        };
        known.finish(change);
        known.is_held |= matches!(effect, Effect::Rejected(_));
        known.is_held |= may_repeat && *effect == Effect::Duplicate;
        if let Some(partition) = self.partitions.get_mut(&known.awaited.partition)
            && !known.is_open()
        {
            partition.checkpoint.gaps.failed.remove(&change.feature_id);
        }
    }
}

impl OrderedSink {
    async fn pass_on(
        &self,
        changes: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        if changes.is_empty() {
            return Ok(Vec::new());
        }
        let batch = Arc::clone(&changes);
        let effects = self.sink.apply_with_progress(batch, progress).await?;
        Effect::check_count(&effects, changes.len())?;
        let state = &self.run.state;
        let overwritten = state.lock().repeats.overwritten(&changes, &effects);
        for again in overwritten {
            self.sink.apply(Arc::new(vec![again.clone()])).await?;
            state.lock().repeats.mark_applied(&again);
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
        let _applying = self.run.applying.lock().await;
        let (withheld, passed) = self.run.state.lock().sift(&batch);
        let applied = self.pass_on(Arc::new(passed), progress).await;
        let state = &mut *self.run.state.lock();
        // A sink without transactions can keep a part of a batch that has failed.
        let applied = applied.inspect_err(|_| {
            for change in batch.iter().filter(|it| it.state().is_some()) {
                state.assume_held(&change.feature_id);
            }
        })?;
        let mut applied = applied.into_iter();
        let mut effects = Vec::with_capacity(batch.len());
        for (change, withheld) in batch.iter().zip(withheld) {
            let is_new = matches!(withheld, None | Some(Effect::NotStored));
            let effect = withheld.or_else(|| applied.next());
            if let Some(effect) = effect.as_ref().filter(|_| is_new) {
                state.finish(change, effect);
            }
            effects.extend(effect);
        }
        let partitions = &state.partitions;
        let journal = state.baseline.as_mut().map(|it| &mut it.histories.journal);
        state.deliveries.prune(journal, |it| {
            partitions
                .get(&it.partition)
                .is_none_or(|of| it.offset < of.done)
        });
        Ok(effects)
    }

    fn keeps_newest(&self) -> bool {
        self.sink.keeps_newest()
    }

    fn max_events(&self) -> Option<usize> {
        self.sink.max_events()
    }

    fn takes_parts(&self) -> bool {
        self.sink.takes_parts()
    }

    async fn prepare_part(&self, state: Box<FeatureState>) -> Result<Box<FeatureState>, String> {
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
