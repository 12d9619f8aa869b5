//! Another Kafka topic as the sink of a consumer.

use geoclaim_common::{
    Fault, Setting,
    kafka::{DEFAULT_MESSAGE_BYTES, facts_of_existing},
};
use geoclaim_consumer::sink::{
    Features, LineForm,
    kafka::{Emit, OutputTopic, TopicSink},
};

use super::{SinkContext, url::wrong};
use crate::{
    Notice,
    base::worker::{StateProgress, Worker},
    state::CurrentState,
    topics::{TopicRetention, WantedTopic, blocking},
};

/// Additional record size of a new topic, for the ledger header of the sink.
const LEDGER_HEADER_BYTES: usize = 4 << 10;

/// Options of a sink that writes to another Kafka topic.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OutputOptions {
    /// Format of the records. Default: envelopes.
    pub emit: Emit,
    /// Transactional id. Each member of the group needs its own, and must keep it after a restart.
    /// Default: `geoclaim.GROUP.TOPIC`.
    pub transactional_id: Option<String>,
    /// Whether a missing topic is created, with the partitions and the retention of the input.
    /// Default: `false`.
    pub create_topic: bool,
    /// Number of partitions of each topic that a router creates. Default: as many as the input has,
    /// or one if there are more than ten areas.
    pub regional_partitions: Option<std::num::NonZeroU16>,
}

impl OutputOptions {
    /// Opens the sink. Creates the topic if the options say so.
    pub(super) async fn open(
        &self,
        name: &str,
        form: LineForm,
        context: SinkContext<'_>,
    ) -> Result<TopicSink, Fault> {
        if self.regional_partitions.is_some() {
            return Err(wrong(message!(
                "cannot set the regional partitions of topic {name}: only a router has regional topics; hint: put {{area}} into the name, or leave the number out"
            )).about(Setting::RegionalPartitions));
        }
        let (input, group) = context.input.ok_or_else(|| {
            wrong(message!(
                "cannot write to topic {name}: this sink needs a consumer that reads Kafka; hint: use another sink, or connect to brokers"
            ))
            .about(Setting::Brokers)
        })?;

        let kafka = input.kafka().clone();
        let input = input.input();
        let id = self
            .transactional_id
            .clone()
            .unwrap_or_else(|| format!("geoclaim.{group}.{name}"));
        let Self {
            emit, create_topic, ..
        } = *self;
        let output = context
            .connection
            .map(|connection| connection.clone().topic(name));
        let name = name.to_owned();
        let consumer = context.consumer.to_owned();
        let notices = context.notices.clone();

        let sink = blocking(move || {
            let input_facts = facts_of_existing(&kafka, &input.topic)?;
            let wanted_topic = WantedTopic {
                name: &name,
                source: Some((&input.topic, &input_facts)),
                // A very high limit can be the highest that the brokers allow.
                record_bytes: input_facts.max_message_bytes.map(|bytes| {
                    bytes.max(bytes.min(kafka.receive_bytes()) + LEDGER_HEADER_BYTES)
                }),
                retention: TopicRetention::Like(&input.topic),
            };
            let facts = wanted_topic.ensure(&kafka, || {
                if !create_topic {
                    let detail = message!(
                        "cannot write to topic {name}: it does not exist at {}; hint: check its name, or let the consumer create it",
                        kafka.brokers
                    );
                    return Err(Fault::configuration(detail).about(Setting::CreateTopic));
                }
                notices.give(Notice::CreatingTopic {
                    topic: name.clone(),
                    partitions: input_facts.partitions,
                });
                Ok(input_facts.partitions)
            })?;

            let output = OutputTopic {
                topic: name,
                partitions: facts.partitions,
                message_bytes: facts.max_message_bytes.unwrap_or(DEFAULT_MESSAGE_BYTES),
                emit,
            };
            let sink = TopicSink::open(&kafka, &output, input, &consumer, &id)?.form(form);
            Ok(match facts.max_message_bytes {
                Some(_) => sink,
                None => sink.with_guessed_limit(&output.topic),
            })
        })
        .await?;

        let Some(output) = output else {
            return Ok(sink);
        };
        let store = output.readable_store().await?;
        let mut state = CurrentState::find(&output, &store).await?;
        if emit == Emit::Envelope && !CurrentState::has_lifecycle(&output).await {
            // The consumer may lack the permission to write to the store.
            match state.clone().begin().await {
                Ok(new_state) => state = new_state,
                Err(fault) => context.notices.give(Notice::NoSnapshot {
                    cause: fault.one_line(),
                }),
            }
        }

        // The sink learns its features from the log. After a trim, only a complete state has them
        // all.
        if !state.span.is_trimmed() {
            return Ok(sink);
        }
        if !state.is_complete() {
            context.notices.give(Notice::ForgetfulOutput);
            return Ok(sink);
        }
        let progress = StateProgress::default().in_spool(&context.spool);
        Ok(sink.holding(state.read(&progress, features_of).await?))
    }
}

/// Returns the features of a snapshot. The sink itself reads the records after it.
fn features_of(state: CurrentState, worker: &Worker) -> Result<Features, Fault> {
    let mut features = Features::default();
    state.each_id(worker, |id| features.add(id))?;
    Ok(features)
}
