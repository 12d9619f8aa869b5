//! Asks the brokers for their groups, and the coordinator of a group for its members and its offsets.
//! The binding hides the errors of all brokers but the last, and needs a client for the offsets of each group.
//!
//! After a timeout, the caller must close its client: see [`send_to_coordinator`].

use std::{collections::BTreeMap, ffi::CString, ptr, slice, time::Duration};

use rdkafka::{
    ClientContext,
    bindings::{self, rd_kafka_admin_op_t as Operation, rd_kafka_consumer_group_state_t as State},
    client::Client,
    types::RDKafkaErrorCode as Code,
};

use super::admin::{NativeObject, check, copy, items, send_request, send_to_coordinator};

/// What the coordinator says about a group.
pub(in crate::kafka) struct GroupDescription {
    pub(in crate::kafka) name: String,
    pub(in crate::kafka) error: Option<Code>,
    is_rebalancing: bool,
    /// The partitions of each topic that a member has, by the id of the member.
    pub(in crate::kafka) members: BTreeMap<String, BTreeMap<String, Vec<i32>>>,
}

/// Returns the names of the consumer groups of all brokers, each with whether it is known to be empty,
/// or the error of any broker. An old broker does not say which groups are empty.
pub(in crate::kafka) fn listed_groups<C: ClientContext>(
    client: &Client<C>,
    timeout: Duration,
) -> Result<BTreeMap<String, bool>, Code> {
    // Only the options for any operation take the operation timeout, which this request ignores.
    let operation = Operation::RD_KAFKA_ADMIN_OP_ANY;
    // SAFETY: the event is the response to this request, and owns everything that is read from it.
    unsafe {
        let event = send_request(client, operation, None, timeout, |options, queue| {
            bindings::rd_kafka_ListConsumerGroups(client.native_ptr(), options, queue);
        })?;
        let result = bindings::rd_kafka_event_ListConsumerGroups_result(event.get());
        for &error in
            items(|count| bindings::rd_kafka_ListConsumerGroups_result_errors(result, count))
        {
            check(bindings::rd_kafka_error_code(error))?;
        }

        let groups =
            items(|count| bindings::rd_kafka_ListConsumerGroups_result_valid(result, count))
                .iter()
                .filter_map(|&group| {
                    let name = copy(bindings::rd_kafka_ConsumerGroupListing_group_id(group))?;
                    let state = bindings::rd_kafka_ConsumerGroupListing_state(group);
                    Some((name, state == State::RD_KAFKA_CONSUMER_GROUP_STATE_EMPTY))
                });
        Ok(groups.collect())
    }
}

/// Describes one or more groups. The requests to their coordinators run concurrently.
pub(in crate::kafka) fn describe_groups<C: ClientContext>(
    client: &Client<C>,
    groups: impl IntoIterator<Item: Into<Vec<u8>>>,
    timeout: Duration,
) -> Result<Vec<GroupDescription>, Code> {
    let names: Vec<CString> = groups
        .into_iter()
        .map(CString::new)
        .collect::<Result<_, _>>()
        .map_err(|_| Code::InvalidGroupId)?;
    let mut pointers: Vec<_> = names.iter().map(|name| name.as_ptr()).collect();

    // SAFETY: the request copies the names. The event is the response to this request, and owns
    // everything that is read from it.
    unsafe {
        let event = send_to_coordinator(client, timeout, |options, queue| {
            bindings::rd_kafka_DescribeConsumerGroups(
                client.native_ptr(),
                pointers.as_mut_ptr(),
                names.len(),
                options,
                queue,
            );
        })?;
        let result = bindings::rd_kafka_event_DescribeConsumerGroups_result(event.get());

        let mut descriptions = Vec::new();
        for &group in
            items(|count| bindings::rd_kafka_DescribeConsumerGroups_result_groups(result, count))
        {
            let mut members = BTreeMap::new();
            for index in 0..bindings::rd_kafka_ConsumerGroupDescription_member_count(group) {
                let member = bindings::rd_kafka_ConsumerGroupDescription_member(group, index);
                let id = copy(bindings::rd_kafka_MemberDescription_consumer_id(member));
                let assignment = bindings::rd_kafka_MemberDescription_assignment(member);
                let mut topics = BTreeMap::<_, Vec<_>>::new();
                for element in elements(bindings::rd_kafka_MemberAssignment_partitions(assignment))
                {
                    let topic = copy(element.topic).unwrap_or_default();
                    topics.entry(topic).or_default().push(element.partition);
                }
                members.insert(id.unwrap_or_default(), topics);
            }

            // The code of a null error is "no error".
            let error = bindings::rd_kafka_ConsumerGroupDescription_error(group);
            descriptions.push(GroupDescription {
                name: copy(bindings::rd_kafka_ConsumerGroupDescription_group_id(group))
                    .unwrap_or_default(),
                error: check(bindings::rd_kafka_error_code(error)).err(),
                is_rebalancing: matches!(
                    bindings::rd_kafka_ConsumerGroupDescription_state(group),
                    State::RD_KAFKA_CONSUMER_GROUP_STATE_PREPARING_REBALANCE
                        | State::RD_KAFKA_CONSUMER_GROUP_STATE_COMPLETING_REBALANCE
                ),
                members,
            });
        }
        Ok(descriptions)
    }
}

/// Returns the partitions of a topic that each member has, by its id, or `None` while the group rebalances.
pub(in crate::kafka) fn group_members<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> Result<Option<BTreeMap<String, Vec<i32>>>, Code> {
    let description = describe_groups(client, [group], timeout)?
        .pop()
        .ok_or(Code::BadMessage)?;
    if let Some(code) = description.error {
        return Err(code);
    }
    if description.is_rebalancing {
        return Ok(None);
    }

    let members = description
        .members
        .into_iter()
        .map(|(id, mut topics)| (id, topics.remove(topic).unwrap_or_default()));
    Ok(Some(members.collect()))
}

/// Returns the committed offsets of a group, each as topic, partition and offset.
pub(in crate::kafka) fn group_offsets<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    timeout: Duration,
) -> Result<Vec<(String, i32, i64)>, Code> {
    let name = CString::new(group).map_err(|_| Code::InvalidGroupId)?;
    // SAFETY: the query copies the name, and the request copies the query. The event is the
    // response to this request, and owns everything that is read from it.
    unsafe {
        let query = bindings::rd_kafka_ListConsumerGroupOffsets_new(name.as_ptr(), ptr::null());
        let query = NativeObject::new(query, bindings::rd_kafka_ListConsumerGroupOffsets_destroy)
            .ok_or(Code::Fail)?;
        let event = send_to_coordinator(client, timeout, |options, queue| {
            bindings::rd_kafka_ListConsumerGroupOffsets(
                client.native_ptr(),
                &mut query.get(),
                1,
                options,
                queue,
            );
        })?;

        let result = bindings::rd_kafka_event_ListConsumerGroupOffsets_result(event.get());
        let groups =
            items(|count| bindings::rd_kafka_ListConsumerGroupOffsets_result_groups(result, count));
        let group_result = *groups.first().ok_or(Code::BadMessage)?;

        let mut offsets = Vec::new();
        for element in elements(bindings::rd_kafka_group_result_partitions(group_result)) {
            if element.offset >= 0 {
                let topic = copy(element.topic).unwrap_or_default();
                offsets.push((topic, element.partition, element.offset));
            }
        }
        Ok(offsets)
    }
}

/// Returns the elements of a list of partitions.
///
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
