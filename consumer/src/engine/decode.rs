//! Decodes a record and compares it with the areas. The result is the record's next step.

use std::sync::{Arc, atomic::Ordering};

use geoclaim_common::{
    ClaimCheck, Envelope, Fault, FaultKind, Timestamp,
    clock::Stopwatch,
    envelope::{Content, Identity, check_id},
    limits,
    order::{generated_at, may_be_known},
    stream::{IncomingRecord, LogPosition, OutgoingRecord},
    telemetry::trace,
};

use super::ordering::{Admission, SubmittedRecord, UNDECIDED_PAUSE};
use super::record::{EngineContext, InFlightRecord, ParsedRecord, RecordStep};
use super::{check_body, prefilter::tombstone_event_id, ticket::RecordTicket};
use crate::{
    ConsumeOrder,
    areas::{AreaMatch, AreaSet},
    dead_letter::redriven_from,
    feature_index::hash,
    report::{Outcome, add},
    resolve::{BodyBytes, BodyReservation},
    sink::{Change, ChangeKind, MatchedEnvelope},
};

impl EngineContext {
    /// Accepts a record. From now on, it ends with an outcome or is counted as unfinished.
    pub(super) fn receive(&self, incoming: IncomingRecord) -> InFlightRecord {
        let ticket = incoming.ticket;
        let timestamp = incoming.timestamp;
        let span = trace::process(
            &self.topic,
            ticket.partition(),
            ticket.offset(),
            &incoming.headers,
        );

        InFlightRecord {
            record: OutgoingRecord {
                key: incoming.key,
                value: incoming.value,
                headers: incoming.headers,
            },
            absence: None,
            timestamp,
            defect: incoming.defect,
            received: Stopwatch::start(),
            ticket: RecordTicket::new(
                ticket,
                timestamp.unwrap_or_else(|| self.clock.now()),
                &self.counters,
                span,
            ),
        }
    }

    /// Decodes the envelope, asks the ordering filter, and filters by bbox and cover. During a takeover,
    /// the record waits here.
    ///
    /// `latest` is the latest broker timestamp in the partition so far, this record included.
    pub(super) async fn decode(
        &self,
        mut in_flight: InFlightRecord,
        latest: Option<Timestamp>,
    ) -> ParsedRecord {
        let absence = in_flight.absence.take();
        let InFlightRecord {
            record,
            timestamp,
            defect,
            ticket,
            ..
        } = &in_flight;

        let own_position = LogPosition {
            partition: ticket.partition(),
            offset: ticket.offset(),
            timestamp: *timestamp,
        };
        // A redriven record keeps its original position, so that it does not replace a newer state.
        // Other records get the latest timestamp so far: sinks compare timestamps, and these can
        // run backwards if they come from the clocks of producers.
        let original = redriven_from(&record.headers);
        let position = original.unwrap_or(LogPosition {
            // Rows are not in the order of their records.
            timestamp: if self.rows.is_some() {
                *timestamp
            } else {
                latest
            },
            ..own_position
        });

        let mut feature = None;
        let step = async {
            // Fencing: the new owner of the partition processes this record.
            if ticket.is_fenced() {
                return Err(Fault::new(
                    FaultKind::Fenced,
                    "the partition has been revoked",
                ));
            }
            // The sink got the effect of earlier events by a load of the state, so its ledger cannot
            // recognise them in a replay.
            if let Some(bookmarks) = &self.bookmarks
                && bookmarks.is_replay
                && bookmarks.begin_after(&own_position)
            {
                return Ok(RecordStep::End(Outcome::Duplicate));
            }
            if let Some(defect) = defect {
                return Err(defect.fault.clone());
            }

            if let Some(value) = &record.value {
                let envelope = Envelope::decode_shared(value)?;
                trace::identify(ticket.span(), &envelope);
                if self.order == ConsumeOrder::Feature {
                    feature = Some(hash(&envelope.feature_id));
                }
                return match self
                    .early_end(&envelope, ticket, own_position, original)
                    .await?
                {
                    Some(outcome) => Ok(RecordStep::End(outcome)),
                    None => self.filter(envelope, position),
                };
            }

            // A record without a value is a tombstone, unless it is a row that brings its own
            // change.
            let change = match absence {
                Some(change) => *change,
                None => self.tombstone(record.key.as_deref(), own_position, position)?,
            };
            if self.ordering.is_some() {
                let deletion = Envelope::deleted(&change.feature_id, &change.event_id);
                trace::identify(ticket.span(), &deletion);
                if let Some(outcome) = self
                    .early_end(&deletion, ticket, own_position, original)
                    .await?
                {
                    return Ok(RecordStep::End(outcome));
                }
            }
            Ok(RecordStep::Apply(change))
        }
        .await;

        // The retry window of a missing body starts here. The event time says nothing about the upload.
        let since = timestamp.unwrap_or_else(|| self.clock.now());
        ParsedRecord {
            in_flight,
            since,
            position,
            feature,
            step: step.unwrap_or_else(RecordStep::Fail),
        }
    }

