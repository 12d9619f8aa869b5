//! Publishes a live feed from an application: one event for each change, each with a receipt.
//!
//! ```console
//! $ cargo run --example publish --features gpkg
//! ```

use std::error::Error;

use geoclaim::{Connection, NewFeature, PublishSettings, geo_types::Rect};

#[derive(serde::Serialize)]
struct Parcel {
    /// Increases with each change, so that consumers can ignore older versions of the parcel.
    revision: u32,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let (job, feed) = Connection::local(&folder).feed();
    let job = job.settings(PublishSettings {
        version_property: Some("revision".into()),
        ..PublishSettings::default()
    });
    let job = tokio::spawn(job.into_future());

    let outline = Rect::new((8.0, 47.0), (8.001, 47.001));
    for revision in [1, 2] {
        let parcel = NewFeature::new(17, &outline, Parcel { revision })?;
        feed.send(parcel).await?.durable().await?;
        println!("revision {revision} is durable");
    }
    feed.delete(17).await?;

    // The job ends after the last event of its last sender.
    drop(feed);
    let done = job.await??;
    println!(
        "{} published, {} deleted",
        done.report.published, done.deleted
    );
    Ok(())
}
