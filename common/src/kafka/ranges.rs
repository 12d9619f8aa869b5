//! Reads given offsets of a topic, without a consumer group.

use std::{collections::BTreeMap, ops::Range};

use super::{
    KafkaSettings,
    client::{connect, deleted},
    reader::stored,
    scan::{OffsetScan, ScanItem, ScanStep},
};
use crate::{Fault, stream::StoredRecord, telemetry};

/// Number of offsets from which a range gets large fetches. They would read far beyond a shorter one.
const LONG_RECORDS: i64 = 500;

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
    let is_long = |range: &Range<i64>| range.end - range.start >= LONG_RECORDS;
    let mut config = if ranges.values().any(is_long) {
        settings.range_reader()
    } else {
        settings.reader_without_group()
    };
    let client = connect(config.set("auto.offset.reset", "error"))?;
    let scan = OffsetScan {
        client: &client,
        settings,
        topic,
        isolation: "read_committed",
        unread: ranges.clone(),
    };
    let mut is_whole = true;
    scan.run(|item| {
        match item {
            ScanItem::Record(record) => visit(stored(record))?,
            ScanItem::Unreadable(records, next) if records.first > next => {
                return Err(deleted(topic));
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
