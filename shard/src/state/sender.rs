//! Passes rows of the state from a worker's thread to the consumer's engine.

use geoclaim_common::{Fault, clock::new_run};
use geoclaim_consumer::{
    ConsumerBuilder, RowFaults, RowPurpose, StateRow,
    sink::{Change, ChangeKind},
};
use tokio::sync::mpsc;

use crate::{
    base::worker::{StateProgress, Worker},
    parts::{FeatureRow, StateEntry, entry::NO_POSITION},
};

/// Size of the rows that are passed to the engine at once, in bytes.
const BATCH_BYTES: usize = 512 << 10;

/// Sender of rows. Its methods block while the engine is busy.
pub struct RowSender {
    batches: mpsc::Sender<Vec<StateRow>>,
    waiting: Vec<StateRow>,
    waiting_bytes: usize,
}

impl RowSender {
    /// Sends a feature that may meet the areas.
    pub fn feature(&mut self, row: FeatureRow) -> Result<(), Fault> {
        self.send(StateRow::Present(
            row.entry.feature_id,
            row.envelope,
            row.entry.position,
        ))
    }

    /// Sends a feature that is outside the areas or deleted. Without an entry, the state does not
    /// know it.
    pub(crate) fn absence(&mut self, id: String, entry: Option<StateEntry>) -> Result<(), Fault> {
        let last = entry.as_ref();
        self.send(StateRow::Absent(Box::new(Change {
            feature_id: id,
            version: last
                .filter(|last| last.is_versioned)
                .and_then(|last| last.version),
            occurred_at: None,
            position: last.map_or(NO_POSITION, |last| last.position),
            near_areas: None,
            kind: match last.and_then(|last| last.content) {
                Some(_) => ChangeKind::Leave,
                None => ChangeKind::Delete,
            },
            event_id: entry.map_or_else(new_run, |entry| entry.event_id),
        })))
    }

    fn send(&mut self, row: StateRow) -> Result<(), Fault> {
        self.waiting_bytes += row.bytes();
        self.waiting.push(row);
        if self.waiting_bytes >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Fault> {
        self.waiting_bytes = 0;
        self.batches
            .blocking_send(std::mem::take(&mut self.waiting))
            .map_err(|_| Fault::unavailable("cannot load the state: the consumer has stopped"))
    }
}

/// Runs an engine on the rows that `produce` sends from another thread.
pub async fn apply_rows<T: Send + 'static>(
    engine: ConsumerBuilder,
    purpose: RowPurpose,
    progress: &StateProgress,
    produce: impl FnOnce(&mut RowSender, &Worker) -> Result<T, Fault> + Send + 'static,
) -> Result<(T, RowFaults), Fault> {
    let (batches, receiver) = mpsc::channel(8);
    let produce = move |worker: &Worker| {
        let mut sender = RowSender {
            batches,
            waiting: Vec::new(),
            waiting_bytes: 0,
        };
        let output = produce(&mut sender, worker)?;
        sender.flush()?;
        Ok(output)
    };

    let apply = engine.build()?.apply_rows(receiver, purpose);
    let (faults, output) = tokio::join!(apply, Worker::run(progress, produce));
    // A failed engine also fails the sender, so its error is the cause.
    let faults = faults?;
    Ok((output?, faults))
}
