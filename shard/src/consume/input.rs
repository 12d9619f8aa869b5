//! Topics of a consumer: that of the envelopes, and that for dead letters.

use std::sync::Arc;

#[cfg(feature = "kafka")]
use geoclaim_common::kafka::{self, KafkaSettings, KafkaTopic, KafkaWriter};
use geoclaim_common::{
    Fault,
    stream::{EnvelopeWriter, IntoSource, PolledSource, Prefilter, SourceSettings},
};

use super::{ConsumeJob, gap_keeper::GapKeeper};
use crate::{
    notice::NoticeList,
    order::{OrderedRun, Resumption},
    topics::{TopicPlace, blocking},
};

/// Topic of either kind, which a consumer can start to read, also several times.
#[derive(Clone)]
pub(super) struct AnyTopic(Arc<OpenSource>);

type OpenSource = dyn Fn(Arc<dyn Prefilter>) -> Result<PolledSource, Fault> + Send + Sync;

impl AnyTopic {
    fn new(topic: impl IntoSource<Source = PolledSource> + Clone + Send + Sync + 'static) -> Self {
        Self(Arc::new(move |prefilter| {
            topic.clone().into_source(prefilter)
        }))
    }

    /// Returns the topic, which tells a run of its gaps, and an ordered one also of its partitions.
    pub(super) fn watched_by(
        &self,
        order: Option<Arc<OrderedRun>>,
        gaps: Option<Arc<Resumption>>,
    ) -> Self {
        let open = Arc::clone(&self.0);
        Self(Arc::new(move |prefilter| match (&order, gaps.clone()) {
            (Some(order), gaps) => open(order.watching(prefilter, gaps)),
            (None, Some(resumption)) => open(Arc::new(GapKeeper {
                prefilter,
                resumption,
            })),
            (None, None) => open(prefilter),
        }))
    }
}

impl IntoSource for AnyTopic {
    type Source = PolledSource;

    fn into_source(self, prefilter: Arc<dyn Prefilter>) -> Result<PolledSource, Fault> {
        self.0(prefilter)
    }
}

/// Function that moves the group to the start of the topic.
pub(super) type Rewind = Box<dyn Fn() -> Result<(), Fault> + Send + Sync>;

/// Opened topics of a consumer.
pub(super) struct ConsumerInput {
    pub(super) source: AnyTopic,
    pub(super) dead_letters: Arc<dyn EnvelopeWriter>,
    /// Whether the retention of the ledger fits the topics, if they are plain.
    pub(super) ledger_check: Result<(), Fault>,
    /// Only a local topic can be read again at once, because its group has a single member.
    pub(super) rewind: Option<Rewind>,
    /// Id of a local topic.
    pub(super) topic_id: Option<String>,
    /// Id of the Kafka cluster.
    pub(super) cluster: Option<String>,
    /// The Kafka topic, with the group membership of the consumer.
    #[cfg(feature = "kafka")]
    pub(super) kafka: Option<KafkaTopic>,
}

impl ConsumerInput {
    /// Opens both topics. Creates the topic for dead letters if it does not exist.
    #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
    pub(super) async fn open(
        job: &ConsumeJob,
        source: SourceSettings,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        match job.connection.place() {
            TopicPlace::Nowhere => Err(crate::topics::no_topic()),
            #[cfg(feature = "kafka")]
            TopicPlace::Kafka(kafka) => Self::of_kafka(job, kafka, source, notices).await,
            #[cfg(feature = "gpkg")]
            TopicPlace::Local(directory) => {
                Self::of_directory(job, directory.clone(), source).await
            }
            #[cfg(all(test, feature = "kafka"))]
            TopicPlace::Simulated(client) => Ok(Self {
                source: AnyTopic::new(client.clone()),
                dead_letters: Arc::new(client.dead_letters()),
                ledger_check: Ok(()),
                rewind: None,
                topic_id: None,
                cluster: None,
                kafka: None,
            }),
        }
    }

