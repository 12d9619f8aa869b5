//! Turns the envelopes of a state, or of large geometries, into verified features.
//!
//! Batches of rows pass the checks of the consumer's engine on all cores. The rows that need more, such as a
//! download, then pass the engine itself.

use std::{sync::Arc, time::Duration};

use geoclaim_common::{Envelope, Fault, store::Store};
use geoclaim_consumer::{
    ConsumeCounters, ConsumeSettings, Consumer, RowPurpose, areas::AreaSet, resolve::BodyCache,
};
use geoclaim_shard::plumbing::{FeatureRow, OrderedWork, RowSender, Selection, Worker, apply_rows};
use parking_lot::Mutex;

use super::{
    ReadReport,
    receiver::{FeatureReceiver, TakeFeatures},
};
use crate::{StateProgress, base::selection::TableChoice, release::ReleaseFiles, topics::blocking};

/// Most rows of a batch, and the size of their envelopes at which it ends.
const BATCH_ROWS: usize = 1_024;
const BATCH_BYTES: usize = 512 << 10;

/// Function that takes the next row of a state.
pub(super) type TakeRow<'a> = dyn FnMut(FeatureRow) -> Result<(), Fault> + 'a;

/// How rows become features.
pub(crate) struct RowReading {
    pub(crate) store: Store,
    /// `None` for all features, also those without a geometry.
    pub(crate) areas: Option<Arc<AreaSet>>,
    pub(crate) is_clipping: bool,
    /// Without a CRS, the features are in WGS 84.
    pub(crate) choice: TableChoice,
    /// Whether a feature that is not selected is passed on as having left.
    pub(crate) passes_absent: bool,
    pub(crate) settings: ConsumeSettings,
    pub(crate) cache: Option<BodyCache>,
    pub(crate) progress: StateProgress,
}

/// Lets other threads turn rows into features.
struct RowExaminer<'w, F> {
    shared: Arc<(FeatureReceiver, Selection)>,
    examining: OrderedWork<'w, Result<Vec<FeatureRow>, Fault>>,
    /// Takes the rows that need the engine.
    send: F,
    /// The next batch, and the size of its envelopes.
    batch: Vec<FeatureRow>,
    batch_bytes: usize,
}

impl<F: FnMut(FeatureRow) -> Result<(), Fault>> RowExaminer<'_, F> {
    fn end_batch(&mut self) -> Result<(), Fault> {
        let rows = std::mem::replace(&mut self.batch, Vec::with_capacity(BATCH_ROWS));
        self.batch_bytes = 0;
        let shared = Arc::clone(&self.shared);
        self.examining.push(move || {
            let (receiver, selection) = &*shared;
            receiver.pass_inline(rows, selection)
        });
        let waits_for_all = false;
        self.send_to_engine(waits_for_all)
    }

    fn send_to_engine(&mut self, waits_for_all: bool) -> Result<(), Fault> {
        while let Some(others) = self.examining.take(waits_for_all)? {
            others?.into_iter().try_for_each(&mut self.send)?;
        }
        Ok(())
    }

    fn push(&mut self, row: FeatureRow) -> Result<(), Fault> {
        self.batch_bytes += row.envelope.len();
        self.batch.push(row);
        if self.batch.len() < BATCH_ROWS && self.batch_bytes < BATCH_BYTES {
            Ok(())
        } else {
            self.end_batch()
        }
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.end_batch()?;
        let waits_for_all = true;
        self.send_to_engine(waits_for_all)
    }
}

impl RowReading {
    /// Returns the reading of all rows and columns of a release.
    pub(crate) fn of_release(
        files: &ReleaseFiles,
        settings: &ConsumeSettings,
        progress: &StateProgress,
    ) -> Self {
        let mut settings = settings.clone();
        // Bodies are uploaded before their release, so there is no point in waiting for a missing one.
        settings.retry.fresh_window = Duration::ZERO;

        Self {
            store: Arc::clone(&files.0.store),
            areas: None,
            is_clipping: false,
            choice: TableChoice::default(),
            passes_absent: false,
            settings,
            cache: None,
            progress: progress.clone(),
        }
    }

