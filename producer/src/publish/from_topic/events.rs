//! One record: converts it to envelopes, and stores their bodies.

use std::sync::Arc;

use bytes::Bytes;
use geoclaim_common::{
    Body, Digest, Envelope, Fault, FaultKind, Message, Setting, Timestamp, ToMessage,
    budget::Budget,
    envelope::{Content, EnvelopeForm, check_id},
    limits::{self, FEATURE_ID_BYTES},
    stream::{IncomingRecord, Ticket},
};
use geoclaim_geometry::{
    geojson::{BodyCrs, member, scalar_text},
    reproject,
};
use geoclaim_sources::{
    identity::property,
    read::{EventUnit, NoteKind, SourceLocation},
};

use super::{TopicRun, earlier::RecordMeaning};
use crate::{
    IdRule, Source,
    foreign::{
        ForeignChange, ForeignEvent, ForeignFeature, ForeignRecord, columns_of_id, convert,
        pointer::Pointer,
    },
    publish::{
        EventOrder, Problem, ProblemKind, Publisher, event::PreparedEvent, input::InputItem,
        memory::InputReservation, patch::LONGEST_WAIT, prepare::record_of, report::add,
    },
    put::PutReceipt,
};

/// Length of an event id in letters.
const ID_LETTERS: usize = 32;

/// Envelopes of one record, with the bodies that were stored for them.
#[derive(Default)]
pub(super) struct RecordEvents {
    /// Text before the id of each feature.
    prefix: String,
    pub(super) envelopes: Vec<Envelope>,
    pub(super) stored: Vec<(Body, PutReceipt)>,
    pub(super) problems: Vec<Problem>,
    /// Whether the record itself is at fault, so that a second reading cannot help.
    pub(super) is_beyond_repair: bool,
}

/// Reason why a record gives no events.
enum ConversionError {
    /// The record is reported and skipped.
    Invalid(Message),
    /// Later records would fail too, so the batch ends.
    Failed(Fault),
}

impl TopicRun {
    /// Converts a record to events, and stores their bodies. `meaning` is the change or the problem
    /// that earlier records imply, as for a tombstone; with `None`, the content decides.
    ///
    /// Returns an error if the store fails. An unusable record only becomes a problem.
    pub(super) async fn events(
        &self,
        record: IncomingRecord,
        meaning: RecordMeaning,
    ) -> Result<(Ticket, RecordEvents), Fault> {
        let partition = record.ticket.partition();
        let offset = record.ticket.offset();
        let topic = self.input.topic.name();
        let source: Arc<str> = format!("{topic}[{partition}]@{offset}").into();
        let mut events = RecordEvents::default();

        let foreign = ForeignRecord {
            key: record.key.as_deref(),
            value: record.value.as_ref(),
            headers: &record.headers,
        };
        // A defect means that the Kafka client could not read the record.
        let converted = match (&record.defect, meaning) {
            (Some(defect), _) => Err(unreadable(&defect.fault)),
            (None, Some(change)) => change.map(ForeignEvent::from),
            (None, None) => convert(
                &foreign,
                &self.input.geometry_columns,
                &self.publisher.notes,
            ),
        };
        // The flag suppresses the hint to read the topic again. Without a value, the record is a
        // tombstone or was unreadable, and other settings can help with both.
        events.is_beyond_repair = converted.is_err() && record.value.is_some();
        let prefixed = converted.and_then(|event| {
            self.check_key(&foreign, &event.change)?;
            // The prefix can need a table name, which a record without a change may lack.
            if event.change != ForeignChange::Nothing {
                events.prefix = self.input.prefix_for(&foreign)?;
            }
            Ok(event)
        });

        let result = match prefixed {
            Ok(event) => {
                self.add_envelopes(&source, event, record.timestamp, &mut events)
                    .await
            }
            Err(problem) => Err(ConversionError::Invalid(problem)),
        };
        match result {
            Ok(()) => {}
            Err(ConversionError::Invalid(problem)) => {
                // A feature counts as read when it is measured, and this record has not got that
                // far.
                add(&self.publisher.counters.read, 1);
                events.problems.push(invalid(&source, problem));
            }
            Err(ConversionError::Failed(fault)) => return Err(fault),
        }
        Ok((record.ticket, events))
    }

