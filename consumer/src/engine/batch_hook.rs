//! Work that a job does before its sink gets a batch.

use crate::sink::Change;

/// Step before each attempt to apply a batch.
#[async_trait::async_trait]
pub trait BatchHook: std::fmt::Debug + Send + Sync {
    /// Prepares the sink for a batch. The batch waits for this.
    async fn prepare(&self, batch: &[Change]);
}
