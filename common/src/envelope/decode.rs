//! Decoding of an envelope with its members in any order.

use std::borrow::Cow;

use bytes::Bytes;

use super::{
    Content, DEFAULT_CRS, Envelope, InlineBody, InlineMember, PlainEnvelope, cloud_event, cover,
    id::check_id,
    members::{BodyCheck, EnvelopeMembers},
};
use crate::{
    ClaimCheck, Digest, Encoding, Fault, FaultKind, Timestamp, body::StoredForm,
    chunk_table::ChunkTableCheck, key, limits, values::PROPERTIES_DIGEST,
};
use geoclaim_geometry::{Bbox, cover::Cells};

impl Envelope {
    /// Decodes the value of a record.
    ///
    /// # Errors
    /// - [`FaultKind::Malformed`] if the value is not a valid envelope, with the invalid member.
    /// - [`FaultKind::Mismatch`] if `cover` and `bbox` differ.
    /// - [`FaultKind::Hostile`] if `body_key` is not the key of `body_sha256`.
    pub fn decode(value: &[u8]) -> Result<Self, Fault> {
        decode(value, BodyCheck::Json, Bytes::copy_from_slice)
    }

    /// Decodes the value of a record without reading its inline body. The body shares the memory of
    /// `value`.
    ///
    /// The caller must check the body, for example with
    /// [`measure`](geoclaim_geometry::extent::measure).
    ///
    /// # Errors
    /// Returns the errors of [`Envelope::decode`], but none for an invalid body.
    pub fn decode_shared(value: &Bytes) -> Result<Self, Fault> {
        decode(value, BodyCheck::Later, |raw| value.slice_ref(raw))
    }
}

/// Decodes an envelope or a CloudEvents event. `check` says whether an inline body is validated,
/// and `share` copies that body or shares its memory with `value`.
fn decode(
    value: &[u8],
    check: BodyCheck,
    share: impl Fn(&[u8]) -> Bytes,
) -> Result<Envelope, Fault> {
    if let Some(plain) = PlainEnvelope::peek(value)
        && check.is_one_object(plain.body)
    {
        let body = share(plain.body.as_bytes());
        return Ok(plain.with_body(body));
    }
    decode_members(value, check, share)
}

/// Does the same for any members in any order.
pub(super) fn decode_members(
    value: &[u8],
    check: BodyCheck,
    share: impl Fn(&[u8]) -> Bytes,
) -> Result<Envelope, Fault> {
    let mut members = EnvelopeMembers::read(value, check)?;
    cloud_event::rename(&mut members)?;

    let feature_id = take_id(&mut members, "feature_id", limits::FEATURE_ID_BYTES)?;
    let event_id = take_event_id(&mut members, value)?;
    let (bbox, cells) = take_bbox_and_cells(&mut members)?;

    let crs = members
        .take_text("crs", "a string")?
        .map_or_else(|| DEFAULT_CRS.to_owned(), Cow::into_owned);
    if crs.len() > limits::CRS_BYTES {
        return Err(Fault::malformed(message!(
            "crs has {} bytes; the maximum is {}",
            crs.len(),
            limits::CRS_BYTES
        )));
    }
    let occurred_at = members
        .take_text("occurred_at", "an RFC 3339 string")?
        .map(|text| {
            Timestamp::parse_rfc3339(&text).ok_or_else(|| {
                Fault::malformed("occurred_at must be an RFC 3339 time with an offset")
            })
        })
        .transpose()?;
    // A null counts as missing, but this member stays raw JSON in `others`, which keeps nulls.
    if members.get(PROPERTIES_DIGEST) == Some(b"null") {
        members.remove(PROPERTIES_DIGEST);
    }

    Ok(Envelope {
        feature_id,
        event_id,
        version: members.take("version", "an integer")?,
        occurred_at,
        crs,
        bbox,
        cells,
        vertex_count: members.take("vertex_count", "an integer")?,
        suspect: members.take("suspect", "true or false")?.unwrap_or(false),
        content: take_content(&mut members, share)?,
        others: members.into_rest().collect(),
    })
}

