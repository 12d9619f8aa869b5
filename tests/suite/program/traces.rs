//! Traces of events, received as a collector of OpenTelemetry receives them.

use std::{
    collections::BTreeMap,
    io::{Read as _, Write as _},
    net::TcpStream,
    sync::{Arc, Mutex},
};

use geoclaim_tests::{
    binary::{self, FinishedRun},
    http_server,
    sample::{large, lines, point},
};
use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{AnyValue, any_value::Value},
    trace::v1::{Span, status::StatusCode},
};
use prost::Message as _;
use tiny_http::Request;

use crate::support::files_below;

/// Receives traces over OTLP/HTTP on a port of its own.
struct Collector {
    port: u16,
    spans: Arc<Mutex<Vec<Span>>>,
}

impl Collector {
    fn start() -> Self {
        let spans: Arc<Mutex<Vec<Span>>> = Arc::default();
        let received = Arc::clone(&spans);
        let receive = move |_: &Request, body: &[u8]| {
            let request = ExportTraceServiceRequest::decode(body).unwrap();
            let resources = request.resource_spans.into_iter();
            let scopes = resources.flat_map(|resource| resource.scope_spans);
            let mut received = received.lock().unwrap();
            received.extend(scopes.flat_map(|scope| scope.spans));
            (200, String::new())
        };
        let port = http_server::start(receive).unwrap();
        Self { port, spans }
    }

    /// Runs the program with this collector as the endpoint for traces.
    fn run(&self, args: &[&str], folder: &tempfile::TempDir, input: &str) -> FinishedRun {
        let endpoint = format!("http://127.0.0.1:{}", self.port);
        let env = [("OTEL_EXPORTER_OTLP_ENDPOINT".to_owned(), endpoint)];
        binary::run_in(args, &env, input.as_bytes(), Some(folder.path()))
    }

    /// Returns the received spans, by name.
    fn spans(&self) -> BTreeMap<String, Vec<Span>> {
        let mut by_name = BTreeMap::<_, Vec<Span>>::new();
        for span in self.spans.lock().unwrap().clone() {
            by_name.entry(span.name.clone()).or_default().push(span);
        }
        by_name
    }
}

fn attribute<'a>(span: &'a Span, key: &str) -> &'a str {
    let found = span.attributes.iter().find(|pair| pair.key == key);
    match found.and_then(|pair| pair.value.as_ref()) {
        Some(AnyValue {
            value: Some(Value::StringValue(text)),
        }) => text,
        other => panic!("{key}: {other:?}"),
    }
}

#[test]
fn one_trace_leads_from_the_publisher_to_the_sink() {
    let collector = Collector::start();
    let folder = tempfile::tempdir().unwrap();
    let features = lines(&[large("a"), point("b", 90.0, 1.0)]);
    let published = collector.run(&["publish", "-", "--local", "data"], &folder, &features);
    assert_eq!(published.code(), 0, "{}", published.stderr);
    let consume = |area: &str| {
        let args = ["consume", "--local", "data", "-e", "-v", "--aoi", area];
        collector.run(&[&args[..], &["--sink", "x.gpkg"]].concat(), &folder, "")
    };
    let consumed = consume("0,0,2,2");
    assert_eq!(consumed.code(), 0, "{}", consumed.stderr);
    assert!(
        consumed.stderr.contains("outcome=\"applied\"") && !consumed.stderr.contains("process{"),
        "the log must have the event without its span: {}",
        consumed.stderr
    );

    let spans = collector.spans();
    let counts: Vec<_> = spans
        .iter()
        .map(|(name, all)| (&**name, all.len()))
        .collect();
    let expected = [
        ("apply", 1),
        ("fetch body", 1),
        ("measure", 2),
        ("process features", 1),
        ("publish", 2),
        ("send file:features", 2),
        ("store body", 1),
    ];
    assert_eq!(counts, expected, "the discarded record has no span");
    let process = &spans["process features"][0];
    assert_eq!(attribute(process, "feature_id"), "a");
    assert_eq!(attribute(process, "outcome"), "applied");
    let parent = |span: &Span, name: &str| {
        let found = spans[name]
            .iter()
            .find(|other| other.span_id == span.parent_span_id && other.trace_id == span.trace_id);
        found
            .unwrap_or_else(|| panic!("{} has no parent {name}", span.name))
            .clone()
    };
    for step in ["apply", "fetch body"] {
        assert_eq!(&parent(&spans[step][0], "process features"), process);
    }
    let publish = parent(&parent(process, "send file:features"), "publish");
    assert_eq!(attribute(&publish, "feature_id"), "a");
    assert_eq!(parent(&spans["store body"][0], "publish"), publish);
}

