//! Generates events before they are due, so that the time for a large one does not count as delay.

use geoclaim_common::Budget;
use tokio::{runtime::Handle, sync::mpsc};

use crate::synthetic::{EventKind, EventStream, SyntheticEvent};

/// Most events that wait, and their most bytes.
const AHEAD: (usize, u64) = (1_024, 64 << 20);

/// Events from another thread, which ends when they are dropped. Taking one may block.
pub(crate) type EventsAhead = Box<dyn Iterator<Item = SyntheticEvent> + Send>;

pub(crate) fn ahead(stream: EventStream) -> EventsAhead {
    let (sender, mut events) = mpsc::channel(AHEAD.0);
    let (budget, runtime) = (Budget::new(AHEAD.1), Handle::current());
    let thread = std::thread::spawn(move || {
        for event in stream {
            let bytes = match &event.kind {
                EventKind::Broken(body) | EventKind::State { body, .. } => body.len(),
                EventKind::Deletion => 0,
            };
            let share = runtime.block_on(budget.take(bytes as u64));
            if sender.blocking_send((event, share)).is_err() {
                break;
            }
        }
    });
    let mut thread = Some(thread);
    Box::new(std::iter::from_fn(move || match events.blocking_recv() {
        Some((event, _share)) => Some(event),
        None => std::panic::resume_unwind(thread.take()?.join().err()?),
    }))
}
