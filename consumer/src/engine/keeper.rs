//! Lets the polling thread use the bookmarks of the sink.

use std::{
    sync::{Arc, mpsc},
    time::Duration,
};

use geoclaim_common::{Fault, stream::PositionKeeper, telemetry};
use tokio::runtime::Handle;

use super::{Consumer, apply::store_position};
use crate::{Bookmarks, feature_index::FeatureIndex, sink::Sink};

/// Maximum time that the polling thread waits for the sink. After that, the next owner of a
/// partition reads more records again.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// Keeper of the positions in a sink.
pub(super) struct SinkKeeper {
    bookmarks: Arc<Bookmarks>,
    sink: Arc<dyn Sink>,
    features: Arc<FeatureIndex>,
    runtime: Handle,
}

impl SinkKeeper {
    /// Returns the keeper of a consumer, if that has bookmarks.
    pub(super) fn of(consumer: &Consumer) -> Option<Self> {
        Some(Self {
            bookmarks: consumer
                .bookmarks
                .clone()
                .filter(|bookmarks| !bookmarks.is_replay)?,
            sink: Arc::clone(&consumer.sink),
            features: Arc::clone(&consumer.features),
            runtime: Handle::current(),
        })
    }

    /// Reads the bookmarks that the last owners of assigned partitions have left.
    pub(super) fn refresh(&self) {
        let bookmarks = Arc::clone(&self.bookmarks);
        self.wait_for(
            "read the bookmarks",
            async move { bookmarks.refresh().await },
        );
    }

    fn wait_for(
        &self,
        action: &'static str,
        request: impl Future<Output = Result<(), Fault>> + Send + 'static,
    ) {
        wait_for_task(&self.runtime, LONGEST_WAIT, async move {
            if let Err(fault) = request.await {
                telemetry::minor_failure(action, &fault);
            }
        });
    }
}

/// Runs a task, and lets the polling thread wait for it, for at most `timeout`.
pub(super) fn wait_for_task(
    runtime: &Handle,
    timeout: Duration,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let (sender, receiver) = mpsc::channel();
    runtime.spawn(async move {
        task.await;
        let _ = sender.send(());
    });
    let _ = receiver.recv_timeout(timeout);
}

impl PositionKeeper for SinkKeeper {
    fn start(&self, partition: i32, committed: i64) -> i64 {
        self.bookmarks.start(partition, committed)
    }

    fn advance(&self, partition: i32, next: i64) -> Option<i64> {
        self.bookmarks.advance(partition, next)
    }

    fn missed(&self) {
        self.bookmarks.lose();
    }

    fn flush(&self) {
        let bookmarks = Arc::clone(&self.bookmarks);
        let sink = Arc::clone(&self.sink);
        let features = Arc::clone(&self.features);
        self.wait_for("store the bookmarks", async move {
            store_position(Some(&bookmarks), &sink, &features).await
        });
    }

    fn release(&self, partition: i32) {
        self.bookmarks.release(partition);
    }
}
