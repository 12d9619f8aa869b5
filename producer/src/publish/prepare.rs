//! Prepares the record of a body: with the body inline, or with the claim check of a body to store.
//!
//! Does no I/O, except that the compressed form of a very large body is written to a file.

use bytes::Bytes;
use geoclaim_common::{
    Body, ClaimCheck, Envelope, Message, Timestamp,
    chunk_table::{self, ChunkTable},
    envelope::{Content, EnvelopeForm, InlineBody, InlineMember, cloud_event},
    limits,
    stream::OutgoingRecord,
    values::{PROPERTIES_DIGEST, properties_digest},
};
use geoclaim_geometry::{
    chunks::Chunks,
    extent::{Extent, measure, measure_in_chunks},
    geojson::{BodyCrs, MemberRanges},
};
use geoclaim_sources::read::{RawBody, ReadProblem, SourceLocation};

use super::{PublishSettings, origin::EventOrigin};

/// Record to publish, and the body to store before it.
#[derive(Clone, Debug, PartialEq)]
pub struct PreparedRecord {
    /// Envelope to publish. [`crate::history`] sets its event id later, in the order of the input.
    pub envelope: Envelope,
    /// Body to store first. `None` if it is inline.
    pub body: Option<Body>,
    /// Whether a ring of the body is not closed. Some consumers reject such bodies.
    pub has_open_ring: bool,
}

impl PreparedRecord {
    /// Returns the size of the record in bytes, as the broker counts them.
    pub fn record_bytes(&self) -> usize {
        record_of(&self.envelope, EnvelopeForm::default()).bytes()
    }

    /// Applies [`HashedBody::encode`] to a body that is not inline.
    fn encoded(
        mut self,
        chunks: BodyChunks,
        location: SourceLocation,
        settings: &PublishSettings,
    ) -> Result<Self, ReadProblem> {
        if let Some(body) = self.body {
            let hashed = HashedBody { body, chunks };
            self.body = Some(hashed.encode(&mut self.envelope, location, settings)?);
        }
        Ok(self)
    }
}

/// Placeholder for the event id. It has the same length, so the size of the record is right.
const PENDING_ID: &str = "00000000000000000000000000000000";

/// More than the bytes of any inline record besides its body, even if each letter of the ids is escaped.
/// Most bodies are so small that their record need not be encoded to know that it fits.
const INLINE_OVERHEAD_BYTES: usize = 32 * limits::FEATURE_ID_BYTES + 2 * limits::COVER_BYTES;

/// Prepares the record of a body in a CRS. The body is inline if the whole record, as the broker
/// counts it, is within the inline limit.
///
/// # Errors
/// Returns the problem if the body is invalid, or cannot be compressed.
pub(super) fn prepare_in(
    crs: BodyCrs,
    raw: &RawBody,
    occurred_at: Timestamp,
    settings: &PublishSettings,
) -> Result<PreparedRecord, ReadProblem> {
    let (record, _, chunks) = prepare_with_facts(crs, raw, EventOrigin::at(occurred_at), settings)?;
    record.encoded(chunks, raw.place, settings)
}

/// Measures a body and builds its record, but leaves `HashedBody::encode` to the caller. Also
/// returns the members and the chunks of the body.
pub(super) fn prepare_with_facts(
    crs: BodyCrs,
    raw: &RawBody,
    origin: EventOrigin<'_>,
    settings: &PublishSettings,
) -> Result<(PreparedRecord, MemberRanges, BodyChunks), ReadProblem> {
    let mut options = settings.measure;
    options.scan.crs = crs;
    if raw.bytes.len() < settings.inline_limit_bytes {
        // An inline record needs no cover: the consumer has the geometry itself.
        options.cover_bytes = 0;
        let (extent, members) =
            measure(&raw.bytes, &options).map_err(|error| raw.problem(&error))?;
        let record = inline_or_claim(crs, raw, None, &extent, &members, origin, settings)?;
        return Ok((record, members, None));
    }

    let has_table = settings.zstd_level.is_some() && raw.bytes.len() >= chunk_table::BODY_BYTES;
    let chunk_bytes = if has_table {
        chunk_table::CHUNK_BYTES
    } else {
        0
    };
    // Computes the digest at the same time.
    let (body, measured) = Body::new_with(raw.bytes.clone(), |bytes| {
        measure_in_chunks(bytes, &options, chunk_bytes)
    });
    let (extent, members, chunks) = measured.map_err(|error| raw.problem(&error))?;
    let record = inline_or_claim(crs, raw, Some(body), &extent, &members, origin, settings)?;
    Ok((record, members, chunks.zip(Some(extent))))
}

