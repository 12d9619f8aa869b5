//! Redrive of the dead letters of a Kafka topic.

use std::{
    collections::{BTreeMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use geoclaim_common::{
    Envelope, Fault, FaultKind,
    clock::SystemClock,
    kafka::{KafkaWriter, facts_of_existing},
};
use geoclaim_consumer::{
    dead_letter::Letter,
    redrive::{NotSent, Redrive, RedriveReport, RedriveSettings},
};

use crate::{
    Connection, JobFuture, StateProgress,
    state::{CurrentState, outdated::outdated_among},
    topics::blocking,
};

type NotSentHandler = Box<dyn FnMut(&str, NotSent<'_>) + Send>;

/// Job that checks the dead letters of a topic, and can [send](Self::send) their records again.
///
/// It fails if it cannot begin. A later error is the [failure](RedriveReport::failure) of its report.
#[must_use = "a job does nothing until it is awaited"]
pub struct RedriveJob {
    connection: Connection,
    settings: RedriveSettings,
    sends: bool,
    on_not_sent: NotSentHandler,
}

impl Connection {
    /// Checks the dead letters of the topic, and can send their records again.
    pub fn redrive(&self) -> RedriveJob {
        RedriveJob {
            connection: self.for_job(),
            settings: RedriveSettings::default(),
            sends: false,
            on_not_sent: Box::new(|_, _| {}),
        }
    }
}

impl RedriveJob {
    /// Sets the choice of letters, and the limits. Default: [`RedriveSettings::default`].
    pub fn settings(mut self, settings: RedriveSettings) -> Self {
        self.settings = settings;
        self
    }

    /// Sends the records. By default, the job is a dry run.
    pub fn send(mut self) -> Self {
        self.sends = true;
        self
    }

    /// Calls `handler` with the name of each letter that fails a check, or that a dry run would send.
    pub fn on_not_sent(mut self, handler: impl FnMut(&str, NotSent<'_>) + Send + 'static) -> Self {
        self.on_not_sent = Box::new(handler);
        self
    }

    async fn run(self) -> Result<RedriveReport, Fault> {
        let connection = &self.connection;
        let kafka = connection.place().kafka_to("redrive dead letters")?;
        let resolver = connection.resolver().await?;
        let topic = connection.topic_name().to_owned();
        let dead_letters = connection.dead_letter_topic_name();
        let facts = blocking({
            let kafka = kafka.clone();
            let topic = topic.clone();
            move || facts_of_existing(&kafka, &topic)
        })
        .await?;

        // If the limit is unknown, the broker decides.
        let max_bytes = facts.max_message_bytes.unwrap_or(kafka.receive_bytes());
        let open_writer = |topic: &str| {
            if self.sends {
                KafkaWriter::open(kafka, topic, max_bytes).map(|sink| Some(Arc::new(sink) as _))
            } else {
                Ok(None)
            }
        };

        let outdated = match outdated_events(connection).await {
            // A redrive needs no permission to read the topic.
            Err(fault) if fault.kind != FaultKind::Unavailable => {
                tracing::warn!(
                    cause = fault.one_line(),
                    "cannot find the outdated dead letters"
                );
                HashSet::new()
            }
            outdated => outdated?,
        };
        let redrive = Redrive {
            outdated,
            resolver,
            sink: open_writer(&topic)?,
            receipts: open_writer(&dead_letters)?,
            topic,
            settings: self.settings,
            clock: Arc::new(SystemClock),
        };
        redrive
            .run(
                || {
                    connection
                        .place()
                        .read(&dead_letters, |_| ControlFlow::Continue(true))
                },
                self.on_not_sent,
            )
            .await
    }
}

impl IntoFuture for RedriveJob {
    type Output = Result<RedriveReport, Fault>;
    type IntoFuture = JobFuture<RedriveReport>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// Returns the feature id and the event id of each event whose letters nobody needs: a complete state has another
/// change of its feature, and all their consumers need only the latest one.
async fn outdated_events(connection: &Connection) -> Result<HashSet<(String, String)>, Fault> {
    let mut may_skip = BTreeMap::new();
    let dead_letters = connection.dead_letter_topic_name();
    let mut records = connection
        .place()
        .read(&dead_letters, |_| ControlFlow::Continue(true));
    while let Some(record) = records.recv().await {
        if let Some(letter) = Letter::read(record?)
            && letter.topic == connection.topic_name()
            && let Some(Ok(envelope)) = letter.record().value.as_deref().map(Envelope::decode)
        {
            *may_skip
                .entry((envelope.feature_id, envelope.event_id))
                .or_insert(true) &= letter.needs_only_latest;
        }
    }
    may_skip.retain(|_, may_skip| *may_skip);
    if may_skip.is_empty() {
        return Ok(HashSet::new());
    }

    // After the letters, so that the state has the event of each of them.
    let state = CurrentState::find(connection, &connection.readable_store().await?).await?;
    if !state.is_kept() {
        return Ok(HashSet::new());
    }
    let events = may_skip.into_keys().collect();
    outdated_among(events, state, &StateProgress::default()).await
}
