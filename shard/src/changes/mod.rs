//! Follows the changes of a region in batches that the caller commits.
//!
//! This is an [ordered](crate::order) consume job whose sink hands each batch to the
//! caller, and returns when that has committed it.

mod checkpoint;
mod token;
mod tracker;

use std::{
    collections::HashMap,
    num::NonZeroUsize,
    sync::{Arc, Weak},
};

use async_trait::async_trait;
use geoclaim_common::{Fault, FaultKind, Spool, Timestamp};
use geoclaim_consumer::{
    areas::AreaSet,
    sink::{Change, Effect, Sink},
};
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::{
    Connection, ConsumeJob, RegionFeature,
    notice::{RESYNCING, named_features},
    order::OrderedRun,
    topics::blocking,
};

pub(crate) use token::check_token;
pub(crate) use tracker::GroupTracker;

/// Maximum number of changes in a batch of [`Connection::changes`].
const BATCH_SIZE: NonZeroUsize = NonZeroUsize::new(10_000).unwrap();

/// The engine reserves room for a whole batch, and no larger one could fill.
const MAX_BATCH_SIZE: NonZeroUsize = NonZeroUsize::new(1_000_000).unwrap();

/// Changes of a region: the last one of each feature. The next batch comes after the
/// [commit](Self::commit) of this one. A batch that is dropped without it comes again.
#[derive(Debug)]
#[must_use = "a batch comes again unless it is committed"]
pub struct ChangeBatch {
    features: Vec<RegionFeature>,
    events: Vec<ChangeEvent>,
    token: String,
    commit: oneshot::Sender<()>,
    run: Weak<OrderedRun>,
}

/// The event that has made a change in a [`ChangeBatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChangeEvent {
    /// Id of the event. It is the same when the change comes again.
    pub event_id: String,
    /// Version of the feature, if the event has one.
    pub version: Option<i64>,
    /// Time of the event, if it has one. A removal that is taken from the state has none.
    pub occurred_at: Option<Timestamp>,
}

impl ChangeBatch {
    /// Returns the features that have changed, have left the areas, or were deleted.
    pub fn features(&self) -> &[RegionFeature] {
        &self.features
    }

    /// Returns the event of each of the [`features`](Self::features), in the same order.
    pub fn events(&self) -> &[ChangeEvent] {
        &self.events
    }

    /// Returns a text to keep with the features, for [`ConsumeJob::after`] in the next run.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Lets the group move past the batch. If the process dies before the job has stored that
    /// position, the changes come again.
    pub fn commit(self) {
        let _ = self.commit.send(());
    }

    /// Does the same, and checks that this member has still had the partitions of the batch. In a
    /// rebalance, the group waits for an open batch up to `max.poll.interval.ms`.
    ///
    /// # Errors
    /// [`FaultKind::Missing`] if another member has begun meanwhile, whose changes the caller can have
    /// overwritten. The error names the features. The group gets their last changes again, so the
    /// caller can go on. Until the other member knows them, the job has [`CopyGap::LateCalls`](crate::CopyGap::LateCalls).
    /// If the job notices its loss only after this commit, the next one fails. It also fails if the job
    /// has not waited for the batch, as after a stop and its drain timeout.
    pub async fn try_commit(self) -> Result<(), Fault> {
        let run = self.run.upgrade();
        // The job waits at the other end of this channel, unless it has given up the batch.
        if self.commit.send(()).is_err() {
            let features: Vec<_> = self
                .features
                .into_iter()
                .map(|feature| feature.id)
                .collect();
            let detail = message!(
                "cannot commit the batch: its job has ended or begun anew without it; if the group has another member, this one can have overwritten its changes of {}; hint: in that case, {RESYNCING}",
                named_features(&features),
            );
            return Err(Fault::new(FaultKind::Missing, detail));
        }

        match run {
            Some(run) => Box::pin(run.check_calls()).await,
            None => Ok(()),
        }
    }
}

/// The batches of a job. Made by [`Connection::changes`].
///
/// Drop it when the job is stopped. If a batch is not committed then, the job ends with an error of the
/// kind [`FaultKind::Fenced`].
///
/// [`Connection::changes`]: struct.Connection.html#method.changes
#[derive(Debug)]
pub struct ChangeBatches(mpsc::Receiver<ChangeBatch>);

