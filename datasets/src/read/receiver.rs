//! End of the engine during a read: passes the features on, and counts those that cannot be read.

use std::{collections::HashSet, fmt, sync::Arc};

use async_trait::async_trait;
use geoclaim_common::{
    Envelope, Fault, FaultKind, Spool,
    envelope::Content,
    fetch::{BodyDestination, fetch},
    store::Store,
};
use geoclaim_consumer::{
    ConsumeSettings, StateRow,
    areas::AreaSet,
    resolve::BodyBytes,
    sink::{Change, Effect, FeatureState, PlainFeature, Sink},
};
use geoclaim_geometry::{
    extent::{MeasureOptions, measure},
    geojson::{BodyCrs, GeoJsonType, ScanOptions},
};
use geoclaim_shard::plumbing::{FeatureRow, Selection, Worker};
use parking_lot::Mutex;

use super::ReadReport;
use crate::{FeatureChange, RegionFeature, release::missing_body, topics::blocking};

/// Function that takes the next features. It may block.
pub(crate) type TakeFeatures = dyn Fn(Vec<RegionFeature>) -> Result<(), Fault> + Send + Sync;

/// Sink of the engine.
#[derive(Clone)]
pub(super) struct FeatureReceiver {
    pub(super) take: Arc<TakeFeatures>,
    pub(super) spool: Spool,
    pub(super) crs: Option<geoclaim_geometry::geojson::Epsg>,
    pub(super) columns: Option<Arc<[String]>>,
    pub(super) passes_absent: bool,
    /// If `passes_absent`, the ids of the rows that the engine has got and has not returned.
    pub(super) awaited: Arc<Mutex<HashSet<String>>>,
    pub(super) report: Arc<Mutex<ReadReport>>,
}

impl FeatureReceiver {
    /// Counts the features that match the areas and the filter, drops the unwanted columns, and
    /// gives them to `take`. Features that do not match come as `Left`, and are discarded,
    /// unless `passes_absent` asks for them, so that a copy can delete them.
    fn pass(&self, mut features: Vec<RegionFeature>) -> Result<(), Fault> {
        self.report.lock().features += features
            .iter()
            .filter(|feature| is_selected(feature))
            .count() as u64;
        if self.passes_absent {
            // `awaited` has the ids that were sent to the consumer's engine. Those that never come
            // back are reported as having left at the end, so these are crossed off.
            let mut awaited = self.awaited.lock();
            for feature in &features {
                awaited.remove(&feature.id);
            }
        } else {
            features.retain(is_selected);
        }

        if let Some(columns) = &self.columns {
            for feature in &mut features {
                feature.keep_columns(columns);
            }
        }
        (self.take)(features)
    }

    fn feature_of(&self, change: &Change) -> Result<RegionFeature, Fault> {
        let id = &change.feature_id;
        match change.state() {
            Some(state) => RegionFeature::in_system(id, state, self.crs, &self.spool),
            None => Ok(RegionFeature::bare(id.clone(), FeatureChange::Left)),
        }
    }

    /// Returns the feature of a row; `None` if it needs the consumer's engine, for a download or for
    /// clipping.
    fn examine(
        &self,
        row: &FeatureRow,
        selection: &Selection,
    ) -> Result<Option<RegionFeature>, Fault> {
        let areas = &selection.areas;
        // A fast path for a feature that lies wholly in an area, and needs no transformation.
        if self.crs.is_none()
            && let Some(plain) = PlainFeature::of(&row.envelope, areas)
        {
            return Ok(Some(if areas.admits(plain.id, || plain.properties)? {
                RegionFeature::of_plain(plain)
            } else {
                RegionFeature::bare(plain.id.to_owned(), FeatureChange::Left)
            }));
        }

        StateRow::examine(&row.envelope, row.entry.position, areas)
            .filter(|change| {
                change
                    .state()
                    .is_none_or(|state| selection.leaves_whole(state))
            })
            .map(|change| self.feature_of(&change))
            .transpose()
    }

    /// Checks and passes on the rows that need neither a download nor clipping. Returns the others.
    pub(super) fn pass_inline(
        &self,
        rows: Vec<FeatureRow>,
        selection: &Selection,
    ) -> Result<Vec<FeatureRow>, Fault> {
        let mut features = Vec::with_capacity(rows.len());
        let mut others = Vec::new();
        for row in rows {
            match self.examine(&row, selection).map_err(not_retried)? {
                Some(feature) => features.push(feature),
                None => others.push(row),
            }
        }

        self.pass(features).map_err(not_retried)?;
        if self.passes_absent {
            self.awaited
                .lock()
                .extend(others.iter().map(|row| row.entry.feature_id.clone()));
        }
        Ok(others)
    }

