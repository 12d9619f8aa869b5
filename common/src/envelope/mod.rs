//! Envelope: small Kafka record with the bounding box of a body, and the body or its claim check.
//!
//! The value of the record is a JSON object in UTF-8. [`Envelope::encode`] writes the members in
//! the canonical order, `cover` first and then `bbox`. [`Envelope::decode`] accepts any order.
//! [`peek`] reads the bbox from its fixed position without parsing. A missing member and null mean
//! the same. Unknown members are kept, but have no effect.
//!
//! The key of the record is the `feature_id`. All producers of a topic must choose the partition by
//! the Murmur2 hash of the key (`partitioner=murmur2_random` in librdkafka, the default in Java).
//! Otherwise the events of a feature can spread over partitions, and only `version` orders them.
//!
//! | Member | Type | Meaning |
//! | --- | --- | --- |
//! | `cover` | string, null | version, bbox and cells in binary, see [`geoclaim_geometry::cover`] |
//! | `bbox` | array, null | `[west, south, east, north]`; null if the location is unknown, or there is none |
//! | `feature_id` | string | feature that changed: 1 to 512 bytes, without U+0000 |
//! | `event_id` | string | change of the feature: 1 to 256 bytes, without U+0000 |
//! | `version` | integer, optional | version of the feature, increases with each change |
//! | `occurred_at` | string, optional | event time in RFC 3339; it orders nothing |
//! | `crs` | string, optional | coordinate reference system of the body, default `EPSG:4326` |
//! | `vertex_count` | integer, optional | number of positions in the body |
//! | `suspect` | boolean, optional | the direction of an edge is ambiguous, see below |
//! | `deleted` | boolean, optional | the feature was deleted; a body is ignored |
//! | `geometry` | object | small body: a geometry, byte for byte |
//! | `geojson` | object | small body: a feature or a collection, byte for byte |
//! | `body_key` | string | claim check of a large body: its key in the store |
//! | `body_sha256` | string | claim check: SHA-256 of the body |
//! | `body_encoding` | string, optional | `zstd` for a compressed body, default `identity` |
//! | `body_encoded_sha256` | string | SHA-256 of the stored bytes, only with `zstd` |
//! | `body_encoded_bytes` | integer | number of stored bytes, only with `zstd` |
//! | `body_chunks_sha256` | string, optional | SHA-256 of the chunk table, see [`crate::chunk_table`] |
//! | `body_chunks_bytes` | integer, optional | number of stored bytes that the chunk table takes |
//! | `body_bytes` | integer | claim check: length of the body in bytes, last member |
//!
//! - `cover` and `bbox` are in WGS 84, whatever the `crs` is. If west > east, the bbox crosses the
//!   antimeridian.
//! - `event_id` stays the same on every retry and redrive. An envelope with `occurred_at` or
//!   `version` may lack it. Its id is then `derived:` and the SHA-256 of the record's value.
//! - `suspect` means that an edge may cross the antimeridian or go the other way round the Earth.
//!   The bbox then spans all longitudes.
//!
//! ```
//! use geoclaim_common::{Body, Timestamp, envelope::{Content, Envelope, Peek, peek}};
//! use geoclaim_geometry::Bbox;
//!
//! let body = Body::new(br#"{"type":"Point","coordinates":[8.5,47.4]}"#.as_slice().into());
//! let envelope = Envelope {
//!     feature_id: "zurich".into(),
//!     event_id: "e-1".into(),
//!     version: None,
//!     occurred_at: Some(Timestamp::from_millis(0)),
//!     crs: "EPSG:4326".into(),
//!     bbox: Some(Bbox::new(8.5, 47.4, 8.5, 47.4)?),
//!     cells: None,
//!     vertex_count: Some(1),
//!     suspect: false,
//!     content: Content::Claim(body.claim()),
//!     others: Default::default(),
//! };
//! let value = envelope.encode();
//! assert_eq!(peek(&value), Peek::Placed(envelope.bbox.unwrap()));
//! assert_eq!(Envelope::decode(&value)?, envelope);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod cloud_event;
mod cover;
mod decode;
mod encode;
mod id;
mod identity;
mod members;
pub(crate) mod patch_check;
mod plain;

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{ClaimCheck, Timestamp, limits};
use geoclaim_geometry::{
    Bbox,
    cover::{Cells, Cover, InvalidCells},
    geojson::GeoJsonType,
};

