//! Export of traces to a collector of OpenTelemetry.
//!
//! The standard environment variables of OpenTelemetry configure the export. If they set no
//! endpoint, the program exports no traces.

use std::{
    env,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use geoclaim_common::tls;
use opentelemetry::{global, trace::TracerProvider as _};
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_EXPORTER_OTLP_PROTOCOL, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT,
    OTEL_EXPORTER_OTLP_TRACES_PROTOCOL, SpanExporter,
};
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    propagation::TraceContextPropagator,
    trace::{SdkTracerProvider, SpanData, SpanExporter as ExportSpans},
};
use tracing::{Subscriber, level_filters::LevelFilter};
use tracing_subscriber::{Layer, filter::Targets, registry::LookupSpan};

use crate::failure::Failure;

/// Maximum time to send the last traces when the program ends.
const LAST_EXPORT: Duration = Duration::from_secs(5);

/// Running export of traces. Dropping it sends the last ones.
pub(crate) struct TraceExport(Option<SdkTracerProvider>);

impl Drop for TraceExport {
    fn drop(&mut self) {
        if let Some(provider) = self.0.take()
            && let Err(error) = provider.shutdown_with_timeout(LAST_EXPORT)
        {
            super::note(&format!("cannot send the last traces: {error}"));
        }
    }
}

/// Exporter that reports the first failure.
#[derive(Debug)]
struct ReportingExporter {
    exporter: SpanExporter,
    has_failed: AtomicBool,
}

impl ExportSpans for ReportingExporter {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        let result = self.exporter.export(spans).await;
        if let Err(error) = &result
            && !self.has_failed.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                "cannot send traces: {error}; check that the collector runs at the address in OTEL_EXPORTER_OTLP_ENDPOINT"
            );
        }
        result
    }

    fn shutdown_with_timeout(&self, within: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(within)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

/// Returns the layer that records the spans, if an endpoint is set.
pub(super) fn layer<S>() -> Result<(Option<impl Layer<S>>, TraceExport), Failure>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let has_endpoint =
        is_set(OTEL_EXPORTER_OTLP_ENDPOINT) || is_set(OTEL_EXPORTER_OTLP_TRACES_ENDPOINT);
    if !has_endpoint
        || env::var("OTEL_SDK_DISABLED").is_ok_and(|value| value.eq_ignore_ascii_case("true"))
    {
        return Ok((None, TraceExport(None)));
    }
    check_protocol()?;

    tls::install_provider();
    let exporter = SpanExporter::builder()
        .with_http()
        .build()
        .map_err(|error| {
            Failure::misuse(message!(
                "cannot export traces: {error}; hint: check the variables OTEL_EXPORTER_OTLP_*"
            ))
        })?;

    let mut resource = Resource::builder();
    if !is_set("OTEL_SERVICE_NAME") {
        resource = resource.with_service_name("geoclaim");
    }
    let provider = SdkTracerProvider::builder()
        .with_resource(resource.build())
        .with_batch_exporter(ReportingExporter {
            exporter,
            has_failed: AtomicBool::new(false),
        })
        .build();

    global::set_text_map_propagator(TraceContextPropagator::new());
    let layer = tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("geoclaim"))
        .with_location(false)
        .with_threads(false)
        .with_tracked_inactivity(false)
        // Log events inside of a span become events of the span.
        .with_filter(Targets::new().with_target("geoclaim", LevelFilter::INFO));
    Ok((Some(layer), TraceExport(Some(provider))))
}

/// Refuses gRPC, which this program does not support.
fn check_protocol() -> Result<(), Failure> {
    let variables = [
        OTEL_EXPORTER_OTLP_TRACES_PROTOCOL,
        OTEL_EXPORTER_OTLP_PROTOCOL,
    ];
    let Some((name, value)) = variables
        .into_iter()
        .find_map(|name| env::var(name).ok().map(|value| (name, value)))
    else {
        return Ok(());
    };
    match value.as_str() {
        "" | "http/protobuf" => Ok(()),
        _ => Err(Failure::misuse(message!(
            "cannot export traces: {name} is {value:?}; hint: use \"http/protobuf\", for which most collectors listen on port 4318"
        ))),
    }
}

fn is_set(name: &str) -> bool {
    env::var_os(name).is_some_and(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use geoclaim::{Connection, NewFeature};
    use parking_lot::Mutex;
    use tracing::Instrument as _;
    use tracing_subscriber::{layer::SubscriberExt as _, util::SubscriberInitExt as _};

    use super::*;

    #[derive(Clone, Debug, Default)]
    struct KeptSpans(Arc<Mutex<Vec<SpanData>>>);

    impl ExportSpans for KeptSpans {
        async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
            self.0.lock().extend(spans);
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_feed_in_rust_continues_the_span_of_its_sender() {
        let spans = KeptSpans::default();
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(spans.clone())
            .build();
        global::set_text_map_propagator(TraceContextPropagator::new());
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let _subscriber = tracing_subscriber::registry().with(layer).set_default();
        let folder = tempfile::tempdir().unwrap();
        let (job, feed) = Connection::local(&folder).feed();
        let job = tokio::spawn(job.independent().into_future());

        let feature = NewFeature::of_json(r#"{"type":"Feature","id":1,"geometry":null}"#.into());
        let sending = feed.send(feature).instrument(tracing::info_span!("sender"));
        sending.await.unwrap().durable().await.unwrap();
        drop(feed);
        job.await.unwrap().unwrap();

        let spans = spans.0.lock();
        let named = |name: &str| spans.iter().find(|span| span.name == name).unwrap();
        let (sender, publish) = (&named("sender").span_context, named("publish"));
        assert_eq!(publish.span_context.trace_id(), sender.trace_id());
        assert_eq!(publish.parent_span_id, sender.span_id());
    }
}
