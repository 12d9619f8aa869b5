//! Asks the coordinator of a group for its members. The binding can only ask all brokers for all groups.

use std::{collections::BTreeMap, ffi::CString, slice, time::Duration};

use rdkafka::{
    ClientContext,
    bindings::{self, rd_kafka_admin_op_t as Operation, rd_kafka_consumer_group_state_t as State},
    client::Client,
    types::RDKafkaErrorCode as Code,
};

use super::admin::{ask, check, copy, items};

/// Returns the partitions of a topic that each member has, by its id, or `None` while the group rebalances.
pub(in crate::kafka) fn group_members<C: ClientContext>(
    client: &Client<C>,
    group: &str,
    topic: &str,
    timeout: Duration,
) -> Result<Option<BTreeMap<String, Vec<i32>>>, Code> {
    let name = CString::new(group).map_err(|_| Code::InvalidGroupId)?;
    // Only the options for any operation take a timeout that this request has no use for.
    let operation = Operation::RD_KAFKA_ADMIN_OP_ANY;
    // SAFETY: the request copies the name. The event is the answer to this request, and owns
    // everything that is read from it. A list has `cnt` elements.
    unsafe {
        let event = ask(client, operation, None, timeout, |options, queue| {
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
            let elements = match bindings::rd_kafka_MemberAssignment_partitions(assignment).as_ref()
            {
                Some(list) if list.cnt > 0 => slice::from_raw_parts(list.elems, list.cnt as usize),
                _ => &[],
            };
            let of_topic = elements
                .iter()
                .filter(|element| copy(element.topic).as_deref() == Some(topic));
            let partitions = of_topic.map(|element| element.partition);
            members.insert(id.unwrap_or_default(), partitions.collect());
        }
        Ok(Some(members))
    }
}
