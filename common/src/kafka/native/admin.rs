//! Admin requests through an existing client. The binding lacks `DescribeTopics`, and its admin
//! client needs connections of its own and up to 100 ms to close.

use std::{
    collections::BTreeMap,
    ffi::{CStr, CString, c_char},
    ptr::{self, NonNull},
    slice,
    time::Duration,
};

use rdkafka::{
    ClientContext,
    bindings::{self, rd_kafka_admin_op_t as Operation},
    client::Client,
    error::IsError as _,
    types::{RDKafkaErrorCode as Code, RDKafkaRespErr},
};

use super::milliseconds;

/// Object of librdkafka, with the function that destroys it.
struct NativeObject<T>(NonNull<T>, unsafe extern "C" fn(*mut T));

impl<T> NativeObject<T> {
    /// # Safety
    /// `object` is null, or belongs to the caller and can be passed to `destroy`.
    unsafe fn new(object: *mut T, destroy: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        NonNull::new(object).map(|object| Self(object, destroy))
    }

    fn get(&self) -> *mut T {
        self.0.as_ptr()
    }
}

impl<T> Drop for NativeObject<T> {
    fn drop(&mut self) {
        // SAFETY: the condition of `new`.
        unsafe { self.1(self.get()) }
    }
}

fn check(error: RDKafkaRespErr) -> Result<(), Code> {
    match error.is_error() {
        true => Err(error.into()),
        false => Ok(()),
    }
}

/// Sends a request to a broker with `send`, and returns the event with a successful answer.
fn ask<C: ClientContext>(
    client: &Client<C>,
    operation: Operation,
    broker: i32,
    timeout: Duration,
    send: impl FnOnce(*const bindings::rd_kafka_AdminOptions_t, *mut bindings::rd_kafka_queue_t),
) -> Result<NativeObject<bindings::rd_kafka_event_t>, Code> {
    let client = client.native_ptr();
    let mut problem: [c_char; 128] = [0; 128];
    let (text, length) = (problem.as_mut_ptr(), problem.len());
    // SAFETY: the client is alive for the whole call. Options, queue and event are ours. The request
    // copies the options, and always puts one event into the queue, at the latest after its timeout.
    unsafe {
        let options = bindings::rd_kafka_AdminOptions_new(client, operation);
        let options = NativeObject::new(options, bindings::rd_kafka_AdminOptions_destroy)
            .ok_or(Code::InvalidArgument)?;
        let (options, wait) = (options.get(), milliseconds(timeout));
        check(bindings::rd_kafka_AdminOptions_set_request_timeout(
            options, wait, text, length,
        ))?;
        check(bindings::rd_kafka_AdminOptions_set_broker(
            options, broker, text, length,
        ))?;
        let queue = bindings::rd_kafka_queue_new(client);
        let queue = NativeObject::new(queue, bindings::rd_kafka_queue_destroy).ok_or(Code::Fail)?;
        send(options, queue.get());
        let event = bindings::rd_kafka_queue_poll(queue.get(), milliseconds(2 * timeout));
        let event = NativeObject::new(event, bindings::rd_kafka_event_destroy)
            .ok_or(Code::OperationTimedOut)?;
        check(bindings::rd_kafka_event_error(event.get())).map(|()| event)
    }
}

/// Returns the items of an array that `list` returns with its length.
///
/// # Safety
/// The array is null or has that length, and outlives the result.
unsafe fn items<'a, T>(list: impl FnOnce(*mut usize) -> *mut *const T) -> &'a [*const T] {
    let mut count = 0;
    let items = list(&mut count);
    match items.is_null() {
        true => &[],
        // SAFETY: the condition of this function.
        false => unsafe { slice::from_raw_parts(items, count) },
    }
}

/// Copies a text.
///
/// # Safety
/// `text` is null or a C string.
unsafe fn copy(text: *const c_char) -> Option<String> {
    // SAFETY: the condition of this function.
    (!text.is_null()).then(|| {
        unsafe { CStr::from_ptr(text) }
            .to_string_lossy()
            .into_owned()
    })
}

