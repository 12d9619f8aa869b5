//! Hands the batches of a consume job to Python.

use std::{
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

use geoclaim::{
    ChangeBatch, ChangeBatches, Fault, FeatureChange, RowOrder, Spool, TableBuilder, Timestamp,
    topics::blocking,
};
use parking_lot::Mutex;
use pyo3::prelude::*;
use tokio::sync::oneshot;

use crate::{fork::has_lost_threads, table::PythonTable};

/// Time for which a commit waits between two checks for signals.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// Asks the job to commit a batch, and to send the result. Dropping it gives the batch up.
type CommitRequest = oneshot::Sender<mpsc::Sender<Result<(), Fault>>>;

/// Table of a batch, the ids of the features that have left and that were deleted, its token, and its events.
type BatchContent = (PythonTable, Vec<String>, Vec<String>, String, Vec<EventRow>);

/// Feature id, event id, version, and time in milliseconds.
type EventRow = (String, String, Option<i64>, Option<i64>);

/// Receiver of batches.
#[pyclass(name = "Changes", module = "geoclaim._native", frozen)]
pub(crate) struct PythonChanges {
    ready: Mutex<mpsc::Receiver<(CommitRequest, BatchContent)>>,
    /// Batch that Python has taken, and has not committed.
    open: Mutex<Option<CommitRequest>>,
}

impl PythonChanges {
    /// Returns the receiver, and the work that converts and commits the batches for it.
    pub(crate) fn new(
        mut batches: ChangeBatches,
        spool: Spool,
    ) -> (Self, impl Future<Output = Result<(), Fault>> + Send) {
        let (sender, ready) = mpsc::channel::<(CommitRequest, BatchContent)>();
        let convert = async move {
            while let Some(batch) = batches.next_batch().await {
                let spool = spool.clone();
                let converted =
                    blocking(move || content(&batch, &spool).map(|content| (batch, content)));
                let (batch, content) = converted.await?;

                // A commit can need the runtime of the job, which must not end before its result.
                let (request, requested) = oneshot::channel();
                let _ = sender.send((request, content));
                if let Ok(reply) = requested.await {
                    let _ = reply.send(batch.try_commit().await);
                }
            }
            Ok(())
        };

        let changes = Self {
            ready: Mutex::new(ready),
            open: Mutex::default(),
        };
        (changes, convert)
    }
}

impl Drop for PythonChanges {
    fn drop(&mut self) {
        // The end of a batch would wake a runtime that only the parent has.
        if has_lost_threads() {
            let ready = std::mem::replace(self.ready.get_mut(), mpsc::channel().1);
            std::mem::forget((ready, self.open.get_mut().take()));
        }
    }
}

fn content(batch: &ChangeBatch, spool: &Spool) -> Result<BatchContent, Fault> {
    let mut table = TableBuilder::new(RowOrder::Id, spool).with_changes();
    let features = batch.features();
    for feature in features {
        table.push(feature)?;
    }
    let table = PythonTable::of(table.finish()?)?;

    let ids = |change| {
        features
            .iter()
            .filter(|feature| feature.change == change)
            .map(|feature| feature.id.clone())
            .collect()
    };
    let events = features.iter().zip(batch.events()).map(|(feature, event)| {
        let millis = event.occurred_at.map(Timestamp::as_millis);
        (
            feature.id.clone(),
            event.event_id.clone(),
            event.version,
            millis,
        )
    });
    Ok((
        table,
        ids(FeatureChange::Left),
        ids(FeatureChange::Deleted),
        batch.token().to_owned(),
        events.collect(),
    ))
}

#[pymethods]
impl PythonChanges {
    /// Gives up the open batch, and waits for the next one without the GIL.
    fn take(&self, python: Python<'_>, milliseconds: u64) -> Option<BatchContent> {
        python.detach(|| {
            self.open.lock().take();
            let timeout = Duration::from_millis(milliseconds);
            let (request, content) = self.ready.lock().recv_timeout(timeout).ok()?;
            *self.open.lock() = Some(request);
            Some(content)
        })
    }

    /// Commits the open batch. Returns why the caller's table can be wrong, if the commit is late.
    fn commit(&self, python: Python<'_>) -> PyResult<Option<String>> {
        let Some(request) = self.open.lock().take() else {
            return Ok(None);
        };
        let (reply, mut result) = mpsc::channel();
        let _ = request.send(reply);

        loop {
            // Only a unique reference to a receiver may leave the GIL.
            let result = &mut result;
            match python.detach(move || result.recv_timeout(SIGNAL_INTERVAL)) {
                Ok(Err(fault)) => return Ok(Some(fault.message.sentence())),
                // After a stop of the job, the batch comes again in the next run.
                Ok(Ok(())) | Err(RecvTimeoutError::Disconnected) => return Ok(None),
                Err(RecvTimeoutError::Timeout) => python.check_signals()?,
            }
        }
    }
}
