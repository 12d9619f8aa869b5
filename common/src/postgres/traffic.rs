//! Tells whether a connection is alive while it has no complete answer.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Whether a connection has sent or received bytes. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ConnectionTraffic(Arc<AtomicBool>);

impl ConnectionTraffic {
    /// Returns whether there was any since the last call.
    pub fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }

    /// Runs the task of a connection. Only its socket and its client wake that.
    pub(super) async fn note<T>(self, connection: impl Future<Output = T>) -> T {
        let mut connection = pin!(connection);
        poll_fn(|context| {
            self.0.store(true, Ordering::Relaxed);
            connection.as_mut().poll(context)
        })
        .await
    }
}
