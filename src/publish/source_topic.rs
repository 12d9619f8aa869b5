//! A Kafka topic of another system as the input of a publisher.

use geoclaim_common::{
    Fault, Message, Setting,
    kafka::{DEFAULT_MESSAGE_BYTES, KafkaTopic, TransactionalWriter, readable_partitions},
};
use geoclaim_producer::{
    EventOrder, IdRule, PublishReport, Publisher, publish::from_topic::FeatureTopic,
};
use geoclaim_shard::{
    Connection,
    plumbing::{NoticeList, wait_for_transactions},
};

use super::{JobInput, PublishJob, topic::OpenTopic};
use crate::topics::blocking;

/// What a local directory cannot do.
const ACTION: &str = "publish the features of a topic";

/// Topic with features to publish: GeoJSON, CloudEvents, Debezium change events, WIS2 notifications,
/// or claim checks of other libraries. It is in the cluster of the connection.
#[derive(Clone, Debug)]
#[must_use]
pub struct SourceTopic {
    name: String,
    group: Option<String>,
    transactional_id: Option<String>,
    until_end: bool,
    allowed_urls: Vec<String>,
    id_prefix: String,
    geometry_columns: Vec<String>,
    ignores_crs: bool,
}

/// Source topic, and the writer that commits its offsets.
pub(super) struct OpenSourceTopic {
    input: FeatureTopic,
    output: TransactionalWriter,
    /// Whether the topic is read until its end.
    until_end: bool,
}

impl OpenSourceTopic {
    /// Publishes the records. A job that ends with the topic first waits for open transactions, and
    /// fails at its end if they have stayed open.
    pub(super) async fn publish(
        self,
        publisher: Publisher,
        notices: &NoticeList,
        shutdown: impl Future<Output = ()> + Clone,
    ) -> Result<PublishReport, Fault> {
        let topic = &self.input.topic;
        let open_transactions = tokio::select! {
            open = wait_for_transactions(topic.kafka(), topic.name(), notices), if self.until_end => open?,
            () = shutdown.clone(), if self.until_end => None,
            else => None,
        };
        let report = publisher
            .run_topic(self.input, self.output, shutdown)
            .await?;
        open_transactions.map_or(Ok(report), Err)
    }
}

impl PublishJob {
    pub(crate) fn of_topic(connection: &Connection, source: SourceTopic) -> Self {
        Self::new(connection, JobInput::Topic(source))
    }
}

