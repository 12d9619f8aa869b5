//! Deletions: features that the caller names, and features that the input no longer has.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Clock as _, Envelope, Fault, clock::SystemClock, envelope::EnvelopeForm, store::Store,
    stream::EnvelopeWriter as _,
};
use geoclaim_producer::{EventMetadata, identity::EventIds, publish::record_of};
use geoclaim_shard::{
    Connection,
    plumbing::{CurrentState, DeleteLimit, NoticeList, Upkeep},
};

use super::{
    late_deletions::remove_late,
    plain::{self, SentFeatures},
    writer::TopicWriter,
};
use crate::StateProgress;

/// Approximate number of deletions that are in memory at the same time.
pub(super) const BATCH: usize = 20_000;

/// Maximum time for the last deliveries.
const DELIVERY: Duration = Duration::from_secs(120);

/// Number of missing features that the result names.
const NAMED: usize = 10;

/// Deletions that are acknowledged, or that a dry run would publish.
#[derive(Debug, Default)]
pub(super) struct DeletionTally {
    pub(super) count: Arc<AtomicU64>,
    /// Ids of the first features that were deleted because the input lacks them.
    pub(super) first_missing: OnceLock<Vec<String>>,
}

/// Deletions of a job.
#[derive(Debug)]
pub(super) struct Deletions {
    pub(super) connection: Connection,
    pub(super) store: Store,
    pub(super) writer: Arc<SentFeatures>,
    pub(super) form: EnvelopeForm,
    /// Ids that the caller has named.
    pub(super) named_ids: Vec<(String, EventMetadata)>,
    /// `None` if the job treats the topic as plain.
    pub(super) state: Option<CurrentState>,
    pub(super) progress: StateProgress,
    pub(super) is_dry_run: bool,
    pub(super) limit: DeleteLimit,
    pub(super) topic_writer: TopicWriter,
    pub(super) notices: NoticeList,
}

impl Deletions {
    /// Returns what keeps the snapshots of the job's topic.
    pub(super) fn upkeep(&self) -> Upkeep {
        Upkeep {
            connection: self.connection.clone(),
            store: Arc::clone(&self.store),
            progress: self.progress.clone(),
            notices: self.notices.clone(),
        }
    }

    /// Publishes the deletions that the caller has named, and returns the ids of those that take effect.
    pub(super) async fn delete_named(&self, tally: &DeletionTally) -> Result<Vec<String>, Fault> {
        let deletions = self.named_deletions().await;
        let named_ids: Vec<_> = deletions
            .iter()
            .map(|deletion| deletion.feature_id.clone())
            .collect();
        if !self.is_dry_run {
            plain::forget(&self.store, &named_ids).await?;
        }
        self.send(deletions.into_iter(), tally).await?;
        Ok(named_ids)
    }

    /// Returns the envelopes of the deletions that the caller has named.
    async fn named_deletions(&self) -> Vec<Envelope> {
        let mut event_ids = EventIds::default();
        let mut deletions: Vec<_> = self
            .named_ids
            .iter()
            .cloned()
            .map(|(id, metadata)| metadata.apply_to(deletion(id, &mut event_ids)))
            .collect();

        // The state can ignore only a deletion whose version or event id comes from the caller.
        if let Some(state) = &self.state
            && deletions.iter().any(|deletion| {
                deletion.version.is_some() || !event_ids.has_made(&deletion.event_id)
            })
        {
            remove_late(&mut deletions, state, &self.progress, &self.notices).await;
        }
        deletions
    }

    /// Publishes the deletion of missing features.
    pub(super) async fn delete(
        &self,
        ids: Vec<String>,
        tally: &DeletionTally,
    ) -> Result<(), Fault> {
        let first_ids = ids.iter().take(NAMED).cloned().collect();
        let mut event_ids = EventIds::default();
        let deletions = ids.into_iter().map(move |id| deletion(id, &mut event_ids));
        self.send(deletions, tally).await?;
        tally.first_missing.get_or_init(|| first_ids);
        Ok(())
    }

    /// Sends the envelopes of deletions, and waits for their deliveries.
    async fn send(
        &self,
        deletions: impl ExactSizeIterator<Item = Envelope>,
        tally: &DeletionTally,
    ) -> Result<(), Fault> {
        let total = deletions.len();
        if total == 0 || self.is_dry_run {
            tally.count.fetch_add(total as u64, Ordering::Relaxed);
            return Ok(());
        }

        let mut pending_writes = Vec::with_capacity(total);
        for envelope in deletions {
            let record = record_of(&envelope, self.form);
            pending_writes.push(self.writer.send(record).await);
        }

        for pending in pending_writes {
            pending.acknowledged().await?;
        }
        self.writer.flush(DELIVERY).await?;
        tally.count.fetch_add(total as u64, Ordering::Relaxed);
        Ok(())
    }
}

/// Returns the envelope that deletes a feature now.
fn deletion(id: String, event_ids: &mut EventIds) -> Envelope {
    Envelope {
        occurred_at: Some(SystemClock.now()),
        ..Envelope::deleted(id, event_ids.take())
    }
}
