//! All that a publisher does only for a plain topic, which has no state to compare with.
//!
//! The history of a named run gives unchanged features their earlier event ids. Missing features are
//! found in the records of the topic, and in the list of the last publisher.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{
    Clock as _, Envelope, Fault,
    clock::SystemClock,
    envelope::Content,
    store::Store,
    stream::{EnvelopeWriter, OutgoingRecord, PendingWrite, TopicProperties},
};
use geoclaim_producer::{
    RunHistory,
    history::{forget_deleted, read_feature_list, write_feature_list},
};
use geoclaim_shard::Connection;
use parking_lot::Mutex;

/// Returns what earlier runs of the same name have published. If the last one was killed, its
/// events are read from the topic.
pub(super) async fn history(
    connection: &Connection,
    store: &Store,
    run: &str,
) -> Result<RunHistory, Fault> {
    let (mut history, since) = RunHistory::open(store, run, SystemClock.now()).await?;
    let Some(since) = since else {
        return Ok(history);
    };
    tracing::info!(
        target: "geoclaim::stream::publish::plain",
        run,
        "another publisher of the run has not ended; reading its events from the topic"
    );

    let now = SystemClock.now();
    let mut records = connection
        .place()
        .read(connection.topic_name(), move |record| {
            ControlFlow::Continue(record.timestamp.is_none_or(|time| time >= since))
        });
    while let Some(record) = records.recv().await {
        if let Some(Ok(envelope)) = record?.value.as_deref().map(Envelope::decode) {
            history.learn(&envelope);
        }
    }
    history.keep(store, now).await?;
    Ok(history)
}

/// Removes features from the histories of runs. Call it before their deletion: if the process is
/// killed between the two, only an unchanged feature is applied again.
pub(super) async fn forget(store: &Store, ids: &[String]) -> Result<(), Fault> {
    if ids.is_empty() {
        return Ok(());
    }
    forget_deleted(store, ids).await
}

/// Calls `delete` with the features that were neither sent nor named. Before that, `check` gets their
/// number and that of all features, and can refuse.
pub(super) async fn delete_missing<F: Future<Output = Result<(), Fault>>>(
    connection: &Connection,
    store: &Store,
    sent_ids: &HashSet<String>,
    named_ids: &BTreeSet<String>,
    check: impl FnOnce(u64, u64) -> Result<(), Fault>,
    delete: impl FnOnce(Vec<String>) -> F,
) -> Result<(), Fault> {
    let (mut missing, existing) = missing(connection, store, sent_ids).await?;
    missing.retain(|id| !named_ids.contains(id));
    // A dry run then names the same features as the real one.
    missing.sort_unstable();
    check(missing.len() as u64, existing)?;
    forget(store, &missing).await?;
    delete(missing).await?;
    // For the next publisher that looks for missing features.
    write_feature_list(store, connection.topic_name(), sent_ids).await
}

/// Returns the features of the topic that exist but were not sent, and the number of features
/// before this job. Reads the whole topic, and the list of the previous publisher for features
/// whose envelopes have expired.
async fn missing(
    connection: &Connection,
    store: &Store,
    sent_ids: &HashSet<String>,
) -> Result<(Vec<String>, u64), Fault> {
    let topic = connection.topic_name();
    let listed_ids = read_feature_list(store, topic).await?.into_iter();
    // Whether each feature existed before its last record, and whether it exists after it.
    let mut features: HashMap<String, [bool; 2]> = listed_ids.map(|id| (id, [true; 2])).collect();
    let mut records = connection
        .place()
        .read(topic, |_| ControlFlow::Continue(true));
    while let Some(record) = records.recv().await {
        let record = record?;
        let (id, exists) = match record.value.as_deref().map(Envelope::decode) {
            Some(Ok(envelope)) => {
                let exists = !matches!(envelope.content, Content::Deleted);
                (envelope.feature_id, exists)
            }
            Some(Err(_)) => continue,
            // A record without a value is a tombstone.
            None => {
                let id = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
                (id.into_owned(), false)
            }
        };
        let states = features.entry(id).or_default();
        *states = [states[1], exists];
    }

    let mut missing = Vec::new();
    let mut resent_count = 0;
    for (id, [existed, exists]) in features {
        if sent_ids.contains(&id) {
            // The last record of a sent feature is this job's own, so the state before it counts.
            resent_count += u64::from(existed);
        } else if exists {
            missing.push(id);
        }
    }
    let existing = resent_count + missing.len() as u64;
    Ok((missing, existing))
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

    /// Returns the ids so far; `None` if the writer remembers none.
    pub(super) fn take_ids(&self) -> Option<HashSet<String>> {
        let ids = self.ids.as_ref()?;
        Some(std::mem::take(&mut *ids.lock()))
    }
}

#[async_trait]
impl EnvelopeWriter for SentFeatures {
    async fn send(&self, record: OutgoingRecord) -> PendingWrite {
        self.send_together(vec![record]).await.remove(0)
    }

    async fn send_together(&self, records: Vec<OutgoingRecord>) -> Vec<PendingWrite> {
        if let Some(ids) = &self.ids {
            for key in records.iter().flat_map(|record| &record.key) {
                ids.lock().insert(String::from_utf8_lossy(key).into_owned());
            }
        }
        self.writer.send_together(records).await
    }

    async fn flush(&self, within: Duration) -> Result<(), Fault> {
        self.writer.flush(within).await
    }

    fn topic(&self) -> TopicProperties {
        self.writer.topic()
    }
}
