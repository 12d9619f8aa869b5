//! Regional copies of a load test: one, or with `--regions` a fleet.

use std::{path::Path, sync::Arc, time::Duration};

use geoclaim::{
    AreaSet, Connection, Fault, Verified,
    areas::Bbox,
    sink::{self, SinkUrl},
    topics::blocking,
};
use geoclaim_common::clock::Stopwatch;
use geoclaim_consumer::ledger::LedgerReader;
use geoclaim_load::{CheckedCopy, CheckedSink, FleetLedger, regions};

use super::LoadTestArgs;
use crate::{args::areas::read_areas, failure::Failure};

/// Time between two requests for the offsets of a group.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Options of the consumers of one copy.
pub(super) struct TestedCopy {
    pub(super) aoi: String,
    pub(super) sink: String,
    /// Also the name in the ledger.
    pub(super) group: String,
    /// Its regional topic, behind a router.
    pub(super) topic: Option<String>,
}

impl TestedCopy {
    /// Returns the copies of a test. Without `--sink`, they are in `folder`.
    pub(super) fn all(
        args: &LoadTestArgs,
        group: &str,
        folder: &Path,
    ) -> Result<Vec<Self>, Failure> {
        let copy = |aoi: String, suffix: &str| Self {
            aoi,
            sink: match &args.sink {
                Some(SinkUrl::GeoPackage(file)) => match file.strip_suffix(".gpkg") {
                    Some(stem) => format!("gpkg:{stem}{suffix}.gpkg"),
                    None => format!("gpkg:{file}{suffix}"),
                },
                Some(SinkUrl::Postgis(url)) => url.clone(),
                _ => format!("gpkg:{}/load{suffix}.gpkg", folder.display()),
            },
            group: format!("{group}{suffix}"),
            topic: None,
        };
        let Some(count) = args.regions else {
            return Ok(vec![copy(args.aoi.clone(), "")]);
        };

        let area = match geoclaim_consumer::areas::box_numbers(&args.aoi).as_deref() {
            Some(&[west, south, east, north]) => Bbox::new(west, south, east, north).ok(),
            _ => None,
        };
        let area = area.ok_or_else(|| {
            Failure::misuse(message!(
                "cannot cut --aoi into regions: it is no box; hint: give WEST,SOUTH,EAST,NORTH"
            ))
        })?;

        let copies = (1_u32..).zip(regions(&area, count)?).map(|(number, bbox)| {
            let aoi = bbox.to_array().map(|edge| edge.to_string()).join(",");
            copy(aoi, &format!("-{number}"))
        });
        Ok(copies.collect())
    }

    pub(super) fn url(&self) -> SinkUrl {
        SinkUrl::from(&self.sink)
    }

    /// Waits until its group has read the records that its topic has now, or has stood still for `timeout`.
    pub(super) async fn drain(
        &self,
        connection: &Connection,
        timeout: Duration,
    ) -> Result<(), Fault> {
        let place = connection.place().clone();
        let topic = self
            .topic
            .as_deref()
            .unwrap_or(connection.topic_name())
            .to_owned();
        let group = self.group.clone();
        let reader = blocking(move || place.positions(&topic, &group)).await?;
        let positions = || {
            let read = Arc::clone(&reader);
            blocking(move || read())
        };

        // The ends are fixed now, because other publishers can keep writing to the topic.
        let first_positions = positions().await?;
        let mut fewest = i64::MAX;
        let mut waiting = Stopwatch::start();
        while waiting.elapsed() < timeout {
            let mut unread = 0;
            for (partition, position) in positions().await? {
                let end = first_positions.get(&partition).map_or(0, |first| first.end);
                unread += (end - position.next).max(0);
            }
            if unread == 0 {
                break;
            }
            if unread < fewest {
                fewest = unread;
                waiting = Stopwatch::start();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Compares the copy with the topic that it reads.
    pub(super) async fn verify(&self, connection: &Connection) -> Result<Verified, Failure> {
        let topic = self.topic.as_deref().unwrap_or(connection.topic_name());
        let connection = connection.clone().topic(topic);
        let job = connection.consume(self.url()).group(&self.group);
        Ok(job
            .areas(AreaSet::new(read_areas(&self.aoi)?))
            .verify()
            .await?)
    }
}

/// Waits until a router has resynced the topics of all copies, which makes its lag known. A resync
/// sends only the last event of each feature, so earlier events of the test would look lost.
#[cfg(feature = "kafka")]
pub(super) async fn resynced(connection: &Connection, copies: &[TestedCopy]) -> Result<(), Fault> {
    for topic in copies.iter().filter_map(|copy| copy.topic.as_ref()) {
        let region = connection.clone().topic(topic);
        while region
            .status()
            .await?
            .router
            .and_then(|router| router.lag)
            .is_none()
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Creates the tables of all copies, and returns their ledger.
pub(super) async fn ledger(copies: &[TestedCopy]) -> Result<Box<dyn LedgerReader>, Failure> {
    let mut ledgers = Vec::new();
    for copy in copies {
        sink::open(copy.url(), &copy.group).await?.close().await?;
        ledgers.push((
            copy.group.clone(),
            copy.url().ledger(sink::DEFAULT_LAYER).await?,
        ));
    }

    if ledgers.len() == 1 {
        let (_, ledger) = ledgers.remove(0);
        return Ok(ledger);
    }
    Ok(Box::new(FleetLedger(ledgers)))
}

/// Returns the areas of a fleet, each with the name of its consumer.
pub(super) fn areas(copies: &[TestedCopy]) -> Result<AreaSet, Failure> {
    let mut areas = Vec::new();
    for copy in copies {
        for mut area in read_areas(&copy.aoi)? {
            area.id = copy.group.as_str().into();
            areas.push(area);
        }
    }
    Ok(AreaSet::new(areas))
}

/// Begins to log the writes to all copies. Those in one database share a log, because its trigger fires
/// for the writes of all.
pub(super) async fn checked(copies: &[TestedCopy], run: &str) -> Result<Vec<CheckedSink>, Failure> {
    let mut sinks = Vec::new();
    for of_sink in copies.chunk_by(|first, second| first.sink == second.sink) {
        let url = of_sink[0].url();
        let mut checked = Vec::new();
        for copy in of_sink {
            checked.push(CheckedCopy {
                consumer: copy.group.clone(),
                features: url.features(sink::DEFAULT_LAYER, &copy.group).await?,
            });
        }
        let writes = url.log_writes(run).await?;
        sinks.push(CheckedSink {
            writes,
            copies: checked,
        });
    }
    Ok(sinks)
}
