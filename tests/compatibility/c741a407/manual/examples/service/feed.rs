//! The live feed. It stands for a flood model, and makes a synthetic zone for each line of standard input.
//!
//! `ID KILOBYTES LON,LAT...` is a multipolygon of about that size, with a part around each place. `ID` alone
//! deletes the zone. A line can begin with `@NUMBER`, the model's own growing number of the event.

use std::{
    collections::HashMap,
    f64::consts::TAU,
    io, process,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use geoclaim::{
    EventMetadata, Fault, FaultKind, FeedSender, NewFeature,
    geo_types::{MultiPolygon, Polygon},
};
use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinHandle,
};

use crate::{Result, connect, signalled};

/// Size of the zones that are kept for a repeat, in kilobytes. Beyond it, the input waits.
const OPEN_KILOBYTES: u32 = 256_000;

/// Least size that an event counts as, so that at most 1,000 are open.
const LEAST_KILOBYTES: u32 = 256;

/// Pause before a failed event is sent again.
const PAUSE: Duration = Duration::from_secs(1);

/// Size of a position in GeoJSON, in bytes.
const POSITION_BYTES: usize = 39;

/// Radius of each part, in degrees.
const RADIUS: f64 = 0.5;

#[derive(serde::Serialize)]
struct Zone {
    kilobytes: u32,
}

/// What one line says.
struct ZoneEvent {
    id: String,
    /// `None` deletes the zone.
    zone: Option<NewFeature>,
    kilobytes: u32,
    metadata: EventMetadata,
}

/// Publishes the zones until the input ends, a line is wrong, or a signal comes.
pub(crate) async fn run() -> Result<()> {
    let (zones, _) = connect()?;
    let (job, feed) = zones.feed();
    // A small zone does not wait for the upload of a large one, and an outage does not end the job.
    let job = job.independent().create_topic(3).open().await?;
    let job = tokio::spawn(job.run_until(signalled()?));

    // The model blocks, so it has a thread. It waits whenever the feed does.
    let (model, events) = mpsc::channel(1);
    let run = format!("{}-{}", UNIX_EPOCH.elapsed()?.as_nanos(), process::id());
    std::thread::spawn(move || {
        let lines = io::stdin().lines().enumerate();
        lines
            .filter(|(_, line)| !line.as_ref().is_ok_and(|line| line.trim().is_empty()))
            .map(|(number, line)| parse_event(&line?, format!("{run}-{number}")))
            .all(|event| model.blocking_send(event).is_ok())
    });
    let published = publish_all(feed, events).await;
    job.await??;
    published
}

/// Gives each event a task, which begins when the previous event of its zone is settled. Otherwise,
/// the repeat of an event without a version could undo a later one.
async fn publish_all(
    feed: FeedSender,
    mut events: mpsc::Receiver<Result<ZoneEvent>>,
) -> Result<()> {
    let room = Arc::new(Semaphore::new(OPEN_KILOBYTES as usize));
    let failed = Arc::new(AtomicUsize::new(0));
    let mut last_tasks = HashMap::<String, JoinHandle<()>>::new();
    let input = loop {
        let next = tokio::select! {
            biased;
            () = feed.closed() => None,
            next = events.recv() => next,
        };
        let event = match next {
            Some(Ok(event)) => event,
            Some(Err(error)) => break Err(error),
            None => break Ok(()),
        };
        let share = event.kilobytes.clamp(LEAST_KILOBYTES, OPEN_KILOBYTES);
        let share = Arc::clone(&room).acquire_many_owned(share).await?;

        last_tasks.retain(|_, task| !task.is_finished());
        let previous = last_tasks.remove(&event.id);
        let id = event.id.clone();
        let feed = feed.clone();
        let failed = Arc::clone(&failed);
        let task = tokio::spawn(async move {
            if let Some(previous) = previous {
                previous.await.ok();
            }
            match publish(&feed, &event).await {
                // A real service would now acknowledge the event to its own source.
                Ok(()) => println!("{} is durable", event.id),
                Err(fault) => {
                    eprintln!("{} has failed: {fault}", event.id);
                    failed.fetch_add(1, Ordering::Relaxed);
                }
            }
            drop(share);
        });
        last_tasks.insert(id, task);
    };

    for task in last_tasks.into_values() {
        task.await?;
    }
    match failed.load(Ordering::Relaxed) {
        0 => input,
        count => input.and(Err(format!("cannot publish {count} of the events").into())),
    }
}

/// Repeats an event under its id for as long as an outage lasts.
async fn publish(feed: &FeedSender, event: &ZoneEvent) -> std::result::Result<(), Fault> {
    loop {
        let metadata = event.metadata.clone();
        let attempt = async {
            let receipt = match &event.zone {
                Some(zone) => feed.send_with(zone.clone(), metadata).await?,
                None => feed.delete_with(&event.id, metadata).await?,
            };
            receipt.durable().await
        };
        match attempt.await {
            Err(fault) if fault.kind == FaultKind::Unavailable => {
                eprintln!("{} is sent again: {fault}", event.id);
                tokio::time::sleep(PAUSE).await;
            }
            settled => return settled,
        }
    }
}

/// Reads a line. Its event has the id `unique` unless the line has a number.
fn parse_event(line: &str, unique: String) -> Result<ZoneEvent> {
    let line = line.trim();
    let Some(numbered) = line.strip_prefix('@') else {
        return parse_change(line, EventMetadata::new().id(unique));
    };
    let wrong = || format!("cannot read {line:?}: expected @NUMBER ID [KILOBYTES LON,LAT...]");
    let (number, change) = numbered.split_once(char::is_whitespace).ok_or_else(wrong)?;
    let number = number.parse().map_err(|_| wrong())?;
    let metadata = EventMetadata::new().id(format!("model-{number}"));
    parse_change(change, metadata.version(number))
}

fn parse_change(line: &str, metadata: EventMetadata) -> Result<ZoneEvent> {
    let wrong = || format!("cannot read {line:?}: expected ID [KILOBYTES LON,LAT...]");
    let (id, zone, kilobytes) = match *line.split_whitespace().collect::<Vec<_>>() {
        [id] => (id, None, 0),
        [id, size, ref places @ ..] if !places.is_empty() => {
            let kilobytes = size.parse::<u32>().ok().filter(|size| *size <= 1_000_000);
            let kilobytes = kilobytes.ok_or_else(wrong)?;
            let positions = kilobytes as usize * 1_000 / POSITION_BYTES / places.len();
            let parts = places.iter().map(|place| circle(place, positions.max(3)));
            let outline = MultiPolygon(parts.collect::<Option<_>>().ok_or_else(wrong)?);
            let zone = NewFeature::new(id, &outline, Zone { kilobytes })?;
            (id, Some(zone), kilobytes)
        }
        _ => return Err(wrong().into()),
    };
    Ok(ZoneEvent {
        id: id.to_owned(),
        zone,
        kilobytes,
        metadata,
    })
}

fn circle(place: &str, positions: usize) -> Option<Polygon> {
    let (x, y) = place.split_once(',')?;
    let (x, y): (f64, f64) = (x.parse().ok()?, y.parse().ok()?);
    let angles = (0..positions).map(|at| TAU * at as f64 / positions as f64);
    let ring = angles.map(|it| (x + RADIUS * it.cos(), y + RADIUS * it.sin()));
    Some(Polygon::new(ring.collect(), Vec::new()))
}
