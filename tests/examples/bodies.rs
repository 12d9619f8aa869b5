//! The side of geoclaim in `tests/bench peers`: a feed and a handler with default settings. It takes its topic from the
//! variables of the program, and prints the number of bodies.
//!
//! ```text
//! bodies create PARTITIONS    creates the topic, which must get a state
//! bodies write FOLDER         sends each file as an event
//! bodies read GROUP AREAS     reads to the end of the topic
//! ```

use std::{
    env,
    error::Error,
    fs,
    sync::atomic::{AtomicU64, Ordering},
};

use geoclaim::{Connection, NewFeature, RegionEvent};

async fn create(topic: &Connection, partitions: usize) -> Result<u64, Box<dyn Error>> {
    let publish_nothing = || topic.publish([NewFeature::source(Vec::<NewFeature>::new())]);
    let published = publish_nothing().create_topic(partitions).await?;
    // Of such a source, only a dry run is compared with the state.
    let compared = publish_nothing().dry_run().await?;
    assert!(compared.changes.is_some(), "the topic has no state");
    Ok(published.report.bodies_written)
}

async fn write(topic: &Connection, folder: &str) -> Result<u64, Box<dyn Error>> {
    let mut files = fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
    files.sort_by_key(fs::DirEntry::file_name);
    let (job, feed) = topic.feed();
    let job = tokio::spawn(job.into_future());
    let mut receipts = Vec::new();
    for file in files {
        // The other libraries also get bytes that are already encoded.
        let feature = NewFeature::of_json(fs::read(file.path())?.into());
        receipts.push(feed.send(feature).await?);
    }
    drop(feed);
    for receipt in receipts {
        receipt.durable().await?;
    }
    Ok(job.await??.report.bodies_written)
}

async fn read(topic: &Connection, group: &str, areas: &str) -> Result<u64, Box<dyn Error>> {
    static GEOMETRIES: AtomicU64 = AtomicU64::new(0);
    let job = topic.consume_with(async |event: RegionEvent| {
        GEOMETRIES.fetch_add(u64::from(event.feature.wkb.is_some()), Ordering::Relaxed);
        Ok(())
    });
    let job = job.group(group).areas(areas.parse()?);
    job.until_end().await?.check()?;
    Ok(GEOMETRIES.load(Ordering::Relaxed))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let variable = |name| env::var(format!("GEOCLAIM_{name}"));
    let topic = Connection::kafka(variable("BROKERS")?, variable("TOPIC")?, variable("STORE")?);
    let args: Vec<String> = env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let count = match args[..] {
        ["create", partitions] => create(&topic, partitions.parse()?).await?,
        ["write", folder] => write(&topic, folder).await?,
        ["read", group, areas] => read(&topic, group, areas).await?,
        _ => {
            return Err("usage: bodies create PARTITIONS | write FOLDER | read GROUP AREAS".into());
        }
    };
    println!("{count}");
    Ok(())
}