/// Removes `event_id` and returns it. Without one, derives the id from the value of the record.
///
/// A retry has the same value. Only a time or a version tells it from a change that restores an
/// earlier geometry, so the envelope must have one of them.
fn take_event_id(members: &mut EnvelopeMembers<'_>, value: &[u8]) -> Result<String, Fault> {
    if let Some(id) = members.take_text("event_id", "a string")? {
        check_id("event_id", &id, limits::EVENT_ID_BYTES)?;
        return Ok(id.into_owned());
    }
    if members.has("occurred_at") || members.has("version") {
        return Ok(format!("derived:{}", Digest::of(value)));
    }
    Err(Fault::malformed(message!(
        "event_id is missing; hint: give each change an event_id, or at least occurred_at or version"
    )))
}

/// Removes a required id, checks it and returns it.
fn take_id(
    members: &mut EnvelopeMembers<'_>,
    name: &str,
    max_bytes: usize,
) -> Result<String, Fault> {
    let text = members.take_text(name, "a string")?.ok_or_else(|| {
        let hint = match members.get("type") {
            Some(b"\"Feature\"" | b"\"FeatureCollection\"") => {
                "; this is GeoJSON and no envelope: publish it with `geoclaim publish --from TOPIC`"
            }
            _ => "",
        };
        Fault::malformed(message!("{name} is missing{hint}"))
    })?;
    check_id(name, &text, max_bytes)?;
    Ok(text.into_owned())
}

/// Removes the numbers of the bbox: a list, or a string with commas in an event of CloudEvents.
fn take_bbox_numbers(members: &mut EnvelopeMembers<'_>) -> Result<Option<Vec<f64>>, Fault> {
    let expected = "[west, south, east, north]";
    if !members.get("bbox").unwrap_or_default().starts_with(b"\"") {
        return members.take("bbox", expected);
    }
    let text = members.take_text("bbox", expected)?.unwrap_or_default();
    let numbers = text
        .split(',')
        .map(|number| number.trim().parse())
        .collect::<Result<_, _>>()
        .map_err(|_| {
            Fault::malformed("bbox must be four numbers with commas: west,south,east,north")
        })?;
    Ok(Some(numbers))
}

/// Removes `bbox` and `cover` and returns the bbox and the cells. If both members are present, they
/// must have the same bbox.
fn take_bbox_and_cells(
    members: &mut EnvelopeMembers<'_>,
) -> Result<(Option<Bbox>, Option<Cells>), Fault> {
    let numbers = take_bbox_numbers(members)?;
    let bbox = match numbers.as_deref() {
        None => None,
        // A GeoJSON bbox with six numbers also has heights, which are dropped.
        Some([west, south, east, north]) | Some([west, south, _, east, north, _]) => Some(
            Bbox::new(*west, *south, *east, *north)
                .map_err(|error| Fault::malformed(error.to_string()))?,
        ),
        Some(numbers) => {
            return Err(Fault::malformed(message!(
                "bbox has {} numbers; expected 4",
                numbers.len()
            )));
        }
    };

    let Some(text) = members.take_text("cover", "a string")? else {
        return Ok((bbox, None));
    };
    match (cover::decode(&text), bbox) {
        (Some((covered, cells)), None) => Ok((Some(covered), cells)),
        (Some((covered, cells)), Some(bbox)) if covered == bbox => Ok((Some(bbox), cells)),
        (Some((covered, _)), Some(bbox)) => Err(Fault::new(
            FaultKind::Mismatch,
            message!("cover and bbox differ: {covered} and {bbox}"),
        )),
        // A newer publisher wrote this cover. The bbox is enough to process the record.
        (None, Some(bbox)) if cover::is_later(&text) => Ok((Some(bbox), None)),
        (None, _) => Err(Fault::malformed(
            "invalid cover: expected base64url with a known version and a bbox",
        )),
    }
}

