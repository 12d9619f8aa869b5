//! Token: names a record that the caller has applied, so that a later job can look for it.
//!
//! The offsets and the checkpoint of a group are lost or set back together with a local directory. Only the
//! caller can keep what tells the new directory from the old one.

use geoclaim_common::{Fault, Setting};
use geoclaim_consumer::sink::Change;

use crate::{
    StateProgress,
    base::{number::number_of, worker::Worker},
    order::without_suffixes,
    state::CurrentState,
};

/// Returns the token of a batch from the topic with this id.
pub(super) fn token_of(topic_id: &str, batch: &[Change]) -> String {
    let last = batch
        .iter()
        .max_by_key(|change| (change.position.partition >= 0, change.position.offset));
    let (partition, offset, event) = last.map_or((-1, -1, 0), |last| {
        let event = number_of(without_suffixes(&last.event_id).as_bytes());
        (last.position.partition, last.position.offset, event)
    });
    format!("{partition}:{offset}:{event:x}:{topic_id}")
}

/// Returns the partition, the offset, the hash of the event id, and the id of the topic.
fn parse_token(token: &str) -> Option<(i32, i64, i64, &str)> {
    let mut parts = token.splitn(4, ':');
    let partition = parts.next()?.parse().ok()?;
    let offset = parts.next()?.parse().ok()?;
    let event = u64::from_str_radix(parts.next()?, 16).ok()?;
    Some((partition, offset, event.cast_signed(), parts.next()?))
}

/// Checks that the topic has the record of a token, unless it has deleted that.
pub(crate) async fn check_token(token: &str, state: &CurrentState) -> Result<(), Fault> {
    let (partition, offset, event, topic_id) = parse_token(token).ok_or_else(|| {
        Fault::configuration(message!(
            "cannot follow the changes after {token:?}: that is no token; hint: pass the token of a batch unchanged"
        ))
    })?;

    let cause = if state.span.has_id(topic_id) {
        let is_consistent = match state.span.offsets.get(&partition) {
            // A batch that comes from the state names no record.
            None => partition < 0,
            // Retention or compaction can have deleted the record, so there is nothing to compare.
            Some(range) if offset < range.start || state.span.is_compacted => true,
            Some(range) => {
                range.contains(&offset) && has_event(state, partition, offset, event).await?
            }
        };
        if is_consistent {
            return Ok(());
        }
        "the topic has lost its last records, as after a restore"
    } else {
        "the topic was recreated"
    };

    let detail = message!(
        "cannot follow the changes after the token: {cause}, so the features that you have may be wrong; hint: begin anew without them, with a new group and no token"
    );
    Err(Fault::configuration(detail).about(Setting::Group))
}

async fn has_event(
    state: &CurrentState,
    partition: i32,
    offset: i64,
    event: i64,
) -> Result<bool, Fault> {
    let state = state.clone();
    Worker::run(&StateProgress::default(), move |worker| {
        let mut is_found = false;
        state.entries_in(&[(partition, offset..offset + 1)].into(), worker, |entry| {
            // The token of an earlier release has the whole id.
            let ids = [without_suffixes(&entry.event_id), &entry.event_id];
            is_found = ids.iter().any(|id| number_of(id.as_bytes()) == event);
            Ok(())
        })?;
        Ok(is_found)
    })
    .await
}

#[cfg(test)]
mod tests {
    use geoclaim_common::stream::LogPosition;
    use geoclaim_consumer::sink::ChangeKind;

    use super::*;

    #[test]
    fn a_change_that_is_passed_on_again_has_the_token_of_its_record() {
        let token = |event_id: &str| {
            let change = Change {
                feature_id: "a".into(),
                event_id: event_id.into(),
                version: None,
                occurred_at: None,
                position: LogPosition {
                    partition: 0,
                    offset: 7,
                    timestamp: None,
                },
                near_areas: None,
                kind: ChangeKind::Delete,
            };
            token_of("topic", &[change])
        };
        for suffix in ["@late-x", "@move-2@late-x", "@again", "@again-x"] {
            assert_eq!(token(&format!("orders@1{suffix}")), token("orders@1"));
        }
        assert_ne!(token("orders@1"), token("orders@2"));
    }
}
