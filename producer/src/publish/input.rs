//! Reads the sources of a publisher on a separate thread. Before it passes on a body, the thread
//! waits until the memory budget has room for it.

use std::sync::Arc;

use geoclaim_common::{Budget, budget::Reservation};
use tokio::{runtime::Handle, sync::mpsc};

use super::order::BodyRoom;
use crate::{
    Source,
    read::{InputBody, InputNotes, ReadOptions, ReadProblem},
};

/// Maximum number of bodies in a batch.
pub(super) const BATCH: usize = 512;

/// Body with its share of the memory budget, or a problem.
#[derive(Debug)]
pub(super) struct InputItem {
    pub(super) source: Arc<str>,
    pub(super) item: Result<(InputBody, Reservation), ReadProblem>,
}

/// Reads all sources in order, on a separate thread. Takes the next source only when the last one
/// is read.
pub(super) fn read_all(
    sources: impl Iterator<Item = Source> + Send + 'static,
    options: ReadOptions,
    notes: InputNotes,
    room: BodyRoom,
) -> mpsc::Receiver<InputItem> {
    let (sender, receiver) = mpsc::channel(4 * BATCH);
    let spool = options.spool.clone();
    let spool_budget = Budget::new(spool.max_bytes);
    let runtime = Handle::current();
    tokio::task::spawn_blocking(move || {
        for source in sources {
            let name: Arc<str> = source.name().into();
            for item in source.bodies(options.clone(), &notes) {
                let item = match item {
                    Ok(body) => {
                        let length = body.raw.bytes.len() as u64;
                        // A spooled body is in a file, so it does not count as memory.
                        let (budget, length) = if spool.takes(length) {
                            (&spool_budget, length)
                        } else {
                            room.share_of(length)
                        };
                        let share = runtime.block_on(async {
                            // Otherwise each acknowledgement would wake this thread.
                            if budget.free_bytes() < length {
                                drop(budget.take(budget.all_bytes() / 16).await);
                            }
                            budget.take(length).await
                        });
                        Ok((body, share))
                    }
                    Err(problem) => Err(problem),
                };
                if sender
                    .blocking_send(InputItem {
                        source: Arc::clone(&name),
                        item,
                    })
                    .is_err()
                {
                    return;
                }
            }
        }
    });
    receiver
}