/// Removes the members of the inline body, of the claim check and of a deletion, and returns the one
/// content that they describe. `share` turns the raw body into bytes.
fn take_content(
    members: &mut EnvelopeMembers<'_>,
    share: impl Fn(&[u8]) -> Bytes,
) -> Result<Content, Fault> {
    let mut inline = Vec::new();
    for member in [InlineMember::Geometry, InlineMember::Geojson] {
        if let Some(raw) = members.remove(member.name()).filter(|raw| *raw != b"null") {
            if !raw.starts_with(b"{") {
                return Err(Fault::malformed(message!(
                    "{} must be an object",
                    member.name()
                )));
            }
            inline.push(InlineBody {
                member,
                bytes: share(raw),
            });
        }
    }

    let claim = take_claim(members)?;
    if members.take("deleted", "true or false")?.unwrap_or(false) {
        return Ok(Content::Deleted);
    }

    // Exactly one body is allowed. The second `pop` finds a second inline one.
    match (inline.pop(), inline.pop(), claim) {
        (Some(inline), None, None) => Ok(Content::Inline(inline)),
        (None, None, Some(claim)) => Ok(Content::Claim(claim)),
        (None, _, None) => Err(Fault::malformed(
            "the envelope has no body: expected geometry, geojson, a claim check (body_key, body_sha256, body_bytes) or deleted",
        )),
        _ => Err(Fault::malformed(
            "the envelope has more than one body: expected only one of geometry, geojson and a claim check",
        )),
    }
}

/// Removes the members of a claim check and returns it.
fn take_claim(members: &mut EnvelopeMembers<'_>) -> Result<Option<ClaimCheck>, Fault> {
    let body_key = members.take_text("body_key", "a string")?;
    let digest = members.take_text("body_sha256", "a string")?;
    let length: Option<u64> = members.take("body_bytes", "a non-negative integer")?;
    let encoded = take_stored_form(members)?;

    match (body_key, digest, length) {
        (None, None, None) => Ok(None),
        (Some(body_key), Some(digest), Some(length)) => {
            let digest: Digest = digest
                .parse()
                .map_err(|error| Fault::malformed(format!("body_sha256: {error}")))?;
            let claim = ClaimCheck {
                digest,
                length,
                encoded,
            };

            if claim.stored_length() > length {
                return Err(Fault::malformed(
                    "body_encoded_bytes must not exceed body_bytes",
                ));
            }
            if key::parse(&body_key) != Some((digest, claim.encoding())) {
                let detail = message!(
                    "body_key does not match body_sha256; expected {}",
                    claim.key()
                );
                return Err(Fault::new(FaultKind::Hostile, detail));
            }
            Ok(Some(claim))
        }
        _ => Err(Fault::malformed(
            "a claim check needs body_key, body_sha256 and body_bytes",
        )),
    }
}

/// Removes the members of a compressed body and returns its stored form.
fn take_stored_form(members: &mut EnvelopeMembers<'_>) -> Result<Option<StoredForm>, Fault> {
    let name = members.take_text("body_encoding", "a string")?;
    let digest = members.take_text("body_encoded_sha256", "a string")?;
    let length: Option<u64> = members.take("body_encoded_bytes", "a non-negative integer")?;
    let chunks = take_chunk_table(members);

    let encoding = match name {
        Some(name) => Encoding::of_name(&name)
            .ok_or_else(|| Fault::malformed("body_encoding must be identity or zstd"))?,
        None => Encoding::Identity,
    };
    match (encoding, digest, length) {
        (Encoding::Identity, None, None) => Ok(None),
        (Encoding::Zstd, Some(digest), Some(length)) => {
            let digest = digest
                .parse()
                .map_err(|error| Fault::malformed(format!("body_encoded_sha256: {error}")))?;
            Ok(Some(StoredForm {
                encoding,
                digest,
                length,
                chunks,
            }))
        }
        _ => Err(Fault::malformed(
            "a compressed body needs body_encoding, body_encoded_sha256 and body_encoded_bytes",
        )),
    }
}

/// Removes the members of a chunk table. Invalid ones are ignored: the table only saves bytes.
fn take_chunk_table(members: &mut EnvelopeMembers<'_>) -> Option<ChunkTableCheck> {
    let digest = members.take_text("body_chunks_sha256", "a string");
    let length = members.take("body_chunks_bytes", "a non-negative integer");
    Some(ChunkTableCheck {
        digest: digest.ok()??.parse().ok()?,
        length: length.ok()??,
    })
}