/// Chunks and extent of a body, if it gets a chunk table.
type BodyChunks = Option<(Chunks, Extent)>;

/// Body whose digest is known.
pub(super) struct HashedBody {
    pub(super) body: Body,
    pub(super) chunks: BodyChunks,
}

/// Prepares the record of a body that has been measured.
///
/// # Errors
/// Returns the problem if the body cannot be published.
pub fn prepare_measured(
    raw: &RawBody,
    extent: Extent,
    members: &MemberRanges,
    occurred_at: Timestamp,
    settings: &PublishSettings,
) -> Result<PreparedRecord, ReadProblem> {
    let crs = settings.measure.scan.crs;
    let origin = EventOrigin::at(occurred_at);
    let record = inline_or_claim(crs, raw, None, &extent, members, origin, settings)?;
    record.encoded(None, raw.place, settings)
}

/// Builds the envelope: with the body if the record fits the inline limit, and otherwise with a claim check.
fn inline_or_claim(
    crs: BodyCrs,
    raw: &RawBody,
    hashed: Option<Body>,
    extent: &Extent,
    members: &MemberRanges,
    origin: EventOrigin<'_>,
    settings: &PublishSettings,
) -> Result<PreparedRecord, ReadProblem> {
    let to_problem = |problem: Message| ReadProblem::new(raw.place, problem);
    let feature_id = origin
        .feature_id(raw, members, &settings.id_rule)
        .map_err(to_problem)?;
    let metadata = origin
        .metadata(&raw.bytes, members, settings)
        .map_err(to_problem)?;

    let mut envelope = metadata.apply_to(Envelope {
        event_id: PENDING_ID.to_owned(),
        feature_id,
        version: None,
        occurred_at: Some(origin.now),
        crs: crs.epsg().to_string(),
        bbox: extent.bbox,
        cells: extent.cells.clone(),
        vertex_count: Some(extent.vertex_count),
        suspect: extent.suspect,
        content: Content::Inline(InlineBody {
            member: InlineMember::of(extent.kind),
            bytes: Bytes::new(),
        }),
        others: Default::default(),
    });

    if let Some(bytes) = inlineable(&raw.bytes)
        && bytes.len() < settings.inline_limit_bytes
    {
        envelope.content = Content::Inline(InlineBody {
            member: InlineMember::of(extent.kind),
            bytes,
        });
        // Most bodies are so small that their record need not be encoded to know that it fits.
        if raw.bytes.len() + INLINE_OVERHEAD_BYTES <= settings.inline_limit_bytes
            || record_of(&envelope, settings.form).bytes() <= settings.inline_limit_bytes
        {
            return Ok(PreparedRecord {
                envelope,
                body: None,
                has_open_ring: members.open_rings > 0,
            });
        }
    }

    let body = hashed.unwrap_or_else(|| Body::new(raw.bytes.clone()));
    envelope.content = Content::Claim(body.claim());
    // With it, a later publisher sees changed properties without the body.
    let properties = members.properties.clone().map(|range| &raw.bytes[range]);
    envelope
        .others
        .insert(PROPERTIES_DIGEST.to_owned(), properties_digest(properties));
    Ok(PreparedRecord {
        envelope,
        body: Some(body),
        has_open_ring: members.open_rings > 0,
    })
}

