//! A sink of your own: reports which features enter and leave an area.
//!
//! ```console
//! $ cargo run --example custom_sink
//! ```
//!
//! This example uses a topic in memory. For Kafka or a directory, pass the sink to
//! `Connection::consume_into`.

use std::sync::Arc;

use geoclaim::{
    Consumer, Fault, Publisher, Source, async_trait,
    sink::{Change, ChangeKind, Effect, Sink},
    store,
    stream::MemoryTopic,
};

/// Prints a line for each feature that enters or leaves. To learn of features that entered in an
/// earlier run, a sink also implements `Sink::features`.
#[derive(Debug)]
struct Alerts;

#[async_trait]
impl Sink for Alerts {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let alert = |change: &Change| match &change.kind {
            ChangeKind::Upsert(state) => {
                println!("{} is in {}", change.feature_id, state.areas.join(", "));
                Effect::Applied
            }
            ChangeKind::Leave | ChangeKind::Delete => {
                println!("{} has left", change.feature_id);
                Effect::Left
            }
        };
        Ok(batch.iter().map(alert).collect())
    }
}

/// Returns two positions of a ship: in the area, then outside.
fn positions() -> [Source; 2] {
    [[8.5, 47.4], [2.3, 48.9]].map(|at| {
        let ship = format!(
            r#"{{"type":"Feature","id":"ship","geometry":{{"type":"Point","coordinates":{at:?}}}}}"#
        );
        Source::bytes("positions", ship)
    })
}

#[tokio::main]
async fn main() -> Result<(), Fault> {
    let store = store::open("memory://")?;
    let topic = MemoryTopic::new();
    let publisher = Publisher::builder(store.clone(), topic.clone()).build()?;
    publisher.run(positions()).await?;

    let area = r#"{"type":"Feature","id":"zurich","bbox":[8.4,47.3,8.6,47.5],"geometry":null}"#;
    let consumer = Consumer::builder(store, Alerts)
        .areas(area.parse()?)
        .build()?;
    consumer.run(topic).await?;
    Ok(())
}
