//! Second entry of the engine: rows of the state of a topic, instead of its records.
//!
//! A row is fetched, verified and clipped like an event. It has no offset to commit, and passes no
//! prefilter, because the caller has chosen it.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use geoclaim_common::{
    Envelope, Fault,
    clock::Stopwatch,
    envelope::{Content, peek_body_bytes},
    stream::{Assignment, LogPosition, OutgoingRecord},
    telemetry::trace,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{
    Consumer, check_body,
    record::{InFlightRecord, RowFaults, RowPurpose},
    tasks::ConsumerTasks,
    ticket::{Receipt, RecordTicket},
};
use crate::{
    areas::{AreaMatch, AreaSet},
    resolve::BodyBytes,
    sink::{Change, MatchedEnvelope},
};

/// Maximum size of the rows in flight, in bytes.
const IN_FLIGHT_BYTES: usize = 16 << 20;

/// Least size that a row counts with, in bytes. It limits the number of rows in flight to 20,000.
const ROW_BYTES: usize = IN_FLIGHT_BYTES / 20_000;

/// Size up to which writing an inline row takes longer than checking it, in bytes.
const SMALL_BYTES: usize = 4 << 10;

/// What the state of a topic says about a feature.
#[derive(Debug)]
pub enum StateRow {
    /// The feature has this id and this envelope, which the record at this position had.
    Present(String, Bytes, LogPosition),
    /// The feature is outside the areas, or deleted.
    Absent(Box<Change>),
}

impl StateRow {
    /// Checks an envelope with an inline body as the engine does, on the caller's thread. Returns `None` for
    /// a row that needs the engine, because it has a claim check or a fault.
    pub fn examine(value: &Bytes, position: LogPosition, areas: &Arc<AreaSet>) -> Option<Change> {
        let envelope = Envelope::decode_shared(value).ok()?;
        let (Content::Inline(inline), Ok(Some(cover))) = (&envelope.content, envelope.cover())
        else {
            return None;
        };
        if areas.reach_of_cover(&cover) != AreaMatch::Selected {
            return None;
        }

        let crs = check_body::crs_of(&envelope).ok()?;
        let body = BodyBytes::Inline(inline.bytes.clone());
        let kind = check_body::examine(&envelope, crs, body, areas).ok()??;
        let event = MatchedEnvelope {
            envelope,
            crs,
            areas: Arc::clone(areas),
            near_areas: None,
        };
        event.into_change(position, kind).ok()
    }

    /// Compares a body with the areas as the engine does. Returns `None` if it meets no selected one. `bbox` is the
    /// box that its publisher has found.
    ///
    /// # Errors
    /// Returns an error if the body is no valid GeoJSON.
    pub fn examine_body(
        body: Bytes,
        crs: geoclaim_geometry::geojson::BodyCrs,
        bbox: Option<geoclaim_geometry::Bbox>,
        areas: &Arc<AreaSet>,
    ) -> Result<Option<crate::sink::FeatureState>, Fault> {
        match check_body::examine_alone(BodyBytes::Inline(body), crs, bbox, areas)? {
            Some(crate::sink::ChangeKind::Upsert(state)) => Ok(Some(*state)),
            _ => Ok(None),
        }
    }

    /// Returns the lane, which is the number of the task that processes the row. Small rows share one,
    /// because a database takes them fastest in the order of their ids.
    fn lane(&self) -> i32 {
        match self {
            Self::Present(_, value, position)
                if value.len() > SMALL_BYTES || peek_body_bytes(value).is_some() =>
            {
                position.partition
            }
            _ => i32::MIN,
        }
    }

    /// Returns the size of the row, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Present(_, envelope, _) => envelope.len().clamp(ROW_BYTES, IN_FLIGHT_BYTES),
            Self::Absent(_) => ROW_BYTES,
        }
    }
}

impl Consumer {
    /// Passes batches of rows to the sink until the channel closes. Returns the features that could not
    /// be applied. Leaves the sink open.
    pub async fn apply_rows(
        mut self,
        mut batches: mpsc::Receiver<Vec<StateRow>>,
        purpose: RowPurpose,
    ) -> Result<RowFaults, Fault> {
        self.reports_progress = false;
        self.counters.announce();
        let has_unfinished = Arc::new(AtomicBool::new(false));
        let mut tasks = ConsumerTasks::start(&self, Some(purpose));
        let assignment = Arc::default();
        let memory_budget = Arc::new(Semaphore::new(IN_FLIGHT_BYTES));
        let reserve = |bytes: usize| Arc::clone(&memory_budget).acquire_many_owned(bytes as u32);

        let first_fault = 'rows: loop {
            let batch = tokio::select! {
                biased;
                fault = tasks.next_fault() => break Some(fault),
                batch = batches.recv() => batch,
            };
            tasks.update_gauges();
            let Some(batch) = batch else {
                // The whole budget is free only when no row is in flight.
                break tokio::select! {
                    fault = tasks.next_fault() => Some(fault),
                    _ = reserve(IN_FLIGHT_BYTES) => None,
                };
            };

            for row in batch {
                let permit = tokio::select! {
                    biased;
                    Ok(permit) = reserve(row.bytes()) => permit,
                    fault = tasks.next_fault() => break 'rows Some(fault),
                };
                let lane = row.lane();
                let record = self.admit(row, purpose, permit, &assignment, &has_unfinished);
                tasks.send_to_lane(lane, record);
            }
        };

        drop(batches);
        if first_fault.is_some() {
            tasks.abort();
        }
        if let Some(fault) = first_fault.or(tasks.finish().await) {
            return Err(fault);
        }
        tasks.update_gauges();
        if has_unfinished.load(Ordering::Relaxed) {
            return Err(Fault::unavailable(message!(
                "cannot load the state: a feature was left unfinished; hint: run the consumer again"
            )));
        }
        Ok(tasks.row_faults())
    }

    /// Makes a record in flight of a row.
    fn admit(
        &self,
        row: StateRow,
        purpose: RowPurpose,
        _reservation: OwnedSemaphorePermit,
        assignment: &Arc<Assignment>,
        has_unfinished: &Arc<AtomicBool>,
    ) -> InFlightRecord {
        let (id, value, position, absence) = match row {
            StateRow::Present(id, envelope, position) => (id, Some(envelope), position, None),
            StateRow::Absent(change) => (
                change.feature_id.clone(),
                None,
                change.position,
                Some(change),
            ),
        };
        let receipt = Receipt::Row {
            position,
            counts_unchanged: matches!(purpose, RowPurpose::Fill | RowPurpose::Read),
            has_unfinished: Arc::clone(has_unfinished),
            _reservation,
        };

        let since = position.timestamp.unwrap_or_else(|| self.clock.now());
        // A handler gets a row as an event. The load of a copy would only flood the traces.
        let span = if self.ordering.is_some() {
            trace::process(
                &self.settings.topic,
                position.partition,
                position.offset,
                &[],
            )
        } else {
            tracing::Span::none()
        };

        InFlightRecord {
            record: OutgoingRecord {
                key: Some(id.into()),
                value,
                headers: Vec::new(),
            },
            absence,
            timestamp: position.timestamp,
            defect: None,
            received: Stopwatch::start(),
            ticket: RecordTicket::of(receipt, Arc::clone(assignment), since, &self.counters, span),
        }
    }
}
