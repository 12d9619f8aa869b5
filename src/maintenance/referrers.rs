//! Everything that refers to the bodies of a store: topics and archives.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use geoclaim_common::{
    Fault, Setting,
    kafka::{KafkaSettings, TopicFacts, topic_facts},
    retention::{listed_name, remove_topic, states, topics},
    store::{Lifecycle, Store},
};
use geoclaim_shard::{
    Connection,
    plumbing::{RouteRecord, Snapshots, WriterFile, is_dataset},
};

use super::{kept::delete_folder, templates::expand};
use crate::{
    Notice,
    topics::{blocking, default_dead_letters},
};

/// Default topic of the load test.
const LOAD_TOPIC: &str = "geoclaim-load";

/// What refers to the bodies of a store, besides the topic of the connection, its dead letters, and the topics of its routers.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Referrers {
    /// Other topics with envelopes of the store. Their dead letters in `TOPIC.dead-letters` are
    /// read, too. A name with `{table}` stands for the topics of all tables. A sweep also reads the other topics
    /// that the store lists, but deletes nothing of them. Default: none.
    pub also_topics: Vec<String>,
    /// Files with envelopes that may be sent again, one JSON object per line. Default: none.
    pub archives: Vec<PathBuf>,
    /// Deleted topics that a sweep no longer requires, and whose snapshots it deletes. `TOPIC@CLUSTER`
    /// is a topic of another Kafka cluster. Default: none.
    pub forgotten_topics: Vec<String>,
    /// When the bucket deletes bodies automatically. Needed if the store does not report it, as S3
    /// does. Default: `None`.
    pub lifecycle: Option<Lifecycle>,
    /// Time for which a sweep leaves records in a topic, although snapshots have them. It deletes
    /// records only from a topic with a state and an unlimited retention. Default (`None`): 7 days.
    pub keep_events: Option<Duration>,
    /// Which releases of the topic's dataset stay. Other datasets of the store keep all of theirs, unless
    /// they are among the other topics, where a longer retention of their own wins. Default: those that the dataset
    /// remembers, or else those of 30 days.
    pub keep_releases: crate::KeepReleases,
    /// Whether `keep_releases` overrules what the dataset remembers even if it has its default value. Default: `false`.
    pub overrules_datasets: bool,
}

impl Referrers {
    /// Returns all topics that can refer to bodies, those of the connection first.
    pub(super) async fn topics(
        &self,
        connection: &Connection,
        kafka: &KafkaSettings,
        store: &Store,
    ) -> Result<Vec<String>, Fault> {
        let mut topics = own_topics(connection, kafka, store).await?;
        if connection.template()?.is_none() {
            let topic = connection.dead_letter_topic_name();
            // A dead-letter topic that the user has named counts without asking the brokers.
            if connection.names_dead_letters() || describe_topic(kafka, &topic).await?.is_some() {
                topics.push(topic);
            } else {
                connection.notice_handler()(&Notice::NoDeadLetterTopic { topic });
            }
        }

        let mut others = Vec::new();
        for topic in &self.also_topics {
            others.extend(expand(kafka, store, topic, &default_dead_letters(topic)).await?);
        }
        let sources = [&others[..], &topics].concat();
        others.extend(regional_topics(kafka, store, sources).await?);
        for topic in &others {
            let dead_letters = default_dead_letters(topic);
            topics.push(topic.clone());
            if describe_topic(kafka, &dead_letters).await?.is_some() {
                topics.push(dead_letters);
            }
        }
        topics.extend(implied_topics(kafka, store, &topics).await);

        let mut seen = BTreeSet::new();
        topics.retain(|topic| seen.insert(topic.clone()));
        Ok(topics)
    }

    /// Returns the other topics of this cluster that can refer to bodies, beside the `named` ones.
    pub(super) async fn unnamed_topics(
        connection: &Connection,
        kafka: &KafkaSettings,
        store: &Store,
        named: &[String],
    ) -> Result<Vec<String>, Fault> {
        let also_topics = existing_topics(connection, store, named).await?;
        if also_topics.is_empty() {
            return Ok(Vec::new());
        }
        let referrers = Self {
            also_topics,
            ..Self::default()
        };
        let connection = connection.clone().on_notice(|_| {});
        let mut topics = referrers.topics(&connection, kafka, store).await?;
        topics.retain(|topic| !named.contains(topic));
        Ok(topics)
    }

    /// Returns when the bucket deletes bodies: what the bucket reports or what the caller says,
    /// whichever is earlier.
    pub(super) async fn lifecycle(&self, connection: &Connection) -> Result<Lifecycle, Fault> {
        let reported = connection.lifecycle().await?;
        Ok(match (reported, self.lifecycle.clone()) {
            (reported, None) => reported,
            (Lifecycle::After(reported), Some(Lifecycle::After(configured))) => {
                Lifecycle::After(reported.min(configured))
            }
            (reported @ (Lifecycle::After(_) | Lifecycle::Wrong(_)), Some(_)) => reported,
            (_, Some(configured)) => configured,
        })
    }

