//! Topics at Kafka brokers or in a local directory, behind one type.

#[cfg(feature = "kafka")]
mod brokers;
#[cfg(feature = "kafka")]
mod creation;
pub(crate) mod host;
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
use geoclaim_common::{Setting, kafka::KafkaSettings};
use tokio::sync::mpsc;

#[cfg(feature = "kafka")]
pub(crate) use creation::{TopicRetention, WantedTopic, unfit_settings};
use host::TopicHost;
#[cfg(feature = "gpkg")]
pub use local::LocalDirectory;
pub(crate) use log::{LastRecords, LogSpan};
#[cfg(feature = "kafka")]
pub(crate) use transactions::wait_for_transactions;

pub use geoclaim_common::task::blocking;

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
    /// A broker in memory, for the simulation of handlers.
    #[cfg(all(test, feature = "kafka"))]
    #[allow(private_interfaces)]
    Simulated(crate::tests::BrokerClient),
}

impl TopicPlace {
    pub(crate) fn host(&self) -> Result<&dyn TopicHost, Fault> {
        match self {
            #[cfg(feature = "kafka")]
            Self::Kafka(kafka) => Ok(kafka),
            #[cfg(feature = "gpkg")]
            Self::Local(directory) => Ok(directory),
            Self::Nowhere => Err(no_topic()),
            #[cfg(all(test, feature = "kafka"))]
            Self::Simulated(client) => Ok(client),
        }
    }

    /// Returns whether the topics are in a directory on this machine.
    pub fn is_local(&self) -> bool {
        #[cfg(feature = "gpkg")]
        return self.directory().is_some();
        #[cfg(not(feature = "gpkg"))]
        false
    }

    #[doc(hidden)]
    pub fn is_nowhere(&self) -> bool {
        matches!(self, Self::Nowhere)
    }

    /// Returns the directory; `None` for Kafka.
    #[cfg(feature = "gpkg")]
    pub fn directory(&self) -> Option<&LocalDirectory> {
        let Self::Local(directory) = self else {
            return None;
        };
        Some(directory)
    }

    /// Returns the settings of the brokers; `None` for a directory.
    #[cfg(feature = "kafka")]
    pub fn kafka(&self) -> Option<&KafkaSettings> {
        let Self::Kafka(kafka) = self else {
            return None;
        };
        Some(kafka)
    }

    /// Returns the settings of the brokers, for an action that a directory does not support.
    #[cfg(feature = "kafka")]
    #[doc(hidden)]
    pub fn kafka_to(&self, action: &str) -> Result<&KafkaSettings, Fault> {
        let kafka = self.kafka().ok_or_else(|| {
            if self.is_nowhere() {
                return no_topic();
            }
            let detail = message!(
                "cannot {action} with a local directory: it needs Kafka; hint: connect to brokers"
            );
            Fault::configuration(detail).about(Setting::Brokers)
        })?;
        kafka.validate()?;
        Ok(kafka)
    }

    /// Checks the settings, without a request.
    pub fn validate(&self) -> Result<(), Fault> {
        #[cfg(feature = "kafka")]
        self.kafka().map(KafkaSettings::validate).transpose()?;
        Ok(())
    }

    /// Returns whether a topic exists.
    pub async fn has_topic(&self, topic: &str) -> Result<bool, Fault> {
        let topics = self.clone();
        let topic = topic.to_owned();
        blocking(move || topics.host()?.has_topic(&topic)).await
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
    #[doc(hidden)]
    pub async fn writer_of_new(
        &self,
        topic: &str,
        new_partitions: Option<usize>,
        is_kept_forever: bool,
    ) -> Result<Arc<dyn EnvelopeWriter>, Fault> {
        let topics = self.clone();
        let topic = topic.to_owned();
        blocking(move || {
            topics
                .host()?
                .open_writer(&topic, new_partitions, is_kept_forever)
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
            let mut visit = |record| {
                if wants(&record)? && sender.blocking_send(Ok(record)).is_err() {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            };

            let result = topics.host().and_then(|host| host.read(&topic, &mut visit));
            if let Err(fault) = result {
                // The send fails only if the receiver is dropped, and then nobody needs the error.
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
        mut visit: impl FnMut(Option<StoredRecord>) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        self.host()?.tail(topic, start, &mut visit)
    }

    /// Returns a single record of a topic; `None` if the topic does not have it. Blocks.
    pub fn record(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Option<StoredRecord>, Fault> {
        self.host()?.record(topic, partition, offset)
    }

    /// Returns a function that reads the position of a group in each partition of a topic. Both
    /// block.
    pub fn positions(&self, topic: &str, group: &str) -> Result<ReadPositions, Fault> {
        self.host()?.positions(topic, group)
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
    let detail = message!(
        "cannot use the topic: the connection has only a store; hint: connect to brokers or to a local directory"
    );
    Fault::configuration(detail).about(geoclaim_common::Setting::Brokers)
}

/// Returns the default topic for the dead letters of `topic`.
pub fn default_dead_letters(topic: &str) -> String {
    format!("{topic}.dead-letters")
}
