//! Publishes countries to Kafka and S3, deletes one, and keeps a copy of the Alps in PostGIS.
//!
//! ```console
//! $ eval "$(tests/services up)"
//! $ cargo run --example countries --features aws,kafka,postgis -- countries.geojson
//! ```

use std::{env, error::Error};

use geoclaim::{Connection, Source};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let file = env::args().nth(1).ok_or("usage: countries FILE")?;
    let countries = Connection::from_env()?.topic("countries");

    let job = countries.publish([Source::file(file)]).id_property("A3");
    let published = job.run_name("countries").create_topic(6).await?;
    countries.delete(["LIE"]).await?;

    let job = countries.consume(env::var("POSTGIS")?).group("alps");
    let consumed = job.areas("5,45,11,48".parse()?).until_end().await?;
    consumed.check()?;
    println!("{} published", published.report.published);
    println!("{} applied", consumed.report.applied);
    Ok(())
}
