//! Deletions: features that the caller names, and features that the input no longer has.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{Clock as _, Envelope, Fault, clock::SystemClock};
use geoclaim_producer::{
    EventMetadata, history::forget_deleted, identity::EventIds, publish::record_of,
};

use super::{late_deletions::remove_late, topic::OpenTopic};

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

/// Publishes the deletions that the caller has named, and returns the ids of those that take effect.
pub(super) async fn delete_named(
    topic: &OpenTopic,
    named: &[(String, EventMetadata)],
    tally: &DeletionTally,
) -> Result<Vec<String>, Fault> {
    let mut event_ids = EventIds::default();
    let mut deletions: Vec<_> = named
        .iter()
        .cloned()
        .map(|(id, metadata)| metadata.apply_to(deletion(id, &mut event_ids)))
        .collect();

    // The state can ignore only a deletion whose version or event id comes from the caller.
    if let Some(state) = topic.kept_state()
        && deletions
            .iter()
            .any(|deletion| deletion.version.is_some() || !event_ids.has_made(&deletion.event_id))
    {
        remove_late(&mut deletions, state, &topic.progress, &topic.notices).await;
    }

    let ids: Vec<_> = deletions
        .iter()
        .map(|deletion| deletion.feature_id.clone())
        .collect();
    if !topic.is_dry_run {
        // First: if the process is killed between the two, only an unchanged feature is applied again.
        forget_deleted(&topic.store, &ids).await?;
    }
    send(topic, deletions.into_iter(), tally).await?;
    Ok(ids)
}

/// Publishes the deletion of missing features.
pub(super) async fn delete_missing(
    topic: &OpenTopic,
    ids: Vec<String>,
    tally: &DeletionTally,
) -> Result<(), Fault> {
    let first_ids = ids.iter().take(NAMED).cloned().collect();
    let mut event_ids = EventIds::default();
    let deletions = ids.into_iter().map(move |id| deletion(id, &mut event_ids));
    send(topic, deletions, tally).await?;
    tally.first_missing.get_or_init(|| first_ids);
    Ok(())
}

/// Sends the envelopes of deletions, and waits for their deliveries.
async fn send(
    topic: &OpenTopic,
    deletions: impl ExactSizeIterator<Item = Envelope>,
    tally: &DeletionTally,
) -> Result<(), Fault> {
    let total = deletions.len();
    if total == 0 || topic.is_dry_run {
        tally.count.fetch_add(total as u64, Ordering::Relaxed);
        return Ok(());
    }

    let mut pending_writes = Vec::with_capacity(total);
    for envelope in deletions {
        let record = record_of(&envelope, topic.settings.form);
        pending_writes.push(topic.writer.send(record).await);
    }

    for pending in pending_writes {
        pending.acknowledged().await?;
    }
    topic.writer.flush(DELIVERY).await?;
    tally.count.fetch_add(total as u64, Ordering::Relaxed);
    Ok(())
}

/// Returns the envelope that deletes a feature now.
fn deletion(id: String, event_ids: &mut EventIds) -> Envelope {
    Envelope {
        occurred_at: Some(SystemClock.now()),
        ..Envelope::deleted(id, event_ids.take())
    }
}
