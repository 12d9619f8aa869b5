//! A regional service: keeps a PostGIS database up to date with the features of its region.
//!
//! ```console
//! $ cargo run --example service --features aws,kafka,postgis -- region.geojson
//! ```
//!
//! Brokers, store and database come from `BROKERS`, `STORE` (such as `s3://bucket/prefix`) and
//! `DATABASE` (such as `postgres://user@host/name`). If the file of areas changes, the service
//! reads it again. After SIGINT, the service finishes the events in flight, and then ends.

use std::{env, error::Error};

use geoclaim::Connection;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let region = env::args().nth(1).ok_or("usage: service AREAS")?;
    let features = Connection::kafka(env::var("BROKERS")?, "features", env::var("STORE")?)
        .on_notice(|notice| eprintln!("{notice}"));
    let copy = features
        .consume(env::var("DATABASE")?)
        .group("region")
        .areas_file(region)?
        .open()
        .await?;

    let stop = async { drop(tokio::signal::ctrl_c().await) };
    let report = copy.run_until(stop).await?.report;
    println!(
        "{} events applied, {} bodies fetched",
        report.applied, report.fetched
    );
    Ok(())
}
