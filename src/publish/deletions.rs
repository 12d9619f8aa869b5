//! Deletions: features that the caller names, and features that the input no longer has.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use geoclaim_common::{
    Clock as _, Envelope, Fault, Setting, clock::SystemClock, envelope::EnvelopeForm, store::Store,
    stream::EnvelopeWriter as _,
};
use geoclaim_producer::{
    EventMetadata, PublishReport,
    history::{read_feature_list, write_feature_list},
    identity::EventIds,
    publish::record_of,
};
use geoclaim_shard::{
    Connection,
    plumbing::{CurrentState, DeleteLimit, NoticeList, is_within_limit},
};

use super::{
    changes::ChangeGate,
    late_deletions::remove_late,
    plain::{self, SentFeatures},
};
use crate::{Notice, StateProgress};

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
    pub(super) limit: Option<DeleteLimit>,
    pub(super) notices: NoticeList,
}

impl Deletions {
    /// Publishes the deletions after the run with this report. `gate` is that of the run, and
    /// `missing_pages` why its input is only a part.
    pub(super) async fn publish(
        &self,
        report: &PublishReport,
        missing_pages: Option<String>,
        gate: Option<&ChangeGate>,
        tally: &DeletionTally,
    ) -> Result<(), Fault> {
        let sent_ids = self.writer.take_ids();
        let deletions = self.named_deletions().await;
        let named_ids: Vec<_> = deletions
            .iter()
            .map(|deletion| deletion.feature_id.clone())
            .collect();
        if !self.is_dry_run {
            plain::forget(&self.store, &named_ids).await?;
        }
        // First, so that the features are not also missing.
        self.send(deletions.into_iter(), tally).await?;

        let named_ids = named_ids.into_iter().collect();
        if let Some(gate) = gate
            && gate.mode.is_whole
        {
            check_whole(report, missing_pages, self.limit)?;
            return self.delete_missing(gate, named_ids, tally).await;
        }

        // The writer remembers ids only if the job deletes the missing features of a plain topic.
        let Some(sent_ids) = sent_ids else {
            if let Some(cause) = missing_pages {
                self.notices.give(Notice::MissingPages { cause });
            }
            return Ok(());
        };
        check_whole(report, missing_pages, self.limit)?;
        plain::delete_missing(
            &self.connection,
            &self.store,
            &sent_ids,
            &named_ids,
            |missing, existing| self.check_limit(missing, existing),
            |ids| self.delete(ids, tally),
        )
        .await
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

    /// Deletes the features of the state that the input has not had.
    async fn delete_missing(
        &self,
        gate: &ChangeGate,
        named_ids: BTreeSet<String>,
        tally: &DeletionTally,
    ) -> Result<(), Fault> {
        // A topic that was once plain can have features that only this list knows. It is emptied below.
        let listed_ids = read_feature_list(&self.store, self.connection.topic_name()).await?;
        let has_list = !listed_ids.is_empty();
        let (missing, existing) = gate
            .with_features(move |features, _| {
                listed_ids.iter().try_for_each(|id| features.assume(id))?;
                // The named features are deleted already, so they must not count as missing.
                named_ids
                    .iter()
                    .try_for_each(|id| features.meet(id, None).map(drop))?;
                Ok(features.count_missing())
            })
            .await?;
        self.check_limit(missing, existing)?;

        // The missing ids come in batches, beginning at the cursor 0.
        let mut next = (missing > 0).then_some(0);
        while let Some(cursor) = next {
            let (ids, next_cursor) = gate
                .with_features(move |features, _| features.missing(cursor, BATCH))
                .await?;
            next = next_cursor;
            self.delete(ids, tally).await?;
        }

        if has_list && !self.is_dry_run {
            let topic = self.connection.topic_name();
            write_feature_list(&self.store, topic, &Default::default()).await?;
        }
        Ok(())
    }

    /// Checks that `deleted` of `existing` features may be deleted.
    pub(super) fn check_limit(&self, deleted: u64, existing: u64) -> Result<(), Fault> {
        let published = if self.is_dry_run {
            ""
        } else {
            "the input itself is published; "
        };
        match self.limit {
            Some(limit) if !is_within_limit(limit, deleted, existing) => {
                Err(Fault::malformed(format!("cannot delete missing features: the input lacks {deleted} of {existing}, and the limit is {limit}; {published}hint: check that it is whole, or raise the limit")).about(Setting::MaxDelete))
            }
            None if deleted * 2 > existing && !self.is_dry_run => {
                self.notices
                    .give(Notice::LargeDeletion { deleted, existing });
                Ok(())
            }
            _ => Ok(()),
        }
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

/// Checks that a run has published a whole dataset, so that all other features are missing.
fn check_whole(
    report: &PublishReport,
    missing_pages: Option<String>,
    limit: Option<DeleteLimit>,
) -> Result<(), Fault> {
    let cannot = |why: &str| Fault::malformed(format!("cannot delete missing features: {why}"));

    if report.interrupted {
        return Err(cannot("the run was stopped; hint: publish again"));
    }
    if report.is_incomplete() {
        return Err(cannot(
            "not all features were published; hint: correct the errors, then publish again",
        ));
    }
    if let Some(cause) = missing_pages {
        return Err(cannot(&format!(
            "{cause}; hint: name all pages in one command"
        )));
    }
    // An empty input would delete everything. A limit shows that the caller has considered that.
    if report.read == 0 && limit.is_none() {
        let why = "the input has no features; hint: if that can be right, set a limit such as 100%, or name the ids to delete";
        return Err(cannot(why).about(Setting::MaxDelete).about(Setting::Delete));
    }
    Ok(())
}