    /// Returns the outcome of an event that must not reach the sink.
    async fn early_end(
        &self,
        envelope: &Envelope,
        ticket: &RecordTicket,
        position: LogPosition,
        original: Option<LogPosition>,
    ) -> Result<Option<Outcome>, Fault> {
        // A row of the state is the latest event of its feature, so it needs no ordering filter.
        let (Some(ordering), None) = (&self.ordering, self.rows) else {
            let is_stale = original.is_some_and(|original| self.is_overtaken(envelope, &original));
            return Ok(is_stale.then_some(Outcome::Stale));
        };

        let feature_id = envelope.feature_id.as_bytes();
        let is_deletion = envelope.content == Content::Deleted;
        let record = SubmittedRecord {
            identity: Identity {
                feature_id,
                event_id: envelope.event_id.as_bytes(),
                version: envelope.version,
            },
            position,
            is_near: !is_deletion && reach_of(envelope, &self.areas.now()) != Ok(AreaMatch::None),
            is_deletion,
            is_listed: self.features.known().has(feature_id),
        };

        // Waits until the ordering filter can decide, unless the record goes to the next owner.
        while !ticket.is_fenced() && !self.delayed.has_dropped_before(ticket) {
            match ordering.judge(&record, original)? {
                Admission::Passes => return Ok(None),
                Admission::Ends(outcome) => {
                    self.count_unfetched(envelope, outcome);
                    return Ok(Some(outcome));
                }
                Admission::Undecided if ticket.assignment().is_ending() => break,
                Admission::Undecided => Box::pin(tokio::time::sleep(UNDECIDED_PAUSE)).await,
            }
        }

        // A sink that commits offsets must not commit past this record.
        self.delayed.add(ticket);
        Err(Fault::new(
            FaultKind::Fenced,
            "the partition is being revoked",
        ))
    }

    /// Counts what the prefilter counts for a record that it skips.
    fn count_unfetched(&self, envelope: &Envelope, outcome: Outcome) {
        if let Content::Claim(claim) = &envelope.content {
            self.counters.count_saved(claim.stored_length());
        }
        let lacks_geometry =
            envelope.vertex_count == Some(0) && envelope.content != Content::Deleted;
        if lacks_geometry && outcome == Outcome::Discarded {
            self.counters.omissions.count_without_geometry();
        }
    }

    /// Returns whether a redriven event is older than one that the sink does not know. The consumer
    /// has discarded that event, or the topic had deleted it before the sink's first record.
    fn is_overtaken(&self, envelope: &Envelope, original: &LogPosition) -> bool {
        self.bookmarks
            .as_ref()
            .is_some_and(|bookmarks| bookmarks.skips_redrive(original))
            || self.features.has_left_after(&envelope.feature_id, original)
    }

    /// Returns the deletion that a record without a value stands for. Its key is the feature id.
    pub(super) fn tombstone(
        &self,
        key: Option<&[u8]>,
        own_position: LogPosition,
        position: LogPosition,
    ) -> Result<Change, Fault> {
        let feature_id = key
            .and_then(|key| std::str::from_utf8(key).ok())
            .unwrap_or_default()
            .to_owned();
        check_id(
            "the key of a record without a value",
            &feature_id,
            limits::FEATURE_ID_BYTES,
        )?;

        Ok(Change {
            feature_id,
            event_id: tombstone_event_id(&self.topic, &own_position),
            version: None,
            occurred_at: None,
            position,
            near_areas: None,
            kind: ChangeKind::Delete,
        })
    }