    /// Fails if the id of a change comes from a withheld column of its record's key. A deletion has
    /// no properties that would show that.
    fn check_key(&self, record: &ForeignRecord<'_>, change: &ForeignChange) -> Result<(), Message> {
        let id = match change {
            ForeignChange::Deleted(id) => Some(id),
            ForeignChange::Feature(feature) => feature.id.as_ref(),
            _ => None,
        };
        match (&self.publisher.column_filter, record.key, id) {
            (Some(filter), Some(key), Some(id)) => filter.lock().check_key(columns_of_id(key, id)),
            _ => Ok(()),
        }
    }

    /// Adds the envelopes of an event.
    async fn add_envelopes(
        &self,
        source: &Arc<str>,
        mut event: ForeignEvent,
        record_time: Option<Timestamp>,
        events: &mut RecordEvents,
    ) -> Result<(), ConversionError> {
        // The event ids are derived from this text. A position includes the time, because a
        // recreated topic uses the same offsets again.
        let identity = event
            .id
            .clone()
            .unwrap_or_else(|| format!("{source}@{}", record_time.map_or(0, Timestamp::as_millis)));
        let change = match event.change.clone() {
            ForeignChange::DeletedFeature(feature, id) => match self.id_of(&feature).or(id) {
                Some(id) => ForeignChange::Deleted(id),
                None => {
                    return Err(ConversionError::Invalid(
                        "the deleted feature has no id".into(),
                    ));
                }
            },
            change => change,
        };

        let mut feature = match change {
            // `DeletedFeature` has become `Deleted` above.
            ForeignChange::Nothing | ForeignChange::DeletedFeature(..) => return Ok(()),
            ForeignChange::Deleted(id) => {
                let id = format!("{}{id}", events.prefix);
                check_feature_id(&id)?;
                add(&self.publisher.counters.read, 1);
                self.warn_if_unnamed(&event, &id);
                let mut envelope = Envelope::deleted(&id, event_id(&identity, &id, 0));
                complete(&mut envelope, &event, self.publisher.settings.form);
                events.envelopes.push(envelope);
                return Ok(());
            }
            ForeignChange::Feature(feature) => feature,
            ForeignChange::Elsewhere(pointer) => {
                self.fetch_if_allowed(&pointer, record_time).await?.into()
            }
        };

        if let Some(id) = &feature.id {
            check_feature_id(id)?;
        }
        if self.input.ignores_crs {
            feature.crs = None;
        }
        if let Some(epsg) = feature.crs
            && let Err(cause) = reproject::named(&epsg.to_string())
        {
            events.is_beyond_repair = true;
            return Err(ConversionError::Invalid(message!(
                "{cause}; hint: transform the column in the database, with ST_Transform"
            )));
        }

        self.note_ignored_settings(&event, &feature);
        if self.publisher.settings.event_properties.time.is_some() {
            // The property takes precedence.
            event.occurred_at = None;
        }
        self.measure(source, &identity, feature, &event, events)
            .await
            .map_err(ConversionError::Failed)
    }

    /// Downloads the body to which a record refers, unless it is outside the allowed folders.
    async fn fetch_if_allowed(
        &self,
        pointer: &Pointer,
        record_time: Option<Timestamp>,
    ) -> Result<Bytes, ConversionError> {
        let allowed = &self.input.allowed_urls;
        if !allowed.iter().any(|allowed| pointer.is_within(allowed)) {
            return Err(ConversionError::Invalid(Setting::AllowedUrls.after(
                message!(
                    "the feature is at {}, which is not allowed; hint: allow its folder",
                    pointer.place()
                ),
            )));
        }

        self.fetch(pointer, record_time)
            .await
            .map_err(|fault| match fault.kind {
                // An outage, a wrong setting or a shutdown is not the fault of this record.
                FaultKind::Unavailable | FaultKind::Configuration | FaultKind::Fenced => {
                    ConversionError::Failed(fault)
                }
                _ => ConversionError::Invalid(fault.message),
            })
    }

