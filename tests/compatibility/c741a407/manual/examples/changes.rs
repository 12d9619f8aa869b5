//! Publishes typed features, and follows their changes: `cargo run --example changes --features gpkg`
use geoclaim::{Connection, NewFeature, geo_types::Point};

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Ship {
    knots: f64,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let ships = Connection::local(&folder);
    for (longitude, knots) in [(8.5, 12.0), (8.6, 9.5), (20.0, 14.0)] {
        let ferry = NewFeature::new("ferry", &Point::new(longitude, 54.0), Ship { knots })?;
        ships.publish([ferry.into()]).await?;

        let (job, mut batches) = ships.changes("harbour", "8,53,9,55".parse()?);
        let job = tokio::spawn(job.until_end().into_future());
        while let Some(batch) = batches.next_batch().await {
            for it in batch.features() {
                let ship: Option<Ship> = it.properties_as()?;
                println!("{} {:?}: {:?} {ship:?}", it.id, it.change, it.geometry()?);
            }
            batch.commit();
        }
        job.await??.check()?;
    }
    Ok(())
}
