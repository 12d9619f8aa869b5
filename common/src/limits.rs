//! Limits of geoclaim: sizes of records and bodies, memory and nesting depths.
//!
//! Settings take their defaults from these constants. A name that ends in `BYTES` is a size in
//! bytes.

pub use geoclaim_geometry::limits::*;

/// Kafka's default for `max.message.bytes`, used when the broker does not report the setting.
pub const DEFAULT_MESSAGE_BYTES: usize = 1_048_588;

/// Default maximum size of a record that contains its body, in bytes as the broker counts them.
pub const INLINE_RECORD_BYTES: usize = 262_144;

/// Upper bound of a record with a claim check, in bytes, including key, headers and framing.
pub const CLAIM_RECORD_BYTES: usize = 2_048;

/// Bytes that Kafka adds to a record that is alone in its batch: 61 bytes of batch header (message
/// format 2) and at most 21 bytes of lengths and deltas before key and value.
pub(crate) const RECORD_FRAMING_BYTES: usize = 61 + 21;

/// Bytes that Kafka adds to a header: two lengths of at most five bytes each.
pub(crate) const HEADER_FRAMING_BYTES: usize = 10;

/// Minimum difference between the inline limit and the topic's `max.message.bytes`, in bytes.
pub const RECORD_OVERHEAD_BYTES: usize = 4_096;

/// Maximum length of a `feature_id`, in bytes of UTF-8.
pub const FEATURE_ID_BYTES: usize = 512;

/// Maximum length of an `event_id`, in bytes of UTF-8.
pub const EVENT_ID_BYTES: usize = 256;

/// Maximum length of a `crs` name, in bytes.
pub(crate) const CRS_BYTES: usize = 64;

/// Default maximum size of a body that is read, published or fetched, in bytes.
pub const BODY_BYTES: u64 = 256 << 20;

/// Default maximum size of the download of a URL, in bytes without its compression.
pub const DOWNLOAD_BYTES: u64 = 10_000_000_000;

/// Least number of bytes that input may have without a feature, after its decompression. With a large
/// maximum size of a body, it is twice that size.
pub const EXPANSION_BYTES: u64 = 64 << 20;

/// Maximum number of lines or values in a row that are no GeoJSON objects.
pub const STRANGERS_IN_A_ROW: u64 = 10_000;

/// Minimum length for which the digest of a body is computed on a second thread, in bytes. For a
/// shorter body, starting the thread costs more than it saves.
pub const SPLIT_WORK_BYTES: usize = 512 << 10;

/// Minimum stored length, in bytes, for which a publisher first asks whether the store already has
/// the body. The extra request can save a long upload.
pub const HEAD_FIRST_BYTES: u64 = 1 << 20;

/// Default minimum length of a body that is kept in a file instead of memory, in bytes.
pub(crate) const SPOOL_FROM_BYTES: u64 = 64 << 20;

/// Default maximum size of all bodies that are kept in files at the same time, in bytes.
pub(crate) const SPOOL_BYTES: u64 = 4 << 30;

/// Maximum length of a feature's properties in a database, in bytes. A sink copies them several
/// times.
pub const PROPERTIES_BYTES: usize = 8 << 20;

/// Memory that a consumer may use besides its memory budget, in bytes. A container needs the sum of
/// both.
pub const MEMORY_SLACK_BYTES: u64 = 64 << 20;

/// Memory that the fetch of a body into a file reserves, in bytes. It covers the ranges in flight.
pub const SPOOLED_COST_BYTES: u64 = (RANGES_AT_ONCE as u64 + 1) * RANGE_BYTES;

/// Minimum stored length for which a body is uploaded in parts, in bytes. After a failure, only the
/// failed part is sent again.
pub const PUT_IN_PARTS_BYTES: u64 = 64 << 20;

/// Length of one part of an upload, in bytes.
pub const PART_BYTES: usize = 16 << 20;

/// Minimum remaining length for which a slow fetch switches to parallel ranges, in bytes.
pub(crate) const GET_IN_RANGES_BYTES: u64 = 8 << 20;

/// Maximum number of received pieces that wait for the digest thread.
pub(crate) const PIECES_AHEAD: usize = 16;

/// Length of one range of a fetch, in bytes.
pub(crate) const RANGE_BYTES: u64 = 4 << 20;

/// Maximum number of ranges of one body that are fetched in parallel.
pub(crate) const RANGES_AT_ONCE: usize = 3;

/// Default memory for the bodies that a publisher has in flight, in bytes. The body that it is
/// reading is not included.
pub const PUBLISH_IN_FLIGHT_BYTES: u64 = 24 << 20;

/// Default memory for the records and bodies that a consumer has in flight, in bytes.
pub const CONSUME_IN_FLIGHT_BYTES: u64 = 512 << 20;

/// Default maximum size of a broker response, and of a decompressed batch, in bytes. A larger
/// record becomes a dead letter without its value.
pub const RECEIVE_BYTES: usize = 20 << 20;

/// Maximum length of each text of a user or a server in a dead letter or a log line, in bytes.
pub const ERROR_TEXT_BYTES: usize = 256;

/// Maximum length of the whole error in a dead letter, in bytes.
pub const LETTER_DETAIL_BYTES: usize = 1_024;

/// Maximum size of the headers that a dead letter adds to its record, in bytes. They are a feature
/// id, an event id, a topic name and an error text, each twice, and the header names.
pub const LETTER_HEADER_BYTES: usize = 4_096;

/// Maximum number of cells in a row of a CSV file.
pub const CSV_CELLS: usize = 65_536;
