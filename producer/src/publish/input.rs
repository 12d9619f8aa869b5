//! Reads the sources of a publisher on a separate thread. Before it passes on a body, the thread
//! waits until it fits into the memory budget, or moves the body to the spool.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::Spool;
use geoclaim_sources::read::{InputBody, ReadProblem};
use tokio::{runtime::Handle, sync::mpsc};

use super::{
    PublishSettings,
    memory::{InputReservation, MemoryBudgets},
};

/// Maximum number of bodies in a batch.
pub(super) const BATCH: usize = 512;

/// Body with its reservation in the memory budget, or a problem.
pub(super) struct InputItem {
    pub(super) source: Arc<str>,
    pub(super) item: Result<(InputBody, InputReservation), ReadProblem>,
}

/// Reads the bodies of all named sources in order, on a separate thread. Takes the next source only when the last one
/// is read.
pub(super) fn read_all<B: Iterator<Item = Result<InputBody, ReadProblem>>>(
    sources: impl Iterator<Item = (Arc<str>, B)> + Send + 'static,
    settings: &PublishSettings,
    budgets: Arc<MemoryBudgets>,
) -> mpsc::Receiver<InputItem> {
    let (sender, receiver) = mpsc::channel(4 * BATCH);
    let spool = settings.read_options().spool;
    let runtime = Handle::current();

    tokio::task::spawn_blocking(move || {
        for (name, bodies) in sources {
            for item in bodies {
                let item = item.map(|mut body| {
                    let reservation =
                        runtime.block_on(admit(&mut body.raw.bytes, &budgets, &spool));
                    (body, reservation)
                });
                let item = InputItem {
                    source: Arc::clone(&name),
                    item,
                };
                if sender.blocking_send(item).is_err() {
                    return;
                }
            }
        }
    });
    receiver
}

/// Waits until a body has its reservation. `spool` says which bodies the reader has put into a file. Blocks.
pub(super) async fn admit(
    body: &mut Bytes,
    budgets: &MemoryBudgets,
    spool: &Spool,
) -> InputReservation {
    let length = body.len() as u64;
    let (budget, length) = if spool.takes(length) {
        // The body is in a file, so it does not count as memory.
        (&budgets.files, length)
    } else if budgets.may_spool(length) {
        let (reservation, file) = budgets.reserve(length).await;
        let Some(spooled) = file.and_then(|file| budgets.spooled(body, file)) else {
            return InputReservation::Held(reservation.granted().await);
        };
        *body = spooled;
        return reservation;
    } else {
        budgets.budget_of(length)
    };

    // If the budget is full, wait until many bodies fit. Otherwise each acknowledgement would
    // wake this thread.
    if budget.free_bytes() < length {
        drop(budget.take(budget.all_bytes() / 16).await);
    }
    InputReservation::Held(budget.take(length).await)
}
