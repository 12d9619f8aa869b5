//! Dead letters: records that cannot be applied, stored in a separate topic with the reason.
//!
//! A dead letter has the unchanged key, value and headers of the record. Additional headers contain
//! the reason and the origin. They are written twice: with names of geoclaim, and with names that
//! tools for Kafka Connect display.
//!
//! | Header | Value |
//! | --- | --- |
//! | `geoclaim.reason` | stable name of the fault, such as `body_missing` |
//! | `geoclaim.class` | class of the fault, such as `missing`, see [`FaultKind::class`] |
//! | `geoclaim.detail` | error text, one line of at most 1,024 bytes |
//! | `geoclaim.attempts` | number of failed attempts |
//! | `geoclaim.consumer` | name of the consumer that wrote the dead letter |
//! | `geoclaim.feature_id`, `geoclaim.event_id` | ids from the envelope, if it could be decoded |
//! | `geoclaim.topic`, `.partition`, `.offset` | position of the record |
//! | `geoclaim.timestamp` | broker timestamp of the record, in milliseconds |
//! | `geoclaim.first_offset` | first offset of an unreadable batch; `.offset` is its last |
//! | `geoclaim.value_bytes`, `.value_sha256` | length and digest of a value that was left out |
//! | `geoclaim.needs` | `latest` if the consumer needs only the latest change of a feature |
//! | `geoclaim.version` | version of the consumer |
//! | `__connect.errors.*` | the same data with the names of Kafka Connect |
//!
//! If a record is too large for the dead-letter topic, the dead letter has no value. If it is still
//! too large, it has only the position of the record. The record itself stays in its own topic
//! until that topic's retention ends.

mod letter;

use std::sync::Arc;

use geoclaim_common::{
    Digest, Fault, FaultKind,
    stream::{EnvelopeWriter, OutgoingRecord},
    telemetry,
};

use letter::header;
pub use letter::{
    FinalFault, HEADER_PREFIX, Letter, LetterValue, Origin, letter, receipt, receipt_for, redriven,
    redriven_from,
};

/// Writes dead letters.
///
/// The default has no topic: the consumer stops at the first record that it cannot apply.
#[derive(Clone, Debug, Default)]
pub struct DeadLetters {
    sink: Option<Arc<dyn EnvelopeWriter>>,
    consumer: Arc<str>,
    needs_only_latest: bool,
}

impl DeadLetters {
    /// Creates a writer that sends dead letters to `sink`.
    pub fn new(sink: Arc<dyn EnvelopeWriter>) -> Self {
        Self {
            sink: Some(sink),
            ..Self::default()
        }
    }

    /// Sets the consumer name that is written to each dead letter.
    #[must_use]
    pub fn of_consumer(mut self, name: impl Into<Arc<str>>) -> Self {
        self.consumer = name.into();
        self
    }

    /// Notes in each dead letter that the consumer no longer needs it once another change of its feature has won.
    #[must_use]
    pub fn needing_only_latest(mut self) -> Self {
        self.needs_only_latest = true;
        self
    }

    /// Writes a dead letter and waits until it is durable. Only then may the offset advance.
    ///
    /// `missing` is the length and digest of the value, if the record was received without it.
    ///
    /// # Errors
    /// Returns an error if the dead letter may not have been written. The consumer must then stop.
    pub async fn set_aside(
        &self,
        record: OutgoingRecord,
        missing: Option<(u64, Digest)>,
        origin: &Origin,
        failed: &FinalFault,
    ) -> Result<(), Fault> {
        let position = format!("{}/{}/{}", origin.topic, origin.partition, origin.offset);
        let Some(sink) = &self.sink else {
            return Err(Fault::configuration(message!(
                "cannot apply {position}: {}; hint: set a topic for dead letters to skip such records",
                failed.fault.message.without_settings()
            )));
        };

        let write = async |record, value| {
            let mut letter = letter(record, value, origin, failed, &self.consumer);
            if self.needs_only_latest {
                letter
                    .headers
                    .push(header(HEADER_PREFIX, "needs", "latest"));
            }
            sink.send(letter).await.acknowledged().await
        };
        let value = missing.map_or(LetterValue::Whole, LetterValue::Missing);
        let mut written = write(record.clone(), value).await;
        // A letter that is too large for the topic gets the length and digest instead of the value.
        if is_too_large(&written) {
            telemetry::dead_letter_shortened(&origin.topic, origin.partition, origin.offset);
            let missing = missing.or_else(|| {
                record
                    .value
                    .as_deref()
                    .map(|value| (value.len() as u64, Digest::of(value)))
            });
            let value = missing.map_or(LetterValue::Whole, LetterValue::Missing);
            let without_value = OutgoingRecord {
                value: None,
                ..record
            };
            written = write(without_value, value).await;
            if is_too_large(&written) {
                // A compacted topic rejects records without a key.
                let bare = OutgoingRecord {
                    key: Some(position.clone().into()),
                    ..OutgoingRecord::default()
                };
                written = write(bare, value).await;
            }
        }

        written.map_err(|error| {
            let what = message!("cannot write the dead letter of {position}: {error}");
            let detail =
                message!("{what}; the offset stays before the record, so that it is not lost");
            Fault::new(error.kind, detail).caused_by(&error)
        })
    }
}

