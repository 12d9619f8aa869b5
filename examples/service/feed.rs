//! The live feed. It stands for a flood model, and makes a synthetic zone for each line of standard input.
//!
//! `ID KILOBYTES LON,LAT...` is a multipolygon of about that size, with a part around each place. `ID` alone
//! deletes the zone.

use std::{f64::consts::TAU, io};

use geoclaim::{
    EventOrder, FeedReceipt, NewFeature,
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

/// Publishes the zones until the input ends, a line is wrong, or a signal comes.
pub(crate) async fn run() -> Result<()> {
    let (job, feed) = connect()?.0.feed();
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
        lines.all(|line| model.blocking_send(change(line)).is_ok())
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
            let Some((id, zone)) = next.transpose()? else {
                return Result::Ok(());
            };
            let receipt = match zone {
                Some(zone) => feed.send(zone).await?,
                None => feed.delete(&id).await?,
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

/// Returns the id of a line, and its zone unless it is deleted.
fn change(line: io::Result<String>) -> Result<(String, Option<NewFeature>)> {
    let line = line?;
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
