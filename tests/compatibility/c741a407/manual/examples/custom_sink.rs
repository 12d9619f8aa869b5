//! A sink of your own: reports which features enter and leave an area.
//!
//! ```console
//! $ cargo run --example custom_sink --features gpkg
//! ```

use std::{error::Error, sync::Arc};

use geoclaim::{
    Connection, Fault, NewFeature, async_trait,
    geo_types::Point,
    sink::{Change, ChangeKind, Effect, Sink},
};

/// Prints a line for each feature that enters or leaves.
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

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let ships = Connection::local(&folder);
    // In the area, then outside.
    for place in [Point::new(8.5, 47.4), Point::new(2.3, 48.9)] {
        let ship = NewFeature::new("ship", &place, ())?;
        ships.publish([ship.into()]).await?;
    }

    let zurich = "8.4,47.3,8.6,47.5".parse()?;
    // The sink gets no late or repeated event, and also the removals for features of earlier runs.
    let job = ships.consume_into(Alerts).areas(zurich);
    job.group("alerts").until_end().await?.check()?;
    Ok(())
}
