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
        let topic = self.topic_name().to_owned();
        let dead_letters = self.dead_letter_topic_name();
        let facts = blocking({
            let kafka = kafka.clone();
            let topic = topic.clone();
            move || facts_of_existing(&kafka, &topic)
        })
        .await?;

        // If the limit is unknown, the broker decides.
        let max_bytes = facts.max_message_bytes.unwrap_or(kafka.receive_bytes());
        let open_writer = |topic: &str| {
            if sends {
                KafkaWriter::open(kafka, topic, max_bytes).map(|sink| Some(Arc::new(sink) as _))
            } else {
                Ok(None)
            }
        };

        let redrive = Redrive {
            resolver,
            sink: open_writer(&topic)?,
            receipts: open_writer(&dead_letters)?,
            settings: RedriveSettings { topic, ..settings },
            clock: Arc::new(SystemClock),
        };
        redrive
            .run(
                || {
                    self.place()
                        .read(&dead_letters, |_| ControlFlow::Continue(true))
                },
                on_not_sent,
            )
            .await
    }
}
