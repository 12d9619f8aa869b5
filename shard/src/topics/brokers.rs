//! Topics at Kafka brokers.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use geoclaim_common::{
    Fault, Setting, Timestamp,
    kafka::{self, GroupReader, KafkaSettings, KafkaTopic},
    stream::{EnvelopeWriter, StoredRecord, TailStart},
};

use super::{
    ReadPositions,
    creation::{TopicRetention, WantedTopic},
    host::TopicHost,
    log::LogSpan,
};

impl TopicHost for KafkaSettings {
    fn has_topic(&self, topic: &str) -> Result<bool, Fault> {
        Ok(kafka::topic_facts(self, topic)?.is_some())
    }

    fn open_writer(
        &self,
        topic: &str,
        new_partitions: Option<usize>,
        is_kept_forever: bool,
    ) -> Result<Arc<dyn EnvelopeWriter>, Fault> {
        let wanted = WantedTopic {
            name: topic,
            source: None,
            record_bytes: None,
            retention: if is_kept_forever {
                TopicRetention::Forever
            } else {
                TopicRetention::BrokerDefault
            },
        };

        let facts = wanted.ensure(self, || {
            new_partitions.ok_or_else(|| missing_topic(self, topic))
        })?;
        Ok(Arc::new(
            KafkaTopic::new(self.clone(), topic).writer_with(&facts)?,
        ))
    }

    fn read(
        &self,
        topic: &str,
        visit: &mut dyn FnMut(StoredRecord) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        kafka::read_topic(self, topic, visit)
    }

    fn tail(
        &self,
        topic: &str,
        start: TailStart,
        visit: &mut dyn FnMut(Option<StoredRecord>) -> ControlFlow<()>,
    ) -> Result<(), Fault> {
        kafka::tail_topic(self, topic, start, visit)
    }

    fn record(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Option<StoredRecord>, Fault> {
        kafka::read_record(self, topic, partition, offset)
    }

    fn positions(&self, topic: &str, group: &str) -> Result<ReadPositions, Fault> {
        let reader = GroupReader::open(self, topic, group)?;
        Ok(Arc::new(move || reader.positions()))
    }

    fn span(&self, topic: &str) -> Result<LogSpan, Fault> {
        kafka::topic_extent(self, topic).map(LogSpan::of_extent)
    }

    fn read_ranges(
        &self,
        topic: &str,
        ranges: &BTreeMap<i32, Range<i64>>,
        visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
    ) -> Result<bool, Fault> {
        kafka::read_ranges(self, topic, ranges, visit)
    }

    fn commit(&self, topic: &str, group: &str, offsets: &BTreeMap<i32, i64>) -> Result<(), Fault> {
        kafka::commit_offsets(self, topic, group, offsets)
    }

    fn earliest(&self, topic: &str) -> Result<Option<Timestamp>, Fault> {
        let partitions = kafka::bounds(self, topic)?.into_values();
        Ok(partitions.filter_map(|bounds| bounds.earliest).min())
    }
}

/// Returns the error for a topic that the publisher may not create.
fn missing_topic(kafka: &KafkaSettings, topic: &str) -> Fault {
    Fault::configuration(message!(
        "cannot publish: topic {topic} does not exist at {}; hint: create it, or let the publisher create it",
        kafka.brokers
    ))
    .about(Setting::CreateTopic)
}
