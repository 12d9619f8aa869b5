//! Work beside async code: on a thread that may block, or in a task of its own.

use std::any::Any;

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tracing::{Instrument as _, instrument::WithSubscriber as _};

use crate::{Fault, telemetry::TopicScope};

type BoxedResult = Box<dyn Any + Send>;

/// Runs `work` on a thread that may block. A panic there becomes a fault of the kind `Unavailable`.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    spawn_blocking(work)
        .await
        .map_err(|error| Fault::unavailable(error.to_string()))?
}

/// Starts `work` at once on a thread that may block. Dropping the result does not stop the work.
///
/// Tokio's function of this name compiles its code for tasks again for each closure. Here the
/// closure and its result are boxed, so that one copy serves all callers.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    spawn_boxed(Box::new(|| Box::new(work()))).map(unbox)
}

#[inline(never)]
fn spawn_boxed(work: Box<dyn FnOnce() -> BoxedResult + Send>) -> JoinHandle<BoxedResult> {
    let scope = TopicScope::current();
    tokio::task::spawn_blocking(|| scope.run(work))
}

fn unbox<T: 'static>(joined: Result<BoxedResult, JoinError>) -> Result<T, JoinError> {
    let result = joined?.downcast();
    Ok(*result.unwrap_or_else(|_| unreachable!("the closure returns this type")))
}

/// Starts work in a task, so that it goes on while the caller waits for something else. Dropping
/// the result ends the work. The result is an error after a panic, or if the runtime shuts down.
pub fn spawned<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, Result<T, JoinError>> {
    let mut task = JoinSet::new();
    let work = TopicScope::current().around(work.in_current_span());
    task.spawn(work.with_current_subscriber());
    Box::pin(async move {
        let joined = task.join_next().await;
        joined.unwrap_or_else(|| unreachable!("the set has one task"))
    })
}

/// Starts work like [`spawned`], but passes a panic on to the caller.
pub fn in_task<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, T> {
    let task = spawned(work);
    Box::pin(async move {
        match task.await {
            Ok(output) => output,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime shuts down, and drops this future, too.
            Err(_) => std::future::pending().await,
        }
    })
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn blocking_work_runs_without_being_polled_and_returns_its_result_or_panic() {
        let (started, has_started) = oneshot::channel();
        drop(spawn_blocking(|| started.send(())));
        has_started.await.unwrap();
        assert_eq!(spawn_blocking(|| "done").await.unwrap(), "done");
        let failed = spawn_blocking::<()>(|| panic!("in the thread")).await;
        assert!(failed.unwrap_err().is_panic());
    }

    #[tokio::test]
    async fn work_runs_without_being_polled_and_ends_when_dropped() {
        let (started, has_started) = oneshot::channel();
        let (alive, has_ended) = oneshot::channel::<()>();
        let task = spawned(async move {
            let _alive = alive;
            started.send(()).unwrap();
            std::future::pending::<()>().await;
        });
        has_started.await.unwrap();
        drop(task);
        assert!(has_ended.await.is_err());
    }

    #[tokio::test]
    #[should_panic(expected = "in the task")]
    async fn a_panic_reaches_the_caller() {
        in_task(async { panic!("in the task") }).await
    }
}
