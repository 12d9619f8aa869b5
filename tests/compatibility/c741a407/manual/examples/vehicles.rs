//! A handler that keeps the vehicles of a region in memory, and meets an outage and a bad feature.
//!
//! ```console
//! $ cargo run --example vehicles --features gpkg
//! ```

use std::{
    collections::HashMap,
    error::Error,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use geoclaim::{
    Connection, Fault, FaultKind, NewFeature, RegionEvent,
    geo_types::{Geometry, MultiPoint, Point},
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Without a subscriber, nothing shows the retries and the dead letter.
    tracing_subscriber::fmt().with_env_filter("warn").init();
    let folder = tempfile::tempdir()?;
    let fleet = Connection::local(&folder);
    let place = Point::new(8.5, 47.4);
    let tram = NewFeature::new("tram", &place, ())?;
    let convoy = NewFeature::new("convoy", &MultiPoint::new(vec![place]), ())?;
    fleet.publish([NewFeature::source([tram, convoy])]).await?;

    let vehicles = Arc::new(Mutex::new(HashMap::new()));
    let table = Arc::clone(&vehicles);
    let started = Instant::now();
    let job = fleet.consume_with(async move |event: RegionEvent| {
        // An outage: the change comes again, and later ones wait.
        if started.elapsed() < Duration::from_secs(2) {
            return Err(Fault::unavailable("the service is not ready"));
        }
        let mut table = table.lock().unwrap();
        match event.feature.geometry()? {
            Some(Geometry::Point(place)) => table.insert(event.feature.id, place),
            None => table.remove(&event.feature.id),
            // A rejection: the change becomes a dead letter, and later ones go on.
            Some(_) => return Err(Fault::new(FaultKind::Rejected, "it is no point")),
        };
        Ok(())
    });
    let job = job.without_group().areas("8,47,9,48".parse()?);
    if let Err(fault) = job.until_end().await?.check() {
        println!("{fault}");
    }
    println!("{:?}", vehicles.lock().unwrap());
    Ok(())
}
