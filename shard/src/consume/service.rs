//! Gives a job whose sink is a web service its handler.

use std::sync::Arc;

use geoclaim_common::{
    Fault,
    store::{UserHeaders, WebReceiver},
    telemetry::LogLimit,
};

use super::{ConsumeJob, GivenSink};
use crate::{
    http_handler::HttpHandler,
    sink::{SinkUrl, service_url},
};

impl ConsumeJob {
    /// Makes the handler, if the sink is `http://…`. Sends no request.
    pub(super) fn open_service(&mut self) -> Result<(), Fault> {
        let Some(SinkUrl::Http(url)) = self.url() else {
            return Ok(());
        };
        let options = self.options.http.clone().unwrap_or_default();
        let headers = UserHeaders::read(options.header_file, options.headers)?;
        let mut receiver = WebReceiver::new(service_url(url)?, headers, options.timeout)?;
        if !self.has_end() {
            receiver = receiver.outlasting_refusals();
        }

        let handler = Arc::new(HttpHandler {
            receiver,
            topic: self.connection.topic_name().to_owned(),
            keeps_crs: self.options.keeps_crs,
            doubt_warnings: LogLimit::new(),
        });
        self.sink = GivenSink::Handler(handler, self.url().cloned());
        // A service only upserts and deletes, so a replay must not give it late events either.
        self.is_ordered.get_or_insert(true);
        Ok(())
    }
}
