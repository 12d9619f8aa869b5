//! Source whose records come from a polling thread.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use tokio::sync::{mpsc, oneshot};

use super::{EnvelopeSource, SourceItem};
use crate::{Fault, telemetry::TopicScope};

/// Source whose records come from a polling thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct PolledSource {
    events: mpsc::UnboundedReceiver<SourceItem>,
    stop: Arc<AtomicBool>,
    closed: Option<oneshot::Receiver<()>>,
}

impl PolledSource {
    /// Returns the source of a task, which sends to the channel of `events` until `stop` is set.
    pub fn of_task(events: mpsc::UnboundedReceiver<SourceItem>, stop: Arc<AtomicBool>) -> Self {
        Self {
            events,
            stop,
            closed: None,
        }
    }

    /// Starts the polling thread. `poll` sends to the channel of `events`, and returns soon after
    /// its argument, `stop`, becomes `true`. It can also set that flag, to end by itself.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be started.
    pub fn start(
        stop: Arc<AtomicBool>,
        events: mpsc::UnboundedReceiver<SourceItem>,
        poll: impl FnOnce(&AtomicBool) + Send + 'static,
    ) -> Result<Self, Fault> {
        let (closing, closed) = oneshot::channel();
        let stopping = Arc::clone(&stop);
        let scope = TopicScope::current();
        std::thread::Builder::new()
            .name("geoclaim-source".into())
            .spawn(move || {
                scope.run(|| poll(&stopping));
                let _ = closing.send(());
            })
            .map_err(|error| {
                Fault::unavailable(message!("cannot start the thread of the source: {error}"))
            })?;
        Ok(Self {
            events,
            stop,
            closed: Some(closed),
        })
    }
}

#[async_trait]
impl EnvelopeSource for PolledSource {
    async fn next(&mut self) -> Option<SourceItem> {
        self.events.recv().await
    }

    fn stop(&self) {
        self.stop.store(true, Ordering::Release);
    }

    async fn close(&mut self, within: Duration) {
        self.stop();
        if let Some(closed) = self.closed.take() {
            let _ = tokio::time::timeout(within, closed).await;
        }
    }
}

impl Drop for PolledSource {
    fn drop(&mut self) {
        self.stop();
    }
}
