//! Missing features of a plain topic: found in its records, and in the list of the last publisher.

use std::{
    collections::{HashMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use geoclaim_common::{
    Envelope, Fault,
    envelope::Content,
    store::Store,
    stream::{EnvelopeWriter, OutgoingRecord, PendingWrite, TopicProperties},
};
use geoclaim_producer::history::read_feature_list;
use parking_lot::Mutex;

use crate::Connection;

/// Returns the features of the topic that exist but were not sent, and the number of features
/// before this job. Reads the whole topic, and the list of the previous publisher for features
/// whose envelopes have expired.
pub(super) async fn missing(
    connection: &Connection,
    store: &Store,
    sent: &HashSet<String>,
) -> Result<(Vec<String>, u64), Fault> {
    let topic = connection.topic_name();
    let listed = read_feature_list(store, topic).await?.into_iter();
    // Whether each feature existed before its last record, and whether it exists after it.
    let mut features: HashMap<String, [bool; 2]> = listed.map(|id| (id, [true; 2])).collect();
    let place = connection.place();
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
