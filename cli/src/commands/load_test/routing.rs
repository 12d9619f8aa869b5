//! The router in front of a fleet.

use std::path::Path;

use geoclaim::Connection;
use geoclaim_consumer::areas::box_numbers;
use serde_json::{Value, json};

use super::copies::TestedCopy;
use crate::failure::Failure;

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
    let prefix = format!("{}.", connection.topic_name());
    let mut areas = Vec::new();
    for (number, copy) in (1_u32..).zip(copies) {
        copy.topic = Some(format!("{prefix}region-{number}"));
        areas.push(json!({
            "type": "Feature",
            "id": format!("region-{number}"),
            "properties": {},
            "geometry": polygon_of(&copy.aoi),
        }));
    }

    let file = folder.join("regions.geojson");
    let collection = json!({"type": "FeatureCollection", "features": areas});
    std::fs::write(&file, collection.to_string())
        .map_err(|error| Failure::wrong(message!("cannot write {}: {error}", file.display())))?;
    Ok(TestedCopy {
        aoi: file.display().to_string(),
        sink: format!("kafka:{prefix}{{area}}"),
        group: format!("router.{prefix}region-AREA"),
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
    let mut ring = Vec::from(longitudes.map(|longitude| [longitude, south]));
    ring.extend(longitudes.iter().rev().map(|longitude| [*longitude, north]));
    ring.push([west, south]);
    json!({"type": "Polygon", "coordinates": [ring]})
}
