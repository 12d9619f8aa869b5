//! Details of one envelope: its JSON, and its body as an outline.

use std::sync::Arc;

use geoclaim_common::{
    ClaimCheck, Envelope, Fault, Timestamp,
    clock::Stopwatch,
    envelope::Content,
    fetch::{BodyDestination, fetch},
    store::Store,
    stream::StoredRecord,
    task::blocking,
};
use geoclaim_geometry::{
    geojson::{BodyCrs, ScanOptions},
    reproject,
};
use serde::Serialize;

use super::{LiveMap, event::MapEvent};
use crate::{Line, Outline};

/// Maximum length of a body that is drawn, in bytes. It is kept in memory.
const MAX_BODY_BYTES: u64 = 512 << 20;

/// Maximum number of points of a drawn body.
const MAX_POINTS: usize = 20_000;

/// Maximum length of an envelope that the page shows, in bytes.
const MAX_TEXT: usize = 64 << 10;

/// Envelope with its JSON.
#[derive(Serialize)]
pub(super) struct RecordDetails {
    event: MapEvent,
    time: String,
    value: String,
}

/// Outline of a body, and how it was fetched.
#[derive(Serialize)]
pub(super) struct BodyDetails {
    bytes: u64,
    vertices: u64,
    milliseconds: f64,
    /// Whether the body came from the store. If not, it was in the envelope.
    is_stored: bool,
    lines: Vec<Line>,
}

impl LiveMap {
    /// Reads a record of the topic.
    async fn record(self: &Arc<Self>, partition: i32, offset: i64) -> Result<StoredRecord, Fault> {
        let map = Arc::clone(self);
        let record = blocking(move || (map.settings.read_record)(partition, offset)).await?;
        record.ok_or_else(|| {
            Fault::configuration(message!(
                "cannot show offset {offset} of partition {partition}: the topic does not have it any more"
            ))
        })
    }

    /// Returns the envelope at a place of the topic.
    pub(super) async fn record_details(
        self: &Arc<Self>,
        partition: i32,
        offset: i64,
    ) -> Result<RecordDetails, Fault> {
        let record = self.record(partition, offset).await?;
        let value = record.value.as_deref().unwrap_or(b"tombstone");
        let mut text = String::from_utf8_lossy(&value[..value.len().min(MAX_TEXT)]).into_owned();
        if value.len() > MAX_TEXT {
            text += &format!("… and {} more bytes", value.len() - MAX_TEXT);
        }
        Ok(RecordDetails {
            event: self.tally().event_of(&record),
            time: record
                .timestamp
                .map_or_else(String::new, Timestamp::to_rfc3339),
            value: text,
        })
    }

    /// Returns the body of an envelope. Fetches and verifies a stored one.
    pub(super) async fn body_details(
        self: &Arc<Self>,
        partition: i32,
        offset: i64,
    ) -> Result<BodyDetails, Fault> {
        let record = self.record(partition, offset).await?;
        let envelope = Envelope::decode(record.value.as_deref().unwrap_or_default())?;
        let crs = reproject::of_published(&envelope.crs).map_err(Fault::configuration)?;

        let fetching = Stopwatch::start();
        let (body, is_stored) = match envelope.content {
            Content::Inline(inline) => (inline.bytes, false),
            Content::Claim(claim) => (fetched(self.settings.store.as_ref(), claim).await?, true),
            Content::Deleted => {
                return Err(Fault::configuration(
                    "cannot draw a body: the envelope deletes its feature",
                ));
            }
        };
        let milliseconds = (fetching.elapsed().as_secs_f64() * 1e4).round() / 10.0;

        let options = ScanOptions::for_crs(crs.map_or(BodyCrs::Wgs84, BodyCrs::Epsg));
        blocking(move || {
            let mut outline = Outline::new(MAX_POINTS);
            reproject::scan(&body, &options, &mut outline)
                .map_err(|error| Fault::configuration(error.to_string()))?;
            Ok(BodyDetails {
                bytes: body.len() as u64,
                vertices: envelope.vertex_count.unwrap_or_default(),
                milliseconds,
                is_stored,
                lines: outline.rounded(),
            })
        })
        .await
    }
}

async fn fetched(store: Option<&Store>, claim: ClaimCheck) -> Result<bytes::Bytes, Fault> {
    let store = store.ok_or_else(|| {
        Fault::configuration(message!(
            "cannot fetch the body: no store is named; hint: restart with --store URL"
        ))
    })?;
    if claim.length > MAX_BODY_BYTES {
        return Err(Fault::configuration(message!(
            "cannot draw a body of {} bytes: the limit is {MAX_BODY_BYTES}",
            claim.length
        )));
    }
    let body = fetch(store, claim, BodyDestination::Memory).await?;
    Ok(body.map(|body| body.bytes().clone()).unwrap_or_default())
}
