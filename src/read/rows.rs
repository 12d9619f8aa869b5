//! Turns the envelopes of a state, or of large geometries, into verified features.
//!
//! Batches of rows pass the checks of the consumer's engine on all cores. The rows that need more, such as a
//! download, then pass the engine itself.

use std::sync::Arc;

use geoclaim_common::{Envelope, Fault, store::Store};
use geoclaim_consumer::{
    ConsumeCounters, ConsumeSettings, Consumer, RowPurpose, areas::AreaSet, resolve::BodyCache,
};
use geoclaim_shard::plumbing::{FeatureRow, OrderedWork, RowSender, Selection, Worker, apply_rows};
use parking_lot::Mutex;

use super::{
    ReadReport,
    receiver::{BATCH, FeatureReceiver, TakeFeatures},
};
use crate::{StateProgress, base::selection::TableChoice, topics::blocking};

/// Function that takes the next row of a state.
pub(super) type TakeRow<'a> = dyn FnMut(FeatureRow) -> Result<(), Fault> + 'a;

/// How rows become features.
pub(crate) struct RowReading {
    pub(crate) store: Store,
    /// `None` for all features, also those without a place.
    pub(crate) areas: Option<Arc<AreaSet>>,
    pub(crate) is_clipping: bool,
    /// Without a system, the features are in WGS 84.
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
    batch: (Vec<FeatureRow>, usize),
}

impl<F: FnMut(FeatureRow) -> Result<(), Fault>> RowExaminer<'_, F> {
    fn end_batch(&mut self) -> Result<(), Fault> {
        let (rows, _) = std::mem::replace(&mut self.batch, (Vec::with_capacity(BATCH.0), 0));
        let shared = Arc::clone(&self.shared);
        self.examining
            .push(move || shared.0.pass_inline(rows, &shared.1));
        self.send_others(false)
    }

    fn send_others(&mut self, waits_for_all: bool) -> Result<(), Fault> {
        while let Some(others) = self.examining.take(waits_for_all)? {
            others?.into_iter().try_for_each(&mut self.send)?;
        }
        Ok(())
    }

    fn row(&mut self, row: FeatureRow) -> Result<(), Fault> {
        let (rows, bytes) = &mut self.batch;
        *bytes += row.envelope.len();
        rows.push(row);
        if rows.len() < BATCH.0 && *bytes < BATCH.1 {
            Ok(())
        } else {
            self.end_batch()
        }
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.end_batch()?;
        self.send_others(true)
    }
}

impl RowReading {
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
        let system = self.choice.system()?;
        let receiver = FeatureReceiver {
            take,
            spool: settings.spool.clone(),
            system,
            columns: self.choice.columns.map(Arc::from),
            passes_absent: self.passes_absent,
            awaited: Arc::default(),
            report: Arc::new(Mutex::new(ReadReport::default())),
        };
        let (outcome, counters) = (receiver.clone(), Arc::<ConsumeCounters>::default());
        let of_engine = areas.clone().unwrap_or_else(|| Arc::new(AreaSet::world()));
        let of_engine = match &self.choice.filter {
            Some(filter) => Arc::new(of_engine.matching(Some(filter))),
            None => of_engine,
        };
        let selection = Selection {
            areas: Arc::clone(&of_engine),
            clip_bytes,
            keeps_systems: system.is_some(),
        };
        let engine = Consumer::builder(Arc::clone(&store), receiver.clone())
            .settings(settings.clone())
            .cache(self.cache)
            .counters(Arc::clone(&counters));
        let engine = selection.applied_to(engine, Arc::new(receiver.clone()));
        let produce = move |sender: &mut RowSender, worker: &Worker| {
            let send = |row: FeatureRow| match placeless(&row).filter(|_| areas.is_none()) {
                Some(envelope) => {
                    receiver.pass_placeless(envelope, (&store, &of_engine), &settings, worker)
                }
                None => sender.feature(row),
            };
            let mut examiner = RowExaminer {
                shared: Arc::new((receiver.clone(), selection)),
                examining: OrderedWork::new(worker),
                send,
                batch: Default::default(),
            };
            produce(&mut |row| examiner.row(row), worker)?;
            examiner.flush()
        };
        let ((), faults) = apply_rows(engine, RowPurpose::Read, &self.progress, produce).await?;
        if let Some((id, fault)) = faults.first {
            outcome.leave_out(faults.count, &id, &fault);
        }
        let report = outcome.report.lock().clone();
        blocking(move || outcome.pass_discarded()).await?;
        Ok(ReadReport {
            bytes_fetched: counters.report(0.0).bytes_fetched,
            ..report
        })
    }
}

/// Returns the envelope of a feature without coordinates.
fn placeless(row: &FeatureRow) -> Option<Envelope> {
    let envelope = row.bbox.is_none().then(|| Envelope::decode(&row.envelope));
    envelope?.ok().filter(|it| it.vertex_count == Some(0))
}
