//! Work that blocks, in async code.

use crate::Fault;

/// Runs `work` on a thread that may block. A panic there becomes a fault of the kind `Unavailable`.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Fault::unavailable(error.to_string()))?
}
