//! Builds the output record of a change.

use std::{borrow::Cow, collections::BTreeMap, io};

use geoclaim_common::{
    Envelope, Message,
    envelope::{Content, InlineBody, InlineMember},
    kafka::TransactionRecord,
    limits,
};
use geoclaim_geometry::{
    extent::{LongEdges, MeasureOptions, measure},
    geojson::ScanOptions,
};
use serde::Serialize;
use uuid::Uuid;

use super::Emit;
use super::ledger::{HEADER, LedgerHeader, clipped_to};
use crate::{
    resolve::BodyBytes,
    sink::{
        Change, ChangeKind,
        line_form::{LineForm, exit_line},
    },
};

/// Part of a claim-check record that is reserved for the ledger header, in bytes.
const LEDGER_BYTES: usize = 512;

/// Maximum length of an envelope and its headers without the body, in bytes.
const ENVELOPE_BYTES: usize = 8 << 10;

/// Why a change has no record.
enum RecordError {
    /// The record would exceed the limit of the topic.
    TooLarge { bytes: u64 },
    /// The reason why the change has no envelope.
    Invalid(Message),
}

/// Builds output records.
#[derive(Debug)]
pub(super) struct RecordWriter {
    pub(super) consumer: String,
    pub(super) emit: Emit,
    pub(super) form: LineForm,
    pub(super) max_bytes: usize,
}

impl RecordWriter {
    /// Returns the record of a change. `is_again` is whether its event was recorded before.
    /// `buffer` is memory for the text of the headers.
    ///
    /// # Errors
    /// Returns the reason why the topic cannot take the record.
    pub(super) fn record<'a>(
        &self,
        change: &'a Change,
        is_again: bool,
        buffer: &mut Vec<u8>,
    ) -> Result<TransactionRecord<'a>, Message> {
        self.build(change, is_again, buffer)
            .map_err(|error| match error {
                RecordError::TooLarge { bytes } => self.too_large(bytes),
                RecordError::Invalid(reason) => reason,
            })
    }

    /// Builds the output record of a change, with its ledger header. `is_again` is whether the
    /// event was recorded before.
    fn build<'a>(
        &self,
        change: &'a Change,
        is_again: bool,
        buffer: &mut Vec<u8>,
    ) -> Result<TransactionRecord<'a>, RecordError> {
        let value = match self.emit {
            Emit::Envelope => {
                let envelope = envelope(change, self.max_bytes).map_err(RecordError::Invalid)?;
                encoded(output_envelope(envelope, is_again)).into()
            }
            Emit::Feature => {
                let length = change.body_bytes();
                // Before the body is copied.
                if length > self.max_bytes as u64 {
                    return Err(RecordError::TooLarge { bytes: length });
                }
                feature(change, &self.form)
                    .map_err(|error| RecordError::Invalid(message!("{error}")))?
            }
        };

        let mut record = TransactionRecord::new(Some(change.feature_id.as_bytes()), Some(value));
        let entry = LedgerHeader::of(change, &self.consumer);
        record.add_header(HEADER, Some(json(&entry, buffer)));
        if let (Emit::Feature, Some(state)) = (self.emit, change.state()) {
            record.add_header("geoclaim.areas", Some(json(&state.areas, buffer)));
            if let Some(digest) = clipped_to(change) {
                record.add_header("geoclaim.clipped_to", Some(digest.as_bytes()));
            }
        }

        let bytes = record.bytes() as u64;
        if bytes > self.max_bytes as u64 {
            return Err(RecordError::TooLarge { bytes });
        }
        Ok(record)
    }

    /// Returns whether the record of a change exceeds the limit.
    pub(super) fn is_too_large(&self, change: &Change) -> bool {
        // Only few records are built twice.
        change.body_bytes() > self.max_bytes as u64 / 2
            && matches!(
                self.build(change, false, &mut Vec::new()),
                Err(RecordError::TooLarge { .. })
            )
    }

    fn too_large(&self, bytes: u64) -> Message {
        let advice =
            "raise its max.message.bytes, or emit envelopes, which do not contain stored bodies";
        message!(
            "cannot write a record of {bytes} bytes: the topic accepts at most {}; hint: {advice}",
            self.max_bytes
        )
    }
}