/// Sends a request to a listener, which must confirm it.
fn call(address: &str, line: &str, traceparent: &str, body: &str) {
    let mut connection = TcpStream::connect(address).unwrap();
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\ntraceparent: {traceparent}\r\n\
         Content-Length: {length}\r\n\r\n{body}"
    );
    connection.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
}

#[test]
fn one_trace_leads_from_the_caller_of_a_listener_to_a_handler() {
    let collector = Collector::start();
    let folder = tempfile::tempdir().unwrap();
    let endpoint = format!("http://127.0.0.1:{}", collector.port);
    let env = [("OTEL_EXPORTER_OTLP_ENDPOINT".to_owned(), endpoint)];
    let args = ["publish", "--listen=0", "--local=data"];
    let mut listener = binary::start(&args, &env, Some(folder.path()));
    listener.wait_until("its address", || listener.stderr().contains("/features"));
    let said = listener.stderr();
    let (_, url) = said.split_once("http://").unwrap();
    let (address, _) = url.split_once('/').unwrap();
    // Each byte of the caller's trace id and of its span id has this value.
    let caller = |byte: &str| format!("00-{}-{}-01", byte.repeat(16), byte.repeat(8));

    let small = |id| point(id, 1.0, 1.0);
    call(address, "PUT /features/a", &caller("01"), &small("a"));
    call(address, "PUT /features/b", &caller("02"), &large("b"));
    call(address, "DELETE /features/c", &caller("03"), "");
    call(address, "PUT /features/d", "no trace", &small("d"));
    listener.signal("TERM");
    assert_eq!(listener.wait().code(), 0);
    let args = ["consume", "--local=data", "-e", "--aoi=0,0,2,2"];
    let consumed = collector.run(&[&args[..], &["--sink=stdout:"]].concat(), &folder, "");
    assert_eq!(consumed.code(), 0, "{}", consumed.stderr);

    let spans = collector.spans();
    let of_feature = |name: &str, id: &str| {
        let is_of_feature = |span: &&Span| attribute(span, "feature_id") == id;
        spans[name].iter().find(is_of_feature).unwrap()
    };
    for (id, byte) in [("a", 1), ("b", 2), ("c", 3)] {
        let publish = of_feature("publish", id);
        assert_eq!(publish.trace_id, [byte; 16], "{id}");
        assert_eq!(publish.parent_span_id, [byte; 8], "{id}");
    }
    for (id, byte) in [("a", 1), ("b", 2)] {
        let process = of_feature("process features", id);
        assert_eq!(process.trace_id, [byte; 16], "{id}");
        let is_its_step = |span: &Span| span.parent_span_id == process.span_id;
        assert!(spans["apply"].iter().any(is_its_step), "{id}");
    }
    let without_caller = of_feature("publish", "d");
    assert!(without_caller.parent_span_id.is_empty());
}

#[test]
fn the_span_of_a_dead_letter_has_the_cause() {
    let collector = Collector::start();
    let folder = tempfile::tempdir().unwrap();
    let input = lines(&[large("a")]);
    let published = collector.run(&["publish", "-", "--local", "data"], &folder, &input);
    assert_eq!(published.code(), 0, "{}", published.stderr);
    for body in files_below(&folder.path().join("data/bodies")) {
        std::fs::write(body, "damaged").unwrap();
    }
    let args = ["consume", "--local", "data", "-e", "--aoi=0,0,2,2"];
    let consumed = collector.run(&args, &folder, "");
    let spans = collector.spans();
    let status = spans["process features"][0].status.clone().unwrap();
    assert_eq!(status.code(), StatusCode::Error, "{}", consumed.stderr);
    assert!(status.message.contains("bytes"), "{}", status.message);
}

#[test]
fn a_silent_collector_does_not_fail_the_command() {
    let folder = tempfile::tempdir().unwrap();
    let run = |variables: &[(&str, &str)]| {
        let env: Vec<_> = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let args = ["publish", "-", "--local", "data"];
        binary::run_in(
            &args,
            &env,
            point("a", 1.0, 1.0).as_bytes(),
            Some(folder.path()),
        )
    };
    let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1");
    let silent = run(&[endpoint]);
    assert_eq!(silent.code(), 0, "{}", silent.stderr);
    assert!(silent.stderr.contains("cannot send"), "{}", silent.stderr);
    let grpc = run(&[endpoint, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]);
    assert_eq!(grpc.code(), 2);
    assert!(
        grpc.stderr.contains("use \"http/protobuf\""),
        "{}",
        grpc.stderr
    );
}
