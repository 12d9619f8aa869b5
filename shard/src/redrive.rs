//! Redrive of the dead letters of a Kafka topic.

use std::{ops::ControlFlow, sync::Arc};

use geoclaim_common::{
    Fault,
    clock::SystemClock,
    kafka::{KafkaWriter, facts_of_existing},
};
use geoclaim_consumer::redrive::{NotSent, Redrive, RedriveReport, RedriveSettings};

use crate::{Connection, topics::blocking};

impl Connection {
    /// Checks the dead letters and, if `sends` is true, sends their records to the topic again.
    /// `settings.topic` is replaced by the topic of the connection.
    ///
    /// # Errors
    /// Those of [`Redrive::run`], which also describes `on_not_sent` and the result.
    pub async fn redrive(
        &self,
        settings: RedriveSettings,
        sends: bool,
        on_not_sent: impl FnMut(&str, NotSent<'_>),
    ) -> Result<(RedriveReport, Result<(), Fault>), Fault> {
        let kafka = self.place().kafka_to("redrive dead letters")?;
        let resolver = self.resolver().await?;
        let (topic, letters) = (self.topic_name().to_owned(), self.dead_letter_topic_name());
        let asked = (kafka.clone(), topic.clone());
        let facts = blocking(move || facts_of_existing(&asked.0, &asked.1)).await?;
        // If the limit is unknown, the broker decides.
        let bytes = facts.max_message_bytes.unwrap_or(kafka.receive_bytes());
        let open = |topic: &str| {
            if sends {
                KafkaWriter::open(kafka, topic, bytes).map(|sink| Some(Arc::new(sink) as _))
            } else {
                Ok(None)
            }
        };
        let redrive = Redrive {
            resolver,
            sink: open(&topic)?,
            receipts: open(&letters)?,
            settings: RedriveSettings { topic, ..settings },
            clock: Arc::new(SystemClock),
        };
        let read = || self.place().read(&letters, |_| ControlFlow::Continue(true));
        redrive.run(read, on_not_sent).await
    }
}
