//! Fetches only the chunks of a body that are near the areas, for sinks that clip.

use std::sync::Arc;

use ::metrics::histogram;
use geoclaim_common::{
    ClaimCheck, Envelope, Fault, FaultKind,
    chunk_table::ChunkTable,
    clock::Stopwatch,
    fault::pause,
    task,
    telemetry::{self, metrics},
};
use geoclaim_geometry::{cover::Cover, geojson::BodyCrs};

use super::{
    check_body,
    fetch_patch::FetchResult,
    record::{BodyRequest, EngineContext},
};
use crate::{
    areas::boxes_meet,
    resolve::{BodyReservation, PartialBody, sleep_while_assigned},
    sink::{ChangeKind, MatchedEnvelope},
};

/// Maximum share of a cover's cells that are near the areas. Above it, the consumer fetches the
/// whole body without its chunk table.
const MAX_CELLS: f64 = 0.7;

/// Stored length, in bytes, from which the consumer ignores [`MAX_CELLS`]. The chunk table adds a
/// round trip, which costs less than fetching such a body.
const MAX_ESTIMATED_BYTES: u64 = 2 << 20;

/// Maximum number of attempts while the store is unavailable. Then, the whole body is fetched, with
/// its own retries.
const MAX_ATTEMPTS: u32 = 5;

/// Part of the sink's memory that the text of the chunks can have. The sink needs the rest to clip
/// it.
const SHARE_OF_SINK: u64 = 4;

impl EngineContext {
    /// Fetches the chunks near the areas, and compares them with the areas. Retries while the store
    /// is unavailable. With `patch_bytes`, fetches them only if they are shorter than that patch.
    /// Returns `None` if the whole body must be fetched.
    pub(super) async fn fetch_chunks(
        &self,
        request: &BodyRequest,
        reservation: &Arc<BodyReservation>,
        patch_bytes: Option<u64>,
    ) -> Option<FetchResult> {
        let BodyRequest { event, claim, .. } = request;
        if !self.can_fetch_chunks(event, *claim).await {
            return None;
        }

        let mut attempts = 0;
        loop {
            attempts += 1;
            let fault = match self
                .examine_chunks(event, *claim, reservation, patch_bytes)
                .await
            {
                Ok(result) => return result,
                Err(fault) => fault,
            };

            match fault.kind {
                // The body is missing. The fetch of the whole body waits for it.
                FaultKind::Missing => return None,
                FaultKind::Unavailable if attempts < MAX_ATTEMPTS => {
                    telemetry::retried("fetch chunks", &fault, attempts);
                    let assignment = request.in_flight.ticket.assignment();
                    if !sleep_while_assigned(assignment, pause(attempts, &self.retry)).await {
                        return None;
                    }
                }
                _ => {
                    telemetry::chunks_refused(&claim.key(), &fault);
                    self.counters.count_chunk_failure();
                    return None;
                }
            }
        }
    }

    /// Returns whether the body has chunks that can be fetched, and the fetch is likely to save
    /// bytes.
    async fn can_fetch_chunks(&self, event: &MatchedEnvelope, claim: ClaimCheck) -> bool {
        let is_large = claim.stored_length() >= self.partial_fetch_bytes;
        let has_table = claim.encoded.is_some_and(|stored| stored.chunks.is_some());
        let is_wgs84 = !matches!(event.crs, BodyCrs::Epsg(_));
        if !is_large || !has_table || !is_wgs84 || !self.sink.takes_parts() {
            return false;
        }

        let Ok(Some(cover)) = event.envelope.cover() else {
            return false;
        };
        let Some(boxes) = event.areas.all().boxes_near(cover.bbox()) else {
            return false;
        };
        if claim.stored_length() < MAX_ESTIMATED_BYTES && is_mostly_near(&cover, &boxes) {
            return false;
        }
        !self.resolver.is_cached(claim).await
    }

    /// Makes one attempt to fetch the chunks near the areas, compares them with the areas, and lets
    /// the sink prepare the part. Returns `None` if the chunks are of no use.
    async fn examine_chunks(
        &self,
        event: &MatchedEnvelope,
        claim: ClaimCheck,
        reservation: &Arc<BodyReservation>,
        patch_bytes: Option<u64>,
    ) -> Result<Option<FetchResult>, Fault> {
        let started = Stopwatch::start();
        let max_bytes = self
            .sink
            .memory_for(claim.length, event.envelope.vertex_count)
            / SHARE_OF_SINK;
        let body = self
            .resolver
            .resolve_chunks(claim, max_bytes, patch_bytes, |table| {
                check_table(&event.envelope, table)?;
                Ok(event.areas.all().boxes_near(&table.bbox))
            })
            .await?;
        let Some(body) = body else {
            return Ok(None);
        };

        let fetched_bytes = body.fetched_bytes;
        let areas = Arc::clone(&event.areas);
        let reservation = Arc::clone(reservation);
        let kind = task::spawn_blocking(move || {
            let partial = PartialBody {
                text: body.text,
                claim,
                reservation,
            };
            check_body::examine_partial(partial, &body.table, &areas)
        })
        .await
        .map_err(|error| Fault::malformed(error.to_string()))??;
        histogram!(metrics::FETCH_DURATION).record(started.elapsed());

        let kind = match kind {
            Some(ChangeKind::Upsert(state)) => match self.sink.prepare_part(state).await {
                Ok(state) => Some(ChangeKind::Upsert(state)),
                Err(reason) => {
                    telemetry::part_not_clipped(&event.envelope.feature_id, &reason);
                    self.counters.count_fetched_bytes(fetched_bytes);
                    return Ok(None);
                }
            },
            other => other,
        };
        self.counters
            .count_partly_fetched(fetched_bytes, claim.stored_length());
        Ok(Some(FetchResult::Checked(kind)))
    }
}

/// Returns whether most cells of a cover are near the areas. Without cells, the bbox must lie in
/// one of the boxes.
fn is_mostly_near(cover: &Cover, boxes: &[[f64; 4]]) -> bool {
    let cells = cover.boxes();
    if cells.len() <= 2 {
        return cells.into_iter().all(|[west, south, east, north]| {
            boxes
                .iter()
                .any(|[w, s, e, n]| *w <= west && *s <= south && *e >= east && *n >= north)
        });
    }

    let near_cells = cells
        .iter()
        .filter(|cell| boxes.iter().any(|bounds| boxes_meet(**cell, *bounds)))
        .count();
    near_cells as f64 > MAX_CELLS * cells.len() as f64
}

/// Checks the table against the envelope. The fetch of the whole body then reports the difference.
fn check_table(envelope: &Envelope, table: &ChunkTable) -> Result<(), Fault> {
    let has_same_count = envelope
        .vertex_count
        .is_none_or(|count| count == table.vertex_count);
    let contains_bbox = envelope
        .bbox
        .is_some_and(|bbox| bbox.contains(&table.bbox, check_body::TOLERANCE_DEGREES));
    if has_same_count && contains_bbox && meets_each_chunk(envelope, table) {
        return Ok(());
    }
    let detail = "the chunk table contradicts the envelope";
    Err(Fault::new(FaultKind::Mismatch, detail))
}

/// Returns whether the cover of an envelope meets the box of each chunk. Otherwise, it leaves out a
/// part of the body.
fn meets_each_chunk(envelope: &Envelope, table: &ChunkTable) -> bool {
    let Some(cover) = envelope.cells.as_ref().and(envelope.cover().ok().flatten()) else {
        return true;
    };
    let cells = cover.boxes();
    table.chunks.iter().all(|chunk| chunk.meets(&cells))
}