    #[cfg(feature = "kafka")]
    async fn of_kafka(
        job: &ConsumeJob,
        kafka: &KafkaSettings,
        source: SourceSettings,
        notices: &NoticeList,
    ) -> Result<Self, Fault> {
        let topic = job.connection.topic_name();
        let letters = job.connection.dead_letter_topic_name();
        let topics =
            super::kafka_topics::KafkaTopics::open(kafka, topic, &letters, notices.clone()).await?;

        // This error counts only if the topic keeps no state, which the caller finds out later.
        let ledger_check = topics
            .check_ledger(kafka, job.settings.ledger_retention)
            .await;

        // A replay has a new group, so committing offsets for that group sets where it starts.
        if let Some(from) = job.replay.clone() {
            let kafka = kafka.clone();
            let topic = topic.to_owned();
            let group = source.group.clone();
            blocking(move || kafka::begin_at(&kafka, &topic, &group, &from)).await?;
        }

        let dead_letters = KafkaWriter::open_compressing(kafka, &letters, topics.letter_bytes)?;
        let topic = KafkaTopic::new(kafka.clone(), topic).source_settings(source);
        Ok(Self {
            ledger_check,
            dead_letters: Arc::new(dead_letters),
            rewind: None,
            topic_id: None,
            cluster: topics.cluster(),
            kafka: Some(topic.clone()),
            source: AnyTopic::new(topic),
        })
    }

    /// Asks the broker for each record at once. By default, it collects them, because most writes are for
    /// other regions. Each write to a regional topic is for this one.
    #[cfg(feature = "kafka")]
    pub(super) fn fetch_at_once(&mut self, source: SourceSettings) {
        if let Some(topic) = &mut self.kafka {
            let kafka = with_default(topic.kafka(), "fetch.min.bytes", "1");
            *topic = KafkaTopic::new(kafka, topic.name()).source_settings(source);
            self.source = AnyTopic::new(topic.clone());
        }
    }

    #[cfg(feature = "gpkg")]
    async fn of_directory(
        job: &ConsumeJob,
        directory: crate::topics::LocalDirectory,
        source: SourceSettings,
    ) -> Result<Self, Fault> {
        let ledger_check = if job.settings.ledger_retention.is_some() {
            let detail = message!(
                "cannot delete events from the ledger with a local directory: the topic keeps all events, so the ledger must, too; hint: set no retention"
            );
            Err(Fault::configuration(detail).about(crate::Setting::LedgerRetention))
        } else {
            Ok(())
        };

        let topic = job.connection.topic_name().to_owned();
        let letters = job.connection.dead_letter_topic_name();
        // A replay joins no group. The ordered run moves it to the offsets of the job.
        let without_group = job
            .uncommitted
            .is_some()
            .then_some(geoclaim_common::stream::ReplayFrom::Start);
        let replay = job.replay.clone().or(without_group);

        blocking(move || {
            let topic = directory.open(&topic)?;
            let id = topic.id()?;
            let topic = topic.source_settings(source);
            let topic = match replay {
                Some(from) => topic.replay(from),
                // A second consumer of the group must not touch the sink.
                None => topic.check_group().map(|()| topic)?,
            };

            let topic_to_rewind = topic.clone();
            Ok(Self {
                ledger_check,
                dead_letters: Arc::new(directory.create(&letters)?.writer()?),
                rewind: Some(Box::new(move || topic_to_rewind.rewind())),
                topic_id: Some(id),
                cluster: None,
                #[cfg(feature = "kafka")]
                kafka: None,
                source: AnyTopic::new(topic),
            })
        })
        .await
    }
}

/// Returns the settings with a value for a property, unless the caller has set that.
#[cfg(feature = "kafka")]
pub(super) fn with_default(kafka: &KafkaSettings, name: &str, value: &str) -> KafkaSettings {
    let mut settings = kafka.clone();
    if kafka.properties.get(name).is_none() {
        settings.properties.set(name, value);
    }
    settings
}