    /// Removes the registration, the route, the writer and the snapshots of each of the forgotten topics from the store.
    /// Fails if such a topic still exists in this cluster.
    pub(super) async fn forget(
        &self,
        connection: &Connection,
        kafka: &KafkaSettings,
        store: &Store,
    ) -> Result<(), Fault> {
        if self.forgotten_topics.is_empty() {
            return Ok(());
        }

        let topic = &own_topics(connection, kafka, store).await?[0];
        let facts = describe_topic(kafka, topic).await?.ok_or_else(|| {
            Fault::configuration(message!("cannot forget topics: topic {topic} does not exist at {}; hint: name an existing one", kafka.brokers)).about(Setting::Topic)
        })?;
        let cluster = facts.cluster;
        let states = states(store).await?;

        for listed in &self.forgotten_topics {
            let (name, named_cluster) = match listed.split_once('@') {
                Some((name, named_cluster)) => (name, Some(named_cluster)),
                None => (&**listed, None),
            };
            let is_in_this_cluster = named_cluster.is_none() || named_cluster == cluster.as_deref();
            // A local topic has a name that Kafka does not allow.
            let is_kafka = !name.contains(':');
            let exists = is_kafka && describe_topic(kafka, name).await?.is_some();
            if is_in_this_cluster && exists {
                return Err(
                    Fault::configuration(message!("cannot forget topic {name}: it exists at {}, and its envelopes can refer to bodies; hint: let the sweep read it", kafka.brokers))
                        .about(Setting::AlsoTopics),
                );
            }

            // A topic of this cluster continues the state of one with its name in another cluster.
            let snapshots = Snapshots::of(store, name, None);
            if !exists && is_kafka {
                RouteRecord::remove(store, name).await?;
                WriterFile::new(store, name).remove().await?;
            }
            if !exists && states.contains(name) {
                delete_folder(connection, &snapshots, &snapshots.folder).await?;
            }
            remove_topic(store, listed).await?;
            if named_cluster.is_none() {
                remove_topic(store, &listed_name(name, cluster.as_deref())).await?;
            }
        }
        Ok(())
    }
}

/// Returns the topics that the store lists and the brokers have, except the `known` ones.
pub(super) async fn existing_topics(
    connection: &Connection,
    store: &Store,
    known: &[String],
) -> Result<Vec<String>, Fault> {
    let mut existing = BTreeSet::new();
    for listed in &topics(store).await? | &states(store).await? {
        // The store lists a topic by its name, or as `TOPIC@CLUSTER`. A local one has a colon.
        let name = listed.split('@').next().unwrap_or_default().to_owned();
        if !name.contains(':')
            && !known.contains(&name)
            && connection.place().has_topic(&name).await?
        {
            existing.insert(name);
        }
    }
    Ok(Vec::from_iter(existing))
}

/// Returns the topic of the connection, or those for which its template stands. Never returns none.
async fn own_topics(
    connection: &Connection,
    kafka: &KafkaSettings,
    store: &Store,
) -> Result<Vec<String>, Fault> {
    let topic = connection.topic_name();
    let topics = expand(kafka, store, topic, &connection.dead_letter_topic_name()).await?;
    match connection.template()? {
        Some(template) if topics.is_empty() => Err(template.without_tables()),
        _ => Ok(topics),
    }
}

/// Returns the existing topics that routers fill or have filled from the `sources`, also through further routers.
/// Also returns the dead letters that a deleted one has left.
async fn regional_topics(
    kafka: &KafkaSettings,
    store: &Store,
    mut sources: Vec<String>,
) -> Result<Vec<String>, Fault> {
    // After an error, a sweep refuses, because it does not read a registered topic.
    let mut routed = RouteRecord::all(store).await.unwrap_or_default();

    let mut regional = Vec::new();
    while let Some(source) = sources.pop() {
        let filled: Vec<_> = routed
            .extract_if(.., |(_, route)| route.source == source)
            .collect();
        for (name, _) in filled {
            // For an existing topic, the caller adds the dead letters itself.
            for candidate in [name.clone(), default_dead_letters(&name)] {
                if describe_topic(kafka, &candidate).await?.is_some() {
                    regional.push(candidate);
                    break;
                }
            }
            sources.push(name);
        }
    }
    Ok(regional)
}

/// Returns the registered topics that need not be named: those of load tests, and the default topics for
/// the dead letters of the `named` ones.
///
/// An error only leaves a topic out. A sweep then refuses, because it does not read a registered topic.
async fn implied_topics(kafka: &KafkaSettings, store: &Store, named: &[String]) -> Vec<String> {
    let mut implied = Vec::new();
    for listed in topics(store).await.unwrap_or_default() {
        // The store lists a topic by its name, or as `TOPIC@CLUSTER`.
        let name = listed.split('@').next().unwrap_or_default();
        let is_load_test = name
            .strip_prefix(LOAD_TOPIC)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '.']));
        let has_dead_letters = named
            .iter()
            .any(|topic| default_dead_letters(topic) == name);
        if (is_load_test || has_dead_letters)
            && named.iter().all(|topic| topic != name)
            // The sweep would apply its options to the releases of a dataset.
            && is_dataset(store, name).await == Ok(false)
            && let Ok(Some(facts)) = describe_topic(kafka, name).await
            && (listed == name || listed == listed_name(name, facts.cluster.as_deref()))
        {
            implied.push(name.to_owned());
        }
    }
    implied
}

/// Asks the brokers about a topic; `None` if it does not exist.
pub(super) async fn describe_topic(
    kafka: &KafkaSettings,
    topic: &str,
) -> Result<Option<TopicFacts>, Fault> {
    let kafka = kafka.clone();
    let topic = topic.to_owned();
    blocking(move || topic_facts(&kafka, &topic)).await
}