impl ChangeBatches {
    /// Waits for the next batch. Returns `None` when the job has ended.
    pub async fn next_batch(&mut self) -> Option<ChangeBatch> {
        self.0.recv().await
    }
}

impl Connection {
    /// Follows the changes in some areas, from the position of a consumer group on. A new group first
    /// gets all features of the areas. Run the job while you take its batches, and leave its areas and its
    /// group as they are.
    ///
    /// The caller keeps no state: the job finds out from the state of the topic which features the
    /// group has had, and so which ones have left. If it cannot tell, it also reports a feature that the
    /// group never had.
    /// Repeated events and late versions are ignored, as by the state.
    ///
    /// The job records a new group in the store. It refuses that group for other areas, other clipping, or a
    /// recreated topic.
    pub fn changes(&self, group: &str, areas: AreaSet) -> (ConsumeJob, ChangeBatches) {
        self.changes_in_batches_of(group, areas, BATCH_SIZE)
    }

    /// Does the same with at most `batch_size` changes in a batch, instead of 10,000. A rebalance
    /// waits for the open batch, so a slow caller should take small ones.
    pub fn changes_in_batches_of(
        &self,
        group: &str,
        areas: AreaSet,
        batch_size: NonZeroUsize,
    ) -> (ConsumeJob, ChangeBatches) {
        let (batches, receiver) = mpsc::channel(1);
        let tracker = Arc::new(Mutex::new(GroupTracker::new(self.clone(), group)));
        let sink = BatchSink {
            batches,
            group: Arc::clone(&tracker),
            batch_size,
        };
        let job = ConsumeJob::of_changes(self, Arc::new(sink), tracker);
        (
            job.group(group).areas(areas).ordered(true),
            ChangeBatches(receiver),
        )
    }
}

#[derive(Debug)]
struct BatchSink {
    batches: mpsc::Sender<ChangeBatch>,
    group: Arc<Mutex<GroupTracker>>,
    batch_size: NonZeroUsize,
}

/// Returns the last change of each feature, and its event.
fn last_changes(
    batch: &[Change],
    spool: &Spool,
) -> Result<(Vec<RegionFeature>, Vec<ChangeEvent>), Fault> {
    // For a repeated id, the map keeps the last index.
    let last_indexes: HashMap<&str, usize> = batch
        .iter()
        .map(|change| &*change.feature_id)
        .zip(0..)
        .collect();
    batch
        .iter()
        .enumerate()
        .filter(|(index, change)| last_indexes.get(&*change.feature_id) == Some(index))
        .map(|(_, change)| {
            let event = ChangeEvent {
                event_id: change.event_id.clone(),
                version: change.version,
                occurred_at: change.occurred_at,
            };
            RegionFeature::of_change(change, spool).map(|feature| (feature, event))
        })
        .collect()
}

#[async_trait]
impl Sink for BatchSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let effects = batch
            .iter()
            .map(|change| match change.state() {
                Some(_) => Effect::Applied,
                None => Effect::Left,
            })
            .collect();

        let mut group = self.group.lock().await;
        let token = token::token_of(&group.topic_id, &batch);
        let spool = group.spool.clone();
        let run = group.run.clone();
        group.save_first_batch().await;
        drop(group);

        let (features, events) = blocking(move || last_changes(&batch, &spool)).await?;
        let (commit, committed) = oneshot::channel();
        // A send fails only if the channel is closed, which the wait below reports.
        let _ = self
            .batches
            .send(ChangeBatch {
                features,
                events,
                token,
                commit,
                run,
            })
            .await;

        let is_committed = tokio::select! {
            biased;
            answer = committed => answer.is_ok(),
            () = self.batches.closed() => false,
        };
        if is_committed {
            Ok(effects)
        } else if self.batches.is_closed() {
            Err(Fault::new(
                FaultKind::Fenced,
                "cannot pass on the changes: nobody takes them any more",
            ))
        } else {
            // This kind of error makes the engine retry the batch.
            Err(Fault::unavailable(
                "the last batch was not committed, so it comes again",
            ))
        }
    }

    fn max_events(&self) -> Option<usize> {
        Some(self.batch_size.min(MAX_BATCH_SIZE).get())
    }
}
