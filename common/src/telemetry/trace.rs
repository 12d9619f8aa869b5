//! Spans of events, from the publisher to the sink.
//!
//! ```text
//! publish                publisher: one feature
//! ├─ measure
//! ├─ store body
//! └─ send TOPIC          until the broker acknowledges the record
//!    └─ process TOPIC    consumer: one record; in the same trace
//!       ├─ fetch body
//!       └─ apply         until the sink has committed the change
//! ```
//!
//! All spans have the target [`TARGET`] and the level INFO. With the feature `opentelemetry`, the
//! publisher adds the trace context to the headers of a record, and the consumer continues the
//! trace. An application chooses the format with `opentelemetry::global::set_text_map_propagator`,
//! and exports the spans with a layer of `tracing-opentelemetry`.
//!
//! Records that the prefilter skips have no span.

use tracing::{Span, field::Empty, info_span};

use crate::{
    Envelope, Message,
    stream::{Header, OutgoingRecord},
};

/// Target of all spans. Log filters can exclude it.
pub const TARGET: &str = "geoclaim::trace";

/// Starts the span of one feature in the publisher.
pub fn publish(source: &str) -> Span {
    info_span!(
        target: TARGET,
        "publish",
        source,
        feature_id = Empty,
        event_id = Empty,
        otel.status_code = Empty,
        otel.status_description = Empty,
    )
}

/// Starts the span of a record that the publisher sends.
pub fn send(event: &Span, topic: Option<&str>) -> Span {
    info_span!(
        target: TARGET,
        parent: event,
        "send",
        otel.name = format_args!("send {}", topic.unwrap_or("record")),
        otel.kind = "producer",
        messaging.destination.name = topic,
        messaging.operation.type = "send",
        otel.status_code = Empty,
        otel.status_description = Empty,
    )
}

/// Starts the span of a record in the consumer. Continues the trace in `headers`, if there is one.
pub fn process(topic: &str, partition: i32, offset: i64, headers: &[Header]) -> Span {
    let span = info_span!(
        target: TARGET,
        parent: None,
        "process",
        otel.name = format_args!("process {topic}"),
        otel.kind = "consumer",
        messaging.destination.name = topic,
        messaging.destination.partition.id = partition,
        messaging.kafka.offset = offset,
        messaging.operation.type = "process",
        feature_id = Empty,
        event_id = Empty,
        outcome = Empty,
        otel.status_code = Empty,
        otel.status_description = Empty,
    );
    if !span.is_disabled() {
        context::extract(&span, headers);
    }
    span
}

/// Starts the span of one step of an event.
pub fn step(event: &Span, name: &'static str) -> Span {
    info_span!(target: TARGET, parent: event, "step", otel.name = name)
}

/// Adds the identity of an event to its span.
pub fn identify(event: &Span, envelope: &Envelope) {
    event.record("feature_id", envelope.feature_id.as_str());
    event.record("event_id", envelope.event_id.as_str());
}

/// Marks a span as failed.
pub fn fail(span: &Span, problem: &Message) {
    span.record("otel.status_code", "ERROR");
    span.record("otel.status_description", problem.sentence());
}

/// Adds the trace context of `span` to the headers of a record. Leaves the record as it is if it
/// would have more than `max_bytes`.
pub fn inject(span: &Span, record: &mut OutgoingRecord, max_bytes: usize) {
    if span.is_disabled() {
        return;
    }
    let count = record.headers.len();
    record.headers.extend(context::headers(span));
    if record.bytes() > max_bytes {
        record.headers.truncate(count);
    }
}

/// Returns the trace context of the current span, if there is one.
pub fn current_headers() -> Vec<Header> {
    let span = Span::current();
    if span.is_disabled() {
        return Vec::new();
    }
    context::headers(&span)
}

/// Starts the span of one feature in the publisher. Continues the trace in `headers`, if there is one.
pub fn publish_in_trace(source: &str, headers: &[Header]) -> Span {
    let span = publish(source);
    if !headers.is_empty() {
        context::extract(&span, headers);
    }
    span
}

#[cfg(feature = "opentelemetry")]
mod context {
    use opentelemetry::{
        global::get_text_map_propagator,
        propagation::{Extractor, Injector},
    };
    use tracing::Span;
    use tracing_opentelemetry::OpenTelemetrySpanExt as _;

    use crate::stream::Header;

    struct Outgoing(Vec<Header>);

    impl Injector for Outgoing {
        fn set(&mut self, key: &str, value: String) {
            if !value.is_empty() {
                self.0.push((key.to_owned(), Some(value.into())));
            }
        }
    }

    struct Incoming<'a>(&'a [Header]);

    impl Extractor for Incoming<'_> {
        fn get(&self, key: &str) -> Option<&str> {
            let (_, value) = self.0.iter().find(|(name, _)| name == key)?;
            std::str::from_utf8(value.as_deref()?).ok()
        }

        fn keys(&self) -> Vec<&str> {
            self.0.iter().map(|(name, _)| name.as_str()).collect()
        }
    }

    pub(super) fn headers(span: &Span) -> Vec<Header> {
        let mut outgoing = Outgoing(Vec::new());
        let context = span.context();
        get_text_map_propagator(|format| format.inject_context(&context, &mut outgoing));
        outgoing.0
    }

    pub(super) fn extract(span: &Span, headers: &[Header]) {
        let parent = get_text_map_propagator(|format| format.extract(&Incoming(headers)));
        // Fails only if no layer of OpenTelemetry records the span.
        let _ = span.set_parent(parent);
    }
}

#[cfg(not(feature = "opentelemetry"))]
mod context {
    use tracing::Span;

    use crate::stream::Header;

    pub(super) fn headers(_span: &Span) -> Vec<Header> {
        Vec::new()
    }

    pub(super) fn extract(_span: &Span, _headers: &[Header]) {}
}
