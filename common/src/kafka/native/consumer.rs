//! Polling of a consumer without the binding's cost for each record: an allocation and a clock read.
//!
//! Records are polled one at a time. librdkafka's functions for many records can move its position
//! too far, so that it skips records after a pause. `rd_kafka_consume_batch_queue` counts the end of
//! a partition as a record. `rd_kafka_consume_callback_queue` counts outdated transaction markers.

use std::{
    ffi::{CStr, c_void},
    marker::PhantomData,
    ptr::{self, NonNull},
    slice,
    time::Duration,
};

use rdkafka::{
    TopicPartitionList,
    bindings::{self, rd_kafka_event_t, rd_kafka_message_t, rd_kafka_queue_t},
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext},
    error::{IsError as _, KafkaError, KafkaResult},
    types::{RDKafkaErrorCode as Code, RDKafkaRespErr},
};

use super::{headers_of, milliseconds};
use crate::{
    Timestamp,
    stream::{Header, LogPosition, RecordView},
};

/// Queue with the records and events of a group member.
pub(in crate::kafka) struct ConsumerQueue<'a, C: ConsumerContext> {
    consumer: &'a BaseConsumer<C>,
    queue: NonNull<rd_kafka_queue_t>,
}

impl<'a, C: ConsumerContext> ConsumerQueue<'a, C> {
    /// Returns the queue of a consumer, or `None` if the consumer has no group.
    pub(in crate::kafka) fn of(consumer: &'a BaseConsumer<C>) -> Option<Self> {
        // `poll` does not pass requests for OAuth tokens to the context.
        const { assert!(!C::ENABLE_REFRESH_OAUTH_TOKEN) };
        let client = consumer.client().native_ptr();
        // SAFETY: the client outlives this handle, which is released on drop.
        let queue = NonNull::new(unsafe { bindings::rd_kafka_queue_get_consumer(client) })?;
        Some(Self { consumer, queue })
    }

    /// Returns the next record or error, like [`BaseConsumer::poll`]. Returns `None` after the
    /// timeout, and after any other event. Passes rebalances, statistics and logs to the context.
    /// Does not call its `commit_callback`.
    #[inline]
    pub(in crate::kafka) fn poll(&self, wait: Duration) -> Option<KafkaResult<PolledRecord<'a>>> {
        // SAFETY: the queue is alive. The event is ours, and owns its message.
        unsafe {
            let event = bindings::rd_kafka_queue_poll(self.queue.as_ptr(), milliseconds(wait));
            let event = QueueEvent(NonNull::new(event)?);
            if bindings::rd_kafka_event_type(event.ptr()) != bindings::RD_KAFKA_EVENT_FETCH {
                return self.serve(&event).map(Err);
            }
            let message = bindings::rd_kafka_event_message_next(event.ptr());
            let record = PolledRecord {
                message: NonNull::new(message.cast_mut())?,
                _event: event,
                _client: PhantomData,
            };
            Some(match record.message().err {
                code if code.is_error() => Err(KafkaError::MessageConsumption(code.into())),
                _ => Ok(record),
            })
        }
    }

    /// Handles an event that is not a record. Returns its error, if it is one.
    #[cold]
    fn serve(&self, event: &QueueEvent) -> Option<KafkaError> {
        let context = self.consumer.context();
        // SAFETY: the event is alive and owns its C strings. Each function matches its type.
        unsafe {
            match bindings::rd_kafka_event_type(event.ptr()) {
                bindings::RD_KAFKA_EVENT_REBALANCE => {
                    context.rebalance(self.consumer, event.code(), &mut event.partitions());
                }
                bindings::RD_KAFKA_EVENT_STATS => {
                    let json = CStr::from_ptr(bindings::rd_kafka_event_stats(event.ptr()));
                    context.stats_raw(json.to_bytes());
                }
                bindings::RD_KAFKA_EVENT_LOG => event.log_to(&**context),
                bindings::RD_KAFKA_EVENT_ERROR => {
                    let reason = CStr::from_ptr(bindings::rd_kafka_event_error_string(event.ptr()));
                    let error = KafkaError::Global(event.code().into());
                    context.error(error, reason.to_string_lossy().trim());
                    return event.error();
                }
                _ => {}
            }
        }
        None
    }
}

impl<C: ConsumerContext> Drop for ConsumerQueue<'_, C> {
    fn drop(&mut self) {
        // SAFETY: this releases only our handle. The client keeps the queue.
        unsafe { bindings::rd_kafka_queue_destroy(self.queue.as_ptr()) }
    }
}

/// Event that was removed from the queue.
struct QueueEvent(NonNull<rd_kafka_event_t>);

