//! Topics at Kafka brokers or in a local directory, behind one type.

#[cfg(feature = "kafka")]
mod creation;
#[cfg(feature = "gpkg")]
mod local;
pub(crate) mod log;
pub(crate) mod partitioning;
#[cfg(feature = "kafka")]
pub(crate) mod transactions;

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use geoclaim_common::{
    Fault,
    stream::{EnvelopeWriter, GroupPosition, GroupProgress, StoredRecord, TailStart},
};
#[cfg(feature = "kafka")]
use geoclaim_common::{
    Setting,
    kafka::{self, GroupReader, KafkaSettings, KafkaTopic},
};
use tokio::sync::mpsc;

#[cfg(feature = "kafka")]
pub(crate) use creation::{TopicRetention, WantedTopic, unfit_settings};
#[cfg(feature = "gpkg")]
pub use local::LocalDirectory;
pub(crate) use log::{LastRecords, LogSpan};
#[cfg(feature = "kafka")]
pub(crate) use transactions::wait_for_transactions;

/// Function that reads the position of a group in each partition. It blocks.
pub type ReadPositions = Arc<dyn Fn() -> Result<BTreeMap<i32, GroupPosition>, Fault> + Send + Sync>;

/// Where the topics are: at brokers, or in a directory.
///
/// Its methods return an error if the topic does not exist or cannot be reached.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum TopicPlace {
    /// Kafka brokers.
    #[cfg(feature = "kafka")]
    Kafka(KafkaSettings),
    /// A directory on this machine.
    #[cfg(feature = "gpkg")]
    Local(LocalDirectory),
    /// There are no topics: a dataset lives in its store alone.
    Nowhere,
}