impl SourceTopic {
    /// Names the topic.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            group: None,
            transactional_id: None,
            until_end: false,
            allowed_urls: Vec::new(),
            id_prefix: String::new(),
            geometry_columns: Vec::new(),
            ignores_crs: false,
        }
    }

    /// Sets the consumer group that reads the topic. Default: `geoclaim-publish.TARGET`, with the
    /// topic of the connection.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.group = Some(group.into());
        self
    }

    /// Sets the transactional id. Each publisher of a group needs its own, and must keep it after a
    /// restart. Default: `GROUP:SOURCE`.
    pub fn transactional_id(mut self, id: impl Into<String>) -> Self {
        self.transactional_id = Some(id.into());
        self
    }

    /// Stops at the end of the topic. By default, the publisher waits for more records.
    pub fn until_end(mut self) -> Self {
        self.until_end = true;
        self
    }

    /// Sets the folders from which features may be fetched, such as `s3://bucket/`. Default: none.
    pub fn allowed_urls(mut self, urls: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.allowed_urls = urls.into_iter().map(Into::into).collect();
        self
    }

    /// Sets a text that is put before the id of each feature, so that several tables can share a
    /// topic. `{table}` in it stands for the table of a Debezium change event. Default: none.
    pub fn id_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.id_prefix = prefix.into();
        self
    }

    /// Sets the column with the geometry of a Debezium change event. A row without that column is
    /// skipped. Default: the first geometry column.
    pub fn geometry_column(self, name: impl Into<String>) -> Self {
        self.geometry_columns([name])
    }

    /// Does the same for one column, which can also have GeoJSON, WKT or hexadecimal WKB, or for the two
    /// with the longitude and the latitude.
    pub fn geometry_columns(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.geometry_columns = names.into_iter().map(Into::into).collect();
        self
    }

    /// Ignores the SRID or the `crs` of each record, because it is wrong. The coordinates are then in
    /// the system of the settings.
    pub fn ignoring_crs(mut self) -> Self {
        self.ignores_crs = true;
        self
    }

    /// Checks that the settings of a job fit a source topic.
    pub(super) fn check(&self, job: &PublishJob) -> Result<(), Fault> {
        job.connection.place().kafka_to(ACTION)?;
        let cannot = |why: Message| {
            Fault::configuration(message!("cannot publish from topic {}{why}", self.name))
        };
        if self.name == job.connection.topic_name() {
            return Err(
                cannot(message!(" to itself; hint: choose another target")).about(Setting::Topic)
            );
        }

        if let [x, y, others @ ..] = &self.geometry_columns[..]
            && (x == y || !others.is_empty())
        {
            let why = message!(
                ": a geometry has one column, or two; hint: name that with WKT, or longitude and latitude"
            );
            return Err(cannot(why).about(Setting::GeometryColumns));
        }

        let id_rule = &job.settings.id_rule;
        if *id_rule == IdRule::Index {
            let why = message!(
                " with the index as the id: the first feature of each record would have the id 0; hint: take the id from a property, or from the content"
            );
            return Err(cannot(why).about(Setting::IdRule));
        }
        if let IdRule::Properties(_) = id_rule {
            let why = message!(
                " with several id columns: a tombstone has only the key of its record; hint: take the id from that key, or from one property"
            );
            return Err(cannot(why).about(Setting::IdRule));
        }

        if job.order != EventOrder::Input {
            let why = message!(
                " in the order of each feature: an envelope is committed with the offset of its record, so it cannot pass another one; hint: keep the order of the input"
            );
            return Err(cannot(why));
        }
        if job.is_dry_run {
            let why = message!(
                " as a dry run: a topic is a feed, which is not compared with the state; hint: publish files instead"
            );
            return Err(cannot(why));
        }
        if job.deletes_missing {
            let why = message!(
                " and delete missing features: a topic has only changes; hint: publish files instead"
            );
            return Err(cannot(why).about(Setting::DeleteMissing));
        }
        Ok(())
    }

    /// Opens the writer of the `target`.
    pub(super) async fn open(self, target: &OpenTopic) -> Result<OpenSourceTopic, Fault> {
        let connection = &target.connection;
        let record_bytes = target.writer.topic().max_record_bytes;
        let kafka = connection.place().kafka_to(ACTION)?.clone();
        let target = connection.topic_name().to_owned();
        // A source topic can feed several topics, each with its own group.
        let group = self
            .group
            .unwrap_or_else(|| format!("geoclaim-publish.{target}"));
        let id = self
            .transactional_id
            .unwrap_or_else(|| format!("{group}:{}", self.name));
        let mut topic = KafkaTopic::new(kafka.clone(), &self.name).group(group);
        if self.until_end {
            topic = topic.until_end();
        }

        let membership = topic.input();
        let output = blocking(move || {
            // This fails early if the source topic is missing, or a partition has no leader.
            readable_partitions(&kafka, &membership.topic)?;
            let bytes = record_bytes.unwrap_or(DEFAULT_MESSAGE_BYTES);
            TransactionalWriter::open(&kafka, &target, bytes, &id, membership)
        })
        .await?;

        let input = FeatureTopic {
            topic,
            allowed_urls: self.allowed_urls,
            id_prefix: self.id_prefix,
            geometry_columns: self.geometry_columns,
            ignores_crs: self.ignores_crs,
        };
        Ok(OpenSourceTopic {
            input,
            output,
            until_end: self.until_end,
        })
    }
}
