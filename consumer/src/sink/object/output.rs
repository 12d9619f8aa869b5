//! Builds an output: the clipped body with a seal.
//!
//! The object is GeoJSON. Its last member, `geoclaim`, is the seal: it names the job and its
//! inputs, and ends with a SHA-256. With it, a reader can verify that the object is a complete
//! output of the job:
//!
//! ```json
//! {"type":"Feature","id":"f","properties":{},"geometry":{…},
//!  "geoclaim":{"job":"…","pipeline":"clip/3","area":"CH","body_key":"…",
//!              "parameters":{"simplify_degrees":null,"generation":null},"sha256":"…"}}
//! ```
//!
//! The SHA-256 covers all bytes before `,"sha256":`. `body_key` is the key of the stored body. An
//! inline body has the key under which it would be stored.

use geoclaim_common::{Message, digest::Digester};

use super::job::{ClipJob, ClipParameters, PIPELINE};
use crate::clip::TextPieces;

/// Bytes of an output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClippedOutput {
    pub(super) pieces: TextPieces,
    /// Reason why the body was refused. The output then contains only this reason.
    pub(super) refused: Option<String>,
}

impl ClippedOutput {
    /// Returns the file extension of the output.
    pub(super) fn ending(&self) -> &'static str {
        if self.refused.is_some() {
            REFUSED
        } else {
            CLIPPED
        }
    }
}

/// File extension of a clipped copy.
pub(super) const CLIPPED: &str = "geojson";
/// File extension of an output that contains the reason for a refusal.
pub(super) const REFUSED: &str = "refused.json";

/// Text before the digest in a seal.
const BEFORE_DIGEST: &str = r#","sha256":""#;
/// Text after the digest in a seal.
const AFTER_DIGEST: &str = r#""}}"#;

/// Returns the output of a job: the clipped body, or an object with the reason for its refusal. Its
/// last member, the seal, describes the job and has the digest of the text before that digest.
pub(super) fn sealed(
    job: &ClipJob,
    parameters: &ClipParameters,
    clipped: Result<TextPieces, Message>,
) -> ClippedOutput {
    let refused = clipped.as_ref().err().map(Message::sentence);
    let mut pieces = clipped.unwrap_or_else(|why| {
        let why = serde_json::Value::from(why.stored_text());
        format!(r#"{{"refused":{why}}}"#).into()
    });
    pieces.strip(b'}');

    let area = serde_json::Value::from(&*job.area);
    let key = job.key;
    let source = job.source.key();
    let parameters = serde_json::to_string(parameters).unwrap_or_default();
    pieces.push(&format!(
        r#","geoclaim":{{"job":"{key}","pipeline":"{PIPELINE}","area":{area},"body_key":"{source}","parameters":{parameters}"#
    ));
    let digest = pieces.digest();
    pieces.push(&format!("{BEFORE_DIGEST}{digest}{AFTER_DIGEST}"));
    ClippedOutput { pieces, refused }
}

/// Checks whether a stream of bytes is a complete output of a job.
#[derive(Default)]
pub(super) struct OutputCheck {
    digester: Digester,
    /// The last bytes. They contain the digest, which does not cover itself.
    tail: Vec<u8>,
}

/// Number of last bytes that are kept. The seal is shorter than this.
const TAIL_BYTES: usize = 16 << 10;

impl OutputCheck {
    /// Adds the next piece of the stream.
    pub(super) fn take(&mut self, piece: &[u8]) {
        self.tail.extend_from_slice(piece);
        let passed = self.tail.len().saturating_sub(TAIL_BYTES);
        // Digests in large steps, not for every piece.
        if passed > TAIL_BYTES {
            self.digester.update(&self.tail[..passed]);
            self.tail.drain(..passed);
        }
    }

    /// Returns whether the bytes are a complete output of this job.
    pub(super) fn finish(mut self, job: &ClipJob) -> bool {
        let Some(before) = self.tail.strip_suffix(AFTER_DIGEST.as_bytes()) else {
            return false;
        };
        let Some((before, digest)) = before.split_last_chunk::<64>() else {
            return false;
        };
        let Some(content) = before.strip_suffix(BEFORE_DIGEST.as_bytes()) else {
            return false;
        };

        let seal_start = format!(r#","geoclaim":{{"job":"{}","#, job.key);
        self.digester.update(content);
        memchr::memmem::rfind(content, seal_start.as_bytes()).is_some()
            && self.digester.finish().to_string().as_bytes() == digest
    }
}
