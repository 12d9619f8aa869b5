//! Publishes features from an application, without files: one event for each change.
//!
//! ```console
//! $ cargo run --example publish
//! ```
//!
//! This example uses a topic and a store in memory. For Kafka or a directory, pass the same
//! sources and settings to `Connection::publish`, as `countries.rs` does.

use geoclaim::{Envelope, Fault, PublishSettings, Publisher, Source, store, stream::MemoryTopic};

/// Returns a parcel as GeoJSON. `revision` increases with each change, so that consumers can ignore
/// older versions of the parcel.
fn parcel(revision: u32) -> String {
    format!(
        r#"{{"type":"Feature","id":"parcel-17","properties":{{"revision":{revision}}},
            "geometry":{{"type":"Polygon","coordinates":[[[8,47],[9,47],[9,48],[8,47]]]}}}}"#
    )
}

#[tokio::main]
async fn main() -> Result<(), Fault> {
    let store = store::open("memory://")?;
    let topic = MemoryTopic::new();
    let publisher = Publisher::builder(store, topic.clone())
        .settings(PublishSettings {
            version_property: Some("revision".into()),
            ..PublishSettings::default()
        })
        .on_problem(|problem| eprintln!("{problem}"))
        .build()?;

    let report = publisher
        .run([1, 2].map(|revision| Source::bytes("parcels", parcel(revision))))
        .await?;
    println!("{} events published", report.published);
    for record in topic.records() {
        let envelope = Envelope::decode(&record.value.unwrap_or_default())?;
        println!("{} version {:?}", envelope.feature_id, envelope.version);
    }
    Ok(())
}
