//! Reads the input topic from its start after it was deleted and created again.

use std::{convert::Infallible, sync::Arc, time::Duration};

use geoclaim_common::{
    Fault,
    kafka::{InputTopic, KafkaTopic, RecreationWatch},
    stream::IncomingRecord,
    task::blocking,
    telemetry,
};
use parking_lot::Mutex;

/// Time between two checks while no record arrives.
const INTERVAL: Duration = Duration::from_secs(5);

/// Watches the identity of the input topic.
pub(super) struct InputWatch {
    input: InputTopic,
    topic: Arc<Mutex<RecreationWatch>>,
}

impl InputWatch {
    pub(super) async fn open(topic: &KafkaTopic) -> Result<Self, Fault> {
        let (input, topic) = (topic.input(), topic.clone());
        let topic = blocking(move || RecreationWatch::open(topic.kafka(), topic.name())).await?;
        let topic = Arc::new(Mutex::new(topic));
        Ok(Self { input, topic })
    }

    /// Lets the source start over if the topic was recreated. Then returns once `records` are
    /// fenced: they can be from the middle of the new topic.
    pub(super) async fn check(&self, records: &[IncomingRecord]) -> Result<(), Fault> {
        let (topic, input) = (Arc::clone(&self.topic), self.input.clone());
        // On that thread, so that a cancelled call cannot forget the answer.
        let check = move || {
            let mut topic = topic.lock();
            if topic.is_recreated()? {
                telemetry::topic_recreated(&input.topic);
                input.membership.start_over();
            }
            Ok(())
        };
        blocking(check).await?;
        let is_fenced = |record: &IncomingRecord| record.ticket.assignment().is_revoked();
        while self.input.membership.is_starting_over() && !records.iter().all(is_fenced) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Checks regularly while no record arrives: a new topic can end exactly at the old offset.
    pub(super) async fn keep_checking(&self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if let Err(fault) = self.check(&[]).await {
                telemetry::minor_failure("look at the input topic", &fault);
            }
        }
    }
}
