//! Writes and reads the headers of dead letters.

use bytes::Bytes;
use geoclaim_common::{
    Digest, Envelope, Fault, Timestamp,
    stream::{Header, LogPosition, OutgoingRecord, StoredRecord},
};

/// Prefix of geoclaim's header names.
pub const HEADER_PREFIX: &str = "geoclaim.";

/// Prefix of the header names of Kafka Connect.
const CONNECT_PREFIX: &str = "__connect.errors.";

/// Header with the number of redrives of a record. If the record fails again, its dead letter keeps
/// the header.
pub(crate) const REDRIVES: &str = "geoclaim.redrives";

/// Header with the original position of a redriven record: partition, offset and broker timestamp
/// in milliseconds, separated by spaces.
const REDRIVEN_FROM: &str = "geoclaim.redriven_from";

/// Header of a receipt: partition and offset of the dead letter that was redriven.
const WAS_REDRIVEN: &str = "geoclaim.was_redriven";

/// Origin of a dead letter: the position of its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Topic of the record.
    pub topic: String,
    /// Partition of the record.
    pub partition: i32,
    /// Offset of the record.
    pub offset: i64,
    /// First offset of the batch, if the record stands for an unreadable batch. Otherwise equal to
    /// `offset`.
    pub first_offset: i64,
    /// Broker timestamp in milliseconds, if known.
    pub timestamp_ms: Option<i64>,
}

/// Fault after which no further attempt is made, with the number of attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalFault {
    /// The fault.
    pub fault: Fault,
    /// Number of failed attempts, at least 1.
    pub attempts: u32,
}

impl From<Fault> for FinalFault {
    fn from(fault: Fault) -> Self {
        Self { fault, attempts: 1 }
    }
}

/// Value of a dead letter: complete or left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterValue {
    /// The dead letter has the unchanged value.
    Whole,
    /// The dead letter has the length and digest of the value instead.
    Missing((u64, Digest)),
}

/// Creates the dead letter of a record: adds the headers with reason and origin.
pub fn letter(
    mut record: OutgoingRecord,
    value: LetterValue,
    origin: &Origin,
    failed: &FinalFault,
    consumer: &str,
) -> OutgoingRecord {
    let envelope = record
        .value
        .as_deref()
        .and_then(|value| Envelope::decode(value).ok());
    let fault = &failed.fault;
    // A record can be a dead letter itself. Its old reasons must not count for the new letter.
    record.headers.retain(|(name, _)| {
        !name.starts_with(HEADER_PREFIX) || [REDRIVES, REDRIVEN_FROM].contains(&&**name)
    });

    let mut add = |name: &str, value: &str| record.headers.push(header(HEADER_PREFIX, name, value));
    add("reason", fault.kind.reason());
    add("class", fault.kind.class());
    add("detail", &detail_of(fault));
    add("attempts", &failed.attempts.to_string());
    add("consumer", consumer);
    if let Some(envelope) = &envelope {
        add("feature_id", &envelope.feature_id);
        add("event_id", &envelope.event_id);
    }
    add("topic", &origin.topic);
    add("partition", &origin.partition.to_string());
    add("offset", &origin.offset.to_string());
    if origin.first_offset != origin.offset {
        add("first_offset", &origin.first_offset.to_string());
    }
    if let LetterValue::Missing((bytes, digest)) = value {
        add("value_bytes", &bytes.to_string());
        add("value_sha256", &digest.to_string());
    }
    if let Some(timestamp) = origin.timestamp_ms {
        add("timestamp", &timestamp.to_string());
    }
    add("version", env!("CARGO_PKG_VERSION"));

    record
        .headers
        .extend(connect_headers(origin, fault, consumer));
    record
}

/// Returns the headers that tools for Kafka Connect display.
fn connect_headers(origin: &Origin, fault: &Fault, consumer: &str) -> [Header; 10] {
    let connector = if consumer.is_empty() {
        "geoclaim"
    } else {
        consumer
    };
    [
        ("topic", &*origin.topic),
        ("partition", &origin.partition.to_string()),
        ("offset", &origin.offset.to_string()),
        ("connector.name", connector),
        ("task.id", "0"),
        ("stage", "TASK_PUT"),
        ("class.name", "geoclaim_consumer"),
        ("exception.class.name", fault.kind.reason()),
        ("exception.message", &detail_of(fault)),
        ("exception.stacktrace", ""),
    ]
    .map(|(name, value)| header(CONNECT_PREFIX, name, value))
}

pub(super) fn header(prefix: &str, name: &str, value: &str) -> Header {
    (
        format!("{prefix}{name}"),
        Some(Bytes::copy_from_slice(value.as_bytes())),
    )
}

