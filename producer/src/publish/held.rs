//! Events that wait in the spool until their input is judged.
//!
//! They wait with their envelopes and their compressed bodies, so nothing is measured or compressed twice. No body
//! is stored before its event is released.

use std::{collections::VecDeque, io, sync::Arc};

use futures_util::{Stream, StreamExt as _, stream};
use geoclaim_common::{
    Body, ClaimCheck, Envelope, Fault, Setting, Spool,
    sort::{ScratchFile, ScratchReader},
    task::in_task,
    telemetry::trace,
};
use geoclaim_sources::read::SourceLocation;
use tokio::{runtime::Handle, sync::mpsc};

use super::{
    EventOrder, Publisher,
    event::{Prepared, PreparedEvent, UnpublishedEvent},
    identify::IdentifiedEvent,
    input::{BATCH, admit},
    lanes::{ReleasedEvent, in_sending_order},
    memory::MemoryBudgets,
};
use crate::put::Putter;

/// Queue of events in a temporary file.
///
/// An event is eight numbers: the index of its source, its location, and the lengths of the three parts that follow.
/// These are its envelope, its body unless that is inline, and the compressed form of that body.
pub(super) struct HeldEvents {
    file: ScratchFile,
    spool: Spool,
    pub(super) count: u64,
    sources: Vec<Arc<str>>,
    /// Claim checks of the bodies. That of an envelope can name another compression.
    claims: VecDeque<ClaimCheck>,
}

impl HeldEvents {
    pub(super) fn new(spool: &Spool) -> Self {
        Self {
            file: ScratchFile::new(spool),
            spool: spool.clone(),
            count: 0,
            sources: Vec::new(),
            claims: VecDeque::new(),
        }
    }

    /// Adds an event that has passed the change filter, and frees its memory.
    pub(super) fn push(&mut self, event: PreparedEvent) -> Result<(), Fault> {
        if self.sources.last() != Some(&event.source) {
            self.sources.push(event.source);
        }
        let stored = event.stored.as_deref().map(|(body, _)| body);
        let envelope = event.envelope.encode();
        let mut parts: [&[u8]; 3] = [&envelope, &[], &[]];
        if let Some(body) = event.unstored.as_deref().or(stored) {
            self.claims.push_back(body.claim());
            parts[1] = body.bytes();
            if body.claim().encoded.is_some() {
                parts[2] = body.stored();
            }
        }

        let place = event.location;
        let source = self.sources.len() as u64 - 1;
        let numbers = [source, place.index, place.offset, place.line, place.column];
        let lengths = parts.map(|part| part.len() as u64);
        self.file.append_numbers(numbers).map_err(unusable)?;
        self.file.append_numbers(lengths).map_err(unusable)?;
        for part in parts {
            self.file.append(part).map_err(unusable)?;
        }
        self.count += 1;
        Ok(())
    }

    /// Stores the bodies, and returns the events in the order of sending. After `shutdown`, takes no further event.
    pub(super) fn release(
        self,
        publisher: &Publisher,
        putter: Arc<Putter>,
        shutdown: impl Future<Output = ()>,
    ) -> impl Stream<Item = ReleasedEvent> {
        let mut events = self.read_all(MemoryBudgets::new(&publisher.settings, EventOrder::Input));
        let shared = Arc::new(publisher.clone());
        let events = stream::poll_fn(move |context| events.poll_recv(context))
            .take_until(shutdown)
            .map(move |event| (begin_to_store(event, &shared, &putter).at_once(), None));
        in_sending_order(events, publisher)
    }

    /// Reads the events on a separate thread, each when it fits into the memory budget.
    fn read_all(mut self, budgets: Arc<MemoryBudgets>) -> mpsc::Receiver<Prepared> {
        let (sender, receiver) = mpsc::channel(4 * BATCH);
        let runtime = Handle::current();
        let dispatch = tracing::dispatcher::get_default(Clone::clone);
        tokio::task::spawn_blocking(move || {
            let _dispatch = tracing::dispatcher::set_default(&dispatch);
            let mut file = ScratchReader::new(std::mem::take(&mut self.file));
            for _ in 0..self.count {
                let event = self
                    .read_event(&mut file, &budgets, &runtime)
                    .map_err(|fault| {
                        let problem = fault.message.clone();
                        let mut failure = UnpublishedEvent::failed(
                            "",
                            SourceLocation::default(),
                            String::new(),
                            problem,
                        );
                        failure.stop = Some(fault);
                        Box::new(failure)
                    });
                let has_failed = event.is_err();
                if sender.blocking_send(event).is_err() || has_failed {
                    return;
                }
            }
        });
        receiver
    }

    fn read_event(
        &mut self,
        file: &mut ScratchReader,
        budgets: &MemoryBudgets,
        runtime: &Handle,
    ) -> Result<Box<PreparedEvent>, Fault> {
        let [source, index, offset, line, column, lengths @ ..] =
            file.numbers::<8>().map_err(unusable)?;
        let mut value = file.take(lengths[0]).map_err(unusable)?;
        let mut text = file.take(lengths[1]).map_err(unusable)?;
        let encoded = file.take(lengths[2]).map_err(unusable)?;

        let is_inline = text.is_empty();
        let counted = if is_inline { &mut value } else { &mut text };
        let reservation =
            runtime.block_on(async { admit(counted, budgets, &self.spool).await.granted().await });
        let source = Arc::clone(&self.sources[source as usize]);
        let location = SourceLocation {
            index,
            offset,
            line,
            column,
        };
        let span = trace::publish(&source);
        let envelope = Envelope::decode_shared(&value)?;

        let mut event = PreparedEvent::new(source, location, envelope, reservation, span);
        event.is_decided = true;
        if is_inline {
            event.encoded = Some(value);
        } else if let Some(claim) = self.claims.pop_front() {
            event.text = Some(text.clone());
            event.unstored = Some(Box::new(Body::restored(claim, text, encoded)));
        }
        Ok(Box::new(event))
    }
}

/// Returns an event with the work that stores its body, unless that is inline.
fn begin_to_store(
    event: Prepared,
    publisher: &Arc<Publisher>,
    putter: &Arc<Putter>,
) -> IdentifiedEvent {
    let Ok(mut event) = event else {
        return IdentifiedEvent::Ready(event);
    };
    let Some(body) = event.unstored.take() else {
        return IdentifiedEvent::Ready(Ok(event));
    };
    let id = event.envelope.feature_id.clone();
    let order = publisher.order;
    let publisher = Arc::clone(publisher);
    let putter = Arc::clone(putter);
    let work = async move { publisher.put_body(event, *body, &putter).await };
    let work = match order {
        // In a task, so that the upload continues while the run waits for the writer. A lane has its own.
        EventOrder::Input => in_task(work),
        EventOrder::Feature => Box::pin(work),
    };
    IdentifiedEvent::Pending(id, work)
}

fn unusable(error: io::Error) -> Fault {
    Fault::configuration(error.to_string())
        .caused_by(&error)
        .about(Setting::SpoolDirectory)
}
