//! Run of a read job: from the rows of the state, through the engine, to the caller.

use std::sync::Arc;

use geoclaim_common::{
    Envelope, Fault, Timestamp,
    clock::Stopwatch,
    store::{self, Store},
};
use geoclaim_consumer::{ConsumeCounters, Consumer, RowPurpose, areas::AreaSet};
use parking_lot::Mutex;

use super::{
    ReadJob, ReadReport, StateOrigin,
    receiver::{FeatureReceiver, TakeFeatures},
    stored::last_snapshot,
};
use crate::{
    copy::{RowSender, apply_rows},
    selection::Selection,
    state::{CurrentState, FeatureRow, Manifest, Region, Snapshots, Worker, near_rows, span},
};

/// Rows of the state, ready to be read.
enum StateRows {
    Region(Box<Region>),
    Snapshot(Snapshots, Box<Manifest>),
}

impl ReadJob {
    /// Passes all features to `take`, in no particular order.
    pub(crate) async fn run(mut self, take: Arc<TakeFeatures>) -> Result<ReadReport, Fault> {
        let started = Stopwatch::start();
        self.settings.validate()?;
        let mut report = ReadReport::default();
        let (store, rows) = self.open(&mut report).await?;
        let receiver = FeatureReceiver {
            take,
            spool: self.settings.spool.clone(),
            report: Arc::new(Mutex::new(report)),
        };
        let outcome = receiver.clone();
        let counters = Arc::<ConsumeCounters>::default();
        let areas = self.areas.clone();
        let of_engine = areas.clone().unwrap_or_else(|| Arc::new(AreaSet::world()));
        let is_clipping = self.is_clipping && areas.is_some();
        let selection = Selection {
            areas: Arc::clone(&of_engine),
            clip_bytes: is_clipping.then_some(self.settings.budget_bytes / 2),
        };
        let engine = Consumer::builder(Arc::clone(&store), receiver.clone())
            .settings(self.settings.clone())
            .cache(self.cache)
            .counters(Arc::clone(&counters));
        let engine = selection.applied_to(engine, Arc::new(receiver.clone()));
        let settings = self.settings;
        let produce = move |sender: &mut RowSender, worker: &Worker| {
            let visit = |row: FeatureRow| match placeless(&row).filter(|_| areas.is_none()) {
                Some(envelope) => {
                    receiver.pass_placeless(envelope, (&store, &of_engine), &settings, worker)
                }
                None => sender.feature(row),
            };
            match rows {
                StateRows::Region(region) => {
                    worker.begin("features read");
                    region.each_row(worker, visit)
                }
                StateRows::Snapshot(snapshots, manifest) => {
                    near_rows(&snapshots, &manifest, areas.as_deref(), worker, visit)
                }
            }
        };
        let ((), faults) = apply_rows(engine, RowPurpose::Read, &self.progress, produce).await?;
        if let Some((id, fault)) = faults.first {
            outcome.leave_out(faults.count, &id, &fault);
        }
        let report = outcome.report.lock().clone();
        Ok(ReadReport {
            snapshot_bytes: self.progress.bytes_read(),
            bytes_fetched: counters.report(0.0).bytes_fetched,
            seconds: started.elapsed().as_secs_f64(),
            ..report
        })
    }

    /// Opens the store and the state, and notes in the report what that lacks.
    async fn open(&mut self, report: &mut ReadReport) -> Result<(Store, StateRows), Fault> {
        match &self.origin {
            StateOrigin::Topic(connection) => {
                connection.place().validate()?;
                connection.topic_name().clone_into(&mut self.settings.topic);
                // First, because a missing topic explains a missing store.
                span(connection).await?;
                let store = connection.readable_store().await?;
                let state = CurrentState::find(connection, &store).await?;
                let region = Region::read_within(state, self.areas.clone(), &self.progress).await?;
                report.state_complete = region.reader.is_complete();
                Ok((store, StateRows::Region(Box::new(region))))
            }
            StateOrigin::Store { url, topic } => {
                let store = store::open_existing(url)?;
                store::check(&store).await?;
                let (snapshots, manifest) = last_snapshot(&store, topic.as_deref()).await?;
                self.settings.topic = snapshots.folder.to_string();
                report.state_complete = manifest.complete;
                report.snapshot_time =
                    Some(Timestamp::from_millis(manifest.written_ms).to_rfc3339());
                Ok((store, StateRows::Snapshot(snapshots, Box::new(manifest))))
            }
        }
    }
}

/// Returns the envelope of a feature without coordinates.
fn placeless(row: &FeatureRow) -> Option<Envelope> {
    let envelope = row.bbox.is_none().then(|| Envelope::decode(&row.envelope));
    envelope?.ok().filter(|it| it.vertex_count == Some(0))
}