/// Dead letter read from its topic.
#[derive(Clone, Debug)]
pub struct Letter {
    /// Stable name of the fault.
    pub reason: String,
    /// Error text. Empty for dead letters without one.
    pub detail: String,
    /// Topic of the original record.
    pub topic: String,
    /// Broker timestamp of the dead letter.
    pub written_at: Option<Timestamp>,
    /// Original position of the record. Redrives do not change it.
    pub original: LogPosition,
    /// Number of redrives so far.
    pub redrives: u32,
    /// Consumer that wrote the dead letter. Empty for dead letters of older releases.
    pub consumer: String,
    /// Whether the dead letter lacks the value of its record, or stands for an unreadable batch.
    pub is_partial: bool,
    /// Whether its consumer needs only the latest change of a feature, and not each event.
    pub needs_only_latest: bool,
    record: StoredRecord,
}

impl Letter {
    /// Reads a dead letter. Returns `None` if the record lacks the headers of geoclaim.
    pub fn read(record: StoredRecord) -> Option<Self> {
        let text = |name: &str| text_of(&record.headers, &format!("{HEADER_PREFIX}{name}"));
        let number = |name: &str| text(name)?.parse::<i64>().ok();
        let position = LogPosition {
            partition: i32::try_from(number("partition")?).ok()?,
            offset: number("offset")?,
            timestamp: number("timestamp").map(Timestamp::from_millis),
        };

        Some(Self {
            reason: text("reason")?.to_owned(),
            detail: text("detail").unwrap_or_default().to_owned(),
            topic: text("topic")?.to_owned(),
            written_at: record.timestamp,
            original: redriven_from(&record.headers).unwrap_or(position),
            redrives: text_of(&record.headers, REDRIVES)
                .and_then(|text| text.parse().ok())
                .unwrap_or(0),
            consumer: text("consumer").unwrap_or_default().to_owned(),
            is_partial: text("value_sha256").is_some() || text("first_offset").is_some(),
            needs_only_latest: text("needs") == Some("latest"),
            record,
        })
    }

    /// Returns the record of the dead letter, as stored in the dead-letter topic.
    pub fn record(&self) -> &StoredRecord {
        &self.record
    }
}

/// Returns the record to send for a redrive.
///
/// The record has the original key, value and headers. Two more headers contain the number of
/// redrives and the original position.
pub fn redriven(letter: &Letter) -> OutgoingRecord {
    let mut headers = letter.record.headers.clone();
    headers
        .retain(|(name, _)| !name.starts_with(HEADER_PREFIX) && !name.starts_with(CONNECT_PREFIX));

    let LogPosition {
        partition,
        offset,
        timestamp,
    } = letter.original;
    let time = timestamp.map_or(String::new(), |time| format!(" {}", time.as_millis()));
    headers.push((
        REDRIVES.to_owned(),
        Some(letter.redrives.saturating_add(1).to_string().into()),
    ));
    headers.push((
        REDRIVEN_FROM.to_owned(),
        Some(format!("{partition} {offset}{time}").into()),
    ));

    OutgoingRecord {
        key: letter.record.key.clone(),
        value: letter.record.value.clone(),
        headers,
    }
}

/// Returns the receipt that marks a dead letter as redriven in the dead-letter topic.
///
/// The receipt has no value, so that it is not read as an envelope. It has its own key, so that
/// compaction does not remove a dead letter because of it.
pub fn receipt(letter: &Letter) -> OutgoingRecord {
    let StoredRecord {
        partition, offset, ..
    } = &letter.record;
    let position = format!("{partition} {offset}");
    OutgoingRecord {
        key: Some(format!("{WAS_REDRIVEN} {position}").into()),
        value: None,
        headers: vec![(WAS_REDRIVEN.to_owned(), Some(position.into()))],
    }
}

/// Returns partition and offset of the redriven dead letter, or `None` if the record is not a
/// receipt.
pub fn receipt_for(record: &StoredRecord) -> Option<(i32, i64)> {
    let (partition, offset) = text_of(&record.headers, WAS_REDRIVEN)?.split_once(' ')?;
    Some((partition.parse().ok()?, offset.parse().ok()?))
}

/// Returns the original position of a redriven record, or `None` if it was not redriven.
pub fn redriven_from(headers: &[Header]) -> Option<LogPosition> {
    let mut words = text_of(headers, REDRIVEN_FROM)?.split(' ');
    let partition = words.next()?.parse().ok()?;
    let offset = words.next()?.parse().ok()?;
    let timestamp = words
        .next()
        .and_then(|word| word.parse().ok())
        .map(Timestamp::from_millis);
    Some(LogPosition {
        partition,
        offset,
        timestamp,
    })
}

/// Returns the last header with this name, as text.
fn text_of<'a>(headers: &'a [Header], name: &str) -> Option<&'a str> {
    let (_, value) = headers.iter().rev().find(|(other, _)| other == name)?;
    std::str::from_utf8(value.as_deref()?).ok()
}

fn detail_of(fault: &Fault) -> String {
    let mut line = fault.one_line();
    line.truncate(line.floor_char_boundary(geoclaim_common::limits::LETTER_DETAIL_BYTES));
    line
}

#[cfg(test)]
mod tests;