    /// Passes on the rows that the engine has discarded, as features that have left.
    pub(super) fn pass_discarded(&self) -> Result<(), Fault> {
        let ids = std::mem::take(&mut *self.awaited.lock());
        for id in ids {
            (self.take)(vec![RegionFeature::bare(id, FeatureChange::Left)])?;
        }
        Ok(())
    }

    /// Counts features that cannot be read. `id` and `fault` are those of the first.
    pub(super) fn count_unreadable(&self, count: u64, id: &str, fault: &Fault) {
        let mut report = self.report.lock();
        report.unreadable += count;
        if report.first_fault.is_some() {
            return;
        }

        let mut cause = Fault::new(fault.kind, &fault.message).caused_by(fault);
        if fault.kind == FaultKind::Missing {
            cause = missing_body(&cause);
        }
        let first = Fault::new(fault.kind, message!("{id:?}: {cause}")).caused_by(&cause);
        report.first_unreadable = Some(first.one_line());
        report.first_fault = Some(first);
    }

    /// Passes on a feature without coordinates. The engine would discard it, because it intersects no area.
    pub(super) fn pass_without_coordinates(
        &self,
        envelope: Envelope,
        store: &Store,
        world: &Arc<AreaSet>,
        settings: &ConsumeSettings,
        worker: &Worker,
    ) -> Result<(), Fault> {
        let body = match envelope.content {
            Content::Inline(body) => Ok(Some(body.bytes)),
            Content::Claim(claim) if claim.length <= settings.body_bytes => worker
                .wait(fetch(store, claim, BodyDestination::File(&self.spool)))
                .map(|body| body.map(|body| body.bytes().clone())),
            _ => Err(Fault::new(FaultKind::TooLarge, "its body is too large")),
        };
        let state = body.map(Option::unwrap_or_default).and_then(|body| {
            let state = measure_body(body, BodyCrs::IgnoredMember, world)?;
            if state.extent.vertex_count != 0 {
                return Err(Fault::malformed("its envelope denies its coordinates"));
            }
            Ok(state)
        });

        let id = &envelope.feature_id;
        match state {
            Ok(state) if !passes_filter(world, id, &state)? => {
                self.pass(vec![RegionFeature::bare(id.clone(), FeatureChange::Left)])
            }
            Ok(state) => self.pass(vec![RegionFeature::of_state(id, &state, &self.spool)?]),
            // A failure of the store ends the read. Any other concerns only this feature.
            Err(fault)
                if matches!(
                    fault.kind,
                    FaultKind::Unavailable | FaultKind::Configuration
                ) =>
            {
                Err(fault)
            }
            Err(fault) => {
                self.count_unreadable(1, id, &fault);
                Ok(())
            }
        }
    }
}

fn is_selected(feature: &RegionFeature) -> bool {
    feature.change == FeatureChange::Upsert
}

/// Gives a fault a kind that is not retried, because a retry would pass features on twice.
fn not_retried(fault: Fault) -> Fault {
    Fault::configuration(&fault.message).caused_by(&fault)
}

fn passes_filter(world: &AreaSet, id: &str, state: &FeatureState) -> Result<bool, Fault> {
    let has_geometry =
        state.members.kind != GeoJsonType::Feature || state.members.geometry.is_some();
    let properties = state.properties().unwrap_or_default();
    world.filter().map_or(Ok(true), |filter| {
        filter.matches_feature(id, properties, has_geometry)
    })
}

/// Scans a GeoJSON body for its extent and members, and returns its state without testing it against the
/// areas.
pub(super) fn measure_body(
    body: bytes::Bytes,
    crs: BodyCrs,
    areas: &Arc<AreaSet>,
) -> Result<FeatureState, Fault> {
    let options = MeasureOptions {
        scan: ScanOptions::for_crs(crs),
        ..MeasureOptions::default()
    };
    let (extent, members) = measure(&body, &options).map_err(Fault::malformed)?;
    Ok(FeatureState {
        areas: Vec::new(),
        areas_digest: Default::default(),
        area_set: Arc::clone(areas),
        clipped_to: None,
        is_cut: false,
        crs,
        body: BodyBytes::Inline(body),
        extent,
        members,
    })
}

#[async_trait]
impl Sink for FeatureReceiver {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let receiver = self.clone();
        blocking(move || {
            let features = batch.iter().map(|change| receiver.feature_of(change));
            receiver.pass(features.collect::<Result<_, _>>()?)?;

            let effects = batch.iter().map(|change| {
                if change.state().is_some() {
                    Effect::Applied
                } else {
                    Effect::NotStored
                }
            });
            Ok(effects.collect())
        })
        .await
        .map_err(not_retried)
    }

    /// The state has each feature once, so their order does not matter.
    fn keeps_newest(&self) -> bool {
        true
    }
}

impl fmt::Debug for FeatureReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FeatureReceiver")
    }
}
