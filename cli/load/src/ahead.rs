//! Generates events before they are due, so that the time for a large one does not count as delay.

use std::sync::Arc;

use geoclaim_common::Budget;
use geoclaim_consumer::areas::AreaSet;
use tokio::{runtime::Handle, sync::mpsc};

use crate::{
    fleet::met_by,
    synthetic::{EventKind, EventStream, SyntheticEvent},
};

/// Maximum number of events that wait.
const MAX_EVENTS: usize = 1_024;

/// Maximum size of their bodies together.
const MAX_BYTES: u64 = 64 << 20;

/// Events from another thread, which ends when they are dropped. Taking one may block.
/// Each comes with the regions that it meets.
pub(crate) type EventsAhead = Box<dyn Iterator<Item = (SyntheticEvent, Vec<Arc<str>>)> + Send>;

pub(crate) fn ahead(stream: EventStream, regions: Option<Arc<AreaSet>>) -> EventsAhead {
    let (sender, mut events) = mpsc::channel(MAX_EVENTS);
    let budget = Budget::new(MAX_BYTES);
    let runtime = Handle::current();

    let thread = std::thread::spawn(move || {
        for event in stream {
            let bytes = match &event.kind {
                EventKind::Broken(body) | EventKind::State { body, .. } => body.len(),
                EventKind::Deletion => 0,
            };
            let met = match (&event.kind, &regions) {
                (EventKind::State { body, .. }, Some(regions)) => met_by(body, regions),
                _ => None,
            };
            let reservation = runtime.block_on(budget.take(bytes as u64));
            if sender.blocking_send((event, met, reservation)).is_err() {
                break;
            }
        }
    });

    let mut thread = Some(thread);
    Box::new(std::iter::from_fn(move || match events.blocking_recv() {
        Some((event, met, _reservation)) => Some((event, met.unwrap_or_default())),
        // The stream is endless, so the channel closes only if the thread has panicked.
        None => std::panic::resume_unwind(thread.take()?.join().err()?),
    }))
}
