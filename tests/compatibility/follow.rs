//! Lets a group of `changes` read to the end, and prints its tokens: `follow GROUP AREAS`.
//!
//! `record-release` needs this program, built as an example of the release.

use std::env;

use geoclaim::{AreaSet, Connection, read_areas};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = env::args().collect();
    let [_, group, areas] = &arguments[..] else {
        return Err("usage: follow GROUP AREAS".into());
    };
    let connection = match env::var("GEOCLAIM_LOCAL") {
        Ok(folder) => Connection::local(folder),
        Err(_) => Connection::kafka(
            env::var("GEOCLAIM_BROKERS")?.as_str(),
            env::var("GEOCLAIM_TOPIC")?,
            env::var("GEOCLAIM_STORE")?,
        ),
    };
    let (job, mut batches) = connection.changes(group, AreaSet::new(read_areas(areas)?));
    let job = tokio::spawn(job.until_end().into_future());
    while let Some(batch) = batches.next_batch().await {
        println!("{}", batch.token());
        batch.commit();
    }
    job.await??.check()?;
    Ok(())
}