impl QueueEvent {
    fn ptr(&self) -> *mut rd_kafka_event_t {
        self.0.as_ptr()
    }

    fn code(&self) -> RDKafkaRespErr {
        // SAFETY: the event is alive.
        unsafe { bindings::rd_kafka_event_error(self.ptr()) }
    }

    /// Returns the error of an error event.
    fn error(&self) -> Option<KafkaError> {
        // SAFETY: the event is alive. The partition is our copy, and is read before it is destroyed.
        unsafe {
            match self.code().into() {
                Code::NoError => None,
                Code::PartitionEOF => {
                    let ended = bindings::rd_kafka_event_topic_partition(self.ptr());
                    let partition = ended.as_ref()?.partition;
                    bindings::rd_kafka_topic_partition_destroy(ended);
                    Some(KafkaError::PartitionEOF(partition))
                }
                code if bindings::rd_kafka_event_error_is_fatal(self.ptr()) != 0 => {
                    Some(KafkaError::MessageConsumptionFatal(code))
                }
                code => Some(KafkaError::MessageConsumption(code)),
            }
        }
    }

    /// Copies the partitions of a rebalance.
    fn partitions(&self) -> TopicPartitionList {
        let mut copy = TopicPartitionList::new();
        // SAFETY: the event owns the list, which has `cnt` elements. Their topics are C strings.
        unsafe {
            let list = bindings::rd_kafka_event_topic_partition_list(self.ptr());
            if let Some(list) = list.as_ref().filter(|list| list.cnt > 0) {
                for element in slice::from_raw_parts(list.elems, list.cnt as usize) {
                    let topic = CStr::from_ptr(element.topic).to_string_lossy();
                    copy.add_partition(&topic, element.partition);
                }
            }
        }
        copy
    }

    /// Passes the line of a log event to a context.
    fn log_to(&self, context: &impl ConsumerContext) {
        use RDKafkaLogLevel::{Alert, Critical, Debug, Emerg, Error, Info, Notice, Warning};
        let mut facility = ptr::null();
        let mut text = ptr::null();
        let mut level = 0;
        // SAFETY: the event is alive. On success, both pointers are C strings that it owns.
        let [facility, text] = unsafe {
            if bindings::rd_kafka_event_log(self.ptr(), &mut facility, &mut text, &mut level) != 0 {
                return;
            }
            [facility, text].map(|text| CStr::from_ptr(text).to_string_lossy())
        };
        let levels = [Emerg, Alert, Critical, Error, Warning, Notice, Info];
        let level = levels.get(level as usize).copied().unwrap_or(Debug);
        context.log(level, facility.trim(), text.trim());
    }
}

impl Drop for QueueEvent {
    fn drop(&mut self) {
        // SAFETY: the event is ours, and is destroyed once.
        unsafe { bindings::rd_kafka_event_destroy(self.ptr()) }
    }
}

/// Record in the receive buffer of a client.
pub(in crate::kafka) struct PolledRecord<'a> {
    message: NonNull<rd_kafka_message_t>,
    /// Owner of the message.
    _event: QueueEvent,
    _client: PhantomData<&'a ()>,
}

impl PolledRecord<'_> {
    fn message(&self) -> &rd_kafka_message_t {
        // SAFETY: the message lives as long as its event, which this record owns.
        unsafe { self.message.as_ref() }
    }

    /// Returns the length of the key and the value together, in bytes.
    pub(in crate::kafka) fn bytes(&self) -> usize {
        self.message().key_len + self.message().len
    }

    /// Returns the key, the value and the position.
    #[inline]
    pub(in crate::kafka) fn view(&self) -> RecordView<'_> {
        let message = self.message();
        // SAFETY: the message owns its key and its value. Each is null or has the given length.
        let part = |start: *mut c_void, length| unsafe {
            (!start.is_null()).then(|| slice::from_raw_parts(start.cast(), length))
        };
        let mut kind = bindings::rd_kafka_timestamp_type_t::RD_KAFKA_TIMESTAMP_NOT_AVAILABLE;
        let unavailable = kind;
        // SAFETY: the message is alive.
        let millis =
            unsafe { bindings::rd_kafka_message_timestamp(self.message.as_ptr(), &mut kind) };
        let has_time = kind != unavailable && millis != -1;
        RecordView {
            key: part(message.key, message.key_len),
            value: part(message.payload, message.len),
            position: LogPosition {
                partition: message.partition,
                offset: message.offset,
                timestamp: has_time.then(|| Timestamp::from_millis(millis)),
            },
        }
    }

    /// Copies the headers.
    pub(in crate::kafka) fn headers(&self) -> Vec<Header> {
        // SAFETY: the message is alive.
        unsafe { headers_of(self.message.as_ptr()) }
    }
}
