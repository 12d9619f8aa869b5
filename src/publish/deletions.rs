//! Deletions: features that the caller names, and features that the input no longer has.

use std::{
    collections::{HashMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{
    Clock as _, Envelope, Fault, Setting,
    clock::SystemClock,
    envelope::{Content, EnvelopeForm},
    store::Store,
    stream::{EnvelopeWriter, OutgoingRecord, PendingWrite, TopicProperties},
};
use geoclaim_producer::{
    PublishReport,
    history::{forget_deleted, read_feature_list, write_feature_list},
    identity::new_run,
};
use parking_lot::Mutex;

use super::DeleteLimit;
use crate::{Connection, Notice, notice::NoticeList};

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
    pub(super) named: Vec<String>,
    pub(super) limit: Option<DeleteLimit>,
    pub(super) notices: NoticeList,
}

impl Deletions {
    /// Publishes the deletions after the run with this report. Calls `count` with their number
    /// once they are acknowledged.
    pub(super) async fn publish(
        mut self,
        report: &PublishReport,
        count: impl FnOnce(u64),
    ) -> Result<(), Fault> {
        let mut ids = std::mem::take(&mut self.named);
        let sent = self.writer.ids.as_ref();
        let sent = sent.map(|sent| std::mem::take(&mut *sent.lock()));
        let mut sent = sent.map(|sent| check_whole(report).map(|()| sent));
        if let Some(Ok(whole)) = &sent {
            let (missing, existing) = self.missing(whole).await?;
            match self.check_limit(missing.len() as u64, existing) {
                Ok(()) => ids.extend(missing),
                Err(fault) => sent = Some(Err(fault)),
            }
        }
        let mut seen = HashSet::new();
        ids.retain(|id| seen.insert(id.clone()));
        if !ids.is_empty() {
            self.delete(&ids).await?;
        }
        count(ids.len() as u64);
        match sent.transpose()? {
            // For the next publisher that looks for missing features.
            Some(sent) => {
                write_feature_list(&self.store, self.connection.topic_name(), &sent).await
            }
            None => Ok(()),
        }
    }

    /// Checks that `deleted` of `existing` features may be deleted.
    fn check_limit(&self, deleted: u64, existing: u64) -> Result<(), Fault> {
        match self.limit {
            Some(limit) if !limit.allows(deleted, existing) => Err(Fault::malformed(format!(
                "cannot delete missing features: the input lacks {deleted} of {existing}, and the limit is {limit}; the input itself is published; check that it is whole, or raise the limit"
            ))
            .about(Setting::MaxDelete)),
            None if deleted * 2 > existing => {
                self.notices.give(Notice::LargeDeletion { deleted, existing });
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Returns the features of the topic that exist but were not sent, and the number of features
    /// before this job. Reads the whole topic, and the list of the previous publisher for features
    /// whose envelopes have expired.
    async fn missing(&self, sent: &HashSet<String>) -> Result<(Vec<String>, u64), Fault> {
        let topic = self.connection.topic_name();
        let listed = read_feature_list(&self.store, topic).await?.into_iter();
        // Whether each feature existed before its last record, and whether it exists after it.
        let mut features: HashMap<String, [bool; 2]> = listed.map(|id| (id, [true; 2])).collect();
        let place = self.connection.place();
        let mut records = place.read(topic, |_| ControlFlow::Continue(true));
        while let Some(record) = records.recv().await {
            let record = record?;
            let (id, exists) = match record.value.as_deref().map(Envelope::decode) {
                Some(Ok(envelope)) => {
                    let exists = !matches!(envelope.content, Content::Deleted);
                    (envelope.feature_id, exists)
                }
                Some(Err(_)) => continue,
                None => {
                    let id = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
                    (id.into_owned(), false)
                }
            };
            let states = features.entry(id).or_default();
            *states = [states[1], exists];
        }
        let (mut missing, mut kept) = (Vec::new(), 0);
        for (id, [existed, exists]) in features {
            if sent.contains(&id) {
                kept += u64::from(existed);
            } else if exists {
                missing.push(id);
            }
        }
        let existing = kept + missing.len() as u64;
        Ok((missing, existing))
    }

    /// Publishes the deletion of features.
    async fn delete(&self, ids: &[String]) -> Result<(), Fault> {
        // Before the deletions: if this process is killed between the two, only an unchanged
        // feature is applied again.
        forget_deleted(&self.store, ids).await?;
        let writer = &self.writer.writer;
        let mut pending_writes = Vec::with_capacity(ids.len());
        for id in ids {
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
        writer.flush(DELIVERY).await
    }
}

/// Checks that a run has published a whole dataset, so that all other features are missing.
fn check_whole(report: &PublishReport) -> Result<(), Fault> {
    let cannot = |why| Fault::malformed(format!("cannot delete missing features: {why}"));
    if report.is_incomplete() {
        return Err(cannot(
            "not all features were published; correct the errors, then publish again",
        ));
    }
    if report.published == 0 {
        let why = "the input has no features; to delete a feature, name its id";
        return Err(cannot(why).about(Setting::Delete));
    }
    Ok(())
}

/// Envelope writer that can remember the ids of the features that it has sent.
#[derive(Debug)]
pub(super) struct SentFeatures {
    writer: Arc<dyn EnvelopeWriter>,
    /// `None` if the job does not delete missing features.
    ids: Option<Mutex<HashSet<String>>>,
}

impl SentFeatures {
    pub(super) fn new(writer: Arc<dyn EnvelopeWriter>, remembers: bool) -> Arc<Self> {
        Arc::new(Self {
            writer,
            ids: remembers.then(Mutex::default),
        })
    }
}

#[async_trait]
impl EnvelopeWriter for SentFeatures {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        if let (Some(ids), Some(key)) = (&self.ids, &record.key) {
            ids.lock().insert(String::from_utf8_lossy(key).into_owned());
        }
        self.writer.send(record).await
    }

    async fn flush(&self, within: Duration) -> Result<(), Fault> {
        self.writer.flush(within).await
    }

    fn topic(&self) -> TopicProperties {
        self.writer.topic()
    }
}
