//! Sink that clips features to the areas before another sink stores them.
//!
//! The other sink receives only the part of each feature that lies in the areas.
//! [`FeatureState::clipped_to`] has a digest of the areas which the feature meets. After these
//! areas have changed, a feature is clipped again with its next event, or when its last event is
//! read again.
//!
//! A feature that lies entirely within the areas stays as it is, and has no digest. So does one
//! that cannot be clipped, for example because the direction of an edge is ambiguous.
//!
//! A feature that only touches the boundary of the areas has no part in them. The other sink treats
//! it like one that meets no area.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use geoclaim_common::{
    Fault, FaultKind, Message, ToMessage, limits, stream::PartitionProgress, task, telemetry,
};
use geoclaim_geometry::{extent::measure, geojson::BodyCrs};

use super::{
    Bookmark, BookmarkMove, Change, ChangeKind, Effect, FeatureState, Features, MatchedEnvelope,
    Replica, Sink, encoded_twice,
};
use crate::{
    areas::{AreaSet, AreaSetDigest},
    clip::{AreaWindows, bbox_of, clip, is_clipped},
    resolve::{BodyBytes, ClippedBody},
};

/// Sink that clips features to the areas before another sink stores them.
#[derive(Debug)]
pub struct ClippingSink {
    sink: Arc<dyn Sink>,
    max_clipped_bytes: u64,
    keeps_crs: bool,
}

impl ClippingSink {
    /// Creates the sink. `sink` stores the clipped features.
    pub fn new(sink: Arc<dyn Sink>) -> Self {
        Self {
            sink,
            max_clipped_bytes: limits::BODY_BYTES,
            keeps_crs: false,
        }
    }

    /// Sets the maximum length of a body that is clipped, in bytes, because clipping needs memory.
    /// Default: 268,435,456 (256 MiB). A longer body is stored whole.
    #[must_use]
    pub fn clipping_up_to(mut self, max_clipped_bytes: u64) -> Self {
        self.max_clipped_bytes = max_clipped_bytes;
        self
    }

    /// Sets whether a feature within an area stays in its CRS. Default: it gets WGS 84.
    #[must_use]
    pub fn keeping_systems(mut self, keeps_crs: bool) -> Self {
        self.keeps_crs = keeps_crs;
        self
    }

    /// Clips the features of a batch, several at the same time. Those that cannot be clipped stay
    /// whole.
    ///
    /// # Errors
    /// Returns an error if a feature that was fetched in part was not prepared by
    /// [`Sink::prepare_part`].
    async fn clip(&self, batch: &[Change]) -> Result<Vec<Change>, Fault> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let clipping: Vec<_> = batch
            .iter()
            .map(|change| self.clip_change(change))
            .collect();
        stream::iter(clipping).buffered(cores).try_collect().await
    }

    /// Returns a change with its state clipped to the areas. The feature leaves if no part remains.
    /// One that cannot be clipped stays whole, unless it is partial or too large for the sink.
    async fn clip_change(&self, change: &Change) -> Result<Change, Fault> {
        let mut change = Change {
            near_areas: change.near_areas.map(of_clipping),
            ..change.clone()
        };

        if let ChangeKind::Upsert(state) = &change.kind
            && state.clipped_to.is_none()
        {
            match self.clip_state(state).await {
                Ok(Some(clipped)) => change.kind = ChangeKind::Upsert(Box::new(clipped)),
                Ok(None) => {}
                Err(why) if matches!(state.body, BodyBytes::Partial(_)) => {
                    return Err(Fault::configuration(message!(
                        "{why}; hint: pass features that were fetched in part to `prepare_part` first"
                    )));
                }
                Err(why) => {
                    self.check_memory(state, &why)?;
                    telemetry::not_clipped(&change.feature_id, &why);
                    // Without this digest, a replay does not skip the event. It can then
                    // clip the feature, for example with more memory.
                    change.near_areas = None;
                }
            }
        }

        if let ChangeKind::Upsert(state) = &mut change.kind {
            state.is_cut = state.clipped_to.is_none();
        }
        if change.state().is_some_and(is_clipped_away) {
            change.kind = ChangeKind::Leave;
        }
        Ok(change)
    }

    /// Checks that the other sink has enough memory for a whole feature. The consumer has reserved
    /// only as much as clipping needs.
    fn check_memory(&self, state: &FeatureState, why: impl ToMessage) -> Result<(), Fault> {
        let length = state.body.bytes().len() as u64;
        let needed = self
            .sink
            .memory_for(length, Some(state.extent.vertex_count));
        let allowed = self.max_clipped_bytes.saturating_mul(2);
        if needed <= allowed {
            return Ok(());
        }
        let detail = message!(
            "{why}; cannot store the whole feature either: the sink needs {needed} bytes of memory, and may use {allowed}"
        );
        Err(Fault::new(FaultKind::Rejected, detail))
    }

    /// Clips a state on another thread, as [`clip_state`] does.
    async fn clip_state(&self, state: &FeatureState) -> Result<Option<FeatureState>, Message> {
        if stays_whole(state, self.keeps_crs) {
            return Ok(None);
        }

        let state = state.clone();
        let max_bytes = self.max_clipped_bytes;
        let clipping = task::spawn_blocking(move || clip_state(&state, max_bytes));
        // If the overlay panics, the process continues.
        clipping.await.unwrap_or_else(|error| {
            Err(message!(
                "cannot clip the body: the overlay failed: {error}"
            ))
        })
    }
}

