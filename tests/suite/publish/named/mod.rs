//! Events whose source gives them their ids, versions and times.

mod properties;
mod retries;
mod times;

use geoclaim::{EventMetadata, NewFeature, geojson};
use serde_json::{Value, json};

use crate::support::{
    records::envelope_of,
    release::{Line, Release},
    site::Site,
};

const INSIDE: Option<i32> = Some(1);
const OUTSIDE: Option<i32> = Some(25);
const DELETED: Option<i32> = None;

fn named(id: &str) -> EventMetadata {
    EventMetadata::new().id(id)
}

/// Sends one event through a new feed, as a service does after a restart.
async fn send(site: &Site, id: &str, west: Option<i32>, metadata: EventMetadata) {
    let (job, feed) = site.data.feed();
    let receipt = match west {
        Some(west) => {
            let feature: geojson::Feature = Line::at(west).text(id).parse().unwrap();
            feed.send_with(NewFeature::try_from(feature).unwrap(), metadata)
                .await
        }
        None => feed.delete_with(id, metadata).await,
    };
    drop(feed);
    job.create_topic(1).await.unwrap();
    receipt.unwrap().durable().await.unwrap();
}

/// Returns a source that has these features [`INSIDE`].
fn only(ids: &[&str]) -> Release {
    Release(
        ids.iter()
            .map(|id| ((*id).to_owned(), Line::at(1)))
            .collect(),
    )
}

/// Returns a line of GeoJSON with a feature [`INSIDE`], and further properties.
fn line(id: &str, mut properties: Value) -> String {
    properties["edit"] = 0.into();
    let geometry = json!({"type": "LineString", "coordinates": [[1, 1], [5, 1]]});
    let feature =
        json!({"type": "Feature", "id": id, "properties": properties, "geometry": geometry});
    format!("{feature}\n")
}

/// Returns some members of each envelope of the topic.
fn members(site: &Site, names: &[&str]) -> Value {
    let chosen = |envelope: Value| Value::from_iter(names.iter().map(|it| envelope[it].clone()));
    site.log().iter().map(envelope_of).map(chosen).collect()
}
