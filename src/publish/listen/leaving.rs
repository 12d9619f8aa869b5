//! What happens to an event whose caller leaves. Hyper then drops the future of the request.

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;

use super::{log::RefusalLog, refusal::RequestRefusal, request::RequestedEvent};

/// Event that waits for a place in the queue of the feed. If it is dropped, it never enters, and is reported as failed.
pub(super) struct UnqueuedEvent<'a> {
    pub(super) log: &'a RefusalLog,
    /// `None` after the wait.
    pub(super) event: Option<&'a RequestedEvent>,
}

impl Drop for UnqueuedEvent<'_> {
    fn drop(&mut self) {
        if self.event.is_some() {
            let detail =
                "cannot publish the event: its caller has left while the listener was full";
            self.log
                .report(&RequestRefusal::unavailable(detail), self.event);
        }
    }
}

/// Wait for the receipt of an event. If it is dropped, it goes on in a task, so that a failure is still logged.
pub(super) struct ReceiptWait(pub(super) Option<BoxFuture<'static, Result<(), RequestRefusal>>>);

impl ReceiptWait {
    pub(super) async fn finish(mut self) -> Result<(), RequestRefusal> {
        let result = match &mut self.0 {
            Some(wait) => wait.await,
            None => Ok(()),
        };
        self.0 = None;
        result
    }
}

impl Drop for ReceiptWait {
    fn drop(&mut self) {
        if let Some(wait) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(wait);
        }
    }
}