/// Returns the envelope that readers of the topic must see. If an event takes effect again after
/// the areas changed, it gets a new event id and no version. Readers would otherwise ignore it as a
/// duplicate.
fn output_envelope(envelope: Envelope, is_again: bool) -> Envelope {
    if !is_again {
        return envelope;
    }
    Envelope {
        event_id: Uuid::now_v7().simple().to_string(),
        version: None,
        ..envelope
    }
}

/// Encodes an envelope. Drops the cover of an envelope with a claim check that would exceed its
/// maximum size.
fn encoded(envelope: Envelope) -> Vec<u8> {
    let value = envelope.encode();
    let is_long = matches!(envelope.content, Content::Claim(_))
        && value.len() > limits::CLAIM_RECORD_BYTES - LEDGER_BYTES;
    if is_long {
        Envelope {
            cells: None,
            ..envelope
        }
        .encode()
    } else {
        value
    }
}

/// Replaces the content of `buffer` with a value as JSON, and returns it.
fn json<'a>(value: &impl Serialize, buffer: &'a mut Vec<u8>) -> &'a [u8] {
    buffer.clear();
    // Cannot fail: headers consist of strings, numbers and booleans.
    let _ = serde_json::to_writer(&mut *buffer, value);
    buffer
}

fn feature<'a>(change: &'a Change, form: &LineForm) -> io::Result<Cow<'a, [u8]>> {
    let line = match &change.kind {
        ChangeKind::Upsert(state) => {
            let text = form.text(&change.feature_id, state)?;
            // Most bodies are their own line, and need no copy.
            if text.as_ptr_range() == state.body.bytes().as_ptr_range() {
                return Ok(Cow::Borrowed(state.body.bytes()));
            }
            text
        }
        ChangeKind::Leave => exit_line(&change.feature_id, "left").into(),
        ChangeKind::Delete => exit_line(&change.feature_id, "deleted").into(),
    };
    Ok(line.trim_ascii_end().to_vec().into())
}

/// Returns the output envelope of a change. A feature that has left becomes a deletion. A stored
/// body keeps its claim check, and an inline or clipped one is written inline.
fn envelope(change: &Change, max_bytes: usize) -> Result<Envelope, Message> {
    let deletion = Envelope {
        version: change.version,
        occurred_at: change.occurred_at,
        ..Envelope::deleted(&change.feature_id, &change.event_id)
    };
    let ChangeKind::Upsert(state) = &change.kind else {
        return Ok(deletion);
    };

    if let BodyBytes::Clipped(clipped) = &state.body
        && let Some(claim) = clipped.claim
        && clipped.text.len() + ENVELOPE_BYTES > max_bytes
    {
        // The part is too large for the topic. Readers fetch the whole feature.
        let extent = &clipped.whole;
        return Ok(Envelope {
            crs: clipped.crs.epsg().to_string(),
            bbox: extent.bbox,
            vertex_count: Some(extent.vertex_count),
            suspect: extent.suspect && extent.crossing_middle().is_none(),
            content: Content::Claim(claim),
            others: [("areas".to_owned(), state.areas_json())].into(),
            ..deletion
        });
    }

    // Measures the body again to compute the cover, which readers need for their prefilter.
    let options = MeasureOptions {
        scan: ScanOptions::for_crs(state.crs),
        cover_bytes: limits::COVER_BYTES,
        long_edges: if state.extent.crossing_middle().is_some() {
            LongEdges::Cross
        } else {
            LongEdges::Suspect
        },
    };
    let (extent, _) = measure(state.body.bytes(), &options).map_err(|error| message!("{error}"))?;

    let mut others = BTreeMap::from([("areas".to_owned(), state.areas_json())]);
    if let Some(digest) = clipped_to(change) {
        others.insert("clipped_to".to_owned(), format!("\"{digest}\""));
    }
    Ok(Envelope {
        crs: state.crs.epsg().to_string(),
        bbox: extent.bbox,
        cells: extent.cells,
        vertex_count: Some(extent.vertex_count),
        suspect: extent.suspect,
        content: match &state.body {
            BodyBytes::Fetched(_) | BodyBytes::Partial(_) => {
                state.body.claim().map_or(Content::Deleted, Content::Claim)
            }
            BodyBytes::Inline(_) | BodyBytes::Clipped(_) => Content::Inline(InlineBody {
                member: InlineMember::of(state.members.kind),
                bytes: state.body.bytes().clone(),
            }),
        },
        others,
        ..deletion
    })
}