pub use cloud_event::EnvelopeForm;
pub use cover::peek_stored_bytes;
pub use cover::{Peek, peek, peek_body_bytes, peek_cover};
pub use id::check_id;
pub use identity::{Identity, peek_identity};
pub use plain::PlainEnvelope;

/// Default coordinate reference system of a body.
pub const DEFAULT_CRS: &str = "EPSG:4326";

/// Decoded envelope.
#[derive(Clone, Debug, PartialEq)]
pub struct Envelope {
    /// Id of the feature that changed. It is also the key of the record.
    pub feature_id: String,
    /// Id of the change. It is created once, before the first attempt to publish, and stays the
    /// same on every retry and redrive.
    pub event_id: String,
    /// Version of the feature, which increases with each change. Only this member may order two
    /// versions of a feature.
    pub version: Option<i64>,
    /// Event time, which the source can choose. It gives neither the order nor the age of a record.
    pub occurred_at: Option<Timestamp>,
    /// Coordinate reference system of the body. Bbox and cover are always in WGS 84.
    pub crs: String,
    /// Bounding box of the body; `None` for a body without a location.
    pub bbox: Option<Bbox>,
    /// Cells within the bbox that the body touches; `None` if they add nothing to the bbox.
    pub cells: Option<Cells>,
    /// Number of positions in the body.
    pub vertex_count: Option<u64>,
    /// Whether an edge may cross the antimeridian or go the other way round the Earth. The bbox
    /// then spans all longitudes.
    pub suspect: bool,
    /// Body, claim check or deletion.
    pub content: Content,
    /// Members that this version of geoclaim does not know, as raw JSON by name.
    pub others: BTreeMap<String, String>,
}

impl Envelope {
    /// Returns the envelope of a deleted feature, without a version and a time.
    pub fn deleted(feature_id: impl Into<String>, event_id: impl Into<String>) -> Self {
        Self {
            event_id: event_id.into(),
            feature_id: feature_id.into(),
            version: None,
            occurred_at: None,
            crs: DEFAULT_CRS.to_owned(),
            bbox: None,
            cells: None,
            vertex_count: None,
            suspect: false,
            content: Content::Deleted,
            others: BTreeMap::new(),
        }
    }

    /// Returns the cover of the body; `None` for a body without a location.
    ///
    /// # Errors
    /// Returns an error if the cells are invalid.
    pub fn cover(&self) -> Result<Option<Cover>, InvalidCells> {
        self.bbox
            .map(|bbox| Cover::new(bbox, self.cells.as_ref()))
            .transpose()
    }
}

/// Content of an envelope.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// Small body, byte for byte as published.
    Inline(InlineBody),
    /// Claim check of a stored body.
    Claim(ClaimCheck),
    /// No body: the feature was deleted.
    Deleted,
}

/// Small body inside its envelope.
#[derive(Clone, Debug, PartialEq)]
pub struct InlineBody {
    /// Envelope member that contains the body.
    pub member: InlineMember,
    /// Bytes of one JSON object.
    pub bytes: Bytes,
}

/// Envelope member for an inline body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InlineMember {
    /// `geometry`, for a bare geometry.
    Geometry,
    /// `geojson`, for a feature or a feature collection.
    Geojson,
}

impl InlineMember {
    /// Returns the member for a body of this type.
    pub const fn of(kind: GeoJsonType) -> Self {
        match kind {
            GeoJsonType::Geometry(_) => Self::Geometry,
            GeoJsonType::Feature | GeoJsonType::FeatureCollection => Self::Geojson,
        }
    }

    /// Returns the name of the member.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Geometry => "geometry",
            Self::Geojson => "geojson",
        }
    }
}

/// Returns the size of a record as the broker counts it: key, value, headers and framing, in bytes.
pub fn record_bytes<'a>(
    key: &[u8],
    value_bytes: usize,
    headers: impl IntoIterator<Item = (&'a str, usize)>,
) -> usize {
    let headers = headers
        .into_iter()
        .map(|(name, value)| name.len() + value + limits::HEADER_FRAMING_BYTES)
        .sum::<usize>();
    key.len() + value_bytes + headers + limits::RECORD_FRAMING_BYTES
}

#[cfg(test)]
mod tests;
