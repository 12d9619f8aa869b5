//! Claim checks of other libraries for large messages.
//!
//! | Library | Record |
//! | --- | --- |
//! | KafScale LFS | JSON with `kfs_lfs`, `bucket`, `key`, `size`, `sha256` |
//! | `kaf-s3-connector` | JSON with `s3_bucket`, `s3_key`, `sha256`, `compression` |
//! | Extended clients of AWS | JSON array with `…PayloadS3Pointer`, and its bucket and key |
//! | `large-message-serde` of bakdata | a byte 1 and a URI, or a URI and the header `__large.message.backed.value` |

use std::io::Read as _;

use bytes::Bytes;
use geoclaim_common::{
    Digest, Fault, FaultKind, Message, store::download, stream::Header, task::blocking,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;
use url::Url;

/// Location of a body in another store.
#[derive(Clone, Debug, PartialEq)]
pub struct Pointer {
    /// URL of the stored object.
    pub url: String,
    /// Compression of the object.
    pub packing: Packing,
    /// Length of the body, if the record has it.
    pub length: Option<u64>,
    /// SHA-256 of the body, if the record has it.
    pub sha256: Option<Digest>,
}

/// Compression of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Packing {
    /// None.
    #[default]
    Plain,
    /// gzip. Bytes after the first member are ignored, because some libraries write zeros there.
    Gzip,
    /// Zstandard.
    Zstd,
}

/// Characters of a key that are encoded in its URL.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Headers of `large-message-serde`: whether the value is a URI, and the compression. Version 4
/// writes the second name with one dot.
const IS_BACKED: &str = "__large.message.backed.value";
const COMPRESSION: [&str; 2] = [
    "__large.message.backed..compression",
    "__large.message.backed.compression",
];

/// Content of a `large-message-serde` record: a body, or the location of a stored body.
pub(super) enum Flagged {
    /// The value is the body.
    Inline(Bytes),
    /// The value is the URI of the stored body.
    Elsewhere(Pointer),
}

/// Reads a value of `large-message-serde`. Returns `None` for another record.
pub(super) fn flagged(value: &Bytes, headers: &[Header]) -> Result<Option<Flagged>, Message> {
    let header = |names: &[&str]| {
        let (_, value) = headers.iter().find(|(name, _)| names.contains(&&**name))?;
        value.as_deref()?.first().copied()
    };
    let (flag, rest) = match (header(&[IS_BACKED]), value.first()) {
        (Some(flag), _) => (flag, value.clone()),
        // The JSON Schema serializer of Confluent writes a zero and the id of the schema, in four
        // bytes.
        (None, Some(0)) if value.get(1) != Some(&b'{') && value.get(5) == Some(&b'{') => {
            (0, value.slice(5..))
        }
        // No text starts with these bytes.
        (None, Some(flag @ (0 | 1))) => (*flag, value.slice(1..)),
        _ => return Ok(None),
    };
    // The flag is 0 before the body itself, and 1 before the URI of a stored body.
    if flag == 0 {
        return Ok(Some(Flagged::Inline(rest)));
    }

    let url = String::from_utf8(rest.to_vec()).map_err(|_| "the URI of the body is no text")?;
    let packing = match header(&COMPRESSION) {
        None | Some(0) => Packing::Plain,
        Some(1) => Packing::Gzip,
        Some(4) => Packing::Zstd,
        Some(_) => {
            return Err(message!(
                "the body is compressed with snappy or lz4; hint: use gzip or zstd"
            ));
        }
    };
    Ok(Some(Flagged::Elsewhere(Pointer {
        packing,
        ..Pointer::to(url)
    })))
}

impl Pointer {
    /// Points to a URL without more information.
    pub(super) fn to(url: String) -> Self {
        Self {
            url,
            packing: Packing::Plain,
            length: None,
            sha256: None,
        }
    }

    /// Returns whether the URL is in a folder that the user allows, such as
    /// `https://example.org/items/`.
    ///
    /// Both must name the same server, with the same port. A path only matches whole folders.
    pub fn is_within(&self, allowed: &str) -> bool {
        let (Ok(url), Ok(allowed)) = (Url::parse(&self.url), Url::parse(allowed)) else {
            return false;
        };

        let is_same_server = url.scheme() == allowed.scheme()
            && url.host_str() == allowed.host_str()
            && url.port_or_known_default() == allowed.port_or_known_default();
        // Some servers decode a path before they resolve `..` in it.
        let path = percent_decode_str(url.path()).decode_utf8_lossy();
        let has_parent_segment = path.split(['/', '\\']).any(|part| part == "..");
        let rest = url
            .path()
            .strip_prefix(allowed.path().trim_end_matches('/'));
        let has_user = !url.username().is_empty() || url.password().is_some();
        is_same_server
            && !has_user
            && !has_parent_segment
            && rest.is_some_and(|rest| rest.starts_with('/'))
    }

