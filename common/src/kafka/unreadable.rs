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
        Fault::configuration(message!(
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
pub(super) fn seek_past<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    settings: &KafkaSettings,
    isolation: &str,
    topic: &str,
    next: impl IntoIterator<Item = (i32, Option<i64>)>,
) -> Result<Vec<UnreadableRecords>, Fault> {
    let finder = Finder::new(settings, isolation, topic)?;
    let mut batches = Vec::new();
    let mut last_fault = None;
    for (partition, next) in next {
        match finder.seek_past_batch(consumer, partition, next) {
            Ok(Some(records)) => batches.push(records),
            Ok(None) => {}
            Err(fault) => last_fault = Some(fault),
        }
    }

    match last_fault {
        Some(fault) if batches.is_empty() => Err(fault),
        _ => Ok(batches),
    }
}

/// Client that reads single offsets of a topic.
struct Finder {
    client: BareClient,
    topic: String,
    receive_bytes: usize,
}

/// An unreadable batch.
struct Batch {
    /// Offset of its first record.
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
        let client = connect(settings, &config)?;
        Ok(Self {
            client,
            topic: topic.to_owned(),
            receive_bytes: settings.receive_bytes(),
        })
    }

    /// Moves `consumer` behind the batch at the next offset of a partition, if that is unreadable.
    fn seek_past_batch<C: ConsumerContext>(
        &self,
        consumer: &BaseConsumer<C>,
        partition: i32,
        next: Option<i64>,
    ) -> Result<Option<UnreadableRecords>, Fault> {
        // Retention may have deleted the next offset.
        let (start, end) = watermarks(consumer, &self.topic, partition)?;
        let next = next.map_or(start, |next| next.max(start));
        // Skip a partition that is read to its end. The broker would respond only after the maximum
        // wait of a fetch.
        if next >= end {
            return Ok(None);
        }

        let Some(records) = self.find(partition, next..end)? else {
            return Ok(None);
        };
        let after_batch = Offset::Offset(records.last + 1);
        consumer.seek(&self.topic, partition, after_batch, REQUEST_TIMEOUT)?;
        Ok(Some(records))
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

        // The error names only the first offset of the batch, so its last one must be searched.
        let last = last_offset_where(next, |offset| {
            if offset >= end {
                return Ok(false);
            }
            let batch = self.find_batch(partition, offset)?;
            Ok(batch.is_some_and(|batch| batch.base == base))
        })?;
        Ok(Some(UnreadableRecords {
            partition,
            first: next,
            last,
            problem,
        }))
    }

    /// Returns the batch at an offset if it is unreadable.
    fn find_batch(&self, partition: i32, offset: i64) -> Result<Option<Batch>, Fault> {
        let mut assignment = TopicPartitionList::new();
        assignment.add_partition_offset(&self.topic, partition, Offset::Offset(offset))?;
        self.client.assign(&assignment)?;

        let waiting = Stopwatch::start();
        while waiting.elapsed() < REQUEST_TIMEOUT {
            match native::poll(&self.client, Duration::from_millis(500)) {
                Polled::Nothing => {}
                Polled::Record => return Ok(None),
                // A response above the limit closes the connection, and so fails other requests. Such an error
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
                // The partition has the offset, so the replica that serves the fetch is behind.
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
        Err(Fault::unavailable(message!(
            "cannot read {what}: no answer for {} s; hint: if its batch exceeds the limit of {} bytes, raise receive.message.max.bytes",
            REQUEST_TIMEOUT.as_secs(),
            self.receive_bytes
        )))
    }
}

/// Returns the last of the consecutive offsets from `first` for which `is_inside` holds. It must hold
/// for `first`. Each test costs a fetch, so the steps double, and a binary search follows.
fn last_offset_where(
    first: i64,
    is_inside: impl Fn(i64) -> Result<bool, Fault>,
) -> Result<i64, Fault> {
    let mut inside = first;
    let mut step = 1;
    while is_inside(inside + step)? {
        inside += step;
        step *= 2;
    }

    let mut outside = inside + step;
    while outside - inside > 1 {
        let middle = inside + (outside - inside) / 2;
        if is_inside(middle)? {
            inside = middle;
        } else {
            outside = middle;
        }
    }
    Ok(inside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_finds_the_last_offset_of_a_batch_of_any_length() {
        for last in 7..300 {
            assert_eq!(last_offset_where(7, |offset| Ok(offset <= last)), Ok(last));
        }
    }
}
