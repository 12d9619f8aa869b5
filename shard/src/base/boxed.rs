//! Boxed jobs, which are compiled once, in this crate.
//!
//! The body of an `async fn` is compiled in each crate that awaits it, together with all that it
//! awaits. A `Box::pin` inside the function does not change that. So a public `async fn` reaches its
//! job through a function that is neither async nor generic, has `#[inline(never)]`, and returns a
//! boxed future.

use futures_util::{FutureExt as _, future::BoxFuture};
use geoclaim_common::Fault;
use tokio::sync::oneshot;

/// A [`JobFuture`](crate::JobFuture) that can borrow its arguments.
pub type BoxedJob<'a, T> = BoxFuture<'a, Result<T, Fault>>;

/// Completes when the caller asks a job to stop.
pub type Shutdown = BoxFuture<'static, ()>;

/// Runs a job to its end, and tells it when `shutdown` completes.
///
/// The caller's future need not be `Send`, so it stays outside the boxed job.
pub async fn forward_shutdown<T>(
    shutdown: impl Future<Output = ()>,
    start: impl FnOnce(Shutdown) -> BoxedJob<'static, T>,
) -> Result<T, Fault> {
    let (stop, stopped) = oneshot::channel::<()>();
    let mut job = start(stopped.map(drop).boxed());
    tokio::select! {
        // A shutdown that is already complete must reach the job before its first step.
        biased;
        () = shutdown => drop(stop),
        ended = &mut job => return ended,
    }
    job.await
}

#[cfg(test)]
mod tests {
    use std::{future::pending, rc::Rc};

    use super::*;

    fn is_stopped_at_once(shutdown: Shutdown) -> BoxedJob<'static, bool> {
        Box::pin(async { Ok(shutdown.now_or_never().is_some()) })
    }

    #[tokio::test]
    async fn the_first_step_of_a_job_sees_whether_the_shutdown_is_complete() {
        assert_eq!(
            forward_shutdown(async {}, is_stopped_at_once).await,
            Ok(true)
        );
        assert_eq!(
            forward_shutdown(pending(), is_stopped_at_once).await,
            Ok(false)
        );
    }

    #[tokio::test]
    async fn a_job_finishes_its_work_after_a_shutdown_that_is_not_send() {
        let (started, has_started) = oneshot::channel();
        let shutdown = async {
            let _not_send = Rc::new(());
            has_started.await.unwrap();
        };
        let job = async |shutdown: Shutdown| {
            started.send(()).unwrap();
            shutdown.await;
            tokio::task::yield_now().await;
            Ok("finished")
        };
        let ended = forward_shutdown(shutdown, |shutdown| job(shutdown).boxed()).await;
        assert_eq!(ended, Ok("finished"));
    }
}
