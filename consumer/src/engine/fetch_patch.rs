//! Chooses between the patch of a body and its chunks.

use std::sync::Arc;

use geoclaim_common::{patch::PatchCheck, telemetry::trace};
use tracing::Instrument as _;

use super::record::{BodyRequest, EngineContext, RowPurpose};
use crate::{
    resolve::{BodyBytes, BodyReservation, OfferedPatch},
    sink::ChangeKind,
};

/// Result of a successful fetch.
pub(super) enum FetchResult {
    /// The whole body, which is verified but not yet compared with its envelope.
    Whole(BodyBytes),
    /// The chunks near the areas were compared with the areas.
    Checked(Option<ChangeKind>),
}

impl EngineContext {
    /// Tries the patch of a body and its chunks, the cheaper one first. Returns `None` if the whole
    /// body must be fetched.
    pub(super) async fn fetch_patch_or_chunks(
        &self,
        request: &BodyRequest,
        patch: Option<OfferedPatch>,
        reservation: &Arc<BodyReservation>,
    ) -> Option<FetchResult> {
        let is_offered = patch.is_some();
        if let Some(patch) = patch
            && let Some(result) = self.fetch_patch(request, patch, reservation).await
        {
            return Some(result);
        }
        if let Some(result) = self.fetch_chunks(request, reservation, None).await {
            return Some(result);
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
        let ticket = &request.in_flight.ticket;
        let patch = self.resolver.wait_for_base(request.claim, patch).await?;
        if ticket.is_fenced() {
            return None;
        }

        if may_exceed_chunks(request, patch)
            && let Some(result) = self
                .fetch_chunks(request, reservation, Some(patch.length))
                .await
        {
            return Some(result);
        }

        let body = self
            .resolver
            .resolve_patch(request.claim, patch, reservation)
            .instrument(trace::step(ticket.span(), "fetch patch"))
            .await?;
        Some(FetchResult::Whole(BodyBytes::Fetched(body)))
    }
}

/// Returns whether a patch is longer than the chunk table, with which each fetch of chunks begins.
fn may_exceed_chunks(request: &BodyRequest, patch: PatchCheck) -> bool {
    request
        .claim
        .encoded
        .and_then(|stored| stored.chunks)
        .is_some_and(|table| patch.length > table.length)
}
