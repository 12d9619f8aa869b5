//! Measures bodies: each large one on a thread of its own, and the small ones of a reader in batches.
//!
//! A batch has what the reader has found meanwhile, so a slow source does not wait for one to fill.
//! The events of a [feed](super::feed) are measured one by one.

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _, stream};
use geoclaim_common::{Envelope, Message, Setting, budget::Reservation, task, telemetry::trace};
use geoclaim_geometry::{
    extent::{LongEdges, ambiguous_edge, goes_round},
    geojson::BodyCrs,
    system::ReferenceSystem,
};
use geoclaim_sources::{
    plumbing::trace_headers,
    read::{CrsRule, InputBody, NoteKind, RawBody, ReadProblem, SourceLocation, degrees},
};
use tokio::sync::mpsc;
use tracing::Span;

use super::{
    Publisher,
    event::{PreparedEvent, UnpublishedEvent},
    input::{BATCH, InputItem},
    memory::InputReservation,
    origin::EventOrigin,
    other_members::note_other_members,
    prepare::{HashedBody, prepare_with_facts},
    report::add,
};

/// Maximum size of a body that is measured in a batch. A larger one gets a thread of its own.
const SMALL_BODY_BYTES: usize = 64 << 10;

/// Maximum number of batches that are measured at the same time.
const BATCHES: usize = 4;

/// Location of a body that is a document of its own.
const DOCUMENT_START: SourceLocation = SourceLocation {
    index: 0,
    offset: 0,
    line: 1,
    column: 1,
};

/// Item of the input after its batch, with the length of its body. The large values are boxed, because
/// several queues move them.
pub(super) enum MeasuredItem {
    /// The body is large or waits for memory, and is not measured yet.
    Unmeasured(Box<UnmeasuredBody>, usize),
    Done(MeasuredEvent, usize),
}

/// Body with the name of its source, and its reservation of memory.
pub(super) type UnmeasuredBody = (Arc<str>, InputBody, InputReservation);

/// Event with the body that must be stored first, if any.
pub(super) type MeasuredEvent =
    Result<(Box<PreparedEvent>, Option<Box<HashedBody>>), Box<UnpublishedEvent>>;

impl Publisher {
    /// Returns the items in their order, until `shutdown` completes.
    pub(super) fn measured<F: Future<Output = ()>>(
        self: Arc<Self>,
        mut input: mpsc::Receiver<InputItem>,
        shutdown: F,
    ) -> impl Stream<Item = MeasuredItem> + use<F> {
        let batches = stream::poll_fn(move |context| {
            let mut batch = Vec::new();
            let received = input.poll_recv_many(context, &mut batch, BATCH);
            received.map(|count| (count > 0).then_some(batch))
        });
        batches
            .map(move |batch| {
                let publisher = Arc::clone(&self);
                off_thread(move || {
                    batch
                        .into_iter()
                        .map(|item| publisher.measure_if_small(item))
                        .collect::<Vec<_>>()
                })
            })
            .buffered(BATCHES)
            .flat_map(stream::iter)
            .take_until(shutdown)
    }

    /// Measures the body of an item, unless it is large or waits for memory.
    pub(super) fn measure_if_small(&self, InputItem { source, item }: InputItem) -> MeasuredItem {
        match item {
            Ok((body, reservation)) => match (body.raw.bytes.len(), reservation) {
                (bytes @ ..=SMALL_BODY_BYTES, InputReservation::Held(reservation)) => {
                    MeasuredItem::Done(self.measure(source, body, reservation), bytes)
                }
                (bytes, reservation) => {
                    MeasuredItem::Unmeasured(Box::new((source, body, reservation)), bytes)
                }
            },
            Err(problem) => {
                let span = trace::publish(&source);
                MeasuredItem::Done(
                    Err(UnpublishedEvent::of_body(&source, &span, problem, false)),
                    0,
                )
            }
        }
    }

    /// Measures a large body on a thread of its own.
    pub(super) async fn measure_off_thread(
        self: &Arc<Self>,
        unmeasured: Box<UnmeasuredBody>,
    ) -> MeasuredEvent {
        let publisher = Arc::clone(self);
        let (source, body, reservation) = *unmeasured;
        // Also a body in the spool needs its reservation: its corrected and compressed forms are in memory.
        let reservation = reservation.granted().await;
        off_thread(move || publisher.measure(source, body, reservation)).await
    }

    /// Checks the coordinates of a body of a feed. For other input, its reader has done that.
    fn check_degrees(&self, body: &InputBody) -> Result<(), ReadProblem> {
        if let BodyCrs::Epsg(_) = body.crs {
            let system = ReferenceSystem::of_body(body.crs);
            degrees::check(&body.raw, &system, CrsRule::of(body.crs), &self.notes)?;
        }
        Ok(())
    }

    /// Rejects a body with long edges whose direction matters.
    fn check_long_edges(&self, raw: &RawBody, crs: BodyCrs) -> Result<(), ReadProblem> {
        let mut options = self.settings.measure.scan;
        options.crs = crs;
        match ambiguous_edge(&raw.bytes, &options) {
            Some(edge) => Err(ReadProblem::new(raw.place, ambiguous_edge_problem(edge))),
            None => Ok(()),
        }
    }