impl TopicPlace {
    /// Returns whether the topics are in a directory on this machine.
    pub fn is_local(&self) -> bool {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka(_) => false,
            #[cfg(feature = "gpkg")]
            Self::Local(_) => true,
            Self::Nowhere => false,
        }
    }

    #[doc(hidden)]
    pub fn is_nowhere(&self) -> bool {
        matches!(self, Self::Nowhere)
    }

    /// Returns the directory; `None` for Kafka.
    #[cfg(feature = "gpkg")]
    #[doc(hidden)]
    pub fn directory(&self) -> Option<&LocalDirectory> {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka(_) => None,
            Self::Local(directory) => Some(directory),
            Self::Nowhere => None,
        }
    }

    /// Returns the settings of the brokers; `None` for a directory.
    #[cfg(feature = "kafka")]
    pub fn kafka(&self) -> Option<&KafkaSettings> {
        match self {
            Self::Kafka(kafka) => Some(kafka),
            #[cfg(feature = "gpkg")]
            Self::Local(_) => None,
            Self::Nowhere => None,
        }
    }

    /// Returns the settings of the brokers, for an action that a directory does not support.
    #[cfg(feature = "kafka")]
    #[doc(hidden)]
    pub fn kafka_to(&self, action: &str) -> Result<&KafkaSettings, Fault> {
        let kafka = self.kafka().ok_or_else(|| {
            if self.is_nowhere() {
                return no_topic();
            }
            let detail = format!(
                "cannot {action} with a local directory: it needs Kafka; hint: connect to brokers"
            );
            Fault::configuration(detail).about(Setting::Brokers)
        })?;
        kafka.validate()?;
        Ok(kafka)
    }

    /// Checks the settings, without a request.
    #[doc(hidden)]
    pub fn validate(&self) -> Result<(), Fault> {
        #[cfg(feature = "kafka")]
        self.kafka().map(KafkaSettings::validate).transpose()?;
        Ok(())
    }

    /// Returns whether a topic exists.
    #[doc(hidden)]
    pub async fn has_topic(&self, topic: &str) -> Result<bool, Fault> {
        let topics = self.clone();
        let topic = topic.to_owned();
        blocking(move || match topics {
            Self::Nowhere => Err(no_topic()),
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => Ok(kafka::topic_facts(&kafka, &topic)?.is_some()),
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => directory
                .file(&topic)?
                .try_exists()
                .map_err(|error| directory.fault("read", &error)),
        })
        .await
    }

    /// Opens a writer for a topic. A missing Kafka topic is created if `new_partitions` is given,
    /// and a missing local topic always.
    pub async fn writer(
        &self,
        topic: &str,
        new_partitions: Option<usize>,
    ) -> Result<Arc<dyn EnvelopeWriter>, Fault> {
        self.writer_of_new(topic, new_partitions, false).await
    }

    /// Opens a writer as [`TopicPlace::writer`] does. With `is_kept_forever`, the broker deletes no
    /// record of a topic that this call creates.
    #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
    #[doc(hidden)]
    pub async fn writer_of_new(
        &self,
        topic: &str,
        new_partitions: Option<usize>,
        is_kept_forever: bool,
    ) -> Result<Arc<dyn EnvelopeWriter>, Fault> {
        let topics = self.clone();
        let topic = topic.to_owned();
        blocking(move || match topics {
            Self::Nowhere => Err(no_topic()),
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => Ok(Arc::new(directory.create(&topic)?.writer()?) as _),
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => {
                let wanted = WantedTopic {
                    name: &topic,
                    source: None,
                    record_bytes: None,
                    retention: if is_kept_forever {
                        TopicRetention::Forever
                    } else {
                        TopicRetention::BrokerDefault
                    },
                };

                let facts = wanted.ensure(&kafka, || {
                    new_partitions.ok_or_else(|| missing_topic(&kafka, &topic))
                })?;
                Ok(Arc::new(KafkaTopic::new(kafka, topic).writer_with(&facts)?) as _)
            }
        })
        .await
    }

    /// Reads a topic to its end on another thread, and returns the records for which `wants`
    /// continues with `true`. Stops early when `wants` breaks, or when the receiver is dropped.
    pub fn read(
        &self,
        topic: &str,
        mut wants: impl FnMut(&StoredRecord) -> ControlFlow<(), bool> + Send + 'static,
    ) -> mpsc::Receiver<Result<StoredRecord, Fault>> {
        let topics = self.clone();
        let topic = topic.to_owned();
        let (sender, receiver) = mpsc::channel(64);

        tokio::task::spawn_blocking(move || {
            let visit = |record| {
                if wants(&record)? && sender.blocking_send(Ok(record)).is_err() {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            };

            let result = match topics {
                Self::Nowhere => Err(no_topic()),
                #[cfg(feature = "kafka")]
                Self::Kafka(kafka) => kafka::read_topic(&kafka, &topic, visit),
                #[cfg(feature = "gpkg")]
                Self::Local(directory) => {
                    directory.open(&topic).and_then(|topic| topic.read(visit))
                }
            };
            if let Err(fault) = result {
                let _ = sender.blocking_send(Err(fault));
            }
        });
        receiver
    }

    /// Passes the latest records of a topic to `visit`, then each new one, until `visit` breaks.
    /// While there is no record, `visit` receives `None`. Blocks.
    pub fn tail(
        &self,
        topic: &str,
        start: TailStart,
        visit: impl FnMut(Option<StoredRecord>) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        match self {
            Self::Nowhere => Err(no_topic()),
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => kafka::tail_topic(kafka, topic, start, visit),
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => directory.open(topic)?.tail(start, visit),
        }
    }

    /// Returns a single record of a topic; `None` if the topic does not have it. Blocks.
    #[cfg_attr(not(feature = "kafka"), allow(unused_variables))]
    pub fn record(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Option<StoredRecord>, Fault> {
        match self {
            Self::Nowhere => Err(no_topic()),
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => kafka::read_record(kafka, topic, partition, offset),
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => directory.open(topic)?.record(offset),
        }
    }

    /// Returns a function that reads the position of a group in each partition of a topic. Both
    /// block.
    pub fn positions(&self, topic: &str, group: &str) -> Result<ReadPositions, Fault> {
        match self {
            Self::Nowhere => Err(no_topic()),
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => {
                let reader = GroupReader::open(kafka, topic, group)?;
                Ok(Arc::new(move || reader.positions()))
            }
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => {
                let topic = directory.open(topic)?;
                let group = group.to_owned();
                Ok(Arc::new(move || topic.positions(&group)))
            }
        }
    }

    /// Returns how much of a topic a group has read.
    pub async fn progress(&self, topic: &str, group: &str) -> Result<GroupProgress, Fault> {
        let topics = self.clone();
        let topic = topic.to_owned();
        let group = group.to_owned();
        let positions = blocking(move || topics.positions(&topic, &group)?()).await?;
        Ok(GroupProgress::of(positions.values()))
    }
}

/// Returns the error for a job that needs a topic, on a connection that has only a store.
pub(crate) fn no_topic() -> Fault {
    let detail = "cannot use the topic: the connection has only a store; hint: connect to brokers or to a local directory, or use push and pull";
    Fault::configuration(detail).about(geoclaim_common::Setting::Brokers)
}

/// Returns the error for a topic that the publisher may not create.
#[cfg(feature = "kafka")]
fn missing_topic(kafka: &KafkaSettings, topic: &str) -> Fault {
    Fault::configuration(format!(
        "cannot publish: topic {topic} does not exist at {}; hint: create it, or let the publisher create it",
        kafka.brokers
    ))
    .about(Setting::CreateTopic)
}

/// Returns the default topic for the dead letters of `topic`.
pub fn default_dead_letters(topic: &str) -> String {
    format!("{topic}.dead-letters")
}

/// Runs `ask`, which blocks, on another thread.
///
/// # Errors
/// Returns the error of `ask`, or an error if it panics.
pub async fn blocking<T: Send + 'static>(
    ask: impl FnOnce() -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    geoclaim_common::task::blocking(ask).await
}