/// Asks a broker for the id of a topic. Returns `None` if the broker has no ids for topics.
pub(in crate::kafka) fn topic_id<C: ClientContext>(
    client: &Client<C>,
    broker: i32,
    topic: &str,
    timeout: Duration,
) -> Result<Option<u128>, Code> {
    let name = CString::new(topic).map_err(|_| Code::InvalidTopic)?;
    let operation = Operation::RD_KAFKA_ADMIN_OP_DESCRIBETOPICS;
    // SAFETY: the collection copies the name, and the request copies the collection. The event is the
    // answer to this request, and owns everything that is read from it.
    unsafe {
        let topics = bindings::rd_kafka_TopicCollection_of_topic_names(&mut name.as_ptr(), 1);
        let topics = NativeObject::new(topics, bindings::rd_kafka_TopicCollection_destroy)
            .ok_or(Code::Fail)?;
        let event = ask(client, operation, broker, timeout, |options, queue| {
            bindings::rd_kafka_DescribeTopics(client.native_ptr(), topics.get(), options, queue);
        })?;
        let result = bindings::rd_kafka_event_DescribeTopics_result(event.get());
        let found = items(|count| bindings::rd_kafka_DescribeTopics_result_topics(result, count));
        let found = *found.first().ok_or(Code::BadMessage)?;
        let error = bindings::rd_kafka_TopicDescription_error(found);
        if !error.is_null() {
            check(bindings::rd_kafka_error_code(error))?;
        }
        let id = bindings::rd_kafka_TopicDescription_topic_id(found);
        let high = bindings::rd_kafka_Uuid_most_significant_bits(id).cast_unsigned();
        let low = bindings::rd_kafka_Uuid_least_significant_bits(id).cast_unsigned();
        Ok(Some(u128::from(high) << 64 | u128::from(low)).filter(|id| *id != 0))
    }
}

/// Asks a broker for the settings of a topic, by name.
pub(in crate::kafka) fn topic_settings<C: ClientContext>(
    client: &Client<C>,
    broker: i32,
    topic: &str,
    timeout: Duration,
) -> Result<BTreeMap<String, String>, Code> {
    let name = CString::new(topic).map_err(|_| Code::InvalidTopic)?;
    let operation = Operation::RD_KAFKA_ADMIN_OP_DESCRIBECONFIGS;
    let kind = bindings::rd_kafka_ResourceType_t::RD_KAFKA_RESOURCE_TOPIC;
    // SAFETY: the resource copies the name, and the request copies the resource. The event is the
    // answer to this request, and owns everything that is read from it.
    unsafe {
        let resource = bindings::rd_kafka_ConfigResource_new(kind, name.as_ptr());
        let resource = NativeObject::new(resource, bindings::rd_kafka_ConfigResource_destroy)
            .ok_or(Code::InvalidTopic)?;
        let event = ask(client, operation, broker, timeout, |options, queue| {
            let mut resource = resource.get();
            let list = ptr::from_mut(&mut resource);
            bindings::rd_kafka_DescribeConfigs(client.native_ptr(), list, 1, options, queue);
        })?;
        let result = bindings::rd_kafka_event_DescribeConfigs_result(event.get());
        let found =
            items(|count| bindings::rd_kafka_DescribeConfigs_result_resources(result, count));
        let found = *found.first().ok_or(Code::BadMessage)?;
        check(bindings::rd_kafka_ConfigResource_error(found))?;
        let entries = items(|count| bindings::rd_kafka_ConfigResource_configs(found, count));
        let setting = |entry: &*const bindings::rd_kafka_ConfigEntry_t| {
            let name = copy(bindings::rd_kafka_ConfigEntry_name(*entry))?;
            Some((name, copy(bindings::rd_kafka_ConfigEntry_value(*entry))?))
        };
        Ok(entries.iter().filter_map(setting).collect())
    }
}
