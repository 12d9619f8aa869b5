//! Gives a job whose sink is a web service its handler.

use std::sync::Arc;

use geoclaim_common::{Fault, store::WebReceiver};

use super::ConsumeJob;
use crate::{
    handler::HandlerSink,
    http_handler::HttpHandler,
    sink::{SinkUrl, service_url},
};

impl ConsumeJob {
    /// Makes the handler, if the sink is `http://…`. Sends no request.
    pub(super) fn open_service(&mut self) -> Result<(), Fault> {
        let Some(SinkUrl::Http(url)) = &self.url else {
            return Ok(());
        };
        let options = &self.options.http;
        let handler = Arc::new(HandlerSink::calling(HttpHandler {
            receiver: WebReceiver::new(service_url(url)?, &options.headers, options.timeout)?,
            topic: self.connection.topic_name().to_owned(),
        }));

        self.handler = Some(Arc::clone(&handler));
        self.sink = Some(handler);
        // A service only upserts and deletes, so a replay must not give it late events either.
        self.is_ordered.get_or_insert(true);
        Ok(())
    }
}
