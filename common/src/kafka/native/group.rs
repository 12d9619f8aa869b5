//! Asks the coordinator of a group for its members and its offsets. The binding can only ask all
//! brokers for all members, and needs a client for the offsets of each group.
//!
//! After a timeout, the caller must close its client: see [`ask_coordinator`].

use std::{collections::BTreeMap, ffi::CString, ptr, slice, time::Duration};

use rdkafka::{
    ClientContext,
    bindings::{self, rd_kafka_consumer_group_state_t as State},
    client::Client,
    types::RDKafkaErrorCode as Code,
};

use super::admin::{NativeObject, ask_coordinator, check, copy, items};

/// Returns the partitions of a topic that each member has, by its id, or `None` while the group rebalances.
pub(in crate::kafka) fn group_members<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> Result<Option<BTreeMap<String, Vec<i32>>>, Code> {
    let name = CString::new(group).map_err(|_| Code::InvalidGroupId)?;
    // SAFETY: the request copies the name. The event is the answer to this request, and owns
    // everything that is read from it.
    unsafe {
        let event = ask_coordinator(client, timeout, |options, queue| {
            let names = &mut name.as_ptr();
            bindings::rd_kafka_DescribeConsumerGroups(
                client.native_ptr(),
                names,
                1,
                options,
                queue,
            );
        })?;
        let result = bindings::rd_kafka_event_DescribeConsumerGroups_result(event.get());
        let found =
            items(|count| bindings::rd_kafka_DescribeConsumerGroups_result_groups(result, count));
        let found = *found.first().ok_or(Code::BadMessage)?;
        let error = bindings::rd_kafka_ConsumerGroupDescription_error(found);
        if !error.is_null() {
            check(bindings::rd_kafka_error_code(error))?;
        }
        if let State::RD_KAFKA_CONSUMER_GROUP_STATE_PREPARING_REBALANCE
        | State::RD_KAFKA_CONSUMER_GROUP_STATE_COMPLETING_REBALANCE =
            bindings::rd_kafka_ConsumerGroupDescription_state(found)
        {
            return Ok(None);
        }

        let mut members = BTreeMap::new();
        for index in 0..bindings::rd_kafka_ConsumerGroupDescription_member_count(found) {
            let member = bindings::rd_kafka_ConsumerGroupDescription_member(found, index);
            let id = copy(bindings::rd_kafka_MemberDescription_consumer_id(member));
            let assignment = bindings::rd_kafka_MemberDescription_assignment(member);
            let of_topic = elements(bindings::rd_kafka_MemberAssignment_partitions(assignment))
                .iter()
                .filter(|element| copy(element.topic).as_deref() == Some(topic));
            let partitions = of_topic.map(|element| element.partition);
            members.insert(id.unwrap_or_default(), partitions.collect());
        }
        Ok(Some(members))
    }
}

/// Returns each committed offset of a group, after its topic and its partition.
pub(in crate::kafka) fn group_offsets<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    timeout: Duration,
) -> Result<Vec<(String, i32, i64)>, Code> {
    let name = CString::new(group).map_err(|_| Code::InvalidGroupId)?;
    // SAFETY: the question copies the name, and the request copies the question. The event is the
    // answer to this request, and owns everything that is read from it.
    unsafe {
        let question = bindings::rd_kafka_ListConsumerGroupOffsets_new(name.as_ptr(), ptr::null());
        let question = NativeObject::new(
            question,
            bindings::rd_kafka_ListConsumerGroupOffsets_destroy,
        )
        .ok_or(Code::Fail)?;
        let event = ask_coordinator(client, timeout, |options, queue| {
            bindings::rd_kafka_ListConsumerGroupOffsets(
                client.native_ptr(),
                &mut question.get(),
                1,
                options,
                queue,
            );
        })?;
        let result = bindings::rd_kafka_event_ListConsumerGroupOffsets_result(event.get());
        let found =
            items(|count| bindings::rd_kafka_ListConsumerGroupOffsets_result_groups(result, count));
        let found = *found.first().ok_or(Code::BadMessage)?;

        let mut offsets = Vec::new();
        for element in elements(bindings::rd_kafka_group_result_partitions(found)) {
            if element.offset >= 0 {
                let topic = copy(element.topic).unwrap_or_default();
                offsets.push((topic, element.partition, element.offset));
            }
        }
        Ok(offsets)
    }
}

/// # Safety
/// The list is null, or outlives the result.
unsafe fn elements<'a>(
    list: *const bindings::rd_kafka_topic_partition_list_t,
) -> &'a [bindings::rd_kafka_topic_partition_t] {
    // SAFETY: the condition of this function. A list has `cnt` elements.
    unsafe {
        match list.as_ref() {
            Some(list) if list.cnt > 0 => slice::from_raw_parts(list.elems, list.cnt as usize),
            _ => &[],
        }
    }
}