    /// Notes a feature whose edges a consumer cannot follow. Only one with a box of all longitudes
    /// is measured again.
    fn note_unclear_edges(&self, body: &InputBody, envelope: &Envelope) {
        if envelope
            .bbox
            .is_none_or(|bbox| bbox.east() - bbox.west() < 360.0)
        {
            return;
        }

        let mut options = self.settings.measure;
        options.scan.crs = body.crs;
        options.cover_bytes = 0;
        // The advice to let the edges cross is only for a feature that this would settle.
        if envelope.suspect {
            options.long_edges = LongEdges::Cross;
        }
        if goes_round(&body.raw.bytes, &options) {
            self.notes
                .add(NoteKind::RoundTheEarth, &envelope.feature_id);
        } else if envelope.suspect {
            self.notes.add(NoteKind::LongEdges, &envelope.feature_id);
        }
    }

    /// Validates and measures a body, and builds its event. Also returns the body if it is too
    /// large to be inline, and must be stored.
    fn measure(
        &self,
        source: Arc<str>,
        mut body: InputBody,
        reservation: Reservation,
    ) -> MeasuredEvent {
        let mut sender_metadata = body.metadata.take();
        let span = match &mut sender_metadata {
            Some(metadata) => trace::publish_in_trace(&source, trace_headers(metadata)),
            None => trace::publish(&source),
        };
        if let Some(metadata) = &sender_metadata
            && let Err(problem) =
                self.withhold(&mut body, metadata.feature_id.as_deref().as_slice())
        {
            return Err(UnpublishedEvent::of_body(&source, &span, problem, false));
        }

        let place = body.raw.place;
        let origin = EventOrigin {
            now: self.clock.now(),
            index: Some(place.index),
            sender_metadata: sender_metadata.as_deref(),
            properties: &self.settings.event_properties,
        };

        let rejects_long_edges = self
            .settings
            .measure
            .long_edges
            .rejects(body.has_planar_edges);
        let result = trace::step(&span, "measure").in_scope(|| {
            if sender_metadata.is_some() {
                // Each body of a feed is a document of its own, whatever has come before it.
                body.raw.place = DOCUMENT_START;
                self.check_degrees(&body)?;
            }
            body.accept(&self.notes, |raw, crs| {
                let (record, members, chunks) =
                    prepare_with_facts(crs, raw, origin, &self.settings)?;
                if record.envelope.suspect && rejects_long_edges {
                    self.check_long_edges(raw, crs)?;
                }
                note_other_members(&raw.bytes, &members, &self.notes, false, |_| true);
                if let Some(judge) = &self.judge {
                    judge.note_properties(&raw.bytes[members.properties.unwrap_or_default()]);
                }
                Ok((record, chunks))
            })
        });
        body.raw.place = place;
        let (record, chunks) = result.map_err(|mut problem| {
            if sender_metadata.is_some() && !problem.is_failure {
                problem = with_place_in_body(problem, &body);
            }
            if self.judge.is_some() {
                problem.feature_id = body.raw.id_of_rejected(&self.settings.id_rule);
            }
            let is_named = sender_metadata
                .as_ref()
                .is_some_and(|metadata| metadata.feature_id.is_some());
            let has_no_id = !is_named
                && self
                    .missing_ids
                    .add_if_without_id(&body.raw, body.crs, &self.settings);
            UnpublishedEvent::of_body(&source, &span, problem, has_no_id)
        })?;

        if record.has_open_ring {
            add(&self.counters.open_rings, 1);
        }
        if record.envelope.bbox.is_none() {
            self.notes.add(NoteKind::NoGeometry, "");
        }
        self.note_unclear_edges(&body, &record.envelope);

        let event = Box::new(PreparedEvent {
            digest: self
                .change_filter
                .as_ref()
                .and_then(|filter| filter.digest(&record.envelope)),
            has_own_id: origin.has_own_id(),
            text: record.body.as_ref().map(|body| body.bytes().clone()),
            ..PreparedEvent::new(source, body.raw.place, record.envelope, reservation, span)
        });
        let body = record
            .body
            .map(|body| Box::new(HashedBody { body, chunks }));
        Ok((event, body))
    }
}

/// Returns the problem of an edge between two longitudes that can be read both ways.
pub fn ambiguous_edge_problem([from, to]: [f64; 2]) -> Message {
    Setting::LongEdges.after(Setting::SuspectEdges.after(message!(
        "the edge from longitude {from} to {to} can take the short way across ±180, or the long way; hint: for the long way, say \"suspect\", and for the short way \"cross\""
    )))
}

/// Moves the place of a problem into its text, which is all that the sender of a feed gets.
fn with_place_in_body(cause: ReadProblem, body: &InputBody) -> ReadProblem {
    let place = cause.place;
    let problem = message!(
        "line {}, column {}, byte {}: {}",
        place.line,
        place.column,
        place.offset,
        cause.problem
    );
    ReadProblem::new(body.raw.place, body.with_id(problem))
}

/// Runs work on a thread that may block, in the caller's context of `tracing`.
pub(super) async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let dispatch = tracing::dispatcher::get_default(Clone::clone);
    let span = Span::current();
    let work = move || tracing::dispatcher::with_default(&dispatch, || span.in_scope(work));
    match task::spawn_blocking(work).await {
        Ok(output) => output,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime shuts down, and drops this future, too.
        Err(_) => std::future::pending().await,
    }
}
