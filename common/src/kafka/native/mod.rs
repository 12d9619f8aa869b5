//! Direct calls to librdkafka where its Rust binding lacks a function, panics or waits too long.
//!
//! This folder holds all unsafe code of the Kafka module.
#![allow(
    unsafe_code,
    reason = "librdkafka is a C library; each block says why it is sound"
)]

mod admin;
mod group;
mod gzip;

use std::{
    ffi::{CStr, CString, c_int},
    ptr, slice,
    time::Duration,
};

use bytes::Bytes;
use rdkafka::{
    ClientContext, bindings,
    client::Client,
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    error::IsError as _,
    message::BorrowedMessage,
    producer::{BaseProducer, Producer, ProducerContext},
    types::RDKafkaErrorCode,
};

use crate::{Timestamp, clock::Stopwatch, stream::Header};
pub(super) use admin::{TopicSettings, create_topic, delete_records, topic_id, topic_settings};
pub(super) use group::{describe_groups, group_members, group_offsets, listed_groups};
pub(super) use gzip::allow_unpacked;

/// Converts a timeout for librdkafka.
fn milliseconds(timeout: Duration) -> c_int {
    c_int::try_from(timeout.as_millis()).unwrap_or(c_int::MAX)
}

/// Copies the headers of a message. Replaces invalid UTF-8 in a header name, on which the binding
/// panics.
pub(super) fn headers(message: &BorrowedMessage<'_>) -> Vec<Header> {
    let message = message.ptr();
    let mut native = ptr::null_mut();
    // SAFETY: the message is alive for the whole call, and owns the headers that are returned.
    let count = unsafe {
        if bindings::rd_kafka_message_headers(message, &mut native).is_error() || native.is_null() {
            return Vec::new();
        }
        bindings::rd_kafka_header_cnt(native)
    };

    let headers = (0..count).filter_map(|index| {
        let mut name = ptr::null();
        let mut value = ptr::null();
        let mut length = 0;
        // SAFETY: as above. On success the name is a C string and the value has `length` bytes, or
        // is null.
        unsafe {
            if bindings::rd_kafka_header_get_all(native, index, &mut name, &mut value, &mut length)
                .is_error()
            {
                return None;
            }
            let value = (!value.is_null())
                .then(|| Bytes::copy_from_slice(slice::from_raw_parts(value.cast(), length)));
            Some((CStr::from_ptr(name).to_string_lossy().into_owned(), value))
        }
    });
    headers.collect()
}

/// Returns the id of a consumer in its group. It gets one when it begins to join, and loses it when
/// it leaves.
pub(super) fn member_id<C: ConsumerContext>(consumer: &BaseConsumer<C>) -> Option<String> {
    let client = consumer.client().native_ptr();
    // SAFETY: the client is alive for the whole call. The id is null, or a C string that the caller must free.
    unsafe {
        let id = bindings::rd_kafka_memberid(client);
        let copied = admin::copy(id)?;
        bindings::rd_kafka_mem_free(client, id.cast());
        (!copied.is_empty()).then_some(copied)
    }
}

/// Gives a client further addresses to bootstrap from.
pub(super) fn add_brokers<C: ClientContext>(client: &Client<C>, brokers: &str) {
    if let Ok(brokers) = CString::new(brokers) {
        // SAFETY: the client is alive for the whole call, and copies the list.
        unsafe { bindings::rd_kafka_brokers_add(client.native_ptr(), brokers.as_ptr()) };
    }
}

/// The result of one poll. An error keeps its offset, which the binding discards.
pub(super) enum Polled {
    /// No message arrived before the timeout.
    Nothing,
    /// A record.
    Record,
    /// A partition reported an error.
    Failed {
        /// The error.
        code: RDKafkaErrorCode,
        /// The offset of the error. For a damaged batch, the offset of its first record.
        offset: i64,
        /// The error text.
        detail: String,
    },
}

/// Polls a consumer that has one assigned partition.
pub(super) fn poll<C: ConsumerContext>(consumer: &BaseConsumer<C>, wait: Duration) -> Polled {
    let wait = milliseconds(wait);
    // SAFETY: the client is alive for the whole call. The message is ours, is read before it is
    // destroyed, and is destroyed once. The payload of an error is its text.
    unsafe {
        let message = bindings::rd_kafka_consumer_poll(consumer.client().native_ptr(), wait);
        let Some(fields) = message.as_ref() else {
            return Polled::Nothing;
        };
        let polled = if fields.err.is_error() {
            let detail = if fields.payload.is_null() {
                String::new()
            } else {
                String::from_utf8_lossy(slice::from_raw_parts(fields.payload.cast(), fields.len))
                    .into_owned()
            };
            Polled::Failed {
                code: fields.err.into(),
                offset: fields.offset,
                detail,
            }
        } else {
            Polled::Record
        };
        bindings::rd_kafka_message_destroy(message);
        polled
    }
}

/// Waits for a record, an end or an error of any partition. Returns the topic and the partition,
/// and the timestamp if it is a record. The binding drops the topic of an end or an error.
pub(super) fn poll_time<C: ConsumerContext>(
    consumer: &BaseConsumer<C>,
    wait: Duration,
) -> Option<((String, i32), Option<Timestamp>)> {
    let waiting = Stopwatch::start();
    loop {
        let remaining = milliseconds(wait.checked_sub(waiting.elapsed())?);
        // SAFETY: the client is alive for the whole call. The message is ours, and keeps its topic alive.
        unsafe {
            let message =
                bindings::rd_kafka_consumer_poll(consumer.client().native_ptr(), remaining);
            let message = admin::NativeObject::new(message, bindings::rd_kafka_message_destroy)?;
            let fields = &*message.get();
            // An error without a topic is about no partition, so the wait goes on.
            if !fields.rkt.is_null() {
                let topic = admin::copy(bindings::rd_kafka_topic_name(fields.rkt))?;
                let millis = bindings::rd_kafka_message_timestamp(message.get(), ptr::null_mut());
                let time = (millis >= 0).then(|| Timestamp::from_millis(millis));
                return Some(((topic, fields.partition), time));
            }
        }
    }
}

/// Sends all records of a producer now, without its linger time, and waits until they are
/// delivered. The caller must check the delivery reports.
///
/// The binding's own flush notices the last delivery up to 100 ms late.
pub(super) fn flush<C: ProducerContext>(producer: &BaseProducer<C>, timeout: Duration) {
    let timeout = milliseconds(timeout);
    // SAFETY: the client is alive for the whole call. The thread of the producer serves the
    // delivery reports.
    unsafe { bindings::rd_kafka_flush(producer.client().native_ptr(), timeout) };
}