    /// Notes the settings that have no effect on a record.
    fn note_ignored_settings(&self, event: &ForeignEvent, feature: &ForeignFeature) {
        let Publisher {
            settings, notes, ..
        } = &self.publisher;

        // A record that brings its own id, such as a Debezium row, overrides the id property.
        if feature.id.is_some() && matches!(settings.id_rule, IdRule::Property(_)) {
            notes.add(NoteKind::IgnoredIdProperty, "");
        }
        if feature.id.is_none() && !self.input.geometry_columns.is_empty() {
            notes.add(NoteKind::IgnoredGeometryColumn, "");
        }
        if event.version.is_some() && settings.version_property.is_some() {
            notes.add(NoteKind::IgnoredVersionProperty, "");
        }
        if let BodyCrs::Epsg(declared) = settings.measure.scan.crs
            && feature.crs.is_some_and(|own| own != declared)
        {
            notes.add(NoteKind::IgnoredCrs, "");
        }
    }

    /// Warns once if the upserts have their own event ids, and a deletion has neither an id nor a version.
    fn warn_if_unnamed(&self, deletion: &ForeignEvent, feature_id: &str) {
        let is_unnamed = deletion.id.is_none() && deletion.version.is_none();
        if is_unnamed && self.publisher.settings.event_properties.id.is_some() {
            self.unnamed_deletion.call_once(|| {
                tracing::warn!(
                    "the deletion of {feature_id:?} has no event id, so it deletes the feature again if the source repeats it; send deletions as CloudEvents with an id"
                );
            });
        }
    }

    /// Returns the id of a deleted feature, if a property contains it. The rest of the feature can
    /// be incomplete.
    fn id_of(&self, feature: &Bytes) -> Option<String> {
        let IdRule::Property(name) = &self.publisher.settings.id_rule else {
            return None;
        };
        let properties = member(feature, 0..feature.len(), "properties")?;
        let id = property(feature, properties, name)?;
        scalar_text(&feature[id])
    }

    /// Measures the features of a record, and stores those that are large.
    async fn measure(
        &self,
        source: &Arc<str>,
        identity: &str,
        feature: ForeignFeature,
        event: &ForeignEvent,
        events: &mut RecordEvents,
    ) -> Result<(), Fault> {
        let publisher = Arc::new(self.for_feature(&feature));
        // Measuring demands a reservation for each body. An unlimited budget grants it at once.
        let budget = Budget::new(u64::MAX);
        let mut text = Source::of_record(source, feature.body);
        if self.input.ignores_crs {
            text = text.ignoring_crs();
        }

        let bodies = text.bodies(publisher.settings.read_options(), &publisher.notes);
        // Each part of a composite key can be private.
        let mut own_ids = Vec::from_iter(feature.id.as_deref());
        own_ids.extend(feature.id.iter().flat_map(|id| id.split(':')));
        for (index, raw) in bodies.enumerate() {
            let raw =
                raw.and_then(|mut body| publisher.withhold(&mut body, &own_ids).map(|()| body));
            let item = match raw {
                Ok(raw) => Ok((raw, InputReservation::Held(budget.take(1).await))),
                Err(problem) => Err(problem),
            };
            let item = InputItem {
                source: Arc::clone(source),
                item,
            };

            let identifying = publisher.identify(publisher.measure_if_small(item), &self.putter);
            match identifying.await.completed().await {
                Ok(prepared) => {
                    let PreparedEvent {
                        mut envelope,
                        has_own_id,
                        stored,
                        ..
                    } = *prepared;
                    if let Some(id) = &feature.id {
                        envelope.feature_id.clone_from(id);
                    }
                    envelope.feature_id.insert_str(0, &events.prefix);
                    let id = &envelope.feature_id;
                    if let Err(fault) = check_id("the id with its prefix", id, FEATURE_ID_BYTES) {
                        events.problems.push(invalid(source, fault.message));
                        continue;
                    }

                    if !has_own_id {
                        envelope.event_id = event_id(identity, &envelope.feature_id, index);
                    }
                    complete(&mut envelope, event, self.publisher.settings.form);
                    events.envelopes.push(envelope);
                    events.stored.extend(stored.map(|stored| *stored));
                }
                // The store has failed, and not this feature.
                Err(failure) if failure.problem.kind == ProblemKind::Failed => {
                    let detail = failure.problem.problem;
                    return Err(failure.stop.unwrap_or_else(|| Fault::unavailable(detail)));
                }
                Err(failure) => events.problems.push(failure.problem),
            }
        }
        Ok(())
    }