    /// Returns the same reading for other rows. The cache stays with this one.
    pub(crate) fn again(&self) -> Self {
        Self {
            store: Arc::clone(&self.store),
            areas: self.areas.clone(),
            choice: self.choice.clone(),
            settings: self.settings.clone(),
            cache: None,
            progress: self.progress.clone(),
            ..*self
        }
    }

    /// Returns the size of the largest body that is clipped; `None` without clipping.
    pub(super) fn clip_bytes(&self) -> Option<u64> {
        (self.is_clipping && self.areas.is_some()).then_some(self.settings.budget_bytes / 2)
    }

    /// Passes the features in the areas to `take`, in no particular order. `produce` sends their rows from
    /// another thread. The report has the features, and the bytes of their bodies.
    pub(super) async fn run(
        self,
        take: Arc<TakeFeatures>,
        produce: impl FnOnce(&mut TakeRow<'_>, &Worker) -> Result<(), Fault> + Send + 'static,
    ) -> Result<ReadReport, Fault> {
        let clip_bytes = self.clip_bytes();
        let Self {
            store,
            areas,
            settings,
            ..
        } = self;
        let crs = self.choice.system()?;
        let receiver = FeatureReceiver {
            take,
            spool: settings.spool.clone(),
            crs,
            columns: self.choice.columns.map(Arc::from),
            passes_absent: self.passes_absent,
            awaited: Arc::default(),
            report: Arc::new(Mutex::new(ReadReport::default())),
        };

        let mut engine_areas = areas.clone().unwrap_or_else(|| Arc::new(AreaSet::world()));
        if let Some(filter) = &self.choice.filter {
            engine_areas = Arc::new(engine_areas.matching(Some(filter)));
        }
        let selection = Selection {
            areas: Arc::clone(&engine_areas),
            clip_bytes,
            keeps_systems: crs.is_some(),
        };
        let counters = Arc::<ConsumeCounters>::default();
        let engine = Consumer::builder(Arc::clone(&store), receiver.clone())
            .settings(settings.clone())
            .cache(self.cache)
            .counters(Arc::clone(&counters));
        let engine = selection.applied_to(engine, Arc::new(receiver.clone()));

        let final_receiver = receiver.clone();
        let send_rows = move |sender: &mut RowSender, worker: &Worker| {
            let mut examiner = RowExaminer {
                shared: Arc::new((receiver.clone(), selection)),
                examining: OrderedWork::new(worker),
                send: |row: FeatureRow| {
                    // Only a read without areas includes the features that have no coordinates.
                    if areas.is_none()
                        && let Some(envelope) = envelope_without_coordinates(&row)
                    {
                        receiver.pass_without_coordinates(
                            envelope,
                            &store,
                            &engine_areas,
                            &settings,
                            worker,
                        )
                    } else {
                        sender.feature(row)
                    }
                },
                batch: Vec::new(),
                batch_bytes: 0,
            };
            produce(&mut |row| examiner.push(row), worker)?;
            examiner.flush()
        };
        let ((), faults) = apply_rows(engine, RowPurpose::Read, &self.progress, send_rows).await?;

        if let Some((id, fault)) = faults.first {
            final_receiver.count_unreadable(faults.count, &id, &fault);
        }
        let report = final_receiver.report.lock().clone();
        blocking(move || final_receiver.pass_discarded()).await?;
        Ok(ReadReport {
            // The argument is the duration for the report, of which only the bytes are used.
            bytes_fetched: counters.report(0.0).bytes_fetched,
            ..report
        })
    }
}

/// Returns the envelope of a feature without coordinates.
fn envelope_without_coordinates(row: &FeatureRow) -> Option<Envelope> {
    if row.bbox.is_some() {
        return None;
    }
    Envelope::decode(&row.envelope)
        .ok()
        .filter(|envelope| envelope.vertex_count == Some(0))
}