    /// Reads a claim check in JSON. Returns `None` for another record.
    pub(super) fn of(value: &Bytes) -> Result<Option<Self>, Message> {
        // These formats name themselves near their start, so a large feature is not parsed.
        let start = &value[..value.len().min(100)];
        let mentions = |word: &str| memchr::memmem::find(start, word.as_bytes()).is_some();
        let is_object = mentions("\"kfs_lfs\"") || mentions("\"s3_bucket\"");
        let is_array = mentions("S3Pointer");
        if !is_object && !is_array {
            return Ok(None);
        }
        let Ok(claim) = serde_json::from_slice::<Value>(value) else {
            return Ok(None);
        };

        // AWS writes the name of its Java class first, and then the location.
        let location = if is_array { &claim[1] } else { &claim };
        let text = |names: &[&str]| names.iter().find_map(|name| location.get(name)?.as_str());
        let (Some(bucket), Some(key)) = (
            text(&["bucket", "s3_bucket", "s3BucketName"]),
            text(&["key", "s3_key", "s3Key"]),
        ) else {
            // A feature can have these words in its properties.
            return Ok(None);
        };

        let packing = match text(&["compression"]) {
            None => Packing::Plain,
            Some("gzip") => Packing::Gzip,
            Some(other) => return Err(message!("unknown compression {other:?} of the body")),
        };
        let key = utf8_percent_encode(key, ENCODED);
        Ok(Some(Self {
            url: format!("s3://{bucket}/{key}"),
            packing,
            length: location.get("size").and_then(Value::as_u64),
            sha256: text(&["sha256"]).and_then(|digest| digest.parse().ok()),
        }))
    }

    /// Returns the URL without its query, which can have a signature.
    pub fn place(&self) -> &str {
        self.url.split('?').next().unwrap_or_default()
    }

    /// Downloads the body, and verifies it as far as the record allows.
    ///
    /// # Errors
    /// - [`FaultKind::Truncated`] or [`FaultKind::Corrupt`] if the body is not the one of the
    ///   record.
    /// - [`FaultKind::TooLarge`] if it has more than `max_bytes`.
    /// - The errors of the download.
    pub async fn resolve(&self, max_bytes: u64) -> Result<Bytes, Fault> {
        let stored = download(&self.url, max_bytes).await?;
        let pointer = self.clone();
        blocking(move || pointer.check(stored, max_bytes)).await
    }

    /// Unpacks a stored object, and verifies the body.
    fn check(&self, stored: Bytes, max_bytes: u64) -> Result<Bytes, Fault> {
        let bytes = self.unpack(stored, max_bytes)?;

        let fault = |kind, why: &str| Fault::new(kind, message!("{} {why}", self.place()));
        if self
            .length
            .is_some_and(|length| length != bytes.len() as u64)
        {
            return Err(fault(
                FaultKind::Truncated,
                "does not have the length in its record",
            ));
        }
        if self
            .sha256
            .is_some_and(|digest| digest != Digest::of(&bytes))
        {
            return Err(fault(
                FaultKind::Corrupt,
                "does not have the SHA-256 in its record",
            ));
        }
        Ok(bytes)
    }

    fn unpack(&self, stored: Bytes, max_bytes: u64) -> Result<Bytes, Fault> {
        // One byte more than the limit is read, to tell a body that exceeds it.
        let mut unpacked = Vec::new();
        let result = match self.packing {
            Packing::Plain => return Ok(stored),
            Packing::Gzip => flate2::read::GzDecoder::new(&*stored)
                .take(max_bytes + 1)
                .read_to_end(&mut unpacked),
            Packing::Zstd => zstd::Decoder::new(&*stored)
                .and_then(|reader| reader.take(max_bytes + 1).read_to_end(&mut unpacked)),
        };

        let cannot =
            |kind, why: String| Fault::new(kind, message!("cannot unpack {}: {why}", self.place()));
        result.map_err(|error| cannot(FaultKind::Corrupt, error.to_string()))?;
        if unpacked.len() as u64 > max_bytes {
            let why = format!("it has more than {max_bytes} bytes");
            return Err(cannot(FaultKind::TooLarge, why));
        }
        Ok(unpacked.into())
    }
}
