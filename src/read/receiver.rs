//! End of the engine during a read: passes the features on, and counts those that cannot be read.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use geoclaim_common::{
    Envelope, Fault, FaultKind, Spool,
    envelope::Content,
    fetch::{BodyDestination, fetch},
    store::Store,
};
use geoclaim_consumer::{
    ConsumeSettings,
    areas::AreaSet,
    resolve::BodyBytes,
    sink::{Change, Effect, FeatureState, Sink},
};
use geoclaim_geometry::{
    extent::{MeasureOptions, measure},
    geojson::{BodyCrs, ScanOptions},
};
use parking_lot::Mutex;

use super::{ReadReport, RegionFeature};
use crate::{state::Worker, topics::blocking};

/// Function that takes the next features. It may block.
pub(crate) type TakeFeatures = dyn Fn(Vec<RegionFeature>) -> Result<(), Fault> + Send + Sync;

/// Sink of the engine.
#[derive(Clone)]
pub(super) struct FeatureReceiver {
    pub(super) take: Arc<TakeFeatures>,
    pub(super) spool: Spool,
    pub(super) report: Arc<Mutex<ReadReport>>,
}

impl FeatureReceiver {
    fn pass(&self, features: Vec<RegionFeature>) -> Result<(), Fault> {
        self.report.lock().features += features.len() as u64;
        (self.take)(features)
    }

    /// Counts features that cannot be read. `id` and `fault` are those of the first.
    pub(super) fn leave_out(&self, count: u64, id: &str, fault: &Fault) {
        let mut report = self.report.lock();
        report.unreadable += count;
        let first = || format!("{id:?}: {}", fault.one_line());
        report.first_unreadable.get_or_insert_with(first);
    }

    /// Passes on a feature without coordinates. The engine would discard it, because it meets no area.
    pub(super) fn pass_placeless(
        &self,
        envelope: Envelope,
        (store, world): (&Store, &Arc<AreaSet>),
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
        let crs = BodyCrs::IgnoredMember;
        let options = MeasureOptions {
            scan: ScanOptions {
                crs,
                ..ScanOptions::default()
            },
            ..MeasureOptions::default()
        };
        let state = body.map(Option::unwrap_or_default).and_then(|body| {
            let measured = measure(&body, &options);
            let (extent, members) = measured.map_err(|why| Fault::malformed(why.to_string()))?;
            if extent.vertex_count > 0 {
                return Err(Fault::malformed("its envelope denies its coordinates"));
            }
            Ok(FeatureState {
                areas: Vec::new(),
                areas_digest: Default::default(),
                area_set: Arc::clone(world),
                clipped_to: None,
                crs,
                body: BodyBytes::Inline(body),
                extent,
                members,
            })
        });
        let id = &envelope.feature_id;
        match state {
            Ok(state) => self.pass(vec![RegionFeature::of_state(id, &state, &self.spool)?]),
            Err(fault)
                if matches!(
                    fault.kind,
                    FaultKind::Unavailable | FaultKind::Configuration
                ) =>
            {
                Err(fault)
            }
            Err(fault) => {
                self.leave_out(1, id, &fault);
                Ok(())
            }
        }
    }
}

#[async_trait]
impl Sink for FeatureReceiver {
    async fn apply(&self, batch: Arc<Vec<Change>>) -> Result<Vec<Effect>, Fault> {
        let receiver = self.clone();
        let pass = move || {
            let (mut features, mut effects) = (Vec::new(), Vec::new());
            for change in batch.iter() {
                let convert =
                    |state| RegionFeature::of_state(&change.feature_id, state, &receiver.spool);
                let feature = change.state().map(convert).transpose()?;
                effects.push(
                    feature
                        .as_ref()
                        .map_or(Effect::NotStored, |_| Effect::Applied),
                );
                features.extend(feature);
            }
            receiver.pass(features).map(|()| effects)
        };
        // A retry would pass features on twice.
        let passed = blocking(pass).await;
        passed.map_err(|fault| Fault::configuration(fault.detail))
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