/// Returns whether a state lies within a single area, as most do, and needs no other CRS.
pub fn stays_whole(state: &FeatureState, keeps_crs: bool) -> bool {
    !matches!(state.body, BodyBytes::Partial(_))
        && (keeps_crs || !matches!(state.crs, BodyCrs::Epsg(_)))
        && bbox_of(state).is_ok_and(|bbox| state.area_set.clipping(state.crs).contains(&bbox))
}

/// Clips a small feature on this thread. Returns `None` if no part of it remains. One that cannot be clipped stays whole.
pub fn clipped_at_once(
    id: &str,
    state: FeatureState,
    keeps_crs: bool,
    max_bytes: u64,
) -> Option<FeatureState> {
    if stays_whole(&state, keeps_crs) {
        return Some(state);
    }

    let clipped = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        clip_state(&state, max_bytes)
    }));
    match clipped.unwrap_or_else(|_| Err("cannot clip the body: the overlay failed".into())) {
        Ok(Some(clipped)) => (!is_clipped_away(&clipped)).then_some(clipped),
        Ok(None) => Some(state),
        Err(why) => {
            telemetry::not_clipped(id, &why);
            Some(state)
        }
    }
}

/// Clips a state to all areas near it. Returns `None` if it lies entirely within them.
fn clip_state(state: &FeatureState, max_bytes: u64) -> Result<Option<FeatureState>, Message> {
    let bbox = bbox_of(state)?;
    // A point on the border in its own CRS can be just outside it in WGS 84, so it is never clipped.
    let is_matched_point =
        state.extent.vertex_count == 1 && state.area_set.written_for(state.crs).is_some();
    let world = is_matched_point.then(AreaSet::world);
    let areas = world
        .as_ref()
        .unwrap_or(&state.area_set)
        .clipping(state.crs);
    let polygons = areas
        .polygons_near(&bbox)
        .ok_or("cannot clip the body: too many areas are near it")?;
    let within = AreaWindows::new(&polygons, &bbox);
    if !is_clipped(state, &within, None) {
        return Ok(None);
    }

    let text = clip(state, &within, None, max_bytes)?.to_bytes();
    let (extent, members) =
        measure(&text, &Default::default()).map_err(|error| message!("{error}"))?;
    let body = ClippedBody {
        text,
        claim: state.body.claim(),
        whole: state.extent.clone(),
        crs: state.crs,
        reservation: state.body.reservation(),
    };
    Ok(Some(FeatureState {
        clipped_to: Some(state.areas_digest),
        crs: BodyCrs::IgnoredMember,
        body: BodyBytes::Clipped(Arc::new(body)),
        extent,
        members,
        areas: state.areas.clone(),
        area_set: Arc::clone(&state.area_set),
        ..*state
    }))
}

/// Returns whether a feature was clipped, and no part of it remains.
fn is_clipped_away(state: &FeatureState) -> bool {
    state.clipped_to.is_some() && state.extent.bbox.is_none()
}

/// Returns the digest of the areas near a feature that is clipped to them.
fn of_clipping(near_areas: AreaSetDigest) -> AreaSetDigest {
    near_areas.salted_with("clipped")
}

#[async_trait]
impl Sink for ClippingSink {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        self.apply_with_progress(batch, Vec::new()).await
    }

    async fn apply_with_progress(
        &self,
        batch: Arc<Vec<Change>>,
        progress: Vec<PartitionProgress>,
    ) -> Result<Vec<Effect>, Fault> {
        let clipped = self.clip(&batch).await?;
        self.sink
            .apply_with_progress(Arc::new(clipped), progress)
            .await
    }

    async fn has_applied(&self, events: Arc<Vec<MatchedEnvelope>>) -> Result<Vec<bool>, Fault> {
        let events = events.iter().map(|event| MatchedEnvelope {
            near_areas: event.near_areas.map(of_clipping),
            ..event.clone()
        });
        self.sink.has_applied(Arc::new(events.collect())).await
    }

    fn keeps_newest(&self) -> bool {
        self.sink.keeps_newest()
    }

    fn max_events(&self) -> Option<usize> {
        self.sink.max_events()
    }

    fn takes_parts(&self) -> bool {
        true
    }

    /// Clips the part. A feature that cannot be clipped is stored whole, so the consumer must fetch
    /// it.
    async fn prepare_part(&self, state: Box<FeatureState>) -> Result<Box<FeatureState>, Message> {
        Ok(self.clip_state(&state).await?.map_or(state, Box::new))
    }

    fn memory_for(&self, length: u64, vertex_count: Option<u64>) -> u64 {
        encoded_twice(length, vertex_count)
            .max(self.sink.memory_for(length, vertex_count))
            .min(self.max_clipped_bytes.saturating_mul(2))
    }

    async fn features(&self, cursor: u64) -> Result<Features, Fault> {
        self.sink.features(cursor).await
    }

    async fn store_discarded(&self, note: Vec<u8>, max_bytes: u64) -> Result<(), Fault> {
        self.sink.store_discarded(note, max_bytes).await
    }

    async fn load_discarded(&self) -> Result<Vec<Vec<u8>>, Fault> {
        self.sink.load_discarded().await
    }

    async fn bookmarks(&self, topic: &str) -> Result<Option<Vec<Bookmark>>, Fault> {
        self.sink.bookmarks(topic).await
    }

    async fn move_bookmarks(&self, topic: &str, moves: Vec<BookmarkMove>) -> Result<bool, Fault> {
        self.sink.move_bookmarks(topic, moves).await
    }

    fn replica(&self) -> Option<&dyn Replica> {
        self.sink.replica()
    }

    async fn forget(&self, older_than: Duration, most: u32) -> Result<u64, Fault> {
        self.sink.forget(older_than, most).await
    }

    async fn close(&self) -> Result<(), Fault> {
        self.sink.close().await
    }
}
