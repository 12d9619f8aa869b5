//! A handler: the service's own code gets the changes of a region, instead of a table.

use geoclaim::RegionEvent;

use crate::{Result, connect};

/// Prints the changes within the areas since the last run with this name.
pub(crate) async fn run(name: &str, areas: &str) -> Result<()> {
    let zones = connect()?.0;
    let job = zones.consume_with(async |event: RegionEvent| {
        let zone = event.feature;
        println!("{}: {} by {}", zone.id, zone.change.name(), event.event_id);
        Ok(())
    });
    let job = job.group(format!("{}.alerts.{name}", zones.topic_name()));
    Ok(job.areas(areas.parse()?).until_end().await?.check()?)
}