    /// Returns the next step of an envelope: by its bbox and cover, then by the feature index.
    pub(super) fn filter(
        &self,
        envelope: Envelope,
        position: LogPosition,
    ) -> Result<RecordStep, Fault> {
        let areas = self.areas.now();
        let reach = reach_of(&envelope, &areas)?;
        // Only the state can tell new areas from a repeat with another geometry.
        if self.is_unproven(&envelope, &position, reach)
            || self.features.has_reentered(&envelope.feature_id)
        {
            add(&self.counters.unproven, 1);
        }

        match (envelope.content.clone(), reach) {
            (Content::Deleted, _) => Ok(RecordStep::Apply(Change::new(
                envelope,
                position,
                ChangeKind::Delete,
            ))),
            (content, AreaMatch::Unselected | AreaMatch::None) => {
                if let Content::Claim(claim) = content {
                    self.counters.count_saved(claim.stored_length());
                }
                if reach == AreaMatch::Unselected {
                    return Ok(RecordStep::End(Outcome::Discarded));
                }
                // Outside all areas, the sink must learn that the feature has left.
                Ok(RecordStep::Apply(Change::new(
                    envelope,
                    position,
                    ChangeKind::Leave,
                )))
            }
            // A newer version was discarded: the feature has left, and this version arrives late.
            (_, AreaMatch::Selected)
                if self
                    .features
                    .is_outdated(&envelope.feature_id, envelope.version) =>
            {
                self.count_unfetched(&envelope, Outcome::Stale);
                Ok(RecordStep::End(Outcome::Stale))
            }
            (Content::Claim(claim), AreaMatch::Selected) => {
                Ok(RecordStep::Fetch(matched_envelope(envelope, areas)?, claim))
            }
            (Content::Inline(inline), AreaMatch::Selected) => {
                let body = BodyBytes::Inline(inline.bytes);
                Ok(RecordStep::Examine(
                    matched_envelope(envelope, areas)?,
                    body,
                ))
            }
        }
    }

    /// Returns whether the state may ignore an event that the sink would apply, because the sink has not
    /// seen the whole history of its feature.
    fn is_unproven(&self, envelope: &Envelope, position: &LogPosition, reach: AreaMatch) -> bool {
        let created_at = position
            .timestamp
            .and_then(|time| generated_at(&envelope.event_id, time));
        let may_lack_versions = &self.counters.may_lack_versions;

        if self.features.take_newcomer(&envelope.feature_id) {
            let enters = envelope.content != Content::Deleted;
            let is_unproven = may_be_known(envelope.version, created_at, self.knows_since);
            if enters && !is_unproven && self.rows.is_none() {
                may_lack_versions.store(true, Ordering::Relaxed);
            }
            return enters && is_unproven;
        }

        // A feature that has entered without a look-up can have had a higher version far away.
        let may_be_late = envelope.version.is_some()
            && self.knows_since.is_some()
            && may_lack_versions.load(Ordering::Relaxed);
        // An event id that the source has chosen contains no time, so it can always be that of a retry.
        // `None` is less than any time, so an unknown `created_at` passes this comparison.
        let may_be_retry = (created_at <= self.knows_since || may_be_late) && self.rows.is_none();
        match reach {
            // The sink may know the feature only by an event after its load, such as a deletion.
            AreaMatch::Selected => may_be_retry && self.knows_since.is_some(),
            // The first attempt may have been discarded, and forgotten since.
            AreaMatch::None => may_be_retry,
            AreaMatch::Unselected => false,
        }
    }

    /// Reserves memory for a body and for the work of the sink on it.
    pub(super) async fn admit(
        &self,
        claim: ClaimCheck,
        vertex_count: Option<u64>,
    ) -> Result<BodyReservation, Fault> {
        self.resolver
            .budgets()
            .admit(claim, self.sink.memory_for(claim.length, vertex_count))
            .await
    }
}

fn matched_envelope(
    envelope: Envelope,
    areas: Arc<AreaSet>,
) -> Result<Box<MatchedEnvelope>, Fault> {
    Ok(Box::new(MatchedEnvelope {
        crs: check_body::crs_of(&envelope)?,
        envelope,
        areas,
        near_areas: None,
    }))
}

/// Compares an envelope with the areas.
fn reach_of(envelope: &Envelope, areas: &AreaSet) -> Result<AreaMatch, Fault> {
    let cover = envelope
        .cover()
        .map_err(|error| Fault::malformed(error.to_string()))?;
    Ok(match &cover {
        Some(cover) => areas.reach_of_cover(cover),
        // Without a bbox, the position is unknown until the body is measured. A body without
        // vertices has no position.
        None if envelope.vertex_count == Some(0) => AreaMatch::None,
        None => AreaMatch::Selected,
    })
}
