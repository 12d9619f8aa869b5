//! The topics for which a template stands in a sweep or an audit.

use geoclaim_common::{
    Fault,
    kafka::KafkaSettings,
    retention::{states, topics},
    store::Store,
};
use geoclaim_shard::plumbing::{TABLE_PLACEHOLDER, TopicTemplate};

use crate::topics::TopicPlace;

/// Returns the topics and the dead-letter topics of all tables that the store knows. A `topic` that is no template
/// stands only for itself.
///
/// A deleted topic is left out, so a sweep refuses until it may forget that. Its dead letters still count.
pub(super) async fn expand(
    kafka: &KafkaSettings,
    store: &Store,
    topic: &str,
    dead_letters: &str,
) -> Result<Vec<String>, Fault> {
    let Some(template) = TopicTemplate::of(topic)? else {
        return Ok(vec![topic.to_owned()]);
    };
    let letters_template = TopicTemplate::of(dead_letters)?;

    // A sweep must also read a topic that has no writer's file.
    let mut tables = template.tables_in(store).await?;
    for listed in topics(store).await?.union(&states(store).await?) {
        // The store lists a topic by its name, or as `TOPIC@CLUSTER`.
        let name = listed.split('@').next().unwrap_or_default();
        let table = template
            .table_of(name)
            .or_else(|| letters_template.as_ref()?.table_of(name));
        tables.extend(table.map(str::to_owned));
    }

    let brokers = TopicPlace::Kafka(kafka.clone());
    let mut existing = Vec::new();
    for table in &tables {
        for pattern in [topic, dead_letters] {
            let name = pattern.replace(TABLE_PLACEHOLDER, table);
            if brokers.has_topic(&name).await? {
                existing.push(name);
            }
        }
    }
    Ok(existing)
}
