//! Chooses between the patch of a body and its chunks.

use std::sync::Arc;

use geoclaim_common::{patch::PatchCheck, telemetry::trace};
use tracing::Instrument as _;

use super::{
    fetch_chunks::ChunkResult,
    record::{BodyRequest, EngineContext, RowPurpose},
};
use crate::{
    resolve::{BodyBytes, BodyReservation, OfferedPatch},
    sink::ChangeKind,
};

/// What a fetch has brought.
pub(super) enum FetchResult {
    /// The whole body, which is verified but not yet compared with its envelope.
    Whole(BodyBytes),
    /// The chunks near the areas were compared with the areas.
    Checked(Option<ChangeKind>),
}

impl EngineContext {
    /// Tries the patch of a body and its chunks, the cheaper one first. Returns `None` if the whole
    /// body must be fetched.
    pub(super) async fn take_shortcut(
        &self,
        request: &BodyRequest,
        patch: Option<OfferedPatch>,
        reservation: &Arc<BodyReservation>,
    ) -> Option<FetchResult> {
        let is_offered = patch.is_some();
        if let Some(patch) = patch
            && let Some(fetched) = self.fetch_patch(request, patch, reservation).await
        {
            return Some(fetched);
        }
        if let ChunkResult::Checked(kind) = self.fetch_chunks(request, reservation, None).await {
            return Some(FetchResult::Checked(kind));
        }
        // A job that reads the state once would gain nothing from a cache.
        let follows_edits = matches!(self.rows, None | Some(RowPurpose::Fill));
        if is_offered && follows_edits && !self.resolver.has_cache() {
            self.counters.patches.advise_cache();
        }
        None
    }

    /// Applies a patch if the cache has its base, unless the chunks near the areas are shorter.
    async fn fetch_patch(
        &self,
        request: &BodyRequest,
        patch: OfferedPatch,
        reservation: &Arc<BodyReservation>,
    ) -> Option<FetchResult> {
        let (claim, ticket) = (request.claim, &request.in_flight.ticket);
        let patch = self
            .resolver
            .wait_for_base(claim, patch)
            .await
            .filter(|_| !ticket.is_fenced())?;
        if may_exceed_chunks(request, patch)
            && let ChunkResult::Checked(kind) = self
                .fetch_chunks(request, reservation, Some(patch.length))
                .await
        {
            return Some(FetchResult::Checked(kind));
        }
        let body = self
            .resolver
            .resolve_patch(claim, patch, reservation)
            .instrument(trace::step(ticket.span(), "fetch patch"));
        Some(FetchResult::Whole(BodyBytes::Fetched(body.await?)))
    }
}

/// Returns whether a patch is longer than the chunk table, with which each fetch of chunks begins.
fn may_exceed_chunks(request: &BodyRequest, patch: PatchCheck) -> bool {
    let table = request.claim.encoded.and_then(|stored| stored.chunks);
    table.is_some_and(|table| patch.length > table.length)
}
