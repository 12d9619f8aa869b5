//! Deletes the oldest records of a topic.

use std::collections::BTreeMap;

use rdkafka::{consumer::Consumer as _, error::KafkaError, types::RDKafkaErrorCode as Code};

use super::{
    KafkaSettings,
    client::{REQUEST_TIMEOUT, retry_request, with_client},
    fault::{TopicAccess, cannot},
    native,
    offsets::offset_list,
    replay::at_time,
};
use crate::{Fault, Timestamp};

/// Lowers the offset of each partition to that of its first record with this timestamp or a later
/// one. Blocks.
///
/// # Errors
/// Returns an error if no broker answers.
pub fn offsets_before(
    settings: &KafkaSettings,
    topic: &str,
    offsets: &BTreeMap<i32, i64>,
    time: Timestamp,
) -> Result<BTreeMap<i32, i64>, Fault> {
    if offsets.is_empty() {
        return Ok(BTreeMap::new());
    }

    let bounds = offsets.iter().map(|(id, offset)| (*id, 0..*offset));
    // Negative timestamps have other meanings.
    let time = time.max(Timestamp::from_millis(0));
    let mut lowered = with_client(settings, &[], |client| {
        at_time(client, topic, time, &bounds.collect())
    })?;
    for (partition, offset) in &mut lowered {
        *offset = offsets[partition].min(*offset);
    }
    Ok(lowered)
}

/// Deletes the records before these offsets. Needs the right `Delete`. Blocks.
///
/// # Errors
/// Returns an error if the broker refuses or does not answer.
pub fn delete_records(
    settings: &KafkaSettings,
    topic: &str,
    before: &BTreeMap<i32, i64>,
) -> Result<(), Fault> {
    if before.is_empty() {
        return Ok(());
    }
    let list = offset_list(topic, before)?;

    let result = with_client(settings, &[], |client| {
        retry_request(
            client,
            TopicAccess::to("Delete", topic),
            || match native::delete_records(client.client(), &list, REQUEST_TIMEOUT) {
                Err(
                    code @ (Code::UnsupportedFeature
                    | Code::UnsupportedVersion
                    | Code::PolicyViolation),
                ) => Ok(Err(Fault::configuration(message!(
                    "the broker refuses DeleteRecords ({code}); hint: give the topic a finite retention.ms, so that the broker deletes them, and sweep much more often than that"
                )))),
                response => response.map(Ok).map_err(KafkaError::AdminOp),
            },
        )?
    });
    result.map_err(|fault| cannot(&format!("delete old records of topic {topic}"), &fault))
}