impl HashedBody {
    /// Compresses the body, if the settings say so, and gives the envelope its final claim check.
    /// One that differs only in the compression stays, so that a repair does not change the feature.
    pub(super) fn encode(
        self,
        envelope: &mut Envelope,
        location: SourceLocation,
        settings: &PublishSettings,
    ) -> Result<Body, ReadProblem> {
        let Self { body, chunks } = self;
        let digest = body.claim().digest;
        let table = chunks
            .and_then(|(chunks, extent)| ChunkTable::new(body.bytes(), digest, &extent, chunks));
        let body = match (settings.zstd_level, table) {
            (Some(level), Some(table)) => body.compressed_in_chunks(&table, level, &settings.spool),
            (Some(level), None) => body.compressed(level, &settings.spool),
            (None, _) => Ok(body),
        };
        let body = body.map_err(|error| ReadProblem {
            is_failure: true,
            ..ReadProblem::new(location, format!("cannot compress the body: {error}"))
        })?;

        let layout = |claim: ClaimCheck| claim.encoded.map(|form| form.chunks);
        if layout(claim_of(envelope, &body)) != layout(body.claim()) {
            envelope.content = Content::Claim(body.claim());
        }
        fit(envelope, settings.form).map_err(|problem| ReadProblem::new(location, problem))?;
        Ok(body)
    }
}

/// Returns the claim check under which a body is published. It can name another compression than
/// the body's own.
pub(super) fn claim_of(envelope: &Envelope, body: &Body) -> ClaimCheck {
    match envelope.content {
        Content::Claim(claim) => claim,
        _ => body.claim(),
    }
}

/// Drops the optional members for which a record with a claim check has no room.
pub(super) fn fit(envelope: &mut Envelope, form: EnvelopeForm) -> Result<(), Message> {
    let limit = limits::CLAIM_RECORD_BYTES;
    // The record is measured without the other members first, so that the cover has priority.
    let others = std::mem::take(&mut envelope.others);
    // Without the cover, consumers use the bbox.
    if record_of(envelope, form).bytes() >= limit {
        envelope.cells = None;
    }
    let bytes = record_of(envelope, form).bytes();
    if bytes >= limit {
        return Err(message!(
            "the record would have {bytes} bytes, but a record with a claim check must have less \
             than {limit}; hint: use a shorter id"
        ));
    }

    envelope.others = others;
    if record_of(envelope, form).bytes() >= limit {
        envelope.others.clear();
    }
    Ok(())
}

/// Returns the record of an envelope. Its key is the feature id.
pub fn record_of(envelope: &Envelope, form: EnvelopeForm) -> OutgoingRecord {
    record_with_value(envelope, form, envelope.encode_as(form).into())
}

/// The same for an envelope that is already encoded in this form.
pub(super) fn record_with_value(
    envelope: &Envelope,
    form: EnvelopeForm,
    value: Bytes,
) -> OutgoingRecord {
    OutgoingRecord {
        key: Some(Bytes::copy_from_slice(envelope.feature_id.as_bytes())),
        value: Some(value),
        headers: match form {
            EnvelopeForm::Geoclaim => Vec::new(),
            EnvelopeForm::CloudEvents => {
                vec![(
                    "content-type".to_owned(),
                    Some(cloud_event::CONTENT_TYPE.into()),
                )]
            }
        },
    }
}

