//! The handler that posts each change to a service, as a CloudEvent in the binary mode of the HTTP binding.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use geoclaim_common::{Fault, Spool, store::WebReceiver, telemetry::LogLimit};
use geoclaim_consumer::sink::{CallEnd, Change, ChangeKind, LineForm};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{
    feature::conversion_fault,
    handler::{ChangeCall, HandlerSink, convert},
};

/// What the binding escapes besides non-ASCII, and `+`, which many decoders take for a space.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%').add(b'+');

pub(crate) struct HttpHandler {
    pub(crate) receiver: WebReceiver,
    pub(crate) topic: String,
    pub(crate) keeps_crs: bool,
    pub(crate) doubt_warnings: LogLimit,
}

#[async_trait]
impl ChangeCall for HttpHandler {
    async fn call(&self, change: &Change, sink: &HandlerSink) -> Result<(), Fault> {
        let keeps_crs = self.keeps_crs;
        let body = convert(change, &sink.spool, move |change, spool| {
            body_of(change, spool, keeps_crs)
        })
        .await?;
        self.receiver.await_pause().await?;

        let feature_id = change.feature_id.as_str();
        let earlier_doubt = sink.calls.doubt_of(feature_id);
        let timeout = CallEnd::after(self.receiver.timeout());
        // A request is in doubt until its answer says otherwise, so also if this future is dropped.
        sink.calls.add_doubt(feature_id, timeout);
        let outcome = self
            .receiver
            .post(headers_of(change, &self.topic), body)
            .await;

        match &outcome {
            Err(failure) if failure.may_still_run => {
                self.warn_of_doubt(feature_id, &failure.fault, timeout);
            }
            _ => {
                let end = earlier_doubt.unwrap_or(CallEnd::after(Duration::ZERO));
                sink.calls.add_doubt(feature_id, end);
            }
        }
        outcome.map_err(|failure| failure.fault)
    }
}

impl HttpHandler {
    /// Logs a request in doubt, unless the one that was logged last still is. A proxy whose service is
    /// away leaves each request in doubt.
    fn warn_of_doubt(&self, feature_id: &str, fault: &Fault, timeout: CallEnd) {
        if self.doubt_warnings.allows(timeout.rest()) {
            tracing::warn!(
                detail = fault.one_line(),
                "a request for the feature {feature_id:?} may still run; its next change and the end of the job wait for the timeout of {:?}",
                self.receiver.timeout()
            );
        }
    }
}

/// Returns the headers that describe a change as a CloudEvent in binary mode.
fn headers_of(change: &Change, topic: &str) -> Vec<(&'static str, String)> {
    let escaped = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
    let kind = match change.kind {
        ChangeKind::Upsert(_) => "upsert",
        ChangeKind::Leave => "left",
        ChangeKind::Delete => "deleted",
    };

    let mut headers = vec![
        ("ce-specversion", "1.0".to_owned()),
        ("ce-type", format!("geoclaim.feature.{kind}")),
        ("ce-source", format!("/geoclaim/{}", escaped(topic))),
        ("ce-subject", escaped(&change.feature_id)),
        ("ce-id", escaped(&change.event_id)),
    ];
    if let Some(version) = change.version {
        headers.push(("ce-sequence", version.to_string()));
    }
    if let Some(time) = change.occurred_at {
        headers.push(("ce-time", time.to_rfc3339()));
    }
    if change.state().is_some() {
        headers.push(("content-type", "application/geo+json".to_owned()));
    }
    headers
}

fn body_of(change: &Change, spool: &Spool, keeps_crs: bool) -> Result<Bytes, Fault> {
    let Some(state) = change.state() else {
        return Ok(Bytes::new());
    };
    let id = &change.feature_id;
    let spool = spool.clone();
    LineForm { keeps_crs, spool }
        .text(id, state)
        .map_err(|error| conversion_fault(id, &error))
}
