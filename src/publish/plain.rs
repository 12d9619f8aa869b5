//! All that a publisher does only for a plain topic, which has no state to compare with.
//!
//! The history of a named run gives unchanged features their earlier event ids. A whole input leaves
//! the list of its features in the store, because their records can expire.

use std::{collections::HashSet, ops::ControlFlow, sync::Arc, time::Duration};

use async_trait::async_trait;
use geoclaim_common::{
    Clock as _, Envelope, Fault,
    clock::SystemClock,
    store::Store,
    stream::{EnvelopeWriter, OutgoingRecord, PendingWrite, TopicProperties},
};
use geoclaim_producer::{RunHistory, history::forget_deleted};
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