/// Returns the JSON text that an envelope can contain: the object without white space around it.
///
/// Returns `None` for a body with a byte order mark, which is not valid JSON. Such a body is stored
/// with all of its bytes.
fn inlineable(bytes: &Bytes) -> Option<Bytes> {
    let text = bytes.trim_ascii();
    text.starts_with(b"{").then(|| bytes.slice_ref(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use geoclaim_common::{Digest, envelope::record_bytes};

    const THEN: Timestamp = Timestamp::from_millis(0);

    fn settings() -> PublishSettings {
        PublishSettings {
            run: "r".into(),
            ..PublishSettings::default()
        }
    }

    fn prepare(
        raw: &RawBody,
        occurred_at: Timestamp,
        settings: &PublishSettings,
    ) -> Result<PreparedRecord, ReadProblem> {
        prepare_in(settings.measure.scan.crs, raw, occurred_at, settings)
    }

    fn raw(text: &str) -> RawBody {
        RawBody {
            bytes: Bytes::copy_from_slice(text.as_bytes()),
            place: SourceLocation {
                index: 3,
                offset: 0,
                line: 1,
                column: 1,
            },
        }
    }

    fn feature(padding: usize) -> RawBody {
        raw(&format!(
            r#"{{"type":"Feature","id":"f","geometry":{{"type":"Point","coordinates":[1,2]}},"x":"{}"}}"#,
            "y".repeat(padding)
        ))
    }

    fn envelope(prepared: &PreparedRecord) -> Envelope {
        Envelope::decode(
            record_of(&prepared.envelope, EnvelopeForm::default())
                .value
                .as_ref()
                .unwrap(),
        )
        .unwrap()
    }

    #[test]
    fn the_whole_record_decides_and_not_the_body_alone() {
        let settings = settings();
        let small = prepare(&feature(0), THEN, &settings).unwrap();
        let overhead = small.record_bytes() - feature(0).bytes.len();
        let room = settings.inline_limit_bytes - overhead - feature(0).bytes.len();
        let fits = prepare(&feature(room), THEN, &settings).unwrap();
        assert_eq!(
            (fits.record_bytes(), fits.body.is_none()),
            (settings.inline_limit_bytes, true)
        );
        let over = prepare(&feature(room + 1), THEN, &settings).unwrap();
        assert!(over.body.is_some() && over.record_bytes() < limits::CLAIM_RECORD_BYTES);
        let value = over.envelope.encode();
        assert_eq!(over.record_bytes(), record_bytes(b"f", value.len(), []));
    }

    #[test]
    fn an_inline_body_is_the_bytes_as_given_under_its_own_member() {
        let point = r#"{ "type":"Point", "coordinates":[-120.65487365123505, 1.0] }"#;
        let settings = PublishSettings {
            id_rule: crate::IdRule::Index,
            ..settings()
        };
        let prepared = prepare(&raw(point), THEN, &settings).unwrap();
        assert_eq!(
            envelope(&prepared).content,
            Content::Inline(InlineBody {
                member: InlineMember::Geometry,
                bytes: Bytes::copy_from_slice(point.as_bytes())
            })
        );
        let prepared = prepare(&feature(0), THEN, &settings).unwrap();
        assert!(matches!(
            envelope(&prepared).content,
            Content::Inline(InlineBody {
                member: InlineMember::Geojson,
                ..
            })
        ));
    }

    #[test]
    fn a_body_with_a_byte_order_mark_is_stored_with_it() {
        let with_mark = raw("\u{feff}{\"type\":\"Feature\",\"id\":\"f\",\"geometry\":null}");
        let prepared = prepare(&with_mark, THEN, &settings()).unwrap();
        assert_eq!(
            prepared.body.unwrap().claim().digest,
            Digest::of(&with_mark.bytes)
        );
    }

    #[test]
    fn invalid_bodies_are_reported_with_their_location() {
        let ReadProblem {
            place: location,
            problem,
            ..
        } = prepare(
            &raw("{\n\"type\":\"Point\",\"coordinates\":[1,100]}"),
            THEN,
            &settings(),
        )
        .unwrap_err();
        assert_eq!((location.line, location.column), (2, 31));
        assert!(problem.to_string().contains("latitude 100"));
        let without_id = raw(r#"{"type":"Point","coordinates":[1,2]}"#);
        let error = prepare(&without_id, THEN, &settings()).unwrap_err();
        assert!(
            error
                .problem
                .to_string()
                .contains("the feature has no id; hint: take the id")
        );
    }

    #[test]
    fn a_version_comes_from_its_property() {
        let settings = PublishSettings {
            version_property: Some("v".into()),
            ..settings()
        };
        let with = |v: &str| {
            raw(&format!(
                r#"{{"type":"Feature","id":1,"properties":{{"v":{v}}},"geometry":null}}"#
            ))
        };
        assert_eq!(
            envelope(&prepare(&with("12"), THEN, &settings).unwrap()).version,
            Some(12)
        );
        assert!(
            prepare(&with("1.5"), THEN, &settings)
                .unwrap_err()
                .problem
                .to_string()
                .contains("no integer")
        );
    }
}
