//! Reads given offsets of a topic, without a consumer group.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use parking_lot::Mutex;

use super::{
    KafkaSettings,
    client::{BareClient, connect, records_deleted, serve_events},
    extent::{TopicLayout, layout_of},
    offsets::partition_count,
    pool::PooledClient,
    reader::stored_record,
    scan::{OffsetScan, ScanItem, ScanStep},
};
use crate::{Fault, stream::StoredRecord, telemetry};

/// Number of offsets from which a range gets large fetches. They would read far beyond a shorter one.
const LONG_RECORDS: i64 = 500;

/// Time for which a read waits for a busy client, before it takes another one.
const BUSY_TIMEOUT: Duration = Duration::from_secs(3);

/// Client that reads one topic after the other.
struct RangeClient {
    client: BareClient,
    /// The topics that it has read. A read holds the lock.
    topics: Mutex<BTreeMap<String, TopicLayout>>,
}

impl RangeClient {
    fn new(settings: &KafkaSettings, is_long: bool) -> Result<Self, Fault> {
        let mut config = if is_long {
            settings.range_reader()
        } else {
            settings.reader_without_group()
        };
        config
            .set("auto.offset.reset", "error")
            // The next read waits for the last fetch, which is at the end of a partition.
            .set("fetch.wait.max.ms", "10");
        Ok(Self {
            client: connect(settings, &config)?,
            topics: Mutex::default(),
        })
    }
}

impl PooledClient for RangeClient {
    fn tend(&self) {
        serve_events(&self.client);
    }
}

/// Passes the committed records in these ranges of offsets to `visit`, each partition in order.
/// Returns `false` if it has skipped an unreadable batch. Blocks.
///
/// # Errors
/// Returns the error of `visit`. [`crate::FaultKind::Unavailable`]: the topic does not have all of
/// these offsets, or no broker answers.
pub fn read_ranges(
    settings: &KafkaSettings,
    topic: &str,
    ranges: &BTreeMap<i32, Range<i64>>,
    visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
) -> Result<bool, Fault> {
    if ranges.values().all(Range::is_empty) {
        return Ok(true);
    }
    settings.validate()?;

    let is_long = ranges
        .values()
        .any(|range| range.end - range.start >= LONG_RECORDS);
    let layout = layout_of(settings, topic)?;
    if let Some(pool) = settings.pool()
        && let Some(records) = pool.own_records.take(topic, layout.0, ranges)
    {
        records.read(visit)?;
        return Ok(true);
    }

    let mut client_number = 0;
    loop {
        // Pooled clients are shared by purpose. If one stays busy, the next number names another.
        let purpose = format!("ranges {is_long} {client_number}");
        let reader = settings.pooled_client(&purpose, || RangeClient::new(settings, is_long))?;
        let Some(mut topics) = reader.topics.try_lock_for(BUSY_TIMEOUT) else {
            client_number += 1;
            continue;
        };

        // A client keeps the leader epochs of a deleted topic, and ignores the lower ones of its
        // successor.
        if *topics.entry(topic.to_owned()).or_insert(layout) != layout {
            settings.discard(&reader);
            continue;
        }

        // Errors of the last read are not about this one.
        serve_events(&reader.client);
        let scan = OffsetScan {
            client: &reader.client,
            settings,
            topic,
            isolation: "read_committed",
            unread: ranges.clone(),
        };
        return read_all(scan, visit).inspect_err(|_| settings.discard(&reader));
    }
}

/// Runs a scan, and passes each record to `visit`. Logs and skips an unreadable batch, and then
/// returns `false`. Fails if records in the ranges were deleted.
fn read_all(
    scan: OffsetScan<'_>,
    visit: &mut dyn FnMut(StoredRecord) -> Result<(), Fault>,
) -> Result<bool, Fault> {
    let topic = scan.topic;
    // The count is not needed, but its metadata request tells the client the topic's leaders now. A
    // connected client would look for those of a further topic only once a second.
    partition_count(scan.client, topic)?;

    let mut is_whole = true;
    scan.run(|item| {
        match item {
            ScanItem::Record(record) => visit(stored_record(record))?,
            // The search for an unreadable batch begins at the first offset that still exists. If
            // that is after the expected one, the records in between were deleted.
            ScanItem::Unreadable(records, expected) if records.first > expected => {
                return Err(records_deleted(topic));
            }
            ScanItem::Unreadable(records, _) => {
                telemetry::unreadable_skipped(&records.fault(topic));
                is_whole = false;
            }
        }
        Ok(ScanStep::Continue)
    })?;
    Ok(is_whole)
}
