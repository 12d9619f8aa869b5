//! The live feed. It stands for a flood model, and makes a synthetic zone for each line of standard input.
//!
//! `ID KILOBYTES LON,LAT...` is a multipolygon of about that size, with a part around each place. `ID` alone
//! deletes the zone. A line can begin with `@NUMBER`, the model's own growing number of the event.

use std::{f64::consts::TAU, io};

use geoclaim::{
    EventMetadata, EventOrder, FeedReceipt, NewFeature,
    geo_types::{MultiPolygon, Polygon},
};
use tokio::sync::mpsc;

use crate::{Result, connect, signalled};

/// Size of a position in GeoJSON, in bytes.
const POSITION_BYTES: usize = 39;

/// Radius of each part, in degrees.
const RADIUS: f64 = 0.5;

#[derive(serde::Serialize)]
struct Zone {
    kilobytes: usize,
}

/// What one line says.
struct ZoneEvent {
    id: String,
    /// `None` deletes the zone.
    zone: Option<NewFeature>,
    metadata: EventMetadata,
}

/// Publishes the zones until the input ends, a line is wrong, or a signal comes.
pub(crate) async fn run() -> Result<()> {
    // Each shard reads every record, so compression saves their traffic. It needs no setting there.
    let (zones, _) = connect(&[("compression.codec", "zstd")])?;
    let (job, feed) = zones.feed();
    // A small zone does not wait for the upload of a large one.
    let job = job
        .order(EventOrder::Feature)
        .create_topic(3)
        .open()
        .await?;
    let job = tokio::spawn(job.run_until(signalled()?));

    // The model blocks, so it has a thread. It waits whenever the feed does.
    let (model, mut zones) = mpsc::channel(1);
    std::thread::spawn(move || {
        let lines = io::stdin().lines();
        let mut lines = lines.filter(|it| !it.as_ref().is_ok_and(|it| it.trim().is_empty()));
        lines.all(|line| model.blocking_send(parse_event(line)).is_ok())
    });
    // The next zone does not wait for the receipt of the last one.
    let (in_flight, mut receipts) = mpsc::channel::<(String, FeedReceipt)>(1_000);
    let send = async move {
        loop {
            let next = tokio::select! {
                biased;
                () = feed.closed() => None,
                next = zones.recv() => next,
            };
            let Some(ZoneEvent { id, zone, metadata }) = next.transpose()? else {
                return Result::Ok(());
            };
            let receipt = match zone {
                Some(zone) => feed.send_with(zone, metadata).await?,
                None => feed.delete_with(&id, metadata).await?,
            };
            in_flight.send((id, receipt)).await?;
        }
    };
    let confirm = async move {
        while let Some((id, receipt)) = receipts.recv().await {
            receipt.durable().await?;
            // A real service would now acknowledge the event to its own source.
            println!("{id} is durable");
        }
        Result::Ok(())
    };
    let (sent, confirmed) = tokio::join!(send, confirm);
    job.await??;
    confirmed.and(sent)
}

fn parse_event(line: io::Result<String>) -> Result<ZoneEvent> {
    let line = line?;
    let mut rest = line.trim();
    let mut metadata = EventMetadata::new();
    if let Some(numbered) = rest.strip_prefix('@') {
        let wrong = || format!("cannot read {line:?}: expected @NUMBER ID [KILOBYTES LON,LAT...]");
        let (number, after) = numbered.split_once(char::is_whitespace).ok_or_else(wrong)?;
        let number = number.parse().map_err(|_| wrong())?;
        metadata = metadata.id(format!("model-{number}")).version(number);
        rest = after;
    }
    let (id, zone) = change(rest)?;
    Ok(ZoneEvent { id, zone, metadata })
}

/// Returns the id of a line, and its zone unless it is deleted.
fn change(line: &str) -> Result<(String, Option<NewFeature>)> {
    let wrong = || format!("cannot read {line:?}: expected ID [KILOBYTES LON,LAT...]");
    match &*Vec::from_iter(line.split_whitespace()) {
        [id] => Ok((id.to_string(), None)),
        [id, size, places @ ..] if !places.is_empty() => {
            let kilobytes = size.parse::<usize>().ok().filter(|it| *it <= 1_000_000);
            let kilobytes = kilobytes.ok_or_else(wrong)?;
            let positions = kilobytes * 1_000 / POSITION_BYTES / places.len();
            let parts = places.iter().map(|place| circle(place, positions.max(3)));
            let outline = MultiPolygon(parts.collect::<Option<_>>().ok_or_else(wrong)?);
            let zone = NewFeature::new(id, &outline, Zone { kilobytes })?;
            Ok((id.to_string(), Some(zone)))
        }
        _ => Err(wrong().into()),
    }
}

fn circle(place: &str, positions: usize) -> Option<Polygon> {
    let (x, y) = place.split_once(',')?;
    let (x, y): (f64, f64) = (x.parse().ok()?, y.parse().ok()?);
    let angles = (0..positions).map(|at| TAU * at as f64 / positions as f64);
    let ring = angles.map(|it| (x + RADIUS * it.cos(), y + RADIUS * it.sin()));
    Some(Polygon::new(ring.collect(), Vec::new()))
}
