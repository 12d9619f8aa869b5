//! Replaces the export of traces in a program without the feature `opentelemetry`.

use tracing_subscriber::layer::Identity;

use crate::failure::Failure;

/// Returns `None` for the tracing layer and for the exporter: this program exports no traces. Says
/// so if the environment names a collector.
pub(super) fn layer() -> Result<(Option<Identity>, Option<Identity>), Failure> {
    let endpoints = [
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
    ];
    if endpoints
        .iter()
        .any(|name| std::env::var_os(name).is_some())
    {
        super::warning(&Failure::without_feature("export traces", "opentelemetry").message);
    }
    Ok((None, None))
}
