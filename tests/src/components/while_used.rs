//! Shares a special server among the tests that run at the same time.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Unavailable;

/// A server for a `static`, which the first test starts and the last one stops.
///
/// The tests of a file run side by side, so they share it. Afterwards it costs nothing, whereas an
/// idle broker would take processor time for the rest of the suite.
#[derive(Debug)]
pub struct WhileUsed<T>(Mutex<Weak<T>>);

impl<T> WhileUsed<T> {
    /// Returns a place without a server.
    pub const fn none() -> Self {
        Self(Mutex::new(Weak::new()))
    }

    /// Returns the server that another test uses, or starts one.
    ///
    /// # Errors
    ///
    /// Those of `start`.
    pub fn get(
        &self,
        start: impl FnOnce() -> Result<T, Unavailable>,
    ) -> Result<Arc<T>, Unavailable> {
        let mut used = self.0.lock();
        if let Some(server) = used.upgrade() {
            return Ok(server);
        }
        let server = Arc::new(start()?);
        *used = Arc::downgrade(&server);
        Ok(server)
    }
}