    /// Adds patches to the envelopes of a record. Call it in the order of the records.
    pub(super) fn with_patches(
        &self,
        converted: Result<(Ticket, RecordEvents), Fault>,
    ) -> impl Future<Output = Result<(Ticket, RecordEvents), Fault>> + use<> {
        let mut patch_tasks = Vec::new();
        if let (Some(patcher), Ok((_, events))) = (&self.publisher.patcher, &converted) {
            let claims = events
                .envelopes
                .iter()
                .filter(|envelope| has_claim(envelope));
            // `stored` has one body for each envelope with a claim check, in the same order.
            for (envelope, (body, _)) in claims.zip(&events.stored) {
                patch_tasks.push(patcher.begin(
                    envelope,
                    body,
                    None,
                    LONGEST_WAIT,
                    self.is_stopping.clone(),
                ));
            }
        }

        async move {
            let (ticket, mut events) = converted?;
            let claims: Vec<_> = events
                .envelopes
                .iter_mut()
                .filter(|envelope| has_claim(envelope))
                .collect();
            for (envelope, patching) in claims.into_iter().zip(patch_tasks) {
                if let Some(patch) = patching.await {
                    patch.write_to(envelope);
                }
            }
            Ok((ticket, events))
        }
    }

    /// Returns a publisher with the settings for this feature.
    fn for_feature(&self, feature: &ForeignFeature) -> Publisher {
        let mut publisher = self.publisher.clone();
        // An envelope is committed with the offset of its record, so it cannot pass another one.
        publisher.order = EventOrder::Input;
        // The feature gets its final id only after its body is stored.
        publisher.patcher = None;
        if let Some(crs) = feature.crs {
            publisher.settings.measure.scan.crs = BodyCrs::Epsg(crs);
        }
        if feature.id.is_some() {
            publisher.settings.id_rule = IdRule::Content;
            publisher.settings.event_unit = EventUnit::Body;
        }
        publisher
    }
}

fn check_feature_id(id: &str) -> Result<(), ConversionError> {
    check_id("the id of the feature", id, FEATURE_ID_BYTES)
        .map_err(|fault| ConversionError::Invalid(fault.message))
}

/// Describes records that the client cannot read.
fn unreadable(fault: &Fault) -> Message {
    let detail = &fault.message;
    // The Kafka client names the property only in its words.
    if fault.kind == FaultKind::TooLarge
        || detail
            .foreign_words()
            .any(|words| words.contains("receive.message.max.bytes"))
    {
        message!(
            "{detail}; hint: set this Kafka property to three times the size of the largest record, and send the features again"
        )
    } else {
        detail.clone()
    }
}

/// Returns the problem of a record.
fn invalid(source: &str, problem: impl ToMessage) -> Problem {
    Problem::invalid(source, SourceLocation::default(), problem)
}

/// Returns the id of an event. It is the same when the source sends the event again.
fn event_id(identity: &str, feature_id: &str, index: usize) -> String {
    let digest = Digest::of(format!("{identity}\0{feature_id}\0{index}").as_bytes());
    digest.to_string()[..ID_LETTERS].to_owned()
}

fn has_claim(envelope: &Envelope) -> bool {
    matches!(envelope.content, Content::Claim(_))
}

/// Adds the version and the time of an event. Drops the cover if the record would become too large.
fn complete(envelope: &mut Envelope, event: &ForeignEvent, form: EnvelopeForm) {
    envelope.version = event.version.or(envelope.version);
    envelope.occurred_at = event.occurred_at.or(envelope.occurred_at);
    if has_claim(envelope) && record_of(envelope, form).bytes() >= limits::CLAIM_RECORD_BYTES {
        envelope.cells = None;
    }
}
