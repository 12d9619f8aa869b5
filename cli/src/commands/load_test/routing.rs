//! The router in front of a fleet.

use std::{path::Path, time::Duration};

use geoclaim::{Connection, Fault, areas::box_numbers, common::clock::Stopwatch};
use serde_json::{Value, json};

use super::copies::TestedCopy;
use crate::failure::Failure;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Gives each copy a regional topic, and returns the options of the router that fills them.
///
/// Later tests use the same topics and the same group, so they add no topics.
pub(super) async fn prepare(
    connection: &Connection,
    copies: &mut [TestedCopy],
    folder: &Path,
) -> Result<TestedCopy, Failure> {
    // The test creates a plain topic, but a router needs a state.
    connection.snapshot().await?;
    // With this prefix, a sweep finds them as it finds the topic of the test.
    let prefix = format!("{}.region-", connection.topic_name());
    let mut areas = Vec::new();
    for (number, copy) in (1_u32..).zip(copies) {
        copy.topic = Some(format!("{prefix}{number}"));
        areas.push(json!({
            "type": "Feature",
            "id": number.to_string(),
            "properties": {},
            "geometry": polygon_of(&copy.aoi),
        }));
    }
    let file = folder.join("regions.geojson");
    let collection = json!({"type": "FeatureCollection", "features": areas});
    std::fs::write(&file, collection.to_string())
        .map_err(|error| Failure::wrong(format!("cannot write {}: {error}", file.display())))?;
    Ok(TestedCopy {
        aoi: file.display().to_string(),
        sink: format!("kafka:{prefix}{{area}}"),
        group: format!("router.{prefix}AREA"),
        topic: None,
    })
}

/// Returns a box as a GeoJSON geometry.
fn polygon_of(aoi: &str) -> Value {
    let numbers = box_numbers(aoi);
    let Some(&[west, south, east, north]) = numbers.as_deref() else {
        return Value::Null;
    };
    // An edge of more than 180 degrees would lead the other way around the earth.
    let third = (east - west) / 3.0;
    let longitudes = [west, west + third, east - third, east];
    let mut ring = Vec::from(longitudes.map(|it| [it, south]));
    ring.extend(longitudes.iter().rev().map(|it| [*it, north]));
    ring.push([west, south]);
    json!({"type": "Polygon", "coordinates": [ring]})
}

/// Waits until the router, and then each region, has read its topic to the end. The test itself
/// awaits no removal, so a check could otherwise come before the last one.
pub(super) async fn drain(
    connection: &Connection,
    router: Option<&TestedCopy>,
    copies: &[TestedCopy],
    patience: Duration,
) -> Result<(), Fault> {
    let Some(router) = router else {
        return Ok(());
    };
    for reader in std::iter::once(router).chain(copies) {
        let topic = reader.topic.as_deref().unwrap_or(connection.topic_name());
        let mut fewest = u64::MAX;
        let mut waiting = Stopwatch::start();
        while waiting.elapsed() < patience {
            let progress = connection.place().progress(topic, &reader.group).await?;
            if progress.unread == 0 {
                break;
            }
            if progress.unread < fewest {
                fewest = progress.unread;
                waiting = Stopwatch::start();
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
    Ok(())
}
