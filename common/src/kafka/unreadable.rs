//! Finds records that the client cannot read, so that a reader can continue after them.
//!
//! The client reports no offset for a batch that is damaged or too large when unpacked, and
//! requests that batch again and again. A second client therefore reads single offsets of each
//! partition. Its error names the first offset of the batch, and a search over the following
//! offsets finds the last one.

use std::{ops::Range, time::Duration};

use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    types::RDKafkaErrorCode as Code,
};

use super::{
    KafkaSettings,
    client::{BareClient, REQUEST_TIMEOUT, connect},
    fault::is_damage,
    native::{self, Polled},
    offsets::watermarks,
};
use crate::{Fault, clock::Stopwatch};

/// Consecutive records of a partition that no client can read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableRecords {
    /// The partition.
    pub partition: i32,
    /// The offset of the first unreadable record.
    pub first: i64,
    /// The offset of the last unreadable record.
    pub last: i64,
    /// Why the records cannot be read.
    pub problem: String,
}

impl UnreadableRecords {
    /// Returns the error for a reader that needs every record.
    pub fn fault(&self, topic: &str) -> Fault {
        let Self {
            partition,
            first,
            last,
            problem,
        } = self;
        Fault::configuration(format!(
            "cannot read offsets {first} to {last} of partition {partition} of topic {topic}: {problem}"
        ))
    }
}

/// Finds unreadable batches at the next offsets of `consumer` and seeks past them.
///
/// `isolation` is the `isolation.level` of `consumer`. `next` holds the next offset of each
/// partition; `None` means its first available record. If some partitions do not answer, the
/// function still returns the batches found in the others. The client then reports the error again,
/// and the reader calls this function again.
///
/// # Errors
/// Returns an error if no batch was found and a broker did not answer.
pub(super) fn pass_over<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    settings: &KafkaSettings,
    isolation: &str,
    topic: &str,
    next: impl IntoIterator<Item = (i32, Option<i64>)>,
) -> Result<Vec<UnreadableRecords>, Fault> {
    let finder = Finder::new(settings, isolation, topic)?;
    let pass = |partition: i32, next: Option<i64>| -> Result<Option<UnreadableRecords>, Fault> {
        // Retention may have deleted the next offset.
        let (start, end) = watermarks(consumer, topic, partition)?;
        let next = next.map_or(start, |next| next.max(start));
        // Skip a partition that is read to its end. The broker would answer only after the maximum
        // wait of a fetch.
        let found = if next < end {
            finder.find(partition, next..end)?
        } else {
            None
        };
        let Some(records) = found else {
            return Ok(None);
        };
        let behind = Offset::Offset(records.last + 1);
        consumer.seek(topic, partition, behind, REQUEST_TIMEOUT)?;
        Ok(Some(records))
    };
    let mut found = Vec::new();
    let mut failed = None;
    for (partition, next) in next {
        match pass(partition, next) {
            Ok(records) => found.extend(records),
            Err(fault) => failed = Some(fault),
        }
    }
    failed.filter(|_| found.is_empty()).map_or(Ok(found), Err)
}

/// Client that reads single offsets of a topic.
struct Finder {
    client: BareClient,
    topic: String,
    receive_bytes: usize,
}

/// An unreadable batch.
struct Batch {
    base: i64,
    problem: String,
}

impl Finder {
    fn new(settings: &KafkaSettings, isolation: &str, topic: &str) -> Result<Self, Fault> {
        let mut config = settings.reader_without_group();
        // Use the isolation level of the reader. With another level, this client could take an
        // aborted record for a readable one, or miss an uncommitted batch.
        config
            .set("auto.offset.reset", "error")
            .set("isolation.level", isolation);
        let client = connect(&config)?;
        Ok(Self {
            client,
            topic: topic.to_owned(),
            receive_bytes: settings.receive_bytes(),
        })
    }

    /// Returns the unreadable records at the start of a range, if any. The range must end at the
    /// end of the partition, because the broker does not answer requests for later offsets.
    fn find(
        &self,
        partition: i32,
        Range { start: next, end }: Range<i64>,
    ) -> Result<Option<UnreadableRecords>, Fault> {
        let Some(Batch { base, problem }) = self.find_batch(partition, next)? else {
            return Ok(None);
        };
        let is_same = |offset| {
            let found = if offset < end {
                self.find_batch(partition, offset)?
            } else {
                None
            };
            Ok::<_, Fault>(found.is_some_and(|batch| batch.base == base))
        };
        // Doubling steps, then a binary search. `last` is always inside the batch, `behind`
        // outside.
        let mut last = next;
        let mut step = 1;
        let mut behind = loop {
            if !is_same(last + step)? {
                break last + step;
            }
            last += step;
            step *= 2;
        };
        while behind - last > 1 {
            let middle = last + (behind - last) / 2;
            if is_same(middle)? {
                last = middle
            } else {
                behind = middle
            }
        }
        Ok(Some(UnreadableRecords {
            partition,
            first: next,
            last,
            problem,
        }))
    }

    /// Returns the batch at an offset if it is unreadable.
    fn find_batch(&self, partition: i32, offset: i64) -> Result<Option<Batch>, Fault> {
        let mut place = TopicPartitionList::new();
        place.add_partition_offset(&self.topic, partition, Offset::Offset(offset))?;
        self.client.assign(&place)?;
        let waiting = Stopwatch::start();
        while waiting.elapsed() < REQUEST_TIMEOUT {
            match native::poll(&self.client, Duration::from_millis(500)) {
                Polled::Nothing => {}
                Polled::Record => return Ok(None),
                // An answer above the limit closes the connection, and so fails other requests. Such an error
                // has no offset, and can arrive while the client reads an intact batch.
                Polled::Failed {
                    code: Code::BadMessage,
                    offset: ..0,
                    ..
                } => {}
                Polled::Failed {
                    code,
                    offset: base,
                    detail,
                } if is_damage(code) => {
                    let problem = match code {
                        // The client has one error for both causes.
                        Code::BadCompression => format!(
                            "the compressed batch is damaged, or too large for the limit of {} bytes (receive.message.max.bytes)",
                            self.receive_bytes
                        ),
                        _ => detail,
                    };
                    return Ok(Some(Batch { base, problem }));
                }
                // The partition has the offset, so the replica that answers is behind.
                Polled::Failed {
                    code: Code::PartitionEOF,
                    offset: end,
                    ..
                } if end <= offset => {}
                Polled::Failed {
                    code: Code::PartitionEOF | Code::AutoOffsetReset | Code::OffsetOutOfRange,
                    ..
                } => {
                    return Ok(None);
                }
                // Other errors may be temporary: poll again until the timeout.
                Polled::Failed { .. } => {}
            }
        }
        let what = format!(
            "offset {offset} of partition {partition} of topic {}",
            self.topic
        );
        Err(Fault::unavailable(format!(
            "cannot read {what}: no answer for {} s; hint: if its batch exceeds the limit of {} bytes, raise receive.message.max.bytes",
            REQUEST_TIMEOUT.as_secs(),
            self.receive_bytes
        )))
    }
}
