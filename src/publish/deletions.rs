//! Deletions: features that the caller names, and features that the input no longer has.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use geoclaim_common::{
    Clock as _, Envelope, Fault, Setting,
    clock::SystemClock,
    envelope::EnvelopeForm,
    store::Store,
    stream::{EnvelopeWriter as _, OutgoingRecord},
};
use geoclaim_producer::{
    PublishReport,
    history::{read_feature_list, write_feature_list},
    identity::new_run,
};

use super::{
    DeleteLimit,
    changes::ChangeGate,
    plain::{self, SentFeatures},
};
use crate::{Connection, Notice, notice::NoticeList};

/// Approximate number of deletions that are in memory at the same time.
const BATCH: usize = 20_000;

/// Maximum time for the last deliveries.
const DELIVERY: Duration = Duration::from_secs(120);

/// Deletions of a job.
#[derive(Debug)]
pub(super) struct Deletions {
    pub(super) connection: Connection,
    pub(super) store: Store,
    pub(super) writer: Arc<SentFeatures>,
    pub(super) form: EnvelopeForm,
    /// Ids that the caller has named.
    pub(super) named: BTreeSet<String>,
    pub(super) is_dry_run: bool,
    pub(super) limit: Option<DeleteLimit>,
    pub(super) notices: NoticeList,
}

impl Deletions {
    /// Publishes the deletions after the run with this report. Calls `count` with the number of those
    /// that are acknowledged. `gate` is that of the run, and `missing_pages` why its input is only a part.
    pub(super) async fn publish(
        &self,
        report: &PublishReport,
        missing_pages: Option<String>,
        gate: Option<&ChangeGate>,
        count: impl Fn(u64),
    ) -> Result<(), Fault> {
        let sent = self.writer.take_ids();
        let named = Vec::from_iter(self.named.iter().cloned());
        if !self.is_dry_run {
            plain::forget(&self.store, &named).await?;
        }
        // First, so that the features are not also missing.
        self.delete(named, &count).await?;
        if let Some(gate) = gate.filter(|gate| gate.mode.is_whole) {
            check_whole(report, missing_pages)?;
            return self.delete_missing(gate, count).await;
        }
        let Some(sent) = sent else {
            if let Some(cause) = missing_pages {
                self.notices.give(Notice::MissingPages { cause });
            }
            return Ok(());
        };
        check_whole(report, missing_pages)?;
        let check = |missing, existing| self.check_limit(missing, existing);
        let delete = |ids| self.delete(ids, count);
        let (connection, store) = (&self.connection, &self.store);
        plain::delete_missing(connection, store, &sent, &self.named, check, delete).await
    }

    /// Deletes the features of the state that the input has not had.
    async fn delete_missing(&self, gate: &ChangeGate, count: impl Fn(u64)) -> Result<(), Fault> {
        // From before the topic kept a state. The list is emptied below.
        let listed = read_feature_list(&self.store, self.connection.topic_name()).await?;
        let (named, has_list) = (self.named.clone(), !listed.is_empty());
        let counted = gate.with_known(move |known, _| {
            listed.iter().try_for_each(|id| known.assume(id))?;
            named
                .iter()
                .try_for_each(|id| known.meet(id, None).map(drop))?;
            Ok(known.count_missing())
        });
        let (missing, existing) = counted.await?;
        self.check_limit(missing, existing)?;
        let mut next = (missing > 0).then_some(0);
        while let Some(cursor) = next {
            let ids;
            let find = gate.with_known(move |known, _| known.missing(cursor, BATCH));
            (ids, next) = find.await?;
            self.delete(ids, &count).await?;
        }
        if has_list && !self.is_dry_run {
            let topic = self.connection.topic_name();
            write_feature_list(&self.store, topic, &Default::default()).await?;
        }
        Ok(())
    }

    /// Checks that `deleted` of `existing` features may be deleted.
    fn check_limit(&self, deleted: u64, existing: u64) -> Result<(), Fault> {
        let published = match self.is_dry_run {
            true => "",
            false => "the input itself is published; ",
        };
        match self.limit {
            Some(limit) if !limit.allows(deleted, existing) => Err(Fault::malformed(format!(
                "cannot delete missing features: the input lacks {deleted} of {existing}, and the limit is {limit}; {published}check that it is whole, or raise the limit"
            ))
            .about(Setting::MaxDelete)),
            None if deleted * 2 > existing && !self.is_dry_run => {
                self.notices.give(Notice::LargeDeletion { deleted, existing });
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Publishes the deletion of features.
    async fn delete(&self, ids: Vec<String>, count: impl Fn(u64)) -> Result<(), Fault> {
        if ids.is_empty() || self.is_dry_run {
            count(ids.len() as u64);
            return Ok(());
        }
        let writer = &self.writer;
        let mut pending_writes = Vec::with_capacity(ids.len());
        for id in &ids {
            let envelope = Envelope {
                occurred_at: Some(SystemClock.now()),
                ..Envelope::deleted(id, new_run())
            };
            let record = OutgoingRecord {
                key: Some(id.clone().into()),
                value: Some(envelope.encode_as(self.form).into()),
                headers: Vec::new(),
            };
            pending_writes.push(writer.send(record).await);
        }
        for pending in pending_writes {
            pending.acknowledged().await?;
        }
        writer.flush(DELIVERY).await?;
        count(ids.len() as u64);
        Ok(())
    }
}

/// Checks that a run has published a whole dataset, so that all other features are missing.
fn check_whole(report: &PublishReport, missing_pages: Option<String>) -> Result<(), Fault> {
    let cannot = |why: &str| Fault::malformed(format!("cannot delete missing features: {why}"));
    if report.interrupted {
        return Err(cannot("the run was stopped; publish again"));
    }
    if report.is_incomplete() {
        return Err(cannot(
            "not all features were published; correct the errors, then publish again",
        ));
    }
    if let Some(cause) = missing_pages {
        return Err(cannot(&format!("{cause}; name all pages in one command")));
    }
    if report.read == 0 {
        let why = "the input has no features; to delete a feature, name its id";
        return Err(cannot(why).about(Setting::Delete));
    }
    Ok(())
}
