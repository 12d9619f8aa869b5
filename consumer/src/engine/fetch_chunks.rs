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
    record::{BodyRequest, EngineContext},
};
use crate::{
    areas::boxes_meet,
    resolve::{BodyReservation, PartialBody, rest_while_assigned},
    sink::{ChangeKind, MatchedEnvelope, Sink as _},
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

/// Result of a fetch of chunks.
pub(super) enum ChunkResult {
    /// The chunks were compared with the areas, as by [`check_body::examine`].
    Checked(Option<ChangeKind>),
    /// The whole body must be fetched.
    NeedsWholeBody,
}

impl EngineContext {
    /// Fetches the chunks near the areas, and compares them with the areas. Retries while the store
    /// is unavailable. With `patch_bytes`, fetches them only if they are shorter than that patch.
    pub(super) async fn fetch_chunks(
        &self,
        request: &BodyRequest,
        reservation: &Arc<BodyReservation>,
        patch_bytes: Option<u64>,
    ) -> ChunkResult {
        let BodyRequest { wanted, claim, .. } = request;
        if !self.can_fetch_chunks(wanted, *claim).await {
            return ChunkResult::NeedsWholeBody;
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            let examining = self.examine_chunks(wanted, *claim, reservation, patch_bytes);
            let fault = match examining.await {
                Ok(result) => return result,
                Err(fault) => fault,
            };
            match fault.kind {
                // The body is missing. The fetch of the whole body waits for it.
                FaultKind::Missing => return ChunkResult::NeedsWholeBody,
                FaultKind::Unavailable if attempts < MAX_ATTEMPTS => {
                    telemetry::retried("fetch chunks", &fault, attempts);
                    let assignment = request.in_flight.ticket.assignment();
                    if !rest_while_assigned(assignment, pause(attempts, &self.retry)).await {
                        return ChunkResult::NeedsWholeBody;
                    }
                }
                _ => {
                    telemetry::chunks_refused(&claim.key(), &fault);
                    self.counters.count_chunk_failure();
                    return ChunkResult::NeedsWholeBody;
                }
            }
        }
    }

    /// Returns whether the body has chunks that can be fetched, and the fetch is likely to save
    /// bytes.
    async fn can_fetch_chunks(&self, wanted: &MatchedEnvelope, claim: ClaimCheck) -> bool {
        let is_large = claim.stored_length() >= self.partial_fetch_bytes;
        let has_table = claim.encoded.is_some_and(|stored| stored.chunks.is_some());
        let is_wgs84 = !matches!(wanted.crs, BodyCrs::Epsg(_));
        if !is_large || !has_table || !is_wgs84 || !self.sink.takes_parts() {
            return false;
        }
        let Ok(Some(cover)) = wanted.envelope.cover() else {
            return false;
        };
        let Some(boxes) = wanted.areas.all().boxes_near(cover.bbox()) else {
            return false;
        };
        if claim.stored_length() < MAX_ESTIMATED_BYTES && is_mostly_near(&cover, &boxes) {
            return false;
        }
        !self.resolver.is_cached(claim).await
    }

    async fn examine_chunks(
        &self,
        wanted: &MatchedEnvelope,
        claim: ClaimCheck,
        reservation: &Arc<BodyReservation>,
        patch_bytes: Option<u64>,
    ) -> Result<ChunkResult, Fault> {
        let areas = Arc::clone(&wanted.areas);
        let started = Stopwatch::start();
        let boxes = |table: &ChunkTable| {
            check(&wanted.envelope, table)?;
            Ok(areas.all().boxes_near(&table.bbox))
        };
        let sink = self
            .sink
            .memory_for(claim.length, wanted.envelope.vertex_count);
        let max_bytes = sink / SHARE_OF_SINK;
        let body = self
            .resolver
            .resolve_chunks(claim, max_bytes, patch_bytes, boxes);
        let Some(body) = body.await? else {
            return Ok(ChunkResult::NeedsWholeBody);
        };
        let fetched_bytes = body.fetched_bytes;
        let areas = Arc::clone(&wanted.areas);
        let reservation = Arc::clone(reservation);
        let examine = move || {
            let partial = PartialBody::new(body.text, claim, reservation);
            check_body::examine_partial(partial, &body.table, &areas)
        };
        let examined = task::spawn_blocking(examine)
            .await
            .unwrap_or_else(|error| Err(Fault::malformed(error.to_string())))?;
        histogram!(metrics::FETCH_DURATION).record(started.elapsed());
        let examined = match examined {
            Some(ChangeKind::Upsert(state)) => match self.sink.prepare_part(state).await {
                Ok(state) => Some(ChangeKind::Upsert(state)),
                Err(why) => {
                    telemetry::part_not_clipped(&wanted.envelope.feature_id, &why);
                    self.counters.count_fetched_bytes(fetched_bytes);
                    return Ok(ChunkResult::NeedsWholeBody);
                }
            },
            other => other,
        };
        self.counters
            .count_partly_fetched(fetched_bytes, claim.stored_length());
        Ok(ChunkResult::Checked(examined))
    }
}

/// Returns whether most cells of a cover are near the areas. Without cells, the bbox must lie in
/// one of the boxes.
fn is_mostly_near(cover: &Cover, boxes: &[[f64; 4]]) -> bool {
    let cells = cover.boxes();
    if cells.len() <= 2 {
        let contain = |[west, south, east, north]: [f64; 4]| {
            boxes
                .iter()
                .any(|[w, s, e, n]| *w <= west && *s <= south && *e >= east && *n >= north)
        };
        return cells.into_iter().all(contain);
    }
    let is_near = |cell: &&[f64; 4]| boxes.iter().any(|bounds| boxes_meet(**cell, *bounds));
    let near = cells.iter().filter(is_near).count();
    near as f64 > MAX_CELLS * cells.len() as f64
}

/// Checks the table against the envelope. The fetch of the whole body then reports the difference.
fn check(envelope: &Envelope, table: &ChunkTable) -> Result<(), Fault> {
    let is_count = envelope
        .vertex_count
        .is_none_or(|count| count == table.vertex_count);
    let is_held = envelope
        .bbox
        .is_some_and(|bbox| bbox.contains(&table.bbox, check_body::TOLERANCE_DEGREES));
    if is_count && is_held && meets_each_chunk(envelope, table) {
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