fn is_too_large(written: &Result<(), Fault>) -> bool {
    written
        .as_ref()
        .is_err_and(|fault| fault.kind == FaultKind::TooLarge)
}

#[cfg(test)]
mod tests {
    use std::{sync::Mutex, time::Duration};

    use async_trait::async_trait;
    use geoclaim_common::stream::PendingWrite;

    use super::*;

    /// Sink that accepts records up to a maximum size.
    #[derive(Debug)]
    struct Narrow {
        max_bytes: usize,
        records: Mutex<Vec<OutgoingRecord>>,
    }

    #[async_trait]
    impl EnvelopeWriter for Narrow {
        async fn send(&self, record: OutgoingRecord) -> PendingWrite {
            let (sender, pending) = PendingWrite::new();
            let is_taken = record.bytes() <= self.max_bytes;
            sender
                .send(if is_taken {
                    Ok(())
                } else {
                    Err(Fault::new(FaultKind::TooLarge, "too large"))
                })
                .unwrap();
            if is_taken {
                self.records.lock().unwrap().push(record);
            }
            pending
        }

        async fn flush(&self, _within: Duration) -> Result<(), Fault> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_record_that_does_not_fit_is_set_aside_in_part() {
        let sink = Arc::new(Narrow {
            max_bytes: 8_000,
            records: Mutex::default(),
        });
        let letters = DeadLetters::new(sink.clone()).of_consumer("north");
        let origin = Origin {
            topic: "t".into(),
            partition: 3,
            offset: 7,
            first_offset: 7,
            timestamp_ms: None,
        };
        let failed = FinalFault::from(Fault::malformed("no envelope"));

        let text = |bytes: usize| Some(bytes::Bytes::from("x".repeat(bytes)));
        for (key, value) in [(1, 10), (1, 10_000), (10_000, 10_000), (10_000, 10)] {
            let record = OutgoingRecord {
                key: text(key),
                value: text(value),
                headers: Vec::new(),
            };
            letters
                .set_aside(record, None, &origin, &failed)
                .await
                .unwrap();
        }

        let records = sink.records.lock().unwrap();
        let header = |record: &OutgoingRecord, name: &str| {
            let (_, value) = record.headers.iter().find(|(other, _)| other == name)?;
            Some(String::from_utf8(value.clone()?.to_vec()).unwrap())
        };
        let shown: Vec<_> = records
            .iter()
            .map(|record| {
                let length = |text: &Option<bytes::Bytes>| text.as_ref().map(bytes::Bytes::len);
                (
                    length(&record.key),
                    length(&record.value),
                    header(record, "geoclaim.value_bytes"),
                )
            })
            .collect();

        let position_bytes = "t/3/7".len();
        let missing = |bytes: &str| Some(bytes.to_owned());
        assert_eq!(
            shown,
            [
                (Some(1), Some(10), None),
                (Some(1), None, missing("10000")),
                (Some(position_bytes), None, missing("10000")),
                (Some(position_bytes), None, missing("10"))
            ]
        );
        assert_eq!(
            header(&records[1], "geoclaim.consumer"),
            Some("north".to_owned())
        );
        let digest = Digest::of("x".repeat(10_000).as_bytes()).to_string();
        assert_eq!(header(&records[1], "geoclaim.value_sha256"), Some(digest));
    }
}
